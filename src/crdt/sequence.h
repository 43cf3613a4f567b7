/* sequence: where the elements of a list stand whose order is not settled, and what makers of changes saw.
 *
 * A change of a list names an element by its index, as its maker saw the list. Who gets it counts what that
 * one had seen by then, and so finds the place in the list that is here. For this a list with unsettled
 * changes has a sequence of *runs* beside it:
 *
 *     [ 900, settled ] [ 1, pushed by A ] [ 3, settled, removed by B ] [ 1, pushed by B ] ...
 *
 * Once everybody has seen a change, its runs melt into their neighbours, or go. A list at rest has no
 * sequence, and its elements take not a byte more than on a server that is alone.
 *
 * The order of elements that were put in side by side does not depend on who hears of them first:
 *
 *     LPUSH     the newest is the first
 *     RPUSH     the newest is the last
 *     LINSERT   right behind its left neighbour; of several there the newest is the first, each with those
 *               that were put behind it (Roh et al. 2011: RGA)
 *
 * Invariants
 *  Q1  A run of more than one element was settled before anything unsettled happened to it.
 *  Q2  No stamp is settled when sequence_settle() returns. All who still send have seen what is settled, and
 *      are newer: so it needs no place of its own. What was put behind something that has gone is as fixed
 *      as that was.
 *  Q3  sequence.makers has the newest stamp of each replica that any run has.
 *
 * Runs lie in the leaves of a B+tree whose branches sum up what is below. Cost: O(log n) for a change of the
 * own node, or of one that has seen nearly all; who was apart for long is followed by what was counted for
 * his last change (sums.seen), so that only his first one costs O(n). ~32 bytes a run.
 *
 * Memory: the index's slab; unsettled_reserve() first. Threading: the partition's holder. Tests:
 * test/unit/merge_test.c. */
#ifndef WEFT_CRDT_SEQUENCE_H
#define WEFT_CRDT_SEQUENCE_H

#include "crdt/unsettled.h"
#include "types/limits.h"

enum run_place { RUN_FIXED, RUN_LEFT, RUN_RIGHT, RUN_CHILD };

enum run_state {
    RUN_HELD,   /* it is in the list here */
    RUN_ABSENT, /* it was evicted here; others have it */
    RUN_REMOVED
};

struct crdt_run {
    uint64_t pushed;  /* STAMP_SETTLED: everybody has seen that */
    uint64_t changed; /* by the newest LSET; or by the first one who removed it */
    crdt_ref others;  /* notes: who else removed it */
    uint32_t count;   /* of elements; 0: is_lost, and nobody has told how many */
    uint8_t place, state;
    bool is_lost; /* settled when it went from here; a maker's list is as long as if he saw it, or not */
};

struct crdt_sums {
    uint64_t newest, oldest; /* of all unsettled stamps */
    uint64_t left, right;    /* the newest RUN_LEFT, RUN_RIGHT */
    uint32_t held, alive;    /* elements in the list here; those that nobody removed */
    uint32_t seen, tag;      /* elements that a view sees, if it has this tag */
};

struct crdt_branch {
    struct crdt_sums sums;
    crdt_ref node;
};

struct crdt_sequence {
    struct crdt_branch root;
    crdt_ref makers;  /* notes */
    crdt_ref values;  /* notes: of what is held, while the key is of another type (crdt/merge_list.h) */
    uint64_t cleared; /* the oldest unsettled change that cleared the key */
    uint64_t viewer;  /* whom the last tag stands for */
    uint32_t tag;
    uint8_t height;
    bool has_lost, is_stowed; /* stowed: `values` has the elements, not the partition */
};

/* What somebody sees of a list. */
struct sequence_view {
    const struct stamp_seen *seen; /* NULL: what is held here, */
    bool sees_all;                 /* ... or was evicted here */
    uint64_t unseen;               /* of what is older than this he has seen all */
    uint32_t tag;
    bool sees_lost;
};

/* Of `count` settled elements, which are held; or, lost, of who knows how many. */
crdt_ref sequence_new(struct unsettled *u, uint32_t count, bool is_lost);
void sequence_free(struct unsettled *u, crdt_ref sequence);

struct sequence_view sequence_view(struct unsettled *u, struct crdt_sequence *s,
                                   const struct stamp_seen *seen);
/* The maker saw that many elements. False: nobody could have: the change is corrupt. */
bool sequence_match(struct unsettled *u, struct crdt_sequence *s, struct sequence_view *view, uint64_t len);

/* One more element. `index` as in records: 0: at the head, -1: at the tail, else behind the one before it.
 * Returns how many that are held are before it. */
uint32_t sequence_insert(struct unsettled *u, struct crdt_sequence *s, const struct sequence_view *view,
                         int64_t index, uint64_t by, enum run_state state);
/* True: the element's value is this one now; *held: its index here. False: a newer one stays, or it has
 * gone. */
bool sequence_set(struct unsettled *u, struct crdt_sequence *s, const struct sequence_view *view,
                  uint32_t index, uint64_t by, uint32_t *held);
/* Elements that are held go, one range after the other: the indices are those that are left by then. */
typedef void sequence_gone(void *context, uint32_t index, uint32_t count);
/* Removes what the view sees of [index, index + count). `gone` may be NULL. */
void sequence_remove(struct unsettled *u, struct crdt_sequence *s, const struct sequence_view *view,
                     uint32_t index, uint32_t count, uint64_t by, sequence_gone *gone, void *context);
/* The same for all that the maker of a change had seen, which cleared the key; `own`: this node. */
void sequence_clear(struct unsettled *u, struct crdt_sequence *s, const struct stamp_seen *seen, bool own,
                    sequence_gone *gone, void *context);
/* All that was held was evicted. */
void sequence_evict(struct unsettled *u, struct crdt_sequence *s);
/* Everybody has seen all up to then. */
void sequence_settle(struct unsettled *u, struct crdt_sequence *s, uint64_t horizon);

/* For copies: each run, and one more behind the last. */
typedef void sequence_tell(void *context, const struct crdt_run *run);
void sequence_each(const struct unsettled *u, const struct crdt_sequence *s, sequence_tell *tell,
                   void *context);
void sequence_append(struct unsettled *u, struct crdt_sequence *s, const struct crdt_run *run);

#endif
