/* How documents merge. The rules are in the manual's page on JSON.
 *
 * Each write is a cell with one entry, whose text is the item that was written. Its name is its container's
 * name and one more *step*, so two writes to one path share nothing that is inside them:
 *
 *     step   | 2 * the place's length + 1 if a dot follows | place | [ dot ] |
 *
 * The first write at a place needs no dot: it has that of its position, or with an ordinal its container's.
 *
 * The values within a cell's text are its *parts*. A part that is removed or overwritten leaves a hole in the
 * text, and the join of two texts has the holes of both. A container longer than LIMIT(json_text_bytes) has
 * no parts: each item is a cell with the same dot. So no cell is large, unless a single string is.
 *
 * Writes with the same name in an object, or else with the same place, are *rivals* for one *slot*.
 * The newest shows. The others stay as losers until all members have seen both.
 *
 * Writes have *marks* in their steps. A *creation*, by NX or a merge patch, is at the tail and repeats its
 * dot. Concurrent ones show as one value (unite.c). Any other root has the ordinal 0. A root with either mark
 * loses to a later DEL. Derived writes have no mark, and neither have some that releases up to 0.5.0 made.
 *
 * An array element exists as long as its first write does, of which a *stub* is left once it is overwritten.
 * The sums of a number and the appended pieces of a string are cells inside it.
 *
 * Threading: whoever holds the partition. Tests: test/unit/json/json_merge_test.c. */
#ifndef WEFT_JSON_MERGE_TREE_H
#define WEFT_JSON_MERGE_TREE_H

#include "crdt/partition/types/nested.h"
#include "json/document/rows.h"

#define JSON_STEPS_MAX (JSON_DEPTH_MAX + 2) /* with the root and a sum */

/* The first byte of a CHANGE_NESTED's operation. Each removes what its node had seen there. */
enum json_operation {
    JSON_OP_WRITE = 'W',    /* the named cell, in its slot */
    JSON_OP_PIECE = 'P',    /* the same in a string, which has another keyspace event */
    JSON_OP_MEMBER = 'M',   /* | name |         of the named object */
    JSON_OP_MEMBERS = 'A',  /* all of them */
    JSON_OP_ELEMENTS = 'E', /* | step | step |  of the named array, from one place to the other */
};

struct json_step {
    struct slice place;
    uint64_t dot;
};

/* ---- names.c ---- */

void json_step_write(struct slice place, uint64_t dot, struct buffer *out);
struct json_step json_step_read(struct reader *reader);
struct json_step json_step_check(struct reader *reader); /* also validates it */

static inline uint64_t json_write_dot(struct slice place, uint64_t dot, uint64_t container_dot)
{
    return dot ? dot : place.len >= POSITION_MIN ? position_dot(place) : container_dot;
}

static inline bool json_step_is_creation(struct json_step step)
{
    return step.place.len == POSITION_MIN && step.place.ptr[0] == POSITION_TAIL &&
           position_dot(step.place) == step.dot;
}

/* The members that came with a creation are creations too. They meet others only in a shared group. */
static inline bool json_row_is_creation(const struct json_row *row)
{
    return row->dot ? json_step_is_creation((struct json_step){row->place, row->dot})
                    : row->home && json_place_is_ordinal(row->place) && json_text_split(row->text).name.len;
}

static inline uint64_t json_row_dot(const struct json_row *row, uint64_t container_dot)
{
    return json_write_dot(row->place, row->dot, row->home ? row->home : container_dot);
}

struct json_name {
    struct slice container;
    struct json_step last;
    uint64_t dot; /* of the write */
    unsigned steps;
};
struct json_name json_name_read(struct slice name);
void json_name_check(struct reader *reader, struct slice name);
void json_name_each_dot(struct slice name, name_dot_visit *visit, void *context);

/* ---- holes.c ---- */

/* Both have the same item, with different holes. */
void json_holes_join(struct slice mine, struct slice theirs, struct buffer *out);
bool json_holes_is_valid(struct slice item, unsigned depth_max);
/* The next item as it stands there, or a hole at the end. */
struct slice json_holes_next(struct slice *items);
/* False: they are not containers of one kind. Otherwise each becomes its items. */
bool json_holes_enter(struct slice *mine, struct slice *theirs);

/* ---- cells.c: reading ---- */

bool json_has_losers(const struct value *document);
bool json_has_hidden_rows(const struct value *document); /* kept or lost ones */
/* The home of the rows that are inside this one. */
uint64_t json_home_inside(const struct value *document, const struct json_row *row);
/* Whatever its role is. */
bool json_find_write(const struct nested *n, uint64_t group, uint64_t home, struct json_step step,
                     struct json_row *row);
/* Appends the name of the container of such rows, and returns its dot. */
uint64_t json_name_container(const struct value *document, uint64_t group, uint64_t home, struct buffer *out);
/* The first row of the slot with the role and group of `*row`, from its index on. */
bool json_find_rival(const struct nested *n, struct slice name, struct slice place, struct json_row *row);
void json_cell_get(const struct nested *n, struct slice name, struct cell *cell);
bool json_cells_some(const struct nested *n, struct key_cursor *cursor, uint64_t most, cells_visit *visit,
                     void *context);
/* nested_name_cell() for the cells of this group and all newer ones. */
void json_name_new_cells(const struct nested *n, uint64_t first_group);
void json_find_spent(const struct nested *n, const struct vector *everywhere, struct buffer *names);
void json_find_deleted(const struct nested *n, uint64_t dot, struct buffer *names);
bool json_cells_verify(const struct nested *n);

/* ---- tree.c: changing ---- */

struct json_writer json_writer_of(const struct nested *n);
bool json_cell_put(const struct nested *n, struct slice name, const struct cell *cell);
void json_change_apply(const struct nested *n, const struct change *change, const struct vector *their_seen);

/* ---- capture.c: this node's changes ---- */

bool json_capture_edit(struct open_key *k, const void *edit);
void json_capture(struct open_key *k, const struct record *record);
void json_rewrite(struct open_key *k);

#endif
