/* Script flags: no-writes, allow-oom, allow-stale, no-cluster and allow-cross-slot-keys.
 *
 * A function, or a script that begins with "#!lua", is admitted or refused as a whole, like a command with
 * the corresponding flags. Other scripts are judged command by command (calls.c).
 *
 * Finding a script's flags needs all partitions, so they are usually checked when it starts. Dispatch asks
 * for them earlier only if it has to decide before that: inside MULTI, during CLIENT PAUSE and under
 * backpressure. Tests: test/blackbox/scripting/functions_test.py. */
#include "shard/hooks.h"
#include "shard/script/run.h"
#include "shard/take.h"

#include "base/mutant.h"

static uint64_t as_command_flags(const struct command *command, uint32_t script_flags)
{
    uint64_t flags = command->flags;
    if (!(script_flags & SCRIPT_HAS_FLAGS)) return flags;
    flags &= ~(COMMAND_MAY_REPLICATE | COMMAND_STALE);
    if (!(script_flags & SCRIPT_NO_WRITES)) flags |= COMMAND_WRITE;
    if (!(script_flags & (SCRIPT_NO_WRITES | SCRIPT_ALLOW_OOM))) flags |= COMMAND_DENYOOM;
    if (script_flags & SCRIPT_ALLOW_STALE) flags |= COMMAND_STALE;
    return flags;
}

/* ---- before it is queued or delayed ---- */

/* False: the partitions are in use. */
static bool find_flags(struct shard *shard, const struct command *command, struct slice script,
                       uint32_t *flags)
{
    if (command->handler == cmd_eval) {
        char error[SCRIPT_ERROR_MAX];
        size_t code_at;
        if (!script_read_flags(script, flags, &code_at, error)) *flags = 0;
        return true;
    }
    if (command->handler == cmd_evalsha && !atomic_load(&shard->node->has_flagged_scripts)) return true;
    if (!take_everything(shard)) return false;
    if (command->handler == cmd_evalsha) {
        const struct script *cached = script_cache_find(&shard->node->scripts, script);
        if (cached) *flags = cached->flags;
    } else {
        *flags = functions_flags(shard, script);
    }
    take_leave_everything(shard, &(struct bitmap256){0});
    return true;
}

bool eval_command_flags(struct shard *shard, struct session *session, const struct command *command,
                        const struct slice *argv, uint64_t *flags)
{
    uint32_t script_flags = 0;
    if (find_flags(shard, command, argv[1], &script_flags)) {
        *flags = as_command_flags(command, script_flags);
        return true;
    }
    for (uint16_t p = 0; p < PARTITION_COUNT; p++)
        if (take_wait(shard, session, p)) return false;
    shard_wait_in(&shard->turn_waiters, session, SESSION_WAITS_TURN); /* they have just become free */
    return false;
}

/* ---- when it starts ---- */

bool eval_check_key_count(struct command_context *ctx, int64_t key_count)
{
    if (key_count > ctx->argc - EVAL_FIRST_KEY)
        reply_error(ctx->reply, "ERR Number of keys can't be greater than number of args");
    else if (key_count < 0)
        reply_error(ctx->reply, "ERR Number of keys can't be negative");
    else
        return true;
    return false;
}

static const char *reason_by_state(const struct shard *shard, uint64_t flags)
{
    if (flags & COMMAND_DENYOOM && shard->eval->memory_is_full) return EVAL_OOM;
    if (flags & COMMAND_WRITE && shard->misconf) return shard->misconf;
    return shard->gates ? hooks_refuse_flags(shard, flags) : NULL;
}

/* Redis has other words for a script that got past EXEC's own check, since the same transaction loaded it. */
static const char *reword_for_exec(const char *reason)
{
    static const char *const texts[] = {
        "OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'",
        "READONLY Can not run script with write flag on readonly replica",
        ("MASTERDOWN Link with MASTER is down, replica-serve-stale-data is set to 'no' and 'allow-stale' "
         "flag is "
         "not set on the script.")};
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        if (strncmp(reason, texts[i], strcspn(texts[i], " ") + 1) == 0) return texts[i];
    return reason;
}

static const char *reason_by_flags(const struct command_context *ctx, uint32_t flags)
{
    const uint64_t like = as_command_flags(ctx->command, flags);
    /* Inside EXEC, Redis looks for a stale replica first. */
    const char *reason = ctx->in_multi ? reason_by_state(ctx->shard, like & COMMAND_STALE) : NULL;
    if (!reason) reason = reason_by_state(ctx->shard, like);
    if (reason) return ctx->in_multi ? reword_for_exec(reason) : reason;
    if (flags & SCRIPT_NO_CLUSTER && ctx->config->cluster_enabled)
        return "ERR Can not run script on cluster, 'no-cluster' flag is set.";
    if (ctx->command->flags & COMMAND_READONLY && !(flags & SCRIPT_NO_WRITES))
        return "ERR Can not execute a script with write flag using *_ro command.";
    return NULL;
}

bool eval_admit(struct command_context *ctx, uint32_t flags, int key_count)
{
    struct eval *eval = ctx->shard->eval;
    const char *reason = NULL;
    if (flags & SCRIPT_HAS_FLAGS)
        reason = reason_by_flags(ctx, flags);
    else if (UNLIKELY(ctx->shard->gates))
        reason = hooks_refuse_flags(ctx->shard, 0); /* it never runs on a stale replica */
    if (UNLIKELY(reason != NULL)) {
        reply_error(ctx->reply, reason);
        return false;
    }
    const bool reads_only = ctx->command->flags & COMMAND_READONLY || flags & SCRIPT_NO_WRITES;
    if (reads_only || !MUTANT(read_only_for_good))
        eval->forbidden = reads_only ? COMMAND_WRITE | COMMAND_MAY_REPLICATE : 0;
    if (flags & SCRIPT_ALLOW_OOM) eval->memory_is_full = false;
    eval->slot = EVAL_ANY_SLOTS;
    if ((flags & (SCRIPT_HAS_FLAGS | SCRIPT_ALLOW_CROSS_SLOT)) == SCRIPT_HAS_FLAGS &&
        ctx->config->cluster_enabled) {
        const struct slice *first = &ctx->argv[EVAL_FIRST_KEY];
        eval->slot = key_count ? key_slot(first->ptr, first->len) : EVAL_FIRST_SLOT;
    }
    return true;
}
