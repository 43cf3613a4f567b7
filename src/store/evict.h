/* Eviction: which key goes when memory is full.
 *
 * Keys are sampled from all partitions and databases in proportion to how many each holds, and ranked by the
 * policy (store/usage.h). The best candidates wait in a pool, and the best of all is evicted. So a partition
 * or database that holds only hot keys loses none.
 *
 *   evict_pool_begin    once for each key that has to go; says how many samples it wants
 *   evict_pool_pick     names a partition, which the caller locks for ...
 *   evict_pool_sample   ... until there are enough samples
 *   evict_pool_pop      names a candidate, whose partition the caller locks for ...
 *   partition_evict_candidate
 *
 * A candidate is only a hint: it is checked again before it is evicted. A pool belongs to one thread, starts
 * as zeros and owns no memory.
 * Tests: test/unit/store/store_evict_test.c, test/blackbox/memory/eviction_test.py. */
#ifndef WEFT_STORE_EVICT_H
#define WEFT_STORE_EVICT_H

#include "store/keyspace.h"

#define EVICT_POOL_SIZE 16

struct evict_candidate {
    uint64_t rank; /* the highest goes first */
    uint64_t hash;
    slab_handle item;
    uint16_t partition; /* its index */
};

struct evict_pool {
    struct evict_candidate candidates[EVICT_POOL_SIZE]; /* in ascending order of rank */
    unsigned count;
    int policy;             /* that the ranks and counts are for */
    int64_t began_ms;       /* no rank is older */
    uint64_t recount_after; /* evictions */
    int64_t no_hidden_ms;   /* uptime at which no partition had kept hidden keys (store/hidden.h) */
    /* Keys that the policy may evict, in each partition and all before it. */
    uint64_t keys_up_to[KEYSPACE_PARTITIONS_MAX];
};

/* Locks no partition. 0: there seems to be no key that the policy may evict. */
unsigned evict_pool_begin(struct evict_pool *pool, struct partition *const *partitions,
                          struct store_env *env);
uint16_t evict_pool_pick(const struct evict_pool *pool, struct prng *prng); /* a partition's index */
/* Returns how many keys were sampled, at most `wanted`. */
unsigned evict_pool_sample(struct evict_pool *pool, struct partition *partition, unsigned wanted);
bool evict_pool_pop(struct evict_pool *pool, struct evict_candidate *candidate);
/* False: the key has gone, has moved or has been accessed since it was sampled. */
bool partition_evict_candidate(struct partition *partition, const struct evict_candidate *candidate);
/* The best of a sample from one partition. False: the policy may evict nothing there. */
bool partition_find_victim(struct partition *partition, struct entry *victim);
void evict_entry(struct entry *entry);

/* ---- for shared eviction (crdt/partition/notices.h) ---- */

uint64_t evict_rank(const struct item *item, const struct store_env *env); /* the highest goes first */
void evict_note_victim(const struct store_env *env, uint64_t rank);
uint64_t evict_usual_rank(const struct store_env *env); /* of this node's victims */
/* Is it clearly more valuable than a victim of that rank? Never under a policy that ignores use. */
bool evict_is_in_use(const struct item *item, const struct store_env *env, uint64_t victim_rank);
/* For a key of unknown use, such as one from a repair: many of them must not push out the keys in use. */
void evict_rank_in_middle(struct item *item, const struct store_env *env);

#endif
