/* The conditions under which a request needs more than its lock and its handler. Private to shard/.
 *
 * dispatch.c has one path for a request, which is compiled twice. The general copy tests each condition
 * where it matters, with DETOUR(). The fast copy is for a plain request (execute.h) for which none holds:
 * there DETOUR() is a constant. It skips the stages before "lock", so whatever they test must be in this
 * table, or in is_local(). A plain command must not change a condition that is tested after its handler. */
#ifndef WEFT_SHARD_DISPATCH_DETOURS_H
#define WEFT_SHARD_DISPATCH_DETOURS_H

#include "shard/internal.h"

/* A name, and a value that is not zero while the condition holds. Each group costs one branch. */
/* clang-format off */
#define DETOURS(X, OR_ELSE)                                                                                  \
    X(has_flags,     (session->flags & ~SESSION_NEUTRAL) != SESSION_AUTHENTICATED)                 \
    OR_ELSE                                                                                                  \
    X(is_blocked,    session->block)                                                                         \
    X(has_phase,     session->phase)                                                                         \
    X(in_multi,      session->in_multi)                                                                      \
    X(is_tracking,   session->tracking_mode)                                                                 \
    X(is_traced,     shard->traces)                                                                          \
    OR_ELSE                                                                                                  \
    X(is_paused,     shard->pause_until_us)                                                                  \
    X(is_monitored,  shard->monitor_shards)                                                                  \
    X(fails_writes,  shard->misconf)                                                                         \
    X(has_backlog,   shard->full_queues)                                                                     \
    X(holds_replies, shard->modes & SHARD_HOLDS_REPLIES)                                                     \
    X(keeps_expired, shard->modes & (SHARD_MIRRORS | SHARD_LOADING))                                         \
    X(is_gated,      shard->key_gates)                                                                       \
    OR_ELSE                                                                                                  \
    X(has_to_read,   shard_waits_for_reader(shard, session))                                                 \
    OR_ELSE                                                                                                  \
    X(lacks_memory,  shard->config.maxmemory_bytes && (shard->memory_is_full || !memory_has_room(shard)))
/* clang-format on */

#define DETOUR_DEFINE(name, value)                                                                           \
    static inline uint64_t detour_##name(const struct shard *shard, const struct session *session)           \
    {                                                                                                        \
        return (uint64_t)(value);                                                                            \
    }
DETOURS(DETOUR_DEFINE, )

/* Uses `is_fast`, `shard` and `session` of the calling function. */
#define DETOUR(name) (!is_fast && UNLIKELY(detour_##name(shard, session)))

static inline bool detours_apply(const struct shard *shard, const struct session *session)
{
#define DETOUR_OR(name, value) | detour_##name(shard, session)
    return 0 DETOURS(DETOUR_OR, || 0);
}

/* Nothing in the command itself can refuse it. */
static inline bool request_is_valid(const struct request *request)
{
    const struct command *command = request->command;
    return command->status == COMMAND_SUPPORTED && command->handler &&
           command_arity_fits(command, request->argc) &&
           !(command->flags & (COMMAND_PROTECTED | COMMAND_UNMERGED | COMMAND_RUNS_QUEUE));
}

#endif
