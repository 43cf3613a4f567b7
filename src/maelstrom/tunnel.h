/* tunnel: a link of the cluster on its way through Maelstrom's messages.
 *
 *   cluster ══ socket ══ tunnel ── {"type": "link", "id": 7, …} ──▶ tunnel ══ socket ══ cluster
 *                               ◀── {"type": "link", "id": -7, …} ──
 *
 * Who calls gives the number, a higher one each time; who is called answers with its negative. The rest of a
 * message is that of flow.h, or "end": true. As under TCP a short cut only delays; after a long one the
 * cluster gives up its link, and makes another.
 *
 * Invariants
 *  1. Only a number above all before it opens a tunnel: a late message revives none.
 *  2. Whoever speaks of a tunnel that is not there hears "end". So an "end" may be lost.
 *  3. What was written before a socket was closed is still carried, for a second.
 *
 * A part of the bridge, on its thread and its io. Tests: test/unit/maelstrom/maelstrom_bridge_test.c,
 * test/maelstrom/cluster.py. */
#ifndef WEFT_MAELSTROM_TUNNEL_H
#define WEFT_MAELSTROM_TUNNEL_H

#include <jansson.h>

#include "maelstrom/bridge.h"

/* The owner sets the first four; the rest begins as zeros. Nodes are numbered from 1. */
struct tunnels {
    struct io *io;
    const struct bridge_host *host;
    void *owner;
    void (*send)(void *owner, unsigned node, json_t *body); /* takes the body */
    struct tunnel *first;
    int64_t given_id, heard_ids[BRIDGE_NODES_MAX + 1]; /* the highest */
};

/* This node calls another one. Takes the socket. */
void tunnels_call(struct tunnels *all, unsigned node, io_socket socket);
/* A message of type "link". */
void tunnels_hear(struct tunnels *all, unsigned node, const json_t *body);
/* False: it is not one of a tunnel. */
bool tunnels_complete(struct tunnels *all, const struct io_completion *c);
/* Before each wait: sends what is due. Returns when more will be, `until_us` at the latest. */
int64_t tunnels_step(struct tunnels *all, int64_t until_us);
void tunnels_free(struct tunnels *all); /* their sockets go with the io */

#endif
