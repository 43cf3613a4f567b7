/* A member carries out the home's orders. See move.h.
 *
 *     AWAITS_LOG ─▶ AWAITS_SHARDS ── SYNC ─────────────────────────────────▶ AWAITS_PEERS
 *                        └── COPY ─▶ COLLECTS ──────────▶ LISTS ─▶ READS ──────┘
 *                                      │  ▲──────────────────┐      ▼ ▲
 *                                    SENDS ─▶ AWAITS_HOME ─▶ DELETES  WRITES */
#include "cluster/home/shard/move.h"

#include "base/mutant.h"
#include "shard/backpressure.h"
#include "store/mutate/mutate.h"

#define WRITE_BYTES (16U << 10) /* of keys that leave, in one atomic operation */

void move_task_free(struct move_task *task)
{
    buffer_free(&task->batch);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) buffer_free(&task->leaving.names[p]);
}

void move_task_end(struct home_shard *own)
{
    struct move_task *task = &moves_of(own)->task;
    if (task->state && task->copies) atomic_store(&own->shared->view.has_strays, true);
    move_task_free(task);
    *task = (struct move_task){0};
}

static bool enter(struct move_task *task, enum move_task_state state)
{
    task->state = state;
    task->done_bytes = 0;
    if (state == TASK_COLLECTS || state == TASK_LISTS || state == TASK_READS) move_empty(&task->batch);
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
    if (!home_lock(own)) return false;
    const bool has_log = own->store->mark.term == task->order.term && own->store->mark.index >= task->index;
    home_unlock(own);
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

/* 0: no move is copying keys. */
static uint64_t origin_of_move(const struct home_settings *settings)
{
    const uint64_t source[] = {settings->written.group, settings->written.index};
    if (!home_settings_are_moving(settings) || home_settings_are_copied(settings)) return 0;
    return derived_origin(source, sizeof source);
}

static bool await_shards(struct home_shard *own, struct move_task *task)
{
    for (unsigned i = 0; i < atomic_load(&shard_node(own->shard)->shard_count); i++)
        if ((int32_t)(atomic_load(&own->shared->shard_keys_versions[i]) - task->keys_version) < 0)
            return false;
    if (!task->copies) return begin_to_await_peers(own, task);
    atomic_store(&own->shared->view.has_strays, false);
    if (moves_of(own)->settings.next.len) task->unscanned = task->partitions;
    task->origin = origin_of_move(&moves_of(own)->settings);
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
        return enter(task, buffer_len(&task->batch) ? TASK_SENDS : TASK_LISTS);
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

/* NULL: it cannot be written now. */
static struct partition *lock_for_writing(struct home_shard *own, unsigned p)
{
    const struct cluster_partition *part = &move_cluster(own)->partitions[p];
    struct partition *partition = backpressure_stops_writes(own->shard) ? NULL : move_lock(own, p);
    if (!partition || part->is_active) return partition;
    move_unlock(own, p);
    return NULL;
}

static bool delete_next_key(struct home_shard *own, struct move_task *task)
{
    if (task->done_bytes == buffer_len(&task->batch)) return enter(task, TASK_COLLECTS);
    struct move_key key;
    struct entry entry;
    const size_t next = move_key_read(own, &task->batch, task->done_bytes, &key);
    CHECK(next);
    const unsigned p = PARTITION_OF_SLOT(key_slot(key.key.name.ptr, key.key.name.len));
    struct partition *partition = lock_for_writing(own, p);
    if (!partition) return false;
    const bool works =
        crdt_reserve(move_cluster(own)->partitions[p].crdt) &&
        (!entry_find(&entry, partition, &key.key) || mutate_key_delete(&entry, RECORD_DELETED) == VALUE_OK);
    move_unlock(own, p);
    if (!works) return fail_for_memory(own);
    task->done_bytes = next;
    return true;
}

/* ---- keys that leave the home ---- */

/* With the lock of the home keys: does this replica still have all that leave? Not while a copy replaces it,
 * nor once the home has gone on without this node. */
static bool has_all_leaving(const struct home_shard *own, const struct move_task *task)
{
    return own->store->mark.term == task->order.term &&
           origin_of_move(&moves_of(own)->settings) == task->origin;
}

/* With HOME_PARTITION too. NULL: one is busy, and none is locked. */
static struct partition *lock_sibling(struct home_shard *own, unsigned id)
{
    if (!home_lock(own)) return NULL;
    struct partition *sibling = home_lock_sibling(own, id);
    if (!sibling) home_unlock(own);
    return sibling;
}

static bool list_leaving(struct home_shard *own, struct move_task *task, const struct home_keys *keys)
{
    if (!task->origin) return begin_to_await_peers(own, task);
    const int id = bitmap_next(&task->partitions, task->scan.sibling);
    if (id < 0) return enter(task, TASK_READS);
    task->scan.sibling = (unsigned)id;
    struct partition *home = lock_sibling(own, task->scan.sibling);
    if (!home) return false;
    const struct move_filter filter = {.keys = keys, .leaves = true, .omits_values = true};
    const bool is_whole = has_all_leaving(own, task);
    const bool has_more = is_whole && move_collect_sibling(own, home, &task->scan, &filter, &task->batch);
    home_unlock_sibling(own, home->id);
    home_unlock(own);
    if (!is_whole) return answer(own, MOVE_FAILED);
    if (task->batch.failed) return fail_for_memory(own);
    buffer_append(&task->leaving.names[id], task->batch.begin, buffer_len(&task->batch));
    return enter(task, has_more ? TASK_LISTS : TASK_READS);
}

static void read_next_slot(struct home_shard *own, struct move_task *task, struct partition *home)
{
    struct move_leaving *leaving = &task->leaving;
    const struct buffer *names = &leaving->names[leaving->partition];
    const struct slice rest = {names->begin + leaving->done_bytes, buffer_len(names) - leaving->done_bytes};
    for (const size_t end = leaving->done_bytes + derived_take(rest, 0).len; leaving->done_bytes < end;) {
        struct move_key key;
        struct entry entry;
        leaving->done_bytes = move_key_read(own, names, leaving->done_bytes, &key);
        CHECK(leaving->done_bytes);
        if (entry_find(&entry, home, &key.key)) dumped_key_write(&entry, DUMPED_VALUE, &task->batch);
    }
}

static bool read_leaving(struct home_shard *own, struct move_task *task)
{
    struct move_leaving *leaving = &task->leaving;
    struct buffer *names = &leaving->names[leaving->partition];
    while (!names->failed && leaving->done_bytes == buffer_len(names)) {
        buffer_free(names++);
        leaving->done_bytes = 0;
        if (++leaving->partition == PARTITION_COUNT) return begin_to_await_peers(own, task);
    }
    struct partition *home = lock_sibling(own, leaving->partition);
    if (!home) return false;
    if (!leaving->done_bytes) derived_sort(names);
    const bool is_whole = has_all_leaving(own, task);
    while (is_whole && !names->failed && leaving->done_bytes < buffer_len(names) &&
           buffer_len(&task->batch) < WRITE_BYTES)
        read_next_slot(own, task, home);
    home_unlock_sibling(own, home->id);
    home_unlock(own);
    if (!is_whole) return answer(own, MOVE_FAILED);
    return names->failed || task->batch.failed ? fail_for_memory(own) : enter(task, TASK_WRITES);
}

/* A key replaces a stray of its name. */
static bool write_leaving(struct home_shard *own, struct move_task *task)
{
    const unsigned p = task->leaving.partition;
    const struct cluster_partition *part = &move_cluster(own)->partitions[p];
    struct derived_job job = {.origin = task->origin};
    if (MUTANT(move_writes_own_dots)) job.origin = 0;
    if (!lock_for_writing(own, p)) return false;
    const bool is_free = !part->receiver;
    const bool works = is_free && derived_write(part->crdt, &job, buffer_contents(&task->batch));
    /* Also if an earlier round has written them, as this one must wait until the peers have them. */
    if (works) peers_add_barrier(peers_state(own->shard), p);
    move_unlock(own, p);
    if (!is_free) return false;
    return works ? enter(task, TASK_READS) : fail_for_memory(own);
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
    case TASK_DELETES: return delete_next_key(own, task);
    case TASK_LISTS: return list_leaving(own, task, moves_of(own)->keys);
    case TASK_READS: return read_leaving(own, task);
    case TASK_WRITES: return write_leaving(own, task);
    case TASK_AWAITS_PEERS: return await_peers(own, task);
    default: return false;
    }
}
