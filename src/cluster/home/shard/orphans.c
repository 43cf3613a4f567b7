/* When two groups that were founded apart meet (cluster/home/lease/lease.h), a copy replaces the home keys of
 * the losing one. One of its nodes writes them as ordinary keys, which the winner adopts if its patterns
 * match. */
#include "cluster/home/shard/move.h"

#include <inttypes.h>

#include "store/rdb/rdb_entry.h"

/* That is the last home. But an older group with as many voters loses only because most of them have lost
 * their disks. If the last home is among those, the first of the others takes its place. */
static bool is_only_source(const struct home_shard *own, const struct home_mark *next)
{
    const struct home_mark *mark = &own->store->mark;
    const uint64_t self = node_id_bit(move_cluster(own)->node);
    const uint64_t last_home = node_id_bit(home_of_term(mark->term));
    if (!mark->voters || last_home == self) return true;
    const uint64_t survivors = mark->voters & ~next->voters & move_nodes_in_reach(own);
    return mark->group < next->group &&
           __builtin_popcountll(mark->voters) >= __builtin_popcountll(next->voters) &&
           next->voters & last_home && !(survivors & (self - 1));
}

void home_orphans_keep(struct home_shard *own, const struct home_mark *next)
{
    const struct home_mark *mark = &own->store->mark;
    struct move_orphans *orphans = &moves_of(own)->orphans;
    if (!mark->group || home_groups_are_related(mark->group, next->group) || !is_only_source(own, next))
        return;
    struct move_scan scan = {0};
    struct buffer batch = {0};
    for (bool has_more = true; has_more && !orphans->keys.failed; buffer_clear(&batch)) {
        /* Without patterns, all keys leave. */
        has_more = move_collect_sibling(own, &own->store->partitions[scan.sibling], &scan,
                                        &(struct move_filter){.leaves = true}, &batch);
        if (buffer_len(&batch)) buffer_append(&orphans->keys, batch.begin, buffer_len(&batch));
        orphans->keys.failed |= batch.failed;
    }
    buffer_free(&batch);
    if (!orphans->keys.failed) return;
    move_say(own, CONFIG_LOG_WARNING,
             "This node joins another group of voters, and has no memory to keep its home keys");
    move_empty(&orphans->keys);
    *orphans = (struct move_orphans){0};
}

/* False: its partition is busy. */
static bool write_key(struct home_shard *own, const struct move_key *key, bool *is_kept)
{
    const unsigned p = PARTITION_OF_SLOT(key_slot(key->key.name.ptr, key->key.name.len));
    const struct cluster_partition *part = &move_cluster(own)->partitions[p];
    if (!bitmap_has(&peers_state(own->shard)->map->served, p)) return true;
    struct partition *partition = move_lock(own, p);
    if (!partition) return false;
    struct entry entry;
    const bool is_active = part->is_active;
    *is_kept = is_active && crdt_reserve(part->crdt) && !entry_find(&entry, partition, &key->key) &&
               rdb_object_restore_exact(&entry, key->payload, key->expiry_ms) == RDB_OK;
    move_unlock(own, p);
    return is_active;
}

void move_orphans_step(struct home_shard *own)
{
    struct move_orphans *orphans = &moves_of(own)->orphans;
    if (!buffer_len(&orphans->keys) || !peers_state(own->shard)->serves) return;
    while (orphans->done_bytes < buffer_len(&orphans->keys)) {
        struct move_key key;
        bool is_kept = false;
        const size_t next = move_key_read(own, &orphans->keys, orphans->done_bytes, &key);
        CHECK(next);
        if (!write_key(own, &key, &is_kept)) return;
        ++*(is_kept ? &orphans->kept : &orphans->lost);
        orphans->done_bytes = next;
        if (!move_has_time(own)) return;
    }
    move_say(own, CONFIG_LOG_WARNING,
             "This node has joined another group of voters. Of its own group's home keys it has kept %" PRIu64
             ", and dropped %" PRIu64
             ": their names are taken, it does not hold their partitions, or memory is short",
             orphans->kept, orphans->lost);
    move_empty(&orphans->keys);
    *orphans = (struct move_orphans){0};
}
