/* Spreading partitions over the members: the cluster thread's part of `cluster-replication-factor`.
 *
 *     member table ─▶ ranking.h ─▶ who is assigned ─┐
 *     others' reports ─▶ who has and serves what ───┼─▶ holding.h ─▶ this node's reports, drops
 *     checks of those reports, confirmations ───────┘        └─────▶ the shards' map (rules/map.h)
 *
 * A move needs no protocol of its own. A node that gains a partition checks its holders' reports of it, finds
 * that it lacks what they name, and repairs (repair/catch_up.c). One that loses it keeps it in its reports
 * until the new holders have confirmed them (handover.c).
 *
 * While the cluster is *partial*, a peer gets only the batches of partitions that it takes, and a position is
 * complete on a node that has the origin's changes to those partitions.
 *
 * Tests: test/blackbox/placement/placement_test.py. */
#ifndef WEFT_CLUSTER_PLACEMENT_SPREAD_H
#define WEFT_CLUSTER_PLACEMENT_SPREAD_H

#include "cluster/placement/rules/holding.h"
#include "cluster/placement/rules/map.h"
#include "cluster/placement/rules/ranking.h"
#include "cluster/shared_bitmap.h"

#define SPREAD_NO_FACTOR (-1)

struct spread_shared {
    /* From the shards. */
    _Atomic int wanted_factor; /* CONFIG SET; SPREAD_NO_FACTOR once the cluster thread has taken it */
    _Atomic int64_t grace_ms;
    /* To the shards. */
    _Atomic int table_factor;      /* for CONFIG GET; the map follows it a little later */
    _Atomic bool is_factor_edited; /* as in struct membership_status */
    struct shared_bitmap ignored;  /* partitions that take no changes, repairs or reports */
    struct shared_bitmap drops;
    /* For the archive: partitions without data, or whose data other nodes have confirmed. */
    struct shared_bitmap released;
    /* For INFO; the counts are of partitions. */
    _Atomic unsigned factor, assigned, served, held, moving, unserved;
    _Atomic unsigned impaired; /* partitions whose commands go to an unfit node, for want of a better one */
    _Atomic uint64_t dropped;
};

/* ---- the cluster thread's own ---- */

struct spread_partition {
    enum holding state;
    int64_t since_us;             /* in that state; SERVES counts from GAINS */
    uint64_t sealed_in;           /* the version of the first map that does not serve it */
    uint64_t final_round;         /* the first report that has its last vector; 0: unknown yet */
    uint64_t confirmed;           /* node IDs */
    uint64_t dropped_time;        /* of this origin's newest write that was dropped with it */
    uint64_t dropped_reused_time; /* the same with a reused origin (origins/reuse.h) */
    uint64_t caught_up_round;     /* the first report since it has lacked nothing but those writes; or 0 */
    bool has_new_origin;          /* since the drop, so it can do without them */
};

enum handover_stage {
    HANDOVER_IDLE,
    HANDOVER_JOINS,  /* shards may still be in the operations that brought the data */
    HANDOVER_STORES, /* the WAL or a snapshot is being written */
};

/* What this node knows of one origin's partitions. */
struct spread_peer {
    struct bitmap256 unserved, ignored; /* by its newest report */
    struct bitmap256 verified;          /* holding.h */
    uint64_t received_at_gain;          /* the position of its frames when a partition last began to gain */
    /* Once it has ended: the partitions that are known to have its changes up to `vouched_position`. */
    struct bitmap256 vouched;
    uint64_t vouched_position;
    /* The partitions that it has sealed, and that this node is about to confirm (handover.c). */
    enum handover_stage stage;
    struct bitmap256 confirms, stored; /* `stored`: as of its report of `stored_round` */
    uint64_t round, stored_round, ticket;
    int64_t joined_ms;
};

/* See spares.c. */
struct spares {
    struct bitmap256 taken;
    uint64_t absent; /* as of the last step, like `limit_bytes` */
    int64_t limit_bytes;
    int64_t room; /* for so many more */
    unsigned declined;
    bool has_shed; /* it takes none before those two change, or it would copy and drop them in turn */
};

struct spread {
    bool is_partial, has_started;
    bool wants_origin; /* a partition cannot get back the writes that this node has dropped with it */
    bool is_due;       /* something has happened that may move a partition */
    bool may_divert;   /* cluster-forward-when-unfit */
    bool shows_slots;  /* cluster-enabled */
    int64_t stepped_us, patience_us, unserved_since_us;
    uint64_t gains;            /* how often a partition has begun to gain */
    uint64_t absent;           /* node IDs */
    struct bitmap256 takes;    /* holding_takes_changes() */
    struct bitmap256 serves;   /* HOLDING_SERVES */
    struct placement_map *map; /* the newest; a reference */
    struct placement_map draft;
    struct ranking ranking;
    struct spares spares;
    struct spread_partition partitions[PARTITION_COUNT];
};

#endif
