/* What the home does: it extends its lease, commits entries, changes the voters and hands over. */
#include "cluster/home/lease/internal.h"

#include "base/mutant.h"

void lease_become_home(struct lease *lease, bool may_lack_entries)
{
    struct lease_status *status = &lease->status;
    const struct lease_facts *facts = &lease->facts;
    CHECK(status->role == LEASE_CANDIDATE && is_free(lease) && lease->campaign > lease->promised);
    CHECK(lease->now_us < lease->role_ends_us);                  /* invariant 4 */
    DCHECK(!status->group || facts->log.group == status->group); /* invariant 2 */
    status->voters = status->group ? facts->log.voters : facts->members & ~facts->forgotten;
    if (!status->group) status->group = facts->new_group;
    status->role = LEASE_HOME;
    status->wants_writer = true;
    status->may_lack_entries = may_lack_entries;
    lease_take_term(lease, lease->campaign);
    lease_set_standing(lease, STANDING_CURRENT);
    lease->disk_use = DISK_DONE;
    lease->role_ends_us = lease->now_us + CAMPAIGN_US;
    lease->campaign = lease->checkpoint = 0;
    lease->could_win = false;
    FOR_EACH_NODE(node, UINT64_MAX) lease->peers[node].behind_us = lease->now_us;
}

static bool is_in_term(const struct lease *lease, const struct home_mark *log)
{
    return log->term == lease->status.term && log->group == lease->status.group;
}

static bool takes_term(const struct lease *lease, const struct peer *peer)
{
    return peer->said.state.term == lease->status.term && peer->said.to == lease->origin;
}

/* Returns the peers that follow, answer and have caught up. */
static uint64_t update_peers(struct lease *lease)
{
    uint64_t current = 0;
    FOR_EACH_NODE(node, lease->known) {
        const struct peer *peer = &lease->peers[node];
        struct lease_peer *shown = &lease->status.peers[node];
        *shown = (struct lease_peer){peer->said.log, peer->said.more.held, peer->said.more.stored,
                                     says(peer, NODE_MAY_VOTE)};
        if (takes_term(lease, peer) && shown->may_vote && is_in_term(lease, &shown->log))
            current |= bit_of(node);
    }
    return current & lease->heard;
}

/* The highest value that a majority of the voters has reached, or `none`. Only `nodes` have one. */
static int64_t majority_value(const int64_t values[ORIGIN_NODES], uint64_t nodes, uint64_t voters,
                              int64_t none)
{
    int64_t best = none;
    FOR_EACH_NODE(node, nodes & voters) {
        if (values[node] <= best) continue;
        uint64_t reached = 0;
        for (uint64_t rest = nodes & voters; rest; rest &= rest - 1)
            if (values[__builtin_ctzll(rest)] >= values[node]) reached |= lowest_of(rest);
        if (is_majority(reached, voters)) best = values[node];
    }
    return best;
}

static int64_t granted_until_us(const struct lease *lease, uint64_t voters)
{
    int64_t until_us[ORIGIN_NODES];
    uint64_t nodes = bit_of(lease->origin);
    until_us[lease->origin % ORIGIN_NODES] = lease->now_us + SERVE_US;
    FOR_EACH_NODE(node, lease->known) {
        const struct peer *peer = &lease->peers[node];
        if (!takes_term(lease, peer) || !says(peer, NODE_IS_TRUSTED)) continue;
        DCHECK(peer->echoed_us <= lease->now_us); /* invariant 1: a grant counts from before it was given */
        until_us[node] = peer->echoed_us + SERVE_US;
        nodes |= bit_of(node);
    }
    return majority_value(until_us, nodes, voters, 0);
}

static void commit(struct lease *lease)
{
    const struct home_mark *log = &lease->facts.log;
    const uint64_t held = lease->facts.held;
    int64_t indexes[ORIGIN_NODES];
    uint64_t nodes = bit_of(lease->origin);
    indexes[lease->origin % ORIGIN_NODES] = (int64_t)held;
    FOR_EACH_NODE(node, lease->known) {
        const struct lease_peer *peer = &lease->status.peers[node];
        if (!peer->may_vote || !is_in_term(lease, &peer->log)) continue;
        if (MUTANT(home_commits_alone)) lease->status.committed = log->index;
        indexes[node] = (int64_t)(peer->held < held ? peer->held : held); /* invariant 7 */
        nodes |= bit_of(node);
    }
    const uint64_t before = lease->status.committed;
    lease->status.committed = (uint64_t)majority_value(indexes, nodes, log->voters, (int64_t)before);
    CHECK(lease->status.committed >= before);                                     /* invariant 2 */
    DCHECK(lease->status.committed == before || lease->status.committed <= held); /* invariant 7 */
}

/* No change is made that would leave the nodes which work without a majority. */
static void change_voters(struct lease *lease, uint64_t current)
{
    const struct lease_facts *facts = &lease->facts;
    uint64_t voters = facts->log.voters, self = bit_of(lease->origin);
    if (lease->status.voters != voters || lease->status.committed < facts->log.voters_index) return;
    uint64_t to_add = facts->members & ~facts->forgotten & ~voters & (current | self);
    uint64_t to_remove = facts->forgotten & voters & ~self;
    FOR_EACH_NODE(node, to_add | to_remove) {
        if (!is_majority(current | self, voters ^ bit_of(node))) continue;
        /* Invariant 5. */
        CHECK(lease->status.committed);
        DCHECK(is_in_term(lease, &facts->log));
        DCHECK(granted_until_us(lease, voters) == lease->status.serves_until_us);
        lease->status.voters = voters ^ bit_of(node);
        return;
    }
}

static void watch_followers(struct lease *lease, uint64_t current)
{
    const bool is_due = lease->now_us >= lease->checkpoint_us + CHECKPOINT_US;
    FOR_EACH_NODE(node, lease->facts.members) {
        if (!(current & bit_of(node)) || (is_due && lease->status.peers[node].log.index < lease->checkpoint))
            lease->peers[node].behind_us = lease->now_us;
    }
    if (!is_due) return;
    lease->checkpoint = lease->facts.log.index;
    lease->checkpoint_us = lease->now_us;
}

/* Among those of `nodes` that have kept up for a while. A handover to any other could fail, or flap. */
static uint32_t find_best_priority(const struct lease *lease, uint64_t nodes)
{
    uint32_t best = UINT32_MAX;
    FOR_EACH_NODE(node, nodes) {
        if (priority_of(lease, node) < best && lease->now_us >= lease->peers[node].behind_us + STEADY_US)
            best = priority_of(lease, node);
    }
    return best;
}

/* Witnesses only if there is no other, and `takes_witness`. */
static uint64_t possible_successors(const struct lease *lease, uint64_t current, bool takes_witness)
{
    uint64_t witnesses = 0, others = 0;
    FOR_EACH_NODE(node, current & lease->facts.log.voters & lease->status.voters & ~lease->facts.forgotten) {
        const struct peer *peer = &lease->peers[node];
        if (!says(peer, NODE_IS_STOPPING))
            *(says(peer, NODE_IS_WITNESS) ? &witnesses : &others) |= bit_of(node);
    }
    uint32_t best = find_best_priority(lease, others);
    FOR_EACH_NODE(node, others) { /* replica-priority 0 is worse even than a node that is not steady yet */
        if (best == UINT32_MAX && priority_of(lease, node) < best) best = UINT32_MAX - 1;
    }
    FOR_EACH_NODE(node, others) {
        if (priority_of(lease, node) > best) others &= ~bit_of(node);
    }
    return others || !takes_witness ? others : witnesses;
}

static bool should_resign(const struct lease *lease, uint64_t current)
{
    const struct lease_facts *facts = &lease->facts;
    if (facts->is_stopping || facts->hands_over) return possible_successors(lease, current, true);
    if (lease->now_us < lease->handover_after_us) return false;
    if (facts->forgotten & bit_of(lease->origin)) return possible_successors(lease, current, true);
    const uint64_t successors = possible_successors(lease, current, false);
    if (facts->is_witness) return successors;
    return find_best_priority(lease, successors) < priority_of(lease, lease->origin);
}

/* Disks with the same data fill up together. If the election failed for that reason, nobody would answer
 * reads. So these are the peers that have stored the whole log, and are sound after they have heard of the
 * failure. */
static uint64_t with_proven_disks(const struct lease *lease, uint64_t level)
{
    uint64_t proven = 0;
    FOR_EACH_NODE(node, level) {
        const struct peer *peer = &lease->peers[node];
        if (peer->said.more.health == LEASE_SOUND && peer->said.more.held == lease->facts.log.index &&
            peer->echoed_us > lease->could_write_us)
            proven |= bit_of(node);
    }
    return proven;
}

/* A home that cannot serve steps down if the others can elect a sound one. It can vote for that only if its
 * shards run and it can store the vote, and only for a node that has its whole log. */
static bool can_be_replaced(const struct lease *lease)
{
    const struct home_mark *log = &lease->facts.log;
    uint64_t others = 0;
    uint64_t level = 0;
    FOR_EACH_NODE(node, lease->heard) {
        const struct peer *peer = &lease->peers[node];
        if (!takes_term(lease, peer) || !says(peer, NODE_MAY_VOTE)) continue;
        others |= bit_of(node);
        if (is_in_term(lease, &peer->said.log) && peer->said.log.index == log->index) level |= bit_of(node);
    }
    bool needs_proof = lease->facts.cannot_store_vote;
    if (MUTANT(home_yields_to_full_disks)) needs_proof = false;
    if (needs_proof) others = with_proven_disks(lease, level);
    if (is_majority(others, lease->status.voters)) return possible_successors(lease, others, true);
    return lease->facts.health != LEASE_STALLED && !needs_proof &&
           is_majority(others | bit_of(lease->origin), lease->status.voters) &&
           possible_successors(lease, level, true);
}

/* Followers are released when they hear that their home has stepped down. After a stall it may win again, but
 * in a new term: shards never resume one. */
static void hand_over(struct lease *lease, uint64_t current)
{
    const struct lease_facts *facts = &lease->facts;
    bool is_drained = !facts->writer_term && lease->status.committed == facts->log.index;
    FOR_EACH_NODE(node, is_drained ? possible_successors(lease, current, true) : 0) {
        if (lease->status.peers[node].log.index != facts->log.index) continue;
        CHECK(!lease->status.serving_term); /* invariant 1: the successor waits for no lease */
        lease->successor = (unsigned)node;
        lease->successor_ends_us = lease->now_us + CAMPAIGN_US;
        /* The caller sees `committed` in this step, and the lease is released in the next. */
        lease->role_ends_us = lease->now_us;
        return;
    }
}

void lease_lead(struct lease *lease)
{
    struct lease_status *status = &lease->status;
    const struct home_mark *log = &lease->facts.log;
    if (status->role == LEASE_RESIGNING && lease->now_us >= lease->role_ends_us) {
        if (!lease->successor) lease->handover_after_us = lease->now_us + HANDOVER_RETRY_US;
        lease_become_follower(lease);
        return;
    }
    if (lease->facts.health != LEASE_CANNOT_WRITE) lease->could_write_us = lease->now_us;
    uint64_t current = update_peers(lease);
    watch_followers(lease, current);
    int64_t granted_us = granted_until_us(lease, is_in_term(lease, log) ? log->voters : status->voters);
    if (granted_us > status->serves_until_us) status->serves_until_us = granted_us;
    if (lease->now_us >= (status->serves_until_us ? status->serves_until_us : lease->role_ends_us) ||
        (lease->facts.health != LEASE_SOUND && can_be_replaced(lease))) {
        lease_become_follower(lease);
        return;
    }
    if (is_in_term(lease, log)) commit(lease);
    if (!status->committed || !status->serves_until_us) return;

    if (status->role == LEASE_HOME && should_resign(lease, current)) {
        status->role = LEASE_RESIGNING;
        status->wants_writer = false;
        lease->role_ends_us = lease->now_us + HANDOVER_US;
    }
    status->serving_term = status->role == LEASE_HOME ? status->term : 0;
    if (status->role == LEASE_RESIGNING)
        hand_over(lease, current);
    else if (granted_us == status->serves_until_us)
        change_voters(lease, current);
}
