/* Passes of compaction in the WAL, so that a replay needs no more memory than the node that wrote it.
 *
 * A replay hears from no member, so by itself it would keep every tombstone, expired key and note of an
 * eviction. Now and then, the end of a pass therefore adds a record of what the pass could rely on:
 *
 *     PASS    | unripe spans u8 | silent u64 | away u64 | away since u64 | level x 3 | reporters |
 *     level   | the least clock, u64 | what these members had seen |
 *
 * The levels are of all members, of those that are not silent, and of those that are not away either. The
 * reporters are those of struct stability. Each vector has its length in front.
 *
 * A *span* is the WAL between two such records. It is *ripe* once its changes are stable, and the
 * notes of its deleted and evicted keys can then go. The record counts the newest spans that are not ripe.
 * The replay makes a pass of its own with that. It frees only what its writer could have freed by then.
 *
 * Threading: whoever holds the partition. Tests: test/unit/crdt/crdt_journal_test.c. */
#ifndef WEFT_CRDT_PARTITION_COMPACTION_PASSES_H
#define WEFT_CRDT_PARTITION_COMPACTION_PASSES_H

#include "crdt/partition/internal.h"

void passes_begin(struct crdt *crdt); /* after `stability` has been updated */
void passes_end(struct crdt *crdt);
void passes_forget(struct crdt *crdt); /* the pass under way gets no record */
/* Validates a record and rewrites its aliases in place, as crdt_localize() does. */
bool passes_localize(const struct crdt *crdt, const uint16_t *aliases, uint32_t last_alias,
                     struct slice record);
void passes_replay(struct crdt *crdt, struct reader *record);

#endif
