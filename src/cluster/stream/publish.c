/* What this node tells the others of itself: frames of its changes, and reports of its vectors. */
#include "cluster/internal.h"

#define BUSY_US            50      /* until the next look at a lane that a shard was just adding to */
#define ROUND_US           200000  /* between two reports while anything changes, */
#define BUSY_FOR_US        1000000 /* ... and for so long afterwards */
#define IDLE_ROUND_US      1000000
#define REPORT_BYTES_PER_S (512 << 10) /* on all links together: large reports are rarer */
#define EXPIRES_SOON_MS    3000
#define SORTER_KEPT        (1U << 16) /* entries */

struct publish_state {
    struct frame_sorter sorter;
    struct log_chunks operations; /* taken from the lanes */
    struct buffer scratch, round_positions;
    int64_t round_us;
    struct bitmap256 collected;
};

/* ---- frames ---- */

static unsigned lane_count(const struct cluster *cluster)
{
    uint64_t used = atomic_load(&cluster->lanes_used);
    return used ? 64U - (unsigned)__builtin_clzll(used) : 0;
}

/* A lane is marked from the loss until its operation ends, and the position takes over before that. */
static bool has_lost_entry(const struct cluster_thread *t)
{
    for (unsigned i = 0; i < lane_count(t->shared); i++)
        if (atomic_load(&t->shared->lanes[i].lost) ||
            atomic_load(&t->shared->shards[i].lost_position) > t->own->received)
            return true;
    return false;
}

/* Have shards still to apply some of what has been exposed? */
static bool is_pending(const struct replog *log)
{
    return log->applied < log->count && replog_at(log, log->applied)->position <= log->exposed;
}

/* A session token names such an origin until a frame does, and it might never become complete elsewhere. */
static bool has_unlisted_past(const struct cluster_thread *t)
{
    for (const struct replog *log = t->all_logs; log; log = log->next)
        if ((log->exposed > log->listed || (log->was_pending && !is_pending(log))) &&
            !cluster_is_current(t, log))
            return true;
    return false;
}

/* A report can make a frame complete on a peer without the causes that were still waiting here. So such a
 * cause is named again, also by session tokens, until a frame has named it after it was applied. */
static void make_frame(struct cluster_thread *t, uint64_t position, bool has_hole)
{
    struct buffer *causes = &t->publish->scratch;
    buffer_clear(causes);
    for (const struct replog *log = t->all_logs; log; log = log->next)
        if (log->exposed > log->listed || log->was_pending) positions_add(causes, log->alias, log->exposed);
    struct frame *frame =
        has_hole || causes->failed
            ? NULL
            : frame_create(t->own->alias, t->own->received, position, buffer_contents(causes),
                           &t->publish->operations, &t->publish->sorter);
    if (!frame || !replog_append(t, t->own, frame)) {
        cluster_complain(t, "There was no memory to send changes. The other nodes get them by a repair");
        t->own->received = position; /* they see the gap */
        missed_note_absent(t, t->own, position);
    }
    replog_raise_complete(t, t->own, position); /* first: a token has either this or the causes */
    for (struct replog *log = t->all_logs; log; log = log->next) {
        log->was_pending = is_pending(log);
        log->listed = log->exposed;
        if (!log->was_pending) atomic_store(&t->shared->positions[log->alias].listed, log->listed);
    }
    if (t->publish->sorter.capacity > SORTER_KEPT) frame_sorter_free(&t->publish->sorter);
}

void publish_changes(struct cluster_thread *t, bool is_urgent)
{
    struct cluster *cluster = t->shared;
    if (!is_urgent && !t->cutting && t->now_us < t->cut_us + t->interval_us) return;
    if (!log_lanes_take(&cluster->epochs, cluster->lanes, lane_count(cluster), &t->cutting,
                        &t->publish->operations))
        return;
    const uint64_t position = t->cutting;
    t->cutting = 0;
    for (struct replog *log = t->all_logs; log; log = log->next)
        log->exposed = atomic_load(&cluster->positions[log->alias].exposed);
    uint64_t newest = 0;
    for (unsigned i = 0; i < lane_count(cluster); i++) {
        uint64_t changed = atomic_load(&cluster->shards[i].position);
        if (changed > newest) newest = changed;
    }
    bool is_owed = newest <= position && newest > t->own->received; /* clients wait for that position */
    if (t->publish->operations.first || is_owed || has_unlisted_past(t)) {
        /* After a single write, a poll would cost more than being woken for the next one. */
        const int64_t next_us = t->now_us + 2 * t->interval_us;
        if (t->now_us < t->cut_us + 2 * t->interval_us && t->polls_until_us < next_us)
            t->polls_until_us = next_us;
        t->cut_us = t->now_us;
        make_frame(t, position, has_lost_entry(t));
    }
    log_chunks_free(&cluster->epochs, &t->publish->operations);
}

/* In a partial cluster no peer can complete the position of an origin that is out of reach. Session tokens
 * must not name it for long, so barriers put what this node has of it into its own frames. */
static void bar_silent_origins(struct cluster_thread *t)
{
    struct cluster *cluster = t->shared;
    bool is_needed = false;
    if (!t->spread.is_partial || shared_count(&cluster->barriers)) return;
    for (struct replog *log = t->all_logs; log; log = log->next) {
        struct cluster_position *position = &cluster->positions[log->alias];
        atomic_store(&position->barred, log->barring);
        if (log->applied < log->count || (cluster_is_current(t, log) && replog_is_heard(t, log))) continue;
        is_needed |= atomic_load(&position->exposed) > log->barring;
        log->barring = atomic_load(&position->exposed);
    }
    if (!is_needed) return;
    shared_merge(&cluster->barriers, t->spread.serves);
    cluster_visit(t, t->spread.serves);
}

/* ---- reports ---- */

struct bitmap256 publish_unsettled(const struct cluster_thread *t)
{
    struct bitmap256 unsettled = {0};
    const int64_t soon_ms = atomic_load(&t->shared->floor_ms) + EXPIRES_SOON_MS;
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (crdt_side_records(t->shared->partitions[p].crdt) ||
            crdt_queued_records(t->shared->partitions[p].crdt) ||
            __atomic_load_n(&t->host.expiry_ms[p], __ATOMIC_RELAXED) < soon_ms)
            bitmap_add(&unsettled, p);
    return unsettled;
}

static bool is_round_due(struct cluster_thread *t)
{
    if (!atomic_load(&t->shared->is_loaded) || t->stop_us) return false;
    if (!t->own->report || t->wants_round) return true;
    const int64_t since_us = t->now_us - t->publish->round_us;
    if (since_us < ROUND_US) return false;
    if (shared_count(&t->shared->changed)) t->changed_us = t->now_us;
    const int64_t bytes = (int64_t)t->own->report->bytes * __builtin_popcountll(t->status->linked);
    return since_us >= IDLE_ROUND_US ||
           (t->now_us < t->changed_us + BUSY_FOR_US && since_us >= bytes * 1000000 / REPORT_BYTES_PER_S);
}

/* The oldest comes first, so that a node which learns of them gets its logs in the same order. */
static void list_positions(const struct cluster_thread *t, struct buffer *out)
{
    uint16_t aliases[ORIGINS_MAX];
    unsigned count = 0;
    for (const struct replog *log = t->all_logs; log; log = log->next)
        if ((log->complete && !log->is_unlisted) || cluster_is_current(t, log)) aliases[count++] = log->alias;
    buffer_clear(out);
    while (count--) positions_add(out, aliases[count], t->logs[aliases[count]]->complete);
}

static void begin_round(struct cluster_thread *t)
{
    struct cluster *cluster = t->shared;
    t->is_collecting = true;
    t->wants_round = false;
    t->round++;
    t->publish->round_us = t->now_us;
    t->round_clock_ms = clock_promise_ms(t);
    roster_begin_round(t);
    list_positions(t, &t->publish->round_positions);
    t->publish->collected = shared_take(&cluster->changed); /* after the clock and the positions */
    const struct bitmap256 unsettled = publish_unsettled(t);
    shared_merge(&cluster->collect, t->publish->collected);
    shared_merge(&cluster->compact, bitmap_or(unsettled, t->publish->collected));
    cluster_visit(t, bitmap_or(unsettled, t->publish->collected));
}

uint64_t publish_heard_nodes(const struct cluster_thread *t)
{
    uint64_t nodes = t->status->linked;
    for (const struct replog *log = t->all_logs; log; log = log->next)
        if (replog_is_heard(t, log)) nodes |= node_id_bit(log->node);
    return nodes;
}

/* NULL: no memory. */
static struct vector_report *make_report(struct cluster_thread *t)
{
    struct vector_report *draft = t->draft;
    const struct vector_report *last = t->own->report;
    bool has_failed = t->publish->round_positions.failed;
    memset(draft, 0, sizeof *draft);
    if (last) vectors_complete(draft, last);
    draft->alias = t->own->alias;
    draft->round = t->round;
    draft->clock_ms = t->round_clock_ms;
    draft->heard = publish_heard_nodes(t);
    draft->roster = t->roster.stated;
    draft->positions = buffer_contents(&t->publish->round_positions);
    for (int p = bitmap_next(&t->publish->collected, 0); p >= 0;
         p = bitmap_next(&t->publish->collected, (unsigned)p + 1)) {
        const struct cluster_partition *partition = &t->shared->partitions[p];
        const struct slice seen = buffer_contents(&partition->collected);
        struct vector_part *part = &draft->parts[p];
        has_failed |= partition->collected.failed;
        if (part->has_missing != partition->has_missing || part->seen.len != seen.len ||
            (seen.len && !slice_equal(part->seen, seen)))
            *part = (struct vector_part){.round = t->round,
                                         .seen = seen,
                                         .has_missing = partition->has_missing,
                                         .holding = part->holding};
    }
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        const enum holding holding = holding_as_reported(t->spread.partitions[p].state);
        if (draft->parts[p].holding != holding) draft->parts[p].round = t->round;
        draft->parts[p].holding = holding;
    }
    return has_failed ? NULL : vectors_create(draft, last);
}

static void end_round(struct cluster_thread *t)
{
    struct vector_report *report = make_report(t);
    const bool is_first = !t->own->report;
    t->is_collecting = false;
    if (!report) {
        shared_merge(&t->shared->changed, t->publish->collected);
        return;
    }
    vectors_release(t->own->report);
    t->own->report = report;
    t->spread.is_due |= t->spread.is_partial || is_first;
    if (is_first) cluster_load_table(t); /* every partition has been visited, and takes changes now */
}

/* ---- the protocol ---- */

static bool owes_ack(const struct cluster_thread *t, bool only_wanted)
{
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (link->state == LINK_OPEN &&
            link->ack_sent < (only_wanted ? link->ack_wanted : link->log->complete))
            return true;
    return false;
}

static void step(struct cluster_thread *t)
{
    struct cluster *cluster = t->shared;
    atomic_store(&cluster->is_eager, owes_ack(t, true) || atomic_load(&cluster->position_waiters) ||
                                         atomic_load(&cluster->crowded_us));
    const bool has_full_lane =
        atomic_load(&cluster->has_full_lane) && atomic_exchange(&cluster->has_full_lane, false);
    publish_changes(t, t->stop_us || has_full_lane || atomic_load(&cluster->ack_waiters));
    if (!t->is_collecting && is_round_due(t)) begin_round(t);
    if (t->is_collecting && !shared_count(&cluster->collect)) end_round(t);
}

static void tick(struct cluster_thread *t)
{
    t->interval_us =
        frame_interval_us(&t->traffic, t->now_us, (uint64_t)atomic_load(&t->shared->backlog_limit));
    t->traffic = (struct frame_traffic){.since_us = t->now_us};
    bar_silent_origins(t);
}

static int64_t due_us(const struct cluster_thread *t)
{
    return t->cutting ? t->now_us + BUSY_US : cluster_poll_if(t, t->wants_round || owes_ack(t, false));
}

static void destroy(struct cluster_thread *t)
{
    struct cluster *cluster = t->shared;
    for (unsigned i = 0; i < LOG_LANES_MAX; i++) {
        log_chunks_free(&cluster->epochs, &cluster->lanes[i].open);
        for (int e = 0; e < 2; e++) log_chunks_free(&cluster->epochs, &cluster->lanes[i].ended[e]);
    }
    log_chunks_free(&cluster->epochs, &t->publish->operations);
    log_epochs_free(&cluster->epochs);
    frame_sorter_free(&t->publish->sorter);
    buffer_free(&t->publish->scratch);
    buffer_free(&t->publish->round_positions);
}

const struct cluster_protocol publish_protocol = {PROTOCOL_STATE(publish), .destroy = destroy, .tick = tick,
                                                  .step = step, .due_us = due_us};
