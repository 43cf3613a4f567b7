/* Other nodes' reports: what they show this node to lack, and how it gets that.
 *
 * The partitions check one report of each member at a time, until they have all that it names. Frames usually
 * bring that. Where an origin is out of reach, a peer is asked to relay its frames. If frames stop bringing
 * the report nearer, whatever the reason, this node repairs from its sender. */
#include "cluster/internal.h"

#include "base/mutant.h"

#define PATIENCE_US       500000  /* plus four round trips, if frames may be on their way */
#define START_PATIENCE_US 30000   /* while the node does not serve yet */
#define UNLISTED_US       5000000 /* for a peer to acknowledge the last frames of an origin that has ended */
#define LAG_US            1000000

static uint64_t furthest(const struct replog *log)
{
    return log->received > log->complete ? log->received : log->complete;
}

static void tell_lack(struct cluster_link *link, const struct replog *log, int64_t lag_us)
{
    const struct cluster_thread *t = link->thread;
    const uint64_t round = log->report ? log->report->round : 0;
    /* To the membership, a position that stands still is a stall. On a far link only the check can tell. */
    const bool advances =
        lag_us && t->distances.far & node_id_bit(log->node) && !catch_up_is_stalled(t, link);
    if (!lag_us && gateway_expects_link(link, log)) return;
    cluster_tell(link->thread,
                 (struct membership_event){.kind = ON_LACKS,
                                           .link = link->id,
                                           .origin = log->origin,
                                           .position = advances ? (uint64_t)t->now_us : furthest(log) + round,
                                           .lag_ms = lag_us / 1000});
}

/* An origin is followed for its reports too, even if it writes nothing. In a partial cluster a peer's
 * positions stand for other partitions than this node's, and ask for nothing. */
static void ask_for_relays(struct cluster_link *link, const struct vector_report *report)
{
    struct cluster_thread *t = link->thread;
    uint16_t alias;
    uint64_t position;
    const struct slice positions = t->spread.is_partial ? SLICE("") : report->positions;
    for (struct reader reader = reader_of(positions); positions_next(&reader, &alias, &position);) {
        const struct replog *log = replog_of(t, alias);
        if (log && log != t->own && position > furthest(log) && !cluster_has_link(t, log))
            tell_lack(link, log, 0);
    }
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        if (!(report->heard & ~t->status->linked & node_id_bit(node)) || !t->origins[node]) continue;
        const struct replog *log = replog_of_origin(t, t->origins[node]);
        if (log && log != t->own) tell_lack(link, log, 0);
    }
}

static void note_acks(struct cluster_thread *t, const struct replog *sender)
{
    uint16_t alias;
    uint64_t position;
    unsigned listed = 0;
    if (t->origins[sender->node] != sender->origin) return;
    for (struct reader reader = reader_of(sender->report->positions);
         positions_next(&reader, &alias, &position);) {
        struct replog *log = replog_of(t, alias);
        listed++;
        bool is_possible = log && (log != t->own || position <= log->received);
        if (is_possible && position > log->acked[sender->node]) log->acked[sender->node] = position;
    }
    /* A full list may leave out an origin for good, and nobody learns of one that this node leaves out. What
     * the sender lacks of these, a repair brings. */
    for (struct replog *log = t->all_logs; log; log = log->next) {
        if (!log->has_ended || t->now_us <= log->named_us + UNLISTED_US) continue;
        if (log->acked[sender->node] >= log->complete) continue;
        if (log->is_unlisted || (listed > retire_listed_max(t) && !vectors_list(sender->report, log->alias)))
            log->acked[sender->node] = log->complete;
    }
}

void catch_up_abandon_check(struct cluster_thread *t, unsigned node)
{
    struct cluster_check *shared = &t->shared->checks[node];
    if (!atomic_exchange(&shared->is_abandoned, true)) cluster_visit(t, shared_load(&shared->todo));
}

/* Both are from one origin, so their dots are in the same order. */
static bool has_shrunk(struct slice earlier, struct slice later)
{
    struct reader rest = reader_of(later);
    for (struct reader reader = reader_of(earlier); reader_has_more(&reader);) {
        const uint64_t wanted = read_dot(&reader);
        uint64_t dot = 0;
        while (dot_alias(dot) != dot_alias(wanted) && reader_has_more(&rest)) dot = read_dot(&rest);
        if (dot_alias(dot) != dot_alias(wanted) || dot < wanted) return true;
    }
    return false;
}

/* The sender has dropped a partition that a check waits for. No repair from it can end that check any
 * more. */
static bool outdates_check(const struct cluster_thread *t, const struct replog *sender)
{
    const struct vector_report *checked = t->checks[sender->node].report;
    if (!checked || checked->alias != sender->alias) return false;
    const struct bitmap256 todo = shared_load(&t->shared->checks[sender->node].todo);
    for (int p = bitmap_next(&todo, 0); p >= 0; p = bitmap_next(&todo, (unsigned)p + 1))
        if (has_shrunk(checked->parts[p].seen, sender->report->parts[p].seen)) return true;
    return false;
}

void catch_up_take_report(struct cluster_link *link, struct replog *log, struct vector_report *report)
{
    struct cluster_thread *t = link->thread;
    vectors_release(log->report);
    log->report = report;
    log->report_us = t->now_us;
    log->is_report_relayed = log != link->log;
    struct report_check *check = &t->checks[log->node];
    if (t->distances.far && check->report && check->report->alias == log->alias && !check->successor)
        check->successor = vectors_retain(report);
    note_acks(t, log);
    spread_take_report(t, log);
    if (outdates_check(t, log)) catch_up_abandon_check(t, log->node);
    if (log != link->log) return;
    vectors_retain(report); /* the effects of an event may drop it */
    ask_for_relays(link, report);
    vectors_release(report);
}

/* ---- checks ---- */

/* The partitions of which its report may lack writes that were made before this node began to gain them. No
 * frame brings those, so the report must not count as the holder's state. A report takes time to collect, so
 * it can arrive after frames that it does not cover. */
static struct bitmap256 find_too_old(const struct cluster_thread *t, const struct replog *log)
{
    struct bitmap256 gaining = bitmap_without(t->spread.takes, t->spread.serves);
    bool is_overtaken = vectors_own_position(log->report) < log->spread.received_at_gain;
    if (MUTANT(overtaken_report_counts)) is_overtaken = false;
    if (is_overtaken) return gaining;
    for (int p = bitmap_next(&gaining, 0); p >= 0; p = bitmap_next(&gaining, (unsigned)p + 1))
        if (!log->is_report_relayed && log->report_us > t->spread.partitions[p].since_us)
            bitmap_drop(&gaining, (unsigned)p);
    return gaining;
}

static void begin_check(struct cluster_thread *t, struct replog *log)
{
    struct report_check *check = &t->checks[log->node];
    struct cluster_check *shared = &t->shared->checks[log->node];
    struct bitmap256 todo = publish_unsettled(t);
    const struct bitmap256 too_old = find_too_old(t, log);
    const uint64_t known_round = log->report->roster == log->counted_roster ? log->counted_round : 0;
    check->covered = bitmap_without(t->spread.takes, too_old);
    log->spread.verified = bitmap_without(log->spread.verified, too_old); /* so the next check has them */
    check->gains = bitmap_is_empty(&too_old) ? t->spread.gains : UINT64_MAX;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        const struct vector_part *part = &log->report->parts[p];
        if (part->round > (bitmap_has(&log->spread.verified, p) ? known_round : 0)) bitmap_add(&todo, p);
        if (part->holding == HOLDING_NONE) bitmap_drop(&check->covered, p);
        if (MUTANT(keeps_without_handover) && part->holding != HOLDING_SERVES && part->seen.len)
            bitmap_drop(&check->covered, p);
    }
    todo = bitmap_and(todo, check->covered);
    check->report = vectors_retain(log->report);
    check->began_us = check->progress_us = t->now_us;
    log->checked_round = log->report->round;
    if (t->repair.route && t->repair.route->origin == log->origin && !t->repair.is_anti_entropy)
        t->repair.tried = (struct bitmap256){0};
    shared->report = check->report;
    atomic_store(&shared->is_abandoned, false);
    atomic_fetch_or(&t->shared->checking, node_id_bit(log->node));
    shared_merge(&shared->todo, todo);
    cluster_visit(t, todo);
}

/* Does its sender have what this node had a moment ago? */
static bool covers_recent(const struct cluster_thread *t, const struct replog *sender)
{
    for (const struct replog *log = t->all_logs; log; log = log->next)
        if (log != sender && (log == t->own || !t->spread.is_partial) &&
            log->acked[sender->node] < log->complete_before[1])
            return false;
    return true;
}

static void note_verified(struct cluster_thread *t, unsigned node)
{
    const struct report_check *check = &t->checks[node];
    struct bitmap256 *verified = &t->logs[check->report->alias]->spread.verified;
    const struct bitmap256 done = bitmap_without(check->covered, shared_load(&t->shared->checks[node].todo));
    if (bitmap_covers(*verified, done) || atomic_load(&t->shared->checks[node].is_abandoned)) return;
    *verified = bitmap_or(*verified, done);
    t->spread.is_due |= t->spread.is_partial || !bitmap_covers(t->wholeness.notice.whole, done);
}

/* An origin that has ended sends no report to a node that starts later. Its position is complete here once
 * peers that have it have covered all of this node's partitions. */
static void vouch_for_ended(struct cluster_thread *t, const struct report_check *check, struct replog *log,
                            uint64_t position)
{
    struct spread_peer *known = &log->spread;
    if (position <= log->complete) return;
    if (known->vouched_position <= log->complete) known->vouched = (struct bitmap256){0};
    if (known->vouched_position <= log->complete || position < known->vouched_position)
        known->vouched_position = position;
    for (int p = bitmap_next(&check->covered, 0); p >= 0; p = bitmap_next(&check->covered, (unsigned)p + 1))
        if (check->report->parts[p].holding == HOLDING_SERVES) bitmap_add(&known->vouched, (unsigned)p);
    known->vouched = bitmap_and(known->vouched, t->spread.takes);
    if (bitmap_covers(known->vouched, t->spread.takes))
        replog_raise_complete(t, log, known->vouched_position);
}

/* A node that holds only some partitions has only a part of other origins' changes. */
static void count_report(struct cluster_thread *t, struct report_check *check)
{
    struct replog *sender = t->logs[check->report->alias];
    const bool is_whole = !t->spread.is_partial && bitmap_covers(check->covered, bitmap_all());
    /* Some partitions were not checked (find_too_old), and may lack the sender's writes. If this node
     * acknowledged those, the sender would forget their ties, and a repair could merge half of a move. */
    const bool keeps_ties =
        check->gains == UINT64_MAX && !repair_ignores_moves(t) && !MUTANT(unchecked_report_ends_ties);
    uint16_t alias;
    uint64_t position;
    for (struct reader reader = reader_of(check->report->positions);
         positions_next(&reader, &alias, &position);) {
        struct replog *log = replog_of(t, alias);
        if (!log || log == t->own) continue;
        if (is_whole || (log == sender && !keeps_ties))
            replog_raise_complete(t, log, position);
        else if (t->spread.is_partial && log->has_ended)
            vouch_for_ended(t, check, log, position);
    }
    if (t->roster.stated != CRDT_NO_ROSTER && check->report->roster == t->roster.stated &&
        check->gains == t->spread.gains)
        atomic_fetch_or(&t->shared->crdt.caught_up_with, node_id_bit(sender->node));
    if (!is_whole) handover_count_report(t, sender, check);
    sender->counted_round = check->report->round;
    sender->counted_roster = check->report->roster;
    check->counted_began_us = check->began_us;
    if (covers_recent(t, sender)) check->confirmed_ms = check->report->clock_ms;
}

static void end_check(struct cluster_thread *t, unsigned node)
{
    struct report_check *check = &t->checks[node];
    atomic_fetch_and(&t->shared->checking, ~node_id_bit(node));
    note_verified(t, node);
    if (!atomic_load(&t->shared->checks[node].is_abandoned)) count_report(t, check);
    vectors_release(check->report);
    vectors_release(check->successor);
    check->report = check->successor = NULL;
}

/* Changes while frames that the report names arrive or are applied. */
static uint64_t measure_progress(const struct cluster_thread *t, unsigned node)
{
    uint64_t sum = -(uint64_t)shared_count(&t->shared->checks[node].todo);
    uint16_t alias;
    uint64_t position;
    for (struct reader reader = reader_of(t->checks[node].report->positions);
         positions_next(&reader, &alias, &position);) {
        const struct replog *log = t->logs[alias];
        if (!log) continue;
        sum += (log->received < position ? log->received : position) +
               (log->complete < position ? log->complete : position);
        for (const struct cluster_link *link = t->links; link && log->received < position; link = link->next)
            if (link->state == LINK_OPEN && link->log == log) sum += link_reader_frame_bytes(&link->reader);
    }
    return sum;
}

/* A frame that the report names is arriving from its sender. If that link stands still, a repair over it
 * would be no faster, and would send the same value again. */
static bool is_mid_frame(const struct cluster_thread *t, const struct vector_report *report)
{
    const struct replog *sender = t->logs[report->alias];
    if (sender->received >= vectors_own_position(report)) return false;
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (link->state == LINK_OPEN && link->log == sender && !link->is_crowded &&
            link_reader_frame_bytes(&link->reader))
            return true;
    return false;
}

/* A far origin that has a link sends the frames that the report names, or else a gap. However long that
 * takes, a repair would only share the line with them. */
static bool awaits_far_frames(const struct cluster_thread *t, const struct vector_report *report)
{
    uint16_t alias;
    uint64_t position;
    const struct slice positions = t->distances.far ? report->positions : SLICE("");
    for (struct reader reader = reader_of(positions); positions_next(&reader, &alias, &position);) {
        const struct replog *log = t->logs[alias];
        if (!log || furthest(log) >= position || !(t->distances.far & node_id_bit(log->node))) continue;
        for (const struct cluster_link *link = t->links; link; link = link->next)
            if (link->state == LINK_OPEN && !link->is_crowded &&
                (link->log == log ||
                 (t->distances.far & node_id_bit(link->log->node) && gateway_expects_link(link, log))))
                return true;
    }
    return false;
}

static void watch_check(struct cluster_thread *t, unsigned node)
{
    struct report_check *check = &t->checks[node];
    const struct replog *sender = t->logs[check->report->alias];
    const struct replog *source = t->repair.link ? t->repair.link->log : NULL;
    const uint64_t progress = measure_progress(t, node);
    if (progress != check->progress || is_mid_frame(t, check->report) ||
        awaits_far_frames(t, check->successor ? check->successor : check->report))
        check->progress_us = t->now_us;
    check->progress = progress;
    note_verified(t, node);
    /* An origin that has ended may have named changes that died with it. */
    bool is_in_the_way =
        !cluster_is_current(t, sender) || (source && source->node == node && source != sender);
    if (is_in_the_way) catch_up_abandon_check(t, node);
}

static void catch_up_step(struct cluster_thread *t)
{
    for (uint64_t nodes = atomic_load(&t->shared->checking); nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        if (shared_count(&t->shared->checks[node].todo))
            watch_check(t, node);
        else
            end_check(t, node);
    }
    for (struct replog *log = t->all_logs; log && !t->stop_us; log = log->next) {
        const struct replog *source = t->repair.link ? t->repair.link->log : NULL;
        if (log == t->own || !log->report || log->report->round == log->checked_round) continue;
        if (t->checks[log->node].report || (source && source->node == log->node && source != log)) continue;
        begin_check(t, log);
        if (!shared_count(&t->shared->checks[log->node].todo)) end_check(t, log->node);
    }
}

/* Frames or a gap have arrived for all that the report names, so the line will bring nothing more of it. */
static bool has_received_all(const struct cluster_thread *t, const struct vector_report *report)
{
    uint16_t alias;
    uint64_t position;
    for (struct reader reader = reader_of(report->positions); positions_next(&reader, &alias, &position);)
        if (position && (!t->logs[alias] || furthest(t->logs[alias]) < position)) return false;
    return true;
}

/* The next frame is that of a large operation, and has none of its changes. */
static bool awaits_repair(const struct replog *log)
{
    const struct frame *next = log->applied < log->count ? replog_at(log, log->applied) : NULL;
    return next && atomic_load(&next->needs_repair) && next->position > log->complete;
}

bool catch_up_is_stalled(const struct cluster_thread *t, const struct cluster_link *link)
{
    const struct report_check *check = &t->checks[link->log->node];
    const int64_t patience_us = t->status->state == MEMBERSHIP_SERVING ? PATIENCE_US : START_PATIENCE_US;
    if (!check->report || check->report->alias != link->log->alias ||
        t->gateways.barred & node_id_bit(link->log->node))
        return false;
    if (awaits_repair(link->log)) return true;
    const bool is_far = t->distances.far & node_id_bit(link->log->node);
    const int64_t since_us = is_far && link->opened_us > check->progress_us && t->repair.link != link
                                 ? link->opened_us
                                 : check->progress_us;
    if (t->now_us < since_us + patience_us) return false;
    return t->now_us >= since_us + patience_us + 4 * link->trip_us ||
           (link_is_long(link) && has_received_all(t, check->report));
}

static void catch_up_tick(struct cluster_thread *t)
{
    const bool is_new_second = t->now_us >= t->second_us;
    if (is_new_second) t->second_us = t->now_us + 1000000;
    for (struct replog *log = t->all_logs; log && is_new_second; log = log->next) {
        log->complete_before[1] = log->complete_before[0];
        log->complete_before[0] = log->complete;
        if (!log->report || cluster_is_current(t, log)) continue;
        vectors_release(log->report);
        log->report = NULL;
    }
    for (struct cluster_link *link = t->links; link; link = link->next) {
        if (link->state != LINK_OPEN) continue;
        const struct report_check *check = &t->checks[link->log->node];
        if (is_new_second && check->report && t->now_us > check->began_us + LAG_US)
            tell_lack(link, link->log, t->now_us - check->began_us);
        if (link->state == LINK_OPEN && t->repair.link != link && !causal_take_detour(link) &&
            catch_up_is_stalled(t, link))
            cluster_tell(t, (struct membership_event){
                                .kind = ON_CANNOT_RESUME, .link = link->id, .origin = link->log->origin});
    }
}

static void destroy(struct cluster_thread *t)
{
    for (unsigned node = 0; node < ORIGIN_NODES; node++) {
        vectors_release(t->checks[node].report);
        vectors_release(t->checks[node].successor);
    }
}

const struct cluster_protocol catch_up_protocol = {
    .destroy = destroy, .tick = catch_up_tick, .step = catch_up_step};
