/* A snapshot of one partition's replicated state, written in slices while the partition serves.
 *
 * It scans each database, and exports again the keys that have changed meanwhile. A later record of a key
 * replaces an earlier one, so the records add up to the state at the end of the last slice. Each slice begins
 * with a STATE, whose vector covers the keys of that slice, and which has the queue's next records.
 *
 * A large key is written in parts, and only its changed cells again. The last slice marks each as complete. A
 * database that was flushed, or whose changed keys no longer fit their
 * queue, is cleared and scanned again within one slice, so that the snapshot always ends.
 *
 * Threading: whoever holds the partition, between atomic operations and outside a repair's join. */
#ifndef WEFT_CRDT_JOURNAL_SNAPSHOT_H
#define WEFT_CRDT_JOURNAL_SNAPSHOT_H

#include "crdt/journal/journal.h"
#include "crdt/partition/queue/cursor.h"
#include "crdt/repair/walks.h"

/* Must not be moved. */
struct journal_snapshot {
    struct crdt *crdt;
    struct journal journal;
    struct journal_output output;
    struct crdt_cursor cursor;
    struct queue_cursor queued;
    struct dirty_set changed;
    struct dirty_set in_parts; /* the keys that have any */
    struct key_walks walks;
    struct buffer payload;
    uint64_t bytes; /* of payloads, so far */
    uint16_t partition;
    bool is_scanned;
    bool failed; /* for lack of memory, or because a key has no dots */
};

void journal_snapshot_begin(struct journal_snapshot *snapshot, const struct crdt_node *node,
                            uint16_t partition, struct log_epochs *epochs, struct log_chunks *chunks);
/* Writes about `bytes`. True: there is more. Otherwise it is complete as of now, or has failed. */
bool journal_snapshot_step(struct journal_snapshot *snapshot, uint64_t bytes);
/* `has_crdt` is false if the partition's state has been destroyed. */
void journal_snapshot_end(struct journal_snapshot *snapshot, bool has_crdt);

#endif
