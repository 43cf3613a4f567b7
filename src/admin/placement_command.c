/* CLUSTER PLACEMENT: the members and their partitions as this node sees them, for operators and the console.
 * Test: test/blackbox/placement/cluster_map_test.py. */
#include <stdio.h>

#include "cluster/shard/peers.h"
#include "doctor/doctor.h"
#include "shard/rows.h"

static const char *state_of(const struct cluster *cluster, const struct placement_map *map, unsigned node)
{
    const struct cluster_member *member = &cluster->nodes[node];
    if (map->linked >> node & 1) {
        if (map->draining >> node & 1) return "draining";
        return atomic_load(&member->state) == CLUSTER_MEMBER_SERVES ? "serving" : "joining";
    }
    if (atomic_load(&member->is_relayed)) return "relayed";
    const bool is_long = atomic_load(&member->unheard_ms) >= DOCTOR_DEAD_US / 1000;
    return is_long && atomic_load(&cluster->serves) ? "dead" : "unreachable";
}

static char letter_of(const struct placement_partition *place, unsigned node)
{
    const bool is_assigned = place->assigned >> node & 1;
    if (place->serving >> node & 1) return is_assigned ? 'S' : 'H';
    if (place->gaining >> node & 1) return 'C';
    return is_assigned ? 'A' : '.';
}

static void reply_console(struct reply *reply, const struct cluster_member *member, const char *host)
{
    const unsigned port = atomic_load(&member->console_port);
    const bool is_ipv6 = strchr(host, ':');
    char url[MEMBER_ADDRESS_HOST_MAX + 32] = "";
    if (port && host[0])
        snprintf(url, sizeof url, "%s://%s%s%s:%u/", atomic_load(&member->console_has_tls) ? "https" : "http",
                 is_ipv6 ? "[" : "", host, is_ipv6 ? "]" : "", port);
    reply_field_text(reply, "console", url);
}

static void reply_node(struct reply *reply, const struct cluster *cluster, const struct placement_map *map,
                       unsigned node)
{
    const struct cluster_member *member = &cluster->nodes[node];
    char host[MEMBER_ADDRESS_HOST_MAX];
    char site[MEMBER_ZONE_MAX];
    char letters[PARTITION_COUNT];
    cluster_member_host(member, host);
    cluster_member_site(member, site);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) letters[p] = letter_of(&map->partitions[p], node);
    reply_map(reply, 11);
    row_integer(reply, "id", node);
    reply_field_text(reply, "zone", map->zones[node]);
    reply_field_text(reply, "host", host);
    row_integer(reply, "port", atomic_load(&member->client_port));
    reply_console(reply, member, host);
    reply_field_text(reply, "state", state_of(cluster, map, node));
    row_text(reply, "partitions", (struct slice){letters, sizeof letters});
    row_integer(reply, "home", home_of_term(atomic_load(&cluster->home.serving_term)) == node);
    row_integer(reply, "witness", map->witnesses >> node & 1);
    row_integer(reply, "tls_port", atomic_load(&member->tls_port));
    reply_field_text(reply, "site", site);
}

void cmd_cluster_placement(struct command_context *ctx)
{
    const struct cluster *cluster = shard_node(ctx->shard)->cluster;
    if (!cluster) {
        reply_error(ctx->reply, "ERR This server is no member of a cluster: cluster-node-id is not set");
        return;
    }
    const struct placement_map *map = peers_state(ctx->shard)->map;
    reply_array(ctx->reply, (uint64_t)__builtin_popcountll(map->members));
    for (uint64_t nodes = map->members; nodes; nodes &= nodes - 1)
        reply_node(ctx->reply, cluster, map, (unsigned)__builtin_ctzll(nodes));
}
