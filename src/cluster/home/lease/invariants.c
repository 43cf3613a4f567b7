/* What holds after every step of the lease. The numbers are those of the invariants in lease.h. */
#include "cluster/home/lease/internal.h"

static void check_home(const struct lease *lease)
{
    const struct lease_status *status = &lease->status;
    const struct home_mark *log = &lease->facts.log;
    CHECK(status->term && bit_of(status->term) == bit_of(lease->origin));
    /* 1: it serves only with a lease, which ends before the grants that it rests on. */
    CHECK(!status->serves_until_us || status->serves_until_us > lease->now_us);
    DCHECK(status->serves_until_us <= lease->now_us + SERVE_US);
    CHECK(!status->serving_term || (status->serving_term == status->term && status->serves_until_us));
    /* 2: entries of earlier terms count as committed only with one of its own. */
    CHECK(!status->serving_term || status->committed);
    if (log->term != status->term || log->group != status->group) return;
    DCHECK(count_of(status->voters ^ log->voters) <= 1); /* 5 */
    DCHECK(status->committed <= log->index);             /* 7 */
}

static void check_candidate(const struct lease *lease)
{
    CHECK(is_free(lease));                      /* 3 */
    CHECK(lease->now_us < lease->role_ends_us); /* 4 */
    CHECK(lease->role_ends_us <= lease->now_us + CAMPAIGN_US);
    DCHECK(lease->state.vote == 0); /* 3: it supports no rival */
}

static void check_follower(const struct lease *lease)
{
    /* 1: its home may count on a grant, so it must not be free to vote. */
    CHECK(!lease->status.term || lease->now_us < lease->bound_until_us);
    DCHECK(!lease->state.vote || lease->vote_ends_us <= lease->now_us + CAMPAIGN_US); /* 4 */
}

void lease_check_invariants(const struct lease *lease)
{
    const struct lease_status *status = &lease->status;
    CHECK((status->role == LEASE_CANDIDATE) == (lease->campaign != 0));
    CHECK(status->wants_writer == (status->role == LEASE_HOME));
    CHECK(lease->facts.held <= lease->facts.log.index);
    /* 3 */
    CHECK(!status->term || status->term == lease->promised);
    CHECK(status->term <= lease->followed);
    if (role_leads(status->role)) {
        check_home(lease);
        return;
    }
    CHECK(!status->serves_until_us && !status->committed);
    if (lease->campaign)
        check_candidate(lease);
    else
        check_follower(lease);
}
