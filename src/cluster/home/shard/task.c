/* A member carries out the home's orders. See move.h.
 *
 *     AWAITS_LOG ─▶ AWAITS_SHARDS ── SYNC ─────────────────────────────────▶ AWAITS_PEERS
 *                        └── COPY ─▶ COLLECTS ───────────────────▶ READS ───────┘
 *                                      │  ▲──────────────────┐      ▼ ▲
 *                                    SENDS ─▶ AWAITS_HOME ─▶ DELETES  WRITES */
#include "cluster/home/shard/move.h"

#include "store/mutate/mutate.h"
#include "store/rdb/rdb_entry.h"

void move_task_end(struct home_shard *own)
{
    struct move_task *task = &moves_of(own)->task;
    if (task->state && task->copies) atomic_store(&own->shared->view.has_strays, true);
    move_empty(&task->batch);
    *task = (struct move_task){0};
}

static bool enter(struct move_task *task, enum move_task_state state)
{
    task->state = state;
    task->done_bytes = 0;
    if (state == TASK_COLLECTS || state == TASK_READS) move_empty(&task->batch);
    return true;
}

static bool answer(struct home_shard *own, enum move_message kind)
{
    struct move_task *task = &moves_of(own)->task;
    move_signal(own, home_of_term(task->order.term), kind, task->order);
    if (kind == MOVE_DONE) task->state = TASK_NONE;
    move_task_end(own);
    return false;
}

static bool fail_for_memory(struct home_shard *own)
{
    move_say(own, CONFIG_LOG_WARNING, "There is no memory to move keys for cluster-home-keys. Trying again");
    return answer(own, MOVE_FAILED);
}

void move_task_take(struct home_shard *own, enum move_message kind, struct move_order order, uint64_t link,
                    struct reader *reader)
{
    struct move_task *task = &moves_of(own)->task;
    if (kind == MOVE_STORED) {
        if (task->state == TASK_AWAITS_HOME && order.term == task->order.term &&
            order.number == task->order.number)
            enter(task, TASK_DELETES);
        return;
    }
    struct move_task next = {TASK_AWAITS_LOG, order, kind == MOVE_COPY, link, .index = read_varint(reader)};
    for (size_t i = 0; i < ARRAY_LEN(next.partitions.words); i++)
        next.partitions.words[i] = read_word(reader);
    if (reader->failed || (task->state && order.term < task->order.term && task->order.term == own->term))
        return;
    move_task_end(own);
    *task = next;
}

/* ---- waiting ---- */

static bool await_log(struct home_shard *own, struct move_task *task)
{
    if (!move_lock_home(own)) return false;
    const bool has_log = own->store->mark.term == task->order.term && own->store->mark.index >= task->index;
    move_unlock(own, HOME_PARTITION);
    if (!has_log || !home_view_is_published(own->shared)) return false;
    task->keys_version = atomic_load(&own->shared->keys_version);
    own->wakes_shards = true;
    return enter(task, TASK_AWAITS_SHARDS);
}

static bool begin_to_await_peers(struct home_shard *own, struct move_task *task)
{
    for (unsigned i = 0; i < LOG_LANES_MAX; i++) {
        const uint64_t position = atomic_load(&move_cluster(own)->shards[i].position);
        if (position > task->position) task->position = position;
    }
    return enter(task, TASK_AWAITS_PEERS);
}

static bool await_shards(struct home_shard *own, struct move_task *task)
{
    for (unsigned i = 0; i < atomic_load(&shard_node(own->shard)->shard_count); i++)
        if ((int32_t)(atomic_load(&own->shared->shard_keys_versions[i]) - task->keys_version) < 0)
            return false;
    if (!task->copies) return begin_to_await_peers(own, task);
    atomic_store(&own->shared->view.has_strays, false);
    if (moves_of(own)->settings.next.len) task->unscanned = task->partitions;
    task->has_read_all = !home_settings_are_moving(&moves_of(own)->settings);
    return enter(task, TASK_COLLECTS);
}

static bool await_peers(struct home_shard *own, const struct move_task *task)
{
    struct cluster *cluster = move_cluster(own);
    for (uint64_t left = move_nodes_in_reach(own); left; left &= left - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(left);
        if (node == cluster->node || atomic_load(&cluster->nodes[node].acked) >= task->position) continue;
        if (!(atomic_fetch_or(&cluster->ack_waiters, 1) & 1)) own->wakes_cluster = true;
        return false;
    }
    return answer(own, MOVE_DONE);
}

/* ---- keys for the home ---- */

static bool collect(struct home_shard *own, struct move_task *task, const struct home_keys *keys)
{
    const int p = bitmap_next(&task->unscanned, 0);
    if (task->batch.failed) return fail_for_memory(own);
    if (p < 0 || buffer_len(&task->batch) >= MOVE_BATCH_BYTES)
        return enter(task, buffer_len(&task->batch) ? TASK_SENDS : TASK_READS);
    struct partition *partition = move_lock(own, (unsigned)p);
    if (!partition) return false;
    if (!move_collect(own, partition, &task->scan, &(struct move_filter){.keys = keys}, &task->batch))
        bitmap_drop(&task->unscanned, (unsigned)p);
    move_unlock(own, (unsigned)p);
    return true;
}

static bool send_part(struct home_shard *own, struct move_task *task)
{
    const unsigned home = home_of_term(task->order.term);
    if (atomic_load(&move_cluster(own)->transit.unsent_bytes[home]) > TRANSIT_CONGESTED_BYTES) return false;
    const size_t left = buffer_len(&task->batch) - task->done_bytes;
    const size_t len = left < MOVE_BATCH_BYTES ? left : MOVE_BATCH_BYTES;
    struct buffer message;
    move_message_begin(&message, MOVE_KEYS, task->order);
    write_byte(&message, len == left);
    buffer_append(&message, task->batch.begin + task->done_bytes, len);
    move_send(own, home, &message);
    task->done_bytes += len;
    return len < left || enter(task, TASK_AWAITS_HOME);
}

/* ---- ordinary writes ---- */

/* False: no memory. A key that leaves replaces what an earlier round has written. */
static bool change_key(struct partition *partition, const struct move_key *key, bool deletes)
{
    struct entry entry;
    const bool exists = entry_find(&entry, partition, &key->key);
    if (deletes) return !exists || mutate_key_delete(&entry, RECORD_DELETED) == VALUE_OK;
    return rdb_object_restore_exact(&entry, key->payload, key->expiry_ms) == RDB_OK;
}

static bool change_next_key(struct home_shard *own, struct move_task *task)
{
    const bool deletes = task->state == TASK_DELETES;
    if (task->done_bytes == buffer_len(&task->batch))
        return enter(task, deletes ? TASK_COLLECTS : TASK_READS);
    struct move_key key;
    const size_t next = move_key_read(own, &task->batch, task->done_bytes, &key);
    CHECK(next);
    const unsigned p = PARTITION_OF_SLOT(key_slot(key.key.name.ptr, key.key.name.len));
    struct partition *partition = shard_has_mode(own->shard, SHARD_STALLS_WRITES) ? NULL : move_lock(own, p);
    if (!partition) return false;
    const struct cluster_partition *part = &move_cluster(own)->partitions[p];
    const bool is_active = part->is_active;
    const bool is_changed = is_active && crdt_reserve(part->crdt) && change_key(partition, &key, deletes);
    move_unlock(own, p);
    if (is_active && !is_changed) return fail_for_memory(own);
    if (is_changed) task->done_bytes = next;
    return is_changed;
}

static bool read_leaving(struct home_shard *own, struct move_task *task, const struct home_keys *keys)
{
    if (task->has_read_all) return begin_to_await_peers(own, task);
    struct partition *home = move_lock_home(own);
    if (!home) return false;
    const struct move_filter filter = {.keys = keys, .leaves = true, .partitions = &task->partitions};
    const bool is_whole = own->store->mark.term == task->order.term; /* no copy is replacing it */
    if (is_whole) task->has_read_all = !move_collect(own, home, &task->scan, &filter, &task->batch);
    move_unlock(own, HOME_PARTITION);
    if (!is_whole) return answer(own, MOVE_FAILED);
    return task->batch.failed ? fail_for_memory(own) : enter(task, TASK_WRITES);
}

/* ---- steps ---- */

bool move_task_step(struct home_shard *own)
{
    struct move_task *task = &moves_of(own)->task;
    const struct peers_shard *peers = peers_state(own->shard);
    if (task->state && (task->link != move_link_to(own, home_of_term(task->order.term)) ||
                        (task->state != TASK_AWAITS_LOG && task->order.term != own->term)))
        return answer(own, MOVE_FAILED);
    if (!task->state || task->order.term != own->term || !peers->serves) return false;
    const struct bitmap256 unserved = bitmap_without(task->partitions, peers->map->served);
    if (task->copies && !bitmap_is_empty(&unserved)) return answer(own, MOVE_FAILED); /* M1 */
    switch (task->state) {
    case TASK_AWAITS_LOG: return await_log(own, task);
    case TASK_AWAITS_SHARDS: return await_shards(own, task);
    case TASK_COLLECTS: return collect(own, task, moves_of(own)->keys);
    case TASK_SENDS: return send_part(own, task);
    case TASK_DELETES:
    case TASK_WRITES: return change_next_key(own, task);
    case TASK_READS: return read_leaving(own, task, moves_of(own)->keys);
    case TASK_AWAITS_PEERS: return await_peers(own, task);
    default: return false;
    }
}
