/* REPLICAOF: changes the directive `replicaof` on all shards, and shard 0 acts on it. */
#include <stdio.h>

#include "admin/config.h"
#include "replication/replica/promotion.h"
#include "replication/replica/replica.h"

static void ask_to_follow(struct command_context *ctx)
{
    const struct config *config = ctx->config;
    struct slice host = ctx->argv[1];
    bool ends = command_arg_is(ctx, 1, "no") && command_arg_is(ctx, 2, "one");
    char text[CONFIG_HOST_MAX + NUMBER_I64_MAX + 2] = "no one";
    int64_t port = 0;
    if (!ends && !command_arg_range(ctx, 2, 0, UINT16_MAX, &port, "ERR Invalid master port")) return;
    if (!ends && promotion_refuses(ctx)) return;
    if (ends && !config->master_host[0]) {
        reply_ok(ctx->reply);
    } else if (shard_node(ctx->shard)->cluster) {
        reply_error(ctx->reply, "ERR REPLICAOF not allowed in cluster mode: replicate to a standalone node, "
                                "then make it the first node of a cluster");
    } else if (!config_is_host(host)) {
        reply_error(ctx->reply, "ERR Invalid master host");
    } else if (slice_is_word(host, config->master_host) && port == config->master_port &&
               !replica_has_halted(shard_node(ctx->shard))) {
        reply_status(ctx->reply, "OK Already connected to specified master");
    } else {
        if (!ends) (void)snprintf(text, sizeof text, "%.*s %d", (int)host.len, host.ptr, (int)port);
        config_tell_replicaof(ctx, text, ends);
    }
}

void cmd_replicaof(struct command_context *ctx)
{
    uint16_t count;
    if (scatter_parts(ctx, &count))
        reply_ok(ctx->reply);
    else
        ask_to_follow(ctx);
}
