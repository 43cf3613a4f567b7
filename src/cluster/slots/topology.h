/* The cluster as Redis Cluster clients are shown it, with `cluster-enabled yes`.
 *
 * A partition is 64 consecutive slots. One of its holders is its *primary*, and the others are not shown.
 * Clients give each node one role: redis-py, node-redis and GLIDE take a node that is a replica of any range
 * for a replica of all, and then leave it out of SCAN and FLUSHALL, or send its keys elsewhere.
 *
 * A server without cluster-node-id is the primary of every slot. All functions run on a shard's thread.
 *
 * Tests: test/blackbox/cluster/slots_test.py, test/clients/cluster_test.py. */
#ifndef WEFT_CLUSTER_SLOTS_TOPOLOGY_H
#define WEFT_CLUSTER_SLOTS_TOPOLOGY_H

#include "cluster/shard/names.h"

#define TOPOLOGY_LONE_NODE 1 /* stands for a server without cluster-node-id */

/* Sets of nodes have a bit for each node ID. */
struct topology {
    unsigned self;
    uint64_t members, reachable;        /* `members` has this node, and no other witness */
    uint8_t primaries[PARTITION_COUNT]; /* 0: no member may hold it */
    unsigned unserved; /* so many have no holder in reach, and show a node that should hold them */
};

/* How one client reaches a node. */
struct endpoint {
    char id[PEERS_ID_LEN + 1];
    char ip[MEMBER_ADDRESS_HOST_MAX], hostname[MEMBER_ADDRESS_HOST_MAX]; /* either may be empty */
    uint16_t port; /* with TLS if the client's connection has it */
    uint16_t bus_port;
    bool is_tls;
};

struct slot_range {
    unsigned first, last, primary;
};

void topology_take(const struct shard *shard, struct topology *topology);
unsigned topology_primary(const struct shard *shard, unsigned partition); /* 0: none is in reach */
/* Moves `range`, all zeros at first, to the next one that has a primary. False: there is no more. */
bool topology_next_range(const struct topology *topology, struct slot_range *range);

void topology_endpoint(const struct session *session, unsigned node, struct endpoint *endpoint);
/* The same without a client. The caller has zeroed `endpoint` and set `is_tls`. */
void topology_describe(const struct shard *shard, unsigned node, struct endpoint *endpoint);
/* By cluster-preferred-endpoint-type. Empty: the client should keep the host that it has connected to. */
const char *topology_preferred_host(const struct config *config, const struct endpoint *endpoint);

/* False: the error of a server without cluster mode has been replied. */
static inline bool topology_is_shown(struct command_context *ctx)
{
    if (!ctx->config->cluster_enabled) cmd_cluster_refused(ctx);
    return ctx->config->cluster_enabled;
}
/* On a member: are clients sent to the nodes of `own_site` in its map? */
bool topology_prefers_own_site(const struct shard *shard);

#endif
