/* How far away each member is, for every choice of a holder, a source or a gateway.
 *
 * The order is: this node's zone, then other zones of its site, then other sites, and within the last two the
 * round trip in coarse steps. Without cluster-site, another zone counts as another site if its link is long.
 *
 * Tests: test/blackbox/cluster/sites_test.py, weft-sim --sites. */
#ifndef WEFT_CLUSTER_DISTANCE_H
#define WEFT_CLUSTER_DISTANCE_H

#include "crdt/lattice/dot.h"

/* As of the last tick. Sets of nodes have a bit for each node ID. */
struct distances {
    uint64_t far;             /* in other sites */
    uint8_t of[ORIGIN_NODES]; /* lower is nearer */
};

struct cluster_thread;

void distances_update(struct cluster_thread *t);
uint64_t distances_find_nearest(const struct distances *distances, uint64_t nodes);

#endif
