/* Sends keys, large ones in parts (partition/large/parts.h): a queue of walks that run one after the other,
 * and the changed cells that are to follow. For both ends of a repair, and for snapshots. */
#ifndef WEFT_CRDT_REPAIR_WALKS_H
#define WEFT_CRDT_REPAIR_WALKS_H

#include "crdt/partition/large/parts.h"
#include "crdt/repair/dirty.h"

enum key_walk_kind {
    WALK_DIGESTS, /* adds to `sums` */
    WALK_CELLS,   /* makes parts of the cells in `ranges` */
    WALK_NAMES,   /* the same with empty cells */
};

struct key_walk {
    struct key_walk *next;
    enum key_walk_kind kind;
    struct repair_key key;
    struct key_cursor cursor;
    struct ranges ranges; /* without `bits`: all of the key, beginning with a PART_FIRST */
    uint64_t *sums;       /* one for each range */
    char name[];
};

struct key_walks_owner {
    /* These two return the bytes that they have sent. */
    size_t (*send_key)(void *context, struct repair_key key);
    size_t (*send_part)(void *context, struct repair_key key, enum part_place place, struct slice cells);
    void (*end_walk)(void *context, struct key_walk *walk); /* may be NULL */
};

/* All zeros but for the first four members. */
struct key_walks {
    struct crdt *crdt;
    const struct key_walks_owner *owner;
    void *context;
    bool has_parts; /* else every key is sent whole */
    bool failed;    /* for lack of memory */
    unsigned late_walks;
    struct key_walk *first, *last;
    struct buffer names; /* a key, and those of its cells that have to be sent */
    struct buffer cells;
};

/* NULL: no memory. With `depth` it has no ranges and zero sums at first. */
struct key_walk *key_walks_add(struct key_walks *walks, enum key_walk_kind kind, struct repair_key key,
                               const unsigned *depth);
/* A dirty_send. What it sends later, it reads later. */
size_t key_walks_send(void *context, struct repair_key key, const struct cell_name *cell);
/* True: nothing is left to send. */
bool key_walks_run(struct key_walks *walks, unsigned *work);
/* For each step at the end of a round. True: both are empty. */
bool key_walks_drain(struct key_walks *walks, struct dirty_set *dirty, unsigned work);
void key_walks_free(struct key_walks *walks);

#endif
