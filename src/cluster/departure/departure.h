/* Drains and safe stops. The cluster thread gathers the facts for rule.h, and publishes them to all threads.
 *
 *     none ── CLUSTER DRAIN ──▶ draining ◀── an obstacle comes or goes ──▶ drained ── stop ──▶ no member
 *
 * Drains are ordered as in Lamport's bakery algorithm. Each takes a ticket above all that its node has heard
 * of. A peer that has echoed the ticket has either sent its own, or will take a higher one. The echo also
 * shows that the peer was alive after the drain began.
 *
 *     LINK_DEPARTURE   its ticket, or 0 | the receiver's ticket | 1 + its room in bytes, or 0 without a limit
 *
 * It is sent whenever a field changes; a link begins with zeros. A stop takes no ticket, so two nodes that
 * ask at the same moment may both stop.
 *
 * Tests: test/blackbox/cluster/drain_test.py, the simulator's setting `removals`. */
#ifndef WEFT_CLUSTER_DEPARTURE_DEPARTURE_H
#define WEFT_CLUSTER_DEPARTURE_DEPARTURE_H

#include "base/notice.h"
#include "cluster/departure/rule.h"

struct departure_shared {
    _Atomic enum drain_mode mode; /* from the shards */
    _Atomic int64_t limit_bytes;  /* from shard 0: maxmemory, or 0 if this node may evict */
    _Atomic uint64_t facts[NOTICE_WORDS(struct departure_facts)];
};

/* A LINK_DEPARTURE. */
struct departure_notice {
    uint64_t ticket, echo, room;
};

struct cluster;
struct cluster_thread;
struct spread_view;

/* ---- any thread ---- */

/* At most a tick old, but with the present mode and state of loading. */
struct departure_facts departure_read_facts(const struct cluster *cluster);
/* For cluster_partitions_held. Operators stop a node at 0, so an unfinished drain keeps it above that. */
unsigned departure_count_held(const struct cluster *cluster);

/* ---- the cluster thread ---- */

/* After a step of placement, before the shards get its map. */
void departure_follow_placement(struct cluster_thread *t, const struct spread_view *view);
bool departure_hands_over(const struct cluster_thread *t); /* should its partitions move to other nodes? */
/* For a node that stops. A drain that has ended once counts, since the stop itself may cause an election. */
bool departure_has_drained(const struct cluster_thread *t);
bool departure_is_undecided(const struct cluster_thread *t); /* it has not, but has nothing to hand over */

#endif
