/* Prefetches one element of each of several collections, so that those cache misses overlap too. Call it
 * after partition_prefetch_keys().
 *
 * It needs no lock, and changes nothing. Tests: test/unit/store/store_prefetch_test.c. */
#ifndef WEFT_STORE_PREFETCH_H
#define WEFT_STORE_PREFETCH_H

#include "store/partition.h"

struct value_lookup {
    const struct key_lookup *key;
    struct slice element; /* of a hash, set or sorted set */
    bool at_tail;         /* of a list; otherwise at its head */
    /* Set by partition_prefetch_values(): */
    uint8_t stage, height;
    uint64_t hash;
    uint64_t offset; /* in the slab, of what it has fetched last */
};

void partition_prefetch_values(const struct store_env *env, struct value_lookup *lookups, size_t count);

#endif
