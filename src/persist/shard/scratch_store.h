/* Partitions outside the node's keyspace, into which a background thread loads data that it writes to an RDB
 * file (rdb_output.h). Their memory does not count as the node's, and nobody follows their changes.
 *
 * One thread at a time. The struct must not move. */
#ifndef WEFT_PERSIST_SHARD_SCRATCH_STORE_H
#define WEFT_PERSIST_SHARD_SCRATCH_STORE_H

#include "base/shares.h"
#include "shard/node.h"

#define SCRATCH_SUBSETS_MAX (share_rule_of(SHARE_SCRATCH).divisor)

struct scratch_store {
    const struct node *node;
    struct config config; /* the defaults, apart from the directives that decide what a stream contains */
    struct prng prng;
    struct store_env env; /* the user sets its time */
};

/* How much to load at once. */
static inline uint64_t scratch_store_room(uint64_t maxmemory_bytes)
{
    return share_bytes(SHARE_SCRATCH, maxmemory_bytes);
}

/* In how many subsets (store/replay/subset.h) to load a partition of so many bytes. Each costs a reading. */
static inline uint16_t scratch_store_count_subsets(uint64_t maxmemory_bytes, uint64_t bytes)
{
    const uint64_t room = scratch_store_room(maxmemory_bytes);
    CHECK(room > 0);
    const uint64_t count = 1 + bytes / room;
    return (uint16_t)(count < SCRATCH_SUBSETS_MAX ? count : SCRATCH_SUBSETS_MAX);
}

/* About what a copy of the node's partition would take now. It need not be locked, and may be NULL. */
static inline uint64_t scratch_store_estimate(const struct partition *partition)
{
    struct partition_tally tally = {0};
    if (partition) partition_read_tally(partition, 0, &tally);
    return tally.used_bytes;
}

static inline void scratch_store_init(struct scratch_store *store, const struct node *node,
                                      int64_t stream_idmp_duration_s, int64_t stream_idmp_maxsize)
{
    store->node = node;
    config_init(&store->config);
    store->config.stream_idmp_duration_s = stream_idmp_duration_s;
    store->config.stream_idmp_maxsize = stream_idmp_maxsize;
    prng_seed(&store->prng, node->random_seed);
    store->env = (struct store_env){.config = &store->config,
                                    .prng = &store->prng,
                                    .hash_seed = node->hash_seed,
                                    .next_expiry_ms = INT64_MAX};
}

/* An empty partition, which the caller holds until partition_destroy(). False: no memory. */
static inline bool scratch_store_add(struct scratch_store *store, struct partition *partition, unsigned id)
{
    const struct partition *own = store->node->partitions[id];
    if (!partition_init(partition, (uint16_t)id, own->databases, store->node->memory, own->limit_bytes))
        return false;
    partition_hold(partition, &store->env);
    return true;
}

static inline void scratch_store_free(struct scratch_store *store)
{
    config_free(&store->config);
}

#endif
