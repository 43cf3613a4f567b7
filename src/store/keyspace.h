/* The keyspace: all partitions of a node, and the one way to go through them.
 *
 *     ID                0     1    ...   255
 *     index             0     1    ...   255
 *     its sibling's    256   257   ...   511
 *
 * An *ID* names a lock, and a partition in files and messages. The array `partitions` that the functions take
 * is indexed by ID. On a cluster member each has a *sibling* for the home keys of its slots (store/home.h).
 * The two share an ID, so only the *index* tells all partitions apart.
 *
 * Code that is about keys or their memory uses the iterator, and asks each partition for its properties:
 * `has_one_writer`, `is_replica`, `may_evict`. A loop up to PARTITION_COUNT is only for locks and slots.
 *
 * The set of partitions is fixed before the shards start, so any thread may iterate. To look inside one, lock
 * it with take_try(), or call keyspace_open() if its lock is held already. */
#ifndef WEFT_STORE_KEYSPACE_H
#define WEFT_STORE_KEYSPACE_H

#include "base/bitmap.h"
#include "base/crc.h"
#include "store/partition.h"

#define KEYSPACE_PARTITIONS_MAX (2 * PARTITION_COUNT)

/* The ID of the partition that covers the slot of a key or channel. */
static inline uint16_t partition_of_key(struct slice name)
{
    return PARTITION_OF_SLOT(key_slot(name.ptr, name.len));
}

static inline unsigned keyspace_count(struct partition *const *partitions)
{
    return partitions[0]->sibling ? KEYSPACE_PARTITIONS_MAX : PARTITION_COUNT;
}

/* The index is below KEYSPACE_PARTITIONS_MAX. NULL: it is not below keyspace_count(). */
static inline struct partition *keyspace_at(struct partition *const *partitions, unsigned index)
{
    return LIKELY(index < PARTITION_COUNT) ? partitions[index] : partitions[index - PARTITION_COUNT]->sibling;
}

/* NULL: no further partition has an ID below `end`. */
static inline struct partition *keyspace_next(struct partition *const *partitions,
                                              const struct partition *partition, unsigned end)
{
    if (partition->sibling) return partition->sibling;
    return partition->id + 1U < end ? partitions[partition->id + 1] : NULL;
}

/* A loop over the partitions whose IDs are in [first, end), in the order of those. */
#define KEYSPACE_EACH_IN(each, partitions, first, end)                                                       \
    for (struct partition * (each) = (first) < (end) ? (partitions)[first] : NULL; (each);                   \
         (each) = keyspace_next(partitions, each, end))
#define KEYSPACE_EACH(each, partitions) KEYSPACE_EACH_IN(each, partitions, 0, PARTITION_COUNT)

static inline bool partition_is_sibling(const struct partition *partition)
{
    return UNLIKELY(partition->index != partition->id);
}

/* Makes the holder of the partition's lock its holder (P1). Returns the partition. */
static inline struct partition *keyspace_open(struct partition *const *partitions,
                                              struct partition *partition)
{
    if (partition_is_sibling(partition)) partition_hold(partition, partitions[partition->id]->env);
    return partition;
}

/* `served` has the IDs that placement gives this node; NULL: all. Placement does not apply to a sibling. */
static inline bool partition_is_served(const struct partition *partition, const struct bitmap256 *served)
{
    return !served || bitmap_has(served, partition->id) || partition_is_sibling(partition);
}

#endif
