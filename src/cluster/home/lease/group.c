/* Which group a node belongs to. Groups that were founded apart have unrelated logs. When they meet, one
 * that has lost its majority loses. Otherwise the one with more voters wins, or else the older one. A node
 * moves only to a group that can have a home. */
#include "cluster/home/lease/internal.h"

/* What this node hears of a group. */
struct claim {
    uint64_t group;
    struct home_mark log; /* the most advanced */
    bool has_home;
};

static void add_to_claim(struct claim *claim, const struct home_mark *log, uint64_t role, uint64_t group)
{
    if (log->group == claim->group && home_mark_is_before(&claim->log, log)) claim->log = *log;
    claim->has_home |= role_leads(role) && group == claim->group;
}

static struct claim claim_of(const struct lease *lease, uint64_t group)
{
    struct claim claim = {.group = group};
    add_to_claim(&claim, &lease->facts.log, lease->status.role, lease->status.group);
    FOR_EACH_NODE(node, lease->heard) {
        const struct lease_message *said = &lease->peers[node].said;
        add_to_claim(&claim, &said->log, said->state.role, said->state.group);
    }
    return claim;
}

/* Do so many of its voters lack its log that the others are no majority? Silence does not show that. But a
 * silent voter of a group that was founded later has left this one. */
static bool has_lost_majority(const struct lease *lease, const struct claim *claim, const struct claim *rival)
{
    const bool is_earlier =
        claim->group < rival->group && !home_groups_are_related(claim->group, rival->group);
    uint64_t holders = ~(lease->known | bit_of(lease->origin) | (is_earlier ? rival->log.voters : 0));
    if (lease->facts.log.group == claim->group) holders |= bit_of(lease->origin);
    FOR_EACH_NODE(node, lease->known) {
        if (lease->peers[node].said.log.group == claim->group) holders |= bit_of(node);
    }
    return !claim->has_home && !is_majority(holders, claim->log.voters);
}

static bool outranks(const struct lease *lease, const struct claim *a, const struct claim *b)
{
    const bool has_lost = has_lost_majority(lease, a, b);
    if (has_lost != has_lost_majority(lease, b, a)) return !has_lost;
    /* One continues the other, whose voters have come back. They must not undo what was written since. */
    if (home_groups_are_related(a->group, b->group) && !(a->has_home && b->has_home))
        return a->has_home != b->has_home ? a->has_home : home_mark_is_before(&b->log, &a->log);
    int more = count_of(a->log.voters) - count_of(b->log.voters);
    return more ? more > 0 : a->group < b->group;
}

/* A node without a log stays in its group as long as something is left of that. */
static uint64_t own_group(const struct lease *lease)
{
    if (lease->facts.log.group) return lease->facts.log.group;
    if (lease->status.term || lease->facts.writer_term) return lease->status.group;
    return claim_of(lease, lease->status.group).log.group;
}

/* A node without a log returns to the group of its record, where its vote may be needed for a home. */
static bool may_return(const struct lease *lease, uint64_t group, uint64_t through_node)
{
    return lease->disk_use == DISK_UNUSED && !lease->facts.log.group && lease->status.record.is_trusted &&
           group == lease->status.record.group && !(lease->facts.forgotten & bit_of(through_node));
}

static uint64_t best_group(const struct lease *lease)
{
    uint64_t best = own_group(lease), up = lease->facts.linked | bit_of(lease->origin);
    FOR_EACH_NODE(node, lease->heard) {
        const struct lease_message *said = &lease->peers[node].said;
        uint64_t group = role_leads(said->state.role) ? said->state.group : said->log.group;
        if (!group || group == best) continue;
        struct claim theirs = claim_of(lease, group), ours = claim_of(lease, best);
        if (!theirs.has_home && !is_everybody(lease, up, theirs.log.voters) &&
            !may_return(lease, group, node))
            continue;
        bool is_hopeless = !ours.has_home && !is_majority(~lease->facts.forgotten, ours.log.voters);
        if (is_hopeless || outranks(lease, &theirs, &ours)) best = group;
    }
    return best;
}

static void join_group(struct lease *lease, uint64_t group)
{
    lease_become_follower(lease);
    if (lease->status.group) {
        /* It forgets its promises as in a restart, and may return to the group that it made them in. Its
         * record has them until it joins another. */
        const bool keeps_record = !group && lease->standing != STANDING_LOST;
        lease_lose_all(lease);
        lease->promised = lease->followed = 0;
        if (keeps_record) lease->disk_use = DISK_UNUSED;
    }
    lease->status.group = group;
    if (group) lease_use_record(lease);
    if (lease->facts.log.group == group && lease->promised < lease->facts.log.term)
        lease->promised = lease->facts.log.term;
}

/* A loaded log may name voters that neither this node nor any seed has heard of: it was restored into a
 * cluster with other node IDs, or with fewer. They would be waited for in vain. */
static bool is_of_other_cluster(const struct lease *lease)
{
    const struct lease_facts *facts = &lease->facts;
    return !lease->has_had_term && facts->has_all_seeds &&
           facts->log.voters & ~(facts->members | facts->forgotten);
}

/* So many voters have left or are forgotten that the others can never be a majority. */
static bool is_abandoned(const struct lease *lease)
{
    const struct lease_facts *facts = &lease->facts;
    return facts->log.voters && !lease->status.term && !facts->writer_term &&
           !is_majority(~facts->forgotten, facts->log.voters);
}

/* Its seeds may not lead to the nodes that still run its group. Of two halves of the voters, only that with
 * the lowest ID goes on. */
static bool awaits_voters(const struct lease *lease)
{
    const uint64_t voters = lease->status.record.voters;
    const uint64_t unmet = voters & ~(lease->facts.members | lease->facts.forgotten);
    return !lease->status.group && !lease->facts.log.term &&
           2 * count_of(unmet) + count_of(unmet & lowest_of(voters)) > count_of(voters);
}

void lease_choose_group(struct lease *lease)
{
    struct lease_status *status = &lease->status;
    const uint64_t group = best_group(lease);
    if (group != status->group) join_group(lease, group);
    status->wants_detach = is_of_other_cluster(lease) || is_abandoned(lease);
    status->awaits_voters = awaits_voters(lease);
}
