/* The CLUSTER subcommands that describe nodes and their slots. See topology.h.
 *
 * MYID, NODES and INFO also answer on a member without `cluster-enabled`. Each node then takes commands for
 * every slot, and is shown with all of them.
 *
 * Tests: test/blackbox/cluster/slots_test.py. */
#include "cluster/slots/topology.h"

#include <stdio.h>

#include "base/crc.h"
#include "shard/rows.h"

static bool is_in_cluster(struct command_context *ctx)
{
    return shard_node(ctx->shard)->cluster || topology_is_shown(ctx);
}

static bool takes_clients(const struct command_context *ctx)
{
    const struct cluster *cluster = shard_node(ctx->shard)->cluster;
    return !cluster || cluster_takes_clients(cluster);
}

static void take_for_client(const struct command_context *ctx, struct topology *topology)
{
    struct cluster *cluster = shard_node(ctx->shard)->cluster;
    if (cluster) atomic_store(&cluster->has_shown_slots, true);
    topology_take(ctx->shard, topology);
}

/* A node that has not joined knows too little. On this error clients ask the next one. */
static bool take_for_routing(struct command_context *ctx, struct topology *topology)
{
    if (!topology_is_shown(ctx)) return false;
    if (!takes_clients(ctx)) {
        reply_error(ctx->reply, "LOADING This node is joining its cluster. Ask another node for the slots");
        return false;
    }
    take_for_client(ctx, topology);
    return true;
}

static bool has_node(uint64_t nodes, unsigned node)
{
    return nodes >> node & 1;
}

void cmd_cluster_help(struct command_context *ctx)
{
    if (is_in_cluster(ctx)) cmd_container_help(ctx);
}

/* ---- IDs ---- */

void cmd_cluster_myid(struct command_context *ctx)
{
    const struct node *node = shard_node(ctx->shard);
    char id[PEERS_ID_LEN + 1];
    if (!is_in_cluster(ctx)) return;
    if (node->cluster) peers_write_id(node->cluster, node->cluster->node, id);
    reply_bulk_text(ctx->reply, node->cluster ? id : node->run_id);
}

/* Each node is a shard of its own. */
void cmd_cluster_myshardid(struct command_context *ctx)
{
    if (topology_is_shown(ctx)) cmd_cluster_myid(ctx);
}

void cmd_cluster_replicas(struct command_context *ctx)
{
    const struct node *node = shard_node(ctx->shard);
    if (!topology_is_shown(ctx)) return;
    const bool is_self = !node->cluster && command_arg_is(ctx, 2, node->run_id);
    if (is_self || peers_arg_node(ctx, 2)) reply_empty_array(ctx->reply);
}

/* ---- SLOTS, SHARDS ---- */

static void reply_slots_node(struct command_context *ctx, unsigned node)
{
    struct reply *reply = ctx->reply;
    struct endpoint endpoint;
    topology_endpoint(ctx->session, node, &endpoint);
    const char *host = topology_preferred_host(ctx->config, &endpoint);
    const bool adds_ip = host != endpoint.ip;
    const bool adds_hostname = host != endpoint.hostname && endpoint.hostname[0];
    reply_array(reply, 4);
    if (host[0])
        reply_bulk_text(reply, host);
    else
        reply_null(reply);
    reply_integer(reply, endpoint.port);
    reply_bulk_text(reply, endpoint.id);
    reply_map(reply, (uint64_t)adds_ip + adds_hostname);
    if (adds_ip) row_text(reply, "ip", (struct slice){endpoint.ip, strlen(endpoint.ip)});
    if (adds_hostname)
        row_text(reply, "hostname", (struct slice){endpoint.hostname, strlen(endpoint.hostname)});
}

void cmd_cluster_slots(struct command_context *ctx)
{
    struct topology topology;
    uint64_t count = 0;
    if (!take_for_routing(ctx, &topology)) return;
    const size_t mark = reply_defer(ctx->reply, PARTITION_COUNT);
    for (struct slot_range range = {0}; topology_next_range(&topology, &range); count++) {
        reply_array(ctx->reply, 3);
        reply_integer(ctx->reply, range.first);
        reply_integer(ctx->reply, range.last);
        reply_slots_node(ctx, range.primary);
    }
    reply_close_array(ctx->reply, mark, count);
}

static bool is_joining(const struct command_context *ctx, unsigned node)
{
    const struct cluster *cluster = shard_node(ctx->shard)->cluster;
    return cluster && atomic_load(&cluster->nodes[node].state) == CLUSTER_MEMBER_JOINS;
}

static void reply_shard_node(struct command_context *ctx, const struct topology *topology, unsigned node)
{
    struct reply *reply = ctx->reply;
    struct endpoint endpoint;
    const char *health = is_joining(ctx, node) ? "loading" : "online";
    topology_endpoint(ctx->session, node, &endpoint);
    reply_map(reply, endpoint.hostname[0] ? 8 : 7);
    reply_field_text(reply, "id", endpoint.id);
    row_integer(reply, endpoint.is_tls ? "tls-port" : "port", endpoint.port);
    reply_field_text(reply, "ip", endpoint.ip);
    reply_field_text(reply, "endpoint", topology_preferred_host(ctx->config, &endpoint));
    if (endpoint.hostname[0]) reply_field_text(reply, "hostname", endpoint.hostname);
    reply_field_text(reply, "role", "master");
    row_integer(reply, "replication-offset", 0);
    reply_field_text(reply, "health", has_node(topology->reachable, node) ? health : "fail");
}

static void reply_shard(struct command_context *ctx, const struct topology *topology, unsigned node)
{
    struct reply *reply = ctx->reply;
    uint64_t count = 0;
    reply_map(reply, 2);
    reply_bulk_text(reply, "slots");
    const size_t mark = reply_defer(reply, PARTITION_COUNT);
    for (struct slot_range range = {0}; topology_next_range(topology, &range);) {
        if (range.primary != node) continue;
        reply_integer(reply, range.first);
        reply_integer(reply, range.last);
        count += 2;
    }
    reply_close_array(reply, mark, count);
    reply_bulk_text(reply, "nodes");
    reply_array(reply, 1);
    reply_shard_node(ctx, topology, node);
}

void cmd_cluster_shards(struct command_context *ctx)
{
    struct topology topology;
    if (!take_for_routing(ctx, &topology)) return;
    reply_array(ctx->reply, (uint64_t)__builtin_popcountll(topology.members));
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (has_node(topology.members, node)) reply_shard(ctx, &topology, node);
}

/* ---- NODES, INFO ---- */

static __attribute__((format(printf, 2, 3))) void append(struct reply *text, const char *format, ...)
{
    char line[2 * MEMBER_ADDRESS_HOST_MAX + 256];
    va_list args;
    va_start(args, format);
    const int len = vsnprintf(line, sizeof line, format, args);
    va_end(args);
    CHECK(len >= 0 && (size_t)len < sizeof line);
    reply_raw(text, line, (size_t)len);
}

static void append_member(const struct command_context *ctx, unsigned node, struct reply *text)
{
    const struct cluster *cluster = shard_node(ctx->shard)->cluster;
    const struct cluster_member *member = &cluster->nodes[node];
    const bool is_self = node == cluster->node;
    char id[PEERS_ID_LEN + 1];
    char host[MEMBER_ADDRESS_HOST_MAX];
    peers_write_id(cluster, node, id);
    cluster_member_host(member, host);
    append(text, "%s %s:%u@%u %smaster%s - 0 0 0 %s 0-16383\n", id, host, atomic_load(&member->client_port),
           atomic_load(&member->port), is_self ? "myself," : "", is_joining(ctx, node) ? ",handshake" : "",
           is_self || atomic_load(&member->is_linked) ? "connected" : "disconnected");
}

static void append_primary(const struct command_context *ctx, const struct topology *topology, unsigned node,
                           struct reply *text)
{
    const bool is_up = has_node(topology->reachable, node);
    struct endpoint endpoint;
    topology_endpoint(ctx->session, node, &endpoint);
    append(text, "%s %s:%u@%u%s%s %smaster%s - 0 0 0 %s", endpoint.id, endpoint.ip, endpoint.port,
           endpoint.bus_port, endpoint.hostname[0] ? "," : "", endpoint.hostname,
           node == topology->self ? "myself," : "", is_up ? "" : ",fail",
           is_up ? "connected" : "disconnected");
    for (struct slot_range range = {0}; topology_next_range(topology, &range);)
        if (range.primary == node) append(text, " %u-%u", range.first, range.last);
    append(text, "\n");
}

static bool contains(struct slice text, struct slice part)
{
    return text.len && memmem(text.ptr, text.len, part.ptr, part.len);
}

/* StackExchange.Redis asks every server for its nodes, and sends commands to all that it learns of in turn.
 * Outside cluster mode it does not route by key, so two commands on one key would race on two nodes. Even an
 * empty list makes it treat the server as a cluster, so it needs the error of a standalone Redis.
 *
 * It names its library first. Older versions only put that in their default client name. */
static bool spreads_over_nodes(const struct session *session)
{
    return contains(session->library_name, SLICE("SE.Redis")) ||
           contains(session->name, SLICE("(SE.Redis-v"));
}

void cmd_cluster_nodes(struct command_context *ctx)
{
    const struct cluster *cluster = shard_node(ctx->shard)->cluster;
    struct topology topology;
    struct reply text;
    if (!is_in_cluster(ctx)) return;
    if (spreads_over_nodes(ctx->session) && !topology_is_shown(ctx)) return;
    take_for_client(ctx, &topology);
    reply_init(&text, 2);
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        if (ctx->config->cluster_enabled && has_node(topology.members, node))
            append_primary(ctx, &topology, node, &text);
        if (!ctx->config->cluster_enabled && cluster_has_member(cluster, node))
            append_member(ctx, node, &text);
    }
    command_reply_text(ctx, &text);
}

struct summary {
    unsigned failed_slots, nodes, primaries;
};

static struct summary summarize(const struct command_context *ctx)
{
    struct summary summary = {0};
    struct topology topology;
    uint64_t primaries = 0;
    if (!ctx->config->cluster_enabled) {
        for (unsigned node = 1; node < ORIGIN_NODES; node++)
            summary.nodes += cluster_has_member(shard_node(ctx->shard)->cluster, node);
        summary.primaries = summary.nodes;
        return summary;
    }
    topology_take(ctx->shard, &topology);
    summary.failed_slots = topology.unserved * PARTITION_SLOTS;
    for (struct slot_range range = {0}; topology_next_range(&topology, &range);)
        primaries |= UINT64_C(1) << range.primary;
    summary.nodes = (unsigned)__builtin_popcountll(topology.members);
    summary.primaries = (unsigned)__builtin_popcountll(primaries);
    return summary;
}

/* The state is ok while some slots have no primary, as in Redis with `cluster-require-full-coverage no`. */
void cmd_cluster_info(struct command_context *ctx)
{
    struct reply text;
    if (!is_in_cluster(ctx)) return;
    const struct summary summary = summarize(ctx);
    const bool serves = takes_clients(ctx);
    reply_init(&text, 2);
    append(&text,
           "cluster_state:%s\r\ncluster_slots_assigned:%u\r\ncluster_slots_ok:%u\r\n"
           "cluster_slots_pfail:0\r\ncluster_slots_fail:%u\r\ncluster_known_nodes:%u\r\n"
           "cluster_size:%u\r\ncluster_current_epoch:0\r\ncluster_my_epoch:0\r\n",
           serves ? "ok" : "fail", KEY_SLOTS, serves ? KEY_SLOTS - summary.failed_slots : 0,
           summary.failed_slots, summary.nodes, summary.primaries);
    command_reply_text(ctx, &text);
}
