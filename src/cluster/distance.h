/* How far away each member is, for every choice of a holder, a source or a relay.
 *
 * The order is: this node's zone, then other zones of its site, then other sites, and within the last two the
 * round trip in coarse steps. Without cluster-site, another zone counts as another site if its link is long.
 *
 * With full copies, one node of a site follows each far member, and the others follow that node. So a write
 * crosses the line once. It is the highest in a hashed order among those that have a link to the member.
 * Nodes may disagree, which costs duplicates; as each follows only a higher one, there is no cycle. Likewise
 * one node at a time repairs from another site, and the others then repair from that node.
 *
 * Tests: test/blackbox/cluster/sites_test.py, weft-sim --sites. */
#ifndef WEFT_CLUSTER_DISTANCE_H
#define WEFT_CLUSTER_DISTANCE_H

#include "crdt/lattice/dot.h"

/* As of the last tick. Sets of nodes have a bit for each node ID. */
struct distances {
    uint64_t far;                 /* in other sites */
    uint8_t of[ORIGIN_NODES];     /* lower is nearer */
    uint8_t relays[ORIGIN_NODES]; /* the node through which this one should follow it; 0: none */
    unsigned repairer;            /* the last neighbour that has repaired from afar */
    int64_t handover_ends_us;     /* until then this node leaves that to it */
};

struct cluster_link;
struct cluster_thread;
struct replog;

/* Has this link's line just come back, so that one to that origin will follow? */
bool distances_expect_link(const struct cluster_link *link, const struct replog *log);
bool distances_repairs_from_afar(const struct cluster_thread *t);
/* May the repair begin its exchanges? `is_new`: the neighbours cannot know of it yet. Of two that begin at
 * once, the lower node ID goes on. */
enum distance_turn { TURN_IS_OWN, TURN_IS_OPEN, TURN_IS_TAKEN };
enum distance_turn distances_take_turn(const struct cluster_thread *t, bool is_new);
/* The check of this peer's report has made no progress since then. From when does that ask for a repair? */
int64_t distances_wait_until_us(const struct cluster_link *link, int64_t since_us);

uint64_t distances_find_nearest(const struct distances *distances, uint64_t nodes);

#endif
