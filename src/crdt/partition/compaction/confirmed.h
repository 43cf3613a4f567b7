/* What all members have confirmed: the highest vector that all their reports have ever covered.
 *
 * After any member has restarted, nothing is stable until all have reported again, which one that is down
 * does not do. It has still seen what it had confirmed. A flush relies on that, and need not look at those
 * keys (flush_index.h). So the vector outlives a restart of this node too:
 *
 *     in the WAL      a CONFIRMED remark (durable.h) when it grows, unless little has been written
 *     in a snapshot   a STATE before all others
 *
 * A member that has lost its data reports less. The flush then goes by that report.
 *
 * With a replication factor, a node that goes out of reach counts as a member of every partition, since it
 * may have copied any. So does one that is still copying. Their reports show no loss, and are ignored until
 * they have data: nothing waited for these nodes before, and a copy has all that is confirmed.
 *
 * A node that starts empty learns the vector from the source of a repair. That is as good as having counted
 * the reports itself: the source had seen all that they covered, and so has this node after the join. No
 * flush runs during a join, and a replay drops an unfinished one together with its remark. Compaction still
 * waits for reports. The queue needs no record for what it covers.
 *
 * Threading: whoever holds the partition. Tests: test/unit/crdt/crdt_flush_test.c. */
#ifndef WEFT_CRDT_PARTITION_COMPACTION_CONFIRMED_H
#define WEFT_CRDT_PARTITION_COMPACTION_CONFIRMED_H

#include "crdt/partition/internal.h"

void confirmed_update(struct crdt *crdt); /* after `stability` has changed */
/* Sets `out` to what all members that are waited for have, as far as this node knows. */
void confirmed_find_stable(const struct crdt *crdt, struct vector *out);
/* Writes a CRDT_VECTOR for the node with the ID `receiver`, which is about to join this partition's state. */
void confirmed_export(struct crdt *crdt, unsigned receiver, struct buffer *out);
/* Takes that vector between crdt_repair_begin() and the first key. */
void confirmed_learn(struct crdt *crdt, struct slice vector);
void confirmed_replay(struct crdt *crdt, struct slice vector);
void confirmed_restore(struct crdt *crdt, struct slice vector); /* before a snapshot's keys */

#endif
