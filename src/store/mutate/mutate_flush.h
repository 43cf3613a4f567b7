/* A flush that spares some keys, for a cluster member that has writes which the flush had not seen.
 *
 * Threading: the partition's holder. Tests: test/unit/crdt/crdt_flush_test.c. */
#ifndef WEFT_STORE_MUTATE_MUTATE_FLUSH_H
#define WEFT_STORE_MUTATE_MUTATE_FLUSH_H

#include "store/mutate/mutate.h"

/* Its cost depends only on the spared keys, which must exist and differ. Expiry must be paused. Sinks get a
 * flush, and then the value of each spared key. VALUE_NO_MEMORY: nothing has changed. */
int mutate_flush_except(struct partition *partition, uint8_t db, const struct key *spared, size_t count);

#endif
