/* The stage "admit": can this node take a command that is to run here? See stages.h. */
#include "shard/dispatch/stages.h"

#include "base/mark.h"
#include "base/mutant.h"
#include "shard/backpressure.h"
#include "shard/take.h"

static const char out_of_memory[] = "OOM command not allowed when used memory > 'maxmemory'.";

static bool limits_memory(const struct shard *shard)
{
    return shard->config.maxmemory_bytes && !(shard->modes & SHARD_LOADING);
}

/* Evicts before any command. It may wait for a partition that has something to evict. */
static enum stage make_room(struct shard *shard, struct session *session, uint64_t flags)
{
    for (;;) {
        uint16_t busy;
        const enum memory_room room = memory_make_room(shard, &busy);
        shard->memory_is_full = room == MEMORY_FULL;
        if (UNLIKELY(session->tracking_mode)) tracking_deliver(shard, session); /* of evicted keys */
        if (room != MEMORY_BUSY || !(flags & COMMAND_DENYOOM)) return STAGE_PASSED;
        MARK("dispatch.memory_waits");
        if (take_wait(shard, session, busy)) return STAGE_WAITS;
    }
}

static const char *reason_to_refuse(const struct shard *shard, uint64_t flags)
{
    if (flags & COMMAND_WRITE && shard->misconf) return shard->misconf;
    return flags & COMMAND_DENYOOM && shard->memory_is_full && limits_memory(shard) ? out_of_memory : NULL;
}

/* A running script cannot wait for a queue, so it may add anything unless it is declared read-only. The flags
 * of an EXEC do not tell a script from PUBLISH. */
static unsigned find_inputs(const struct command *command, uint64_t flags)
{
    if (command->flags & COMMAND_READONLY || !(flags & (COMMAND_WRITE | COMMAND_MAY_REPLICATE))) return 0;
    if (command->route == COMMAND_ROUTE_CHANNEL) return ADDS_MESSAGES;
    if (command->route == COMMAND_ROUTE_SCRIPT || flags & COMMAND_MAY_REPLICATE)
        return ADDS_CHANGES | ADDS_MESSAGES | ADDS_MEMORY;
    return flags & COMMAND_DENYOOM ? ADDS_CHANGES | ADDS_MEMORY : ADDS_CHANGES;
}

static enum stage wait_for_queues(struct shard *shard, struct session *session, const struct command *command,
                                  const struct slice *argv, uint64_t flags)
{
    const bool lacks_script_flags =
        command->route == COMMAND_ROUTE_SCRIPT && !(command->flags & COMMAND_READONLY) && !session->in_multi;
    if (lacks_script_flags && !eval_command_flags(shard, session, command, argv, &flags)) return STAGE_WAITS;
    return backpressure_delay(shard, session, find_inputs(command, flags)) ? STAGE_WAITS : STAGE_PASSED;
}

/* busy-reply-to-all. A command that needs locks gets BUSY when it waits for one (dispatch.c). */
static const char *busy_error(const struct shard *shard, const struct session *session,
                              const struct command *command)
{
    const bool needs_no_lock = command->route == COMMAND_ROUTE_SCATTER ||
                               command->route == COMMAND_ROUTE_SESSION || stage_is_queued(session, command);
    return needs_no_lock && !(command->flags & COMMAND_ALLOW_BUSY) ? eval_busy_error(shard) : NULL;
}

enum stage admit_request(struct shard *shard, struct session *session, const struct command *command,
                         const struct slice *argv, uint64_t flags)
{
    if (MUTANT(exec_ignores_oom) && stage_is_exec(command)) flags &= ~COMMAND_DENYOOM;
    if (MUTANT(exec_read_only_oom) && stage_is_exec(command)) flags |= COMMAND_DENYOOM;
    if (limits_memory(shard) && make_room(shard, session, flags) == STAGE_WAITS) return STAGE_WAITS;
    if (UNLIKELY(shard->full_queues) && wait_for_queues(shard, session, command, argv, flags) == STAGE_WAITS)
        return STAGE_WAITS;
    const char *reason = reason_to_refuse(shard, flags);
    if (UNLIKELY(shard->config.busy_reply_to_all) && !reason) reason = busy_error(shard, session, command);
    return reason ? answer_reject(shard, session, command, reason) : STAGE_PASSED;
}

const char *dispatch_admission_error(struct shard *shard, const struct command *command)
{
    uint16_t busy;
    if (limits_memory(shard)) shard->memory_is_full = memory_make_room(shard, &busy) == MEMORY_FULL;
    return reason_to_refuse(shard, command->flags);
}

bool dispatch_delay_write(struct shard *shard, struct session *session)
{
    if (shard->pause_until_us)
        shard_wait_in(&shard->pause_waiters, session, SESSION_WAITS_PAUSE);
    else
        backpressure_delay(shard, session, ADDS_CHANGES);
    return session->block != SESSION_RUNNING;
}
