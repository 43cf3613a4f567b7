/* Commands on whole databases: DBSIZE, FLUSHALL, FLUSHDB, SWAPDB. They run with every partition held (route
 * "all"), so they are exact and atomic on any number of shards, and right inside MULTI. Tests:
 * test/blackbox/commands/server_commands_test.py. */
#include "replication/primary/followers.h"
#include "shard/control.h"
#include "shard/home_access.h"
#include "shard/script/libraries.h"
#include "shard/tracking/tracking.h"
#include "persist/shard/persist.h"

void cmd_dbsize(struct command_context *ctx)
{
    reply_integer(ctx->reply, (int64_t)command_count_keys(ctx, ctx->db));
}

/* ---- FLUSHALL, FLUSHDB ---- */

/* Memory is always given back later, so ASYNC and SYNC are the same. */
static bool flush_arguments_are_good(struct command_context *ctx)
{
    bool good = ctx->argc == 1 ||
                (ctx->argc == 2 && (command_arg_is(ctx, 1, "ASYNC") || command_arg_is(ctx, 1, "SYNC")));
    if (!good) command_error_syntax(ctx);
    return good;
}

/* What INFO calls lazyfreed_objects. Redis frees one by one only inside a transaction, unless told ASYNC. */
static void count_flushed(struct command_context *ctx, uint8_t db)
{
    bool is_lazy = !ctx->in_multi || (ctx->argc == 2 && command_arg_is(ctx, 1, "ASYNC"));
    if (is_lazy && ctx->shard) shard_stats(ctx->shard)->flushed_keys += command_count_keys(ctx, db);
}

/* Empties the databases in [first, end). */
static void flush(struct command_context *ctx, struct slice name, unsigned first, unsigned end)
{
    bool is_empty = true;
    for (unsigned db = first; db < end; db++) {
        count_flushed(ctx, (uint8_t)db);
        is_empty = is_empty && !command_count_keys(ctx, (uint8_t)db);
    }
    const bool may_drop_indexes = ctx->uses_home || ctx->obeys || !home_owns_definitions(ctx->home_keys);
    /* Without memory for the tombstones the indexes stay, and are empty. */
    if (first == 0 && ctx->shard && may_drop_indexes) libraries_delete_definitions(ctx->shard);
    followers_begin_all(ctx->shard);
    tracking_begin_flush(ctx->shard);
    KEYSPACE_EACH(partition, ctx->partitions)
        for (unsigned db = first; db < end && command_changes(ctx, partition); db++)
            mutate_flush(keyspace_open(ctx->partitions, partition), (uint8_t)db);
    if (is_empty)
        tracking_end_empty_flush(ctx->shard);
    else
        tracking_end_flush(ctx->shard);
    /* Without ASYNC Redis 8 blocks its master's client, and copies all anew if the link breaks then. */
    followers_repeat(ctx, (const struct slice[]){name, SLICE("ASYNC")}, 2);
}

void cmd_flushall(struct command_context *ctx)
{
    if (!flush_arguments_are_good(ctx)) return;
    flush(ctx, SLICE("FLUSHALL"), 0, ctx->partitions[0]->databases);
    ctx->env->stats.dirty++; /* counts as a change even when there was nothing */
    if (ctx->shard && persist_has_files(shard_node(ctx->shard))) persist_save_before_reply(ctx);
    reply_ok(ctx->reply);
}

void cmd_flushdb(struct command_context *ctx)
{
    if (!flush_arguments_are_good(ctx)) return;
    flush(ctx, SLICE("FLUSHDB"), ctx->db, ctx->db + 1U);
    reply_ok(ctx->reply);
}

/* ---- SWAPDB ---- */

static bool database_index(struct command_context *ctx, int index, const char *error, int64_t *out)
{
    if (!command_arg_int_error(ctx, index, out, error)) return false;
    if (*out >= INT32_MIN && *out <= INT32_MAX) return true;
    reply_error(ctx->reply, error);
    return false;
}

void cmd_swapdb(struct command_context *ctx)
{
    int64_t a, b, databases = ctx->config->databases;
    if (!database_index(ctx, 1, "ERR invalid first DB index", &a)) return;
    if (!database_index(ctx, 2, "ERR invalid second DB index", &b)) return;
    if (a < 0 || a >= databases || b < 0 || b >= databases) {
        reply_error(ctx->reply, config_database_error(ctx->config, a > b ? a : b));
        return;
    }
    if (!command_needs_no_merge(ctx)) { /* that may have changed since it was queued */
        reply_error(ctx->reply, command_unmerged);
        return;
    }
    if (ctx->env->peers && !command_changes(ctx, ctx->partitions[0]->sibling)) { /* another node does it */
        reply_ok(ctx->reply);
        return;
    }
    followers_begin_all(ctx->shard);
    tracking_begin_flush(ctx->shard);
    KEYSPACE_EACH(partition, ctx->partitions)
        if (partition->has_one_writer ? command_changes(ctx, partition) : !ctx->env->peers)
            mutate_swap_databases(keyspace_open(ctx->partitions, partition), (uint8_t)a, (uint8_t)b);
    tracking_end_flush(ctx->shard);
    followers_repeat(ctx, (const struct slice[]){SLICE("SWAPDB"), ctx->argv[1], ctx->argv[2]}, 3);
    ctx->env->stats.dirty++;
    reply_ok(ctx->reply);
}
