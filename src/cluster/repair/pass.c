/* A repair from one peer: which partitions exchange digests and keys with it, and when it is over.
 *
 * To catch up, these are the partitions that lack something of the peer's report, and the repair is over when
 * that report counts. Anti-entropy compares the partitions that are idle, and have the same vector on both
 * sides: any difference there is one that nothing else would find. The exchanges run on the shards
 * (shard/exchange.c).
 *
 * An exchange usually merges its partition as soon as it has received all differences. A *staged* one waits
 * until all partitions that lack something of the report have theirs, and they are merged together. Once a
 * causal node has caught up, all are staged (causal/causal.h). Otherwise only those with a *tie* are.
 *
 * A tie protects an operation on several partitions, such as a RENAME. If a node merged only the removal, the
 * value would be lost with the source. So the source marks these partitions with the operation's position in
 * its stream, until the receiver or all members have acknowledged that position. What it has loaded or got by
 * a repair counts as one such operation. The staged exchanges bring all that the report under check names.
 * They are merged once this node also holds the frames from that report up to their newest tie.
 *
 * If frames are missing there, or name a large operation (stream/shard/bulk.c), the exchanges are refreshed
 * for a newer report. If that does not help, the source is asked to pause its writes (stream/credit.c).
 *
 * A node's first copy of a partition has nothing to protect. It waits only for the ties of large operations,
 * of which it could pass on a half long before the other members have them. */
#include "cluster/internal.h"

#include <inttypes.h>

#include "crdt/lattice/vector.h"

#define EXCHANGES_LEAST    16 /* at a time, unless much is staged */
#define WINDOW_BYTES_MAX   (32 << 20)
#define IDLE_ROUNDS        3
#define CACHE_KEYS_MOST    2000 /* in one turn, */
#define CACHE_KEYS_LEAST   8    /* counting so many more for each partition, which its peer may have */
#define CACHE_US_PER_BYTE  50   /* 20 KB a second from each peer */
#define WANTED_TRIES       8
#define PAUSE_GAP_LEAST_US 3000000 /* between two pauses of a source's writes */
#define PAUSE_GAP_MOST_US  60000000
#define REFRESH_US         5000000 /* of staged exchanges, well before their sources give up */

/* What outlasts a pass. */
struct repair_state {
    /* Anti-entropy where keys were evicted, by peer: the next partition, and when it is due. */
    uint8_t next[ORIGIN_NODES];
    int64_t due_us[ORIGIN_NODES];
    uint8_t failures[PARTITION_COUNT]; /* in a row, to fetch keys that a partner has kept */
};

static bool is_idle(const struct vector_report *report, unsigned partition)
{
    const struct vector_part *part = &report->parts[partition];
    return part->seen.len && part->round + IDLE_ROUNDS <= report->round;
}

static bool is_comparable(const struct cluster_thread *t, const struct vector_report *theirs, unsigned p)
{
    const struct origins *origins = &t->shared->crdt.origins;
    const struct vector_report *own = t->own->report;
    return bitmap_has(&t->spread.serves, p) && theirs->parts[p].holding == HOLDING_SERVES &&
           is_idle(own, p) && is_idle(theirs, p) &&
           vector_digest(origins, own->parts[p].seen) == vector_digest(origins, theirs->parts[p].seen);
}

/* Independent caches differ by what each has evicted, and to compare them is never cheap. So their partitions
 * take turns, a few at a time, and the next turn waits until the bytes of this one are paid for. */
static void choose_comparable(struct cluster_thread *t, const struct vector_report *theirs, unsigned node)
{
    const bool is_independent = !eviction_is_shared(t->repair.link);
    const bool evicts = atomic_load(&t->shared->evicts);
    const unsigned first = t->repair_state->next[node];
    bool has_room = t->now_us >= t->repair_state->due_us[node];
    uint64_t keys = 0;
    for (unsigned i = 0; i < PARTITION_COUNT; i++) {
        const unsigned p = (first + i) % PARTITION_COUNT;
        if (!is_comparable(t, theirs, p)) continue;
        if (is_independent &&
            (theirs->parts[p].has_missing || (evicts && t->own->report->parts[p].has_missing))) {
            if (!has_room) continue;
            keys +=
                CACHE_KEYS_LEAST + partition_count_hint(crdt_partition(t->shared->partitions[p].crdt), false);
            has_room = keys < CACHE_KEYS_MOST;
            t->repair_state->next[node] = (uint8_t)(p + 1);
            t->repair.has_caches = true;
        }
        bitmap_add(&t->repair.todo, p);
    }
}

void repair_pass_begin(struct cluster_thread *t, struct cluster_link *link,
                       const struct membership_effect *effect)
{
    struct repair_pass *pass = &t->repair;
    CHECK(!pass->link);
    if (pass->route == link->route) {
        pass->link = link;
        pass->stream_bytes_before += link->reader.bytes[CHANNEL_STREAM];
        return;
    }
    if (pass->route) repair_pass_cancel(t);
    *pass = (struct repair_pass){.route = parcel_route_retain(link->route),
                                 .link = link,
                                 .is_anti_entropy = effect->is_anti_entropy,
                                 .received_before = atomic_load(&t->shared->received_bytes),
                                 .stream_bytes_before = link->reader.bytes[CHANNEL_STREAM],
                                 .began_us = t->now_us,
                                 .refreshed_us = t->now_us};
    if (!pass->is_anti_entropy || !link->log->report) return;
    pass->wanted = bitmap_and(shared_take(&t->shared->eviction.wanted[link->log->node]), t->spread.serves);
    pass->todo = pass->wanted = bitmap_without(pass->wanted, link->log->spread.unserved);
    if (!effect->is_for_wanted_keys) choose_comparable(t, link->log->report, link->log->node);
}

static void want_again(struct cluster_thread *t)
{
    const struct repair_pass *pass = &t->repair;
    for (int p = bitmap_next(&pass->wanted, 0); p >= 0; p = bitmap_next(&pass->wanted, (unsigned)p + 1)) {
        uint8_t *failures = &t->repair_state->failures[p];
        *failures = (*failures + 1) % WANTED_TRIES;
        if (*failures) shared_add(&t->shared->eviction.wanted[pass->route->node], (unsigned)p);
    }
}

void repair_pass_cancel(struct cluster_thread *t)
{
    want_again(t);
    atomic_store(&t->shared->first_exchange, t->exchanges + 1);
    atomic_store(&t->shared->partitions_lacking, 0);
    cluster_visit(t, bitmap_or(t->repair.running, bitmap_or(t->repair.staged, t->repair.parked)));
    parcel_route_release(t->repair.route);
    t->repair = (struct repair_pass){0};
}

void repair_pass_interrupt(struct cluster_thread *t, bool may_resume)
{
    struct repair_pass *pass = &t->repair;
    if (!may_resume || !pass->link || pass->is_anti_entropy || bitmap_is_empty(&pass->tried) ||
        MUTANT(repair_starts_over)) {
        repair_pass_cancel(t);
        return;
    }
    pass->stream_bytes_before -= pass->link->reader.bytes[CHANNEL_STREAM];
    pass->link = NULL;
}

/* Its exchanges hold up other nodes' frames. So if those are needed, it waits only for a short reset, and
 * not at all for a source in its own site, which is cheap to replace. */
static bool may_await_source(const struct cluster_thread *t)
{
    const struct parcel_route *route = t->repair.route;
    if (t->gateways.barred & node_id_bit(route->node)) return false;
    const uint64_t dear = t->distances.far ? t->distances.far : UINT64_MAX;
    if (route->link || transit_suspended_nodes(t) & dear & node_id_bit(route->node)) return true;
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (link->state == LINK_OPEN && catch_up_is_stalled(t, link)) return false;
    return true;
}

static void repair_pass_tick(struct cluster_thread *t)
{
    const struct repair_pass *pass = &t->repair;
    if (!pass->route) return;
    if (pass->link && pass->link->route != pass->route)
        repair_pass_fail(t);
    else if (!pass->link && (atomic_load(&pass->route->is_closed) || !may_await_source(t)))
        repair_pass_cancel(t);
}

static void park(struct cluster_thread *t)
{
    struct repair_pass *pass = &t->repair;
    pass->parked = bitmap_or(pass->parked, pass->staged);
    pass->tried = bitmap_without(pass->tried, pass->staged);
    pass->staged = (struct bitmap256){0};
    pass->refreshed_us = t->now_us;
}

/* From the second time on, the source is asked to pause its writes. The pauses get rarer, so that a line
 * which is too slow for them does not keep stopping clients. */
void repair_pass_restart(struct cluster_thread *t)
{
    struct repair_pass *pass = &t->repair;
    if (pass->is_overtaken && t->now_us >= pass->may_pause_us) {
        const int64_t gap_us = PAUSE_GAP_LEAST_US + t->now_us - pass->began_us;
        pass->may_pause_us = t->now_us + (gap_us < PAUSE_GAP_MOST_US ? gap_us : PAUSE_GAP_MOST_US);
        credit_pause(pass->link);
    }
    pass->is_overtaken = true;
    park(t);
    pass->tried = (struct bitmap256){0};
    pass->round = 0;
    pass->has_stalled = true;
}

void repair_pass_fail(struct cluster_thread *t)
{
    const struct cluster_link *link = t->repair.link;
    repair_pass_cancel(t);
    if (link) cluster_tell(t, (struct membership_event){.kind = ON_REPAIR_FAILED, .link = link->id});
}

void repair_pass_deliver(struct cluster_thread *t, struct parcel *parcel)
{
    struct bitmap256 partition = {0};
    bitmap_add(&partition, parcel->partition);
    t->repair.has_progress |= parcel->kind == PARCEL_REPLY;
    parcel->letter.kind = CLUSTER_PARCEL;
    atomic_fetch_add(&t->shared->parcel_bytes, (int64_t)(sizeof *parcel + parcel->len));
    inbox_push(&t->shared->partitions[parcel->partition].inbox, &parcel->letter);
    cluster_visit(t, partition);
}

/* ---- messages ---- */

static void receive_repaired(struct cluster_link *link, struct reader *reader)
{
    atomic_fetch_add(&link->thread->shared->repairs_given, 1);
}

/* ---- from the shards ---- */

static void end_exchange(struct cluster_thread *t, const struct parcel *parcel)
{
    struct repair_pass *pass = &t->repair;
    if (!pass->route || parcel->exchange < atomic_load(&t->shared->first_exchange)) return;
    bitmap_drop(&pass->running, parcel->partition);
    bitmap_drop(&pass->staged, parcel->partition);
    bitmap_drop(&pass->parked, parcel->partition);
    if (parcel->kind == PARCEL_STAGED) bitmap_add(&pass->staged, parcel->partition);
    if (parcel->kind == PARCEL_STAGED && parcel->tie > pass->tie) pass->tie = parcel->tie;
    if (parcel->kind == PARCEL_DONE) bitmap_drop(&pass->wanted, parcel->partition);
    if (parcel->kind == PARCEL_DONE) t->repair_state->failures[parcel->partition] = 0;
    if (parcel->kind == PARCEL_STALE) bitmap_drop(&pass->tried, parcel->partition);
    pass->has_progress |= parcel->kind != PARCEL_FAILED; /* or time-outs would keep the pass alive */
    pass->exchanges += parcel->kind == PARCEL_DONE;
    if (parcel->kind != PARCEL_FAILED) return;
    pass->has_failed = true;
    cluster_notify(t, 0, CONFIG_LOG_NOTICE,
                   "The repair of partition %u from node %u has failed, and is tried again: %.*s",
                   parcel->partition, parcel->route->node, (int)parcel->len, parcel->bytes);
}

static void take_parcels(struct cluster_thread *t)
{
    if (inbox_is_empty(&t->shared->parcels)) return;
    for (struct letter *letter = inbox_take(&t->shared->parcels), *next; letter; letter = next) {
        struct parcel *parcel = OWNER_OF(letter, struct parcel, letter);
        next = letter->next;
        if (parcel->kind <= PARCEL_ABORT) {
            route_send(parcel);
            continue;
        }
        end_exchange(t, parcel);
        parcel_free(parcel);
    }
}

/* ---- the pass ---- */

/* The clients of 0.5.0 cannot be slowed down, so their ties might never be met. A causal node that has served
 * shows no part of a repair anyway. And while a node waits only for first copies, the batches for these
 * stall its peers' streams, so that ties would hold up the partitions that it serves (stream/ties.c, T1). */
bool repair_ignores_moves(const struct cluster_thread *t)
{
    if (atomic_load(&t->shared->protocol) < PROTOCOL_0_6 || causal_has_served(t)) return true;
    const struct bitmap256 unserved =
        t->spread.has_started ? bitmap_without(t->spread.takes, t->spread.serves) : t->spread.takes;
    return !bitmap_is_empty(&unserved) &&
           bitmap_covers(bitmap_without(unserved, t->wholeness.copies), unserved);
}

/* False: no memory. */
static bool start_exchange(struct cluster_thread *t, unsigned p)
{
    struct repair_pass *pass = &t->repair;
    struct parcel *parcel = parcel_create(pass->route, pass->is_anti_entropy ? PARCEL_COMPARE : PARCEL_START,
                                          (uint16_t)p, ++t->exchanges, SLICE(""));
    if (!parcel) return false;
    parcel->yields_to_clients = link_is_long(pass->link);
    parcel->ignores_moves = !pass->is_anti_entropy && repair_ignores_moves(t);
    const struct vector_report *theirs = pass->link->log->report;
    parcel->needs_idle = pass->is_anti_entropy && !bitmap_has(&pass->wanted, p);
    if (parcel->needs_idle && theirs)
        parcel->idle_digest = vector_digest(&t->shared->crdt.origins, theirs->parts[p].seen);
    struct bitmap256 partition = {0};
    bitmap_add(&partition, p);
    if (!pass->is_anti_entropy && !causal_stages(t)) withheld_note_repair(t, partition);
    pass->has_begun = true;
    bitmap_add(&pass->tried, p);
    bitmap_add(&pass->running, p);
    bitmap_drop(&pass->parked, p);
    repair_pass_deliver(t, parcel);
    return true;
}

/* How many exchanges may run. Each takes several round trips, so on a long line they are limited by the bytes
 * that they will bring, as judged by those that have ended, and at first by the size of the source. */
static unsigned find_window(const struct cluster_thread *t)
{
    const struct repair_pass *pass = &t->repair;
    const int64_t room = (int64_t)cluster_allowance(t, ALLOWANCE_REPAIR);
    const unsigned ended = pass->exchanges + bitmap_count(&pass->staged);
    if (atomic_load(&t->shared->staged_bytes) > room) return 1;
    const unsigned size_bits = pass->link->peer_condition.size_bits;
    if (!link_is_long(pass->link)) {
        const uint64_t most = cluster_full_allowance(t->shared, ALLOWANCE_REPAIR);
        return 1 + (unsigned)((double)room / (double)most * (EXCHANGES_LEAST - 1));
    }
    if (ended < EXCHANGES_LEAST / 2 && !size_bits) return EXCHANGES_LEAST;
    const uint64_t bytes_each =
        ended < EXCHANGES_LEAST / 2
            ? UINT64_C(1) << size_bits
            : 1 + (pass->link->reader.bytes[CHANNEL_STREAM] - pass->stream_bytes_before) / ended;
    const uint64_t fitting = (uint64_t)(room < WINDOW_BYTES_MAX ? room : WINDOW_BYTES_MAX) / bytes_each;
    return fitting > EXCHANGES_LEAST ? (unsigned)fitting : EXCHANGES_LEAST;
}

/* What was staged for an earlier report is refreshed. That brings little, so it does not wait its turn. */
static void start_exchanges(struct cluster_thread *t, struct bitmap256 wanted)
{
    struct repair_pass *pass = &t->repair;
    const unsigned window = find_window(t);
    pass->parked = bitmap_or(pass->parked, bitmap_without(pass->staged, pass->tried));
    pass->staged = bitmap_and(pass->staged, pass->tried);
    for (int p; (p = bitmap_next(&pass->parked, 0)) >= 0;)
        if (!start_exchange(t, (unsigned)p)) return;
    wanted = bitmap_without(wanted, bitmap_or(pass->tried, bitmap_or(pass->running, pass->staged)));
    for (int p = bitmap_next(&wanted, 0); p >= 0 && bitmap_count(&pass->running) < window;
         p = bitmap_next(&wanted, (unsigned)p + 1))
        if (!start_exchange(t, (unsigned)p)) return;
}

/* These two return true when the pass is over. */
static bool compare(struct cluster_thread *t)
{
    struct repair_pass *pass = &t->repair;
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (link->state == LINK_OPEN && catch_up_is_stalled(t, link))
            pass->todo = pass->tried; /* it yields */
    start_exchanges(t, pass->todo);
    return bitmap_is_empty(&pass->running) && bitmap_covers(pass->tried, pass->todo);
}

/* Frames have to lead on from the report for which a repair is staged, so it must not be an old one. */
static bool awaits_newer_report(struct cluster_thread *t)
{
    struct repair_pass *pass = &t->repair;
    const unsigned node = pass->link->log->node;
    if (pass->round && t->checks[node].report->round >= pass->round) return false;
    if (pass->round) catch_up_abandon_check(t, node);
    return true;
}

struct vector_report *repair_pass_staged_report(const struct cluster_thread *t)
{
    const struct repair_pass *pass = &t->repair;
    if (!pass->link || pass->has_failed || bitmap_is_empty(&pass->staged) ||
        !bitmap_is_empty(&pass->running) || !bitmap_is_empty(&pass->parked))
        return NULL;
    const unsigned node = pass->link->log->node;
    const struct cluster_check *check = &t->shared->checks[node];
    struct vector_report *report = t->checks[node].report;
    if (!report || report->alias != pass->link->log->alias || atomic_load(&check->is_abandoned)) return NULL;
    return bitmap_covers(pass->tried, shared_load(&check->todo)) ? report : NULL;
}

static void join_tied(struct cluster_thread *t)
{
    struct repair_pass *pass = &t->repair;
    const struct vector_report *report = repair_pass_staged_report(t);
    /* A partition that has yet to drop its waiting batches could still break the stream. */
    if (!report || ties_are_dropping(t->shared)) return;
    struct replog *log = pass->link->log;
    const uint64_t position = vectors_own_position(report);
    /* 0.5.0 cannot pause, and ties only large operations. These must not keep its writes away for ever. */
    const bool can_wait = pass->link->protocol >= PROTOCOL_0_6 || !pass->is_overtaken;
    if (pass->tie > ties_reach(log, position) && can_wait && !MUTANT(join_precedes_tie)) {
        if (log->report && pass->tie <= vectors_own_position(log->report)) repair_pass_restart(t);
        return;
    }
    if (t->shared->is_causal && !causal_count_join(t->shared, log->node)) return;
    atomic_store(&t->shared->joinable_exchange, t->exchanges);
    /* The next report then waits for all these joins, so that it names all of the operation for others. */
    shared_merge(&t->shared->changed, pass->staged);
    shared_merge(&t->shared->tied_joins, pass->staged);
    cluster_visit(t, pass->staged);
    ties_release(t, log, position); /* a visit joins before it applies or drops anything */
    credit_end_pause(pass->link);
    pass->running = pass->staged;
    pass->staged = (struct bitmap256){0};
    pass->tie = 0;
    pass->is_overtaken = false;
}

static bool catch_up(struct cluster_thread *t)
{
    struct repair_pass *pass = &t->repair;
    const struct replog *log = pass->link->log;
    const struct report_check *check = &t->checks[log->node];
    if (!pass->round && log->report && log->report_us >= pass->link->opened_us)
        pass->round = log->report->round;
    if (pass->round && log->counted_round >= pass->round) return bitmap_is_empty(&pass->running);
    if (!check->report || check->report->alias != log->alias) return false;
    const struct bitmap256 lacking = shared_load(&t->shared->checks[log->node].todo);
    atomic_store(&t->shared->partitions_lacking, bitmap_count(&lacking));
    pass->has_progress |= check->progress_us == t->now_us;
    const bool is_stalled = catch_up_is_stalled(t, pass->link);
    pass->has_stalled |= is_stalled && causal_stages(t);
    if (pass->has_stalled && awaits_newer_report(t)) return false;
    if (!bitmap_is_empty(&pass->running) && t->now_us > pass->refreshed_us + REFRESH_US) park(t);
    if (!bitmap_is_empty(&pass->tried) || is_stalled || pass->has_stalled) start_exchanges(t, lacking);
    if (!causal_stages(t)) join_tied(t);
    /* The partitions that have failed wait for the next pass, and do not hold up the others. */
    return pass->has_failed && bitmap_is_empty(&pass->running) && bitmap_covers(pass->tried, lacking);
}

static void finish(struct cluster_thread *t)
{
    const struct repair_pass pass = t->repair;
    const bool has_failed =
        pass.has_failed && !pass.is_anti_entropy && pass.link->log->counted_round < pass.round;
    const int64_t received = (int64_t)(atomic_load(&t->shared->received_bytes) - pass.received_before);
    if (pass.has_caches)
        t->repair_state->due_us[pass.link->log->node] = t->now_us + received * CACHE_US_PER_BYTE;
    repair_pass_cancel(t);
    if (!pass.is_anti_entropy && pass.exchanges && !has_failed) {
        atomic_fetch_add(&t->shared->repairs_taken, 1);
        link_message_end(&pass.link->out, peer_message_begin(pass.link, LINK_REPAIRED));
        cluster_notify(t, pass.link->log->node, CONFIG_LOG_NOTICE,
                       "Repaired %u partitions from node %u in %" PRId64 " ms", pass.exchanges,
                       pass.link->log->node, (t->now_us - pass.began_us) / 1000);
    }
    if (!t->spread.has_started) spread_decide(t); /* the membership asks whether the node still lacks data */
    cluster_tell(t, (struct membership_event){.kind = has_failed ? ON_REPAIR_FAILED : ON_REPAIR_DONE,
                                              .link = pass.link->id});
}

static void repair_pass_step(struct cluster_thread *t)
{
    take_parcels(t);
    if (!t->repair.link || t->repair.link->state != LINK_OPEN || t->stop_us) return;
    if (!t->repair.route->is_flowing) return;
    if (t->repair.is_anti_entropy ? compare(t) : catch_up(t)) finish(t);
}

static int64_t due_us(const struct cluster_thread *t)
{
    return cluster_poll_if(t, t->repair.link);
}

static void destroy(struct cluster_thread *t)
{
    parcel_route_release(t->repair.route);
}

const struct cluster_protocol repair_protocol = {
    PROTOCOL_STATE(repair_state), .messages = {{LINK_REPAIRED, .read = receive_repaired}},
    .destroy = destroy,           .tick = repair_pass_tick,
    .step = repair_pass_step,     .due_us = due_us};
