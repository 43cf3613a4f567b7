/* Large keys in parts, for repairs and snapshots. A part is a CRDT_KEY message that speaks only for the cells
 * that it names, which may be empty. Of a key's parts the last head counts, and each cell's last version.
 *
 * A walk reads a key in slices while the partition serves. It visits each cell that does not change
 * meanwhile, and crdt_follow_cells() has the others named to the watchers.
 *
 * Cells are spread over 2^depth *ranges* by a hash of their names that all nodes share.
 * Tests: test/unit/crdt/crdt_parts_test.c. */
#ifndef WEFT_CRDT_PARTITION_LARGE_PARTS_H
#define WEFT_CRDT_PARTITION_LARGE_PARTS_H

#include "crdt/lattice/position.h"
#include "crdt/partition/crdt.h"

#define CELL_DEPTH_MAX 16U

/* A place among the cells of one key. All zeros at first. */
struct key_cursor {
    enum { KEY_AT_START, KEY_IN_REMOVED, KEY_IN_ELEMENTS, KEY_IN_SIDE, KEY_AT_END = KEY_IN_SIDE + 3 } stage;
    uint8_t type;
    uint64_t at, seq;
    struct position position; /* in a list or a document */
};

enum part_place {
    PART_MORE,  /* adds to what was said of the key before */
    PART_FIRST, /* replaces that: all its cells follow */
    PART_LAST,  /* in a snapshot: the key is complete */
};

bool crdt_sends_parts(const struct crdt *crdt);

struct key_size {
    uint64_t cells; /* about; 0: the key is not large */
    bool is_behind; /* it may lack evicted changes, so only all of it says anything */
};
struct key_size crdt_key_size(struct crdt *crdt, uint8_t db, struct slice key);

/* ---- walks: each takes one from `*work` for each cell, and returns true if there is more ---- */

/* Adds the digest of each range to `sums`. That of the key's head is in the first. */
bool crdt_digest_some(struct crdt *crdt, uint8_t db, struct slice key, struct key_cursor *cursor,
                      unsigned *work, unsigned depth, uint64_t *sums);

struct cell_choice {
    const uint8_t *ranges; /* a bit for each; NULL: all */
    unsigned depth;
    bool are_empty; /* only their names are wanted */
};
bool crdt_export_cells(struct crdt *crdt, uint8_t db, struct slice key, struct key_cursor *cursor,
                       unsigned *work, struct cell_choice choice, struct buffer *cells);

/* ---- messages ---- */

void crdt_export_cell(struct crdt *crdt, uint8_t db, struct slice key, struct cell_name name,
                      struct buffer *cells);
void crdt_export_part(struct crdt *crdt, uint8_t db, struct slice key, enum part_place place,
                      struct slice cells, struct buffer *out);
/* These two are about a localized CRDT_KEY. */
bool crdt_is_part(struct slice message);
bool crdt_part_continues(struct slice message); /* does it depend on earlier ones of its key? */

/* The same on all nodes, whatever their aliases are. */
uint64_t cell_name_hash(const struct origins *origins, uint64_t seed, enum item_type type, struct slice name);
/* A cell's name as another node can read it. False: it is malformed, or there is no memory. The result may
 * point into `room`. */
void crdt_write_cell_name(const struct crdt *crdt, struct cell_name name, struct buffer *out);
bool crdt_read_cell_name(struct crdt *crdt, struct slice bytes, struct buffer *room, struct cell_name *name);

/* Makes one message of a key's parts, since a join must see only the last version of a cell. All zeros at
 * first. */
struct key_parts {
    struct buffer head, cells;
    bool is_whole;
};
void key_parts_add(struct key_parts *parts, struct crdt *crdt, struct slice message); /* the oldest first */
/* Calls crdt_repair_key() with the result, and frees `parts`. */
void key_parts_join(struct key_parts *parts, struct crdt *crdt, uint8_t db, struct slice key);

#endif
