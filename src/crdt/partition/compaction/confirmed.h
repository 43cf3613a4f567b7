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
 * Threading: whoever holds the partition. Tests: test/unit/crdt/crdt_flush_test.c. */
#ifndef WEFT_CRDT_PARTITION_COMPACTION_CONFIRMED_H
#define WEFT_CRDT_PARTITION_COMPACTION_CONFIRMED_H

#include "crdt/partition/internal.h"

void confirmed_update(struct crdt *crdt); /* after `stability` has changed */
/* Sets `out` to what all members that are waited for have, as far as this node knows. */
void confirmed_find_stable(const struct crdt *crdt, struct vector *out);
void confirmed_replay(struct crdt *crdt, struct slice vector);
void confirmed_restore(struct crdt *crdt, struct slice vector); /* before a snapshot's keys */

#endif
