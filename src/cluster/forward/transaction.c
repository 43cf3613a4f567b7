/* Transactions with keys on another node, and with commands about the connection or about this node.
 *
 *     MULTI  INCR a  INFO  GET b  EXEC
 *            └─────────────┴─ first on the holder, as one transaction
 *                    └─ then here, if that has run, in an EXEC that repeats the holder's replies around it
 *
 * The EXEC is parked meanwhile, and keeps its queue. Tests: test/blackbox/home/home_transactions_test.py. */
#include "cluster/forward/internal.h"

static bool runs_anywhere(const struct command *command)
{
    command_handler *const handlers[] = {cmd_ping, cmd_echo, cmd_select, cmd_unwatch, cmd_wait};
    for (size_t i = 0; i < ARRAY_LEN(handlers); i++)
        if (command->handler == handlers[i]) return true;
    /* Definitions keep their order with the searches. Only cursors belong to a node. */
    if (command->categories & COMMAND_CATEGORY_SEARCH) return command->handler != cmd_ft_cursor;
    return command->route == COMMAND_ROUTE_CHANNEL || home_is_about_code(command) ||
           strcmp(command->full_name, "time") == 0;
}

/* A proxy has got only what its own entry node has sent. */
bool transaction_needs_entry_node(const struct session *session, const struct session_queued *queued)
{
    return !(session->flags & SESSION_PROXY) &&
           !plan_has_keys(&(struct forward_call){queued->command, queued->argv, queued->argc}) &&
           !runs_anywhere(queued->command);
}

/* HELLO runs on both nodes, because it changes the form of later replies. If it has options it may fail here,
 * and then only RESP2 is safe. */
static bool changes_protocol(const struct session_queued *queued)
{
    return queued->command->handler == cmd_hello && queued->argc > 1 &&
           (queued->argc == 2 || slice_equal(queued->argv[1], SLICE("2")));
}

bool transaction_is_sent(const struct session *session, const struct session_queued *queued)
{
    return !transaction_needs_entry_node(session, queued) || changes_protocol(queued);
}

/* False: a reply is missing, or there is no memory. */
static bool answer_queued(struct session *session, struct slice replies)
{
    for (uint32_t i = 0; i < session->multi.count; i++) {
        const struct session_queued *queued = &session->multi.items[i];
        if (!transaction_is_sent(session, queued)) continue;
        const struct slice reply = splice_take_value(&replies);
        if (!reply.len) return false;
        if (!transaction_needs_entry_node(session, queued) && !session_answer_queued(session, i, reply))
            return false;
    }
    return true;
}

bool transaction_take_replies(const struct forward_shard *own, struct forward_client *client)
{
    struct session *session = client->session;
    const struct forward_window *window = client->window;
    const struct forward_hole *hole = (const struct forward_hole *)(void *)window->holes.begin;
    const struct reply *all = &window->streams[forward_first(window->nodes)]->bytes;
    struct slice rest = {all->begin, reply_len(all)};
    int64_t count;
    DCHECK(window->is_split && session->in_multi && hole->kind == HOLE_EXEC);
    for (uint32_t i = 0; i < hole->number; i++) splice_take_value(&rest);
    struct slice replies = splice_take_value(&rest);
    if (!replies.len || *replies.ptr != '*' || !splice_take_line(&replies, &count) || count < 0) return false;
    session->multi.is_decided = answer_queued(session, replies);
    if (!session->multi.is_decided) clients_close(own->shard, session);
    return session->multi.is_decided;
}
