/* See peers_warm.h. */
#include "cluster/shard/peers_warm.h"

#include "shard/take.h"

#define WARM_CHANGES 64   /* are fetched together, */
#define WARM_BYTES   2048 /* ... of batches that are no longer */

/* What a plain SET needs of it. */
static void prefetch_place(const struct cluster_place *place)
{
    for (size_t at = 0; at < offsetof(struct cluster_place, merge.unsettled.recent.filters); at += 64)
        prefetch_to_write((const char *)place + at);
}

void peers_prefetch(const struct shard *shard, const struct request *batch, uint32_t count)
{
    if (!peers_state(shard)->tells) return;
    const struct cluster_place *places = shard_node(shard)->cluster->places;
    for (int step = 0; step < 2 + shard_is_alone(shard); step++) {
        for (uint32_t i = 0; i < count; i++) {
            const struct request *request = &batch[i];
            if (!request->staged || !(request->command->flags & COMMAND_WRITE)) continue;
            if (step == 0) prefetch_place(&places[request->partition]);
            merge_prefetch(&places[request->partition].merge, request->key.hash, step);
        }
    }
}

/* Keys that are about to change. */
struct warming {
    int count;
    struct {
        const struct merge *merge;
        struct key key; /* its name is not looked at */
    } keys[WARM_CHANGES];
};

static void warm_key(struct warming *all, const struct merge *merge, const struct record *record)
{
    struct partition *partition = merge->partition;
    uint8_t db = record->keyspace < partition->databases ? record->keyspace : 0;
    const struct key key = {.hash = key_hash(partition->env, record->key), .db = db};
    all->keys[all->count].merge = merge;
    all->keys[all->count++].key = key;
    partition_prefetch_directory(partition, &key);
    merge_prefetch(merge, key.hash, 0);
}

static void warm_all(const struct warming *all, bool are_held)
{
    for (int i = 0; i < all->count; i++) {
        partition_prefetch_bucket(all->keys[i].merge->partition, &all->keys[i].key);
        merge_prefetch(all->keys[i].merge, all->keys[i].key.hash, 1);
    }
    for (int i = 0; i < all->count; i++) {
        partition_prefetch_item(all->keys[i].merge->partition, &all->keys[i].key);
        if (are_held) merge_prefetch(all->keys[i].merge, all->keys[i].key.hash, 2);
    }
}

void peers_warm_changes(const struct merge *merge, const struct record *records, int count)
{
    struct warming all;
    all.count = 0;
    DCHECK(count <= WARM_CHANGES);
    for (int i = 0; i < count; i++) warm_key(&all, merge, &records[i]);
    warm_all(&all, true);
}

void peers_warm_bytes(const struct cluster_batch *batch)
{
    for (size_t at = 0; at < batch->changes.len && at < WARM_BYTES; at += 64)
        __builtin_prefetch(batch->changes.changes + at);
}

/* False: there is no room for all its keys. */
static bool warm_batch(struct warming *all, const struct merge *merge, const struct cluster_batch *batch)
{
    struct frame_reader reader;
    struct record record;
    if (batch->changes.len > WARM_BYTES) return false;
    frame_open_batch(&reader, &batch->changes, batch->frame->replica, batch->frame->head.time);
    while (frame_next(&reader, &record)) {
        if (all->count == WARM_CHANGES) return false;
        warm_key(all, merge, &record);
    }
    return true;
}

int peers_warm_places(struct shard *shard, const uint16_t *ids, int count, unsigned *light)
{
    struct cluster_place *places = shard_node(shard)->cluster->places;
    struct warming all;
    int done = all.count = 0;
    for (int i = 0; i < count; i++) {
        prefetch_place(&places[ids[i]]);
        __builtin_prefetch(&places[ids[i]].returns);
        partition_prefetch(shard_node(shard)->partitions[ids[i]]);
        prefetch_to_write(&shard_node(shard)->partitions[ids[i]]->holder);
    }
    for (*light = 0; done < count && all.count < WARM_CHANGES * 3 / 4; done++) {
        struct cluster_place *place = &places[ids[done]];
        struct partition *partition = shard_node(shard)->partitions[ids[done]];
        if (!take_try(shard, partition)) continue;
        bool was_empty = !place->held;
        struct letter *letter = *place_take_letters(place);
        for (; letter && letter->kind == PLACE_CHANGES; letter = letter->next) {
            struct cluster_batch *batch = OWNER_OF(letter, struct cluster_batch, letter);
            batch->is_warm = warm_batch(&all, &place->merge, batch);
            if (!batch->is_warm) break;
        }
        *light |= (unsigned)(was_empty && place->held && !letter && !place->copies) << done;
        take_leave(shard, partition);
    }
    warm_all(&all, shard_is_alone(shard));
    return done;
}
