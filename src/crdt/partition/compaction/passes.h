/* Passes of compaction in the WAL, so that a replay needs no more memory than the node that wrote it.
 *
 * A replay hears from no member, so by itself it would keep every expired key, and every record of
 * the queue. Now and then, the end of a pass therefore adds a record of what the pass could rely on:
 *
 *     PASS    | 255 | absent members u64 | expired u64 | what all members had seen |
 *
 * The writer held no key that had expired before the time `expired`, and all members' clocks were past it.
 *
 * A *span* is the WAL between two such records. The replay makes a pass of its own, which drops only what its
 * writer had dropped by then. What compaction does without a member has records of its own (outcome.h).
 *
 * Threading: whoever holds the partition. Tests: test/unit/crdt/crdt_journal_test.c. */
#ifndef WEFT_CRDT_PARTITION_COMPACTION_PASSES_H
#define WEFT_CRDT_PARTITION_COMPACTION_PASSES_H

#include "crdt/partition/internal.h"

#define PASS_HEAD_BYTES (1 + 2 * sizeof(uint64_t)) /* before the vector */

void passes_begin(struct crdt *crdt); /* after `stability` has been updated */
void passes_end(struct crdt *crdt);
void passes_forget(struct crdt *crdt); /* the pass under way gets no record */
void passes_replay(struct crdt *crdt, struct reader *record);

#endif
