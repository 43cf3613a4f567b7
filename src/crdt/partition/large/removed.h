/* The removal of a large key. It costs the same however large the key is, and counters stay exact.
 *
 * A removal leaves a TAKEN for each SUM that it had seen (lattice/cell.h). For a small key the change lists
 * them. For a large one it only says `takes_sums`, and each node works them out:
 *
 *  - The old cells are set aside whole, as a *removed value* (removed.c). A cell that is read from there
 *    yields what the removal has left of it. Compaction drops the removed value once all members have seen
 *    the removal. If that takes long, it moves those remains to the side table, in slices.
 *  - A receiver may have replaced a SUM by a concurrent increment, and then needs the amount that the remover
 *    saw. It finds that in a short log of replaced SUMs (removal.c). If it does not, the change waits, and a
 *    repair brings the remover's TAKENs.
 *
 * A removed value exists only in memory: digests, repairs and snapshots have its remains as ordinary cells.
 * Tests: test/unit/crdt/crdt_removal_test.c. */
#ifndef WEFT_CRDT_PARTITION_LARGE_REMOVED_H
#define WEFT_CRDT_PARTITION_LARGE_REMOVED_H

#include "crdt/partition/internal.h"

/* ---- removed.c ---- */

/* A mutator is about to free the open key's hash or sorted set, which is to be kept. False: no memory. */
bool removed_expect(struct open_key *k);
bool removed_keeps(struct crdt *crdt, const struct entry *entry); /* store_peers.keeps */
void removed_cancel(struct crdt *crdt);                           /* what was expected, if anything */
/* Removes the value and all live hidden cells but the string's. If the store leads, the value is the expected
 * one, or has left nothing. */
void removed_create(struct open_key *k, const struct change *change);

void removed_get_cell(struct open_key *k, enum item_type type, struct slice name, struct cell *cell);
void removed_forget_cell(struct open_key *k, enum item_type type, struct slice name);
uint64_t removed_count(const struct open_key *k); /* cells, most of which may have left nothing */
/* Visits a few cells, empty ones too. False: that was all. */
bool removed_scan(struct open_key *k, struct key_cursor *cursor, cells_visit *visit, void *context);

bool removed_compact(struct open_key *k, unsigned *work); /* true: there is more to do now */
void removed_drop_key(struct open_key *k);
void removed_drop_db(struct crdt *crdt, uint8_t db);
void removed_free_all(struct crdt *crdt); /* the partition's slab is about to go */

/* ---- removal.c ---- */

/* What another node's removal of the open key has not seen. */
struct removal {
    struct buffer unseen; /* named cells that have any such entry or expiry time */
    uint64_t unseen_count;
};

/* Before a CHANGE_KEY of another node is joined. It may add to the change what the sender has left out, and
 * changes nothing else. The caller frees `removal->unseen`. */
enum crdt_result removal_prepare(struct open_key *k, struct change *change, struct removal *removal);
/* Removes the covered entries of a cell, and adds the TAKENs that the change has left out. */
bool removal_join_cell(struct open_key *k, const struct change *change, const struct vector *their_seen,
                       enum item_type type, struct slice name, struct cell *cell);
/* The same for all cells but the string's, by setting them aside. False: that would not pay. */
bool removal_join_at_once(struct open_key *k, const struct change *change, const struct vector *their_seen);

/* The SUM of `theirs` is about to replace one of `mine`. */
void removal_note_increment(struct open_key *k, const struct cell *mine, const struct cell *theirs);
void removal_age_log(struct crdt *crdt); /* after `present` has changed */

#endif
