/* Passes the keyspace events of committed entries to shard 0, on the home and on its followers alike. So no
 * subscriber hears of a change that a failover undoes. See home.h. */
#include "cluster/home/internal.h"

#define LETTER_BYTES (64U << 10) /* the last entry's events may go beyond */

bool events_pair_commits(const struct cluster_thread *t, unsigned home, unsigned follower)
{
    const uint64_t voters = t->home->ring.newest.voters;
    if (acks_wait_for_sync(t)) return false;
    return __builtin_popcountll(voters & (node_id_bit(home) | node_id_bit(follower))) * 2 >
           __builtin_popcountll(voters);
}

/* As far as this node can tell. */
static uint64_t committed_index(const struct cluster_thread *t)
{
    const struct home_thread *own = t->home;
    const struct lease_status *status = own->status;
    const struct home_mark *newest = &own->ring.newest;
    if (home_leads(own, status->term)) return status->committed;
    if (newest->term != status->term) return 0;
    const bool has_majority =
        status->may_vote && events_pair_commits(t, home_of_term(newest->term), t->shared->node);
    return has_majority || own->source.committed > newest->index ? newest->index : own->source.committed;
}

/* Without memory for the letter, all subscribers are closed instead of only those of keyspace events. */
static void post(struct cluster_thread *t, struct slice events)
{
    struct home_letter *letter = home_letter_create(HOME_EVENTS, events, SLICE(""));
    if (letter)
        home_post(t, letter);
    else if (t->host.close_subscribers(t->host.context))
        atomic_fetch_add(&t->shared->message_losses, 1);
}

void events_lose(struct cluster_thread *t)
{
    if (atomic_load(&t->shared->home.wants_events)) post(t, HOME_EVENTS_LOST);
}

static void post_some(struct cluster_thread *t, uint64_t last_index)
{
    struct home_thread *own = t->home;
    struct buffer events = {0};
    for (size_t bytes = 0; own->ring.announced < last_index && bytes < LETTER_BYTES;) {
        const struct slice more = home_letter_events(home_ring_at(&own->ring, ++own->ring.announced));
        if (own->ring.announced <= own->ring.loaded) continue; /* it is older than any subscriber here */
        buffer_append(&events, more.ptr, more.len);
        bytes += more.len;
    }
    if (events.failed)
        events_lose(t);
    else if (buffer_len(&events))
        post(t, buffer_contents(&events));
    buffer_free(&events);
}

void events_step(struct cluster_thread *t)
{
    const struct home_shared *home = &t->shared->home;
    struct home_ring *ring = &t->home->ring;
    const uint64_t committed = committed_index(t);
    if (ring->announced < ring->base.index) { /* the ring's bound has taken them */
        if (ring->base.index > ring->loaded) events_lose(t);
        ring->announced = ring->base.index;
    }
    if (ring->announced < committed && !atomic_load(&home->wants_events)) ring->announced = committed;
    while (ring->announced < committed && outbox_has_room(t)) post_some(t, committed);
}
