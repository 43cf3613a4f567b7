/* Proxies: sessions without a socket, which run the requests of other nodes' clients. See forward.h. */
#include "cluster/forward/internal.h"

#include "base/mutant.h"
#include "shard/tracking/tracking.h"

struct proxy_request {
    uint8_t flags, db, hops;
    int64_t timeout_us;
    struct slice address, rules, hot_keys, commands;
    struct bitmap256 partitions;
    struct forward_writes writes;
    uint64_t awaited_nodes, tracking_id;
};

/* ---- the table ---- */

static struct forward_client **find(const struct forward_shard *own, const struct forward_source *source)
{
    struct forward_client **at = &own->proxies[forward_bucket(source->id)];
    for (; *at; at = &(*at)->proxy.next) {
        const struct forward_source *known = &(*at)->proxy.source;
        if (known->id == source->id && known->node == source->node && known->link == source->link) break;
    }
    return at;
}

static void unlist(const struct forward_shard *own, struct forward_client *client)
{
    DCHECK(!client->proxy.is_listed || *find(own, &client->proxy.source) == client);
    if (client->proxy.is_listed) *find(own, &client->proxy.source) = client->proxy.next;
    client->proxy.is_listed = false;
}

/* Nobody hears of it any more. */
static void dismiss(const struct forward_shard *own, struct forward_client *client)
{
    unlist(own, client);
    client->proxy.is_running = false;
    clients_close(own->shard, client->session);
}

static struct forward_client *create(struct forward_shard *own, const struct forward_source *source,
                                     struct acl_user *user)
{
    struct session *session = clients_open_proxy(own->shard, user);
    struct forward_client *client = session ? forward_attach(own, session) : NULL;
    if (!client) {
        if (session) clients_close(own->shard, session);
        return NULL;
    }
    client->proxy.next = own->proxies[forward_bucket(source->id)];
    client->proxy.is_listed = true;
    own->proxies[forward_bucket(source->id)] = client;
    return client;
}

/* ---- replies ---- */

void proxy_reply_at_once(struct forward_shard *own, const struct forward_source *source,
                         enum reply_state state, struct slice replies, uint8_t db)
{
    struct buffer *out = batch_add(own, LINK_REPLIES, source, state);
    if (!out) return;
    write_string(out, replies);
    write_byte(out, db);
    batch_write_timeout(own, out, 0);
    write_string(out, SLICE(""));
    write_byte(out, 0);
}

static void refuse(struct forward_shard *own, const struct forward_source *source, uint8_t db)
{
    proxy_reply_at_once(own, source, REPLY_REFUSED, SLICE(""), db);
}

/* As write_string() would. */
static void write_replies(struct buffer *out, const struct reply *replies)
{
    const size_t size = reply_size(replies);
    write_varint(out, size);
    if (!size || !buffer_room(out, size)) return;
    reply_flatten(replies, 0, out->at);
    out->at += size;
}

/* The entry node needs it to keep its client's messages in order. */
static void report_messages(struct forward_shard *own, struct forward_client *client)
{
    struct session_messages *messages = &client->session->messages;
    if (LIKELY(!messages->entry)) return;
    struct buffer *out = batch_add(own, LINK_REPLIES, &client->proxy.source, REPLY_PUBLISHED);
    if (out) write_varint(out, messages->entry);
    messages->entry = 0;
}

static void send_reply(struct forward_shard *own, struct forward_client *client, enum reply_state state)
{
    struct session *session = client->session;
    if (reply_is_last(state)) report_messages(own, client);
    if (state == REPLY_BLOCKED || state == REPLY_AGAIN) positions_report(own, client);
    DCHECK(client->proxy.is_running); /* nothing follows the last reply to a request */
    DCHECK(state != REPLY_REFUSED);   /* F1: its commands may have run */
    struct buffer *out = batch_add(own, LINK_REPLIES, &client->proxy.source, state);
    if (out) write_replies(out, &session->out);
    reply_clear(&session->out);
    if (out && (state == REPLY_WAITS || state == REPLY_OFFER)) {
        const int64_t timeout_us = session->waiter->deadline.key;
        batch_write_timeout(own, out, timeout_us == INT64_MAX ? 0 : timeout_us);
    }
    if (!reply_is_last(state)) return;
    client->proxy.is_running = false;
    if (client->proxy.source.node != own->self && state != REPLY_AGAIN && !session->awaited_nodes)
        own->served += session->commands;
    if (!out) return;
    write_byte(out, session->db);
    batch_write_timeout(own, out, client->relay.timeout_us);
    write_string(out, client->grants.failed ? SLICE("") : buffer_contents(&client->grants));
    writes_encode_all(own, client, out);
}

static bool watches(const struct forward_client *client)
{
    if (client->relay.ends_watch) return false;
    return client->session->watch_count > client->session->watch_void || client->watch.node ||
           client->has_lost_watch;
}

static enum reply_state next_state(struct forward_shard *own, struct forward_client *client)
{
    const struct session *session = client->session;
    if (session->block == SESSION_WAITS_KEYS) return offers_report(own, client);
    if (session->block || session->tail_len || session->flags & SESSION_READY) return REPLY_MORE;
    return client->proxy.is_handed_back ? REPLY_AGAIN : REPLY_DONE;
}

static void end_pause(const struct forward_shard *own, struct forward_client *client)
{
    if (!client->proxy.is_paused) return;
    client->proxy.is_paused = false;
    client->proxy.reply_bytes = 0;
    shard_want_output(own->shard, client->session);
}

void proxy_deliver(struct session *session)
{
    struct forward_shard *own = forward_state(session->shard);
    struct forward_client *client = forward_client_of(session);
    struct forward_proxy *proxy = &client->proxy;
    if (!proxy->is_running || proxy->is_paused) return;
    proxy->source.is_large |= reply_size(&session->out) >= FORWARD_LARGE_MIN;
    proxy->is_stalled = batch_is_congested(own, proxy->source.node, proxy->source.is_large);
    if (proxy->is_stalled) {
        forward_retry_in(own, FORWARD_SOON_US);
        own->has_stalled = true;
        return;
    }
    if (reply_size(&session->out) >= FORWARD_RECORD_MAX) {
        clients_close(own->shard, session);
        return;
    }
    enum reply_state state = next_state(own, client);
    proxy->reply_bytes += reply_size(&session->out);
    /* F4. Its session then goes on until it has as much output as any client that does not read. */
    proxy->is_paused =
        state == REPLY_MORE && reply_len(&session->out) && proxy->reply_bytes >= FORWARD_REPLY_BYTES;
    if (proxy->is_paused) state = REPLY_PAUSED;
    if (state != REPLY_MORE || reply_len(&session->out)) send_reply(own, client, state);
    if (session->block == SESSION_WAITS_OUTPUT) shard_wake(own->shard, session);
    if (session->flags & SESSION_CLOSE_AFTER_REPLY) clients_close(own->shard, session);
    if (!proxy->is_running && !watches(client)) dismiss(own, client);
}

/* What it had not delivered may not be durable, so that is dropped. */
void proxy_end(struct forward_shard *own, struct forward_client *client)
{
    unlist(own, client);
    reply_clear(&client->session->out);
    if (client->proxy.is_running) send_reply(own, client, REPLY_LOST);
}

/* ---- requests ---- */

static void read_request(const struct forward_shard *own, struct reader *reader,
                         struct proxy_request *request)
{
    *request = (struct proxy_request){0};
    request->flags = read_byte(reader);
    request->db = read_byte(reader);
    request->hops = read_byte(reader);
    request->timeout_us = batch_read_timeout(own, reader);
    request->address = read_string(reader);
    request->rules = read_string(reader);
    if (request->flags & REQUEST_SPANS) request->partitions = batch_read_partitions(reader);
    if (request->flags & REQUEST_COUNTS) {
        request->writes = writes_decode(reader);
        request->awaited_nodes = read_word(reader);
    }
    if (request->flags & (REQUEST_TRACKS | REQUEST_NOLOOP)) request->tracking_id = read_varint(reader);
    reader_require(reader, request->tracking_id <= TRACKING_ID_MAX);
    request->hot_keys = read_string(reader);
    request->commands = read_string(reader);
    reader_require(reader, request->db < shard_config(own->shard)->databases &&
                               request->address.len < IO_ADDRESS_MAX && request->commands.len > 0);
}

static void set_flag(struct session *session, uint32_t flag, bool is_set)
{
    session->flags = is_set ? session->flags | flag : session->flags & ~flag;
}

static void become_client(const struct forward_shard *own, struct session *session,
                          const struct proxy_request *request, struct acl_user *user)
{
    const bool is_own = !request->writes.position || request->writes.origin == cluster_origin(own->cluster);
    if (session->user != user) {
        acl_user_release(session->user);
        session->user = acl_user_retain(user);
        set_flag(session, SESSION_RESTRICTED, !user->may_everything);
    }
    set_flag(session, SESSION_NO_TOUCH, request->flags & REQUEST_NO_TOUCH);
    session->db = request->db;
    session->resp = request->flags & REQUEST_RESP3 ? 3 : 2;
    memcpy(session->address, request->address.ptr, request->address.len);
    session->address[request->address.len] = 0;
    session->told = is_own ? request->writes.position : UINT64_MAX; /* never confirmed */
    session->written = request->writes.partitions;
    session->home_written = request->writes.home_index;
    session->awaited_nodes = request->awaited_nodes;
    session->visible = NULL;
    session->relay->is_part = request->flags & REQUEST_SPANS;
    session->spares_home = (request->flags & (REQUEST_SPANS | REQUEST_FLUSHES_HOME)) == REQUEST_SPANS;
    session->commands = 0;
    session->last_active_us = session->way.received_us = shard_monotonic_us(own->shard);
}

static void begin_request(const struct forward_shard *own, struct forward_client *client,
                          const struct forward_source *source, const struct proxy_request *request)
{
    DCHECK(client->session->flags & SESSION_PROXY && client->proxy.is_listed && !client->proxy.is_running);
    client->proxy = (struct forward_proxy){.next = client->proxy.next,
                                           .source = *source,
                                           .is_listed = true,
                                           .is_running = true,
                                           .is_late = own->is_batch_late,
                                           .flags = request->flags,
                                           .hops = request->hops,
                                           .began_us = shard_monotonic_us(own->shard),
                                           .partitions = request->partitions};
    if ((own->is_batch_overdue || !forward_link(own, source->node)) && !MUTANT(overdue_request_runs))
        client->proxy.doubt = syncs_begin(own);
    client->relay.timeout_us = request->timeout_us;
    client->relay.is_restarted = true;
    client->relay.entry_node = source->node != own->self ? (uint8_t)source->node : 0;
    client->relay.is_silent = source->node != own->self ? &own->transit->is_silent[source->node] : NULL;
    if (client->write_count || client->session->told) memset(client->writers, 0, sizeof client->writers);
    client->write_count = client->dots.count = 0; /* the entry node keeps them */
    buffer_clear(&client->relay.dots);
    buffer_clear(&client->found_dots);
    buffer_clear(&client->positions);
}

/* `client`: the proxy that an earlier request has left, or NULL. */
static void run(struct forward_shard *own, const struct forward_source *source, struct forward_client *client,
                bool searches, struct reader *reader)
{
    struct proxy_request request;
    const struct slice dots = searches ? survivors_read_dots(reader) : SLICE("");
    read_request(own, reader, &request);
    reader_require(reader, !client || !client->proxy.is_running);
    if (reader->failed) return;
    if (client && (!(request.flags & REQUEST_WATCHES) || client->session->flags & SESSION_CLOSING)) {
        dismiss(own, client);
        client = NULL;
    }
    const bool is_taken =
        own->proxies && (!atomic_load(&shard_node(own->shard)->stop) || home_delays_stop(own->shard));
    struct acl_user *user = is_taken ? forward_find_user(own, request.rules) : NULL;
    if (user && !client) {
        client = create(own, source, user);
        if (client) client->has_lost_watch = request.flags & REQUEST_WATCHES;
    }
    if (!user || !client) {
        refuse(own, source, request.db);
        return;
    }
    begin_request(own, client, source, &request);
    become_client(own, client->session, &request, user);
    if (searches) survivors_look_for(own, client, dots);
    /* The entry node has yet to learn of this node's restart. Its WAIT would never end here. */
    client->proxy.is_interrupted = client->session->told == UINT64_MAX && !request.awaited_nodes;
    tracked_reads_adopt(own, client->session, source->node, request.tracking_id, request.flags);
    buffer_clear(&client->grants);
    hot_reads_grant(own, source->node, request.db, request.hot_keys, &client->grants);
    if (session_append_tail(client->session, request.commands.ptr, request.commands.len))
        shard_set_ready(own->shard, client->session);
    else
        clients_close(own->shard, client->session);
}

/* The WAIT by which a client reads its own writes ends soon by itself. */
static void interrupt(struct forward_shard *own, struct forward_client *client)
{
    if (client->session->awaited_nodes) return;
    client->proxy.is_interrupted = true;
    positions_restart_wait(own, client->session);
}

void proxy_take_request(struct forward_shard *own, const struct forward_source *source,
                        enum request_kind kind, struct reader *reader)
{
    if (kind == REQUEST_INVALIDATE || kind == REQUEST_INVALIDATE_ALL) {
        tracked_reads_take(own, source->id, kind, reader);
        return;
    }
    if (kind == REQUEST_REDIRECT || kind == REQUEST_REDIRECTED || kind == REQUEST_RETURNED) {
        redirected_tracking_take(own, source, kind, reader);
        return;
    }
    if (!own->proxies) own->proxies = calloc(FORWARD_BUCKETS, sizeof(struct forward_client *));
    struct forward_client *client = own->proxies ? *find(own, source) : NULL;
    reader_require(reader, kind <= REQUEST_ACCEPT || kind == REQUEST_DEPARTED || kind == REQUEST_CONTINUE);
    if (kind == REQUEST_CONTINUE && !client) batch_copy_to_other_shards(own, source, kind);
    if (kind == REQUEST_ACCEPT) offers_take_acceptance(own, source->node, client);
    if (reader->failed || (!client && kind != REQUEST_RUN && kind != REQUEST_SEARCH)) return;
    switch (kind) {
    case REQUEST_RUN:
    case REQUEST_SEARCH: run(own, source, client, kind == REQUEST_SEARCH, reader); break;
    case REQUEST_CANCEL: dismiss(own, client); break;
    case REQUEST_INTERRUPT: interrupt(own, client); break;
    case REQUEST_CONTINUE: end_pause(own, client); break;
    case REQUEST_DEPARTED: clients_note_departure(own->shard, client->session); break;
    case REQUEST_UNBLOCK:
    case REQUEST_UNBLOCK_ERROR:
        wait_unblock(own->shard, client->session, kind == REQUEST_UNBLOCK_ERROR);
        break;
    case REQUEST_REDIRECT:
    case REQUEST_REDIRECTED:
    case REQUEST_RETURNED:
    case REQUEST_ACCEPT:
    case REQUEST_SYNC:
    case REQUEST_INVALIDATE:
    case REQUEST_INVALIDATE_ALL: break;
    }
}

void proxy_check(struct forward_shard *own, struct forward_client *client)
{
    const struct forward_source *source = &client->proxy.source;
    const bool is_misplaced =
        source->node != own->self && transit_taker(own->transit, source->node, source->lane) != own->lane;
    const bool has_to_go = is_misplaced || atomic_load(&shard_node(own->shard)->stop);
    if (own->reset_nodes & forward_bit(source->node)) client->proxy.doubt = syncs_begin(own);
    if (batch_is_abandoned(own, source->node, source->link) || (has_to_go && !client->proxy.is_running))
        dismiss(own, client);
    else if (has_to_go)
        interrupt(own, client);
    else
        offers_check_time(own, client);
}
