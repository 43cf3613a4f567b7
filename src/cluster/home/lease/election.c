/* Elections, and the founding of a group, which is an election among empty logs.
 *
 * Nodes without a home tell each other their state all the time. So a node knows whether it could win before
 * it starts a term, which does the work of a pre-vote. */
#include "cluster/home/lease/internal.h"

static bool is_founding(const struct lease *lease)
{
    return !lease->status.group;
}

/* The log of another group counts as empty. Nobody founds a group while a log exists. */
static struct home_mark log_in_group(const struct lease *lease, const struct home_mark *log)
{
    return is_founding(lease) || log->group == lease->status.group ? *log : (struct home_mark){0};
}

/* Positive if the peer's log is more advanced than this node's, and negative if it is less so. */
static int lead_of(const struct lease *lease, const struct peer *peer)
{
    struct home_mark ours = log_in_group(lease, &lease->facts.log),
                     theirs = log_in_group(lease, &peer->said.log);
    return home_mark_is_before(&ours, &theirs) - home_mark_is_before(&theirs, &ours);
}

static void vote(struct lease *lease)
{
    CHECK(is_free(lease)); /* invariant 3 */
    FOR_EACH_NODE(node, lease->heard) {
        const struct peer *peer = &lease->peers[node];
        const struct node_state *state = &peer->said.state;
        if (state->role != LEASE_CANDIDATE || state->group != lease->status.group) continue;
        if (state->term <= lease->promised || state->term < lease->campaign || lead_of(lease, peer) < 0)
            continue;
        /* A campaign that began during the wait may be older than a vote that this node has forgotten. */
        if (lease->standing == STANDING_LOST && peer->echoed_us < lease->ready_us) continue;
        DCHECK(bit_of(state->term) == bit_of(node)); /* invariant 1: a term has one candidate */
        lease_become_follower(lease);
        lease->voted = lease->promised = state->term;
        lease->promised_us = lease->now_us;
        lease->vote_ends_us = lease->now_us + CAMPAIGN_US;
    }
    const struct node_state *candidate = &lease->peers[home_of_term(lease->voted)].said.state;
    if (!lease->voted || candidate->term != lease->voted) lease->vote_ends_us = LONG_AGO_US;
}

static bool would_vote(const struct lease *lease, const struct peer *peer)
{
    const struct node_state *state = &peer->said.state;
    if (!says(peer, NODE_IS_FREE) || state->group != lease->status.group || lead_of(lease, peer) > 0)
        return false;
    if (is_founding(lease) && !says(peer, NODE_HAS_ALL_SEEDS)) return false;
    if (lease->campaign) return state->promised <= lease->campaign && state->term < lease->campaign;
    return !state->vote && !state->term;
}

/* A voter with an incomplete log has acknowledged nothing after the last term that it has followed. This node
 * has all that was committed by then if its log is of a later term, or if it led that one (invariant 7). */
static bool covers_past_of(const struct lease *lease, const struct peer *peer)
{
    const uint64_t term = lease->facts.log.term;
    const uint64_t followed = peer->said.more.followed;
    return says(peer, NODE_IS_TRUSTED) &&
           (term > followed || (term == followed && bit_of(term) == bit_of(lease->origin)));
}

enum outcome { LOSES, WINS, WINS_AFTER_LOSS };

static enum outcome outcome_of_founding(const struct lease *lease, uint64_t peers)
{
    const struct lease_facts *facts = &lease->facts;
    const uint64_t nodes = peers | bit_of(lease->origin);
    if (!facts->wants_home || !has_all_seeds(lease) ||
        !is_everybody(lease, nodes, facts->members & ~facts->forgotten))
        return LOSES;
    FOR_EACH_NODE(node, peers) {
        if (lease->peers[node].said.more.remembers) return WINS_AFTER_LOSS;
    }
    return facts->log.term || lease->status.record.group ? WINS_AFTER_LOSS : WINS;
}

/* Whether nodes that are forgotten or not `whole` can have committed an entry by themselves: as a majority of
 * the voters, or of the voters and one more, which was added by an entry that is lost too. */
static bool may_have_lost_entries(const struct lease_facts *facts, uint64_t whole)
{
    const uint64_t voters = facts->log.voters;
    const uint64_t unsure = ((voters | facts->members) & ~whole) | facts->forgotten;
    return is_majority(unsure, voters | lowest_of(unsure & ~voters));
}

/* With the votes of `peers` and its own. */
static enum outcome outcome_with(const struct lease *lease, uint64_t peers)
{
    const struct home_mark *log = &lease->facts.log;
    const uint64_t self = bit_of(lease->origin);
    uint64_t whole = lease->status.may_vote ? self : 0;
    uint64_t covered = 0;
    if (is_founding(lease)) return outcome_of_founding(lease, peers);
    if (log->group != lease->status.group) return LOSES;
    FOR_EACH_NODE(node, peers) {
        if (says(&lease->peers[node], NODE_MAY_VOTE)) whole |= bit_of(node);
        if (covers_past_of(lease, &lease->peers[node])) covered |= bit_of(node);
    }
    if (lease->status.may_vote && is_majority(whole | covered, log->voters)) return WINS;
    if (!is_everybody(lease, peers | self, log->voters)) return LOSES;
    return may_have_lost_entries(&lease->facts, whole) ? WINS_AFTER_LOSS : WINS;
}

/* Among equal logs, the node with the highest rank campaigns first. */
static uint64_t rank_of(const struct lease *lease, uint64_t node, bool is_witness, uint64_t successors)
{
    bool is_successor = successors & bit_of(node);
    bool is_voter = lease->facts.log.voters & ~lease->facts.forgotten & bit_of(node);
    const uint64_t merit = 4U * is_successor + 2U * is_voter + !is_witness + 1;
    return ((merit << 32) - priority_of(lease, node)) * ORIGIN_NODES - node;
}

static bool hears_better_candidate(const struct lease *lease)
{
    uint64_t successors = bit_of(lease->successor);
    FOR_EACH_NODE(node, lease->heard) successors |= bit_of(lease->peers[node].said.state.successor);
    uint64_t own = rank_of(lease, lease->origin % ORIGIN_NODES, lease->facts.is_witness, successors);
    if (lease->facts.health != LEASE_SOUND) own = 0;
    FOR_EACH_NODE(node, lease->heard) {
        const struct peer *peer = &lease->peers[node];
        if (says(peer, NODE_IS_STOPPING) || (lease->status.may_vote && !says(peer, NODE_MAY_VOTE))) continue;
        if (is_founding(lease) && !says(peer, NODE_WANTS_HOME)) continue;
        /* A successor has the whole log, but followers report new entries only to the home. */
        if (successors == bit_of(node)) return true;
        int lead = lead_of(lease, peer);
        if (lead ? lead > 0 : rank_of(lease, node, says(peer, NODE_IS_WITNESS), successors) > own)
            return true;
    }
    return false;
}

/* A node that cannot write campaigns only if its vote is needed, since its log may then be the best. */
static bool is_fit(const struct lease *lease)
{
    if (lease->facts.is_stopping || lease->facts.health == LEASE_STALLED) return false;
    if (lease->facts.health == LEASE_SOUND) return true;
    uint64_t others = 0;
    uint64_t fit = 0;
    FOR_EACH_NODE(node, lease->heard) {
        if (says(&lease->peers[node], NODE_MAY_VOTE)) others |= bit_of(node);
        if (!says(&lease->peers[node], NODE_IS_STOPPING)) fit |= bit_of(node);
    }
    return !(others & fit) || !is_majority(others, lease->facts.log.voters);
}

static bool can_win(const struct lease *lease)
{
    if (!is_free(lease) || lease->now_us < lease->vote_ends_us || lease->status.wants_detach ||
        !is_fit(lease))
        return false;
    uint64_t willing = 0;
    FOR_EACH_NODE(node, lease->heard) {
        if (would_vote(lease, &lease->peers[node])) willing |= bit_of(node);
    }
    return outcome_with(lease, willing) != LOSES;
}

/* A candidate promises nothing before it wins, so after a failure it can follow the old home at once. */
static void become_candidate(struct lease *lease)
{
    CHECK(lease->could_win && is_free(lease)); /* invariants 6 and 3 */
    uint64_t round = (lease->highest_term >> TERM_ORIGIN_BITS) + 1;
    lease->campaign = lease->highest_term = round << TERM_ORIGIN_BITS | (lease->origin & TERM_ORIGIN_MASK);
    DCHECK(lease->campaign > lease->promised && lease->campaign > lease->facts.log.term);
    lease->status.role = LEASE_CANDIDATE;
    lease->role_ends_us = lease->now_us + CAMPAIGN_US;
}

/* Invariant 2, counted from the other side: the voters that could have an entry which this node lacks are too
 * few to have committed it. */
static bool has_all_committed(const struct lease *lease, uint64_t votes)
{
    uint64_t unsure = lease->status.may_vote ? ~bit_of(lease->origin) : UINT64_MAX;
    FOR_EACH_NODE(node, votes) {
        const struct peer *peer = &lease->peers[node];
        if (lead_of(lease, peer) <= 0 && (says(peer, NODE_MAY_VOTE) || covers_past_of(lease, peer)))
            unsure &= ~bit_of(node);
    }
    return !is_majority(unsure, lease->facts.log.voters);
}

static void count_votes(struct lease *lease)
{
    uint64_t votes = 0;
    FOR_EACH_NODE(node, lease->heard) {
        const struct peer *peer = &lease->peers[node];
        if (peer->said.state.vote == lease->campaign && would_vote(lease, peer)) votes |= bit_of(node);
    }
    const enum outcome outcome = outcome_with(lease, votes);
    DCHECK(outcome != WINS || is_founding(lease) || has_all_committed(lease, votes));
    if (outcome != LOSES) lease_become_home(lease, outcome == WINS_AFTER_LOSS);
}

void lease_elect(struct lease *lease)
{
    if (is_free(lease)) vote(lease);
    if (lease->campaign && (lease->now_us >= lease->role_ends_us || !can_win(lease))) {
        lease_become_follower(lease);
        lease->could_win = false;
    }
    if (!lease->campaign) {
        bool could_win = can_win(lease);
        if (could_win && !lease->could_win) lease->defers_until_us = lease->now_us + DEFER_US;
        lease->could_win = could_win;
        if (!could_win || (lease->now_us < lease->defers_until_us && hears_better_candidate(lease))) return;
        /* Winning would undo its own handover. A successor that is only slow gets a whole campaign. */
        if (lease->successor && lease->known & bit_of(lease->successor)) return;
        become_candidate(lease);
    }
    count_votes(lease);
}
