/* How CLUSTER commands name nodes: by IDs in the form of Redis Cluster's, or by their numbers. */
#ifndef WEFT_CLUSTER_SHARD_NAMES_H
#define WEFT_CLUSTER_SHARD_NAMES_H

#include "cluster/shard/peers.h"

#define PEERS_ID_LEN 40

/* It is permanent, and the same on every node. */
void peers_write_id(const struct cluster *cluster, unsigned node, char id[PEERS_ID_LEN + 1]);
/* The member that argv[index] names. 0: there is none, and the error has been replied. */
unsigned peers_arg_node(struct command_context *ctx, int index);

#endif
