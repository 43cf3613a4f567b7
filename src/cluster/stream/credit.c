/* Flow control by credit: a node that falls behind slows down its peers' clients.
 *
 *     LINK_CREDIT   CREDIT_UNLIMITED, CREDIT_PAUSE, or so many more bytes of frames (since PROTOCOL_0_6)
 *
 * While many frames wait for its shards, a node grants its peers a little less than it applies. While it
 * catches up, it grants a share of what the repair brings, so that the repair gains on the writes. A peer
 * that has spent its credit holds its clients' writes (shard/backpressure.h).
 *
 *  C1 Only a receiver's own backlog counts. A slow line leaves none, and far peers are not paced.
 *  C2 A node that gets nothing done for MOMENT_US lifts its limit, and one that says nothing loses it.
 *  C3 An operation is never split, so it may overdraw. Debts beyond DEBT_BYTES are forgiven.
 *
 * Tests: sim/scenarios/mutants/slow_peer_paces_writers.txt, new_disk_catches_up_in_overload.txt. */
#include "cluster/internal.h"

#include "base/mark.h"

constexpr int64_t GRANT_US = 5000;
constexpr int64_t PATIENCE_US = 10'000; /* a backlog that is gone by then was only a burst */
constexpr int64_t MOMENT_US = 1'000'000;
constexpr uint64_t DEBT_BYTES = 256 << 10;
constexpr uint64_t BEHIND_LEAST_BYTES = 256 << 10;
/* Each peer may write this part of the backlog in a second, even if a repair only compares digests. */
constexpr uint64_t TRICKLE_DIVISOR = 32;
constexpr uint64_t TRICKLE_LEAST_BYTES = 2 * DEBT_BYTES;

enum { CREDIT_UNLIMITED, CREDIT_PAUSE, CREDIT_LEAST };

struct credit_state {
    int64_t behind_us; /* since when; 0: it is not */
    int64_t granted_us, progress_us;
    uint64_t applied_bytes, fetched_bytes; /* of the cluster thread, at the last grant */
    unsigned exchanges;                    /* ... and of its repair */
};

/* ---- the receiver ---- */

static void send_credit(struct cluster_link *link, uint64_t credit)
{
    if (link->protocol < PROTOCOL_0_6 || (credit == CREDIT_UNLIMITED && !link->credit.is_paced)) return;
    const size_t begun = link_message_begin(&link->out, LINK_CREDIT);
    write_varint(&link->out, credit);
    link_message_end(&link->out, begun);
    link->credit.is_paced = credit != CREDIT_UNLIMITED;
}

void credit_pause(struct cluster_link *link)
{
    MARK("repair.pauses_source");
    send_credit(link, CREDIT_PAUSE);
    link->credit.is_paced = false; /* it ends by itself, and the peer knows better when */
    link->credit.pause_until_us = link->thread->now_us + MOMENT_US + 4 * link->trip_us;
}

void credit_end_pause(struct cluster_link *link)
{
    if (!link->credit.pause_until_us) return;
    link->credit.pause_until_us = 0;
    link->credit.is_paced = true;
    send_credit(link, CREDIT_UNLIMITED);
}

/* Frames then wait for that line, and slower writers would not help. */
static bool awaits_far_line(const struct cluster_thread *t)
{
    const uint64_t far = t->distances.far;
    if (t->repair.route && !t->repair.is_anti_entropy) return far & node_id_bit(t->repair.route->node);
    for (const struct replog *log = t->all_logs; far && log; log = log->next)
        if (far & node_id_bit(log->node) && log->unbroken < log->received && replog_is_heard(t, log))
            return true;
    return false;
}

static bool is_behind(const struct cluster_thread *t, bool catches_up)
{
    /* In a repair the waiting frames are dropped now and then, which does not mean that it has caught up. */
    const bool has_backlog =
        (catches_up && t->credit->behind_us) ||
        (t->unapplied_bytes > BEHIND_LEAST_BYTES && t->unapplied_bytes > replog_input_limit(t) / 4);
    return has_backlog && !t->stop_us && !awaits_far_line(t);
}

/* For each peer. */
static uint64_t find_grant(struct cluster_thread *t)
{
    struct credit_state *own = t->credit;
    const bool catches_up = t->repair.link && !t->repair.is_anti_entropy && t->repair.has_begun;
    const uint64_t applied = t->applied_bytes - own->applied_bytes;
    const uint64_t fetched = catches_up ? t->fetched_bytes - own->fetched_bytes : 0;
    if (applied || fetched || (catches_up && own->exchanges != t->repair.exchanges))
        own->progress_us = t->now_us;
    if (!is_behind(t, catches_up))
        own->behind_us = 0;
    else if (!own->behind_us)
        own->behind_us = own->progress_us = t->now_us;
    if (!own->behind_us || t->now_us < own->behind_us + PATIENCE_US ||
        t->now_us > own->progress_us + MOMENT_US)
        return CREDIT_UNLIMITED;
    const uint64_t share = (uint64_t)atomic_load(&t->shared->backlog_limit) / TRICKLE_DIVISOR;
    const uint64_t per_ms = (share > TRICKLE_LEAST_BYTES ? share : TRICKLE_LEAST_BYTES) / 1000;
    const uint64_t peers =
        (uint64_t)__builtin_popcountll(t->status->linked | node_id_bit(t->shared->node)) - 1;
    const uint64_t earned = catches_up ? fetched / 4 : applied - applied / 4;
    const int64_t period_us =
        t->now_us - own->granted_us < MOMENT_US ? t->now_us - own->granted_us : MOMENT_US;
    return CREDIT_LEAST + per_ms * (uint64_t)(period_us / 1000) + earned / (peers ? peers : 1);
}

static void grant(struct cluster_thread *t)
{
    struct credit_state *own = t->credit;
    const uint64_t credit = find_grant(t);
    for (struct cluster_link *link = t->links; link; link = link->next)
        if (link->state == LINK_OPEN && t->now_us >= link->credit.pause_until_us)
            send_credit(link, t->distances.far & node_id_bit(link->log->node) ? CREDIT_UNLIMITED : credit);
    own->granted_us = t->now_us;
    own->applied_bytes = t->applied_bytes;
    own->fetched_bytes = t->fetched_bytes;
    own->exchanges = t->repair.exchanges;
}

/* ---- the writer ---- */

/* A pause is a limit that has been reached already. Unused credit is not hoarded. */
static void take_credit(struct cluster_link *link, struct reader *reader)
{
    const struct cluster_thread *t = link->thread;
    const uint64_t credit = read_varint(reader);
    const uint64_t spent = atomic_load(&t->shared->spent_bytes);
    uint64_t limit = link->credit.limit >= CREDIT_LEAST ? link->credit.limit : spent + DEBT_BYTES;
    if (limit > spent + DEBT_BYTES) limit = spent + DEBT_BYTES;
    if (limit + DEBT_BYTES < spent) limit = spent - DEBT_BYTES;
    link->credit.limit = credit < CREDIT_LEAST ? credit : limit + credit;
    link->credit.lapses_us = t->now_us + MOMENT_US + 4 * link->trip_us;
}

static void publish_limit(struct cluster_thread *t)
{
    uint64_t least = 0;
    if (MUTANT(credit_is_ignored)) return;
    for (struct cluster_link *link = t->links; link; link = link->next) {
        struct link_credit *credit = &link->credit;
        /* A pause is meant for the time after the large operation that is running. */
        if (credit->limit == CREDIT_PAUSE && atomic_load(&t->shared->open_bulks))
            credit->lapses_us = t->now_us + MOMENT_US + 4 * link->trip_us;
        if (link->state != LINK_OPEN || t->now_us >= credit->lapses_us) credit->limit = 0;
        if (credit->limit && (!least || credit->limit < least)) least = credit->limit;
    }
    if (least != atomic_load(&t->shared->credit_limit)) atomic_store(&t->shared->credit_limit, least);
}

static void step(struct cluster_thread *t)
{
    if (t->now_us >= t->credit->granted_us + GRANT_US) grant(t);
    publish_limit(t);
}

static int64_t due_us(const struct cluster_thread *t)
{
    return t->credit->behind_us ? t->credit->granted_us + GRANT_US : INT64_MAX;
}

const struct cluster_protocol credit_protocol = {
    PROTOCOL_STATE(credit), .messages = {{LINK_CREDIT, .read = take_credit}}, .step = step, .due_us = due_us};
