/* Windows: a client's commands that are under way on other nodes. See forward.h.
 *
 *     open ── the iteration ends ──▶ sealed ── every stream has ended ──▶ spliced, and freed */
#include "cluster/forward/internal.h"

#include "base/mutant.h"
#include "shard/clients/input_flow.h"

#define WINDOW_COMMANDS 1024
#define WINDOW_BYTES    (256 << 10) /* of commands; the last one may go beyond */

static size_t hole_count(const struct forward_window *window)
{
    return buffer_len(&window->holes) / sizeof(struct forward_hole);
}

static struct forward_source address_of(const struct forward_shard *own, const struct forward_client *client,
                                        unsigned node)
{
    const struct forward_stream *stream = client->window->streams[node];
    return (struct forward_source){node, own->lane, stream->link, client->id, stream->is_large};
}

/* ---- life ---- */

static bool create(struct forward_shard *own, struct forward_client *client)
{
    if (!own->windows) own->windows = calloc(FORWARD_BUCKETS, sizeof(struct forward_client *));
    client->window = own->windows ? calloc(1, sizeof *client->window) : NULL;
    if (!client->window) return false;
    if (!client->id) client->id = atomic_fetch_add(&own->transit->last_client_id, 1) + 1;
    client->next = own->windows[forward_bucket(client->id)];
    own->windows[forward_bucket(client->id)] = client;
    own->window_count++;
    client->window->watch_node = (uint8_t)client->watch.node;
    if (!own->unsealed) own->unsealed_bytes = 0;
    client->window->next_unsealed = own->unsealed;
    own->unsealed = client;
    return true;
}

static bool add_stream(const struct forward_shard *own, struct forward_window *window, unsigned node)
{
    struct forward_stream *stream = malloc(sizeof *stream);
    if (!stream) return false;
    *stream = (struct forward_stream){.link = forward_link(own, node)};
    reply_init(&stream->bytes, 2);
    window->streams[node] = stream;
    window->nodes |= forward_bit(node);
    return true;
}

bool window_open(struct forward_shard *own, struct forward_client *client, uint64_t nodes)
{
    DCHECK(!client->window || !window_is_full(client)); /* F4 */
    bool works = client->window || create(own, client);
    for (uint64_t left = works ? nodes & ~client->window->nodes : 0; left && works; left &= left - 1)
        works = add_stream(own, client->window, forward_first(left));
    if (!works) clients_close(own->shard, client->session);
    return works;
}

static void destroy(struct forward_shard *own, struct forward_client *client)
{
    struct forward_window *window = client->window;
    struct forward_client **at = &own->windows[forward_bucket(client->id)];
    while (*at != client) at = &(*at)->next;
    *at = client->next;
    own->window_count--;
    for (uint64_t left = window->nodes; left; left &= left - 1) {
        reply_free(&window->streams[forward_first(left)]->bytes);
        buffer_free(&window->streams[forward_first(left)]->hot);
        free(window->streams[forward_first(left)]);
    }
    buffer_free(&window->holes);
    buffer_free(&window->key_nodes);
    client->window = NULL;
    if (window->has_expired) { /* a late reply must not pass for that of the next window */
        client->has_lost_watch |= client->watch.node != 0;
        forward_end_watch(own, client);
        client->id = 0;
    }
    free(window);
    client->relay.request_bytes = client->relay.reply_bytes = 0;
    client->relay.is_blocked = client->relay.may_be_served = client->relay.awaits_reader = false;
    session_recount(client->session);
    client->session->flags &= ~SESSION_PARKED;
    holds_remove(&client->session->holds, HOLD_FORWARDED);
}

static void continue_nodes(struct forward_shard *own, const struct forward_client *client, uint64_t nodes)
{
    client->window->paused &= ~nodes;
    for (; nodes; nodes &= nodes - 1) {
        const struct forward_source to = address_of(own, client, forward_first(nodes));
        batch_add(own, LINK_REQUESTS, &to, REQUEST_CONTINUE);
    }
}

void window_cancel(struct forward_shard *own, struct forward_client *client)
{
    struct forward_client **at = &own->unsealed;
    if (!client->window->is_sealed) {
        while (*at != client) at = &(*at)->window->next_unsealed;
        *at = client->window->next_unsealed;
    }
    if (!client->watch.node && client->window->watch_node &&
        client->window->streams[client->window->watch_node]) {
        const struct forward_source watch = address_of(own, client, client->window->watch_node);
        batch_add(own, LINK_REQUESTS, &watch, REQUEST_CANCEL); /* its EXEC may not have been sent */
    }
    window_tell(own, client, REQUEST_CANCEL);
    continue_nodes(own, client, client->window->paused); /* a cancellation can miss its proxy */
    destroy(own, client);
}

/* ---- commands ---- */

enum service_forward window_add(struct forward_client *client, struct forward_hole hole, bool parks)
{
    struct session *session = client->session;
    struct forward_window *window = client->window;
    DCHECK(!window->is_sealed && !(hole.nodes & ~window->nodes));
    DCHECK(!window->is_parked && !(parks && hole_count(window))); /* a parked command is alone */
    if (!parks && !hole_count(window))
        holds_add(&session->holds, HOLD_FORWARDED)->index = reply_len(&session->out);
    hole.offset = parks ? 0 : reply_len(&session->out) - session->holds.of[HOLD_FORWARDED].index;
    if (MUTANT(forward_local_reply_first)) hole.offset = 0;
    hole.is_silent |= (session->flags & (SESSION_REPLY_OFF | SESSION_REPLY_SKIP)) != 0;
    buffer_append(&window->holes, &hole, sizeof hole);
    size_t request_bytes = 0;
    for (uint64_t left = window->nodes; left; left &= left - 1)
        request_bytes += reply_len(&window->streams[forward_first(left)]->bytes);
    forward_state(session->shard)->unsealed_bytes += request_bytes - client->relay.request_bytes;
    client->relay.request_bytes = request_bytes;
    if (window->holes.failed || window->key_nodes.failed) {
        clients_close(session->shard, session);
        return SERVICE_FORWARD_DONE;
    }
    window->is_parked = parks;
    if (!parks) return SERVICE_FORWARD_DONE;
    session->flags |= SESSION_PARKED;
    session->block = SESSION_WAITS_FORWARD;
    return SERVICE_FORWARD_WAITS;
}

bool window_is_full(const struct forward_client *client)
{
    const struct forward_window *window = client->window;
    return window->is_sealed || window->is_closed || hole_count(window) >= WINDOW_COMMANDS ||
           client->relay.request_bytes >= WINDOW_BYTES;
}

void window_tell(struct forward_shard *own, const struct forward_client *client, enum request_kind kind)
{
    for (uint64_t left = client->window->awaited; left; left &= left - 1) {
        const struct forward_source to = address_of(own, client, forward_first(left));
        batch_add(own, LINK_REQUESTS, &to, kind);
    }
}

void window_tell_departure(struct session *session)
{
    struct forward_shard *own = forward_state(session->shard);
    const struct forward_client *client = forward_client_of(session);
    if (MUTANT(departure_not_forwarded)) return;
    if (client->window) window_tell(own, client, REQUEST_DEPARTED);
}

/* ---- the end ---- */

/* A client that has left may have repeated a lost or overdue command elsewhere, and all that followed it. */
static void end_if_abandoned(const struct forward_client *client)
{
    if (LIKELY(!(client->session->flags & SESSION_PEER_END))) return;
    if (client->window->is_overdue) session_end(client->session);
    for (uint64_t left = client->window->nodes; left; left &= left - 1)
        if (client->window->streams[forward_first(left)]->state == REPLY_LOST) session_end(client->session);
}

/* The client's writes have reached the other holders, but what those report of it may still be on its way. */
static void void_copies(const struct forward_shard *own, const struct bitmap256 *partitions)
{
    for (int p = bitmap_next(partitions, 0); p >= 0; p = bitmap_next(partitions, (unsigned)p + 1))
        hot_void_partition(&own->cluster->hot_copies, (unsigned)p);
}

static void finish(struct forward_shard *own, struct forward_client *client)
{
    struct session *session = client->session;
    client->relay.is_blocked = false;
    session_recount(session);
    DCHECK(client->window->is_sealed && !client->window->awaited);
    if (client->window->flags & REQUEST_COUNTS) void_copies(own, &client->window->partitions);
    if (!client->window->is_parked) {
        splice_replies(own, client);
        end_if_abandoned(client);
        destroy(own, client);
        shard_want_output(own->shard, session);
    }
    if (session->block != SESSION_WAITS_FORWARD) return;
    shard_wait_end(session);
    shard_wake(own->shard, session);
}

/* F1. A parked command whose reply was lost may have run, so it is sent again only if it has changed nothing.
 * A pop that was not idle could take a second element: its client gets the loss instead (splice.c). */
static bool repeats_lost_wait(const struct forward_window *window)
{
    const unsigned node = window->is_idle ? forward_first(window->nodes) : window->home_node;
    const struct forward_stream *stream = node ? window->streams[node] : NULL;
    const struct forward_hole *hole = (const struct forward_hole *)(void *)window->holes.begin;
    return stream && stream->state == REPLY_LOST && !reply_len(&stream->bytes) &&
           (!hole->writes || window->is_idle);
}

static bool is_handed_back(const struct forward_window *window)
{
    for (uint64_t left = window->nodes; left; left &= left - 1) {
        const enum reply_state state = window->streams[forward_first(left)]->state;
        if (MUTANT(forward_repeats_write) && state == REPLY_LOST) return true;
        if (state == REPLY_AGAIN || state == REPLY_REFUSED) return true;
    }
    return repeats_lost_wait(window);
}

static enum session_block home_or_holder(const struct forward_window *window)
{
    return window->home_node ? SESSION_WAITS_HOME : SESSION_WAITS_HOLDER;
}

static void route_again(struct forward_shard *own, struct forward_client *client)
{
    const struct forward_window *window = client->window;
    if (window->home_node && repeats_lost_wait(window))
        atomic_fetch_add(&own->cluster->home.repeated_waits, 1);
    if (window->is_idle && repeats_lost_wait(window)) client->probe = syncs_begin(own);
    client->has_lost_watch |= window->is_split && window->watch_node; /* its EXEC has given them up */
    forward_retry(own, client->session, home_or_holder(window));
}

bool window_resume(struct session *session)
{
    struct forward_shard *own = forward_state(session->shard);
    struct forward_client *client = forward_client_of(session);
    struct forward_window *window = client->window;
    DCHECK(window->is_parked);
    if (window->awaited || !window->is_sealed) {
        session->block = SESSION_WAITS_FORWARD;
        return false;
    }
    client->relay.is_restarted =
        is_handed_back(window) && !forward_is_stuck(own, client, home_or_holder(window));
    if (client->relay.is_restarted) {
        route_again(own, client);
    } else if (!window->is_split || !transaction_take_replies(own, client)) {
        holds_add(&session->holds, HOLD_FORWARDED)->index = reply_len(&session->out);
        splice_replies(own, client);
        end_if_abandoned(client);
        if (window->is_split) session_multi_reset(session);
    }
    destroy(own, client);
    return !client->relay.is_restarted && !session->multi.is_decided;
}

/* ---- requests ---- */

static unsigned flags_of(const struct forward_client *client, unsigned node)
{
    const struct session *session = client->session;
    return client->window->flags | tracked_reads_flags(client) | (session->resp == 3 ? REQUEST_RESP3 : 0) |
           (session->flags & SESSION_NO_TOUCH ? REQUEST_NO_TOUCH : 0) |
           (node == client->window->home_node ? REQUEST_FLUSHES_HOME : 0) |
           (client->window->lists ? REQUEST_COUNTS : 0) |
           (node == client->window->watch_node ? REQUEST_WATCHES : 0);
}

/* Returns the stream's state. */
static enum reply_state send_request(struct forward_shard *own, struct forward_client *client, unsigned node)
{
    const struct forward_stream *stream = client->window->streams[node];
    const struct session *session = client->session;
    const struct forward_source to = address_of(own, client, node);
    const unsigned flags = flags_of(client, node);
    const struct slice rules = forward_rules(client);
    const bool fits = !stream->bytes.failed && !stream->hot.failed && rules.ptr &&
                      reply_len(&stream->bytes) < FORWARD_RECORD_MAX;
    const bool is_linked = stream->link && stream->link == forward_session(own, node);
    const bool searches = client->window->searches;
    if (!fits || !is_linked) return REPLY_REFUSED;
    if (client->window->redirect) return redirected_tracking_ask(own, &to, client->window->redirect);
    struct buffer *out = batch_add(own, LINK_REQUESTS, &to, searches ? REQUEST_SEARCH : REQUEST_RUN);
    if (!out) return REPLY_REFUSED;
    if (searches) survivors_write_asked(&client->dots, node, out);
    write_byte(out, flags);
    write_byte(out, session->db);
    write_byte(out, client->proxy.hops + (node != own->self));
    batch_write_timeout(own, out, client->window->is_parked ? client->relay.timeout_us : 0);
    write_string(out, (struct slice){session->address, strlen(session->address)});
    /* A WAIT may be this node's own, so it runs without the user's rules. */
    write_string(out, client->window->flags & REQUEST_COUNTS ? SLICE("") : rules);
    if (flags & REQUEST_SPANS) batch_write_partitions(out, &stream->partitions);
    if (flags & REQUEST_COUNTS) {
        writes_encode(own, client, node, out);
        write_word(out, stream->awaited_nodes);
    }
    if (flags & (REQUEST_TRACKS | REQUEST_NOLOOP)) write_varint(out, session->id);
    write_string(out, buffer_contents(&stream->hot));
    write_string(out, (struct slice){stream->bytes.begin, reply_len(&stream->bytes)});
    return REPLY_MORE;
}

static void seal(struct forward_shard *own, struct forward_client *client)
{
    struct forward_window *window = client->window;
    DCHECK(!window->is_sealed && !window->awaited); /* F1: its requests are sent once */
    window->is_sealed = true;
    window->sealed_us = shard_monotonic_us(own->shard);
    for (uint64_t left = window->nodes; left; left &= left - 1) {
        const unsigned node = forward_first(left);
        struct forward_stream *stream = window->streams[node];
        /* Not a parked one, whose later requests must not come after its end. */
        stream->is_large = reply_len(&stream->bytes) >= FORWARD_LARGE_MIN && !window->is_parked &&
                           !batch_is_congested(own, node, true);
        stream->state = send_request(own, client, node);
        if (stream->state == REPLY_MORE) window->awaited |= forward_bit(node);
        if (reply_len(&stream->bytes) > WINDOW_BYTES) reply_free(&stream->bytes);
        reply_clear(&stream->bytes);
        buffer_clear(&stream->hot);
    }
    client->relay.request_bytes = 0;
    if (UNLIKELY(client->session->flags & SESSION_PEER_END)) window_tell_departure(client->session);
    if (!window->awaited) finish(own, client);
}

void window_seal_all(struct forward_shard *own)
{
    while (own->unsealed) {
        struct forward_client *client = own->unsealed;
        if (client->session->flags & SESSION_CLOSING) {
            window_cancel(own, client);
            continue;
        }
        own->unsealed = client->window->next_unsealed;
        seal(own, client);
    }
}

/* ---- replies ---- */

static void end_stream(struct forward_shard *own, struct forward_client *client, unsigned node,
                       enum reply_state state)
{
    DCHECK(client->window->awaited & forward_bit(node));
    DCHECK(client->window->streams[node]->state == REPLY_MORE && reply_is_last(state));
    client->window->streams[node]->state = state;
    client->window->awaited &= ~forward_bit(node);
    client->window->paused &= ~forward_bit(node);
    if (client->window->paused) shard_want_output(own->shard, client->session); /* for window_drain() */
    if (!client->window->awaited) finish(own, client);
}

/* F4. A paused holder goes on when the client has taken the replies before the one that it owes. */
void window_drain(struct session *session)
{
    struct forward_shard *own = forward_state(session->shard);
    struct forward_client *client = forward_client_of(session);
    struct forward_window *window = client->window;
    uint64_t lacking = 0;
    if (LIKELY(!window->paused) || session->flags & SESSION_CLOSING) return;
    const bool takes_all = window->is_parked || session->flags & (SESSION_PROXY | SESSION_MOVING |
                                                                  SESSION_DISMISSED | SESSION_MUTE);
    if (!takes_all && splice_early(own, client, &lacking)) {
        shard_want_output(own->shard, session);
        return;
    }
    /* If the next reply will never come, the rest is spliced at the end. */
    continue_nodes(own, client,
                   lacking && !(lacking & ~window->awaited) ? window->paused & lacking : window->paused);
}

void window_check_links(struct forward_shard *own, struct forward_client *client)
{
    if (MUTANT(forward_misses_lost_link)) return;
    for (uint64_t left = client->window->awaited; left; left &= left - 1)
        if (client->window->streams[forward_first(left)]->link != forward_session(own, forward_first(left)))
            end_stream(own, client, forward_first(left), REPLY_LOST); /* only the last can free the window */
}

void window_expire(struct forward_shard *own, struct forward_client *client)
{
    window_tell(own, client, REQUEST_CANCEL);
    client->window->has_expired = true;
    for (uint64_t left = client->window->awaited; left; left &= left - 1) {
        DCHECK(client->window != NULL); /* only the end of the last stream frees it */
        struct reply *bytes = &client->window->streams[forward_first(left)]->bytes;
        reply_clear(bytes);
        reply_integer(bytes, 0);
        end_stream(own, client, forward_first(left), REPLY_DONE);
    }
}

/* NULL: nobody waits for it any more. */
static struct forward_client *find(const struct forward_shard *own, const struct forward_source *source)
{
    struct forward_client *client = own->windows ? own->windows[forward_bucket(source->id)] : NULL;
    while (client && client->id != source->id) client = client->next;
    const bool is_awaited = client && client->window->awaited & forward_bit(source->node);
    return is_awaited && client->window->streams[source->node]->link == source->link ? client : NULL;
}

static void add_bytes(const struct forward_shard *own, struct forward_client *client, unsigned node,
                      struct slice bytes)
{
    struct reply *replies = &client->window->streams[node]->bytes;
    if (client->session->flags & SESSION_CLOSING) return;
    if (client->session->flags & SESSION_MUTE && !client->window->is_parked) return; /* nobody reads them */
    reply_raw(replies, bytes.ptr, bytes.len);
    client->relay.reply_bytes += bytes.len;
    if (replies->failed ||
        client->relay.reply_bytes > (uint64_t)shard_config(own->shard)->client_query_buffer_limit_bytes) {
        shard_stats(own->shard)->output_limit_closed++;
        clients_close(own->shard, client->session);
    }
    shard_want_output(own->shard, client->session); /* for its limits */
}

/* `client` may be NULL. */
static void take_summary(const struct forward_shard *own, struct forward_client *client, unsigned node,
                         struct reader *reader)
{
    const uint8_t db = read_byte(reader);
    const int64_t timeout_us = batch_read_timeout(own, reader);
    const struct slice grants = read_string(reader);
    reader_require(reader, db < shard_config(own->shard)->databases);
    const unsigned head = read_byte(reader);
    reader_require(reader, !head || head & REPLY_HAS_DOTS);
    for (unsigned count = head & ~REPLY_HAS_DOTS; count; count--) {
        struct forward_writes writes = writes_decode(reader);
        const struct slice dots = survivors_read_dots(reader);
        writes.has_dots = read_byte(reader);
        if (client && !reader->failed && !writes_add(own, client, node, &writes, dots))
            clients_close(own->shard, client->session);
    }
    if (!client || reader->failed) return;
    buffer_append(&client->window->streams[node]->hot, grants.ptr, grants.len);
    if (client->window->selects) client->session->db = db;
    if (timeout_us) client->relay.timeout_us = timeout_us;
}

/* A client that has stopped sending is taken to be gone once its command blocks, as in Redis. */
static void note_blocked(struct forward_shard *own, struct forward_client *client, enum reply_state state)
{
    struct session *session = client->session;
    client->relay.is_blocked = true;
    session_recount(session);
    if (session->flags & SESSION_PEER_END) clients_close(own->shard, session);
    client->window->is_idle = state == REPLY_WAITS || positions_allow_repeat(client->window);
    client->relay.may_be_served = state == REPLY_OFFER;
    if (state == REPLY_OFFER && !(session->flags & SESSION_CLOSING)) window_tell(own, client, REQUEST_ACCEPT);
}

/* `client` may be NULL. */
static void take_published(struct forward_client *client, struct reader *reader)
{
    const uint64_t index = read_varint(reader);
    if (!client || reader->failed) return;
    client->session->messages.entry = index;
    client->session->messages.has_logged = true;
}

void window_take_reply(struct forward_shard *own, const struct forward_source *source, enum reply_state state,
                       struct reader *reader)
{
    struct forward_client *client = find(own, source);
    if (state == REPLY_PUBLISHED) {
        take_published(client, reader);
        return;
    }
    if (state == REPLY_POSITIONS) {
        positions_take(own, client, reader);
        return;
    }
    const bool needs_offer = state == REPLY_WAITS || state == REPLY_OFFER;
    const struct slice bytes = read_string(reader);
    const int64_t timeout_us = needs_offer ? batch_read_timeout(own, reader) : 0;
    reader_require(reader, state <= REPLY_OFFER || state == REPLY_PAUSED);
    if (reply_is_last(state)) take_summary(own, client, source->node, reader);
    if (state == REPLY_OFFER && !reader->failed && (!client || client->session->flags & SESSION_CLOSING))
        offers_answer_for_nobody(own, source);
    if (state == REPLY_PAUSED && !client) {
        const struct forward_source to = {source->node, own->lane, source->link, source->id, false};
        batch_add(own, LINK_REQUESTS, &to, REQUEST_CONTINUE);
    }
    if (!client || reader->failed) return;
    client->window->is_overdue |= own->is_batch_overdue || own->is_batch_late;
    add_bytes(own, client, source->node, bytes);
    if (timeout_us) client->relay.timeout_us = timeout_us;
    if ((state == REPLY_BLOCKED || needs_offer) && client->window->is_parked)
        note_blocked(own, client, state);
    if (state == REPLY_PAUSED) client->window->paused |= forward_bit(source->node);
    if (state == REPLY_PAUSED && (client->window->is_parked || client->session->flags & SESSION_MUTE))
        window_drain(client->session);
    client->relay.awaits_reader = client->window->paused != 0;
    if (client->session->is_input_paused) input_flow_regulate(client->session);
    if (reply_is_last(state)) end_stream(own, client, source->node, state);
}
