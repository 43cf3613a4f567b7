/* See prefetch.h. */
#include "cluster/stream/shard/prefetch.h"

#include "crdt/partition/shortcut/prefetch.h"
#include "shard/take.h"

#define PARTITIONS_MAX 12
#define KEYS_MAX       128
#define KEYS_ENOUGH    48   /* no further partition is begun */
#define BYTES_MAX      2048 /* of a batch */

struct fetched_keys {
    unsigned count, value_count;
    struct key_lookup of[KEYS_MAX];
    struct value_lookup values[KEYS_MAX];
};

/* The partition is held, so nobody takes its letters. */
static const struct letter *newest_letter(const struct cluster_partition *part)
{
    return atomic_load_explicit(&part->inbox.newest, memory_order_acquire);
}

static void fetch_batch(struct fetched_keys *keys, struct crdt *crdt, const struct frame_batch *batch)
{
    struct reader reader = reader_of(batch->entries);
    struct slice change;
    for (size_t at = 0; at < batch->entries.len && at < BYTES_MAX; at += 64)
        __builtin_prefetch(batch->entries.ptr + at);
    while (keys->count < KEYS_MAX && frame_next_change(&reader, &change)) {
        struct value_lookup *value = &keys->values[keys->value_count];
        if (!crdt_find_lookups(crdt, change, &keys->of[keys->count], value)) continue;
        keys->count++;
        keys->value_count += value->key != NULL;
    }
}

static void fetch_batches(struct peers_shard *own, struct fetched_keys *keys, unsigned p)
{
    const struct cluster_partition *part = &own->cluster->partitions[p];
    struct partition *partition = shard_node(own->shard)->partitions[p];
    if (inbox_is_empty(&part->inbox) || !take_try(own->shard, partition)) return;
    crdt_prefetch_indirect(part->crdt, true);
    if (partition->sibling) __builtin_prefetch(&partition->sibling->follows);
    if (partition->sibling) __builtin_prefetch(&partition->sibling->sibling);
    for (const struct letter *letter = newest_letter(part); letter && keys->count < KEYS_MAX;
         letter = letter->next)
        if (letter->kind == CLUSTER_BATCH)
            fetch_batch(keys, part->crdt, OWNER_OF(letter, struct frame_batch, letter));
    take_leave(own->shard, partition);
}

unsigned peers_prefetch_visits(struct peers_shard *own, const struct bitmap256 *todo, unsigned first)
{
    const struct cluster *cluster = own->cluster;
    struct fetched_keys keys;
    unsigned ids[PARTITIONS_MAX];
    unsigned count = 0;
    for (int p = (int)first; p >= 0 && count < PARTITIONS_MAX; p = bitmap_next(todo, (unsigned)p + 1)) {
        const struct partition *partition = shard_node(own->shard)->partitions[p];
        ids[count++] = (unsigned)p;
        prefetch_to_write(&cluster->partitions[p]);
        prefetch_to_write(&cluster->partitions[p].compacts_after_us);
        prefetch_to_write(&partition->holder);
        partition_prefetch(partition);
        __builtin_prefetch(&partition->wheel.now_ms);
        __builtin_prefetch(&partition->sibling);
        __builtin_prefetch(&cluster->partitions[p].receiver);
        __builtin_prefetch(&cluster->partitions[p].paused);
        crdt_prefetch_apply(cluster->crdt.partitions[p]);
    }
    unsigned covered = 0;
    for (keys.count = keys.value_count = 0; covered < count && keys.count < KEYS_ENOUGH; covered++)
        fetch_batches(own, &keys, ids[covered]);
    partition_prefetch_keys(keys.of, keys.count);
    partition_prefetch_values(shard_env(own->shard), keys.values, keys.value_count);
    return covered;
}
