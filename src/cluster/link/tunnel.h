/* Tunnels: links that run inside the links to a third member.
 *
 *     node 2 ── carrier ──▶ node 1 ── carrier ──▶ node 3
 *            └───────────── tunnel ─────────────┘
 *
 * Where every node holds everything, a peer relays an origin's frames from its own backlog. In a partial
 * cluster it has neither the frames nor the keys of other nodes' partitions. So two holders of a partition
 * that have no link open a tunnel, and replicate and repair over it as over any link, with the same
 * handshake. It carries no commands and no home keys, and a direct link replaces it.
 *
 *     LINK_TUNNEL   from u8 | to u8 | tunnel ID | enum tunnel_kind u8 | offset | bytes received | bytes
 *
 * The node in the middle keeps no state, and any member can be that node, a witness too. The ends bound what
 * it queues: each sends at most a window beyond what the other has received.
 *
 * The cluster thread only. Tests: test/blackbox/placement/relay_test.py, the simulator. */
#ifndef WEFT_CLUSTER_LINK_TUNNEL_H
#define WEFT_CLUSTER_LINK_TUNNEL_H

#include "io/io.h"

struct cluster_link;

struct tunnel {
    struct cluster_link *carrier; /* NULL once that has closed */
    uint64_t id;                  /* that the lower node has chosen; 0: the link is no tunnel */
    unsigned node;                /* at the other end */
    uint64_t sent, acked, received, told_received; /* bytes */
};

void tunnel_send(struct cluster_link *link, const struct io_slice *slices, int count);
bool tunnel_has_room(const struct cluster_link *link);

#endif
