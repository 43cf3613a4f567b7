/* Adoption: how data without dots gets into a cluster. It comes from a former standalone server, an RDB or
 * AOF file, or a member of release 0.1.0. Nodes with the same files give the data the same dots
 * (crdt/partition/derived.h). Different files may have the same keys too, and a join would double these
 * lists. So such nodes take turns, the newest data first, and each copies the cluster before it writes,
 * with a replication factor only the partitions that it has keys of.
 *
 *     LOADING ─▶ SURVEYS ─▶ STASHES ─▶ JOINS ─▶ WRITES ─▶ SAVES ─▶ SPREADS ─▶ MEMBER
 *        │          └─────────────── it is empty ───────────────────────────▶ ▲
 *        └─────────────────────────── its data has dots ────────────────────────┘
 *
 *     SURVEYS  asks its seeds what they are and have (survey.h), until it is its turn. It has no links.
 *              It stays here while a member of 0.1.0 runs, since that member's data still changes.
 *     STASHES  sets its data aside, and empties the partitions.
 *     JOINS    catches up as an empty node.
 *     WRITES   adds the keys that the cluster lacks, or, if the cluster began with another
 *              copy of the same 0.1.0 data, the changes that only this node had (basis.h).
 *     SAVES    writes the first snapshot with dots.
 *     SPREADS  waits until its peers have what it wrote, so that the next node finds it.
 *
 * The cluster thread leaves SURVEYS, JOINS and SPREADS (turn.c). Shard 0 leaves the others
 * (shard/service.c).
 *
 * Invariants
 *  A1 Before JOINS the partitions are passive, and no other node sees them.
 *  A2 From loading data without dots until SAVES the WAL rests, so a restart finds the files unchanged.
 *  A3 A key is written in one operation, and so are a partition's changes. A second attempt skips those that
 *     the cluster has from the first.
 *
 * Tests: test/blackbox/cluster/adoption_test.py, test/blackbox/upgrade/old_members_test.py,
 * test/released/stored_test.py. */
#ifndef WEFT_CLUSTER_ADOPT_ADOPTION_H
#define WEFT_CLUSTER_ADOPT_ADOPTION_H

#include "cluster/cluster.h"

/* Both enums are sent in surveys. Only older releases send ADOPTION_FOLLOWS and ADOPTION_MIRROR. */
enum adoption_phase {
    ADOPTION_LOADING,
    ADOPTION_SURVEYS,
    ADOPTION_FOLLOWS, /* it is the replica of a member of 0.1.0 */
    ADOPTION_STASHES,
    ADOPTION_JOINS,
    ADOPTION_WRITES,
    ADOPTION_SAVES,
    ADOPTION_SPREADS,
    ADOPTION_MEMBER,
};

enum adoption_data {
    ADOPTION_EMPTY,
    ADOPTION_PLAIN,  /* of a standalone server */
    ADOPTION_OLD,    /* the files of a member of 0.1.0 */
    ADOPTION_MIRROR, /* replicated from a member of 0.1.0 */
};

struct adoption {
    _Atomic uint8_t phase;         /* enum adoption_phase */
    _Atomic uint8_t data;          /* enum adoption_data */
    _Atomic int64_t rank_ms;       /* how new the data is */
    _Atomic uint32_t lineage;      /* names its cluster of 0.1.0; 0: unknown */
    _Atomic uint64_t former_nodes; /* a bit for each member of that cluster */
    _Atomic bool is_share;         /* of a cluster's keys, which other nodes may be importing too */
    _Atomic bool rests;            /* the WAL does */
    struct member_address seeds[MEMBERSHIP_SEEDS_MAX]; /* constant */
    unsigned seed_count;
    bool has_serving_peer; /* when its turn came */
    /* Partitions in which it has nothing to write, so that it need not copy them. Set before JOINS. */
    struct shared_bitmap unneeded;
    /* Some keys that it has written may be ordinary keys with home names, which clients do not see until the
     * home has adopted them. Until then the node is not ready, and keeps their partitions to watch them. */
    _Atomic bool has_strays;
    /* Encoded, or empty. The cluster thread's in SURVEYS and MEMBER; else shard 0's. */
    struct buffer basis;
    struct adoption_work *work; /* the shards' */
};

static inline enum adoption_phase adoption_phase(const struct cluster *cluster)
{
    return atomic_load(&cluster->adoption->phase);
}

/* The partitions that the node must hold to add its data. */
static inline struct bitmap256 adoption_needs(const struct cluster *cluster)
{
    if (adoption_phase(cluster) == ADOPTION_MEMBER && !atomic_load(&cluster->adoption->has_strays))
        return (struct bitmap256){0};
    return bitmap_without(bitmap_all(), shared_load(&cluster->adoption->unneeded));
}

/* ---- the cluster thread (turn.c) ---- */

struct io_completion;

int64_t adoption_waited_ms(const struct cluster_thread *t); /* of cluster-start-wait-ms */
/* Node IDs. These have no data with dots, and link when their turn has come. */
uint64_t adoption_waiting_peers(const struct cluster_thread *t);
bool adoption_awaits_peer(const struct cluster_thread *t); /* whose turn comes before its own */
/* The membership has caught up. False: the node does not serve yet. */
bool adoption_lets_serve(struct cluster_thread *t);
/* While the node has no links: takes an incoming connection, which may be a survey. */
void adoption_accept(struct cluster_thread *t, io_socket socket);
bool adoption_complete(struct cluster_thread *t,
                       const struct io_completion *completion); /* was it its own? */
/* For the body of a LINK_HELLO. True: it was a survey, and the answer is appended to `out`. */
bool adoption_answer(struct cluster_thread *t, struct slice hello, struct buffer *out);
bool adoption_close(struct cluster_thread *t); /* true: connections are still closing */

#endif
