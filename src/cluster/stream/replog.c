/* Replication logs: the recent frames of each origin, and how far each origin is complete here.
 *
 * A frame stays until it has been applied here, is complete on all members, and has been sent to all that
 * follow its origin. Beyond `cluster-backlog-size` applied frames go regardless. */
#include "cluster/internal.h"

#include "shard/pubsub/counts.h"

#define UNAPPLIED_MAX  (64 << 20) /* bytes */
#define CROWDED_US     250000     /* so long peers are held up before waiting batches are dropped */
#define STUCK_US       30000000   /* ... or so long one frame may wait */
#define ORPHAN_US      10000000   /* so long a frame of an ended origin may wait to become complete */
#define PREFETCH_AHEAD 8

struct replog *replog_of(struct cluster_thread *t, uint16_t alias)
{
    if (t->logs[alias]) return t->logs[alias];
    struct replog *log = calloc(1, sizeof *log);
    if (!log) return NULL;
    log->alias = alias;
    log->origin = t->shared->crdt.origins.ids[alias];
    log->node = origin_node(log->origin);
    log->next = t->all_logs;
    t->all_logs = t->logs[alias] = log;
    return log;
}

struct replog *replog_of_origin(struct cluster_thread *t, uint64_t origin)
{
    const uint16_t alias = origins_meet(&t->shared->crdt.origins, origin);
    if (!alias)
        cluster_complain(t,
                         "This node knows %u origins, and cannot link with further ones. See "
                         "WeftOriginsNearLimit in docs/operate/runbook.md",
                         ORIGINS_MAX - 1);
    return alias ? replog_of(t, alias) : NULL;
}

size_t replog_find(const struct replog *log, uint64_t position)
{
    size_t low = 0;
    for (size_t high = log->count; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (replog_at(log, middle)->position <= position)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static bool resize(struct replog *log, size_t capacity)
{
    struct frame **frames = (struct frame **)malloc(capacity * sizeof(struct frame *));
    if (!frames) return false;
    for (size_t i = 0; i < log->count; i++) frames[i] = replog_at(log, i);
    free((void *)log->frames);
    log->frames = frames;
    log->first = 0;
    log->capacity = capacity;
    return true;
}

/* ---- frames that arrive ---- */

void replog_deliver(struct cluster_thread *t, struct frame *frame)
{
    struct cluster_partition *partitions = t->shared->partitions;
    struct bitmap256 touched = {0};
    for (uint32_t i = 0; i < frame->batch_count; i++) {
        struct frame_batch *batch = &frame->batches[i];
        if (i + PREFETCH_AHEAD < frame->batch_count)
            prefetch_to_write(&partitions[batch[PREFETCH_AHEAD].partition]);
        bitmap_add(&touched, batch->partition);
        batch->letter.kind = CLUSTER_BATCH;
        inbox_push(&partitions[batch->partition].inbox, &batch->letter);
    }
    cluster_visit(t, touched);
}

static void note_names(struct cluster_thread *t, struct replog *log, const struct frame *frame)
{
    uint16_t alias;
    uint64_t position;
    log->named_us = t->now_us;
    for (struct reader reader = reader_of(frame->causes); positions_next(&reader, &alias, &position);)
        if ((log = replog_of(t, alias))) log->named_us = t->now_us;
}

bool replog_append(struct cluster_thread *t, struct replog *log, struct frame *frame)
{
    CHECK(frame->position > log->received);
    if (log->count == log->capacity && !resize(log, log->capacity ? 2 * log->capacity : 16)) {
        frame_release(frame);
        return false;
    }
    if (frame->after > log->received) missed_frames(t, log, frame->after); /* no LINK_GAP has explained it */
    log->frames[(log->first + log->count++) & (log->capacity - 1)] = frame;
    log->received = frame->position;
    frame->made_us = t->now_us;
    note_names(t, log, frame);
    frame->is_history = frame->position < log->messages_from || log->doubts_messages ||
                        fences_bar_frame(t, log, frame->position);
    if (frame->has_messages) missed_note_message(t, log, frame->position);
    if (frame->has_messages && frame->is_history) missed_messages(t, log, frame->position);
    log->messages.active_us = t->now_us;
    frame->entries_before = log->entries;
    log->entries += frame->entry_count;
    t->traffic.entries += frame->entry_count;
    t->traffic.bytes += frame->len;
    t->log_bytes += frame_bytes(frame);
    if (log == t->own) {
        log->applied++;
        return true;
    }
    t->unapplied_bytes += frame_bytes(frame);
    ties_take_frame(t, log, frame);
    if (!frame->batch_count || t->shared->is_causal) return true;
    cluster_expose(t->shared, log->alias, frame->position); /* before clients can see it */
    replog_deliver(t, frame);
    return true;
}

static void note_applied(struct cluster_thread *t, struct replog *log)
{
    for (; log->applied < log->count; log->applied++) {
        struct frame *frame = replog_at(log, log->applied);
        if (atomic_load(&frame->pending)) return;
        if (!atomic_load(&frame->is_damaged))
            t->applied_bytes += frame->len;
        else if (frame->after < log->unbroken)
            log->unbroken = frame->after;
        t->unapplied_bytes -= frame_bytes(frame);
        t->log_bytes -= frame_bytes(frame);
        free(frame->batches);
        frame->batches = NULL;
        t->log_bytes += frame_bytes(frame);
    }
}

/* ---- complete positions ---- */

void replog_raise_complete(struct cluster_thread *t, struct replog *log, uint64_t position)
{
    if (position <= log->complete) return;
    log->complete = position;
    t->changed_us = t->now_us;
    atomic_store(&t->shared->positions[log->alias].complete, position); /* before it looks who waits */
    uint64_t waiters =
        atomic_load(&t->shared->position_waiters) ? atomic_exchange(&t->shared->position_waiters, 0) : 0;
    if (waiters) t->host.wake_shards(t->host.context, waiters);
}

/* In a partial cluster only causes in the same partition count, and a change waits for those anyway. */
static bool has_causes(const struct cluster_thread *t, const struct frame *frame)
{
    uint16_t alias;
    uint64_t position;
    if (t->spread.is_partial) return true;
    for (struct reader reader = reader_of(frame->causes); positions_next(&reader, &alias, &position);)
        if (!t->logs[alias] || t->logs[alias]->complete < position) return false;
    return true;
}

static bool advance(struct cluster_thread *t, struct replog *log)
{
    uint64_t position = log->complete;
    if (position >= log->received) return false;
    for (size_t i = replog_find(log, position); i < log->applied; i++) {
        const struct frame *frame = replog_at(log, i);
        if (frame->after > position || atomic_load(&frame->is_damaged) || !has_causes(t, frame)) break;
        position = frame->position;
    }
    const bool has_advanced = position > log->complete;
    replog_raise_complete(t, log, position);
    return has_advanced;
}

/* ---- bounds ---- */

static uint64_t least_complete(const struct cluster_thread *t, const struct replog *log,
                               uint64_t ignored_nodes)
{
    uint64_t least = log->complete;
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (t->origins[node] && t->origins[node] != log->origin && node != t->shared->node &&
            log->acked[node] < least && !(ignored_nodes & node_id_bit(node)))
            least = log->acked[node];
    return least;
}

uint64_t replog_everywhere(const struct cluster_thread *t, const struct replog *log)
{
    return least_complete(t, log, 0);
}

/* On the links that follow its origin. */
static uint64_t least_sent(const struct cluster_thread *t, const struct replog *log)
{
    uint64_t least = UINT64_MAX;
    for (const struct cluster_link *link = t->links; link; link = link->next)
        for (unsigned i = 0; i < link->follow_count; i++)
            if (link->follows[i].log == log && link->follows[i].position < least)
                least = link->follows[i].position;
    return least;
}

static void remove_first(struct cluster_thread *t, struct replog *log, bool is_needed)
{
    struct frame *frame = replog_at(log, 0);
    CHECK(log->applied > 0);
    if (frame->has_messages) missed_note_absent(t, log, frame->position);
    log->overflowed = is_needed && t->distances.far ? bitmap_or(log->overflowed, frame_partitions(frame))
                                                    : (struct bitmap256){0};
    t->log_bytes -= frame_bytes(frame);
    frame_release(frame);
    log->first++;
    log->count--;
    log->applied--;
    log->has_overflowed = is_needed;
    if (log->capacity > 16 && log->count < log->capacity / 4) resize(log, log->capacity / 2);
}

bool replog_drop_until(struct cluster_thread *t, int64_t until_us)
{
    bool has_all = !atomic_load(&t->shared->copied_bytes);
    for (struct replog *log = t->all_logs; log; log = log->next) {
        while (log->applied && replog_at(log, 0)->made_us <= until_us) remove_first(t, log, true);
        has_all &= !log->count || replog_at(log, 0)->made_us > until_us;
    }
    return has_all;
}

/* Its causes, or an earlier frame, may have been lost with the origin. Then it never becomes complete. */
static bool is_orphan(const struct cluster_thread *t, const struct replog *log, const struct frame *frame)
{
    return (frame->position > log->complete || t->spread.is_partial) &&
           t->now_us > frame->made_us + ORPHAN_US && !cluster_is_current(t, log);
}

/* A message that was published is in no report, so a position can be complete before its frame was sent. */
static void trim(struct cluster_thread *t, struct replog *log)
{
    /* Clients can publish while the node starts, when it may not know its members yet. */
    if (log == t->own && log->messages.newest && !atomic_load(&t->shared->serves)) return;
    const uint64_t everywhere = replog_everywhere(t, log);
    const uint64_t sent = least_sent(t, log);
    const uint64_t until = sent < everywhere ? sent : everywhere;
    while (log->applied && (replog_at(log, 0)->position <= until || is_orphan(t, log, replog_at(log, 0))))
        remove_first(t, log, false);
}

/* Is the log's first frame kept only for members that are away? */
static bool serves_only_absent(const struct cluster_thread *t, const struct replog *log)
{
    const uint64_t position = replog_at(log, 0)->position;
    const uint64_t away = atomic_load(&t->shared->away);
    return away && position <= least_complete(t, log, away) && position <= least_sent(t, log);
}

/* The log with the oldest applied frame. A frame of any size gets its chance to be sent. */
static struct replog *find_oldest(const struct cluster_thread *t, bool must_be_sent)
{
    struct replog *oldest = NULL;
    int64_t oldest_us = t->now_us;
    for (struct replog *log = t->all_logs; log; log = log->next) {
        const struct frame *first = log->applied ? replog_at(log, 0) : NULL;
        if (!first || first->made_us >= oldest_us) continue;
        if (must_be_sent && first->position > least_sent(t, log)) continue;
        oldest = log;
        oldest_us = first->made_us;
    }
    return oldest;
}

/* Side tables and subscriber counts come first: losing a frame costs only a repair. That repair is certain if
 * a link has yet to send the frame, so those go last. Some frames always remain for the present members. */
static void keep_bound(struct cluster_thread *t)
{
    const uint64_t side = atomic_load(&t->shared->side_bytes) + counts_copied_bytes(t->shared->subscribers);
    const uint64_t resident =
        allowance_metadata_resident(side) + (uint64_t)atomic_load(&t->shared->crdt.queue_bytes);
    const uint64_t allowed = cluster_allowance(t, ALLOWANCE_HISTORY);
    const uint64_t least = cluster_allowance(t, ALLOWANCE_FRAMES);
    const uint64_t room = resident < allowed ? allowed - resident : 0;
    while (t->log_bytes - t->unapplied_bytes > room) {
        struct replog *oldest = find_oldest(t, true);
        if (!oldest && !(oldest = find_oldest(t, false))) return;
        if (t->log_bytes - t->unapplied_bytes <= least && !serves_only_absent(t, oldest)) return;
        remove_first(t, oldest, true);
    }
}

uint64_t replog_input_limit(const struct cluster_thread *t)
{
    const uint64_t allowed = cluster_allowance(t, ALLOWANCE_INPUT);
    return causal_needs_room(t) || allowed > UNAPPLIED_MAX ? UNAPPLIED_MAX : allowed;
}

static void steer_input(struct cluster_thread *t)
{
    const int64_t bytes = (int64_t)t->unapplied_bytes + atomic_load(&t->shared->parcel_bytes) +
                          atomic_load(&t->shared->unwritten_bytes);
    const bool is_crowded = bytes > (int64_t)replog_input_limit(t) && !t->stop_us;
    _Atomic int64_t *crowded_us = &t->shared->crowded_us;
    if (is_crowded != (atomic_load(crowded_us) != 0)) atomic_store(crowded_us, is_crowded ? t->now_us : 0);
    /* A causal node loses the pub/sub messages of the frames that it drops. So it keeps them if most of the
     * waiting bytes are repair data, which is written to disk or merged anyway. */
    const bool would_help = !t->shared->is_causal || 2 * (int64_t)t->unapplied_bytes > bytes;
    bool drops = is_crowded && would_help && t->now_us >= atomic_load(crowded_us) + CROWDED_US;
    for (const struct replog *log = t->all_logs; log; log = log->next)
        drops |= log->applied < log->count && t->now_us >= replog_at(log, log->applied)->made_us + STUCK_US;
    if (drops && t->now_us >= t->dropped_us + CROWDED_US) ties_drop_waiting(t, true);
    for (struct cluster_link *link = t->links; link; link = link->next)
        if (link->state == LINK_OPEN) link_set_crowded(link, is_crowded || arrivals_holds(link));
}

void replog_step(struct cluster_thread *t)
{
    for (struct replog *log = t->all_logs; log; log = log->next) note_applied(t, log);
    for (bool goes_on = true; goes_on;) {
        goes_on = false;
        for (struct replog *log = t->all_logs; log; log = log->next) goes_on |= advance(t, log);
    }
    for (struct replog *log = t->all_logs; log; log = log->next) {
        if (log != t->own && log->unbroken < log->received) ties_release(t, log, 0);
        if (log->applied) trim(t, log);
    }
    keep_bound(t);
    arrivals_step(t);
    steer_input(t);
}

void replog_free(struct cluster_thread *t, struct replog *log)
{
    for (size_t i = 0; i < log->count; i++) frame_release(replog_at(log, i));
    vectors_release(log->report);
    t->logs[log->alias] = NULL;
    free((void *)log->frames);
    free(log);
}

static void replog_free_all(struct cluster_thread *t)
{
    for (struct replog *log; (log = t->all_logs);) {
        t->all_logs = log->next;
        replog_free(t, log);
    }
}

/* A causal node does this in the middle of its own step. */
static void step(struct cluster_thread *t)
{
    if (!t->shared->is_causal) replog_step(t);
}

static int64_t due_us(const struct cluster_thread *t)
{
    return cluster_poll_if(t, atomic_load(&t->shared->crowded_us));
}

const struct cluster_protocol replog_protocol = {.destroy = replog_free_all, .step = step, .due_us = due_us};
