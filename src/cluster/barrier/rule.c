/* See rule.h. */
#include "cluster/barrier/rule.h"

#include "base/check.h"
#include "base/hash.h"

#define EACH_NODE(node, nodes)                                                                               \
    for (unsigned(node) = 1; (node) < ORIGIN_NODES; (node)++)                                                \
        if ((nodes) >> (node) & 1)

static uint64_t bit(unsigned node)
{
    return UINT64_C(1) << node;
}

static const struct barrier_notice *notice_of(const struct barrier *barrier,
                                              const struct barrier_facts *facts, unsigned node)
{
    return node == barrier->node ? &barrier->own : facts->notices[node];
}

static uint64_t find_absent(const struct barrier *barrier, const struct barrier_facts *facts, uint64_t nodes)
{
    uint64_t absent = 0;
    EACH_NODE(node, nodes) {
        if (!notice_of(barrier, facts, node)) absent |= bit(node);
    }
    return absent;
}

/* All of `nodes` are present. */
static uint64_t find_view(const struct barrier *barrier, const struct barrier_facts *facts, uint64_t nodes)
{
    uint64_t view = facts->placement ^ nodes;
    EACH_NODE(node, nodes) {
        view = hash_bytes(&notice_of(barrier, facts, node)->ticket, sizeof(uint64_t), view);
    }
    return view | 1;
}

static void enter(struct barrier *barrier, enum barrier_step step)
{
    struct barrier_notice *own = &barrier->own;
    const bool was_in_attempt = barrier_is_in_attempt(own);
    own->step = step;
    own->has_passed = false;
    if (!barrier_is_in_attempt(own)) {
        own->ticket += was_in_attempt;
        own->view = 0;
    }
    if (step == BARRIER_VOTES) {
        CHECK(!own->record.vote);
        own->record.vote = own->attempt.id;
    } else if (step == BARRIER_COMMITS) {
        CHECK(own->record.vote == own->attempt.id);
        own->record = (struct barrier_record){.committed = own->attempt, .is_partial = true};
    } else if (step == BARRIER_OPENS) {
        CHECK(own->record.is_partial && !own->record.vote);
        own->record.is_partial = false;
        own->attempt = own->record.committed;
        own->cause = BARRIER_NO_CAUSE;
    }
}

/* The peers that have all their part of the load which this node has committed. */
static uint64_t find_complete(const struct barrier *barrier, const struct barrier_facts *facts)
{
    uint64_t complete = 0;
    EACH_NODE(node, facts->members) {
        const struct barrier_notice *peer = facts->notices[node];
        if (!peer || peer->record.is_partial || peer->is_copying) continue;
        if (peer->record.committed.id == barrier->own.record.committed.id) complete |= bit(node);
    }
    return complete;
}

/* ---- in an attempt ---- */

static bool leave(struct barrier *barrier, uint64_t cause, uint64_t culprit)
{
    struct barrier_notice *own = &barrier->own;
    CHECK(barrier_is_in_attempt(own) && cause);
    if (own->step < BARRIER_VOTES) own->declined = own->attempt.id;
    own->cause = cause;
    own->culprit = culprit;
    enter(barrier, BARRIER_IDLE);
    return true;
}

static bool leave_if_broken(struct barrier *barrier, const struct barrier_facts *facts)
{
    const struct barrier_notice *own = &barrier->own;
    const uint64_t joined = facts->members & ~own->members;
    if (facts->failure) return leave(barrier, facts->failure, barrier->node);
    /* From the commit on, only newcomers can link. */
    if (joined && own->step < BARRIER_COMMITS)
        return leave(barrier, BARRIER_NEW_MEMBER, (unsigned)__builtin_ctzll(joined));
    unsigned outsider = 0;
    EACH_NODE(node, own->members) {
        const struct barrier_notice *peer = notice_of(barrier, facts, node);
        if (!peer) return leave(barrier, BARRIER_LOST_MEMBER, node);
        const bool is_same = peer->attempt.id == own->attempt.id;
        if (is_same && peer->cause) return leave(barrier, peer->cause, peer->culprit);
        if (!is_same && barrier_is_in_attempt(peer)) return leave(barrier, BARRIER_RIVAL, node);
        if (!is_same) outsider = node;
    }
    if (find_view(barrier, facts, own->members) == own->view) return false;
    return outsider ? leave(barrier, BARRIER_LOST_MEMBER, outsider)
                    : leave(barrier, BARRIER_KEYS_MOVE, barrier->node);
}

/* The members that have not passed this node's step. */
static uint64_t find_behind(const struct barrier *barrier, const struct barrier_facts *facts)
{
    const struct barrier_notice *own = &barrier->own;
    uint64_t behind = 0;
    EACH_NODE(node, own->members) {
        const struct barrier_notice *peer = notice_of(barrier, facts, node);
        if (peer->attempt.id != own->attempt.id || peer->step + peer->has_passed <= own->step)
            behind |= bit(node);
    }
    return behind;
}

/* The peers without which this node cannot pass its step. */
static uint64_t find_needed(const struct barrier *barrier, const struct barrier_facts *facts)
{
    const struct barrier_notice *own = &barrier->own;
    const uint64_t peers = own->members & ~bit(barrier->node);
    if (own->step == BARRIER_APPLIES) /* the coordinator passes when all keys have been written */
        return find_behind(barrier, facts) & peers & bit(barrier_coordinator(&own->attempt));
    const bool exchanges = own->step == BARRIER_GETS_WRITES || own->step == BARRIER_GETS_FLUSHES ||
                           own->step == BARRIER_GETS_KEYS;
    return exchanges ? peers & ~facts->caught_up : 0;
}

static void advance_attempt(struct barrier *barrier, const struct barrier_facts *facts)
{
    struct barrier_notice *own = &barrier->own;
    if (own->step == BARRIER_STORES && own->has_passed && find_complete(barrier, facts)) {
        enter(barrier, BARRIER_OPENS);
        return;
    }
    if (leave_if_broken(barrier, facts)) return;
    barrier->awaited = find_behind(barrier, facts);
    /* Clients wrote until all had closed, and a dot can be ahead of the coordinator's clock. */
    if (own->step == BARRIER_VOTES && facts->newest_ms > own->attempt.time_ms)
        own->attempt.time_ms = facts->newest_ms;
    if (!own->has_passed)
        own->has_passed = facts->has_worked && !find_needed(barrier, facts);
    else if (!barrier->awaited)
        enter(barrier, own->step == BARRIER_STORES ? BARRIER_OPENS : own->step + 1);
}

/* ---- between attempts ---- */

/* It can withdraw its vote safely, because no node flushes before this one has committed (B1). It waits for
 * evidence all the same, since it could no longer link with a node that has committed. */
static void resolve_vote(struct barrier *barrier, const struct barrier_facts *facts)
{
    struct barrier_notice *own = &barrier->own;
    const uint64_t vote = own->record.vote;
    EACH_NODE(node, facts->members & ~bit(barrier->node)) {
        const struct barrier_notice *peer = facts->notices[node];
        if (peer && peer->record.committed.id == vote) {
            own->record = (struct barrier_record){.committed = peer->record.committed, .is_partial = true};
            return;
        }
        if (peer && peer->declined == vote) own->declined = vote;
        if (!peer || (peer->attempt.id == vote && barrier_is_in_attempt(peer))) barrier->awaited |= bit(node);
    }
    if (!barrier->awaited) own->declined = vote;
    if (own->declined == vote) own->record.vote = 0;
}

static void begin(struct barrier *barrier, const struct barrier_attempt *attempt, uint64_t members)
{
    struct barrier_notice *own = &barrier->own;
    CHECK(attempt->id && own->view);
    barrier->answered[barrier_coordinator(attempt)] = attempt->id;
    own->attempt = *attempt;
    if (attempt->number <= own->record.committed.number)
        own->attempt.number = own->record.committed.number + 1;
    own->members = members;
    own->cause = BARRIER_NO_CAUSE;
    enter(barrier, BARRIER_CLOSES);
}

/* Joins a peer's new attempt, or refuses it with a new ticket. False: there is none. */
static bool answer(struct barrier *barrier, const struct barrier_facts *facts)
{
    EACH_NODE(node, facts->members) {
        const struct barrier_notice *peer = facts->notices[node];
        if (!peer || peer->step != BARRIER_CLOSES || barrier_coordinator(&peer->attempt) != node) continue;
        if (barrier->answered[node] == peer->attempt.id) continue;
        barrier->answered[node] = peer->attempt.id;
        if (barrier->own.view && peer->view == barrier->own.view) {
            begin(barrier, &peer->attempt, facts->members);
        } else {
            barrier->own.ticket++;
            barrier->own.view = 0;
        }
        return true;
    }
    return false;
}

static void propose(struct barrier *barrier, const struct barrier_facts *facts)
{
    uint64_t unready = 0, differing = 0;
    CHECK(barrier_coordinator(facts->wish) == barrier->node);
    /* An abort must not remove a load that has turned out to be complete. */
    if (!facts->wish->source && !barrier->own.record.is_partial) return;
    EACH_NODE(node, facts->members) {
        const struct barrier_notice *peer = notice_of(barrier, facts, node);
        if (!peer->view || peer->step != BARRIER_IDLE) unready |= bit(node);
        if (peer->view != barrier->own.view) differing |= bit(node);
    }
    barrier->awaited = unready ? unready : differing;
    if (!barrier->awaited) begin(barrier, facts->wish, facts->members);
}

/* A newcomer copies from any peer, also from one that has only a part of the load. */
static bool may_copy_partial_data(const struct barrier *barrier, const struct barrier_facts *facts)
{
    EACH_NODE(node, facts->members) {
        if (barrier->own.is_copying && facts->notices[node] && facts->notices[node]->record.is_partial)
            return true;
    }
    return false;
}

static void advance_idle(struct barrier *barrier, const struct barrier_facts *facts)
{
    struct barrier_notice *own = &barrier->own;
    own->view = 0;
    if (own->record.vote) {
        resolve_vote(barrier, facts);
    } else if (own->record.is_partial ? find_complete(barrier, facts)
                                      : may_copy_partial_data(barrier, facts)) {
        own->record.is_partial = true;
        barrier->own.is_copying = false;
        enter(barrier, BARRIER_CATCHES_UP);
    } else {
        barrier->own.is_copying &= !facts->is_whole;
        barrier->awaited = find_absent(barrier, facts, facts->members);
        if (!barrier->awaited && facts->is_ready && !barrier->own.is_copying)
            own->view = find_view(barrier, facts, facts->members);
        if (answer(barrier, facts) || barrier->awaited) return;
        if (facts->wish && facts->wish->id != barrier->answered[barrier->node]) propose(barrier, facts);
    }
}

/* It may be the only holder of a partition, or share it with others that catch up. Then it needs what all
 * members have, as of a notice that they have made after the load's end. */
static void catch_up(struct barrier *barrier, const struct barrier_facts *facts)
{
    const uint64_t complete = find_complete(barrier, facts);
    EACH_NODE(node, facts->members & ~bit(barrier->node)) {
        const struct barrier_notice *peer = facts->notices[node];
        const bool knows_end = complete & bit(node) || (peer && peer->step == BARRIER_CATCHES_UP);
        if (!knows_end || !(facts->caught_up & bit(node))) barrier->awaited |= bit(node);
    }
    if (!complete)
        enter(barrier, BARRIER_IDLE);
    else if (facts->has_worked && (facts->is_covered || !barrier->awaited))
        enter(barrier, BARRIER_OPENS);
}

void barrier_advance(struct barrier *barrier, const struct barrier_facts *facts)
{
    CHECK(facts->members & bit(barrier->node) && !facts->notices[barrier->node]);
    barrier->awaited = 0;
    switch (barrier->own.step) {
    case BARRIER_IDLE: advance_idle(barrier, facts); break;
    case BARRIER_CATCHES_UP: catch_up(barrier, facts); break;
    case BARRIER_OPENS:
        if (facts->has_worked) enter(barrier, BARRIER_IDLE);
        break;
    default: advance_attempt(barrier, facts);
    }
}

/* ---- links ---- */

bool barrier_may_link(const struct barrier_record *a, const struct barrier_record *b)
{
    return a->committed.id == b->committed.id || (a->vote && a->vote == b->committed.id) ||
           (b->vote && b->vote == a->committed.id);
}

/* A node that has started empty may have served alone, and its clients' writes must not be lost. A vector has
 * only each origin's newest time, so it does not give away a forgotten node that has kept running. */
bool barrier_is_newcomer(unsigned node, const struct barrier_greeting *greeting,
                         const struct barrier_record *other)
{
    const struct barrier_attempt *own = &greeting->record.committed, *load = &other->committed;
    if (own->number >= load->number) return false;
    return greeting->oldest_ms == BARRIER_NO_DATA ||
           (!own->id && greeting->oldest_ms > load->time_ms && !(load->forgotten & bit(node)));
}

void barrier_join_as_newcomer(struct barrier *barrier, const struct barrier_record *other)
{
    CHECK(other->committed.number > barrier->own.record.committed.number);
    barrier->own = (struct barrier_notice){.record = {other->committed, other->is_partial},
                                           .ticket = barrier->own.ticket + 1};
    barrier->own.is_copying = !other->is_partial;
}
