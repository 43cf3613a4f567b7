/* Hints for the CPU's cache. Writes are spread over all partitions, so the replicated state of each is seldom
 * in the cache when its next change comes. These need no lock, and change nothing. */
#ifndef WEFT_CRDT_PARTITION_SHORTCUT_PREFETCH_H
#define WEFT_CRDT_PARTITION_SHORTCUT_PREFETCH_H

#include "crdt/partition/crdt.h"
#include "store/prefetch.h"

/* What a write of this node needs, and what other nodes' changes need. */
void crdt_prefetch_capture(const struct crdt *crdt);
void crdt_prefetch_apply(const struct crdt *crdt);
/* A while after one of those: the memory that the state points to. */
void crdt_prefetch_indirect(const struct crdt *crdt, bool applies);

/* Fills in the lookups for a valid change, under the partition's lock. `value->key` becomes NULL if the item
 * is all that the change needs. False: it has no key. */
bool crdt_find_lookups(const struct crdt *crdt, struct slice change, struct key_lookup *key,
                       struct value_lookup *value);

#endif
