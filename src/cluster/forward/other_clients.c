/* CLIENT commands that concern the clients of other nodes.
 *
 * Such a command is routed twice. The first time, a window asks the other nodes, and what they answer goes to
 * the session's relay_answers. The second time it runs here as on a standalone node, and adds those answers.
 * So its errors, SKIPME and the caller's own line need no special case, and a node that does not answer is
 * only missing from the result.
 *
 * Tests: test/blackbox/cluster/cluster_clients_test.py. */
#include "cluster/forward/internal.h"

#include "session/client.h"
#include "session/sentinel_access.h"

#define ANSWER_US 5000000 /* a node that is linked may still be paused */

static_assert(CLIENT_ID_NODES == ORIGIN_NODES, "a client ID names any node");

static bool is_named(const struct forward_call *call, const char *full_name)
{
    return strcmp(call->command->full_name, full_name) == 0;
}

/* The console describes its node, and clients of Redis Cluster and of a Sentinel go to each node
 * themselves. */
static bool sees_one_server(const struct session *session)
{
    return shard_config(session->shard)->topology == CONFIG_TOPOLOGY_CONSISTENT &&
           !(session->flags & SESSION_CONSOLE) && session->role != SESSION_OF_SENTINEL &&
           !peers_redirects(session);
}

static uint64_t find_concerned(const struct session *session, const struct forward_call *call)
{
    const uint64_t target = redirected_tracking_target(call);
    int64_t id;
    if (session_is_at_open_sentinel(session, shard_config(session->shard))) return 0;
    if (target) return forward_bit(client_id_node(target));
    if (!sees_one_server(session)) return 0;
    if (is_named(call, "client|unblock") && number_parse_i64(call->argv[2].ptr, call->argv[2].len, &id))
        return forward_bit(client_id_node((uint64_t)id));
    const bool concerns_all = is_named(call, "client|list") || is_named(call, "client|kill") ||
                              is_named(call, "client|pause") || is_named(call, "client|unpause");
    return concerns_all ? UINT64_MAX : 0;
}

uint64_t other_clients_nodes(const struct forward_shard *own, const struct session *session,
                             const struct forward_call *call)
{
    uint64_t nodes = 0;
    if (!own->cluster || session->flags & SESSION_PROXY || relay_answers(session)->were_asked) return 0;
    for (uint64_t left = find_concerned(session, call); left; left &= left - 1)
        if (forward_can_ask(own, forward_first(left))) nodes |= left & -left;
    return nodes;
}

/* The old form of CLIENT KILL would count as an error on each node that lacks the client. */
static void write_request(struct reply *out, const struct forward_call *call)
{
    if (call->argc != 3 || !is_named(call, "client|kill")) {
        request_write(out, call);
        return;
    }
    const struct slice argv[] = {call->argv[0], call->argv[1], SLICE("ADDR"), call->argv[2]};
    request_write(out, &(struct forward_call){call->command, argv, ARRAY_LEN(argv)});
}

static bool is_any_congested(const struct forward_shard *own, uint64_t nodes)
{
    for (; nodes; nodes &= nodes - 1)
        if (batch_is_congested(own, forward_first(nodes), false)) return true;
    return false;
}

enum service_forward other_clients_ask(struct forward_shard *own, struct forward_client *client,
                                       const struct forward_call *call, uint64_t nodes)
{
    struct session *session = client->session;
    DCHECK(!client->window && !client->relay.answers.were_asked && !(nodes & forward_bit(own->self)));
    if ((session->flags & (SESSION_MOVING | SESSION_MUTE)) == SESSION_MOVING)
        return forward_retry(own, session, SESSION_WAITS_RESHARD); /* a session with a window cannot move */
    if (is_any_congested(own, nodes)) return forward_retry(own, session, SESSION_WAITS_LINK); /* F4 */
    if (!window_open(own, client, nodes)) return SERVICE_FORWARD_DONE;
    struct forward_window *window = client->window;
    window->is_closed = true;
    window->redirect = redirected_tracking_target(call);
    window->expires_us = shard_monotonic_us(own->shard) + ANSWER_US;
    if (window->expires_us < own->expiry_us) own->expiry_us = window->expires_us;
    for (uint64_t left = window->redirect ? 0 : nodes; left; left &= left - 1)
        write_request(&window->streams[forward_first(left)]->bytes, call);
    client->relay.answers.were_asked = true;
    if (window->redirect) client->relay.answers.link = window->streams[forward_first(nodes)]->link;
    window_add(client, (struct forward_hole){.kind = HOLE_CLIENTS, .nodes = nodes, .is_silent = true}, false);
    if (session->flags & SESSION_CLOSING) return SERVICE_FORWARD_DONE;
    session->block = SESSION_WAITS_FORWARD;
    return SERVICE_FORWARD_WAITS;
}

/* `reply` is one whole value. An error counts as no clients: this node finds bad arguments itself. */
static void add_answer(struct relay_answers *answers, struct slice reply)
{
    const char *body = (const char *)memchr(reply.ptr, '\n', reply.len) + 1;
    const size_t head_len = (size_t)(body - reply.ptr);
    const size_t format_len = *reply.ptr == '=' ? sizeof "txt:" - 1 : 0;
    int64_t number;
    if (!number_parse_i64(reply.ptr + 1, head_len - 3, &number)) return;
    if (*reply.ptr == ':') answers->count += number;
    if ((*reply.ptr == '$' || *reply.ptr == '=') && number > (int64_t)format_len)
        buffer_append(&answers->lines, body + format_len, (size_t)number - format_len);
}

void other_clients_take(struct forward_shard *own, struct forward_client *client, const struct slice *replies)
{
    DCHECK(client->relay.answers.were_asked);
    own->failed += client->window->has_expired;
    for (uint64_t left = client->window->nodes; left; left &= left - 1)
        if (replies[forward_first(left)].len)
            add_answer(&client->relay.answers, replies[forward_first(left)]);
}
