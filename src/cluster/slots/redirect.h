/* The service that sends Redis Cluster clients to the right node, on a member with `cluster-enabled yes`.
 *
 * A command runs here if this node serves all its keys, whether or not it is their primary (topology.h).
 * Otherwise it gets MOVED, or CROSSSLOT if its keys are in several slots. A transaction is checked at EXEC.
 * A connection that seems to follow an outdated slot map gets one MOVED, although the command could run.
 * Shard channels are never redirected, because messages reach every node.
 *
 * Clients send DBSIZE, SCAN and KEYS to every primary and add up the replies. So these cover only the
 * partitions of which this node is the primary. FLUSHALL and FLUSHDB cover all that it serves. */
#ifndef WEFT_CLUSTER_SLOTS_REDIRECT_H
#define WEFT_CLUSTER_SLOTS_REDIRECT_H

#include "shard/service.h"

extern const struct service redirect_service;

#endif
