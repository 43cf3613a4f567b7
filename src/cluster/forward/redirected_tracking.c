/* CLIENT TRACKING ON REDIRECT to a client of another node, as a pool behind a load balancer needs it.
 *
 *     the tracking client's node                     the target's node
 *        REQUEST_REDIRECT ─────────────────────────▶ notes the link at the target, and replies
 *        REQUEST_REDIRECTED, an invalidation ──────▶ the target's queue
 *        tracking-redir-broken ◀──────────────────── REQUEST_RETURNED, if the target has gone
 *
 * A redirection lasts as long as its session (cluster/transit.h). Invalidations may be lost with that,
 * so the target is closed, which voids a client's cache as it does with Redis. For the same reason none
 * reaches a client that has the same ID after a restart.
 *
 * Tests: test/blackbox/cluster/cluster_clients_test.py. */
#include "cluster/forward/internal.h"

#include "shard/tracking/tracking.h"

#define UNSENT_MAX (16 * (int64_t)TRANSIT_CONGESTED_BYTES) /* beyond it, the link is closed */

/* ---- the tracking client's node ---- */

/* The handler refuses what is wrong here. */
uint64_t redirected_tracking_target(const struct forward_call *call)
{
    int64_t id = 0;
    if (call->command->handler != cmd_client_tracking) return 0;
    for (int i = 3; i + 1 < call->argc; i++) {
        const struct slice value = call->argv[i + 1];
        if (slice_is_word(call->argv[i], "REDIRECT"))
            return number_parse_i64(value.ptr, value.len, &id) && id > 0 ? (uint64_t)id : 0;
        if (slice_is_word(call->argv[i], "PREFIX")) i++;
    }
    return 0;
}

enum reply_state redirected_tracking_ask(struct forward_shard *own, const struct forward_source *to,
                                         uint64_t target)
{
    struct buffer *out = batch_add(own, LINK_REQUESTS, to, REQUEST_REDIRECT);
    if (out) write_varint(out, target);
    return out ? REPLY_MORE : REPLY_REFUSED;
}

/* ---- both ---- */

bool redirected_tracking_send(struct shard *shard, const struct tracking_message *message)
{
    struct forward_shard *own = forward_state(shard);
    const struct forward_source to = {message->node, own->lane, forward_session(own, message->node),
                                      message->target, false};
    DCHECK(message->node != own->self);
    if (!to.link || (message->link && message->link != to.link)) return false;
    if (atomic_load(&own->transit->unsent_bytes[to.node]) > UNSENT_MAX) {
        atomic_fetch_or(&own->transit->broken, forward_bit(to.node));
        own->wakes_cluster = true;
        return false;
    }
    struct buffer *out =
        batch_add(own, LINK_REQUESTS, &to, message->is_returned ? REQUEST_RETURNED : REQUEST_REDIRECTED);
    if (!out) return false;
    write_varint(out, message->tracker);
    write_byte(out, message->kind);
    write_string(out, message->bytes);
    return true;
}

static void take_redirect(struct forward_shard *own, const struct forward_source *source,
                          struct reader *reader)
{
    const uint64_t target = read_varint(reader);
    if (reader->failed) return;
    atomic_store(&own->transit->has_redirect_targets, true);
    const bool exists = tracking_accept_redirect(own->shard, target, source->node, source->link);
    proxy_reply_at_once(own, source, REPLY_DONE, exists ? SLICE(":1\r\n") : SLICE(":0\r\n"), 0);
}

void redirected_tracking_take(struct forward_shard *own, const struct forward_source *source,
                              enum request_kind kind, struct reader *reader)
{
    if (kind == REQUEST_REDIRECT) {
        take_redirect(own, source, reader);
        return;
    }
    struct tracking_message message = {.node = source->node,
                                       .link = source->link,
                                       .target = source->id,
                                       .is_returned = kind == REQUEST_RETURNED};
    message.tracker = read_varint(reader);
    message.kind = read_byte(reader);
    message.bytes = read_string(reader);
    reader_require(reader, message.kind <= INVALIDATE_ALL);
    if (!reader->failed) tracking_take_message(own->shard, &message);
}

/* ---- the target's node ---- */

void redirected_tracking_check(struct forward_shard *own, struct session *session)
{
    if (tracking_has_lost_tracker(own->shard, session, own->transit->sessions))
        listeners_dismiss(own, session, LISTENERS_UNLINKED);
}
