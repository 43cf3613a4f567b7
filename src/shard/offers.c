/* See offers.h. */
#include "shard/offers.h"

#include "session/relay.h"
#include "shard/internal.h"

void offers_begin_walk(struct shard *shard, struct offer_operation *operation, struct offer_walk *walk,
                       struct followed *key, const struct bitmap256 *held)
{
    walk->operation = operation;
    walk->key = key;
    walk->held = held;
    walk->reservation = *follow_reservation(key);
    walk->keeps_element = walk->keeps_stream = false;
    walk->count = 0;
    *follow_reservation(key) = NULL;
    for (unsigned i = 0; i < operation->kept_count; i++)
        if (operation->kept[i]->key) reservation_follow(shard, operation->kept[i], key, &walk->reservation);
    walk->has_woken_followers =
        !walk->reservation || reservation_wake_followers(shard, walk->reservation, held);
}

static bool was_cut_short(const struct offer_walk *walk)
{
    for (unsigned i = 0; i < walk->count; i++)
        if (walk->queues[i].ahead >= OFFERS_AHEAD_MAX) return true;
    return false;
}

/* A stream leads no other key: if it expires, a reader that holds no targets may serve all its waiters. */
void offers_end_walk(struct shard *shard, struct offer_walk *walk)
{
    struct offer_operation *operation = walk->operation;
    struct reservation *reservation = walk->reservation;
    if (LIKELY(!reservation)) return;
    if (!walk->keeps_element && walk->has_woken_followers) {
        reservation_release_followers(shard, reservation);
        reservation->key = NULL;
        reservation->next_ended = operation->ended;
        operation->ended = reservation;
        return;
    }
    *follow_reservation(walk->key) = reservation;
    if (!walk->keeps_stream && operation->kept_count < RESERVATION_ORDER_MAX)
        operation->kept[operation->kept_count++] = reservation;
    if (reservation->covers_all_waiters || !was_cut_short(walk)) return;
    reservation->covers_all_waiters = true; /* no client can block on a reserved key */
    for (const struct follow_place *place = follow_places(walk->key); place; place = place->next)
        reservation_cover(shard, reservation, place->owner, walk->held);
}

bool offers_reserve_other_key(const struct offer_walk *walk, const struct waiter *waiter)
{
    for (const struct follow_place *place = waiter->places; place < waiter->places + waiter->wants.count;
         place++) {
        if (!bitmap_has(walk->held, place->partition_index % PARTITION_COUNT) || !place->key) continue;
        const struct reservation *other = *follow_reservation(place->key);
        if (other && (!walk->reservation || other->serial < walk->reservation->serial)) return true;
    }
    return false;
}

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

void offers_make(struct shard *shard, struct waiter *waiter)
{
    if (!waiter->offer.is_silent || waiter->offer.state != OFFER_NONE) return;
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
    const bool has_no_claim = is_late(&waiter->offer);
    DCHECK(!offers_allow_pop(walk, queue, waiter));
    if (queue->ahead + (has_no_claim ? queue->late : 0) >= stock) return; /* O3 */
    offers_make(shard, waiter);
    queue->late += has_no_claim;
    queue->ahead += !has_no_claim;
    keep_queue(walk, queue);
    if (has_no_claim) return;
    walk->keeps_element = true;
    walk->keeps_stream = waiter->wants.type == ITEM_STREAM;
    if (!walk->reservation) walk->reservation = reservation_create(shard, walk->key);
    if (walk->reservation) reservation_cover(shard, walk->reservation, waiter, walk->held);
}

static bool has_reserved_key(const struct waiter *waiter)
{
    for (const struct follow_place *place = waiter->places; place < waiter->places + waiter->wants.count;
         place++)
        if (place->key && *follow_reservation(place->key)) return true;
    return false;
}

bool offers_review(struct shard *shard, struct waiter *waiter)
{
    struct waiter_offer *offer = &waiter->offer;
    DCHECK(!offer->has_next || offer->state != OFFER_NONE);
    if (offer->state == OFFER_NONE && !has_reserved_key(waiter)) return false;
    if (offer->has_next) offer->state = offer->next;
    offer->has_next = false;
    for (const struct follow_place *place = waiter->places; place < waiter->places + waiter->wants.count;
         place++)
        if (place->key) follow_wake_key(&shard->env.ready, place->key);
    return true;
}
