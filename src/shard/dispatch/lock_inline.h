/* The stage "lock" for a command on one partition, which is inlined into the fast path. See stages.h. */
#ifndef WEFT_SHARD_DISPATCH_LOCK_INLINE_H
#define WEFT_SHARD_DISPATCH_LOCK_INLINE_H

#include "shard/dispatch/run_inline.h"
#include "shard/take_inline.h"

/* Ends a command that has effects beyond its data: it blocks, serves blocked clients or publishes. */
enum stage lock_end_with_effects(struct shard *shard, struct partition *taken);
/* A blocked BLMOVE writes to a second partition when it is served. True: `taken` has been unlocked, so that
 * it can be locked together with those. */
bool lock_needs_targets(struct shard *shard, struct session *session, const struct command *command,
                        struct partition *taken);

__attribute__((always_inline)) static inline enum stage lock_one(struct shard *shard, struct session *session,
                                                                 const struct request *request,
                                                                 const struct slice *argv, uint16_t partition,
                                                                 bool is_fast)
{
    struct partition *taken = shard->node->partitions[partition];
    if (DETOUR(has_phase) && (session->gathers_since_us || session_is_preparing(session)))
        return lock_several(shard, session, request, argv);
    if (UNLIKELY(!take_one(shard, session, taken))) return STAGE_WAITS;
    if (UNLIKELY(taken->follows != NULL)) {
        if (lock_needs_targets(shard, session, request->command, taken))
            return lock_several(shard, session, request, argv);
        if (offer_waits_delay(shard, request)) {
            take_leave(shard, taken);
            return STAGE_WAITS;
        }
    }
    run_fill_context(shard, session, request->command, argv, (int)request->argc);
    struct command_context *ctx = &shard->ctx;
    ctx->partition = NULL;
    if (is_fast || LIKELY(request->staged)) {
        ctx->key = request->key;
        ctx->key.db = session->db;
        ctx->partition = taken;
    }
    const bool may_need_room = is_fast ? request->command->flags & COMMAND_COPIES
                                       : headroom_concerns(request->command, argv, (int)request->argc);
    if (UNLIKELY(may_need_room) && headroom_needed_bytes(ctx)) {
        take_leave(shard, taken);
        return lock_several(shard, session, request, argv); /* which can wait with the lock */
    }
    run_command_as(shard, session, is_fast);
    if (UNLIKELY(shard->env.has_effects)) return lock_end_with_effects(shard, taken);
    take_leave_inline(shard, taken);
    return STAGE_DONE;
}

#endif
