/* Dispatch: takes the requests of a round (round.c) through their stages (stages.h), in order.
 *
 * A command that has to wait blocks its session: its input is rewound to that command and parsed again when
 * the session is woken. So nothing but raw bytes is kept for waiting sessions, and a command handler never
 * suspends. The session's phase says at which stage the command goes on (session/waits.h).
 *
 * Order: a session's commands run on its own shard, one after the other, wherever their keys are (take.h). */
#include "shard/dispatch/lock_inline.h"

#include "base/mark.h"
#include "base/mutant.h"
#include "session/relay.h"
#include "shard/meter/trace.h"

#define PENDING_FLAGS (SESSION_WAITED | SESSION_PARKED | SESSION_RESHARDS)

/* ---- the stages ---- */

/* These two spare most requests the call of a stage that would find nothing. */

static inline bool may_fail_check(const struct shard *shard, const struct session *session,
                                  const struct request *request)
{
    if (detour_has_flags(shard, session) || session->in_multi || shard->pause_until_us) return true;
    if (request->is_plain) return shard->key_gates;
    return shard->gates || !request->command || !request_is_valid(request);
}

static inline bool may_lack_resources(const struct shard *shard, const struct session *session)
{
    return detour_fails_writes(shard, session) | detour_has_backlog(shard, session) |
               detour_is_tracking(shard, session) | shard->config.busy_reply_to_all ||
           detour_lacks_memory(shard, session);
}

/* A transaction is routed by its EXEC. Until then, this node refuses only writes that it is sure to run. */
static enum stage queue(struct shard *shard, struct session *session, const struct request *request,
                        const struct slice *argv, uint64_t flags)
{
    enum stage result = STAGE_PASSED;
    if (UNLIKELY(may_lack_resources(shard, session)))
        result = admit_request(shard, session, request->command, argv,
                               route_may_leave(shard, request, argv) ? 0 : flags);
    return result == STAGE_PASSED ? answer_queue(shard, session, request, argv, flags) : result;
}

__attribute__((always_inline)) static inline enum stage
begin(struct shard *shard, struct session *session, const struct request *request, const struct slice *argv)
{
    uint64_t flags;
    enum stage result = STAGE_PASSED;
    if (may_fail_check(shard, session, request)) {
        result = check_request(shard, session, request, argv, &flags);
        if (UNLIKELY(result != STAGE_PASSED)) return result;
        if (stage_is_queued(session, request->command)) return queue(shard, session, request, argv, flags);
    } else {
        flags = request->command->flags;
    }
    if (shard->gates || shard->node->cluster) result = route_request(shard, session, request, argv);
    if (result == STAGE_PASSED && UNLIKELY(may_lack_resources(shard, session)))
        result = admit_request(shard, session, request->command, argv, flags);
    return result == STAGE_PASSED ? lock_request(shard, session, request, argv) : result;
}

static __attribute__((noinline)) enum stage resume(struct shard *shard, struct session *session,
                                                   const struct request *request, const struct slice *argv)
{
    if (session->flags & SESSION_PARKED) return route_resume(shard, session, request, argv);
    if (session->flags & SESSION_RESHARDS) return run_await_reshard(shard, session);
    if (session->flags & SESSION_WAITED) return wait_answer(shard, session) ? STAGE_DONE : STAGE_WAITS;
    /* A MIGRATE that has sent its keys passes all stages again before it deletes them. */
    if (session->phase == SESSION_PENDING && !session->gathers_since_us)
        return begin(shard, session, request, argv);
    if (MUTANT(let_in_twice)) return begin(shard, session, request, argv);
    return lock_request(shard, session, request, argv);
}

/* ---- waiting ---- */

static enum session_phase find_phase(const struct shard *shard, const struct session *session)
{
    if (session->scatter || session_is_preparing(session) || session->multi.running ||
        eval_is_under_way(shard, session)) {
        DCHECK(!session->gathers_since_us); /* or take_revoke() would release its locks */
        return SESSION_BEGUN;
    }
    if (session->flags & PENDING_FLAGS || session->migration) return SESSION_PENDING;
    return session->gathers_since_us ? SESSION_ADMITTED : SESSION_NEW;
}

/* Clears what the session has kept for one command. */
static inline void finish(struct session *session)
{
    DCHECK(!(session->flags & PENDING_FLAGS));
    session->phase = SESSION_NEW;
    session->gathers_since_us = 0;
    session->messages.need_log = false;
    session->also = (struct bitmap256){0};
    session_end_job(session);
    if (LIKELY(!session->relay)) return;
    session->relay->is_restarted = false;
    session->relay->replica_generation = 0;
    if (session->relay->answers.were_asked) relay_forget_answers(session->relay);
}

/* A wait for a lock ends with BUSY once a script has run for busy-reply-threshold. True: it has ended.
 * UNWATCH and the like go on waiting, since they cannot fail. */
static bool refuse_busy(struct shard *shard, struct session *session, const struct command *command)
{
    const char *busy = session->block == SESSION_WAITS_PARTITION ? eval_busy_error(shard) : NULL;
    if (!busy) return false;
    bool cannot_fail = command->flags & COMMAND_ALLOW_BUSY && command->flags & COMMAND_ENDS_WATCH;
    if (cannot_fail || session->flags & PENDING_FLAGS) return false;
    shard_wait_end(session);
    session->block = SESSION_RUNNING;
    session->also = (struct bitmap256){0};
    take_give_up(shard, session);
    answer_reject(shard, session, command, busy);
    finish(session);
    return true;
}

static __attribute__((noinline)) void suspend(struct shard *shard, const struct request *request)
{
    struct session *session = request->session;
    if (refuse_busy(shard, session, request->command)) return;
    MARK("dispatch.rewound");
    DCHECK(session->block);
    session->phase = find_phase(shard, session);
    if (session->block != SESSION_WAITS_OUTPUT) session->last_command = request->command;
    session->input_at = request->start; /* parsed again from here when it is woken */
    if (!MUTANT(rewind_keeps_parser)) resp_parser_reset(&session->parser);
}

/* ---- one request ---- */

/* What it has answered may show, while answers wait for the log. Who was served by others has perhaps
 * seen everything. */
static void note_shown(struct shard *shard, struct session *session, bool waited)
{
    if (waited)
        hooks_show_all(shard, session);
    else if (!shard->has_noted_read)
        holds_raise(&session->holds, HOLD_SYNC, shard->shown);
    shard->has_noted_read = false;
}

/* May an invalidation have overtaken its reply? Those for a parked EXEC are held back instead. */
static bool is_late(const struct request *request, uint64_t flags_before)
{
    return flags_before & SESSION_WAITED ||
           (flags_before & SESSION_PARKED && !stage_is_exec(request->command));
}

__attribute__((always_inline)) static inline void execute(struct shard *shard, struct request *request,
                                                          bool is_fast)
{
    struct session *session = request->session;
    const uint64_t closes = SESSION_CLOSING | SESSION_CLOSE_AFTER_REPLY;
    if (DETOUR(is_blocked) ||
        (DETOUR(has_flags) && session->flags & (closes | SESSION_DISMISSED | SESSION_TRACED))) {
        if ((session->block && !MUTANT(overtakes_waiting)) || session->flags & closes) return;
        if (session->flags & SESSION_DISMISSED && !session_has_begun(session)) return;
        if (request->sampled || trace_has_parent(session)) trace_before(shard, request);
    }
    const struct slice *argv = shard->args.items + request->args_at;
    meter_check_time(shard);
    if (!is_fast && UNLIKELY(request->argc == 0)) {
        answer_protocol_error(shard, session);
    } else {
        enum stage result = STAGE_WAITS;
        const uint64_t flags_before = session->flags;
        if (DETOUR(has_phase) && shard->gates &&
            (shard->modes & SHARD_INCOMPLETE || hooks_refuse(shard, session, request->command)))
            take_revoke(shard, session);
        if (DETOUR(has_flags) && session->flags & SESSION_MUTE)
            reply_clear(&session->out); /* nobody hears it */
        shard->executing = session;
        if (DETOUR(holds_replies)) shard->shown = 0;
        /* What holds partitions goes on: an EXEC that has waited for answers. */
        if (DETOUR(has_to_read) && bitmap_is_empty(&session->held) && !MUTANT(serves_the_deaf))
            session->block = SESSION_WAITS_OUTPUT;
        else if (is_fast) /* the first three stages have nothing to do */
            result = lock_one(shard, session, request, argv, request->partition, true);
        else
            result = DETOUR(has_phase) ? resume(shard, session, request, argv)
                                       : begin(shard, session, request, argv);
        shard->executing = NULL;
        if (DETOUR(is_traced)) trace_after(shard, request, result == STAGE_DONE);
        if (DETOUR(holds_replies)) note_shown(shard, session, flags_before & SESSION_WAITED);
        if (DETOUR(is_tracking) && result == STAGE_DONE)
            tracking_after_command(shard, session, request->command, argv, (int)request->argc,
                                   is_late(request, flags_before));
        if (!is_fast && result == STAGE_DONE) finish(session);
        if (UNLIKELY(session->out.failed)) clients_cut(shard, session);
        if (UNLIKELY(result == STAGE_WAITS)) suspend(shard, request);
    }
    if (!(session->flags & SESSION_OUTPUT)) shard_want_output(shard, session);
}

static __attribute__((noinline)) void execute_general(struct shard *shard, struct request *request)
{
    execute(shard, request, false);
}

/* Would routing let a plain request run here? Unless clients are redirected, the first write on a node that
 * serves only some partitions attaches a relay, which remembers where the session has written. */
static inline bool is_local(const struct shard *shard, const struct request *request)
{
    const struct bitmap256 *local = shard->ctx.unrouted;
    struct session_relay *relay = request->session->relay;
    if (LIKELY(!((uintptr_t)local | (uintptr_t)relay))) return true;
    if (local && !bitmap_has(local, request->partition)) return false;
    if (relay) return relay->calls->runs_here(relay, request->command, request->partition);
    return request->command->flags & COMMAND_READONLY || shard->config.cluster_enabled;
}

/* Late: what is fetched for a whole round, another shard has taken away again by the time it is needed. */
#define HOLDERS_AHEAD 3
static inline void prefetch_holder(const struct shard *shard, uint32_t at)
{
    if (at < shard->request_count)
        prefetch_to_write(&shard->node->partitions[shard->requests[at].partition]->holder);
}

void dispatch_requests(struct shard *shard)
{
    for (uint32_t i = 0; i < HOLDERS_AHEAD; i++) prefetch_holder(shard, i);
    for (uint32_t i = 0; i < shard->request_count; i++) {
        struct request *request = &shard->requests[i];
        prefetch_holder(shard, i + HOLDERS_AHEAD);
        if (LIKELY(request->is_plain && !detours_apply(shard, request->session) && is_local(shard, request)))
            execute(shard, request, true);
        else
            execute_general(shard, request);
    }
}
