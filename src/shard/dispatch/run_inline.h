/* The part of the stage "run" that is inlined into the fast path. See stages.h. */
#ifndef WEFT_SHARD_DISPATCH_RUN_INLINE_H
#define WEFT_SHARD_DISPATCH_RUN_INLINE_H

#include "shard/dispatch/stages.h"
#include "shard/headroom.h"
#include "shard/shown.h"

void run_note_idle_write(const struct command_context *ctx); /* it has changed nothing */

static inline void run_fill_context(struct shard *shard, struct session *session,
                                    const struct command *command, const struct slice *argv, int argc)
{
    struct command_context *ctx = &shard->ctx;
    ctx->argv = argv;
    ctx->argc = argc;
    ctx->db = session->db;
    ctx->in_multi = false;
    ctx->command = command;
    if (UNLIKELY(!session->out.begin)) clients_provide_buffer(shard, session);
    ctx->reply = &session->out;
    session->out.resp = session->resp;
    /* What a write answers is no longer in the data: it is not cut. */
    session->out.limit = command->flags & COMMAND_WRITE ? 0 : shard->reply_limit;
    ctx->session = session;
}

static inline bool run_has_moved_much(const struct command_context *ctx, size_t reply_before,
                                      uint64_t memory_before)
{
    if (reply_size_since(ctx->reply, reply_before) > METER_MUCH_BYTES ||
        ctx->argv[ctx->argc - 1].len > METER_MUCH_BYTES)
        return true;
    return ctx->partition &&
           partition_memory(ctx->partition) + METER_MUCH_BYTES - memory_before > 2 * METER_MUCH_BYTES;
}

__attribute__((always_inline)) static inline void
run_handler(struct shard *shard, const struct session *session, struct command_context *ctx, bool is_fast)
{
    const struct command *command = ctx->command;
    struct command_stats *stats = &shard->command_stats[command->id];
    struct stats_span *span = &shard->span;
    uint32_t errors = ctx->reply->errors;
    size_t reply_start = reply_len(ctx->reply);
    const uint64_t dirty = shard->env.stats.dirty;
    if (!is_fast && UNLIKELY(headroom_concerns(command, ctx->argv, ctx->argc)) && !headroom_admit(ctx)) {
        stats->rejected++;
        meter_error(shard, ctx->reply);
        return;
    }
    if (UNLIKELY(shard->hooked.reserve) && command->flags & COMMAND_WRITE &&
        !hooks_reserve(shard, session, ctx)) {
        if (dispatch_is_served(shard, ctx->command, ctx->argv, ctx->argc))
            command_out_of_memory(ctx);
        else
            reply_error(ctx->reply, "TRYAGAIN The key has just moved to another node. Nothing was written");
        stats->rejected++;
        meter_error(shard, ctx->reply);
        return;
    }
    bool is_unit = shard->env.record_unit_end != NULL;
    if (UNLIKELY(is_unit)) mutate_unit_begin(&shard->env);
    shard->stats.commands++;
    stats->calls++;
    shard->env.no_touch = stats->no_touch | shard->no_touch;
    /* On a replica and during CLIENT PAUSE reads change nothing; a write that has been let in does. */
    if (DETOUR(is_paused) || DETOUR(keeps_expired))
        shard->env.expired_stay = !(command->flags & COMMAND_WRITE) || shard->modes & SHARD_LOADING;
    if (LIKELY(stats->is_fast)) {
        uint64_t memory_before = ctx->partition ? partition_memory(ctx->partition) : 0;
        command->handler(ctx);
        NODE_RAN(shard, ctx);
        span->commands[span->count++] = command->id;
        bool is_big = run_has_moved_much(ctx, reply_start, memory_before);
        if (UNLIKELY(is_big || span->count >= span->look_at)) meter_look(shard, ctx, reply_start, is_big);
    } else {
        meter_call_alone(shard, ctx);
    }
    if (command->flags & COMMAND_WRITE) {
        if (!ctx->waits) shard_hold_write(shard, ctx->session);
        if (UNLIKELY(shard->config.maxmemory_bytes != 0)) {
            if (shard->env.peers && shard->env.stats.dirty == dirty && ctx->reply->errors == errors)
                run_note_idle_write(ctx);
            memory_tell_changes(shard);
        }
    }
    if (UNLIKELY(is_unit)) mutate_unit_end(&shard->env);
    if (UNLIKELY(ctx->reply->errors != errors)) {
        stats->failed++;
        meter_error(shard, ctx->reply);
    }
    if (UNLIKELY(shard->node->host.executed != NULL) && !ctx->waits)
        shard->node->host.executed(shard->node->host.context, shard, session, ctx, reply_start);
}

__attribute__((always_inline)) static inline void run_command_as(struct shard *shard, struct session *session,
                                                                 bool is_fast)
{
    struct command_context *ctx = &shard->ctx;
    size_t before = reply_len(ctx->reply);
    shard->no_touch = DETOUR(has_flags) && dispatch_no_touch(session, ctx->command);
    if (is_fast)
        run_handler(shard, session, ctx, true);
    else
        dispatch_call(shard, session, ctx);
    if (DETOUR(holds_replies)) shown_note_read(ctx);
    if (DETOUR(is_monitored)) monitor_command(shard, session, ctx);
    if (DETOUR(has_flags))
        answer_end(session, ctx->command, before, ctx->waits);
    else
        answer_count(session, ctx->command);
}

#endif
