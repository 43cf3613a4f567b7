/* The keyspace: all partitions of a node, and the one way to go through them.
 *
 *     index   0     1    ...   255 ─ sibling ─▶ 256
 *     ID      0     1    ...   255              255
 *
 * An *ID* names a lock, and a partition in files and messages. The array `partitions` that the functions take
 * is indexed by ID. A cluster member has one more partition, whose keys are of any slot (store/home.h). It is
 * the *sibling* of the last one and shares its ID, so only the *index* tells all partitions apart.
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

#define KEYSPACE_PARTITIONS_MAX (PARTITION_COUNT + 1)

/* The ID of the partition that covers the slot of a key or channel. */
static inline uint16_t partition_of_key(struct slice name)
{
    return PARTITION_OF_SLOT(key_slot(name.ptr, name.len));
}

/* The index that follows all partitions with an ID below `end`. */
static inline unsigned keyspace_end(struct partition *const *partitions, unsigned end)
{
    return end + (end == PARTITION_COUNT && partitions[end - 1]->sibling);
}

static inline unsigned keyspace_count(struct partition *const *partitions)
{
    return keyspace_end(partitions, PARTITION_COUNT);
}

/* NULL: the index is keyspace_count(), and below KEYSPACE_PARTITIONS_MAX. */
static inline struct partition *keyspace_at(struct partition *const *partitions, unsigned index)
{
    return LIKELY(index < PARTITION_COUNT) ? partitions[index] : partitions[PARTITION_COUNT - 1]->sibling;
}

/* NULL: no further partition has an ID below `end`. */
static inline struct partition *keyspace_next(struct partition *const *partitions,
                                              const struct partition *partition, unsigned end)
{
    const unsigned index = partition->index + 1U;
    return index < keyspace_end(partitions, end) ? keyspace_at(partitions, index) : NULL;
}

/* A loop over the partitions whose IDs are in [first, end), in the order of their indexes. */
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
