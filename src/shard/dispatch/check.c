/* The stage "check": may this client run this command now, on whichever node? See stages.h. */
#include "shard/dispatch/stages.h"

#include <stdio.h>

#include "command/missing.h"
#include "session/sentinel_access.h"

#define ATTACKS_LOGGED_EVERY_US 60000000

/* Closes at once: nothing that follows in the same input may run. */
static void refuse_http(struct shard *shard, struct session *session)
{
    const struct node *node = shard->node;
    clients_close(shard, session);
    if (!node->host.log || (shard->attack_us && shard->now_us - shard->attack_us < ATTACKS_LOGGED_EVERY_US))
        return;
    char line[320];
    shard->attack_us = shard->now_us;
    snprintf(line, sizeof line,
             "Possible SECURITY ATTACK detected: %s sent an HTTP request. A web page may be trying to send "
             "commands through a browser. Connection closed.",
             session->address);
    node->host.log(node->host.context, CONFIG_LOG_WARNING, line);
}

static void refuse_unknown(struct shard *shard, struct session *session, const struct request *request,
                           const struct slice *argv)
{
    char text[512];
    size_t n = 0;
    if (UNLIKELY(command_is_http(argv, request->argc))) {
        refuse_http(shard, session);
        return;
    }
    if (request->container) {
        int shown = argv[1].len < COMMAND_WORD_SHOWN ? (int)argv[1].len : COMMAND_WORD_SHOWN;
        char upper[COMMAND_WORD_SHOWN + 1];
        command_upper_word(argv[0], upper);
        snprintf(text, sizeof text, "ERR unknown subcommand '%.*s'. Try %s HELP.", shown, argv[1].ptr, upper);
        dispatch_reply_error(shard, session, text);
        return;
    }
    int shown = argv[0].len < 128 ? (int)argv[0].len : 128;
    n = (size_t)snprintf(text, sizeof text, "ERR unknown command '%.*s', with args beginning with: ", shown,
                         argv[0].ptr);
    size_t args_start = n;
    for (uint32_t i = 1; i < request->argc && n - args_start < 128; i++) {
        int left = 128 - (int)(n - args_start);
        int len = argv[i].len < (size_t)left ? (int)argv[i].len : left;
        n += (size_t)snprintf(text + n, sizeof text - n, "'%.*s' ", len, argv[i].ptr);
    }
    const char *feature = command_missing_feature(argv[0]);
    if (feature) snprintf(text + n, sizeof text - n, COMMAND_MISSING_FORMAT, feature);
    dispatch_reply_error(shard, session, text);
}

/* DEBUG is the one protected command that there is. */
static bool may_debug(const struct shard *shard, const struct session *session)
{
    enum config_allow allow = shard->config.enable_debug_command;
    return allow == CONFIG_ALLOW_YES || (allow == CONFIG_ALLOW_LOCAL && session_is_local(session));
}

/* Whoever asks. */
static inline const char *reason_by_command(const struct shard *shard, const struct session *session,
                                            const struct command *command)
{
    if (UNLIKELY(command->flags & COMMAND_PROTECTED) && !may_debug(shard, session))
        return "ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", "
               "you can run it from a local connection, otherwise you need to set this option in the "
               "configuration file, and then restart the server.";
    if (session->in_multi && command->flags & COMMAND_NO_MULTI)
        return "ERR Command not allowed inside a transaction";
    const char *reason = UNLIKELY(shard->gates) ? hooks_refuse(shard, session, command) : NULL;
    if (UNLIKELY(command->flags & COMMAND_UNMERGED) && !reason && !command_needs_no_merge(&shard->ctx))
        return command_unmerged;
    return reason;
}

/* The session has not logged in, its user has not all rights, it listens, or it is a follower. */
static const char *reason_by_session(struct shard *shard, struct session *session,
                                     const struct request *request, char buf[USERS_REASON_MAX])
{
    const struct command *command = request->command;
    const enum sentinel_access access = sentinel_access_of(session, &shard->config, command);
    const bool goes_by_user = access == SENTINEL_BY_USER;
    /* Not NOAUTH: clients that probe a Sentinel would take that for a demand for a password. */
    if (access == SENTINEL_REFUSED) return SENTINEL_UNKNOWN_COMMAND;
    if (goes_by_user && !(session->flags & SESSION_AUTHENTICATED) && !(command->flags & COMMAND_NO_AUTH))
        return "NOAUTH Authentication required.";
    const char *reason =
        session->flags & SESSION_FOLLOWER ? hooks_refuse_own_session(session, command) : NULL;
    if (!reason) reason = reason_by_command(shard, session, command);
    if (!reason && goes_by_user && session->flags & SESSION_RESTRICTED)
        reason = users_refuse(shard, session, command, shard->args.items + request->args_at,
                              (int)request->argc, USERS_AT_TOP, buf);
    if (reason || !session_only_listens(session) || command->flags & COMMAND_SUBSCRIBER) return reason;
    snprintf(buf, USERS_REASON_MAX,
             "ERR Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are "
             "allowed in this context",
             command->full_name);
    return buf;
}

/* NULL when the command may run. */
static const char *reason_to_refuse(struct shard *shard, struct session *session,
                                    const struct request *request, char buf[USERS_REASON_MAX])
{
    const struct command *command = request->command;
    bool is_supported =
        command->status == COMMAND_SUPPORTED && (command->handler || command->subcommand_count);
    const struct slice *argv = shard->args.items + request->args_at;
    if (!command_accepts(command, argv, request->argc) || (is_supported && !command->handler)) {
        snprintf(buf, USERS_REASON_MAX, "ERR wrong number of arguments for '%s' command", command->full_name);
        return buf;
    }
    if (UNLIKELY(stage_is_exec(command)) && !exec_note_conditions(session, argv, (int)request->argc))
        return "ERR invalid check condition syntax";
    uint32_t who =
        session->flags & (SESSION_AUTHENTICATED | SESSION_LISTENS | SESSION_RESTRICTED | SESSION_FOLLOWER);
    const char *reason = LIKELY(who == SESSION_AUTHENTICATED)
                             ? reason_by_command(shard, session, command)
                             : reason_by_session(shard, session, request, buf);
    if (LIKELY(is_supported) || reason) return reason;
    snprintf(buf, USERS_REASON_MAX, "ERR command '%s' is not supported by weft", command->full_name);
    return buf;
}

static bool is_paused(const struct shard *shard, const struct session *session, const struct command *command,
                      uint64_t flags)
{
    if (command->flags & COMMAND_UNPAUSED) return false; /* Redis lets this wait, too */
    if (session->flags & SESSION_FOLLOWER) return false;
    if (shard->pause_until_us <= shard->now_monotonic_us) return false;
    return !shard->pause_writes_only || flags & (COMMAND_WRITE | COMMAND_MAY_REPLICATE);
}

enum stage check_request(struct shard *shard, struct session *session, const struct request *request,
                         const struct slice *argv, uint64_t *flags)
{
    const struct command *command = request->command;
    char buf[USERS_REASON_MAX];
    if (UNLIKELY(!command)) {
        refuse_unknown(shard, session, request, argv);
        return STAGE_DONE;
    }
    const char *reason = reason_to_refuse(shard, session, request, buf);
    if (UNLIKELY(reason != NULL)) return answer_reject(shard, session, command, reason);
    if (UNLIKELY(shard->key_gates) && hooks_delay(shard, session, command))
        return stage_wait(session, &shard->gate_waiters, SESSION_WAITS_GATE);
    *flags = command->flags;
    if (!session->in_multi && !shard->pause_until_us) return STAGE_PASSED;
    if (stage_is_exec(command)) *flags |= session->multi.any_flags;
    if (command->route == COMMAND_ROUTE_SCRIPT) {
        if (!eval_command_flags(shard, session, command, argv, flags)) return STAGE_WAITS;
        reason = hooks_refuse_flags(shard, *flags);
        if (reason) return answer_reject(shard, session, command, reason);
    }
    if (shard->pause_until_us && is_paused(shard, session, command, *flags))
        return stage_wait(session, &shard->pause_waiters, SESSION_WAITS_PAUSE);
    return STAGE_PASSED;
}
