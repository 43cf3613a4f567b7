/* The stage "run": calls a command's handler. Transactions and scripts use it too. See stages.h. */
#include "shard/dispatch/run_inline.h"

#include "base/mutant.h"
#include "shard/home_access.h"

void run_note_idle_write(const struct command_context *ctx)
{
    const enum command_route route = ctx->command->route;
    const bool is_plain_getex = ctx->command->handler == cmd_getex && ctx->argc < 4; /* it sets no deadline */
    if (is_plain_getex || ctx->command->handler == cmd_persist) return;
    if (!ctx->waits && !ctx->obeys && (route == COMMAND_ROUTE_KEY || route == COMMAND_ROUTE_KEYS) &&
        ctx->command->handler != cmd_migrate)
        command_miss_keys(ctx);
}

void dispatch_context(struct shard *shard, struct session *session, const struct command *command,
                      const struct slice *argv, int argc)
{
    struct command_context *ctx = &shard->ctx;
    run_fill_context(shard, session, command, argv, argc);
    ctx->partition = NULL;
    if (LIKELY(command->route != COMMAND_ROUTE_ALL && command->route != COMMAND_ROUTE_SCAN)) return;
    /* A client of Redis Cluster lists the keys of one primary, but searches those of all. */
    const bool is_narrowed = session->visible && (!(command->categories & COMMAND_CATEGORY_SEARCH) ||
                                                  session->flags & SESSION_PROXY);
    ctx->visible = is_narrowed ? session->visible : home_visible(ctx);
    if (command->route == COMMAND_ROUTE_SCAN) ctx->scan_partitions = dispatch_scannable(&session->held, argv);
}

static __attribute__((noinline)) void call_handler(struct shard *shard, const struct session *session,
                                                   struct command_context *ctx)
{
    run_handler(shard, session, ctx, false);
}

static __attribute__((noinline)) void call_tracked(struct shard *shard, const struct session *session,
                                                   struct command_context *ctx)
{
    tracking_before_handler(shard, session);
    call_handler(shard, session, ctx);
    tracking_after_handler(shard, session, ctx);
}

static inline void call(struct shard *shard, const struct session *session, struct command_context *ctx)
{
    if (UNLIKELY(detour_is_tracking(shard, session)))
        call_tracked(shard, session, ctx);
    else
        call_handler(shard, session, ctx);
}

static __attribute__((noinline)) void call_beside_home(struct shard *shard, const struct session *session,
                                                       struct command_context *ctx)
{
    struct home_access access;
    const char *error = home_access_begin(ctx, session, &access);
    if (error) {
        reply_error(ctx->reply, error);
        shard->command_stats[ctx->command->id].rejected++;
        meter_error(shard, ctx->reply);
        return;
    }
    call(shard, session, ctx);
    home_access_end(ctx, &access, holds_add(&ctx->session->holds, HOLD_COMMIT));
}

/* A script's key may be in its ordinary partition although it is moving. */
void dispatch_call(struct shard *shard, const struct session *session, struct command_context *ctx)
{
    if (UNLIKELY(ctx->home_keys != NULL) && (!ctx->partition || ctx->in_script))
        call_beside_home(shard, session, ctx);
    else
        call(shard, session, ctx);
}

void dispatch_replay(struct shard *shard, const struct session *session)
{
    shard->no_touch = false;
    dispatch_call(shard, session, &shard->ctx);
    if (UNLIKELY(shard->monitor_shards)) monitor_command(shard, session, &shard->ctx);
}

void run_command(struct shard *shard, struct session *session)
{
    run_command_as(shard, session, false);
}

static enum stage prepare_write(struct shard *shard, struct session *session)
{
    struct command_context *ctx = &shard->ctx;
    if (!hooks_reserve(shard, session, ctx))
        return answer_reject(shard, session, ctx->command, "OOM There is no memory to record the change");
    const bool is_unit = shard->env.record_unit_end != NULL;
    const bool is_tracking = detour_is_tracking(shard, session);
    if (detour_is_paused(shard, session) || detour_keeps_expired(shard, session))
        shard->env.expired_stay = shard->modes & SHARD_LOADING;
    if (is_tracking) tracking_before_handler(shard, session);
    if (is_unit) mutate_unit_begin(&shard->env);
    meter_start(shard);
    const bool is_ready = hooks_prepare(ctx);
    meter_stop(shard, &shard->command_stats[ctx->command->id]);
    memory_tell_changes(shard);
    if (is_unit) mutate_unit_end(&shard->env);
    if (is_tracking) tracking_after_handler(shard, session, ctx);
    return is_ready ? STAGE_PASSED : STAGE_WAITS;
}

enum stage run_prepare(struct shard *shard, struct session *session)
{
    struct command_context *ctx = &shard->ctx;
    struct home_access access;
    if (!(ctx->command->flags & COMMAND_WRITE)) return hooks_prepare(ctx) ? STAGE_PASSED : STAGE_WAITS;
    const char *error = home_access_begin(ctx, session, &access);
    if (error) return answer_reject(shard, session, ctx->command, error);
    const enum stage result = prepare_write(shard, session);
    home_access_end(ctx, &access, holds_add(&session->holds, HOLD_COMMIT));
    return result;
}

void dispatch_count_read(struct shard *shard, const struct command *command, bool has_found_key)
{
    shard->stats.commands++;
    shard->command_stats[command->id].calls++;
    shard->env.stats.keyspace_hits += has_found_key;
    shard->env.stats.keyspace_misses += !has_found_key;
}

/* ---- commands that ask all shards ---- */

bool dispatch_ask(struct shard *shard, struct session *session)
{
    struct command_context *ctx = &shard->ctx;
    struct command_stats *stats = &shard->command_stats[ctx->command->id];
    uint32_t errors = ctx->reply->errors;
    size_t reply_start = reply_len(ctx->reply);
    ctx->command->handler(ctx);
    if (session->scatter) {
        scatter_send(shard, session->scatter);
        return true;
    }
    shard->stats.commands++; /* answered at once: a bad argument */
    stats->calls++;
    meter_notable(shard, ctx, reply_start, 0);
    if (ctx->reply->errors != errors && !MUTANT(asked_failures_uncounted)) {
        stats->failed++;
        meter_error(shard, ctx->reply);
    }
    if (UNLIKELY(shard->monitor_shards)) monitor_command(shard, session, ctx);
    if (UNLIKELY(shard->node->host.executed != NULL))
        shard->node->host.executed(shard->node->host.context, shard, session, ctx, reply_start);
    return false;
}

/* CONFIG SET shards is answered when all is done; until then the session may itself move to another shard.
 * One whose client has gone cannot, and is not answered. */
enum stage run_await_reshard(struct shard *shard, struct session *session)
{
    if (atomic_load(&shard->node->resharding) && !(session->flags & SESSION_MUTE))
        return stage_wait(session, &shard->reshard_waiters, SESSION_WAITS_RESHARD);
    session->flags &= ~SESSION_RESHARDS;
    struct reply *reply = &session->out;
    if (!answer_is_silenced(session)) reply_ok(reply);
    session->flags &= ~SESSION_REPLY_SKIP;
    return STAGE_DONE;
}

enum stage run_scatter(struct shard *shard, struct session *session, const struct request *request,
                       const struct slice *argv)
{
    dispatch_context(shard, session, request->command, argv, (int)request->argc);
    if (!session->scatter) {
        size_t before = reply_len(shard->ctx.reply);
        if (!dispatch_ask(shard, session)) {
            if (answer_is_silenced(session)) reply_truncate(shard->ctx.reply, before);
            session->flags &= ~SESSION_REPLY_SKIP;
            return STAGE_DONE;
        }
    }
    if (!scatter_is_answered(session->scatter)) {
        session->block = SESSION_WAITS_SCATTER;
        return STAGE_WAITS;
    }
    run_command(shard, session);
    scatter_free(session);
    if (UNLIKELY(session->flags & SESSION_RESHARDS)) return run_await_reshard(shard, session);
    return STAGE_DONE;
}
