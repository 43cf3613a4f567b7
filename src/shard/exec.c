/* EXEC: runs the queued commands with all their partitions held. A queued command that asks every shard
 * (INFO, CONFIG SET) suspends the *session*, not the handler: the partitions stay held, so the transaction
 * stays isolated, and the run goes on at the same command when the answers are there. Meanwhile what it has
 * answered so far stands aside: nothing gets between the parts of one reply, and CLIENT REPLY SKIP can drop
 * it whole. The transaction's time stands still. A client that goes in between changes nothing: EXEC runs to
 * its end (exec_finish). */
#include "shard/dispatch/detours.h"
#include "shard/home_access.h"
#include "shard/hooks.h"
#include "shard/pubsub/pubsub.h"
#include "shard/take.h"

#include "base/mark.h"
#include "base/mutant.h"
#include "command/exec_conditions.h"
#include "command/room.h"

static void end(struct shard *shard, struct session *session)
{
    session_unwatch(session);
    bool closes = session->multi.closes;
    session_multi_reset(session);
    if (closes) session_end(session);
    users_unit_ends(shard, session);
    pubsub_catch_up(shard, session);
}

bool exec_note_conditions(struct session *session, const struct slice *argv, int argc)
{
    if (LIKELY(argc == 1) || !session->in_multi) return true;
    EXEC_EACH_CONDITION(each, argv, argc) {
        session->multi.any_flags |= each.read->flags;
        session->multi.lacked_flags |= ~each.read->flags;
    }
    return exec_conditions_are_valid(argv, argc);
}

void exec_partitions(const struct shard *shard, const struct session *session, const struct slice *argv,
                     int argc, struct bitmap256 *out)
{
    for (uint32_t i = 0; i < session->multi.count; i++) {
        const struct session_queued *queued = &session->multi.items[i];
        dispatch_partitions(shard, session, queued->command, queued->argv, queued->argc, out);
    }
    EXEC_EACH_CONDITION(each, argv, argc)
        dispatch_partitions(shard, session, each.read, each.argv, EXEC_READ_ARGC, out);
}

/* As after any read of a home key, the reply then waits until what was read is committed. */
static bool meets_condition(struct shard *shard, struct session *session,
                            const struct exec_condition *condition, const char **error)
{
    struct command_context ctx = shard->ctx;
    struct home_access access;
    ctx.command = condition->read;
    ctx.argv = condition->argv;
    ctx.argc = EXEC_READ_ARGC;
    ctx.in_multi = true;
    *error = dispatch_is_served(shard, ctx.command, ctx.argv, ctx.argc)
                 ? home_access_begin(&ctx, session, &access)
                 : "TRYAGAIN The key has just moved to another node";
    if (*error) return false;
    shard->env.no_touch = true;
    if (detour_is_paused(shard, session) || detour_keeps_expired(shard, session))
        shard->env.expired_stay = true;
    const bool holds = exec_condition_holds(&ctx, condition, error);
    home_access_end(&ctx, &access, holds_add(&session->holds, HOLD_COMMIT));
    return holds;
}

static void count_failure(struct shard *shard, const struct reply *reply)
{
    meter_error(shard, reply);
    shard->command_stats[command_lookup("exec", 4)->id].failed++;
}

static bool refused(struct shard *shard, struct session *session, struct reply *reply,
                    const struct slice *argv, int argc)
{
    if (session->multi.dirty) {
        reply_error(reply, "EXECABORT Transaction discarded because of previous errors.");
        count_failure(shard, reply);
        return true;
    }
    if (session_watch_is_dirty(session, shard->node->partitions)) {
        MARK("exec.watch_dirty");
        reply_null_array(reply);
        return true;
    }
    if (session->multi.is_decided) return false; /* the node with the keys has checked the conditions */
    EXEC_EACH_CONDITION(each, argv, argc) {
        const char *error;
        if (meets_condition(shard, session, &each, &error)) continue;
        if (error) {
            reply_errorf(reply, "EXECABORT Transaction discarded because of: %s", error);
            count_failure(shard, reply);
        } else {
            reply_null_array(reply);
        }
        return true;
    }
    return false;
}

/* EXEC's own time is little: what its commands take is theirs, in the log and in the statistics. */
static void count_exec(struct shard *shard, struct session *session, const struct slice *argv, int argc)
{
    const struct command *command = command_lookup("exec", 4);
    session->last_command = command;
    shard->command_stats[command->id].calls++;
    shard->stats.commands++;
    if (LIKELY(!shard->monitor_shards)) return;
    struct command_context line = {.command = command, .argv = argv, .argc = argc, .db = session->db};
    monitor_command(shard, session, &line);
}

/* EXEC itself, for watchers: its commands were told one by one. */
static void tell(struct shard *shard, const struct session *session, struct reply *reply,
                 const struct slice *argv)
{
    if (LIKELY(!shard->node->host.executed)) return;
    struct command_context ctx = {.command = command_lookup("exec", 4),
                                  .argv = argv,
                                  .argc = 1,
                                  .db = session->db,
                                  .reply = reply,
                                  .now_ms = shard->env.now_ms};
    shard->node->host.executed(shard->node->host.context, shard, session, &ctx, session->multi.reply_start);
}

static void set_aside(struct session *session, struct reply *reply)
{
    struct session_multi *multi = &session->multi;
    reply_append(&multi->aside, reply, multi->reply_start, reply_len(reply));
    if (multi->aside.failed) session->out.failed = true;
    reply_truncate(reply, multi->reply_start);
}

static void take_back(struct session *session, struct reply *reply)
{
    struct session_multi *multi = &session->multi;
    multi->reply_start = reply_len(reply);
    reply_append(reply, &multi->aside, 0, reply_len(&multi->aside));
    reply_free(&multi->aside);
    reply_init(&multi->aside, 2);
}

/* A transaction has one time, however long its commands have to ask: else what it watches could die in it. */
static int64_t set_time(struct shard *shard, int64_t now_us)
{
    int64_t before_us = shard->now_us;
    if (!MUTANT(exec_time_goes_on)) shard_set_time(shard, now_us);
    return before_us;
}

/* They are more than the client may have: the connection will end, but the transaction runs whole. */
static void drop_replies(struct session *session, struct reply *reply)
{
    reply_clear(reply);
    session->multi.reply_start = 0;
    session->multi.cut = true;
}

/* Others run meanwhile. */
static void suspend(struct shard *shard, struct session *session, struct reply *reply, int64_t turn_us)
{
    MARK("exec.suspended");
    if (!MUTANT(exec_answers_in_parts)) set_aside(session, reply);
    if (shard->env.record_unit_end) mutate_unit_end(&shard->env); /* record.h */
    sinks_suspend(shard, &session->multi.unit);
    session->multi.ready = shard->env.ready;
    shard->env.ready = (struct follow_ready){0};
    shard->env.has_effects = false;
    if (UNLIKELY(shard->unsent != NULL)) pubsub_send(shard);
    set_time(shard, turn_us);
    if (MUTANT(exec_waits_unheld)) take_end(shard, session);
}

/* Rights may have been taken away since it was queued. */
static bool is_forbidden(struct shard *shard, struct session *session, const struct session_queued *queued)
{
    char text[USERS_REASON_MAX];
    if (LIKELY(!(session->flags & SESSION_RESTRICTED)) || MUTANT(exec_unchecked)) return false;
    bool goes_on = session->scatter || eval_is_under_way(shard, session);
    const char *reason = goes_on ? NULL
                                 : users_refuse(shard, session, queued->command, queued->argv, queued->argc,
                                                USERS_IN_EXEC, text);
    if (!reason) return false;
    MARK("exec.forbidden");
    reply_error(&session->out, reason);
    meter_error(shard, &session->out);
    shard->command_stats[queued->command->id].rejected++;
    return true;
}

/* Runs the next command. False: the session waits. */
static bool run_queued(struct shard *shard, struct session *session, const struct session_queued *queued)
{
    if (UNLIKELY(queued->is_answered)) {
        reply_raw(&session->out, queued->argv[0].ptr, queued->argv[0].len);
        return true;
    }
    if (is_forbidden(shard, session, queued)) return true;
    if (queued->command->route == COMMAND_ROUTE_SCRIPT)
        return eval_run(shard, session, queued->command, queued->argv, queued->argc, NULL);
    dispatch_context(shard, session, queued->command, queued->argv, queued->argc);
    shard->ctx.in_multi = true;
    if (queued->command->route == COMMAND_ROUTE_SCATTER) {
        if (UNLIKELY(shard->unsent != NULL)) pubsub_send(shard); /* others may run meanwhile */
        if (!session->scatter && !dispatch_ask(shard, session)) return true;
        if (!scatter_is_answered(session->scatter)) {
            session->block = SESSION_WAITS_SCATTER;
            return false;
        }
    }
    shard->no_touch = dispatch_no_touch(session, queued->command);
    dispatch_call(shard, session, &shard->ctx);
    if (UNLIKELY(shard->monitor_shards)) monitor_command(shard, session, &shard->ctx);
    scatter_free(session);
    return true;
}

/* After a command, if all so far were reads. Their replies may take the room, beside the largest one. */
static bool replies_have_room(struct shard *shard, struct session *session, size_t largest_bytes)
{
    const struct session_queued *last = &session->multi.items[session->multi.next];
    const size_t bytes = reply_len(&session->out) - session->multi.reply_start;
    if (LIKELY(bytes <= largest_bytes + ROOM_UNCHECKED_BYTES)) return true;
    dispatch_context(shard, session, last->command, last->argv, last->argc);
    return command_has_room(&shard->ctx, bytes - largest_bytes);
}

bool exec_run(struct shard *shard, struct session *session, const struct slice *argv, int argc)
{
    struct session_multi *multi = &session->multi;
    clients_provide_buffer(shard, session);
    struct reply *reply = &session->out;
    bool silent = session->flags & (SESSION_REPLY_OFF | SESSION_REPLY_SKIP);
    /* Once a command may have had an effect, the transaction has to run whole. */
    bool may_abort = !multi->is_decided && !(multi->running && multi->lacked_flags & COMMAND_READONLY);
    bool has_room = true;
    reply->resp = session->resp;
    if (multi->running) {
        take_back(session, reply);
        sinks_resume(shard, &multi->unit);
        shard->env.ready = multi->ready;
        shard->env.has_effects = multi->ready.first != NULL;
    } else {
        if (session->flags & SESSION_LISTENS) pubsub_take_in(shard); /* it may stop listening now */
        multi->reply_start = reply_len(reply);
        if (refused(shard, session, reply, argv, argc)) {
            tell(shard, session, reply, argv);
            if (silent) reply_truncate(reply, multi->reply_start);
            session->flags &= ~SESSION_REPLY_SKIP;
            count_exec(shard, session, argv, argc);
            end(shard, session);
            return true;
        }
        reply_defer(reply, multi->count);
        multi->more = 0;
        multi->running = true;
        multi->now_us = shard->now_us;
        multi->told_us = 0;
    }
    int64_t turn_us = set_time(shard, multi->now_us);
    bool is_unit = shard->env.record_unit_end != NULL;
    if (is_unit) mutate_unit_begin(&shard->env);
    size_t largest_bytes = reply_len(reply) - multi->reply_start;
    for (; has_room && multi->next < multi->count; multi->next++) {
        const size_t before = reply_len(reply);
        if (!run_queued(shard, session, &multi->items[multi->next])) {
            suspend(shard, session, reply, turn_us);
            return false;
        }
        if (reply_len(reply) > before + largest_bytes) largest_bytes = reply_len(reply) - before;
        if (!(multi->items[multi->next].command->flags & COMMAND_READONLY)) may_abort = false;
        has_room = !may_abort || replies_have_room(shard, session, largest_bytes);
        /* A write's reply is never cut, but here many of them may come together. */
        bool is_too_long = shard->reply_limit && reply_size(reply) > shard->reply_limit;
        if (UNLIKELY(reply->failed || is_too_long)) drop_replies(session, reply);
    }
    if (UNLIKELY(reply->failed)) drop_replies(session, reply); /* there may be no command */
    reply->failed = multi->cut;
    if (LIKELY(has_room)) {
        reply_close_array(reply, multi->reply_start, multi->count + multi->more);
    } else {
        reply_take_back(reply, multi->reply_start);
        reply_error(reply, "EXECABORT Transaction discarded because of: OOM its replies cannot fit");
        count_failure(shard, reply);
    }
    if (is_unit) mutate_unit_end(&shard->env);
    tell(shard, session, reply, argv);
    set_time(shard, turn_us);
    if (silent) reply_truncate(reply, multi->reply_start);
    session->flags &= ~SESSION_REPLY_SKIP;
    count_exec(shard, session, argv, argc);
    session->commands++;
    end(shard, session);
    return true;
}

bool exec_finish(struct shard *shard, struct session *session)
{
    static const struct slice argv[] = {SLICE("EXEC")};
    MARK("exec.client_gone");
    shard->executing = session; /* not released while it runs */
    bool is_done = exec_run(shard, session, argv, 1);
    shard->executing = NULL;
    if (is_done && shard->env.has_effects) wait_unit_ends(shard, &session->held);
    if (is_done) take_end(shard, session);
    return is_done;
}

/* Only reached outside MULTI: dispatch hands a transaction to exec_run. */
void cmd_exec(struct command_context *ctx)
{
    reply_error(ctx->reply, "ERR EXEC without MULTI");
}
