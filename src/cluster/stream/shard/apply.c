/* Other nodes' changes in one partition. Each origin's batches form a queue, which stops at a change whose
 * causes are missing. Another queue or a repair brings them. */
#include "cluster/shard/peers.h"

#include "base/mutant.h"

/* The entries of released batches that had to be dropped, joined into one batch. It outlives their frames,
 * so `frame` stands in for them, with their origin and the last one's position. */
struct batch_copy {
    struct frame_batch batch;
    struct frame frame;
    char entries[];
};

struct apply_state {
    int64_t until_us;
    unsigned batches;                            /* applied so far */
    bool has_advanced, is_short, is_out_of_time; /* `is_short`: of memory */
};

static struct frame_batch *next_in_queue(const struct frame_batch *batch)
{
    return batch->letter.next ? OWNER_OF(batch->letter.next, struct frame_batch, letter) : NULL;
}

void peers_enqueue(struct frame_batch **queues, struct frame_batch *batch)
{
    struct frame_batch **at = queues;
    while (*at && (*at)->frame->alias != batch->frame->alias) at = &(*at)->next_queue;
    batch->letter.next = NULL;
    if (*at)
        (*at)->last->letter.next = &batch->letter;
    else
        *at = batch;
    (*at)->last = batch;
}

/* Takes the first batch off a queue. If it was the last, *at becomes the next queue. */
static void dequeue(struct frame_batch **at)
{
    struct frame_batch *first = *at;
    struct frame_batch *second = next_in_queue(first);
    *at = second ? second : first->next_queue;
    if (!second) return;
    second->next_queue = first->next_queue;
    second->last = first->last;
}

/* Takes the first batch off a queue, and returns it to its frame, which may be freed at once. */
static void end_first_batch(struct peers_shard *own, struct frame_batch **at)
{
    const struct cluster *cluster = own->cluster;
    struct frame *frame = (*at)->frame;
    dequeue(at);
    if (atomic_fetch_sub(&frame->pending, 1) == 1)
        own->lane->wakes |= atomic_load(&cluster->is_eager) || atomic_load(&cluster->epochs.asleep);
}

static void publish(struct shard *shard, const struct frame_entry *entry)
{
    struct reader reader = reader_of(entry->bytes);
    const struct slice channel = read_string(&reader);
    const enum topic_kind kind = entry->kind == FRAME_SHARD_MESSAGE ? TOPIC_SHARD_CHANNEL : TOPIC_CHANNEL;
    if (pubsub_publish(shard, kind, channel, read_rest(&reader)) < 0) pubsub_lose(shard);
}

/* A report has made its position complete, so this node has the changes, or their origin had dropped them. If
 * all copies were lost since, the origin writes on without them, and they must not turn up again. */
static bool is_outdated(const struct cluster *cluster, const struct frame *frame)
{
    return frame->position <= atomic_load(&cluster->positions[frame->alias].complete);
}

static bool has_large_operation(struct peers_shard *own, const struct frame_batch *batch)
{
    struct frame_reader reader = frame_reader_of(batch, &own->scratch);
    struct frame_entry entry;
    while (!MUTANT(move_passes_large_operation) && frame_next(&reader, &entry))
        if (entry.kind == FRAME_BARRIER && !entry.bytes.len &&
            peers_bulk_check_barrier(own, batch, entry.seen, reader.last_dot, nullptr))
            return true;
    return reader.bytes.failed;
}

/* A batch of a tied frame waits until the frame is released. Meanwhile it checks its barriers, since the
 * frame is not released while one needs the repair of a large operation (../ties.c, T1 and T2). */
static bool is_held(struct peers_shard *own, struct frame_batch *batch)
{
    struct frame *frame = batch->frame;
    if (!frame->is_tied || frame->position <= cluster_released(own->cluster, frame->alias) ||
        is_outdated(own->cluster, frame) || MUTANT(tied_frame_passes_gap))
        return false;
    if (!frame->has_barrier || batch->is_checked) return true;
    batch->is_checked =
        shared_has(&own->cluster->spread.ignored, batch->partition) || !has_large_operation(own, batch);
    own->lane->wakes |= batch->is_checked && atomic_fetch_sub(&frame->unchecked, 1) == 1;
    return true;
}

bool peers_apply_batch(struct peers_shard *own, struct frame_batch *batch, bool *is_short)
{
    struct crdt *crdt = own->cluster->partitions[batch->partition].crdt;
    struct frame_reader reader = frame_reader_of(batch, &own->scratch);
    struct frame_entry entry;
    enum crdt_result result = CRDT_DONE;
    uint64_t merged = 0;
    const bool is_unheld = shared_has(&own->cluster->spread.ignored, batch->partition);
    const bool is_ignored = is_unheld || is_outdated(own->cluster, batch->frame);
    for (uint32_t index = 0; frame_next(&reader, &entry); index++) {
        if (index < batch->done) continue;
        if (is_ignored && entry.kind <= FRAME_BARRIER)
            result = CRDT_KNOWN;
        else if (entry.kind == FRAME_CHANGE)
            result = crdt_apply(crdt, entry.bytes, entry.seen);
        else if (entry.kind == FRAME_BARRIER)
            result = crdt_has_seen(crdt, entry.seen) || MUTANT(barrier_is_ignored) ? CRDT_KNOWN : CRDT_WAITS;
        else if (!batch->frame->is_history)
            publish(own->shard, &entry);
        if (result == CRDT_WAITS && entry.kind == FRAME_BARRIER)
            peers_bulk_check_barrier(own, batch, entry.seen, 0, nullptr);
        if (result == CRDT_WAITS || result == CRDT_NO_MEMORY) break;
        if (entry.kind == FRAME_BARRIER && entry.bytes.len && !is_unheld)
            peers_take_notice(own, batch, &entry);
        merged += entry.kind == FRAME_CHANGE && result == CRDT_DONE;
        batch->done++;
    }
    if (merged) {
        shared_add(&own->cluster->changed, batch->partition); /* before its frame can count as complete */
        atomic_fetch_add_explicit(&own->cluster->merged_changes, merged, memory_order_relaxed);
    }
    *is_short |= result == CRDT_NO_MEMORY || reader.bytes.failed;
    return result != CRDT_WAITS && result != CRDT_NO_MEMORY && !reader.bytes.failed;
}

static void free_first_copy(struct cluster *cluster, struct frame_batch **at)
{
    struct batch_copy *copy = OWNER_OF(*at, struct batch_copy, batch);
    dequeue(at);
    atomic_fetch_sub(&cluster->copied_bytes, sizeof *copy + copy->batch.entries.len);
    free(copy);
}

void peers_free_copies(struct cluster *cluster, unsigned partition)
{
    for (struct frame_batch **at = &cluster->partitions[partition].copies; *at;) free_first_copy(cluster, at);
}

/* Applies each queue of a list, `copies` or `queues`, up to its first batch that has to wait. */
static void apply_queues(struct peers_shard *own, struct cluster_partition *part, struct frame_batch **list,
                         struct apply_state *state)
{
    for (struct frame_batch **at = list, *batch; !state->is_out_of_time && (batch = *at);) {
        const uint32_t done = batch->done;
        const bool is_done = !is_held(own, batch) && peers_apply_batch(own, batch, &state->is_short);
        state->has_advanced |= batch->done != done;
        if (!is_done) {
            at = &batch->next_queue;
            continue;
        }
        if (list == &part->copies)
            free_first_copy(own->cluster, at);
        else
            end_first_batch(own, at);
        const unsigned cells = crdt_take_cell_count(part->crdt);
        const unsigned extra = cells < own->extra_cells ? cells : own->extra_cells;
        own->extra_cells -= extra;
        if (++state->batches % 8 == 0 || cells)
            state->is_out_of_time = peers_slice_is_over(own, cells - extra, state->until_us);
    }
}

enum peers_progress peers_apply(struct peers_shard *own, unsigned partition, int64_t until_us)
{
    struct cluster_partition *part = &own->cluster->partitions[partition];
    struct apply_state state = {.until_us = until_us};
    if (!part->queues && !part->copies) return PEERS_IDLE;
    crdt_begin_run(part->crdt);
    do {
        state.has_advanced = false;
        apply_queues(own, part, &part->copies, &state);
        /* Their frames count as dropped, so peers learn of these changes by a barrier, as after a repair. */
        if (state.has_advanced) shared_add(&own->cluster->barriers, partition);
        apply_queues(own, part, &part->queues, &state);
    } while (state.has_advanced && !state.is_out_of_time);
    crdt_end_run(part->crdt);
    if (state.is_out_of_time) return PEERS_MORE;
    return state.is_short && (part->queues || part->copies) ? PEERS_LATER : PEERS_IDLE;
}

/* A repair brings the batch's changes, but not its messages. */
static void publish_rest(struct peers_shard *own, const struct frame_batch *batch)
{
    struct frame_reader reader = frame_reader_of(batch, &own->scratch);
    struct frame_entry entry;
    if (!batch->frame->has_messages || batch->frame->is_history) return;
    for (uint32_t index = 0; frame_next(&reader, &entry); index++)
        if (index >= batch->done && entry.kind >= FRAME_MESSAGE) publish(own->shard, &entry);
    if (reader.bytes.failed) pubsub_lose(own->shard);
}

/* Copies the released batches of a queue that is about to be dropped, since other partitions may have applied
 * their parts, and stops further releases (../ties.c, T3 and T4). The copy publishes no messages. */
static void copy_released(struct cluster *cluster, const struct frame_batch *first)
{
    struct cluster_position *origin = &cluster->positions[first->frame->alias];
    const uint64_t released = atomic_fetch_or(&origin->released, RELEASE_IS_STOPPED) & ~RELEASE_IS_STOPPED;
    const struct frame_batch *end = first;
    uint64_t position = 0;
    size_t len = 0;
    for (; end && end->frame->position <= released; end = next_in_queue(end)) {
        position = end->frame->position;
        len += end->entries.len;
    }
    if (position <= atomic_load(&origin->complete) || MUTANT(released_frame_is_dropped)) return;
    struct batch_copy *copy = malloc(sizeof *copy + len);
    if (!copy) return;
    copy->frame = (struct frame){.alias = first->frame->alias, .position = position, .is_history = true};
    copy->batch = (struct frame_batch){.frame = &copy->frame,
                                       .entries = {copy->entries, len},
                                       .partition = first->partition,
                                       .done = first->done};
    for (char *at = copy->entries; first != end; first = next_in_queue(first))
        at = mempcpy(at, first->entries.ptr, first->entries.len);
    atomic_fetch_add(&cluster->copied_bytes, sizeof *copy + len);
    peers_enqueue(&cluster->partitions[copy->batch.partition].copies, &copy->batch);
}

void peers_drop_waiting(struct peers_shard *own, unsigned partition)
{
    struct cluster_partition *part = &own->cluster->partitions[partition];
    for (const struct frame_batch *first = part->queues; first; first = first->next_queue)
        copy_released(own->cluster, first);
    if (!atomic_load(&own->cluster->keeps_copies)) peers_free_copies(own->cluster, partition);
    for (struct frame_batch *batch; (batch = part->queues);) {
        publish_rest(own, batch);
        if (!MUTANT(dropped_batch_counts)) atomic_store(&batch->frame->is_damaged, true);
        atomic_fetch_add_explicit(&own->cluster->dropped_batches, 1, memory_order_relaxed);
        end_first_batch(own, &part->queues);
    }
}
