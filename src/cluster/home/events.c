/* Passes the keyspace events and messages of committed entries to shard 0, on the home and on its followers
 * alike. So no subscriber hears of an operation that a failover undoes (E6). See home.h. */
#include "cluster/home/internal.h"

#define LETTER_BYTES (64U << 10) /* the last entry's events may go beyond */

bool events_pair_commits(const struct cluster_thread *t, unsigned home, unsigned follower)
{
    const uint64_t voters = t->home->ring.newest.voters;
    if (acks_wait_for_sync(t)) return false;
    return __builtin_popcountll(voters & (node_id_bit(home) | node_id_bit(follower))) * 2 >
           __builtin_popcountll(voters);
}

uint64_t home_committed_index(const struct cluster_thread *t)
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

/* Without memory for the letter, all subscribers are closed instead. */
static void post(struct cluster_thread *t, struct slice events)
{
    struct home_letter *letter = home_letter_create(HOME_EVENTS, events, SLICE(""));
    if (!letter) {
        if (t->host.close_subscribers(t->host.context)) atomic_fetch_add(&t->shared->message_losses, 1);
        return;
    }
    letter->mark.index = t->home->ring.announced;
    atomic_fetch_add(&t->shared->home.event_letters, 1);
    home_post(t, letter);
}

void events_lose(struct cluster_thread *t, bool has_messages)
{
    if (has_messages)
        post(t, HOME_MESSAGES_LOST);
    else if (atomic_load(&t->shared->home.wants_events))
        post(t, HOME_EVENTS_LOST);
}

/* Under causal order, a message must not overtake the writes to ordinary keys that came before it. */
static bool awaits_causes(const struct cluster_thread *t, const struct home_letter *entry)
{
    struct reader reader = reader_of(home_letter_events(entry));
    struct home_event first;
    if (LIKELY(!t->shared->is_causal) || !home_letter_has_messages(entry)) return false;
    return home_event_read(&reader, &first) && first.text.len &&
           t->host.awaits_token(t->host.context, first.text);
}

/* Those that concern this node's subscribers. */
static struct slice events_of(const struct cluster_thread *t, const struct home_letter *entry)
{
    const struct home_ring *ring = &t->home->ring;
    if (entry->mark.index <= ring->loaded) return SLICE(""); /* it is older than any subscriber here */
    if (home_letter_has_messages(entry))
        return entry->mark.index <= ring->history ? HOME_MESSAGES_LOST : home_letter_events(entry);
    return atomic_load(&t->shared->home.wants_events) ? home_letter_events(entry) : SLICE("");
}

/* False: the next entry has to wait. */
static bool post_some(struct cluster_thread *t, uint64_t last_index)
{
    struct home_ring *ring = &t->home->ring;
    struct buffer events = {0};
    bool waits = false;
    bool has_messages = false;
    for (size_t bytes = 0; ring->announced < last_index && bytes < LETTER_BYTES; ring->announced++) {
        const struct home_letter *entry = home_ring_at(ring, ring->announced + 1);
        const struct slice more = events_of(t, entry);
        waits = awaits_causes(t, entry);
        if (waits) break;
        has_messages |= more.len && home_letter_has_messages(entry);
        buffer_append(&events, more.ptr, more.len);
        bytes += more.len;
    }
    if (events.failed)
        events_lose(t, has_messages);
    else if (buffer_len(&events))
        post(t, buffer_contents(&events));
    buffer_free(&events);
    return !waits;
}

void events_step(struct cluster_thread *t)
{
    struct home_ring *ring = &t->home->ring;
    const uint64_t committed = home_committed_index(t);
    const bool has_messages = ring->last_message > ring->announced && ring->last_message > ring->loaded;
    DCHECK(committed <= ring->newest.index);  /* E6 */
    if (ring->announced < ring->base.index) { /* the ring's bound has taken them */
        if (ring->base.index > ring->loaded) events_lose(t, has_messages);
        ring->announced = ring->base.index;
    }
    if (ring->announced < committed && !has_messages && !atomic_load(&t->shared->home.wants_events))
        ring->announced = committed;
    if (has_messages && fences_hold_log(t)) return;
    for (bool goes_on = true; goes_on && ring->announced < committed && outbox_has_room(t);)
        goes_on = post_some(t, committed);
}
