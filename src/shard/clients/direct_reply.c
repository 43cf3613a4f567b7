/* Sends a large value from the store straight to the client's socket, while its partition is locked. Only
 * what the socket has no room for is copied to the session's output, so nothing refers to the value
 * afterwards.
 *
 * In a pipeline the values share packets. The line end of each stays in the output, and goes with the next
 * value or with the iteration's ordinary send, which also flushes the last packet.
 *
 * Tests: test/blackbox/large_values_test.py. */
#include "shard/internal.h"

#define LINE_END_LEN 2 /* no whole reply is as short */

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
    if (reply_len(&session->out) != 0 && reply_len(&session->out) != LINE_END_LEN) return false;
    if (session->sending || session->out.failed || session->way.open) return false;
    if (shard->modes & SHARD_HOLDS_REPLIES || session->awaited_snapshot || session->home_shown.term)
        return false;
    return !limit->hard_bytes && !limit->soft_bytes && !shard->config.maxmemory_clients && !shard->traces &&
           !shard->node->host.executed;
}

static bool is_last_request(const struct command_context *ctx)
{
    const struct slice last = ctx->argv[ctx->argc - 1];
    return (uintptr_t)last.ptr + last.len + LINE_END_LEN ==
           (uintptr_t)ctx->session->input + ctx->session->input_len;
}

void clients_reply_large(struct command_context *ctx, struct slice value)
{
    if (!may_send_now(ctx)) {
        reply_bulk_slice(ctx->reply, value);
        return;
    }
    char header[NUMBER_I64_MAX + 4] = "$";
    size_t header_len = 1 + number_format_u64(header + 1, value.len);
    header[header_len++] = '\r';
    header[header_len++] = '\n';
    const size_t owed = reply_len(ctx->reply);
    /* The output must not get shorter, because callers have noted its length. */
    const bool keeps_end = owed || !is_last_request(ctx);
    const struct io_slice parts[] = {
        {"\r\n", owed}, {header, header_len}, {value.ptr, value.len}, {"\r\n", LINE_END_LEN}};
    size_t sent = io_send_now(ctx->session->conn, parts, (int)ARRAY_LEN(parts) - keeps_end, keeps_end);
    ctx->sent_len = sent;
    if (sent) clients_count_sent(ctx->shard, ctx->session, sent);
    if (!reply_room(ctx->reply, owed + header_len + value.len + LINE_END_LEN - sent)) return;
    reply_truncate(ctx->reply, 0);
    for (const struct io_slice *part = parts; part < parts + ARRAY_LEN(parts); part++) {
        const size_t gone = sent < part->len ? sent : part->len;
        reply_raw(ctx->reply, (const char *)part->ptr + gone, part->len - gone);
        sent -= gone;
    }
}
