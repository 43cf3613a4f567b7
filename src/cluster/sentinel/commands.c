/* The subcommands of SENTINEL. See sentinel.h. */
#include "cluster/sentinel/sentinel.h"
#include "config/config_text.h"

#include <inttypes.h>
#include <stdio.h>

#include "shard/rows.h"

#define COMMON_FIELDS 5

static uint64_t bit_of(unsigned node)
{
    return UINT64_C(1) << node;
}

static unsigned count_of(uint64_t nodes)
{
    return (unsigned)__builtin_popcountll(nodes);
}

/* A client that asks for the master shows that the cluster has Sentinel clients. */
static struct scene take_scene_for_client(const struct command_context *ctx)
{
    struct cluster *cluster = shard_node(ctx->shard)->cluster;
    if (cluster && !atomic_exchange(&cluster->has_sentinel_clients, true))
        peers_state(ctx->shard)->lane->wakes = true;
    const struct scene scene = scene_take(ctx->shard);
    if (!scene.offered) sentinel_owe_master(ctx->shard);
    return scene;
}

static struct slice master_name(const struct command_context *ctx)
{
    return config_text_slice(&ctx->config->sentinel_master_name);
}

/* False: the error has been replied. Clients match its text. */
static bool take_named_scene(struct command_context *ctx, struct scene *scene)
{
    if (!slice_equal(ctx->argv[2], master_name(ctx))) {
        reply_error(ctx->reply, "ERR No such master with that name");
        return false;
    }
    *scene = take_scene_for_client(ctx);
    return true;
}

/* ---- descriptions: maps in which numbers are strings too ---- */

static void reply_number(struct reply *reply, const char *name, uint64_t value)
{
    reply_bulk_text(reply, name);
    reply_bulkf(reply, "%" PRIu64, value);
}

/* The COMMON_FIELDS but the name. */
static void reply_endpoint(struct command_context *ctx, const struct endpoint *endpoint, const char *role,
                           bool is_up)
{
    reply_field_text(ctx->reply, "ip", sentinel_host(ctx->config, endpoint));
    reply_number(ctx->reply, "port", endpoint->port);
    reply_field_text(ctx->reply, "runid", endpoint->id);
    reply_bulk_text(ctx->reply, "flags");
    reply_bulkf(ctx->reply, is_up ? "%s" : "s_down,%s,disconnected", role);
}

/* Some clients tell by this field, and not by the flags, that another member is down. */
static void reply_down_time(struct command_context *ctx, unsigned node)
{
    reply_number(ctx->reply, "s-down-time",
                 atomic_load(&shard_node(ctx->shard)->cluster->nodes[node].unheard_ms));
}

static void reply_master(struct command_context *ctx, const struct scene *scene)
{
    struct endpoint endpoint;
    topology_endpoint(ctx->session, scene_shown_master(scene), &endpoint);
    reply_map(ctx->reply, COMMON_FIELDS + 5);
    row_text(ctx->reply, "name", master_name(ctx));
    reply_endpoint(ctx, &endpoint, "master", scene->master != 0);
    reply_field_text(ctx->reply, "role-reported", "master");
    reply_number(ctx->reply, "config-epoch", scene->term);
    reply_number(ctx->reply, "num-slaves", count_of(scene->replicas));
    reply_number(ctx->reply, "num-other-sentinels", count_of(scene->sentinels));
    reply_number(ctx->reply, "quorum", scene_quorum(scene));
}

static void reply_replica(struct command_context *ctx, const struct scene *scene, unsigned node)
{
    struct endpoint endpoint, master;
    topology_endpoint(ctx->session, node, &endpoint);
    sentinel_choose_port(ctx->shard, node, SESSION_OF_REPLICA, &endpoint);
    topology_endpoint(ctx->session, scene_shown_master(scene), &master);
    const bool is_well = scene->up & bit_of(node);
    const char *host = sentinel_host(ctx->config, &endpoint);
    reply_map(ctx->reply, COMMON_FIELDS + 4 + !is_well);
    reply_bulk_text(ctx->reply, "name");
    reply_bulkf(ctx->reply, strchr(host, ':') ? "[%s]:%u" : "%s:%u", host, endpoint.port);
    reply_endpoint(ctx, &endpoint, "slave", is_well);
    if (!is_well) reply_down_time(ctx, node);
    reply_field_text(ctx->reply, "role-reported", "slave");
    reply_field_text(ctx->reply, "master-link-status", is_well && scene->master ? "ok" : "err");
    reply_field_text(ctx->reply, "master-host", scene->last ? sentinel_host(ctx->config, &master) : "?");
    reply_number(ctx->reply, "master-port", scene->last ? master.port : 0);
}

static void reply_sentinel(struct command_context *ctx, const struct scene *scene, unsigned node)
{
    struct endpoint endpoint;
    topology_endpoint(ctx->session, node, &endpoint);
    sentinel_choose_port(ctx->shard, node, SESSION_OF_SENTINEL, &endpoint);
    const bool is_up = scene->up & bit_of(node);
    reply_map(ctx->reply, COMMON_FIELDS + !is_up);
    reply_field_text(ctx->reply, "name", endpoint.id);
    reply_endpoint(ctx, &endpoint, "sentinel", is_up);
    if (!is_up) reply_down_time(ctx, node);
}

/* ---- discovery ---- */

void cmd_sentinel_address(struct command_context *ctx)
{
    const unsigned master =
        slice_equal(ctx->argv[2], master_name(ctx)) ? take_scene_for_client(ctx).offered : 0;
    struct endpoint endpoint;
    if (!master) {
        reply_null_array(ctx->reply);
        return;
    }
    topology_endpoint(ctx->session, master, &endpoint);
    reply_array(ctx->reply, 2);
    reply_bulk_text(ctx->reply, sentinel_host(ctx->config, &endpoint));
    reply_bulkf(ctx->reply, "%u", endpoint.port);
}

void cmd_sentinel_master(struct command_context *ctx)
{
    struct scene scene;
    if (take_named_scene(ctx, &scene)) reply_master(ctx, &scene);
}

void cmd_sentinel_masters(struct command_context *ctx)
{
    const struct scene scene = take_scene_for_client(ctx);
    reply_array(ctx->reply, 1);
    reply_master(ctx, &scene);
}

void cmd_sentinel_replicas(struct command_context *ctx)
{
    struct scene scene;
    if (!take_named_scene(ctx, &scene)) return;
    reply_array(ctx->reply, count_of(scene.replicas));
    for (uint64_t left = scene.replicas; left; left &= left - 1)
        reply_replica(ctx, &scene, (unsigned)__builtin_ctzll(left));
}

void cmd_sentinel_sentinels(struct command_context *ctx)
{
    struct scene scene;
    if (!take_named_scene(ctx, &scene)) return;
    reply_array(ctx->reply, count_of(scene.sentinels));
    for (uint64_t left = scene.sentinels; left; left &= left - 1)
        reply_sentinel(ctx, &scene, (unsigned)__builtin_ctzll(left));
}

void cmd_sentinel_myid(struct command_context *ctx)
{
    struct endpoint endpoint;
    topology_endpoint(ctx->session, scene_take(ctx->shard).self, &endpoint);
    reply_bulk_text(ctx->reply, endpoint.id);
}

/* ---- operation ---- */

void cmd_sentinel_ckquorum(struct command_context *ctx)
{
    struct scene scene;
    char text[96];
    if (!take_named_scene(ctx, &scene)) return;
    const unsigned usable = scene_usable_voters(&scene);
    const bool is_enough = usable >= scene_quorum(&scene);
    snprintf(text, sizeof text, "%s %u usable Sentinels. A home needs %u of the %u voters",
             is_enough ? "OK" : "NOQUORUM", usable, scene_quorum(&scene), count_of(scene.voters));
    (is_enough ? reply_status : reply_error)(ctx->reply, text);
}

/* OK means that the home is being asked, as with a Sentinel it means that a failover has begun. */
void cmd_sentinel_failover(struct command_context *ctx)
{
    struct cluster *cluster = shard_node(ctx->shard)->cluster;
    struct scene scene;
    if (!take_named_scene(ctx, &scene)) return;
    if (!cluster || !atomic_load(&cluster->home.is_used)) {
        reply_error(ctx->reply,
                    "NOGOODSLAVE There is no home to move: that needs a cluster with cluster-home-keys");
    } else if (!scene.master) {
        reply_error(ctx->reply, "INPROG There is no home now. A majority of the voters elects one by itself");
    } else if (!(scene.replicas & scene.voters & scene.reachable)) {
        reply_error(ctx->reply, "NOGOODSLAVE This node reaches no other voter that can be the home");
    } else {
        atomic_store(&cluster->home.hands_over, true);
        peers_state(ctx->shard)->lane->wakes = true;
        reply_ok(ctx->reply);
    }
}
