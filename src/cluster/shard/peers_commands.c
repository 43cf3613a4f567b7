/* CLUSTER INFO, NODES, MYID, MEET, FORGET: nodes that all take writes, in the
 * words that tools of Redis Cluster know. A node that is alone answers as a Redis without cluster mode.
 * Tests: test/blackbox/cluster_test.py, links_test.py. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "cluster/cluster.h"
#include "cluster/shard/peers.h"

#define ID_LEN     40
#define BUS_OFFSET 10000 /* from the port of clients to that of links, as in Redis Cluster */

static struct cluster *cluster_of(struct command_context *ctx)
{
    struct cluster *cluster = shard_node(ctx->shard)->cluster;
    if (!cluster) cmd_without_cluster_mode(ctx);
    return cluster;
}

/* For ever the same for a node of this cluster, as other nodes see it, too. */
static void write_id(const struct cluster *cluster, unsigned node, char id[ID_LEN + 1])
{
    snprintf(id, ID_LEN + 1, "%016" PRIx64 "%024x", atomic_load(&cluster->id), node);
}

void cmd_cluster_help(struct command_context *ctx)
{
    if (cluster_of(ctx)) cmd_container_help(ctx);
}

void cmd_cluster_myid(struct command_context *ctx)
{
    const struct cluster *cluster = cluster_of(ctx);
    char id[ID_LEN + 1];
    if (!cluster) return;
    write_id(cluster, cluster->node, id);
    reply_bulk_text(ctx->reply, id);
}

void cmd_cluster_info(struct command_context *ctx)
{
    const struct cluster *cluster = cluster_of(ctx);
    unsigned nodes = 0;
    char text[512];
    if (!cluster) return;
    bool serves = cluster_takes_clients(cluster);
    for (unsigned node = 1; node < ORIGIN_NODES; node++) nodes += cluster_has_member(cluster, node);
    int len = snprintf(text, sizeof text,
                       "cluster_state:%s\r\ncluster_slots_assigned:16384\r\ncluster_slots_ok:%d\r\n"
                       "cluster_slots_pfail:0\r\ncluster_slots_fail:0\r\ncluster_known_nodes:%u\r\n"
                       "cluster_size:%u\r\ncluster_current_epoch:0\r\ncluster_my_epoch:0\r\n",
                       serves ? "ok" : "fail", serves ? 16384 : 0, nodes, nodes);
    reply_verbatim(ctx->reply, "txt", text, (size_t)len);
}

static void write_node(const struct cluster *cluster, unsigned node, struct reply *out)
{
    const struct cluster_member *report = &cluster->nodes[node];
    bool is_self = node == cluster->node;
    bool is_up = is_self || atomic_load(&report->is_linked);
    char id[ID_LEN + 1], host[MEMBER_ADDRESS_HOST_MAX], line[MEMBER_ADDRESS_HOST_MAX + 256];
    write_id(cluster, node, id);
    cluster_member_host(report, host);
    int len =
        snprintf(line, sizeof line, "%s %s:%u@%u %smaster%s - 0 0 0 %s 0-16383\n", id, host,
                 atomic_load(&report->client_port), atomic_load(&report->port), is_self ? "myself," : "",
                 atomic_load(&report->state) == CLUSTER_MEMBER_JOINS ? ",handshake" : "",
                 is_up ? "connected" : "disconnected");
    reply_raw(out, line, (size_t)len);
}

void cmd_cluster_nodes(struct command_context *ctx)
{
    const struct cluster *cluster = cluster_of(ctx);
    struct reply text;
    if (!cluster) return;
    reply_init(&text, 2);
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (cluster_has_member(cluster, node)) write_node(cluster, node, &text);
    command_reply_text(ctx, &text);
}

/* CLUSTER MEET host port [cluster-port] */
void cmd_cluster_meet(struct command_context *ctx)
{
    struct cluster *cluster = cluster_of(ctx);
    struct slice host = ctx->argv[2];
    int64_t port, offset = ctx->argc == 4 ? BUS_OFFSET : 0;
    if (!cluster || !command_arg_int(ctx, 3, &port) || (!offset && !command_arg_int(ctx, 4, &port))) return;
    if (ctx->argc > 5 || !host.len || host.len >= MEMBER_ADDRESS_HOST_MAX || port < 1 ||
        port > UINT16_MAX - offset) {
        reply_error(ctx->reply, "ERR Invalid node address specified");
        return;
    }
    struct cluster_meeting *meeting = calloc(1, sizeof *meeting);
    if (!meeting) {
        command_out_of_memory(ctx);
        return;
    }
    memcpy(meeting->address.host, host.ptr, host.len);
    meeting->address.port = (uint16_t)(port + offset);
    inbox_push(&cluster->meetings, &meeting->letter);
    cluster_wake(cluster);
    reply_ok(ctx->reply);
}

/* The node's number, or its ID. 0: it is none. */
static unsigned find_node(const struct cluster *cluster, struct slice name)
{
    char id[ID_LEN + 1];
    int64_t number;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        if (!cluster_has_member(cluster, node)) continue;
        write_id(cluster, node, id);
        if (slice_is_word(name, id) || (number_parse_i64(name.ptr, name.len, &number) && number == node))
            return node;
    }
    return 0;
}

void cmd_cluster_forget(struct command_context *ctx)
{
    struct cluster *cluster = cluster_of(ctx);
    if (!cluster) return;
    unsigned node = find_node(cluster, ctx->argv[2]);
    if (!node) {
        reply_errorf(ctx->reply, "ERR Unknown node %.*s",
                     (int)(ctx->argv[2].len < 64 ? ctx->argv[2].len : 64), ctx->argv[2].ptr);
    } else if (node == cluster->node) {
        reply_error(ctx->reply, "ERR I tried hard but I can't forget myself...");
    } else {
        atomic_fetch_or(&cluster->forgets, UINT64_C(1) << node);
        cluster_wake(cluster);
        reply_ok(ctx->reply);
    }
}
