/* Following a home: grants, and their release. */
#include "cluster/home/lease/internal.h"

#include "base/mutant.h"

void lease_become_follower(struct lease *lease)
{
    struct lease_status *status = &lease->status;
    if (role_leads(status->role)) memset(status->peers, 0, sizeof status->peers);
    status->role = LEASE_FOLLOWER;
    status->term = status->serving_term = status->voters = status->committed = 0;
    status->serves_until_us = status->home_log_us = 0;
    status->is_unheard = status->home_cannot_write = false;
    status->wants_writer = status->may_lack_entries = false;
    lease->campaign = 0;
    lease->has_target = false;
}

void lease_take_term(struct lease *lease, uint64_t term)
{
    CHECK(!lease->status.term && !lease->facts.writer_term); /* invariant 1: one term at a time */
    lease->status.term = lease->promised = term;
    lease->promised_us = lease->now_us;
    lease->has_had_term = true;
    lease->successor = 0;
    if (lease->followed < term) lease->followed = term;
}

static bool leads_group(const struct lease *lease, const struct peer *peer)
{
    return role_leads(peer->said.state.role) && peer->said.state.group == lease->status.group;
}

/* Had a higher term been elected, this home could not have held a lease since. */
static bool disproves_promise(const struct lease *lease, const struct peer *home)
{
    return !lease->status.term && lease->now_us >= lease->bound_until_us && says(home, NODE_HAS_LEASE) &&
           home->echoed_us >= lease->promised_us + VOTE_LAPSE_US;
}

static void begin_to_follow(struct lease *lease, const struct peer *home)
{
    uint64_t term = home->said.state.term;
    /* Invariant 3: it goes back on a promise only after the campaign that had it. */
    DCHECK(term >= lease->promised || lease->now_us >= lease->promised_us + VOTE_LAPSE_US);
    lease_become_follower(lease);
    if (lease->facts.writer_term) return;
    /* Only the loss of a majority leaves a log of a later term behind. It must not win an election. */
    if (lease->facts.log.term > term) lease_lose_log(lease);
    lease_take_term(lease, term);
    lease->bound_to = home->origin;
    if (lease->standing == STANDING_LOST && lease->voted == term) lease_set_standing(lease, STANDING_TRUSTED);
}

/* An unsound home steps down if it sees that the others can elect a new one. It cannot see a voter that is
 * cut off from it, so a follower that hears such a voter decides in its place, and grants it no more. A home
 * that cannot write still answers reads, so only sound voters replace it. */
static bool can_replace(const struct lease *lease, const struct peer *home)
{
    if (MUTANT(follows_stalled_home)) return false;
    const uint64_t health = home->said.more.health;
    if (health == LEASE_SOUND || !lease->status.may_vote) return false;
    if (health == LEASE_CANNOT_WRITE && lease->facts.health != LEASE_SOUND) return false;
    if (lease->now_us < lease->vote_ends_us) return false; /* it would show that vote again */
    uint64_t voters = bit_of(lease->origin);
    bool has_unseen = false;
    bool has_fit = lease->facts.health == LEASE_SOUND && !lease->facts.is_stopping;
    FOR_EACH_NODE(node, lease->known & lease->facts.log.voters & ~bit_of(home->origin)) {
        const struct peer *peer = &lease->peers[node];
        /* Those that follow a home speak only to it. */
        const bool follows = peer->said.state.term == home->said.state.term;
        if (!says(peer, NODE_MAY_VOTE) || peer->said.more.health >= health ||
            !(follows || lease->heard & bit_of(node)))
            continue;
        voters |= bit_of(node);
        has_unseen |= !follows;
        has_fit |= !says(peer, NODE_IS_STOPPING);
    }
    return has_unseen && has_fit && is_majority(voters, lease->facts.log.voters);
}

static void look_for_home(struct lease *lease)
{
    FOR_EACH_NODE(node, lease->heard) {
        const struct peer *peer = &lease->peers[node];
        uint64_t term = peer->said.state.term;
        /* A home first hears of each process as one that does not follow. */
        if (!leads_group(lease, peer) || term == lease->status.term || peer->said.to != lease->origin)
            continue;
        if (can_replace(lease, peer)) continue;
        if (term >= lease->promised || disproves_promise(lease, peer)) begin_to_follow(lease, peer);
    }
}

/* A node that stops cannot wait for a vote that it gave to a loser to lapse, and one with a stalled shard
 * cannot follow. They only pass their commands on, which is safe with any home. */
static uint64_t heard_serving_term(const struct lease *lease)
{
    FOR_EACH_NODE(node, lease->heard) {
        const struct peer *peer = &lease->peers[node];
        if (leads_group(lease, peer) && says(peer, NODE_IS_SERVING)) return peer->said.state.term;
    }
    return 0;
}

static bool has_released(const struct peer *home)
{
    return says(home, NODE_IS_FREE) || !role_leads(home->said.state.role);
}

void lease_follow(struct lease *lease)
{
    struct lease_status *status = &lease->status;
    look_for_home(lease);
    const struct peer *home = &lease->peers[lease->bound_to % ORIGIN_NODES];
    bool is_same_process = lease->bound_to && home->origin == lease->bound_to;
    if (is_same_process && has_released(home)) lease->bound_until_us = LONG_AGO_US;
    if (status->role == LEASE_FOLLOWER && !status->term)
        status->serving_term =
            lease->facts.is_stopping || lease->facts.writer_term ? heard_serving_term(lease) : 0;
    if (status->role != LEASE_FOLLOWER || !status->term) return;

    if (!is_same_process || !leads_group(lease, home) || home->said.state.term != status->term ||
        lease->now_us >= home->heard_us + LEASE_US || can_replace(lease, home)) {
        lease_become_follower(lease);
        return;
    }
    lease->bound_until_us = home->heard_us + LEASE_US;
    status->is_unheard = lease->now_us >= home->echoed_us + LEASE_US;
    status->home_cannot_write = home->said.more.health == LEASE_CANNOT_WRITE;
    status->serving_term = says(home, NODE_IS_SERVING) ? status->term : 0;
    if (says(home, NODE_HAS_LEASE) && home->said.log.term == status->term && home->echoed_us > 0) {
        status->home_log = home->said.log;
        status->home_log_us = home->echoed_us;
    }
    if (!status->is_current) lease_recover(lease, home);
}
