/* The core's side of services (service.h) and sinks (sink.h). Private to shard/.
 *
 * A set of services is a 16-bit word, with a bit for each place in node->services. */
#ifndef WEFT_SHARD_HOOKS_H
#define WEFT_SHARD_HOOKS_H

#include "shard/internal.h"
#include "shard/sink.h"

static inline const struct service *hooks_first(const struct shard *shard, unsigned set)
{
    return shard->node->services[__builtin_ctz(set)];
}

static inline unsigned hooks_last_place(unsigned set)
{
    return 31 - (unsigned)__builtin_clz(set);
}

static inline void *hooks_state(const struct shard *shard, unsigned place)
{
    return (char *)(shard + 1) + shard->state_offsets[place];
}

/* Calls a hook that returns nothing on the active services that have it. */
#define HOOKS_CALL(shard, hook, ...)                                                                         \
    do {                                                                                                     \
        for (unsigned hooks_left = (shard)->hooked.hook; hooks_left; hooks_left &= hooks_left - 1)           \
            hooks_first(shard, hooks_left)->hook(__VA_ARGS__);                                               \
    } while (0)

/* The same on all services, active or not. */
#define HOOKS_CALL_ALL(node, hook, ...)                                                                      \
    do {                                                                                                     \
        for (const struct service *const *hooks_at = (node)->services; *hooks_at; hooks_at++)                \
            if ((*hooks_at)->hook) (*hooks_at)->hook(__VA_ARGS__);                                           \
    } while (0)

/* ---- service.c ---- */
size_t hooks_state_bytes(const struct node *node); /* of all services; they follow struct shard */
void hooks_start(struct shard *shard);
unsigned hooks_bit(const struct node *node, const struct service *service) __attribute__((pure));
void hooks_update(struct shard *shard); /* the set of active services has changed */
bool hooks_prepare(struct command_context *ctx);
bool hooks_delay_stop(const struct shard *shard);
enum service_forward hooks_forward(struct shard *shard, struct session *session,
                                   const struct command *command, const struct slice *argv, int argc);
const char *hooks_refuse(const struct shard *shard, const struct session *session,
                         const struct command *command);
bool hooks_delay(const struct shard *shard, const struct session *session, const struct command *command);
const char *hooks_refuse_flags(const struct shard *shard, uint64_t flags);
const char *hooks_refuse_own_session(struct session *session, const struct command *command);
bool hooks_keep_own_session(const struct session *session);
bool hooks_may_evict(const struct shard *shard, const struct partition *partition);
/* *newest_epoch is shared by the sessions of one iteration, so that one write covers all. It begins as 0. */
enum hold_verdict hooks_judge_holds(struct shard *shard, struct session *session, uint64_t *newest_epoch);
void hooks_show_all(struct shard *shard, struct session *session); /* its reply may show any change */

static inline void hooks_notice_activations(struct shard *shard)
{
    unsigned everywhere = atomic_load_explicit(&shard->node->active_services, memory_order_acquire);
    if (UNLIKELY(everywhere & ~shard->active_services)) hooks_update(shard);
}

static inline bool hooks_reserve(const struct shard *shard, const struct session *session,
                                 const struct command_context *ctx)
{
    for (unsigned left = shard->hooked.reserve; left; left &= left - 1)
        if (!hooks_first(shard, left)->reserve(shard, session, ctx)) return false;
    return true;
}

static inline bool hooks_defer_message(struct command_context *ctx, enum topic_kind kind)
{
    for (unsigned left = ctx->shard->hooked.defer_message; left; left &= left - 1)
        if (hooks_first(ctx->shard, left)->defer_message(ctx, kind)) return true;
    return false;
}

static inline int64_t hooks_wall_clock_us(const struct shard *shard)
{
    int64_t now_us = io_realtime_us(shard->io);
    for (unsigned left = shard->hooked.adjust_clock_us; UNLIKELY(left); left &= left - 1)
        now_us = hooks_first(shard, left)->adjust_clock_us(shard->node, shard->io, now_us);
    return now_us;
}

/* ---- sink.c ---- */
void sinks_start(struct shard *shard);
void sinks_commit(struct shard *shard); /* some are dirty; all that has changed is still locked */
/* The operation pauses and lets others run: an EXEC that asks all shards, or a long script. */
void sinks_suspend(struct shard *shard, struct session_unit *unit);
void sinks_resume(struct shard *shard, struct session_unit *unit);
bool sinks_are_behind(struct shard *shard); /* the running operation should pause, if it can */
/* The node stops in the middle of the operation. No sink is to pass on a part of it. */
void sinks_abandon(struct shard *shard);

#endif
