/* Gathers the facts for rule.h, and passes its decisions to shard 0 and to the peers. See barrier.h. */
#include "cluster/barrier/internal.h"

#include "base/hash.h"

bool barrier_holds_placement(const struct cluster_thread *t)
{
    return barrier_is_in_attempt(&t->barrier->rule.own);
}

void barrier_begin_task(struct cluster_thread *t)
{
    struct barrier_state *state = t->barrier;
    state->orders.task++;
    state->task_us = t->now_us;
    state->storing = BARRIER_AWAITS_WORK;
    state->is_due = true;
}

/* ---- facts ---- */

/* Has this node all that the peer had when it made its notice? Under the same roster, that includes the last
 * writes of processes that have ended. */
static bool has_caught_up(const struct cluster_thread *t, const struct barrier_peer *peer)
{
    const struct replog *log = peer->link->log;
    if (!log->report || log->counted_round < peer->message.round) return false;
    const bool has_roster = t->roster.stated != CRDT_NO_ROSTER && log->counted_roster == t->roster.stated;
    if (t->barrier->rule.own.step == BARRIER_GETS_WRITES && !has_roster) return false;
    return bitmap_covers(log->spread.verified, bitmap_without(t->spread.takes, log->spread.ignored));
}

static void look_at_peers(struct cluster_thread *t, struct barrier_facts *facts)
{
    struct barrier_state *state = t->barrier;
    struct bitmap256 covered = {0};
    facts->members = t->status->nodes | node_id_bit(t->shared->node);
    if (!t->status->has_all_seeds) facts->members |= t->status->presumed; /* one of them may be that seed */
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (link->state == LINK_OPEN) facts->members |= node_id_bit(link->log->node);
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        const struct barrier_peer *peer = &state->peers[node];
        const struct barrier_record *record = &peer->message.notice.record;
        if (!peer->link || peer->link->has_failed || !transit_uses(peer->link)) continue;
        if (node == t->shared->node || state->lost & node_id_bit(node)) continue;
        facts->notices[node] = &peer->message.notice;
        if (!has_caught_up(t, peer)) continue;
        facts->caught_up |= node_id_bit(node);
        if (!record->is_partial && record->committed.id == state->rule.own.record.committed.id)
            covered = bitmap_or(covered, peer->message.served);
    }
    facts->is_covered = bitmap_covers(covered, t->spread.takes);
}

static void look_at_placement(struct cluster_thread *t, struct barrier_facts *facts)
{
    struct cluster *cluster = t->shared;
    struct home_keys *keys = home_current_keys(&cluster->home);
    const bool has_home_keys = keys && keys->count;
    const uint64_t term = atomic_load(&cluster->home.serving_term);
    if (has_home_keys) facts->placement = hash_bytes(keys->text.ptr, keys->text.len, term);
    facts->is_whole = cluster_takes_clients(cluster) && atomic_load(&cluster->wholeness.has_had_share);
    facts->is_ready = facts->is_whole && !t->stop_us &&
                      atomic_load(&cluster->wholeness.partitions) == WHOLENESS_WHOLE &&
                      !atomic_load(&cluster->spread.moving) && !atomic_load(&cluster->spread.unserved) &&
                      (!has_home_keys || (term && !keys->has_moving));
    home_keys_release(keys);
}

/* A shard reports a change as applied before it commits it to the WAL, but in the same iteration. */
static enum cluster_storing store(struct cluster_thread *t)
{
    struct barrier_state *state = t->barrier;
    if (state->storing == BARRIER_AWAITS_WORK) {
        state->worked_ms = atomic_load(&t->shared->floor_ms);
        state->storing = BARRIER_AWAITS_SHARDS;
    }
    if (state->storing == BARRIER_AWAITS_SHARDS) {
        if (state->rule.own.step == BARRIER_STORES && clock_promise_ms(t) <= state->worked_ms)
            return CLUSTER_STORES;
        state->ticket = t->host.ask_to_store(t->host.context);
        state->storing = BARRIER_AWAITS_DISK;
    }
    return t->host.look_at_storing(t->host.context, state->ticket);
}

static void look_at_work(struct cluster_thread *t, struct barrier_facts *facts)
{
    struct barrier_state *state = t->barrier;
    const struct barrier_notice *own = &state->rule.own;
    if (state->report.failed == own->attempt.id) facts->failure = state->report.failure;
    if (!facts->failure && barrier_coordinator(&own->attempt) == t->shared->node &&
        state->report.wish.id != own->attempt.id)
        facts->failure = BARRIER_ABORTED;
    if (state->report.worked != state->orders.task || own->has_passed) return;
    switch (own->step) {
    case BARRIER_VOTES:
    case BARRIER_COMMITS:
    case BARRIER_STORES:
    case BARRIER_OPENS: {
        /* A node that cannot store the end opens all the same. After a restart it asks its peers. */
        const enum cluster_storing storing = store(t);
        facts->has_worked = storing != CLUSTER_STORES || facts->failure == BARRIER_CANNOT_STORE;
        if (storing == CLUSTER_CANNOT_STORE) facts->failure = BARRIER_CANNOT_STORE;
        break;
    }
    case BARRIER_GETS_KEYS:
    case BARRIER_CATCHES_UP:
        facts->has_worked = atomic_load(&t->shared->wholeness.home_keys_us) >= state->task_us;
        break;
    default: facts->has_worked = true;
    }
}

/* ---- decisions ---- */

/* This node writes the partitions that it serves. The others are spread over their holders. */
static unsigned choose_writer(const struct cluster_thread *t, unsigned p)
{
    const struct barrier_state *state = t->barrier;
    unsigned holders[ORIGIN_NODES], count = 0;
    if (bitmap_has(&t->spread.serves, p)) return t->shared->node;
    for (uint64_t nodes = state->rule.own.members & ~node_id_bit(t->shared->node); nodes;
         nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        if (bitmap_has(&state->peers[node].message.served, p)) holders[count++] = node;
    }
    return count ? holders[p % count] : 0;
}

static void give_orders(struct cluster_thread *t, const struct barrier_facts *facts)
{
    struct barrier_state *state = t->barrier;
    struct barrier_orders *orders = &state->orders, given;
    const struct barrier_notice *own = &state->rule.own;
    orders->own = *own;
    orders->is_outdated &= own->step == BARRIER_IDLE;
    orders->awaited = state->rule.awaited;
    orders->absent = orders->reopening = orders->goes_on = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        const struct barrier_message *peer = facts->notices[node] ? &state->peers[node].message : NULL;
        orders->limit_bytes[node] = peer ? peer->limit_bytes : 0;
        if (!peer && node != t->shared->node) orders->absent |= facts->members & node_id_bit(node);
        if (peer && peer->notice.attempt.id == own->record.committed.id)
            orders->goes_on |= barrier_is_in_attempt(&peer->notice);
        if (peer && peer->is_closed && own->attempt.id && peer->notice.attempt.id == own->attempt.id)
            orders->reopening |= node_id_bit(node);
    }
    notice_read(state->shared.orders, &given, sizeof given);
    if (!memcmp(&given, orders, sizeof given)) return;
    notice_write(state->shared.orders, orders, sizeof *orders);
    if (!t->stop_us) t->host.wake_shards(t->host.context, 1);
}

static void make_message(struct cluster_thread *t)
{
    struct barrier_state *state = t->barrier;
    const struct barrier_notice *own = &state->rule.own;
    struct barrier_message message = {
        .notice = *own,
        .round = state->told.round,
        .limit_bytes = state->report.limit_bytes,
        .is_closed = barrier_refuses_clients(own) || state->report.worked != state->orders.task,
        .served = bitmap_and(t->spread.serves, shared_load(&t->shared->wholeness.whole))};
    if (!memcmp(&message, &state->told, sizeof message)) return;
    message.round = t->round + 1;
    t->wants_round = true;
    state->told = message;
    state->told_version++;
}

static void decide(struct cluster_thread *t)
{
    struct barrier_state *state = t->barrier;
    const struct barrier_notice *own = &state->rule.own, before = *own;
    struct barrier_attempt wish = state->report.wish;
    wish.time_ms = atomic_load(&t->shared->floor_ms);
    wish.forgotten = t->status->forgotten;
    struct barrier_facts facts = {.wish = wish.id ? &wish : NULL};
    if (own->step == BARRIER_VOTES) facts.newest_ms = barrier_find_times(t).newest_ms;
    look_at_peers(t, &facts);
    look_at_placement(t, &facts);
    look_at_work(t, &facts);
    barrier_advance(&state->rule, &facts);
    state->is_due = state->lost || memcmp(own, &before, sizeof before) != 0;
    state->lost = 0;
    if (own->step != before.step || memcmp(&own->record, &before.record, sizeof own->record) != 0) {
        barrier_begin_task(t);
        barrier_review_links(t);
        /* All members have closed, so their partitions no longer move. */
        for (unsigned p = 0; p < PARTITION_COUNT && own->step == BARRIER_GETS_WRITES; p++)
            state->orders.writers[p] = (uint8_t)choose_writer(t, p);
    }
    give_orders(t, &facts);
    make_message(t);
}

static void take_report(struct cluster_thread *t)
{
    struct barrier_state *state = t->barrier;
    const struct barrier_record *record = &state->report.record;
    state->report_version = atomic_load(state->shared.report);
    notice_read(state->shared.report, &state->report, sizeof state->report);
    state->is_awake |= state->report.is_wanted || record->committed.id || record->vote;
    state->is_due = true;
    if (state->report.readings == state->orders.readings) return;
    state->orders.readings = state->report.readings;
    state->rule.own = (struct barrier_notice){.record = *record, .ticket = state->rule.own.ticket + 1};
    state->rule.own.is_copying =
        record->committed.id && !record->is_partial && barrier_find_times(t).oldest_ms == BARRIER_NO_DATA;
    barrier_begin_task(t);
    barrier_review_links(t);
}

/* ---- the protocol ---- */

static void step(struct cluster_thread *t)
{
    struct barrier_state *state = t->barrier;
    if (t->status->state == MEMBERSHIP_LOADING) return;
    if (UNLIKELY(atomic_load(state->shared.report) != state->report_version)) take_report(t);
    if (LIKELY(!state->is_awake) || !state->orders.readings) return;
    const enum barrier_step step = state->rule.own.step;
    state->is_due |= step != BARRIER_IDLE && step != BARRIER_APPLIES;
    while (state->is_due) decide(t);
}

static void tick(struct cluster_thread *t)
{
    t->barrier->is_due = true;
}

static int64_t due_us(const struct cluster_thread *t)
{
    return cluster_poll_if(t, t->barrier->rule.own.step != BARRIER_IDLE);
}

static void fill(struct cluster_link *link)
{
    const struct barrier_state *state = link->thread->barrier;
    if (LIKELY(link->told_barrier == state->told_version)) return;
    link->told_barrier = state->told_version;
    const size_t begun = link_message_begin(&link->out, LINK_BARRIER);
    buffer_append(&link->out, &state->told, sizeof state->told);
    link_message_end(&link->out, begun);
}

static void take_message(struct cluster_link *link, struct reader *reader)
{
    struct barrier_state *state = link->thread->barrier;
    struct barrier_peer peer = {.link = link};
    const struct barrier_notice *notice = &peer.message.notice;
    const struct slice bytes = read_bytes(reader, sizeof peer.message);
    if (!reader->failed) memcpy(&peer.message, bytes.ptr, sizeof peer.message);
    reader_require(reader, notice->step <= BARRIER_OPENS && notice->has_passed <= 1 &&
                               notice->cause < BARRIER_CAUSES && notice->culprit < ORIGIN_NODES);
    if (reader->failed) return;
    /* The last words of a process that has been replaced must not hide those of the new one. */
    struct barrier_peer *known = &state->peers[link->log->node];
    if (!known->link || known->link == link || !transit_uses(known->link)) *known = peer;
    state->is_awake = state->is_due = true;
    barrier_review_links(link->thread);
    state->orders.is_outdated &= link->has_failed; /* only now is it known that the peer has accepted it */
}

static void link_opened(struct cluster_link *link)
{
    link->thread->barrier->is_due = true;
    barrier_review_links(link->thread);
}

static void link_closed(struct cluster_link *link)
{
    struct barrier_state *state = link->thread->barrier;
    if (!link->log || state->peers[link->log->node].link != link) return;
    state->peers[link->log->node].link = NULL;
    state->lost |= node_id_bit(link->log->node); /* keys may have been lost, even if it links again at once */
    state->is_due = true;
}

static bool start(struct cluster_thread *t, const struct config *config)
{
    t->shared->barrier = &t->barrier->shared;
    t->barrier->rule.node = t->shared->node;
    t->barrier->rule.own.ticket = cluster_origin(t->shared);
    return true;
}

const struct cluster_protocol barrier_protocol = {
    PROTOCOL_STATE(barrier),
    .messages = {{LINK_BARRIER, .read = take_message}},
    .start = start,
    .tick = tick,
    .step = step,
    .due_us = due_us,
    .link_opened = link_opened,
    .link_closed = link_closed,
    .fill = fill,
};
