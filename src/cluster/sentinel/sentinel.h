/* Every node answers as a Redis Sentinel that watches one master: the home (cluster/home/home.h).
 *
 * Any node takes any command, so the answer only saves clients a hop. A node that knows of no home names no
 * master, and clients then ask the next one, which may be on the majority's side. Without home keys a node
 * names itself. Witnesses are never named. All functions run on a shard's thread.
 *
 * Tests: test/blackbox/cluster/sentinel_test.py, test/apps/sentinel_test.py. */
#ifndef WEFT_CLUSTER_SENTINEL_SENTINEL_H
#define WEFT_CLUSTER_SENTINEL_SENTINEL_H

#include "cluster/slots/topology.h"

extern const struct service sentinel_service; /* publishes +switch-master */

/* Sentinel has no way to say "the host that you have connected to". */
static inline const char *sentinel_host(const struct config *config, const struct endpoint *endpoint)
{
    const char *host = topology_preferred_host(config, endpoint);
    return host[0] ? host : endpoint->ip;
}

/* 0: there is none, or it is a witness. */
static inline unsigned sentinel_home(const struct shard *shard)
{
    const unsigned home = home_of_term(atomic_load(&shard_node(shard)->cluster->home.serving_term));
    const struct placement_map *map = peers_state(shard)->map;
    return (map->members & ~map->witnesses) >> home & 1 ? home : 0;
}

#endif
