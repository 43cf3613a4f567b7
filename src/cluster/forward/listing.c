/* KEYS, SCAN, DBSIZE and RANDOMKEY on a node that is not the home, if there may be ordinary keys too.
 *
 * They read this node's replica of the home keys. First it asks the home what that has committed, and waits
 * until it has applied so much. Without a home it lists what it has, so that ordinary keys stay listable. But
 * that fails if it has no copy, or is a former home and cannot tell that its keys are all committed.
 *
 * Tests: test/blackbox/home/home_listing_test.py. */
#include "cluster/forward/internal.h"

bool listing_hides_home(const struct forward_shard *own)
{
    const struct home_shared *home = &own->cluster->home;
    if (LIKELY(!own->home_keys) || own->home == own->self || forward_can_ask(own, own->home)) return false;
    if (atomic_load(&own->cluster->wholeness.has_no_home_keys)) return true;
    const uint64_t term = atomic_load(&home->applied_term);
    if (home_of_term(term) != own->self || atomic_load(&home->voters) == forward_bit(own->self)) return false;
    /* After a restart, it does not know what it had committed. */
    return atomic_load(&home->commit_term) != term ||
           atomic_load(&home->committed) < atomic_load(&home->index);
}

/* An entry of an earlier term may have the same index, and never have been committed. */
bool listing_has_applied(const struct home_shared *home, struct watermark commit)
{
    return atomic_load(&home->applied_term) >= commit.term && atomic_load(&home->applied) >= commit.index;
}

bool listing_find_commit(struct forward_shard *own, struct forward_client *client)
{
    if (client->listed_commit.term) return true;
    if (own->home == own->self) {
        client->listed_commit = home_newest_commit(own->shard);
        return client->listed_commit.term != 0;
    }
    if (!client->listing.number) client->listing = syncs_begin(own);
    if (!syncs_has_answered(own, own->home, client->listing)) return false;
    client->listed_commit = own->syncs[own->home].commit;
    client->listing = (struct forward_round){.began_us = shard_monotonic_us(own->shard)};
    return client->listed_commit.term != 0; /* otherwise this node is about to learn of another home */
}

enum listing_state listing_prepare(struct forward_shard *own, struct forward_client *client)
{
    if (!forward_can_ask(own, own->home)) return LISTING_MAY_RUN;
    if (!listing_find_commit(own, client)) return LISTING_WAITS;
    if (listing_has_applied(&own->cluster->home, client->listed_commit)) return LISTING_MAY_RUN;
    const bool gives_up = shard_monotonic_us(own->shard) >
                          client->listing.began_us + wait_kinds[SESSION_WAITS_CATCH_UP].limit_us;
    return gives_up ? LISTING_IS_BEHIND : LISTING_WAITS;
}
