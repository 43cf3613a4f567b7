/* Batches of keys that move, and the locks for them. See move.h. */
#include "cluster/home/shard/move.h"

#include "shard/take.h"
#include "store/mutate/mutate.h"

struct partition *move_lock(struct home_shard *own, unsigned partition)
{
    struct partition *locked = shard_node(own->shard)->partitions[partition];
    return take_try(own->shard, locked) || take_insist(own->shard, locked) ? locked : NULL;
}

void move_unlock(struct home_shard *own, unsigned partition)
{
    struct shard *shard = own->shard;
    struct bitmap256 held = {0};
    bitmap_add(&held, partition);
    if (shard_env(shard)->has_effects) wait_unit_ends(shard, &held);
    memory_note_arrival(shard);
    take_leave(shard, shard_node(shard)->partitions[partition]);
}

bool move_has_time(const struct home_shard *own)
{
    return io_monotonic_us(shard_io(own->shard)) < own->moves_until_us;
}

struct collection {
    const struct move_filter *filter;
    struct buffer *batch;
};

static void collect_key(void *context, struct entry *entry)
{
    const struct move_filter *filter = ((struct collection *)context)->filter;
    struct buffer *batch = ((struct collection *)context)->batch;
    const struct slice name = entry->key.name;
    const bool leaves = !(home_keys_classify(filter->keys, name) & KEY_ENTERS_HOME);
    if (leaves != filter->leaves || batch->failed) return;
    dumped_key_write(entry, filter->omits_values ? DUMPED_NAME : DUMPED_VALUE, batch);
}

bool move_collect(struct home_shard *own, struct partition *partition, struct move_scan *scan,
                  const struct move_filter *filter, struct buffer *batch)
{
    struct collection collection = {filter, batch};
    for (unsigned steps = 1; scan->db < partition->databases; steps++) {
        if (buffer_len(batch) >= MOVE_BATCH_BYTES || (steps % 64 == 0 && !move_has_time(own))) return true;
        scan->cursor = partition_scan(partition, (uint8_t)scan->db, scan->cursor, collect_key, &collection);
        scan->db += !scan->cursor;
    }
    *scan = (struct move_scan){0};
    return false;
}

bool move_collect_sibling(struct home_shard *own, struct partition *sibling, struct move_scan *scan,
                          const struct move_filter *filter, struct buffer *batch)
{
    DCHECK(sibling->id == scan->sibling);
    if (move_collect(own, sibling, scan, filter, batch)) return true;
    scan->sibling = (sibling->id + 1U) % PARTITION_COUNT;
    return scan->sibling != 0;
}

uint64_t move_delete(struct home_shard *own, struct partition *partition, const struct buffer *batch)
{
    uint64_t count = 0;
    for (size_t at = 0; at < buffer_len(batch); count++) {
        struct move_key key;
        struct entry entry;
        at = move_key_read(own, batch, at, &key);
        CHECK(at);
        if (entry_find(&entry, partition, &key.key))
            CHECK(mutate_key_delete(&entry, RECORD_DELETED) == VALUE_OK);
    }
    return count;
}

size_t move_key_read(struct home_shard *own, const struct buffer *batch, size_t offset, struct move_key *key)
{
    struct reader reader = reader_of((struct slice){batch->begin + offset, buffer_len(batch) - offset});
    const struct dumped_key dumped = dumped_key_read(&reader);
    *key = (struct move_key){{.name = dumped.name, .db = dumped.db}, dumped.expiry_ms, dumped.payload};
    if (reader.failed || key->key.db >= own->store->partitions[0].databases) return 0;
    key->key.hash = key_hash(shard_env(own->shard), key->key.name);
    return buffer_len(batch) - read_rest(&reader).len;
}
