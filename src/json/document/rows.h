/* How a document is stored: a list (types/list.h) of sorted rows.
 *
 * A row has one item of a container as canonical text. A container that is long, or has been edited, is
 * *opened*: its row keeps only the name and brackets, and its items are the rows of a *group*.
 *
 *     {"a":1,"b":[2,3]}     group 0   {} -> group 1
 *                           group 1   header | "a":1 | "b":[2,3]
 *
 * So a small document of one write is one row, and an edit opens only the containers on its path.
 *
 *     order   for each group: header, stubs, shown rows; then all index rows; all kept rows; all losers
 *     row     | flags | group | [ length ] place | [ home ] | [ dot ] | [ inner group ] | text |
 *
 * Within a group and role, rows are ordered by place, home and dot. A *place* is an ordinal of 1 to 8 bytes
 * for an item that came with its container, or a list position (crdt/lattice/position.h) for one that a
 * cluster member added later. The root has none, and nor has an array element on a node alone. An opened
 * string keeps its first text, and its group has the appended pieces. Dots, stubs, losers and opened numbers
 * exist only on members (merge/tree.h).
 *
 * Concurrent creations of one value *share* a group (merge/unite.c). Each has a header of its own behind the
 * group's, and each row names the creation that it is inside, its *home*, by that one's dot.
 *
 * Invariants
 *  R1 Each group but 0 has a header, and a higher number than its parent.
 *  R2 A container's text is at most LIMIT(json_text_bytes) long.
 *  R3 If a header has a seed, each shown, kept or lost row of its group has an index row.
 *
 * Rows exist only in memory. Threading: whoever holds the slab. Tests: test/unit/json/. */
#ifndef WEFT_JSON_DOCUMENT_ROWS_H
#define WEFT_JSON_DOCUMENT_ROWS_H

#include "crdt/lattice/position.h"
#include "json/document/node.h"

/* In a cell's text, in place of an item that was removed, and of an array element that was overwritten. */
#define JSON_HOLE SLICE("\1")
#define JSON_STUB SLICE("\2")

#define JSON_ORDINALS_MAX (1U << 30) /* on a member */

enum json_role { ROW_HEADER, ROW_STUB, ROW_SHOWN, ROW_INDEX, ROW_KEPT, ROW_LOST };

/* Its slices and index are valid until the document changes. A header has the place, home and dot of its
 * container, and the parent group as `inner`. An index row has the place of its member, and the name's hash
 * as text. */
struct json_row {
    enum json_role role;
    uint32_t index; /* in the list */
    uint64_t group, inner;
    struct slice place, text;
    uint64_t dot;  /* 0: it is the first write at its place */
    uint64_t home; /* 0: its group is not shared */
    bool is_part;  /* of its container's cell, and no cell itself */
};

struct json_span {
    uint32_t first, end;
};

struct json_header {
    struct json_row row;
    uint64_t parts; /* that the container had when it was opened, with holes */
    uint64_t bytes; /* of the pieces that a string shows, without quotes and escapes */
    uint64_t seed;
    bool is_indexed, is_shared;
};

/* ---- places ---- */

static inline bool json_place_is_ordinal(struct slice place)
{
    return place.len > 0 && place.len < POSITION_MIN;
}
uint64_t json_place_ordinal(struct slice place);
struct slice json_place_of_ordinal(uint64_t ordinal, struct position *room);
struct slice json_place_copy(struct slice place, struct position *room);
struct slice json_place_position(struct slice place, struct position *room); /* which sorts the same */
/* Without `origins` it is right only in objects, where positions of the same time then count as equal. */
int json_place_compare(const struct origins *origins, struct slice place, struct slice other);

/* ---- reading (rows.c) ---- */

#define JSON_ROW_HEAD_MAX (2 + 2 * VARINT_MAX + POSITION_MAX + 2 * sizeof(uint64_t))
size_t json_row_write_head(const struct json_row *row, uint8_t *out);
struct json_row json_row_decode(struct slice bytes, uint32_t index);
/* Behind the last row is one of no group. */
struct json_row json_row_at(const struct value *document, uint32_t index);
/* Without `origins`, dots are ignored. */
int json_row_compare(const struct origins *origins, const struct json_row *row, const struct json_row *other);
struct json_node json_row_node(const struct value *document, const struct json_row *row);

/* The index of the first row that is not before `key`. */
uint32_t json_rows_seek(const struct value *document, const struct origins *origins,
                        const struct json_row *key);
uint32_t json_rows_first(const struct value *document, enum json_role role, uint64_t group);
struct json_span json_rows_span(const struct value *document, enum json_role role, uint64_t group);
struct json_header json_rows_header(const struct value *document, uint64_t group);
/* In a shared group, that of the creation with this dot. With 0 it is the group's. */
struct json_header json_rows_header_of(const struct value *document, uint64_t group, uint64_t home);
bool json_rows_have_several_homes(const struct value *document, uint64_t group);
/* The key of a name's index rows. It points to `hash`. */
struct json_row json_rows_index_key(const struct json_header *header, struct slice name, uint32_t *hash);
/* Finds the first member of this name with the role and group of `*row`, from its index on. */
bool json_rows_find_member(const struct value *document, struct slice name, struct json_row *row);

/* ---- writing (rows_write.c). Shown rows before the one that changes keep their indexes ---- */

struct json_writer {
    struct value *document;
    const struct origins *origins; /* NULL outside the merge: no row moves, and no text has holes */
    uint64_t hash_seed;
    bool failed; /* no memory: nothing changes any more, and the document can only be freed */
    /* Called for each row that a removal looks at, so that a merge can pause. May be NULL. */
    void (*count_row)(void *context);
    void *context;
};

/* Puts a row at its index, with the item in place of its text. The item may have holes and stubs, or be of
 * any length. Only its name and the place may point into the document. */
void json_rows_add(struct json_writer *w, struct json_row row, struct json_item item);
/* Fills an empty document from malloc'ed text, and discards that on the way (io/heap.h). */
void json_rows_consume(struct json_writer *w, struct slice text);
/* Gives a shown row another value, and the dot of `row`. */
void json_rows_replace(struct json_writer *w, struct json_row row, struct slice value);
void json_rows_extend_string(struct json_writer *w, uint32_t index, struct slice string);
/* With all that is inside them. Only shown rows may be more than one. */
void json_rows_remove(struct json_writer *w, uint32_t index, uint32_t count);
void json_rows_move(struct json_writer *w, uint32_t index, enum json_role role);
uint64_t json_rows_open(struct json_writer *w, uint32_t index); /* returns its inner group */
void json_rows_name_root(struct json_writer *w, struct slice place, uint64_t dot);
/* Adds to the `bytes` of a string's group. */
void json_rows_count_bytes(struct json_writer *w, uint64_t group, int64_t bytes);
/* Makes the group a shared one, in which `home` is the dot of its container. */
void json_rows_share(struct json_writer *w, uint64_t group, uint64_t home);
/* Like json_rows_add() for a row whose `inner` is a shared group, but without the items of its value. */
void json_rows_add_sharing(struct json_writer *w, struct json_row row, struct json_item item);

static inline bool json_text_has_holes(struct slice text) /* or stubs */
{
    return memchr(text.ptr, 1, text.len) || memchr(text.ptr, 2, text.len);
}

static inline bool json_text_is_split(struct slice value)
{
    return value.len > LIMIT(json_text_bytes) && json_kind_is_container(json_text_kind(value));
}

#endif
