/* The join of a key that has arrived in parts (partition/large/parts.h).
 *
 * If the parts are many, it goes in slices, so that neither memory nor one WAL record has to hold them all.
 * Each slice is a part, and each cell is in one slice:
 *
 *     the cells that only this node has, as empty ones     if the source has sent the whole key
 *     the last version of each of the source's cells
 *     a last slice, which finishes the key
 *
 * The last has those cells of a stream that are not entries. 0.3.0 replays each slice as a whole join, and
 * would drop the pending entries of a group that it has not met yet.
 *
 * Where eviction leaves a doubt about the key, the join depends on all its cells at once. The parts are then
 * put together in memory, as a few always are. Tests: test/unit/crdt/crdt_parts_test.c. */
#ifndef WEFT_CRDT_REPAIR_LARGE_KEY_H
#define WEFT_CRDT_REPAIR_LARGE_KEY_H

#include "crdt/repair/spool.h"

/* `newest` is from spool_next(). It may pause. Without memory the key is lost, as in any join. False: the
 * spool could not be read. */
bool large_key_join(struct crdt *crdt, struct spool *spool, struct slice newest);

#endif
