/* The commands of cluster mode that concern a slot or a connection. See topology.h. */
#include "cluster/slots/topology.h"

#include "base/crc.h"

/* It changes nothing: a node serves a partition only once it has all of it. */
void cmd_asking(struct command_context *ctx)
{
    if (topology_is_shown(ctx)) reply_ok(ctx->reply);
}

/* Every holder takes reads and writes, so this matters only for home keys (forward/replica_reads.c). */
static void set_readonly(struct command_context *ctx, bool is_readonly)
{
    if (!ctx->config->cluster_replica_reads && !ctx->session->is_readonly && !topology_is_shown(ctx)) return;
    if (!ctx->in_script) ctx->session->is_readonly = is_readonly;
    reply_ok(ctx->reply);
}

void cmd_readonly(struct command_context *ctx)
{
    set_readonly(ctx, true);
}

void cmd_readwrite(struct command_context *ctx)
{
    set_readonly(ctx, false);
}

/* With a replication factor, this is how an operator finds a key in CLUSTER PLACEMENT. */
void cmd_cluster_keyslot(struct command_context *ctx)
{
    const bool has_factor = shard_node(ctx->shard)->cluster && peers_state(ctx->shard)->map->factor;
    if (has_factor || topology_is_shown(ctx))
        reply_integer(ctx->reply, key_slot(ctx->argv[2].ptr, ctx->argv[2].len));
}

struct slot_walk {
    int64_t slot, found, wanted;
    struct reply *names; /* or NULL */
};

static void visit_key(void *context, struct entry *entry)
{
    struct slot_walk *walk = context;
    const struct slice name = item_key(entry->item);
    if (walk->found == walk->wanted || key_slot(name.ptr, name.len) != walk->slot) return;
    if (walk->names) reply_bulk_slice(walk->names, name);
    walk->found++;
}

/* As in Redis, a slot has keys only on its primary. */
static void walk_slot(const struct command_context *ctx, struct slot_walk *walk)
{
    const unsigned partition = PARTITION_OF_SLOT(walk->slot);
    if (ctx->primary && !bitmap_has(ctx->primary, partition)) return;
    KEYSPACE_EACH_IN(each, ctx->partitions, partition, partition + 1) {
        uint64_t cursor = 0;
        do cursor = partition_scan(keyspace_open(ctx->partitions, each), ctx->db, cursor, visit_key, walk);
        while (cursor && walk->found < walk->wanted);
    }
}

void cmd_cluster_countkeysinslot(struct command_context *ctx)
{
    struct slot_walk walk = {.wanted = INT64_MAX};
    if (!topology_is_shown(ctx) || !command_arg_int(ctx, 2, &walk.slot)) return;
    if (walk.slot < 0 || walk.slot >= KEY_SLOTS) {
        reply_error(ctx->reply, "ERR Invalid slot");
        return;
    }
    walk_slot(ctx, &walk);
    reply_integer(ctx->reply, walk.found);
}

void cmd_cluster_getkeysinslot(struct command_context *ctx)
{
    struct slot_walk walk = {.names = ctx->reply};
    if (!topology_is_shown(ctx) || !command_arg_int(ctx, 2, &walk.slot) ||
        !command_arg_int(ctx, 3, &walk.wanted))
        return;
    if (walk.slot < 0 || walk.slot >= KEY_SLOTS || walk.wanted < 0) {
        reply_error(ctx->reply, "ERR Invalid slot or number of keys");
        return;
    }
    const size_t mark = reply_defer(ctx->reply, 0);
    walk_slot(ctx, &walk);
    reply_close_array(ctx->reply, mark, (uint64_t)walk.found);
}
