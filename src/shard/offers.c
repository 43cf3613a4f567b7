/* See offers.h. */
#include "shard/offers.h"

#include "session/relay.h"
#include "shard/internal.h"

struct offer_queue *offers_find_queue(struct offer_walk *walk, const struct waiter *waiter)
{
    const struct slice group = waiter->wants.group ? waiter->argv[waiter->wants.group] : SLICE("");
    for (unsigned i = 0; i < walk->count; i++)
        if (slice_equal(walk->queues[i].group, group)) return &walk->queues[i];
    struct offer_queue *queue = &walk->queues[walk->count];
    *queue = (struct offer_queue){.group = group};
    return queue;
}

/* The name of a kept queue has to outlive the walk. It does, because its waiter cannot leave this key's
 * partition meanwhile. A waiter that is served may be freed at once. */
static void keep_queue(struct offer_walk *walk, const struct offer_queue *queue)
{
    if (queue == &walk->queues[walk->count] && walk->count < OFFERS_GROUPS) walk->count++;
}

static void make_offer(struct shard *shard, struct waiter *waiter)
{
    DCHECK(waiter->offer.is_silent && waiter->offer.state == OFFER_NONE);
    waiter->offer.state = OFFER_MADE;
    if (waiter->offer.shard == shard->index) {
        waiter->session->relay->calls->offer(waiter->session);
        return;
    }
    atomic_fetch_add_explicit(&waiter->references, 1, memory_order_relaxed);
    mail_post(shard, waiter->offer.shard, LETTER_OFFERED, &waiter->offer.letter);
}

static bool is_late(const struct waiter_offer *offer)
{
    if (!offer->is_silent || offer->state == OFFER_ACCEPTED) return false;
    return offer->state == OFFER_LAPSED || atomic_load(offer->is_silent);
}

void offers_pass(struct shard *shard, struct offer_walk *walk, struct waiter *waiter, uint64_t stock)
{
    struct offer_queue *queue = offers_find_queue(walk, waiter);
    const bool needs_offer = waiter->offer.is_silent && waiter->offer.state == OFFER_NONE;
    const bool has_no_claim = is_late(&waiter->offer);
    DCHECK(!offers_allow_pop(queue, waiter));
    if (queue->ahead + (has_no_claim ? queue->late : 0) >= stock) return; /* O3 */
    if (needs_offer) make_offer(shard, waiter);
    queue->late += has_no_claim;
    queue->ahead += !has_no_claim;
    keep_queue(walk, queue);
}

bool offers_review(struct shard *shard, struct waiter *waiter)
{
    struct waiter_offer *offer = &waiter->offer;
    DCHECK(!offer->has_next || offer->state != OFFER_NONE);
    if (offer->state == OFFER_NONE) return false;
    if (offer->has_next) offer->state = offer->next;
    offer->has_next = false;
    for (const struct follow_place *place = waiter->places; place < waiter->places + waiter->wants.count;
         place++) {
        if (!place->key) continue;
        struct key key;
        key.name = follow_name(place->key, &key.hash, &key.db);
        follow_wake(keyspace_at(shard->node->partitions, place->partition_index)->follows, &shard->env.ready,
                    key.name, key.hash, key.db);
    }
    return true;
}
