/* Compaction of a cell. It only removes entries that the replica's vector covers, so it is a removal like any
 * other, and can never make replicas differ for good. While it waits for all members, no client can tell. */
#ifndef WEFT_CRDT_LATTICE_FORGET_H
#define WEFT_CRDT_LATTICE_FORGET_H

#include "crdt/lattice/cell.h"

/* What a member has last reported. This node has all the changes that `seen` names. */
struct member_report {
    struct vector seen;
    int64_t clock_ms;
    uint64_t roster; /* see crdt/partition/crdt.h */
    uint16_t alias;  /* of its origin; 0: it has not reported to this start of ours */
    uint16_t reused; /* the ended origin as which it makes dots, or 0 */
};

struct stability {
    struct vector stable;     /* seen by all members that are waited for */
    struct vector everywhere; /* seen by all members */
    int64_t clock_ms;         /* the least clock of those that are waited for */
    uint64_t silent;          /* the members that are not, a bit for each node ID */
    const struct vector *own_seen;
    struct member_report *reports[ORIGIN_NODES]; /* by node ID; NULL: none */
    uint16_t self;
};

/* Has this expiry time passed for everybody, with nobody left who could move it? */
static inline bool forget_has_expired(const struct stability *stability, struct expiry expiry)
{
    return expiry.at_ms != EXPIRY_NONE && expiry.at_ms < stability->clock_ms &&
           vector_covers(&stability->stable, expiry.dot);
}

/* These return true if the cell has changed. */
bool forget_expired(struct cell *cell, const struct stability *stability);
/* Folds stable edits, and drops what lost to a stable write. `is_string`: else losers wait for all
 * members. */
bool forget_superseded(struct cell *cell, const struct stability *stability, bool is_string);

/* What forget_superseded() makes of a string whose entries are all stable writes and edits, given the text
 * that it shows, which the cell then borrows. False: it is another cell, and unchanged. */
bool forget_all_edits(struct cell *cell, const struct stability *stability, struct slice shown);

/* Is there nothing in the cell that a later compaction will remove? */
bool forget_is_done(const struct cell *cell);

#endif
