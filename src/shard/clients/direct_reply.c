/* Sends a large value from the store straight to the client's socket, while its partition is locked. Only
 * what the socket has no room for is copied to the session's output, so nothing refers to the value
 * afterwards.
 *
 * Tests: test/blackbox/large_values_test.py. */
#include <stdio.h>

#include "shard/internal.h"

_Static_assert(COMMAND_LARGE_REPLY_BYTES >= METER_MUCH_BYTES, "the statistics look at every such command");

/* Is this the next thing that the client gets, and will nothing hold it back, take it back or read it? */
static bool may_send_now(const struct command_context *ctx)
{
    const struct shard *shard = ctx->shard;
    const struct session *session = ctx->session;
    const uint32_t harmless = SESSION_NEUTRAL | SESSION_NO_TOUCH | SESSION_RESTRICTED;
    const struct config_output_limit *limit = &shard->config.output_limit[CONFIG_CLIENT_NORMAL];
    if (!session || ctx->reply != &session->out || ctx->in_multi || ctx->uses_home || !session->conn)
        return false;
    if ((session->flags & ~harmless) != SESSION_AUTHENTICATED || session->tracking_mode || session->relay)
        return false;
    if (session->sending || reply_len(&session->out) || session->out.failed || session->way.open)
        return false;
    if (shard->modes & SHARD_HOLDS_REPLIES || session->awaited_snapshot || session->home_shown.term)
        return false;
    return !limit->hard_bytes && !limit->soft_bytes && !shard->config.maxmemory_clients && !shard->traces &&
           !shard->node->host.executed;
}

void clients_reply_large(struct command_context *ctx, struct slice value)
{
    if (!may_send_now(ctx)) {
        reply_bulk_slice(ctx->reply, value);
        return;
    }
    char header[NUMBER_I64_MAX + 4];
    const int header_len = snprintf(header, sizeof header, "$%zu\r\n", value.len);
    const struct io_slice parts[] = {{header, (size_t)header_len}, {value.ptr, value.len}, {"\r\n", 2}};
    size_t sent = io_send_now(ctx->session->conn, parts, ARRAY_LEN(parts));
    ctx->sent_len = sent;
    if (sent) clients_count_sent(ctx->shard, ctx->session, sent);
    if (!reply_room(ctx->reply, (size_t)header_len + value.len + 2 - sent)) return;
    for (const struct io_slice *part = parts; part < parts + ARRAY_LEN(parts); part++) {
        const size_t gone = sent < part->len ? sent : part->len;
        reply_raw(ctx->reply, (const char *)part->ptr + gone, part->len - gone);
        sent -= gone;
    }
}
