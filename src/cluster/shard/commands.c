/* CLUSTER MEET, FORGET, CREATE and MERGE, and the names of nodes (names.h).
 * Tests: test/blackbox/cluster/cluster_test.py, links_test.py, cluster_name_test.py. */
#include "cluster/shard/names.h"

#include <inttypes.h>
#include <stdio.h>

#include "cluster/barrier/barrier.h"

#define BUS_OFFSET 10000 /* from the port of clients to that of links, as in Redis Cluster */

void peers_write_id(const struct cluster *cluster, unsigned node, char id[PEERS_ID_LEN + 1])
{
    snprintf(id, PEERS_ID_LEN + 1, "%016" PRIx64 "%024x", atomic_load(&cluster->id), node);
}

unsigned peers_arg_node(struct command_context *ctx, int index)
{
    const struct cluster *cluster = shard_node(ctx->shard)->cluster;
    const struct slice name = ctx->argv[index];
    char id[PEERS_ID_LEN + 1];
    int64_t number;
    for (unsigned node = 1; cluster && node < ORIGIN_NODES; node++) {
        if (!cluster_has_member(cluster, node)) continue;
        peers_write_id(cluster, node, id);
        if (slice_is_word(name, id) || (number_parse_i64(name.ptr, name.len, &number) && number == node))
            return node;
    }
    reply_errorf(ctx->reply, "ERR Unknown node %.*s", (int)(name.len < 64 ? name.len : 64), name.ptr);
    return 0;
}

static struct cluster *cluster_of(struct command_context *ctx)
{
    struct cluster *cluster = shard_node(ctx->shard)->cluster;
    if (!cluster && ctx->config->cluster_enabled)
        reply_error(ctx->reply, "ERR This server runs alone. To join other nodes, start it with "
                                "cluster-node-id, cluster-port and cluster-secret");
    else if (!cluster)
        cmd_cluster_refused(ctx);
    return cluster;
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
    if (atomic_load(&cluster->identity.stage) < FOUNDING_JOINING) {
        reply_error(
            ctx->reply,
            "ERR This node is no member yet. Send CLUSTER MEET to a member, with this node's address");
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

void cmd_cluster_forget(struct command_context *ctx)
{
    struct cluster *cluster = cluster_of(ctx);
    int64_t number;
    if (!cluster) return;
    const bool is_presumed = number_parse_i64(ctx->argv[2].ptr, ctx->argv[2].len, &number) && number > 0 &&
                             number < ORIGIN_NODES && atomic_load(&cluster->presumed) >> number & 1;
    const unsigned node = is_presumed ? (unsigned)number : peers_arg_node(ctx, 2);
    if (!node) return;
    if (node == cluster->node) {
        reply_error(ctx->reply, "ERR I tried hard but I can't forget myself...");
        return;
    }
    atomic_fetch_or(&cluster->forgets, UINT64_C(1) << node);
    cluster_wake(cluster);
    reply_ok(ctx->reply);
}

void cmd_cluster_create(struct command_context *ctx)
{
    struct cluster *cluster = cluster_of(ctx);
    char why[IDENTITY_WAIT_TEXT];
    if (!cluster) return;
    const struct identity_wait wait = atomic_load(&cluster->identity.wait);
    if (atomic_load(&cluster->identity.stage) == FOUNDING_MEMBER) {
        reply_error(ctx->reply, "ERR This node is a member of a cluster already");
    } else if (wait.reason == FOUNDING_WAITS_FOR_LOADING) {
        reply_errorf(ctx->reply, "LOADING %s", identity_describe_wait(cluster, why));
    } else if (wait.reason == FOUNDING_WAITS_FOR_MEMBER || wait.reason == FOUNDING_WAITS_FOR_SAVING ||
               wait.reason >= FOUNDING_SOURCE_IS_REFUSED) {
        reply_errorf(ctx->reply, "ERR %s", identity_describe_wait(cluster, why));
    } else if (!wait.may_force) {
        reply_error(ctx->reply,
                    "ERR The cluster would lack data: a seed has some or is still loading, or this "
                    "node has only an import-share. Send the command to a node with all the data");
    } else {
        atomic_store(&cluster->identity.wants_creation, true);
        cluster_wake(cluster);
        reply_ok(ctx->reply);
    }
}

/* CLUSTER MERGE id */
void cmd_cluster_merge(struct command_context *ctx)
{
    struct cluster *cluster = cluster_of(ctx);
    char text[2 * sizeof(uint64_t) + 1];
    if (!cluster) return;
    struct identity_shared *identity = &cluster->identity;
    const bool is_split = atomic_load(&identity->split_since_us) != 0;
    const uint64_t id = atomic_load(&identity->other_id);
    snprintf(text, sizeof text, "%016" PRIx64, id);
    if (atomic_load(&identity->stage) != FOUNDING_MEMBER) {
        reply_error(ctx->reply, "ERR This node is no member of a cluster yet");
    } else if (!is_split) {
        reply_error(ctx->reply,
                    "ERR This node reaches no cluster with another ID. Introduce one with CLUSTER MEET");
    } else if (!slice_is_word(ctx->argv[2], text)) {
        reply_errorf(ctx->reply, "ERR The other cluster in reach has the ID %s", text);
    } else if (atomic_load(&cluster->barrier->forbids_merge)) {
        reply_error(ctx->reply,
                    "ERR One of the clusters has had a LOAD, and refuses older data. Copy the keys "
                    "that you need to one side, and empty the data directories of the other");
    } else {
        atomic_store(&identity->merge_id, id);
        atomic_store(&identity->wants_merge, true);
        reply_ok(ctx->reply);
    }
}
