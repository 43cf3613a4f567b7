/* Finds out that the home has its lease, but cannot commit: too many voters are down, hang or have a failed
 * disk. A voter that is only slow, takes a copy or applies a large entry is waited for.
 *
 * Meanwhile `stuck_index` of the store is set, and the home
 *  - closes the clients whose replies show a later entry. An error would be wrong, as that entry may yet be
 *    committed (shard/service.c);
 *  - runs only reads that show no later entry (forward/home_routes.c, shard/home_access.c);
 *  - removes no expired keys.
 * E3 does not depend on any of this, so a wrong verdict costs only availability.
 *
 * Tests: test/blackbox/home/home_faults_test.py. */
#include "cluster/home/internal.h"

#include "base/mutant.h"

/* A failed follower may still acknowledge entries, as from memory or with another shard. */
#define PATIENCE_US LEASE_US

static bool has_able_majority(const struct cluster_thread *t)
{
    const struct lease_status *status = t->home->status;
    const uint64_t voters = t->home->ring.newest.voters;
    uint64_t able = node_id_bit(t->shared->node);
    for (uint64_t left = voters & t->status->linked & ~able; left; left &= left - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(left);
        const struct lease_peer *peer = &status->peers[node];
        const bool has_next =
            peer->may_vote && peer->log.term == status->term && peer->held > status->committed;
        if (has_next || !condition_has_failed(t, node)) able |= node_id_bit(node);
    }
    return 2 * __builtin_popcountll(able & voters) > __builtin_popcountll(voters);
}

static bool is_stuck(struct cluster_thread *t, const struct lease_facts *facts)
{
    struct home_commits *commits = &t->home->commits;
    const uint64_t committed = t->home->status->committed;
    const bool has_pending = committed && committed < facts->log.index;
    if (!has_pending || committed != commits->index) *commits = (struct home_commits){committed, t->now_us};
    if (MUTANT(home_awaits_failed_disks)) return false;
    if (!has_pending) return false;
    /* The home commits nothing that it does not hold itself. */
    if (facts->held <= committed && atomic_load(&t->shared->vitals.has_failed_wal)) return true;
    return t->now_us >= commits->since_us + PATIENCE_US && !has_able_majority(t);
}

void commits_step(struct cluster_thread *t, const struct lease_facts *facts)
{
    struct home_shared *home = &t->shared->home;
    const struct lease_status *status = t->home->status;
    const uint64_t stuck_index = is_stuck(t, facts) ? status->committed : 0;
    DCHECK(!stuck_index || home_leads(t->home, status->term));
    if (stuck_index != atomic_load(&home->store->stuck_index)) {
        atomic_store(&home->store->stuck_index, stuck_index);
        atomic_fetch_add(&home->commit_round, 1);
    }
    const unsigned node = home_of_term(status->serving_term);
    const bool cannot_commit = node && condition_has_flag(t, node, CONDITION_CANNOT_COMMIT);
    if (cannot_commit != atomic_load(&home->cannot_commit)) atomic_store(&home->cannot_commit, cannot_commit);
}
