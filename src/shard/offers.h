/* Offers: how the blocked pop of another node's client is served. That node may be gone, and an element that
 * is popped for it would be lost. So it is first offered one, and the pop runs when the node has accepted.
 *
 *              its turn comes             no answer in time
 *     NONE ──────────────────▶ MADE ───────────────────────▶ LAPSED
 *      ▲                         │ answer                      │ answer
 *      └──── not served soon ─ ACCEPTED ◀──────────────────────┘
 *
 * The waiter keeps its place throughout. wait.c makes offers as it walks a key's waiters, and the service
 * that forwards reports all other transitions (wait_set_offer).
 *
 * Invariants
 *  O1 A waiter that needs offers takes something only in ACCEPTED.
 *  O2 No waiter takes an element before one that is ahead of it, unless that one's offer is *late*: it has
 *     lapsed, or its node is silent. Other commands wait as well (reservations.h).
 *  O3 A key gets no new offer beyond its elements and the pushes that wait for it,
 *     apart from those that replace late ones.
 *  O4 When an offer changes its state or ends, or a waiter leaves a reserved key, the waiters at its keys are
 *     walked again.
 *
 * Private to wait.c. Tests: test/blackbox/home/home_offers_test.py. */
#ifndef WEFT_SHARD_OFFERS_H
#define WEFT_SHARD_OFFERS_H

#include "shard/reservations.h"

#define OFFERS_AHEAD_MAX 64 /* each answer begins a walk, so this bounds its cost */
#define OFFERS_GROUPS                                                                                        \
    16 /* of one stream that a walk tells apart; further ones get an offer for each waiter */

/* The waiters that a walk has passed, and that compete for the same elements. */
struct offer_queue {
    struct slice group; /* a consumer group, or empty */
    uint64_t ahead;     /* for which an element is kept */
    uint64_t late;      /* for which none is */
};

/* What the walks of one operation share. Only the first two members need to be zero at first. */
struct offer_operation {
    struct reservation *ended; /* a list, by `next_ended` */
    unsigned kept_count;
    struct reservation *kept[RESERVATION_ORDER_MAX]; /* some may have ended since */
};

struct offer_walk {
    struct offer_operation *operation;
    struct followed *key;
    const struct bitmap256 *held;
    struct reservation *reservation; /* the key's, which has none during its own walk; or NULL */
    bool keeps_element, keeps_stream, has_woken_followers;
    unsigned count;
    struct offer_queue queues[OFFERS_GROUPS + 1];
};

void offers_begin_walk(struct shard *shard, struct offer_operation *operation, struct offer_walk *walk,
                       struct followed *key, const struct bitmap256 *held);
void offers_end_walk(struct shard *shard, struct offer_walk *walk);

/* These four are for a waiter that the caller has claimed. */
/* Was another of its keys reserved before the one of this walk? If not it may pop from any, as in Redis. */
bool offers_reserve_other_key(const struct offer_walk *walk, const struct waiter *waiter);
void offers_make(struct shard *shard, struct waiter *waiter); /* if it needs one, and has none */
struct offer_queue *offers_find_queue(struct offer_walk *walk, const struct waiter *waiter);
/* It cannot be served yet, and there are elements for `stock` waiters. Makes an offer if its turn has
 * come. */
void offers_pass(struct shard *shard, struct offer_walk *walk, struct waiter *waiter, uint64_t stock);

static inline bool offers_allow_pop(const struct offer_walk *walk, const struct offer_queue *queue,
                                    const struct waiter *waiter)
{
    if (walk->reservation && walk->reservation->leader_count) return false; /* R3 */
    return !queue->ahead && (!waiter->offer.is_silent || waiter->offer.state == OFFER_ACCEPTED);
}

/* With the partitions of all its places held: takes over `offer.next`. True: its keys are ready now (O4). */
bool offers_review(struct shard *shard, struct waiter *waiter);

#endif
