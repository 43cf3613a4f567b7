/* Data that a higher layer derives from a partition's keys, and keeps in its slab: the search indexes.
 * It is never stored or sent. Threading: the partition's holder. */
#ifndef WEFT_STORE_DERIVED_H
#define WEFT_STORE_DERIVED_H

#include "store/partition.h"

enum derived_change {
    DERIVED_WRITTEN, /* the key has changed, or is about to */
    DERIVED_TTL,     /* only its expiry time has */
    DERIVED_REMOVED,
    DERIVED_CLEARED, /* all keys of the entry's database are different now */
};

struct derived {
    /* While the partition `is_observed`. It is called within mutators, so it must not use the slab's
     * reservations: it may free, but not allocate. */
    void (*note)(const struct entry *entry, enum derived_change change);
    bool (*compact_some)(struct partition *partition, uint32_t *work); /* true: a pass has ended */
    void (*destroy)(struct partition *partition);                      /* frees what is not in the slab */
    uint64_t bytes;                                                    /* in the slab */
};

static inline void derived_note(const struct entry *entry, enum derived_change change)
{
    if (UNLIKELY(entry->partition->is_observed)) entry->partition->derived->note(entry, change);
}

static inline uint64_t derived_bytes(const struct partition *partition)
{
    return partition->derived ? partition->derived->bytes : 0;
}

#endif
