/* merge: puts the changes of other nodes into a partition, so that all nodes that have put in the same
 * changes, in whatever order, hold the same.
 *
 *   a client's change ─▶ mutators ─▶ record ─▶ merge_note ─▶ stamped, for the peers
 *   a peer's record ───▶ merge_put ─▶ mutators
 *
 * Rules, for changes that have not seen each other:
 *
 *   SET            the newest stays, with its deadline; increments that it has not seen are added to it
 *   INCR and such  all count, also floats and scores, in the order of their stamps: at the latest when the
 *                  counter is settled
 *   APPEND, SETRANGE, SETBIT, BITFIELD
 *                  on top of the newest SET, in the order of their stamps
 *   PFADD, PFMERGE the same: a register only rises
 *   DEL            removes what it has seen; a string's older SETs, too
 *   field, member  as a string; a removal beside a write does not reach it (add wins)
 *   stream         its entries as fields, whose names are IDs: merge_stream.h; its groups: merge_group.h
 *   two types      that of the newest write; what is older of the other is gone
 *   deadline       the newest stays. A dead key or field is hidden, and freed when nobody can move that any
 *                  more. A write to it removes what was there
 *   FLUSHDB        DEL of every key
 *   lists          see merge_list.h
 *   eviction       of this node alone. The key is absent here until a change clears it: whole or absent
 *
 * A value that is stored whole (RENAME, COPY, RESTORE, *STORE) clears the key, and is written element by
 * element.
 *
 * Threading: the partition's holder. Tests: test/unit/merge_test.c. */
#ifndef WEFT_CRDT_MERGE_H
#define WEFT_CRDT_MERGE_H

#include "crdt/unsettled.h"
#include "resp/reply.h"
#include "store/partition.h"

#define MERGE_SKEW_MS  1000
#define MERGE_SEEN_MAX (STAMP_REPLICA_MAX * sizeof(uint64_t)) /* bytes of what was seen of others */

/* A peer's change has not seen the last one of its key: by what it does. */
enum merge_conflict {
    CONFLICT_WRITE,
    CONFLICT_EDIT,
    CONFLICT_REMOVAL,
    CONFLICT_DEADLINE,
    CONFLICT_TYPE,
    CONFLICT_KINDS
};

/* The last conflicts of a partition, for people who ask what has become of a key. */
#define MERGE_HISTORY 8
struct merge_history {
    struct merge_meeting {
        uint64_t key_hash, stamps[2]; /* the older one first */
        uint8_t db, kind;             /* enum merge_conflict */
    } of[MERGE_HISTORY];
    uint64_t count; /* ever */
};

struct merge {
    struct partition *partition;
    struct stamp_clock clock;
    uint64_t
        *vector; /* the newest stamp that was put in of each other replica: what a change here has seen */
    uint16_t vector_count;
    bool puts;        /* a peer's change is being put in: its records are not this node's */
    bool puts_orphan; /* ... whose key a change that is lost may have created; nothing was evicted here */
    crdt_ref flushes; /* unsettled FLUSHDBs: they also meet what arrives later */
    uint64_t newest;  /* change that was made here */
    uint64_t apart;   /* nobody will be told of own changes after this stamp; 0: they are */
    uint64_t horizon; /* when something was forgotten last */
    struct unsettled unsettled;
    int64_t list_len; /* backs an argument of a record that was noted */
    uint64_t conflicts[CONFLICT_KINDS];
    struct merge_history *history; /* malloc'ed at the first conflict */
};

enum merge_result {
    MERGE_DONE,
    MERGE_COVERED,  /* was in already */
    MERGE_WAITS,    /* its maker had seen something that is not here yet */
    MERGE_REFUSED,  /* this kind of change does not merge yet, or it is corrupt: nothing has changed */
    MERGE_NO_MEMORY /* nothing has changed: it may be put in again */
};

/* The caller holds the partition. */
void merge_init(struct merge *merge, struct partition *partition, uint16_t replica, uint64_t hash_seed);
void merge_free(struct merge *merge);
/* This node is another replica now, and goes on with what it has: its last life's changes are another's. */
void merge_begin_life(struct merge *merge, uint16_t replica);
static inline void merge_set_replica(struct merge *merge, uint16_t replica)
{
    if (UNLIKELY(merge->clock.replica != replica)) merge_begin_life(merge, replica);
}

/* While the node goes on alone, increments that follow each other are remembered as one. */
static inline void merge_set_apart(struct merge *merge, bool is_apart)
{
    if (!is_apart || !merge->apart) merge->apart = is_apart ? stamp_later(merge->newest, STAMP_SETTLED) : 0;
}

/* Do such changes merge? A command that makes others must not run while there are peers. */
bool merge_can(enum record_op op);
/* Before a client's command changes the partition: is there room to note what it will do? False: it must not
 * run; nothing has changed. ~10 ns. merge_note() and merge_keep() cannot fail then. */
bool merge_reserve(struct merge *merge);

/* A key will change soon: steps 0, 1 and 2, each a while after the one before. The last one only by the
 * holder. */
void merge_prefetch(const struct merge *merge, uint64_t hash, int step);

/* The partition's sink has got a record, and hands it on. True: it is this node's change, and has a stamp
 * now, which the peers need; `seen` refers to the vector. False: it is none of theirs. */
bool merge_note(struct merge *merge, struct record *record);
/* A message of this node gets its place among the changes, as merge_note() does. */
void merge_stamp(struct merge *merge, struct record *record);
/* Before an increment, or anything that happens to a list (store_peers.adds). */
void merge_keep(struct merge *merge, const struct entry *entry, struct slice element);
/* The partition is about to lose the value of this cell: a note gets it. */
void merge_keep_value(struct unsettled *u, const struct entry *entry, struct crdt_cell *cell);

/* Can a peer have made this record for this partition? */
bool merge_is_sound(const struct merge *merge, const struct record *record);
enum merge_result merge_put(struct merge *merge, const struct record *record);
/* A replica has made no change up to this stamp but those that are in. False: no memory for a new replica. */
bool merge_hear(struct merge *merge, uint64_t stamp);
/* The newest change of this replica that is in; 0: none. */
uint64_t merge_heard(const struct merge *merge, uint16_t replica);
/* A change that the partition has, as the log recalls it (recall.h), gets an entry as if it were unsettled:
 * for those who return later, and ask what was changed when. Of one key by their stamps; nothing happens if
 * it has changed since `last`. Whoever changes the key from now on has seen it. merge_reserve() first. */
void merge_remember(struct merge *merge, const struct record *change, uint64_t last);
bool merge_is_past(struct slice note); /* could that have made such a NOTE_PAST? */
/* Up to this time nothing more will arrive here: the least of what was heard of each replica. */
uint64_t merge_low_mark(const struct merge *merge);
/* Everything up to this time has been seen by everybody. The last digits of a counter may change (U6). */
void merge_settle(struct merge *merge, uint64_t horizon);
/* What is remembered of a key, as text: which change won, over which, when, and from which node; "settled":
 * nothing. */
void merge_why(struct merge *merge, const struct key *key, struct reply *out);
/* Is there nothing to settle? Also for those who do not hold the partition: then it is a hint. */
bool merge_seems_settled(const struct merge *merge);
static inline uint64_t merge_unsettled_keys(const struct merge *merge) /* the same */
{
    return unsettled_key_count(&merge->unsettled);
}
static inline uint64_t merge_bytes(const struct merge *merge) /* that are remembered; the same */
{
    return unsettled_bytes(&merge->unsettled);
}
RACES static inline uint64_t merge_conflicts(const struct merge *merge,
                                             enum merge_conflict kind) /* the same */
{
    return __atomic_load_n(&merge->conflicts[kind], __ATOMIC_RELAXED);
}
/* Fields that were dead by then have been so for everybody: stamps may run ahead of clocks a little. */
static inline int64_t merge_settled_ms(uint64_t horizon)
{
    return stamp_ms(horizon << STAMP_REPLICA_BITS) - MERGE_SKEW_MS;
}
/* Was this element written after `ms`, and may some node still lack it? */
bool merge_is_new(const struct merge *merge, const struct key *key, struct slice element, int64_t ms);
/* The key's deadline has passed: must it stay, as somebody may have moved the deadline? */
bool merge_outlives(const struct merge *merge, const struct entry *entry, uint64_t horizon);

#endif
