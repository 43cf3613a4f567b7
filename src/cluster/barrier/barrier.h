/* The barrier: how a cluster whose keys merge replaces its data (load/loader.h).
 *
 * A flush removes only the writes that its node has seen. So all members first close and exchange their
 * writes, and a node whose data is older than the last load is no longer linked.
 *
 *     shard 0 (load/members/)  ── report ─▶  cluster thread  ◀─ LINK_BARRIER ─▶  every other member
 *     gate, record, keys       ◀─ orders ──  rule.h
 *
 *     LINK_BARRIER     struct barrier_message
 *     LINK_LOAD_KEYS   load/members/members.h
 *
 * A cluster that has never staged a load sends neither. Tests: test/blackbox/load/members_test.py. */
#ifndef WEFT_CLUSTER_BARRIER_BARRIER_H
#define WEFT_CLUSTER_BARRIER_BARRIER_H

#include "cluster/barrier/rule.h"
#include "cluster/cluster.h"

/* From shard 0. */
struct barrier_report {
    uint64_t readings;            /* how often the node has read its files; an archive may be restored late */
    struct barrier_record record; /* as they had it */
    uint64_t is_wanted;           /* a load has been staged here */
    struct barrier_attempt wish;  /* for this node to coordinate, unless its ID is 0 */
    uint64_t written, worked;     /* the last tasks whose record is in the WAL; whose work is done */
    uint64_t failed, failure;     /* an attempt's ID, and an enum barrier_cause */
    uint64_t limit_bytes;         /* maxmemory */
};

/* From the cluster thread. Sets of nodes are words with a bit for each ID. */
struct barrier_orders {
    uint64_t readings; /* that these are based on */
    uint64_t task;     /* rises with each change of the step or the record */
    struct barrier_notice own;
    uint64_t is_outdated; /* it has been refused for its old data, and has had no link since */
    uint64_t goes_on;     /* a peer is in the attempt that this node has committed */
    uint64_t awaited, absent;
    uint64_t reopening;                 /* linked members of its last attempt that are about to serve again */
    uint64_t limit_bytes[ORIGIN_NODES]; /* 0: none, or unknown */
    uint8_t writers[PARTITION_COUNT];   /* the member of the attempt that gets each partition's keys */
};

struct barrier_shared {
    _Atomic uint64_t report[NOTICE_WORDS(struct barrier_report)];
    _Atomic uint64_t orders[NOTICE_WORDS(struct barrier_orders)];
    _Atomic bool forbids_merge; /* the cluster with identity_shared.other_id has another last load */
};

/* ---- the cluster thread ---- */

struct cluster_link;

void barrier_greet(struct cluster_link *link);
bool barrier_check_greeting(struct cluster_link *link); /* after the proof. False: the link has failed */
/* A partition that moved during an attempt could miss the flush, or lose its writer. */
bool barrier_holds_placement(const struct cluster_thread *t);

#endif
