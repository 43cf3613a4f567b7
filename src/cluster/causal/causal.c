/* When a causal node serves, and what it does with a repair. See causal.h. */
#include "cluster/causal/order.h"
#include "cluster/internal.h"

#define GIVE_UP_US     5000000 /* so long it waits for causes that no repair brings */
#define TARGET_WAIT_US 1000000 /* plus four round trips: for the frames that reach a target */
#define RETRY_US       20000
#define ASK_AGAIN_US   100000

static void enter(struct cluster_thread *t, enum causal_state state)
{
    static const unsigned comes_from[] = {
        [CAUSAL_CATCHING_UP] = 1U << CAUSAL_CLOSING,
        [CAUSAL_SETTLING] = 1U << CAUSAL_CATCHING_UP,
        [CAUSAL_ORDERED] = 1U << CAUSAL_SETTLING,
        [CAUSAL_CLOSING] = 1U << CAUSAL_ORDERED | 1U << CAUSAL_SETTLING,
    };
    CHECK(comes_from[state] >> t->causal->state & 1);
    t->causal->state = state;
    t->causal->waits_since_us = 0;
    t->causal->failures = 0;
}

static bool is_repairing(const struct cluster_thread *t)
{
    return t->repair.route && !t->repair.is_anti_entropy;
}

static bool has_waited_enough(struct cluster_thread *t)
{
    if (!t->causal->waits_since_us) t->causal->waits_since_us = t->now_us;
    return t->now_us >= t->causal->waits_since_us + GIVE_UP_US;
}

static void ask_round(struct cluster_link *link, uint64_t question)
{
    link->question = question;
    link->fresh_round = 0;
    const size_t begun = peer_message_begin(link, LINK_ASK_ROUND);
    write_varint(&link->out, question);
    link_message_end(&link->out, begun);
}

static void take_ask_round(struct cluster_link *link, struct reader *reader)
{
    const struct cluster_thread *t = link->thread;
    const uint64_t question = read_varint(reader);
    size_t begun = peer_message_begin(link, LINK_ROUND);
    write_varint(&link->out, question);
    write_varint(&link->out, t->round + 1);
    write_byte(&link->out, t->shared->is_causal && t->causal->state != CAUSAL_ORDERED);
    link_message_end(&link->out, begun);
    link->thread->wants_round = true;
}

static void take_round(struct cluster_link *link, struct reader *reader)
{
    const uint64_t question = read_varint(reader);
    const uint64_t round = read_varint(reader);
    const bool is_catching_up = read_byte(reader);
    if (question != link->question) return;
    link->fresh_round = round;
    link->was_catching_up = is_catching_up;
}

/* Asks for one if that has not been done. True: `round` is of a report that began after the question. */
static bool is_fresh(struct cluster_link *link, uint64_t round)
{
    const uint64_t question = link->thread->causal->question;
    if (link->question != question) ask_round(link, question);
    return link->fresh_round && round >= link->fresh_round;
}

/* ---- without serving ---- */

static void stop_serving(struct cluster_thread *t, enum causal_reason reason)
{
    static const char *const texts[] = {
        [CAUSAL_LACKS_DISK] = "it exceeds its share of cluster-backlog-size, and `dir` cannot be written",
        [CAUSAL_JOIN_FAILED] = "this node has run out of memory or could not read the repair back",
    };
    t->causal->reason = reason;
    if (t->causal->state == CAUSAL_ORDERED)
        cluster_say(
            t, CONFIG_LOG_WARNING,
            "A repair cannot be shown at once, because %s. To keep causal order, clients get -LOADING "
            "until this node has caught up",
            texts[reason]);
    enter(t, CAUSAL_CLOSING);
    atomic_store(&t->shared->serves, false);
    t->host.wake_shards(t->host.context, UINT64_MAX);
}

static void close_gate(struct cluster_thread *t)
{
    if (t->causal->has_job || atomic_load(&t->shared->causal.serving_shards)) return;
    enter(t, CAUSAL_CATCHING_UP);
    atomic_fetch_or(&t->shared->causal.joins, CAUSAL_MAY_JOIN);
    cluster_visit(t, bitmap_or(t->repair.staged, t->repair.parked));
}

/* A source may have been in the middle of a repair itself, so all linked peers are asked. */
static uint64_t find_unconfirmed(struct cluster_thread *t)
{
    uint64_t unconfirmed = t->causal->sources & ~t->status->linked & ~t->status->forgotten;
    for (struct cluster_link *link = t->links; link && t->causal->sources; link = link->next)
        if (link->state == LINK_OPEN && !is_fresh(link, link->log->counted_round))
            unconfirmed |= node_id_bit(link->log->node);
    return unconfirmed;
}

bool causal_count_join(struct cluster *cluster, unsigned source)
{
    struct causal_shared *shared = &cluster->causal;
    for (uint64_t joins = atomic_load(&shared->joins); joins & CAUSAL_MAY_JOIN;) {
        atomic_fetch_or(&shared->sources, UINT64_C(1) << source);
        if (atomic_compare_exchange_weak(&shared->joins, &joins, joins + CAUSAL_ONE_JOIN)) return true;
    }
    return false;
}

static void catch_up(struct cluster_thread *t)
{
    struct causal_shared *shared = &t->shared->causal;
    struct causal_order *order = t->causal;
    uint64_t joins = atomic_load(&shared->joins);
    causal_release_unordered(t);
    if (joins / CAUSAL_ONE_JOIN != order->joins) {
        order->joins = joins / CAUSAL_ONE_JOIN;
        order->sources |= atomic_exchange(&shared->sources, 0);
        order->question++;
        order->waits_since_us = 0;
    }
    if (t->status->state != MEMBERSHIP_SERVING || is_repairing(t)) return;
    const uint64_t unconfirmed = find_unconfirmed(t);
    if (unconfirmed && !has_waited_enough(t)) return;
    if (unconfirmed && order->has_served) {
        cluster_complain(
            t,
            "This node has a part of a repair, and answers -LOADING until it reaches node %u. If that "
            "is gone for good, CLUSTER FORGET it on any node, or restart this one",
            (unsigned)__builtin_ctzll(unconfirmed));
        return;
    }
    if (!atomic_compare_exchange_strong(&shared->joins, &joins, joins & ~(uint64_t)CAUSAL_MAY_JOIN)) return;
    if (unconfirmed)
        cluster_say(t, CONFIG_LOG_WARNING,
                    "A repair could not be completed with node %u. Until it is, clients may see changes "
                    "without their causes",
                    (unsigned)__builtin_ctzll(unconfirmed));
    order->has_given_up |= unconfirmed != 0;
    order->sources = 0;
    enter(t, CAUSAL_SETTLING);
}

/* Counted for each origin, so that repairs of other changes do not prolong the wait for lost ones. */
static bool may_get_causes(const struct cluster_thread *t, struct replog *log)
{
    if (!log->causal.stuck_us || log->causal.stuck_at != log->complete) log->causal.stuck_us = t->now_us;
    log->causal.stuck_at = log->complete;
    return t->now_us < log->causal.stuck_us + GIVE_UP_US;
}

static void settle(struct cluster_thread *t)
{
    const struct replog *incomplete = NULL;
    bool waits = false;
    for (struct replog *log = t->all_logs; log; log = log->next) {
        if (log->complete >= log->causal.unordered) continue;
        if (!incomplete) incomplete = log;
        waits |= may_get_causes(t, log) || is_repairing(t);
    }
    if (waits) return;
    if (incomplete && t->causal->has_served &&
        t->status->nodes & ~t->status->linked & ~node_id_bit(t->shared->node))
        return; /* an absent member may have the causes */
    if (incomplete) {
        t->causal->has_given_up = true;
        cluster_say(t, CONFIG_LOG_WARNING,
                    "No peer has all causes of the last changes of node %u. Clients may see these changes "
                    "without them",
                    incomplete->node);
        ties_drop_waiting(t, false); /* or the rest would appear by partition later */
    }
    for (struct replog *log = t->all_logs; log; log = log->next) {
        cluster_expose(t->shared, log->alias, log->causal.unordered);
        log->causal.unordered = 0;
        log->causal.stuck_us = 0;
    }
    enter(t, CAUSAL_ORDERED);
    if (t->causal->has_served) cluster_say(t, CONFIG_LOG_NOTICE, "This node has caught up, and serves again");
    cluster_serve(t, !t->causal->has_served);
    t->causal->has_served = true;
}

/* ---- staged repairs ---- */

static void forget_target(struct causal_order *order)
{
    vectors_release(order->target);
    order->target = NULL;
    order->asked_after = 0;
}

/* Frames were dropped here, or the source has had changes that no frame brings, such as by a repair. */
static void miss_target(struct cluster_thread *t)
{
    t->causal->failures++;
    forget_target(t->causal);
    repair_pass_restart(t);
}

/* The source may have changes without their causes. A node that serves waits for it to catch up; one that
 * does not must never do so, or two could wait for each other. */
static void await_source(struct cluster_thread *t)
{
    struct causal_order *order = t->causal;
    if (order->state == CAUSAL_SETTLING) {
        stop_serving(t, order->reason);
    } else if (t->now_us > order->asked_us + TARGET_WAIT_US) {
        repair_pass_fail(t);
    } else {
        order->question++;
        order->retry_us = t->now_us + ASK_AGAIN_US;
    }
}

static void stage(struct cluster_thread *t)
{
    struct causal_order *order = t->causal;
    struct cluster_link *link = t->repair.link;
    struct vector_report *base = repair_pass_staged_report(t);
    if (!base || order->asked_after != t->exchanges) forget_target(order);
    if (!is_repairing(t)) order->failures = 0;
    if (!base || link->state != LINK_OPEN) return;
    if (!order->asked_after) {
        withheld_note_repair(t, bitmap_all());
        order->asked_after = t->exchanges;
        order->asked_us = t->now_us;
        order->retry_us = 0;
        order->question++;
    }
    if (t->now_us < order->retry_us) return;
    if (!order->target) {
        if (!is_fresh(link, link->log->report ? link->log->report->round : 0)) return;
        if (link->was_catching_up) {
            await_source(t);
            return;
        }
        order->target = vectors_retain(link->log->report);
        order->target_us = t->now_us;
    }
    if (order->retry_us > order->target_us + TARGET_WAIT_US + 4 * link->trip_us)
        miss_target(t);
    else
        causal_start_job(t, base, order->target);
}

static void end_job(struct cluster_thread *t, struct causal_job *job)
{
    const enum causal_outcome outcome = job->outcome;
    const bool is_repair = job->target != NULL;
    causal_end_job(t, job);
    if (!is_repair || t->causal->state == CAUSAL_CLOSING) return;
    t->causal->retry_us = t->now_us + RETRY_US;
    if (outcome == CAUSAL_DONE) t->causal->failures = 0;
    if (outcome == CAUSAL_DONE && t->repair.link) credit_end_pause(t->repair.link);
    if (outcome == CAUSAL_STALE && is_repairing(t)) miss_target(t);
    if (outcome == CAUSAL_BROKEN) stop_serving(t, CAUSAL_JOIN_FAILED);
}

/* Somebody has to serve. A peer that is current has no reason to stop. Of nodes that all need a repair, the
 * one with the lowest ID goes last. */
static bool may_stop_serving(const struct cluster_thread *t)
{
    const uint64_t in_reach = t->status->linked | node_id_bit(t->shared->node);
    for (uint64_t nodes = t->status->linked; nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        const bool is_current =
            t->conditions.of[node] == CONDITION_FIT && !(t->conditions.trails[node] & in_reach);
        if (is_current || node < t->shared->node) return true;
    }
    return false;
}

/* The links are paused while too much is held, so the missing causes could not arrive. */
static void keep_bounds(struct cluster_thread *t)
{
    const uint32_t drop_round = atomic_load(&t->shared->drop_round);
    const bool must_drop = drop_round != t->causal->drop_round && !t->causal->has_job;
    const bool is_staging = is_repairing(t) && !bitmap_is_empty(&t->repair.tried);
    if (must_drop) t->causal->drop_round = drop_round;
    if (must_drop) causal_drop_blocked(t);
    if (!is_staging) atomic_store(&t->shared->causal.lacks_disk, false);
    if (!is_staging || atomic_load(&t->shared->staged_bytes) <=
                           (int64_t)cluster_full_allowance(t->shared, ALLOWANCE_CAUSAL_STAGING))
        return;
    if (t->causal->state == CAUSAL_SETTLING)
        stop_serving(t, t->causal->reason); /* it has no state to keep */
    else if (atomic_load(&t->shared->causal.lacks_disk) && may_stop_serving(t))
        stop_serving(t, CAUSAL_LACKS_DISK);
    else if (atomic_load(&t->shared->causal.lacks_disk))
        repair_pass_fail(t);
}

static bool keeps_order(const struct cluster_thread *t)
{
    return t->causal->state == CAUSAL_ORDERED || t->causal->state == CAUSAL_SETTLING;
}

static void causal_step(struct cluster_thread *t)
{
    if (!t->shared->is_causal) return;
    struct causal_job *job = atomic_exchange(&t->shared->causal.done, NULL);
    if (job) end_job(t, job);
    replog_step(t);
    if (t->stop_us) return;
    if (keeps_order(t)) keep_bounds(t);
    if (keeps_order(t) && !t->causal->has_job) stage(t);
    if (t->causal->state == CAUSAL_CLOSING) close_gate(t);
    if (t->causal->state == CAUSAL_CATCHING_UP) catch_up(t);
    if (t->causal->state == CAUSAL_SETTLING) settle(t);
    if (keeps_order(t) && !t->causal->has_job) causal_start_job(t, NULL, NULL);
}

static int64_t due_us(const struct cluster_thread *t)
{
    return cluster_poll_if(t, t->shared->is_causal &&
                                  (t->causal->state != CAUSAL_ORDERED || t->unapplied_bytes));
}

void causal_begin_again(struct cluster_thread *t)
{
    if (causal_stages(t)) enter(t, CAUSAL_CLOSING);
    t->causal->has_served = false;
}

bool causal_stages(const struct cluster_thread *t)
{
    return t->shared->is_causal && keeps_order(t);
}

bool causal_has_served(const struct cluster_thread *t)
{
    return t->causal->has_served;
}

bool causal_holds_reports(const struct cluster_thread *t)
{
    return t->causal->has_job || t->causal->target;
}

bool causal_needs_room(const struct cluster_thread *t)
{
    return causal_stages(t) && t->causal->failures;
}

static void causal_free(struct cluster_thread *t)
{
    causal_free_job(atomic_load(&t->shared->causal.todo));
    causal_free_job(atomic_load(&t->shared->causal.done));
    forget_target(t->causal);
}

const struct cluster_protocol causal_protocol = {
    PROTOCOL_STATE(causal),
    .messages = {{LINK_ASK_ROUND, .read = take_ask_round}, {LINK_ROUND, .read = take_round}},
    .destroy = causal_free,
    .tick = causal_end_detours,
    .step = causal_step,
    .due_us = due_us};
