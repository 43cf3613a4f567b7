/* The shards' part of cluster-wide keyspace events (cluster/events/events.h). */
#ifndef WEFT_CLUSTER_EVENTS_SHARD_SERVICE_H
#define WEFT_CLUSTER_EVENTS_SHARD_SERVICE_H

#include "cluster/shard/peers.h"

extern const struct service cluster_events_service;

/* A repair is about to join changes whose events have not fired here. The partition is locked. */
void cluster_events_note_repair(struct peers_shard *peers, unsigned partition);
/* After a command has changed subscriptions, while it holds its locks. Returns the `confirmed_version` that
 * its reply has to wait for (E1), or 0. */
uint64_t cluster_events_note_subscription(struct cluster *cluster);

#endif
