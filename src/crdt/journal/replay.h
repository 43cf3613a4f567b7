/* Applies the dotted records of a snapshot and its WAL to partitions. See journal.h.
 *
 * Each record is validated before it changes anything. An origin gets an alias only when the data refers to
 * it. A repair is kept aside until its END, and dropped if that never comes, so a partition's vector always
 * covers its entries.
 *
 * A reader that is no cluster member gets replicated state of its own for the time of the replay. What
 * clients would see stays in the partitions afterwards, with metadata that nothing reads.
 *
 * Threading: one thread, which holds the partitions. Several may replay different partitions of a node. */
#ifndef WEFT_CRDT_JOURNAL_REPLAY_H
#define WEFT_CRDT_JOURNAL_REPLAY_H

#include "crdt/partition/durable.h"
#include "store/replay/subset.h"

struct io;
struct journal_replay;

/* `node` is NULL for a reader that is no member, whose partitions are empty. NULL: no memory. */
struct journal_replay *journal_replay_create(struct crdt_node *node, const struct slab_memory *memory);
/* From now on it loads no other keys. Tests: test/unit/crdt/crdt_journal_test.c. */
void journal_replay_select(struct journal_replay *replay, struct key_subset subset);
/* A large repair then waits for its END in a scratch file, if one can be written. `directory` is borrowed. */
void journal_replay_allow_files(struct journal_replay *replay, struct io *io, const char *directory);
/* The caller keeps each partition's records in order. Returns NULL, or why the record cannot be applied. */
const char *journal_replay_apply(struct journal_replay *replay, struct partition *partition,
                                 const struct dotted_record *record, bool is_in_snapshot);
/* From now on a string may lack edits until journal_replay_flush(), which returns NULL or an error. That
 * keeps the cost of concurrent edits linear. */
void journal_replay_allow_runs(struct journal_replay *replay);
const char *journal_replay_flush(struct journal_replay *replay);
/* Before the partitions are destroyed. May be NULL. */
void journal_replay_destroy(struct journal_replay *replay);

#endif
