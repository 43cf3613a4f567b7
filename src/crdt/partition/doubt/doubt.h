/* The end of doubt. A partition is in doubt about an absent key if eviction may be why it is absent
 * (evicted.c). A node can have more doubt than its own policy causes: from a peer's policy, an earlier
 * policy, a PERSIST of an evicted key, a failed allocation, or the files of 0.3.0.
 *
 * It then repairs the partition from each other holder. A holder *agrees* if it had seen all that is missing
 * here, and the repair has brought all its keys that this node's policy cannot evict. Once all agree, what is
 * still absent is absent everywhere, and counts as deleted:
 *
 *     noeviction   no doubt is left
 *     volatile-*   only keys with a TTL stay in doubt
 *     allkeys-*    the doubt stays
 *
 * Doubt about evictable keys stays because evictions have no dots: a member that restarts from an older
 * snapshot has such keys again, and its changes to them must not be taken for whole keys.
 *
 * The WAL records the end as a repair without keys from a source without that doubt, which 0.3.0 can read.
 *
 * Threading: whoever holds the partition. Tests: test/unit/crdt/crdt_doubt_test.c. */
#ifndef WEFT_CRDT_PARTITION_DOUBT_DOUBT_H
#define WEFT_CRDT_PARTITION_DOUBT_DOUBT_H

#include "crdt/partition/crdt.h"

/* Right after crdt_repair_end(). */
void doubt_note_repair(struct crdt *crdt, unsigned source_node);
/* Of the last repair: may keys have differed because one side had freed them early (freed.h)? */
bool doubt_repair_met_freed_key(const struct crdt *crdt);

/* Ends the doubt on which all holders agree. Returns the IDs of the nodes from which the partition should be
 * repaired now, to end its doubt or to fetch a renewed key; these requests back off. Not during a repair. */
uint64_t doubt_review(struct crdt *crdt);

#endif
