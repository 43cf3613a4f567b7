/* Forwarding: any client can use any node, even if that holds only some partitions (placement/rules/map.h).
 *
 *              entry node                                     holder
 *     client ─▶ route.c ─▶ window.c ── one request ──▶ proxy.c ─▶ a session without a socket
 *                  │ runs here          for each holder              │
 *     client ◀─ output with holes ◀─ splice.c ◀────── replies ◀──────┘
 *
 * The commands that a client sends in one iteration form a *window*. Those on served partitions run at once,
 * and each of the others leaves a hole in the client's output. When all holders have replied, the holes are
 * filled and the next window begins. A *proxy* lives for one request, or for as long as it watches keys. It
 * is routed like any client, so it passes on what its node no longer serves.
 *
 * Commands on home keys go to the home in the same way, whatever the map says (home_routes.c). Some commands
 * also wait for a round trip without a proxy (syncs.c): a listing of keys, and a change of scripts or of
 * subscriptions. A connection can ask to read this node's copy of them instead (replica_reads.c).
 *
 * A command that may block is *parked*: it has a window of its own and stays at the head of the client's
 * input. Its holder can then hand it back unexecuted, and it is routed again. A blocked pop runs only when
 * the entry node has accepted an offer (offers.c). An EXEC is parked if a part of it runs here
 * (transaction.c).
 *
 * Invariants
 *  F1 Nothing is sent twice, unless its holder has said that it did not run, or it is a parked command that
 *     has changed nothing: a pop with no accepted offer, or a command for the home that may be repeated.
 *  F2 Within a window, all commands on one partition go to one node, in order.
 *  F3 Before a client uses a partition on another node than the one it last wrote it on, it waits, for a
 *     limited time, until that write has been replicated (writes.c). It does so again for a new holder.
 *  F4 A client has one window, which is bounded in commands and bytes. A proxy with many bytes of replies
 *     pauses until its client has taken them. No window begins, and no proxy replies, on a congested link.
 *  F5 The records of other clients pass a large request or reply. The later ones of its own window are sent
 *     as large too, so they do not.
 *  F6 After a reset of its link, a proxy starts no command before the entry node has answered it again.
 *
 * Tests: test/blackbox/placement/forwarding_test.py, test/unit/cluster/own_writes_test.c. */
#ifndef WEFT_CLUSTER_FORWARD_FORWARD_H
#define WEFT_CLUSTER_FORWARD_FORWARD_H

#include "shard/service.h"

extern const struct service forwarding_service; /* after peers_service and home_service */

#endif
