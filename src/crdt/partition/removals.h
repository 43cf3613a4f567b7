/* Which keys of a partition have lost anything that some member may not know of.
 *
 * A repair keeps or restores an evicted key only if the other side has seen all that was evicted of it
 * (notices.h). The key's entries tell that for its writes, but a removed element leaves no entry. So each
 * removal is in one of these, until all members have seen it:
 *
 *     newer, older   keys with removals that this start has applied
 *     taken          keys with removals that a load or a repair has brought; `taken_until` covers those
 *     unmarked       a vector that covers the removals of any key, where the keys are not known
 *
 * Marks may name too many keys, and vectors may cover too much. That costs a key in use, never a removal.
 *
 * A WAL shows which of its changes remove something, but a snapshot or a repair does not. The summary of a
 * node that evicts therefore ends with the marks, once all members can read them. Without them, its whole
 * vector counts as `unmarked`.
 *
 *     marks   unmarked, with its length | { low 32 bits of a key's hash with seed 0 }*
 *
 * Threading: whoever holds the partition. Tests: test/unit/crdt/crdt_notices_test.c, crdt_journal_test.c. */
#ifndef WEFT_CRDT_PARTITION_REMOVALS_H
#define WEFT_CRDT_PARTITION_REMOVALS_H

#include "crdt/partition/internal.h"

void removals_mark(struct crdt *crdt, const struct key *key);
void removals_mark_all(struct crdt *crdt);
bool removals_are_marked(const struct crdt *crdt, const struct key *key); /* in `newer` or `older` */
/* Replaces a mark on all keys by a vector, which no longer matters to a peer that has seen it. Only between
 * operations does `seen` cover all removals. */
void removals_narrow(struct crdt *crdt);
/* Of an evicted key without a mark: adds to `missing` all that was removed from it. Returns crdt->known. */
const struct vector *removals_cover(struct crdt *crdt, const struct key *key, const struct vector *missing);
void removals_age(struct crdt *crdt); /* after `stability` has changed */

/* ---- loads and repairs ---- */

/* A load makes no change records, which show the removals at other times. */
void removals_replay_change(struct crdt *crdt, const struct key *key, const struct change *change);
void removals_end_load(struct crdt *crdt);
bool removals_are_exported(const struct crdt *crdt);
void removals_export(const struct crdt *crdt, struct buffer *out); /* between operations */
/* `their_seen` has the summary's vector, and `seen` has not taken it in yet. */
void removals_take(struct crdt *crdt, const struct summary *summary);
void removals_restore(struct crdt *crdt, const struct summary *summary); /* in place of all that were taken */

#endif
