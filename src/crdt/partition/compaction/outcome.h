/* WAL records of what compaction has dropped from a key while a member was away or silent.
 *
 * That member's late changes depend on it: a renewal finds the expired key or does not, and an edit goes
 * before a folded one or is lost. A replay must drop the same state between the same two changes, so it
 * decides nothing of this by itself. The writer records each key that it has changed:
 *
 *     OUTCOME   | forgotten u64 | key |              all that is left of it, or as a part the changed cells
 *     FOLD      | silent u64 | stable | name |       a long string, whose edits the replay folds again
 *
 * Threading: whoever holds the partition. Tests: test/unit/crdt/crdt_journal_test.c. */
#ifndef WEFT_CRDT_PARTITION_COMPACTION_OUTCOME_H
#define WEFT_CRDT_PARTITION_COMPACTION_OUTCOME_H

#include "crdt/partition/internal.h"

struct outcome {
    bool is_logged;
    bool is_freed;       /* set by the caller: expire_free_key() has gone through all its cells */
    bool has_string;     /* the string's cell has changed */
    struct buffer cells; /* the others that have, named */
};

/* Between these two, and only there, the key may lose state that some member has not seen. The second follows
 * key_close(). */
void outcome_begin(struct outcome *outcome, const struct open_key *k);
void outcome_end(struct outcome *outcome, const struct open_key *k);
/* For each cell that has changed, as it is about to be stored. */
void outcome_note_cell(struct outcome *outcome, enum item_type type, struct slice name,
                       const struct cell *cell);

/* `record` has been validated by durable_localize(). False: it cannot follow the records before it. */
bool outcome_replay(struct crdt *crdt, struct reader *record);
void outcome_replay_fold(struct crdt *crdt, uint8_t db, struct reader *record);

#endif
