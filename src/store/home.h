/* A cluster member's copy of the home keys: one more partition, without dots, with a single writer.
 *
 * It has no lock of its own. The lock of HOME_PARTITION covers all of it, and its partition has that ID too.
 * So the operations on home keys have one order, in the WAL as well as in the home log.
 *
 * Only a store with a `writer_term` is changed by commands, expiry and eviction. Any other is a replica: it
 * hides expired keys, and changes only by the home's records. */
#ifndef WEFT_STORE_HOME_H
#define WEFT_STORE_HOME_H

#include "base/buffer.h"
#include "store/home_mark.h"
#include "store/keyspace.h"

#define HOME_PARTITION (PARTITION_COUNT - 1)
#define HOME_INDEX     PARTITION_COUNT /* in the keyspace */

struct home_store {
    struct partition partition;
    struct home_mark mark;
    struct buffer settings; /* of cluster/home/. They travel and are stored with the data */
    uint64_t writer_term;   /* in which this node is the home; 0: it is not */
    bool is_changed;        /* by the operation under way, which will become entry mark.index + 1 */
    bool is_switching;      /* from one whole state to another; no snapshot may end in between */
    /* What loading has found besides the keys (persist/wal/home_replay.h): */
    bool has_torn_switch;    /* the WAL ends in the middle of a switch, which was left out */
    struct buffer recent[2]; /* its newest entries, each with its length; the older ones first */
};

/* NULL: no memory or address space. */
struct home_store *home_store_create(uint16_t databases, const struct slab_memory *memory,
                                     size_t limit_bytes);
void home_store_destroy(struct home_store *store); /* may be NULL */

/* Of the partition with HOME_INDEX. */
static inline struct home_store *home_store_of(const struct partition *partition)
{
    return OWNER_OF(partition, struct home_store, partition);
}

/* Before the holder of HOME_PARTITION uses the keys. */
static inline struct partition *home_store_open(struct home_store *store, struct store_env *env)
{
    partition_hold(&store->partition, env);
    return &store->partition;
}

/* Term 0 makes it a replica. A writer evicts only once its patterns are known to allow that. */
static inline void home_store_set_writer(struct home_store *store, uint64_t term)
{
    store->writer_term = term;
    store->partition.is_replica = !term;
    store->partition.may_evict = false;
}

#endif
