/* Gateways: data crosses the line to a site once, to one node, from which its neighbours get it.
 *
 * The gateway for a far member is the neighbour with the highest ID that takes all of this node's partitions
 * and does not decline. This node follows the member through it, and leaves repairs from the member to it.
 * The gateway's reports then show what this node lacks. As a gateway has a higher ID, there is no cycle.
 * Nodes that serve and nodes that join choose among their own kind.
 *
 * A node declines a member that it cannot reach although a peer can, or from which its last repair has
 * failed. So after a split nobody has to guess whether the gateway is still dialling.
 *
 * A gateway that stays far behind a member, or whose neighbours all stay far behind it, *resigns*. It
 * declines that member, and follows it through the next gateway, for as long as that one keeps up. If the
 * last one is slow too, the whole line probably is. So it tries for longer before it *recalls* the others.
 *
 * A repair from afar that has begun goes on, whoever the gateway is by then; of two, that of the higher ID.
 * The neighbours begin none until they have all that it has brought.
 *
 * Tests: test/blackbox/cluster/sites_test.py, weft-sim --sites. */
#ifndef WEFT_CLUSTER_GATEWAY_H
#define WEFT_CLUSTER_GATEWAY_H

#include "crdt/lattice/dot.h"

#define GATEWAY_REPAIRS UINT64_MAX

/* What a node tells its neighbours (condition.h). Sets of nodes have a bit for each node ID. */
struct gateway_notice {
    uint64_t declined;
    uint64_t recalled; /* for these, nodes that have resigned are to try again */
    /* Its reports from this round on have all that it has repaired from afar. GATEWAY_REPAIRS: it is at
     * it. */
    uint64_t repaired_round;
};

struct gateways {
    struct gateway_notice notice;
    uint64_t barred;                /* far nodes from which this one must not repair now */
    uint8_t relays[ORIGIN_NODES];   /* the node through which this one should follow it; 0: none */
    uint64_t resigned;              /* far nodes */
    int64_t since_us[ORIGIN_NODES]; /* it last followed that node through another */
};

struct cluster_link;
struct cluster_thread;
struct replog;

uint64_t gateway_find_hinted(const struct cluster_thread *t); /* the nodes to which a peer has a link */
/* Is it better to wait for a link to that far origin than to ask this peer to relay it? */
bool gateway_expects_link(const struct cluster_link *link, const struct replog *log);

#endif
