/* Primaries and addresses, from the placement map and the member table. See topology.h. */
#include "cluster/slots/topology.h"

#include <stdio.h>

/* ---- primaries ---- */

bool topology_prefers_own_site(const struct shard *shard)
{
    return shard_config(shard)->cluster_prefer_own_zone || peers_state(shard)->map->has_sites;
}

unsigned topology_primary(const struct shard *shard, unsigned partition)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    if (!cluster) return TOPOLOGY_LONE_NODE;
    const struct placement_partition *place = &peers_state(shard)->map->partitions[partition];
    return topology_prefers_own_site(shard) ? place->first : place->best;
}

void topology_take(const struct shard *shard, struct topology *topology)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    topology->self = cluster ? cluster->node : TOPOLOGY_LONE_NODE;
    topology->members = topology->reachable = UINT64_C(1) << topology->self;
    if (cluster) {
        topology->members |= peers_state(shard)->map->members & ~peers_state(shard)->map->witnesses;
        topology->reachable |= peers_state(shard)->map->linked;
    }
    topology->unserved = 0;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        topology->primaries[p] = (uint8_t)topology_primary(shard, p);
        if (topology->primaries[p]) continue;
        /* Some clients refuse a map with holes, and could not use the other slots either. */
        const uint64_t assigned = peers_state(shard)->map->partitions[p].assigned & topology->members;
        topology->primaries[p] = assigned ? (uint8_t)__builtin_ctzll(assigned) : 0;
        topology->unserved++;
    }
}

bool topology_next_range(const struct topology *topology, struct slot_range *range)
{
    unsigned p = (range->last + 1) / PARTITION_SLOTS;
    while (p < PARTITION_COUNT && !topology->primaries[p]) p++;
    if (p == PARTITION_COUNT) return false;
    range->first = p * PARTITION_SLOTS;
    range->primary = topology->primaries[p];
    while (p < PARTITION_COUNT && topology->primaries[p] == range->primary) p++;
    range->last = p * PARTITION_SLOTS - 1;
    return true;
}

/* ---- addresses ---- */

/* Returns the port that the client has connected to. A Unix socket has none, and gets the loopback
 * address. */
static uint16_t split_local_address(const struct session *session, char ip[MEMBER_ADDRESS_HOST_MAX])
{
    const char *address = session->local_address;
    const char *colon = strrchr(address, ':');
    if (session->flags & SESSION_UNIX || !colon) {
        snprintf(ip, MEMBER_ADDRESS_HOST_MAX, "127.0.0.1");
        return 0;
    }
    const int brackets = *address == '[';
    snprintf(ip, MEMBER_ADDRESS_HOST_MAX, "%.*s", (int)(colon - address) - 2 * brackets, address + brackets);
    return (uint16_t)strtoul(colon + 1, NULL, 10);
}

static void copy_host(char host[MEMBER_ADDRESS_HOST_MAX], const struct config_text *text)
{
    if (text->len) snprintf(host, MEMBER_ADDRESS_HOST_MAX, "%s", text->ptr);
}

static void describe_self(const struct config *config, struct endpoint *endpoint)
{
    copy_host(endpoint->ip, &config->cluster_announce_ip);
    copy_host(endpoint->hostname, &config->cluster_announce_hostname);
    endpoint->port = endpoint->is_tls ? cluster_tls_port(config) : cluster_client_port(config);
}

/* Also this node, so that all nodes name it alike. What the table lacks yet stays as it is. */
static void describe_member(const struct cluster_member *member, struct endpoint *endpoint)
{
    char host[MEMBER_ADDRESS_HOST_MAX];
    const uint16_t tls_port = endpoint->is_tls ? atomic_load(&member->tls_port) : 0;
    cluster_member_host(member, host);
    if (host[0]) memcpy(endpoint->ip, host, sizeof host);
    cluster_member_hostname(member, endpoint->hostname);
    endpoint->port = tls_port ? tls_port : atomic_load(&member->client_port);
    endpoint->bus_port = atomic_load(&member->port);
}

void topology_describe(const struct shard *shard, unsigned node, struct endpoint *endpoint)
{
    const struct node *server = shard_node(shard);
    const struct config *config = shard_config(shard);
    const struct cluster *cluster = server->cluster;
    if (!cluster || node == cluster->node) describe_self(config, endpoint);
    if (cluster && (node != cluster->node || cluster_has_member(cluster, node)))
        describe_member(&cluster->nodes[node], endpoint);
    if (cluster)
        peers_write_id(cluster, node, endpoint->id);
    else
        memcpy(endpoint->id, server->run_id, sizeof endpoint->id);
}

void topology_endpoint(const struct session *session, unsigned node, struct endpoint *endpoint)
{
    const struct config *config = shard_config(session->shard);
    *endpoint = (struct endpoint){0};
    const uint16_t local_port = split_local_address(session, endpoint->ip);
    endpoint->is_tls = session->role == SESSION_OF_SERVER ? config->tls_port && local_port == config->tls_port
                                                          : config->tls_sentinel;
    topology_describe(session->shard, node, endpoint);
}

const char *topology_preferred_host(const struct config *config, const struct endpoint *endpoint)
{
    if (config->cluster_preferred_endpoint_type == CONFIG_ENDPOINT_UNKNOWN_ENDPOINT) return "";
    const bool wants_name = config->cluster_preferred_endpoint_type == CONFIG_ENDPOINT_HOSTNAME;
    return wants_name && endpoint->hostname[0] ? endpoint->hostname : endpoint->ip;
}
