/* `consistency causal`: a node shows only states that are causally closed, and other nodes' frames whole.
 *
 * The cluster thread (causal.c) holds frames until their predecessors and causes are complete, and passes
 * them to shard 0 as a job. That shard (shard/jobs.c) locks all partitions, and applies each frame
 * whole or not at all.
 *
 * A repair reads its partitions at different moments of the source, so they are no consistent cut. Their
 * exchanges stop before the join, and what does not fit into memory waits on disk. A report that the source
 * has begun after the last of them is the *target*: it covers the causes of all that they bring. One job
 * joins them, with the frames that reach the target. If those are lost or too many, the exchanges are
 * refreshed. That takes only the keys that have changed since, so each attempt needs fewer frames than the
 * one before. If that does not help, the source is asked to pause its writes.
 *
 * At its start a node catches up as other nodes do (repair/pass.c), without serving. It goes back to that
 * only if it cannot use its disk for a large repair, or a join fails halfway:
 *
 *               the repair cannot be staged                no shard serves
 *     ORDERED ────────────────────────────────▶ CLOSING ────────────────────▶ CATCHING_UP ◀── start
 *        ▲                                         ▲                              │
 *        │ all that went by partition is complete  │ as from ORDERED              │ reports that were begun
 *        └───────────────────────────────────── SETTLING ◀────────────────────────┘ after the last join count
 *
 * Clients are served only in ORDERED. Only in CATCHING_UP do frames and joins go by partition. No state waits
 * for a peer to serve, so two causal nodes never wait for each other.
 *
 * Tests: test/blackbox/cluster/cluster_causal_test.py, the simulator. */
#ifndef WEFT_CLUSTER_CAUSAL_CAUSAL_H
#define WEFT_CLUSTER_CAUSAL_CAUSAL_H

#include "cluster/stream/frame.h"
#include "cluster/stream/vectors.h"

struct causal_step {
    struct frame *frame;         /* a reference */
    uint64_t complete;           /* its origin's position that needs no frame of this job */
    bool is_applied, is_blocked; /* set by the shard; neither: its time was up */
};

enum causal_outcome {
    CAUSAL_WAITS, /* the target is out of reach, and nothing has changed */
    CAUSAL_DONE,
    CAUSAL_STALE,  /* nothing has changed, and the exchanges need a refresh */
    CAUSAL_BROKEN, /* a part has been joined */
};

/* The cluster thread makes and frees it. Shard 0 has it from `todo` to `done`. */
struct causal_job {
    /* To join a staged repair. References; otherwise NULL. The steps count on the positions of `base`. */
    struct vector_report *base, *target;
    uint64_t first_exchange, last_exchange; /* those that precede the target */
    /* Set by the shard. */
    enum causal_outcome outcome;
    struct bitmap256 used;
    bool is_split; /* the last slice has given the WAL all that it had */
    /* Each frame comes after its predecessor and its causes. */
    size_t count;
    struct causal_step steps[];
};

#define CAUSAL_MAY_JOIN 1 /* in `joins`: by partition */
#define CAUSAL_ONE_JOIN 2

struct causal_shared {
    _Atomic(struct causal_job *) todo, done;
    _Atomic uint64_t joins;          /* a shard counts a join by partition before it makes it */
    _Atomic uint64_t sources;        /* the node IDs that these came from */
    _Atomic bool lacks_disk;         /* the repair under way could not write its overflow */
    _Atomic uint64_t serving_shards; /* those that may be running clients' commands */
};

struct cluster;
/* Any thread, before a join by partition. False: the node's state does not allow one. */
bool causal_count_join(struct cluster *cluster, unsigned source);

/* ---- the cluster thread's own ---- */

/* What it keeps of one origin. */
struct causal_origin {
    uint64_t stuck_at;  /* its complete position when the node began to wait for the rest, */
    int64_t stuck_us;   /* ... and when that was; or 0 */
    uint64_t released;  /* its frames up to here are no longer held */
    uint64_t unordered; /* its last frame that went by partition */
    uint64_t planned;   /* while a job is made: complete once that has run */
    size_t next;        /* ... the index of its first frame that is not in it */
    uint64_t detour;    /* a link over which it is followed beside its route (detours.c); or 0 */
    int64_t detour_us;  /* since when */
    int64_t retry_us;   /* not 0: its first held frame had to wait for a repair */
};

#endif
