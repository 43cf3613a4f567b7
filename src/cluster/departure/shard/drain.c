/* CLUSTER DRAIN [KEEP | CANCEL | STATUS]. See departure.h. */
#include "cluster/shard/peers.h"
#include "shard/rows.h"

static void reply_drain_status(struct reply *reply, const struct cluster *cluster)
{
    const struct departure_facts facts = departure_read_facts(cluster);
    char why_not_stop[DEPARTURE_REASON_MAX], why_not_leave[DEPARTURE_REASON_MAX];
    const bool may_stop = departure_may_go(&facts, DEPARTURE_STOP, why_not_stop);
    const bool may_leave = departure_may_go(&facts, DEPARTURE_LEAVE, why_not_leave);
    const char *progress = may_leave ? "drained" : "draining";
    reply_map(reply, 7);
    reply_field_text(reply, "state", facts.mode == DRAIN_NONE ? "none" : progress);
    row_integer(reply, "may_stop", may_stop);
    reply_field_text(reply, "why_not_stop", why_not_stop);
    row_integer(reply, "may_leave", may_leave);
    reply_field_text(reply, "why_not_leave", why_not_leave);
    row_integer(reply, "partitions", facts.held);
    row_integer(reply, "needs_keep", cluster->is_causal);
}

static void set_mode(struct command_context *ctx, struct cluster *cluster, enum drain_mode mode)
{
    atomic_store(&cluster->departure.mode, mode);
    peers_state(ctx->shard)->lane->wakes = true;
    reply_ok(ctx->reply);
}

/* It is refused only if the partitions have nowhere to go. The drain waits out any other obstacle. */
static void begin_drain(struct command_context *ctx, struct cluster *cluster, enum drain_mode mode)
{
    const struct departure_facts facts = departure_read_facts(cluster);
    const struct departure_verdict verdict = departure_judge(&facts, DEPARTURE_LEAVE);
    char reason[DEPARTURE_REASON_MAX];
    if (mode == DRAIN_KEEPS && atomic_load(&cluster->spread.table_factor))
        reply_error(
            ctx->reply,
            "ERR KEEP needs cluster-replication-factor all: other nodes may lack this node's partitions");
    else if (mode != DRAIN_KEEPS && cluster->is_causal)
        reply_error(ctx->reply, "ERR A node with consistency causal holds all partitions, and cannot be "
                                "drained. Use CLUSTER DRAIN KEEP");
    else if (!facts.takers || verdict.obstacle == OBSTACLE_NO_ROOM)
        reply_errorf(ctx->reply, "ERR No other node can take the partitions: %s",
                     departure_explain(verdict, reason));
    else
        set_mode(ctx, cluster, mode);
}

void cmd_cluster_drain(struct command_context *ctx)
{
    struct cluster *cluster = shard_node(ctx->shard)->cluster;
    if (!cluster)
        reply_error(ctx->reply, "ERR This server is no member of a cluster: cluster-node-id is not set");
    else if (ctx->argc == 2)
        begin_drain(ctx, cluster, DRAIN_HANDS_OVER);
    else if (ctx->argc == 3 && command_arg_is(ctx, 2, "KEEP"))
        begin_drain(ctx, cluster, DRAIN_KEEPS);
    else if (ctx->argc == 3 && command_arg_is(ctx, 2, "CANCEL"))
        set_mode(ctx, cluster, DRAIN_NONE);
    else if (ctx->argc == 3 && command_arg_is(ctx, 2, "STATUS"))
        reply_drain_status(ctx->reply, cluster);
    else
        command_error_syntax(ctx);
}
