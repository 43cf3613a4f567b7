/* Replies that dispatch gives in place of a handler: errors and QUEUED. Also CLIENT REPLY. See stages.h. */
#include "shard/dispatch/stages.h"

#include <stdio.h>

#include "base/mutant.h"
#include "session/relay.h"
#include "shard/migrate/migrate.h"

/* SUBSCRIBE and its like are answered by messages, which CLIENT REPLY does not silence. */
static bool is_answered_by_push(const struct command *command)
{
    return command->flags & COMMAND_SUBSCRIBER && command->flags & COMMAND_PUBSUB;
}

/* What CLIENT REPLY silences. */
void answer_silence(struct session *session, const struct command *command, size_t before, bool waits)
{
    if (answer_is_silenced(session) && !waits) {
        /* A change of shards is answered later, or not (run_await_reshard). */
        if (!(session->flags & SESSION_RESHARDS)) session->flags &= ~SESSION_REPLY_SKIP;
        if (!is_answered_by_push(command)) reply_truncate(&session->out, before);
    }
    if (session->flags & SESSION_REPLY_SKIP_NEXT) {
        session->flags &= ~SESSION_REPLY_SKIP_NEXT;
        session->flags |= SESSION_REPLY_SKIP;
    }
}

void dispatch_reply_error(struct shard *shard, struct session *session, const char *error)
{
    struct reply *reply = &session->out;
    size_t before = reply_len(reply);
    reply->resp = session->resp;
    reply_error(reply, error);
    meter_error(shard, reply);
    if (answer_is_silenced(session)) reply_truncate(reply, before);
    session->flags &= ~SESSION_REPLY_SKIP;
    if (session->in_multi && !MUTANT(multi_error_runs)) session->multi.dirty = true;
    migrate_end(session);
}

static void end_transaction(struct session *session)
{
    session_multi_reset(session);
    session->watch_void = session->watch_count;
    session_recount(session);
    if (session->relay) session->relay->ends_watch = true;
}

/* A refused EXEC ends its transaction and its watches. They are given up at the next EXEC, DISCARD or
 * UNWATCH, since that needs their partitions; until then they are void. */
static void refuse_exec(struct shard *shard, struct session *session, const char *reason)
{
    char text[USERS_REASON_MAX + 64];
    const char *without_code = strncmp(reason, "ERR ", 4) == 0 ? reason + 4 : reason;
    snprintf(text, sizeof text, "EXECABORT Transaction discarded because of: %s", without_code);
    dispatch_reply_error(shard, session, text);
    end_transaction(session);
}

enum stage answer_reject(struct shard *shard, struct session *session, const struct command *command,
                         const char *reason)
{
    shard->command_stats[command->id].rejected++;
    session->last_command = command;
    if (stage_is_exec(command))
        refuse_exec(shard, session, reason);
    else
        dispatch_reply_error(shard, session, reason);
    return STAGE_DONE;
}

void dispatch_reject(struct shard *shard, struct session *session, const struct command *command,
                     const char *error)
{
    reply_error(&session->out, error);
    meter_error(shard, &session->out);
    shard->command_stats[command->id].rejected++;
    if (stage_is_exec(command)) end_transaction(session);
}

void answer_protocol_error(struct shard *shard, struct session *session)
{
    char text[RESP_ERROR_MAX];
    struct reply *reply = &session->out;
    size_t before = reply_len(reply);
    reply->resp = session->resp;
    reply_error_bytes(reply, text, resp_parser_error(&session->parser, text));
    session->flags |= SESSION_CLOSE_AFTER_REPLY;
    meter_error(shard, reply);
    if (answer_is_silenced(session)) reply_truncate(reply, before);
}

enum stage answer_queue(struct shard *shard, struct session *session, const struct request *request,
                        const struct slice *argv, uint64_t flags)
{
    const struct command *command = request->command;
    session->last_command = command;
    uint64_t limit = (uint64_t)shard->config.client_query_buffer_limit_bytes;
    if (!session_queue(session, command, flags, argv, (int)request->argc) || session->multi.bytes > limit) {
        clients_close(shard, session);
        return STAGE_DONE;
    }
    if (command->handler == cmd_select) session_note_queued_select(session, argv[1], shard->config.databases);
    struct reply *reply = &session->out;
    if (!answer_is_silenced(session)) reply_queued(reply);
    session->flags &= ~SESSION_REPLY_SKIP;
    return STAGE_DONE;
}
