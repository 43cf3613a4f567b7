/* Consumer groups of an open key. Their cells (lattice/group.h) are always in the side table, and the stream
 * in the partition has what they show. An entry that a group has passed without delivering it is pending for
 * STREAM_NOBODY there. Tests: test/unit/crdt/crdt_*_test.c. */
#ifndef WEFT_CRDT_PARTITION_STREAM_GROUP_H
#define WEFT_CRDT_PARTITION_STREAM_GROUP_H

#include "crdt/lattice/group.h"
#include "crdt/partition/internal.h"

/* ---- group.c ---- */

/* It borrows from the side table, and its name from the caller. */
struct open_group {
    struct open_key *k;
    struct slice name;
    struct group cells;
    struct buffer cell_name;
};

void group_open(struct open_group *g, struct open_key *k, struct slice name);
void group_close(struct open_group *g);
/* The name of one of its cells, valid until the next call. */
struct slice group_cell_name(struct open_group *g, enum group_tag tag, struct slice rest);
void group_get_cell(struct open_group *g, enum group_tag tag, struct slice rest, struct cell *cell);
/* The dot of the stream's entry with this ID; no dot if there is none. */
struct mark group_entry_added(struct open_key *k, struct stream_id id);

/* A cell of the stream is about to be stored: the next stream_refresh() looks at it. */
void group_note_change(struct open_key *k, struct slice name, const struct cell *cell);
/* These keep track of hidden and exposed pending cells (group.c). */
void group_index_hidden(struct open_key *k, struct slice cell_name, bool is_hidden);
void group_note_exposed(struct open_key *k, const struct cell *pending);
void group_note_own_removal(struct open_key *k, struct stream_id id); /* of a stream's entry */
/* Removes the entries whose creations are gone, from the cells that were noted. No client can tell. */
void group_drop_dead(struct open_key *k);

/* ---- group_show.c ---- */

void group_show_changes(struct open_key *k);
bool group_verify(struct open_key *k); /* do the stream's groups show what their cells say? */

/* ---- capture_group.c ---- */

void capture_group(struct open_key *k, const struct record *record);
void capture_all_groups(struct open_key *k); /* of a stream that is written anew */

#endif
