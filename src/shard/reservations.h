/* Reservations: the keys that commands must not use, because a blocked client's pop is due but waits for an
 * offer (offers.h). offer_waits.c makes those commands wait.
 *
 * A reservation belongs to the key that has the elements. It also covers the other keys of the clients that
 * are due, and the targets of their moves. The shard that makes it does not hold the locks of all these, so
 * the node counts reservations in a table of atomic *slots*, by the hash of a key's name. A key that merely
 * shares a slot waits too.
 *
 * Invariants
 *  R1 A key has a reservation if its last walk kept an element for a waiter. The first such waiter has an
 *     open offer, or the key follows another (R3). So by O4 it is walked again within the time limit of an
 *     offer.
 *  R2 Reservations end after the last walk of an operation, so a chain of moves has no gap.
 *  R3 One server serves all waiters of a key before those of the next. So a key *follows* the reservations
 *     that its operation has kept before it and that cover it: nothing is popped for its waiters until these
 *     have ended. It is walked after each of their walks, whose shard holds its partition as a target.
 *
 * Private to shard/. Tests: test/blackbox/home/home_fairness_test.py. */
#ifndef WEFT_SHARD_RESERVATIONS_H
#define WEFT_SHARD_RESERVATIONS_H

#include "session/waiter.h"
#include "shard/shard.h"

#define RESERVATION_CHAIN_MAX 32 /* targets that have waiters; with more, it covers all keys */
#define RESERVATION_ORDER_MAX                                                                                \
    16 /* R3 holds for so many reservations of an operation, and followers of each */

enum {
    RESERVATION_KEY_SLOTS = 4096,
    RESERVATION_SLOT_ANY = RESERVATION_KEY_SLOTS, /* counts all reservations */
    RESERVATION_SLOT_URGENT,                      /* counts the shards with an urgent command */
    RESERVATION_SLOTS
};

/* One for the node, from its first reservation on. Any shard may use it. */
struct reservation_table {
    struct reservation_slot {
        _Atomic uint32_t count;
        _Atomic uint32_t version; /* grows when those that wait for the slot should try again */
    } slots[RESERVATION_SLOTS];
    _Atomic uint64_t last_serial;
    _Atomic uint64_t waiting_shards; /* to wake when a version grows; a bit each */
};

/* Names a reservation that may have ended. */
struct reservation_follower {
    uint64_t hash, serial;
    uint16_t partition_index;
    uint8_t db;
};

/* Under the lock of its key. */
struct reservation {
    struct reservation *next_ended;
    struct followed *key;
    uint64_t serial;                            /* the order in which one server would have served the keys */
    uint64_t slots[RESERVATION_KEY_SLOTS / 64]; /* in which it is counted; a bit each */
    uint64_t chain[RESERVATION_CHAIN_MAX];      /* hashes of the targets whose waiters it covers */
    unsigned chain_len;
    uint64_t waiting_pushes; /* an estimate */
    bool covers_all_waiters;
    unsigned leader_count, follower_count; /* R3 */
    struct reservation_follower followers[RESERVATION_ORDER_MAX];
};

struct reservation *reservation_create(struct shard *shard, struct followed *key); /* NULL: no memory */
/* Adds the keys that serving the waiter may use, also through the waiters that its move would wake. */
void reservation_cover(struct shard *shard, struct reservation *reservation, const struct waiter *waiter,
                       const struct bitmap256 *held);

/* R3: if the leader is older and covers the key, that follows it. `own` is the key's reservation, and is
 * created at need. */
void reservation_follow(struct shard *shard, struct reservation *leader, struct followed *key,
                        struct reservation **own);
/* Makes their keys ready. False: the partition of one is not held, and nothing was done. */
bool reservation_wake_followers(struct shard *shard, struct reservation *leader,
                                const struct bitmap256 *held);
void reservation_release_followers(struct shard *shard, struct reservation *leader); /* after waking them */

void reservations_end(struct shard *shard, struct reservation *first); /* a list, by `next_ended` */
void reservations_release_slot(struct shard *shard, unsigned slot);

#endif
