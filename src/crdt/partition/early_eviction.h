/* Making room in a partition while the node still loads its files (persist/shard/load_passes.h). Nothing is
 * logged or sent to peers.
 *
 * The caller holds the partition. Both functions return false for lack of memory.
 * Tests: test/blackbox/memory/small_start_test.py. */
#ifndef WEFT_CRDT_PARTITION_EARLY_EVICTION_H
#define WEFT_CRDT_PARTITION_EARLY_EVICTION_H

#include "crdt/partition/crdt.h"

/* Forgets all that was loaded, so that the partition's records can be applied again from the first. */
bool crdt_undo_load(struct crdt *crdt);
/* Evicts a key after the partition's last record, as if that record had. The name may be the item's own. */
bool crdt_evict_early(struct crdt *crdt, const struct key *key);

#endif
