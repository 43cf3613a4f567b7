/* What the shards, INFO and the health routes see of the lease. See home.h. */
#include "cluster/home/internal.h"

#define QUIET_TICKS (LEASE_US / 2000 / MEMBERSHIP_TICK_MS) /* half a lease */

/* E3. After each step of the lease, since a later one may end the term. */
void home_publish_commit(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    const struct home_thread *own = t->home;
    const struct lease_status *status = own->status;
    const uint64_t term = atomic_load(&home->leading_term);
    if (!term) return;
    const bool leads = home_is_leading(status) && status->term == term;
    const uint64_t committed = leads ? status->committed : 0;
    DCHECK(committed <= own->ring.newest.index && atomic_load(&home->commit_term) == term);
    DCHECK(!committed || own->ring.newest.term == term);    /* only by an entry of its own term */
    int64_t until_us = leads ? status->serves_until_us : 0; /* stepping down releases the followers */
    if (own->writer == WRITER_CLOSED_IN_TIME) until_us = INT64_MAX;
    if (leads && committed <= atomic_load(&home->committed) &&
        until_us == atomic_load(&home->serves_until_us))
        return;
    if (committed > atomic_load(&home->committed)) atomic_store(&home->committed, committed);
    atomic_store(&home->serves_until_us, until_us);
    if (!leads) atomic_store(&home->leading_term, 0);
    atomic_fetch_add(&home->commit_round, 1);
}

static void report_loss(struct cluster_thread *t)
{
    atomic_fetch_add(&t->shared->home.losses, 1);
    atomic_store(&t->shared->home.loss_us, t->now_us);
    cluster_say(
        t, CONFIG_LOG_WARNING,
        "A majority of the voters has lost state or is gone, so acknowledged writes to home keys may be "
        "lost. This node goes on from the newest home keys that any member has");
}

/* Commands that wait for a home which hangs would wait until it runs again, or its link times out. */
static void note_new_home(struct cluster_thread *t, uint64_t term)
{
    struct home_thread *own = t->home;
    const unsigned old = home_of_term(own->last_home_term);
    struct cluster_link *link = old && old != t->shared->node ? link_find(t, home_link_to(t, old)) : NULL;
    if (link &&
        ((link->quiet_ticks > QUIET_TICKS && !link->is_paused) || own->status->stalled & node_id_bit(old)))
        link_fail(link, CAUSE_TIMEOUT);
    if (old && old != home_of_term(term)) transit_give_up(t, old);
    if (own->status->may_lack_entries) report_loss(t);
    if (old) atomic_fetch_add(&t->shared->home.changes, 1);
    own->last_home_term = term;
    if (home_of_term(term) == t->shared->node)
        cluster_notify(t, 0, CONFIG_LOG_NOTICE, "This node is the home");
    else
        cluster_notify(t, 0, CONFIG_LOG_NOTICE, "Node %u is the home", home_of_term(term));
}

static bool is_last_copy(const struct home_thread *own)
{
    if (!home_leads(own, own->status->term)) return false;
    for (uint64_t left = own->streaming; left; left &= left - 1) {
        const struct lease_peer *peer = &own->status->peers[__builtin_ctzll(left)];
        if (peer->may_vote && peer->log.term == own->status->term && peer->held >= own->status->committed)
            return false;
    }
    return own->streaming != 0;
}

static void publish_route(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    const struct home_thread *own = t->home;
    const struct lease_status *status = own->status;
    const uint64_t term = status->serving_term;
    const bool has_not_left = home_of_term(term ? term : own->last_home_term) == t->shared->node;
    const bool is_congested =
        home_is_leading(status) && home_ring_bytes_after(&own->ring, status->committed) > HOME_WINDOW_BYTES;
    const bool delays_stop = (home_is_leading(status) || has_not_left) &&
                             t->status->linked & (own->ring.newest.voters | own->streaming);
    /* A node without a log takes the members for the voters, once it can tell who they are. */
    const uint64_t members = status->term || t->status->has_all_seeds ? t->status->nodes : 0;
    const uint64_t voters = own->ring.newest.voters ? own->ring.newest.voters : members;
    /* Followers do not hear from each other for as long as they have a home. */
    const uint64_t heard = (status->term ? t->status->linked : status->heard) | node_id_bit(t->shared->node);
    const bool hears_majority = 2 * __builtin_popcountll(heard & voters) > __builtin_popcountll(voters);
    if (hears_majority != atomic_load(&home->hears_majority))
        atomic_store(&home->hears_majority, hears_majority);
    if (is_congested != atomic_load(&home->is_congested)) atomic_store(&home->is_congested, is_congested);
    if (delays_stop != atomic_load(&home->delays_stop)) atomic_store(&home->delays_stop, delays_stop);
    const bool is_last = atomic_load(&home->is_stopping) && is_last_copy(own);
    if (is_last != atomic_load(&home->is_last_copy)) atomic_store(&home->is_last_copy, is_last);
    if (term == atomic_load(&home->serving_term)) return;
    atomic_store(&home->serving_term, term);
    if (term && term != own->last_home_term) note_new_home(t, term);
    if (!t->stop_us) t->host.wake_shards(t->host.context, UINT64_MAX);
}

/* Also finds the index that all members have. */
void home_publish_followers(struct cluster_thread *t, uint64_t stored)
{
    struct home_shared *home = &t->shared->home;
    struct home_thread *own = t->home;
    bool is_news = false;
    own->everywhere = own->ring.newest.term == own->status->term ? stored : 0;
    for (uint64_t left = t->status->nodes & ~node_id_bit(t->shared->node); left; left &= left - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(left);
        const struct lease_peer *peer = &own->status->peers[node];
        const bool is_in_term = peer->log.term == own->status->term;
        const uint64_t index = is_in_term ? peer->log.index : 0;
        if (!is_in_term || peer->stored < own->everywhere) own->everywhere = is_in_term ? peer->stored : 0;
        if (index == atomic_load_explicit(&home->indexes[node], memory_order_relaxed)) continue;
        atomic_store(&home->indexes[node], index); /* before it looks who is in WAIT */
        is_news = true;
    }
    if (is_news && !t->stop_us && atomic_load(&t->shared->ack_waiters))
        t->host.wake_shards(t->host.context, atomic_exchange(&t->shared->ack_waiters, 0));
}

/* A node that syncs each entry would not vote after a crash before its WAL has reached the floor. */
static bool may_vote(const struct home_thread *own)
{
    return own->status->may_vote &&
           !(own->disk.claim.is_whole && home_mark_is_before(&own->disk.held, &own->disk.claim.floor));
}

void home_publish_status(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    const struct home_thread *own = t->home;
    const bool is_used = own->ring.newest.term || own->status->term || atomic_load(&home->wants_home);
    atomic_store_explicit(&home->voters, own->ring.newest.voters, memory_order_relaxed);
    atomic_store_explicit(&home->index, own->ring.newest.index, memory_order_relaxed);
    atomic_store_explicit(&home->ring_bytes, home_ring_bytes_after(&own->ring, 0) + own->stage.memory_bytes,
                          memory_order_relaxed);
    atomic_store_explicit(&home->may_vote, may_vote(own), memory_order_relaxed);
    atomic_store_explicit(&home->is_used, is_used, memory_order_relaxed);
    atomic_store_explicit(&home->is_unheard, own->status->is_unheard && own->status->role == LEASE_FOLLOWER,
                          memory_order_relaxed);
    atomic_store(&home->announced, own->ring.announced);
    atomic_store_explicit(&home->last_message, own->ring.last_message, memory_order_relaxed);
    publish_route(t);
    wholeness_step_home_keys(t);
}
