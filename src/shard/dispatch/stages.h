/* The stages that a command passes. Private to this directory; dispatch.c calls them in order.
 *
 *     check ──▶ route ──▶ admit ──▶ lock ──▶ run
 *
 *  check  May this client run the command now? Syntax, permissions, gates and CLIENT PAUSE.
 *  route  Does it run on this node? If not, it is forwarded or redirected, and that node admits it.
 *  admit  Can this node take it? Memory, the disk and min-replicas-to-write.
 *  lock   Takes its partitions, and releases them after the next stage.
 *  run    Calls its handler, with statistics.
 *
 * Any stage may answer the command, or make it wait (session/waits.h). Functions with the parameter `is_fast`
 * are compiled twice: see detours.h. */
#ifndef WEFT_SHARD_DISPATCH_STAGES_H
#define WEFT_SHARD_DISPATCH_STAGES_H

#include "shard/dispatch/detours.h"
#include "shard/hooks.h"

enum stage {
    STAGE_DONE,   /* the command is answered, queued or forwarded, or its client is closed */
    STAGE_WAITS,  /* the session is blocked */
    STAGE_PASSED, /* the next stage follows */
};

static inline enum stage stage_wait(struct session *session, struct session **list, enum session_block why)
{
    shard_wait_in(list, session, why);
    return STAGE_WAITS;
}

static inline bool stage_is_exec(const struct command *command)
{
    return command->flags & COMMAND_RUNS_QUEUE;
}

static inline bool stage_is_queued(const struct session *session, const struct command *command)
{
    return UNLIKELY(session->in_multi) && !(command->flags & COMMAND_UNQUEUED);
}

/* ---- check.c ---- */
/* Sets *flags to those by which the command is judged: with a script's own, or those of an EXEC's queue. */
enum stage check_request(struct shard *shard, struct session *session, const struct request *request,
                         const struct slice *argv, uint64_t *flags);

/* ---- route.c ---- */
enum stage route_request(struct shard *shard, struct session *session, const struct request *request,
                         const struct slice *argv);
enum stage route_resume(struct shard *shard, struct session *session, const struct request *request,
                        const struct slice *argv); /* SESSION_PARKED */
/* For a command that is being queued: may its transaction run on another node? */
bool route_may_leave(const struct shard *shard, const struct request *request, const struct slice *argv);

/* ---- admit.c ---- */
enum stage admit_request(struct shard *shard, struct session *session, const struct command *command,
                         const struct slice *argv, uint64_t flags);

/* ---- lock.c and lock_inline.h: these go on to run the command ---- */
enum stage lock_request(struct shard *shard, struct session *session, const struct request *request,
                        const struct slice *argv);
enum stage lock_several(struct shard *shard, struct session *session, const struct request *request,
                        const struct slice *argv);
enum stage lock_for_session(struct shard *shard, struct session *session, const struct request *request,
                            const struct slice *argv);

/* ---- run.c and run_inline.h ---- */
void run_command(struct shard *shard, struct session *session); /* the one in shard->ctx */
/* Calls service.prepare for it, which may write as a handler does. STAGE_WAITS: it needs another turn, and
 * the caller blocks the session. */
enum stage run_prepare(struct shard *shard, struct session *session);
enum stage run_scatter(struct shard *shard, struct session *session, const struct request *request,
                       const struct slice *argv);
enum stage run_await_reshard(struct shard *shard, struct session *session); /* SESSION_RESHARDS */

/* ---- answer.c ---- */
enum stage answer_reject(struct shard *shard, struct session *session, const struct command *command,
                         const char *reason);
enum stage answer_queue(struct shard *shard, struct session *session, const struct request *request,
                        const struct slice *argv, uint64_t flags);
void answer_protocol_error(struct shard *shard, struct session *session);
void answer_silence(struct session *session, const struct command *command, size_t before, bool waits);

static inline bool answer_is_silenced(const struct session *session)
{
    return session->flags & (SESSION_REPLY_OFF | SESSION_REPLY_SKIP);
}

static inline void answer_count(struct session *session, const struct command *command)
{
    session->commands++;
    session->last_command = command;
}

/* It has replied, from `before` on, or waits for keys. */
static inline void answer_end(struct session *session, const struct command *command, size_t before,
                              bool waits)
{
    if (UNLIKELY(session->flags & (SESSION_REPLY_OFF | SESSION_REPLY_SKIP | SESSION_REPLY_SKIP_NEXT)))
        answer_silence(session, command, before, waits);
    answer_count(session, command);
}

#endif
