/* What a blocked command keeps when it is routed again: its timeout, and the IDs that XREAD's `$` and `+`
 * stood for. The next node would take those from its own last entries, and skip what was added meanwhile.
 *
 * The entry node keeps both, since the holder may fail. It then sends the command with the IDs written out,
 * even to itself, so no handler knows of this.
 *
 * Tests: test/blackbox/cluster/client_state_test.py. */
#include "cluster/forward/internal.h"

#include "session/waiter.h"
#include "types/stream.h"

static bool has_relative_id(const struct waiter *waiter)
{
    if (waiter->command->handler != cmd_xread) return false;
    for (int i = waiter->argc - waiter->wants.count; i < waiter->argc; i++)
        if (slice_equal(waiter->argv[i], SLICE("$")) || slice_equal(waiter->argv[i], SLICE("+"))) return true;
    return false;
}

static void keep(const struct forward_shard *own, struct forward_client *client, struct slice ids)
{
    buffer_clear(&client->positions);
    buffer_append(&client->positions, ids.ptr, ids.len);
    if (client->positions.failed) clients_close(own->shard, client->session);
}

static struct slice ids_of(const struct waiter *waiter)
{
    if (!has_relative_id(waiter)) return SLICE("");
    return (struct slice){waiter->wants.state, (size_t)waiter->wants.count * sizeof(struct stream_id)};
}

void positions_restart_wait(struct forward_shard *own, struct session *session)
{
    if (!session->waiter) return;
    const struct slice ids = ids_of(session->waiter);
    struct forward_client *client = forward_attach(own, session); /* its relay keeps the timeout */
    wait_restart(own->shard, session);
    if (!client)
        clients_close(own->shard, session);
    else if (ids.len)
        keep(own, client, ids);
}

bool positions_allow_repeat(const struct forward_window *window)
{
    const struct forward_hole *hole = (const struct forward_hole *)(void *)window->holes.begin;
    DCHECK(window->is_parked);
    return hole->kind == HOLE_ONE && !hole->writes; /* WAIT's is another kind */
}

void positions_report(struct forward_shard *own, const struct forward_client *client)
{
    const struct waiter *waiter = client->session->waiter;
    const struct slice ids = waiter ? ids_of(waiter) : buffer_contents(&client->positions);
    const int64_t timeout_us = waiter && waiter->deadline.key != INT64_MAX ? waiter->deadline.key : 0;
    if (!ids.len && !timeout_us) return;
    struct buffer *out = batch_add(own, LINK_REPLIES, &client->proxy.source, REPLY_POSITIONS);
    if (!out) return;
    batch_write_timeout(own, out, timeout_us);
    write_string(out, ids);
}

void positions_take(const struct forward_shard *own, struct forward_client *client, struct reader *reader)
{
    const int64_t timeout_us = batch_read_timeout(own, reader);
    const struct slice ids = read_string(reader);
    reader_require(reader, ids.len % sizeof(struct stream_id) == 0);
    if (!client || reader->failed || !client->window->is_parked) return;
    if (timeout_us) client->relay.timeout_us = timeout_us;
    if (ids.len) keep(own, client, ids);
}

void positions_write_request(const struct forward_client *client, struct reply *out,
                             const struct forward_call *call)
{
    const struct slice ids = buffer_contents(&client->positions);
    const size_t count = ids.len / sizeof(struct stream_id);
    if (call->command->handler != cmd_xread || count >= (size_t)call->argc / 2) {
        out->failed = true; /* the holder's report was malformed */
        return;
    }
    reply_array(out, (uint64_t)call->argc);
    reply_bulk_slice(out, SLICE("xread"));
    for (size_t i = 1; i < (size_t)call->argc - count; i++) reply_bulk_slice(out, call->argv[i]);
    for (size_t i = 0; i < count; i++) {
        struct stream_id id;
        char text[STREAM_ID_TEXT_MAX];
        memcpy(&id, ids.ptr + i * sizeof id, sizeof id);
        reply_bulk(out, text, stream_id_format(text, id));
    }
}
