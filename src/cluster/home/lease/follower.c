/* Following a home: grants, their release, and how a node that has lost state comes to count again. */
#include "cluster/home/lease/internal.h"

void lease_become_follower(struct lease *lease)
{
    struct lease_status *status = &lease->status;
    if (role_leads(status->role)) memset(status->peers, 0, sizeof status->peers);
    status->role = LEASE_FOLLOWER;
    status->term = status->serving_term = status->voters = status->committed = 0;
    status->serves_until_us = 0;
    status->wants_writer = false;
    lease->campaign = 0;
    lease->has_target = false;
}

void lease_lose_log(struct lease *lease)
{
    lease->status.may_vote = lease->has_target = false;
    lease->lost_us = lease->now_us;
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
    lease_become_follower(lease);
    if (lease->facts.writer_term) return;
    /* Only the loss of a majority leaves a log of a later term behind. It must not win an election. */
    if (lease->facts.log.term > term) lease_lose_log(lease);
    lease->status.term = lease->promised = term;
    lease->promised_us = lease->now_us;
    lease->bound_to = home->origin;
    lease->successor = 0;
    lease->is_trusted |= lease->voted == term;
}

static void look_for_home(struct lease *lease)
{
    FOR_EACH_NODE(node, lease->heard) {
        const struct peer *peer = &lease->peers[node];
        uint64_t term = peer->said.state.term;
        /* A home first hears of each process as one that does not follow. */
        if (!leads_group(lease, peer) || term == lease->status.term || peer->said.to != lease->origin)
            continue;
        if (term >= lease->promised || disproves_promise(lease, peer)) begin_to_follow(lease, peer);
    }
}

/* A home with a lease after the wait has every entry that this node may have acknowledged before, and no term
 * that it may have voted for is higher and elected. */
static void recover(struct lease *lease, const struct peer *home)
{
    const struct home_mark *log = &lease->facts.log;
    if (!lease->has_target && says(home, NODE_HAS_LEASE) && home->echoed_us >= lease->ready_us &&
        home->echoed_us >= lease->lost_us) {
        lease->is_trusted = lease->has_target = true;
        lease->target = home->said.log.index;
    }
    lease->status.may_vote = lease->has_target && log->group == lease->status.group &&
                             log->term == lease->status.term && log->index >= lease->target;
}

/* A node that stops cannot wait for a vote that it gave to a loser to lapse. It only passes its commands on,
 * which is safe with any home. */
static uint64_t heard_serving_term(const struct lease *lease)
{
    FOR_EACH_NODE(node, lease->heard) {
        const struct peer *peer = &lease->peers[node];
        if (leads_group(lease, peer) && says(peer, NODE_IS_SERVING)) return peer->said.state.term;
    }
    return 0;
}

void lease_follow(struct lease *lease)
{
    struct lease_status *status = &lease->status;
    look_for_home(lease);
    const struct peer *home = &lease->peers[lease->bound_to % ORIGIN_NODES];
    bool is_same_process = lease->bound_to && home->origin == lease->bound_to;
    if (is_same_process && says(home, NODE_IS_FREE)) lease->bound_until_us = LONG_AGO_US;
    if (status->role == LEASE_FOLLOWER && !status->term)
        status->serving_term = lease->facts.is_stopping ? heard_serving_term(lease) : 0;
    if (status->role != LEASE_FOLLOWER || !status->term) return;

    if (!is_same_process || !leads_group(lease, home) || home->said.state.term != status->term ||
        lease->now_us >= home->heard_us + LEASE_US) {
        lease_become_follower(lease);
        return;
    }
    lease->bound_until_us = home->heard_us + LEASE_US;
    status->serving_term = says(home, NODE_IS_SERVING) ? status->term : 0;
    if (!status->may_vote) recover(lease, home);
}
