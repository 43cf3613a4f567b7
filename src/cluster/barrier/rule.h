/* The rule by which the members of a cluster load data whose keys merge. See barrier.h.
 *
 * Each node sends its peers a *notice* of its whole state. The members of an *attempt* go through the same
 * steps, and none begins a step before all have passed the previous one:
 *
 *     IDLE ─▶ CLOSES ─▶ GETS_WRITES ─▶ VOTES ─▶ COMMITS ─▶ FLUSHES ─▶ GETS_FLUSHES ─▶ APPLIES ─▶ GETS_KEYS
 *      ▲ │    └─── a fault: nothing changes ┘   └─── a fault: the data stays partial ───────────     │
 *      │ └─ its data is partial, and a peer's is complete ─▶ CATCHES_UP ─┐                           ▼
 *      └───────────────────────────────────────────────────────────── OPENS ◀──────────────────── STORES
 *
 * VOTES and COMMITS are a two-phase commit. A node that has voted stays closed, even after a restart, until
 * it learns of a commit, or that there can be none.
 *
 * A node's *ticket* changes when it restarts or leaves an attempt. An attempt is valid only for the tickets
 * that it began with, so it ends everywhere when it ends anywhere, and nobody can return to it.
 *
 * Invariants
 *  B1 No node flushes before every member is closed, has the others' writes, and has stored the commit.
 *  B2 No key is applied before every member has flushed.
 *  B3 A node whose record is complete has stored all of its part of that load, or is a newcomer that copies.
 *  B4 Two linked nodes have committed the same attempt, or one has voted for what the other has committed.
 *
 * Sets of nodes are words with a bit for each node ID. Pure. Tests: test/unit/cluster/barrier_test.c. */
#ifndef WEFT_CLUSTER_BARRIER_RULE_H
#define WEFT_CLUSTER_BARRIER_RULE_H

#include "crdt/lattice/dot.h"

/* The structures up to the notice are stored or sent as they are, so they consist of whole words. */

struct barrier_attempt {
    uint64_t id;     /* random, with the coordinator's node ID as in origin_id(); 0: there is none */
    uint64_t number; /* higher than that of the last committed attempt */
    uint64_t source; /* the ID that LOAD STAGE has returned; 0: it removes a partial load */
    uint64_t keys;
    int64_t time_ms;    /* when it began. Once committed: no write that it replaces is later */
    uint64_t forgotten; /* the nodes that had left the cluster by then */
};

/* What a node stores with its data. All zeros: it has seen no load. */
struct barrier_record {
    struct barrier_attempt committed;
    uint64_t is_partial;
    uint64_t vote; /* the ID of a later attempt, or 0 */
};

#define BARRIER_NO_DATA INT64_MAX

/* What the ends of a link compare before it opens. */
struct barrier_greeting {
    struct barrier_record record;
    int64_t oldest_ms; /* the earliest time in its version vectors, or BARRIER_NO_DATA */
};

enum barrier_step {
    BARRIER_IDLE,
    BARRIER_CLOSES,
    BARRIER_GETS_WRITES,
    BARRIER_VOTES,
    BARRIER_COMMITS,
    BARRIER_FLUSHES,
    BARRIER_GETS_FLUSHES,
    BARRIER_APPLIES,
    BARRIER_GETS_KEYS,
    BARRIER_STORES,
    BARRIER_CATCHES_UP,
    BARRIER_OPENS,
};

/* Why an attempt has ended early. */
enum barrier_cause {
    BARRIER_NO_CAUSE,
    BARRIER_LOST_MEMBER,
    BARRIER_NEW_MEMBER,
    BARRIER_RIVAL,
    BARRIER_ABORTED, /* the caller finds this one and the rest */
    BARRIER_KEYS_MOVE,
    BARRIER_CANNOT_STORE,
    BARRIER_NO_MEMORY,
    BARRIER_BAD_KEY,
    BARRIER_LOADER_FAILED,
    BARRIER_CAUSES
};

struct barrier_notice {
    struct barrier_record record; /* it may not be durable yet */
    uint64_t is_copying;          /* a newcomer that has taken a complete record, but not the data yet */
    uint64_t ticket;
    uint64_t view; /* a digest of all members' tickets. While IDLE, 0 says that it cannot begin an attempt */
    struct barrier_attempt attempt; /* the one that it is in, or was in last */
    uint64_t members;               /* of that attempt */
    uint64_t step, has_passed;
    uint64_t cause, culprit; /* why it has left the attempt, and because of which node */
    uint64_t declined;       /* the ID of an attempt that no member can commit */
};

/* All zeros but for `node`, a random ticket and the stored record is a node that has just started. */
struct barrier {
    unsigned node;
    struct barrier_notice own;
    uint64_t answered[ORIGIN_NODES]; /* the last attempt of each coordinator that it has joined or refused */
    uint64_t awaited;                /* the nodes that kept the last call from going on */
};

struct barrier_facts {
    uint64_t members; /* with this node, and any that is linked */
    /* The newest of each linked member's present process. NULL for the others, and for this node. */
    const struct barrier_notice *notices[ORIGIN_NODES];
    uint64_t placement; /* a digest of where keys live, on which the members must agree */
    bool is_ready;      /* it has its data, and no keys are moving */
    bool is_whole;      /* it has copied its part of the data since its start */
    int64_t newest_ms;  /* the latest time in the version vectors that it knows, while it VOTES */
    uint64_t caught_up; /* it has all that these nodes had when they made their notices */
    bool is_covered;    /* ... and those of them with complete records hold all its partitions */
    bool has_worked;    /* the work of its step is done, and the record is durable */
    enum barrier_cause failure;
    const struct barrier_attempt *wish; /* for this node to coordinate, or NULL */
};

/* Makes at most one transition. Call it again, with new facts, whenever those or `own` have changed. */
void barrier_advance(struct barrier *barrier, const struct barrier_facts *facts);

static inline bool barrier_is_in_attempt(const struct barrier_notice *notice)
{
    return notice->step >= BARRIER_CLOSES && notice->step <= BARRIER_STORES;
}

static inline bool barrier_refuses_clients(const struct barrier_notice *notice)
{
    return notice->step != BARRIER_IDLE || notice->record.vote || notice->record.is_partial;
}

static inline unsigned barrier_coordinator(const struct barrier_attempt *attempt)
{
    return attempt->id % ORIGIN_NODES;
}

/* ---- links ---- */

bool barrier_may_link(const struct barrier_record *a, const struct barrier_record *b); /* B4 */
/* Has a node that may not link nothing from before the other's load, so that it can take that record? */
bool barrier_is_newcomer(unsigned node, const struct barrier_greeting *greeting,
                         const struct barrier_record *other);
void barrier_join_as_newcomer(struct barrier *barrier, const struct barrier_record *other);

#endif
