/* Partitions outside the node's keyspace, into which a background thread loads data that it writes to an RDB
 * file (rdb_output.h). Their memory does not count as the node's, and nobody follows their changes.
 *
 * One thread at a time. The struct must not move. */
#ifndef WEFT_PERSIST_SHARD_SCRATCH_STORE_H
#define WEFT_PERSIST_SHARD_SCRATCH_STORE_H

#include "shard/node.h"

struct scratch_store {
    const struct node *node;
    struct config config; /* the defaults, apart from the directives that decide what a stream contains */
    struct prng prng;
    struct store_env env; /* the user sets its time */
};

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
