/* Clients: sessions as connections: accepted on shard 0, served where there are fewest, closed, limited,
 * moved. */
#include "shard/clients/console.h"
#include "shard/clients/direct_input.h"
#include "shard/clients/input_flow.h"
#include "shard/hooks.h"
#include "shard/migrate/migrate.h"
#include "shard/pubsub/pubsub.h"
#include "shard/meter/report.h"
#include "shard/pool.h"
#include "shard/take.h"
#include "shard/pubsub/topic.h"
#include "shard/meter/trace.h"

#include "base/mark.h"
#include "base/mutant.h"
#include "session/client.h"
#include "session/relay.h"
#include "session/sending.h"
#include "session/sentinel_access.h"
#include "types/limits.h"
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#define FIRST_CLIENT_IDS                                                                                     \
    (1U << 19)                  /* a member begins with any of so many; 33 million more fit into 31 bits */
#define DEAF_US     60000000    /* for so long a client that sends no more may leave its replies unread */
#define HEAVY_BYTES (32u << 10) /* of a client's buffers: more than an idle one has */

constexpr size_t SMALL_REPLY_BYTES = 1024; /* the least reply-buffer-size */

/* ---- accepting (shard 0) ---- */

static uint16_t emptiest(const struct shard *shard)
{
    uint16_t best = 0, count = gather_used_shards(shard);
    uint32_t least = UINT32_MAX;
    for (uint16_t i = 0; i < count; i++) {
        uint32_t clients = atomic_load_explicit(&shard->node->doors[i].clients, memory_order_relaxed);
        if (clients < least) {
            least = clients;
            best = i;
        }
    }
    return best;
}

/* Sessions that a shard serves or will get. */
static void count(struct shard *shard, uint16_t on, int change)
{
    atomic_fetch_add_explicit(&shard->node->doors[on].clients, (uint32_t)change, memory_order_relaxed);
}

/* One has ended. */
static void uncount(struct shard *shard, bool is_of_sentinel)
{
    if (is_of_sentinel) {
        atomic_fetch_sub_explicit(&shard->node->sentinel_clients, 1, memory_order_relaxed);
        return;
    }
    count(shard, shard->index, -1);
    atomic_fetch_sub_explicit(&shard->node->client_count, 1, memory_order_relaxed);
}

/* With TLS the sentence would cost a handshake: as in Redis, the client is only cut off. */
static void refuse_socket(struct shard *shard, io_socket socket, enum shard_door_kind door, const char *text)
{
    MARK("clients.refused");
    shard->stats.rejected_connections++;
    struct session *s =
        listen_has_tls(&shard->config, door) ? NULL : session_create(shard, 0, shard->now_monotonic_us);
    struct io_conn *conn = s ? io_attach(shard->io, socket, s) : NULL;
    if (!conn) {
        if (s) session_destroy(s);
        io_discard(shard->io, socket);
        return;
    }
    s->conn = conn;
    s->flags = SESSION_CLOSE_AFTER_REPLY;
    reply_error(&s->out, text);
    shard_want_output(shard, s);
}

#define WARNED_EVERY_US 60000000

/* New clients wait until some are free again. */
static void warn_of_descriptors(struct shard *shard, int64_t error)
{
    const struct node_host *host = &shard->node->host;
    bool is_due = !shard->accept_warned_us || shard->now_us - shard->accept_warned_us > WARNED_EVERY_US;
    if ((error != -EMFILE && error != -ENFILE) || !is_due || !host->log) return;
    shard->accept_warned_us = shard->now_us;
    char line[160];
    snprintf(line, sizeof line, "Error accepting a client connection: %s", strerror((int)-error));
    host->log(host->context, CONFIG_LOG_WARNING, line);
}

static bool is_full(const struct shard *shard, enum shard_door_kind door)
{
    const struct node *node = shard->node;
    if (door == DOOR_SENTINEL)
        return atomic_load(&node->sentinel_clients) >= shard->config.sentinel_maxclients;
    return atomic_load(&node->client_count) >= (uint64_t)shard->config.maxclients +
                                                   atomic_load(&node->console.count) +
                                                   MUTANT(maxclients_off_by_one);
}

void clients_accepted(struct shard *shard, io_socket socket, enum shard_door_kind door, int64_t error)
{
    if (error < 0 || socket == IO_SOCKET_NONE) {
        warn_of_descriptors(shard, error);
        return;
    }
    struct node *node = shard->node;
    if (is_full(shard, door)) {
        refuse_socket(shard, socket, door, "ERR max number of clients reached");
        return;
    }
    io_socket plain = socket;
    if (listen_has_tls(&shard->config, door)) socket = tls_slot_accept(&node->tls[NODE_TLS_CLIENTS], plain);
    if (socket == IO_SOCKET_NONE) {
        io_discard(shard->io, plain);
        return;
    }
    uint64_t id = clients_next_id(shard);
    if (door == DOOR_SENTINEL) { /* they are mostly idle, so they are left out of the shards' balance */
        atomic_fetch_add(&node->sentinel_clients, 1);
        clients_adopt(shard, socket, id, door);
        return;
    }
    uint16_t target = emptiest(shard);
    atomic_fetch_add(&node->client_count, 1);
    struct message *message = target != shard->index ? mail_reserve(shard, target) : NULL;
    count(shard, message ? target : shard->index, 1);
    if (!message) {
        struct session *s = clients_adopt(shard, socket, id, door);
        if (s && target != shard->index) clients_move(shard, s, target); /* when there is room again */
        return;
    }
    message->kind = MESSAGE_SOCKET;
    message->words[0] = (uint64_t)socket;
    message->words[1] = id;
    message->words[2] = door;
}

/* ---- a session's life ---- */

/* The link that points to the session, or the end of its chain. */
static struct session **link_of_id(struct shard *shard, uint64_t id)
{
    struct session **link = &shard->sessions_by_id[id % SESSION_ID_CHAINS];
    while (*link && (*link)->id != id) link = &(*link)->id_next;
    return link;
}

uint64_t clients_next_id(struct shard *shard)
{
    const uint64_t node = (uint64_t)shard->config.cluster_node_id;
    DCHECK(shard->index == 0 && node < CLIENT_ID_NODES);
    /* Clients of other nodes outlive this one's restart. An ID that they hold must not name a new client. */
    if (node && !shard->last_client_id)
        shard->last_client_id = node + shard->node->random_seed % FIRST_CLIENT_IDS * CLIENT_ID_NODES;
    shard->last_client_id += node ? CLIENT_ID_NODES : 1;
    return shard->last_client_id;
}

struct session *clients_find(struct shard *shard, uint64_t id)
{
    return *link_of_id(shard, id);
}

static void link_session(struct shard *shard, struct session *s)
{
    stop_not_yet(shard);
    s->shard = shard;
    s->out.needs_collection = &shard->env.pending;
    s->all_previous = NULL;
    s->all_next = shard->sessions;
    if (shard->sessions) shard->sessions->all_previous = s;
    shard->sessions = s;
    s->id_next = NULL;
    if (s->id) *link_of_id(shard, s->id) = s;
    if (s->id) tracking_session_arrives(shard, s);
    if (s->id) session_count_in(s, &shard->client_counts);
    shard->session_count++;
}

static void set_weight(struct shard *shard, struct session *s, uint64_t weight)
{
    memory_count_clients(shard, shard->client_bytes + weight - s->weight);
    s->weight = weight;
}

void clients_weigh(struct shard *shard, struct session *s)
{
    set_weight(shard, s, s->flags & SESSION_CLOSING ? 0 : session_own_memory(s));
}

static void forget_weight(struct shard *shard, struct session *s)
{
    set_weight(shard, s, 0);
    client_eviction_forget(shard, s);
}

static void unlink_session(struct shard *shard, struct session *s)
{
    if (shard->cron_at == s) shard->cron_at = s->all_next;
    scatter_forget(shard, s);
    if (s->all_previous)
        s->all_previous->all_next = s->all_next;
    else if (shard->sessions == s)
        shard->sessions = s->all_next;
    else
        return; /* a refused one was never linked */
    if (s->all_next) s->all_next->all_previous = s->all_previous;
    if (s->id) *link_of_id(shard, s->id) = s->id_next;
    if (s->id) tracking_session_leaves(shard, s);
    session_count_in(s, NULL);
    shard->session_count--;
    forget_weight(shard, s);
    monitor_remove(s);
    way_left(shard, s);
}

static struct session *adopt(struct shard *shard, io_socket socket, uint64_t id, enum shard_door_kind door)
{
    const bool is_unix = door == DOOR_UNIX;
    struct session *s = session_create(shard, id, shard->now_monotonic_us);
    struct io_conn *conn = s ? io_attach(shard->io, socket, s) : NULL;
    if (!conn) {
        if (s) session_destroy(s);
        io_discard(shard->io, socket);
        uncount(shard, door == DOOR_SENTINEL);
        return NULL;
    }
    s->conn = conn;
    s->fd = io_conn_fd(conn);
    if (is_unix) s->flags |= SESSION_UNIX;
    users_look(shard);
    session_greet(s);
    io_peer_address(conn, s->address);
    io_local_address(conn, s->local_address);
    if (shard->config.tcp_keepalive_s && !is_unix) io_set_keepalive(conn, (int)shard->config.tcp_keepalive_s);
    link_session(shard, s);
    return s;
}

struct session *clients_adopt_console(struct shard *shard, io_socket socket)
{
    atomic_fetch_add(&shard->node->client_count, 1);
    count(shard, shard->index, 1);
    struct session *s = adopt(shard, socket, clients_next_id(shard), DOOR_TCP);
    if (s) s->flags |= SESSION_CONSOLE;
    return s;
}

struct session *clients_adopt(struct shard *shard, io_socket socket, uint64_t id, enum shard_door_kind door)
{
    struct session *s = adopt(shard, socket, id, door);
    if (!s) return NULL;
    if (door == DOOR_REPLICA) s->role = SESSION_OF_REPLICA;
    if (door == DOOR_SENTINEL) s->role = SESSION_OF_SENTINEL;
    if (door == DOOR_SENTINEL) s->flags |= SESSION_PINNED;
    if (shard->config.protected_mode && session_needs_no_password(s) && !session_is_local(s)) {
        reply_error(&s->out, "DENIED weft runs in protected mode: no password is set, so only connections "
                             "from the loopback interface are accepted. Set a password (requirepass), set "
                             "protected-mode to no, or connect from the same machine.");
        s->flags |= SESSION_CLOSE_AFTER_REPLY;
        shard_want_output(shard, s);
        shard->stats.rejected_connections++;
    } else {
        shard->stats.connections++;
    }
    return s;
}

struct session *clients_open_proxy(struct shard *shard, struct acl_user *user)
{
    struct session *s = session_create(shard, 0, shard->now_monotonic_us);
    if (!s) return NULL;
    s->flags = SESSION_PROXY | SESSION_AUTHENTICATED | SESSION_NO_EVICT;
    if (!user->may_everything) s->flags |= SESSION_RESTRICTED;
    s->user = acl_user_retain(user);
    s->fd = -1;
    link_session(shard, s);
    return s;
}

/* A closing session waits for nothing any more. */
void clients_stop_waiting(struct shard *shard, struct session *s)
{
    wait_interrupt(shard, s);
    if (s->block == SESSION_WAITS_PARTITION) take_give_up(shard, s); /* it may need lower ones now (T1) */
    take_revoke(shard, s);
    shard_wait_end(s);
    s->block = SESSION_RUNNING;
    session_recount(s);
    input_flow_regulate(s);
}

void clients_close(struct shard *shard, struct session *s)
{
    if (s->flags & SESSION_CLOSING) return;
    s->flags |= SESSION_CLOSING;
    forget_weight(shard, s); /* as good as free: writes need not wait for cron */
    if (!session_wait_has(s, WAIT_OUTLASTS_CLOSE)) clients_stop_waiting(shard, s);
    if (s->conn && !s->detaching && !(s->flags & SESSION_MUTE))
        io_close(s->conn); /* a detached one is discarded when its socket is in hand */
    if (s->flags & SESSION_PROXY) {
        s->flags |= SESSION_CLOSED;
        shard_want_output(shard, s); /* it is released there */
    }
}

/* What was copied for it goes while those partitions are held. Keys that it watches or waits for, and its
 * subscriptions, are given up with theirs held. False: it waits for one. */
static bool give_up_all(struct shard *shard, struct session *s)
{
    struct bitmap256 wanted = {0};
    session_end_job(s);
    migrate_end(s);
    if (!wait_forget(shard, s)) return false;
    if (s->watch_count || s->subscribed.all.count) {
        MARK("clients.closed_with_watches");
        session_watch_partitions(s, &wanted);
        topic_add_session(s, &wanted);
        if (!take_several(shard, s, &wanted)) return false;
        session_unwatch(s);
        pubsub_leave_all(shard, s);
    }
    if (!MUTANT(goes_with_partitions)) take_end(shard, s);
    return true;
}

/* Output buffers are in use by a session or in the pool, and counted in both cases, so that the memory in use
 * does not depend on who is being answered when somebody looks. */
static void buffer_put(struct shard *shard, char *buffer, size_t capacity)
{
    if (capacity == shard->reply_buffer_bytes && shard->reply_pool_count < REPLY_POOL_MAX &&
        clients_pool_bytes(shard) < REPLY_POOL_BYTES_MAX)
        shard->reply_pool[shard->reply_pool_count++] = buffer;
    else
        free(buffer);
}

static void return_unused_buffer(struct shard *shard, struct session *s)
{
    size_t len, capacity;
    if (!s->out.begin || reply_len(&s->out)) return;
    char *buffer = reply_detach(&s->out, &len, &capacity);
    buffer_put(shard, buffer, capacity);
}

/* Buffers of the old size that are in use are freed when they come back. */
void clients_configure(struct shard *shard)
{
    if (shard->reply_buffer_bytes == shard->config.reply_buffer_bytes) return;
    while (shard->reply_pool_count) free(shard->reply_pool[--shard->reply_pool_count]);
    shard->reply_buffer_bytes = (uint32_t)shard->config.reply_buffer_bytes;
}

void clients_provide_buffer(struct shard *shard, struct session *s)
{
    if (LIKELY(s->out.begin)) return;
    size_t capacity = shard->reply_buffer_bytes;
    /* One iteration may answer all clients, and their buffers are gone again before they are counted. */
    if (UNLIKELY(!shard->reply_pool_count) && shard->session_count > REPLY_POOL_MAX &&
        pool_room_bytes(shard->node) < (int64_t)(capacity * shard->session_count * shard->actors))
        capacity = SMALL_REPLY_BYTES;
    char *buffer = shard->reply_pool_count ? shard->reply_pool[--shard->reply_pool_count] : malloc(capacity);
    if (buffer) reply_attach(&s->out, buffer, capacity);
}

/* Do other nodes owe it replies? */
static inline bool is_owed(const struct session *s)
{
    return UNLIKELY(holds_have(&s->holds, HOLD_FORWARDED));
}

/* A transaction or a script that has begun goes to its end. False: it waits again. */
static bool finish_unit(struct shard *shard, struct session *s)
{
    bool runs_script = eval_is_under_way(shard, s);
    if (s->multi.running && (s->scatter || runs_script) && !MUTANT(exec_ends_with_client))
        return exec_finish(shard, s);
    return !runs_script || eval_finish(shard, s);
}

static __attribute__((noinline)) void release_if_done(struct shard *shard, struct session *s)
{
    if (UNLIKELY(s->flags & SESSION_DISMISSED)) dismissal_step(shard, s);
    /* A tail that is left then is half a command: the rest will not come. */
    bool idle = !s->block && !s->input && !(s->flags & SESSION_READY) && !s->detaching;
    if (is_owed(s) && !(s->flags & SESSION_CLOSING)) return;
    if ((s->flags & (SESSION_PEER_END | SESSION_CLOSING | SESSION_PROXY)) == SESSION_PEER_END && idle &&
        session_output_bytes(s) == 0)
        clients_close(shard, s);
    if (!(s->flags & SESSION_CLOSED) || !idle || s->flags & SESSION_OUTPUT || s == shard->executing) return;
    if (s->scatter && !scatter_is_answered(s->scatter)) return;
    if (!finish_unit(shard, s)) return;
    scatter_free(s); /* it was closed before it could look */
    if (!give_up_all(shard, s)) return;
    if (UNLIKELY(s->flags & SESSION_FOLLOWER)) HOOKS_CALL_ALL(shard->node, session_ends, s);
    if (s->relay) s->relay->calls->end(s);
    if (UNLIKELY(s->flags & SESSION_CONSOLE)) atomic_fetch_sub(&shard->node->console.count, 1);
    if (s->id) tracking_session_ends(shard, s);
    unlink_session(shard, s);
    bool counted = s->id != 0;
    const bool is_of_sentinel = s->role == SESSION_OF_SENTINEL;
    reply_clear(&s->out);
    return_unused_buffer(shard, s);
    if (UNLIKELY(shard->node->host.ended != NULL)) shard->node->host.ended(shard->node->host.context, s);
    session_destroy(s);
    if (counted) uncount(shard, is_of_sentinel);
}

void clients_release_if_done(struct shard *shard, struct session *s)
{
    if (UNLIKELY(s->flags & (SESSION_DISMISSED | SESSION_PEER_END | SESSION_CLOSED)))
        release_if_done(shard, s);
}

static inline void end_sending(struct shard *shard, struct session *s)
{
    const size_t capacity = s->sending_capacity;
    buffer_put(shard, sending_end(s), capacity);
}

void clients_closed(struct shard *shard, struct session *s)
{
    s->conn = NULL;
    s->flags |= SESSION_CLOSED;
    if (s->sending) end_sending(shard, s);
    if (s->flags & SESSION_MUTE && !(s->flags & SESSION_CLOSING)) {
        shard_want_output(shard, s);
        return;
    }
    clients_release_if_done(shard, s);
}

/* ---- input ---- */

/* The peer takes nothing any more, and perhaps has not read what it was sent: a reset says nothing about
 * what it *sent*. That still runs, and nobody is answered. */
static void mute(struct shard *shard, struct session *s)
{
    if (s->flags & (SESSION_CLOSING | SESSION_MUTE)) return;
    clients_note_departure(shard, s);
    if (s->flags & SESSION_CLOSING) return;
    MARK("clients.muted");
    s->flags |= SESSION_MUTE;
    if (session_wait_has(s, WAIT_IS_FOR_CLIENT)) {
        shard_wait_end(s);
        shard_wake(shard, s);
    }
    if (s->conn && !s->detaching) io_close(s->conn);
    shard_want_output(shard, s); /* drops what was not sent */
}

/* Is it above maxmemory-clients? That is seen before a command that is too long has run, and takes nothing
 * any more. */
static bool sends_too_much(struct shard *shard, struct session *s)
{
    if (LIKELY(!shard->config.maxmemory_clients)) return false;
    client_eviction_weigh(shard, s);
    client_eviction_step(shard);
    if (!(s->flags & SESSION_CLOSING)) return false;
    s->input = NULL;
    s->input_len = 0;
    return true;
}

bool clients_limit_input(struct shard *shard, struct session *s)
{
    if (s->tail_len <= (size_t)shard->config.client_query_buffer_limit_bytes)
        return !sends_too_much(shard, s);
    MARK("clients.query_limit");
    shard->stats.query_limit_closed++;
    clients_close(shard, s);
    return false;
}

void clients_count_received(struct shard *shard, struct session *s, size_t len)
{
    s->bytes_in += len;
    shard->stats.bytes_in += len;
    shard->stats.reads++;
    shard->stats.threaded_reads += shard->index > 0;
    s->last_active_us = shard->now_monotonic_us;
    if (LIKELY(!s->block)) s->way.received_us = shard->now_monotonic_us;
}

void clients_received(struct shard *shard, struct session *s, const struct io_completion *completion)
{
    if (s->flags & SESSION_IGNORES_INPUT) return;
    if (completion->result < 0) {
        mute(shard, s);
        return;
    }
    if (completion->result == 0) {
        clients_note_departure(shard, s);
        clients_release_if_done(shard, s);
        return;
    }
    size_t len = (size_t)completion->result;
    clients_count_received(shard, s, len);
    if (LIKELY(!s->tail_len && !s->block && !s->input && !s->detaching)) {
        s->input = (const char *)completion->data;
        s->input_len = len;
        s->input_at = 0;
        if (UNLIKELY(sends_too_much(shard, s))) return;
        shard_set_ready(shard, s);
        return;
    }
    if (s->input && !session_keep_input(s)) {
        clients_close(shard, s);
        return;
    }
    if (!session_append_tail(s, completion->data, len)) {
        clients_close(shard, s);
        return;
    }
    if (!clients_limit_input(shard, s)) return;
    if (s->block) input_flow_regulate(s);
    if (s->block || s->detaching) return;
    if (s->tail_len >= s->parser.need || direct_input_pays(s, s->tail_len)) shard_set_ready(shard, s);
}

/* ---- output ---- */

/* Who has not shown a password gets little for nothing: a client that does not read errors is closed. */
#define UNAUTHENTICATED_OUTPUT_MAX 1024
#define OPEN_SENTINEL_OUTPUT_MAX   65536 /* enough to describe the largest cluster */

static void enforce_output_limit(struct shard *shard, struct session *s)
{
    static const struct config_output_limit stranger = {.hard_bytes = UNAUTHENTICATED_OUTPUT_MAX};
    static const struct config_output_limit at_sentinel = {.hard_bytes = OPEN_SENTINEL_OUTPUT_MAX};
    bool listens = s->flags & SESSION_LISTENS;
    const struct config_output_limit *limit =
        &shard->config.output_limit[listens ? CONFIG_CLIENT_PUBSUB : CONFIG_CLIENT_NORMAL];
    if (UNLIKELY(!(s->flags & SESSION_AUTHENTICATED)))
        limit = session_is_at_open_sentinel(s, &shard->config) ? &at_sentinel : &stranger;
    if (LIKELY(!limit->hard_bytes && !limit->soft_bytes) || s->flags & SESSION_FOLLOWER) return;
    uint64_t bytes = session_output_bytes(s);
    bytes = bytes > REPLY_FREE_BYTES ? bytes - REPLY_FREE_BYTES : 0;
    bool over_soft = limit->soft_bytes && bytes > limit->soft_bytes;
    if (!over_soft)
        s->over_soft_limit_since_us = 0;
    else if (!s->over_soft_limit_since_us)
        s->over_soft_limit_since_us = shard->now_monotonic_us;
    bool soft_long =
        over_soft && shard->now_monotonic_us - s->over_soft_limit_since_us >= limit->soft_s * 1000000;
    if ((limit->hard_bytes && bytes > limit->hard_bytes) || soft_long) {
        MARK("clients.output_limit");
        shard->stats.output_limit_closed++;
        clients_close(shard, s);
    }
}

void clients_cut(struct shard *shard, struct session *s)
{
    if (s->flags & (SESSION_CLOSING | SESSION_MUTE)) return;
    MARK("clients.output_cut");
    shard->stats.output_limit_closed += s->out.limit != 0;
    clients_close(shard, s);
}

/* May it be sent? Else its client is closed, gone or on its way to another shard. */
static bool judge_output(struct shard *shard, struct session *s)
{
    if (s->flags & (SESSION_CLOSING | SESSION_MUTE) || s->detaching)
        return false; /* a monitor's lines may come then */
    if (s->out.failed)
        clients_cut(shard, s);
    else if (UNLIKELY(s->flags & SESSION_DISMISSED) && atomic_load(&shard->node->units_are_void))
        clients_close(shard, s); /* what it has written may not have been logged */
    else
        enforce_output_limit(shard, s);
    return !(s->flags & SESSION_CLOSING); /* what is too much is not sent */
}

/* Who is above a limit of its own goes first, and perhaps nobody else has to. */
static void evict_clients(struct shard *shard)
{
    if (LIKELY(!shard->config.maxmemory_clients)) return;
    for (struct session *s = shard->output; s; s = s->output_next)
        if (judge_output(shard, s)) client_eviction_weigh(shard, s);
    client_eviction_step(shard);
}

/* The system copies a piece on the shard's time, and one goes in a turn. Data is to go fast; a report is to
 * keep nobody waiting. */
#define SMALL_PIECE_BYTES (LIMIT(piece_bytes) < METER_MUCH_BYTES ? LIMIT(piece_bytes) : METER_MUCH_BYTES)

/* A piece is eight full TCP segments of the loopback interface. With a whole number of pages, every piece of
 * a stored value would start at the same offset in a page, and the kernel's copy then took 60% longer on an
 * AMD Zen 3. */
_Static_assert(LIMIT_MOST(piece_bytes) % SLAB_PAGE_BYTES, "pieces start at varying offsets in a page");

static void send_piece(struct session *s)
{
    struct io_slice few[IO_SEND_SLICES_MAX];
    struct io_slice *slices;
    const int count = sending_next(s, s->sends_report ? SMALL_PIECE_BYTES : LIMIT(piece_bytes), few, &slices);
    io_send(s->conn, slices, count);
}

/* What stands behind a reply that another node owes stays in `out`. */
static __attribute__((noinline)) void begin_sending_before_held(struct session *s)
{
    const size_t held_at = s->holds.of[HOLD_FORWARDED].index;
    struct reply held;
    reply_init(&held, s->out.resp);
    reply_append(&held, &s->out, held_at, reply_len(&s->out));
    reply_truncate(&s->out, held_at);
    sending_begin(s);
    reply_append(&s->out, &held, 0, reply_len(&held));
    s->out.failed |= held.failed;
    reply_free(&held);
    s->holds.of[HOLD_FORWARDED].index = 0;
}

static void count_sent(struct shard *shard, struct session *s, size_t len)
{
    s->bytes_out += len;
    shard->stats.bytes_out += len;
    shard->stats.writes++;
    shard->stats.threaded_writes += shard->index > 0;
    if (!MUTANT(idle_though_answered)) s->last_active_us = shard->now_monotonic_us; /* as in Redis */
}

static void send_output(struct shard *shard, struct session *s)
{
    if (s->flags & SESSION_MUTE) reply_clear(&s->out);
    if (!judge_output(shard, s)) return;
    if (is_owed(s) && (s->sending || !s->holds.of[HOLD_FORWARDED].index || s->flags & SESSION_PROXY)) {
        if (!s->sending) s->relay->calls->drain(s);
        return;
    }
    if (UNLIKELY(s->way.open || s->way.held_us)) way_released(shard, s);
    if (UNLIKELY(s->flags & SESSION_PROXY)) {
        s->relay->calls->deliver(s);
        if (s->way.open) way_sent(shard, s);
    } else if (!s->sending && reply_len(&s->out)) {
        if (is_owed(s))
            begin_sending_before_held(s);
        else
            sending_begin(s);
        s->sending_since_us = shard->now_monotonic_us;
        count_sent(shard, s, s->sending_left);
        if (LIKELY(s->sending_left <= SMALL_PIECE_BYTES && !s->sending_refs.count)) {
            io_send(s->conn, &(struct io_slice){s->sending, s->sending_len}, 1);
        } else {
            s->sends_report = s->out_has_report;
            s->out_has_report = false;
            send_piece(s);
        }
    } else if (!s->sending && s->flags & SESSION_CLOSE_AFTER_REPLY && !s->multi.running) {
        clients_close(shard, s);
    }
}

/* The session stays marked as being in the list for output. */
static void hold_back(struct shard *shard, struct session *s)
{
    MARK("clients.output_held_back");
    if (!s->way.held_us) s->way.held_us = shard->span.start_us;
    s->output_next = shard->held_back;
    shard->held_back = s;
}

void service_retry_replies(struct shard *shard)
{
    while (shard->held_back) {
        struct session *s = shard->held_back;
        shard->held_back = s->output_next;
        s->output_next = shard->output;
        shard->output = s;
    }
}

static bool is_held(struct shard *shard, struct session *s, uint64_t *newest_epoch)
{
    if (s->sending || !reply_len(&s->out) || s->flags & SESSION_CLOSING) return false;
    enum hold_verdict verdict = hooks_judge_holds(shard, s, newest_epoch);
    if (verdict == HOLD_FAILS) clients_close(shard, s);
    return verdict == HOLD_WAITS;
}

void clients_flush_output(struct shard *shard)
{
    uint64_t newest_epoch = 0;
    evict_clients(shard);
    while (shard->output) {
        struct session *s = shard->output;
        shard->output = s->output_next;
        if (UNLIKELY(s->holds.kinds) && is_held(shard, s, &newest_epoch)) {
            hold_back(shard, s);
            continue;
        }
        s->output_next = NULL;
        s->flags &= ~SESSION_OUTPUT;
        send_output(shard, s);
        if (s->block || !(s->flags & SESSION_PROXY)) return_unused_buffer(shard, s); /* a proxy reuses it */
        if (UNLIKELY(s->flags & SESSION_MOVING) && !s->sending) clients_detach_if_quiet(shard, s);
        clients_release_if_done(shard, s);
    }
}

void clients_sent(struct shard *shard, struct session *s, int64_t result)
{
    if (result >= 0 && !MUTANT(idle_though_answered)) s->last_active_us = shard->now_monotonic_us;
    if (UNLIKELY((uint64_t)result < s->sending_left) && !(s->flags & (SESSION_CLOSING | SESSION_MUTE))) {
        sending_advance(s, (size_t)result);
        send_piece(s);
        return;
    }
    end_sending(shard, s);
    /* A large buffer that has been sent must not cause evictions or -OOM until the next periodic count. */
    if (UNLIKELY(s->weight > HEAVY_BYTES) && session_own_memory(s) < s->weight)
        set_weight(shard, s, session_own_memory(s));
    if (UNLIKELY(s->way.open != NULL)) way_sent(shard, s);
    client_eviction_weigh(shard, s);
    if (result < 0) mute(shard, s);
    if (s->block == SESSION_WAITS_OUTPUT && !shard_waits_for_reader(shard, s) && !MUTANT(reader_not_served))
        shard_wake(shard, s);
    if (reply_len(&s->out) || s->flags & (SESSION_CLOSE_AFTER_REPLY | SESSION_PEER_END) || is_owed(s))
        shard_want_output(shard, s);
    if (s->flags & SESSION_MOVING) clients_detach_if_quiet(shard, s);
}

/* ---- moving to another shard ---- */

void clients_detach_if_quiet(struct shard *shard, struct session *s)
{
    if (s->flags & (SESSION_CLOSING | SESSION_READY | SESSION_OUTPUT | SESSION_CLOSE_AFTER_REPLY |
                    SESSION_MUTE | SESSION_PARKED))
        return;
    if (s->detaching || s->scatter || s->migration || s->sending || s->input || reply_len(&s->out) ||
        is_owed(s) || !session_wait_has(s, WAIT_MAY_MOVE))
        return;
    if (!io_tls_is_quiet(s->conn)) return; /* cron tries again */
    clients_stop_waiting(shard, s);        /* goes on waiting where it arrives */
    s->detaching = true;
    io_detach(s->conn);
}

/* It was closed on its way out, or its peer has gone: what that had sent still runs here. */
static void discard(struct shard *shard, struct session *s)
{
    MARK("clients.closed_in_move");
    io_discard(shard->io, s->moving_socket);
    s->moving_socket = IO_SOCKET_NONE;
    s->detaching = false;
    s->flags |= SESSION_CLOSED;
    if (s->tail_len && !(s->flags & SESSION_CLOSING)) shard_set_ready(shard, s);
    clients_release_if_done(shard, s);
}

/* IO_DETACHED: the session goes with its socket. */
void clients_detached(struct shard *shard, struct session *s, io_socket socket)
{
    s->conn = NULL;
    s->moving_socket = socket;
    clients_go_on_moving(shard, s);
}

/* False: it waits for a partition, or for memory. */
static bool subscriptions_depart(struct shard *shard, struct session *s)
{
    struct bitmap256 wanted = {0};
    if (!s->subscribed.all.count) return true;
    topic_add_session(s, &wanted);
    if (!take_several(shard, s, &wanted)) return false;
    if (pubsub_depart(shard, s, s->moving_to)) return true;
    take_end(shard, s);
    return false;
}

static void ship(struct shard *shard, struct session *s)
{
    if (s->block || s->flags & SESSION_READY) return; /* for room or a partition: dispatch goes on with it */
    /* It may have been picked in an earlier reshard, for a shard that is gone by now. */
    uint16_t reachable = reshard_reachable(shard);
    if (s->moving_to >= reachable && !MUTANT(ships_to_the_gone)) s->moving_to %= reachable;
    s->subscribed.losses = atomic_load(&shard->node->doors[s->moving_to].losses);
    if (s->moving_to == shard->index) {
        take_end(shard, s); /* of its subscriptions it has some already, perhaps */
        s->gathers_since_us = 0;
        unlink_session(shard, s);
        clients_take_session(shard, s, s->moving_socket);
        return;
    }
    uint16_t to = s->moving_to;
    if (!mail_has_room(shard, to)) {
        MARK("clients.move_waits");
        shard_wait_in(&shard->turn_waiters, s, SESSION_WAITS_TURN);
        return;
    }
    if (!subscriptions_depart(shard, s)) return;
    MARK("clients.moved");
    unlink_session(shard, s);
    count(shard, shard->index, -1);
    count(shard, to, 1);
    struct message *message = mail_reserve(shard, to);
    message->kind = MESSAGE_SESSION;
    message->payload = s;
    message->words[0] = (uint64_t)s->moving_socket;
    if (s->subscribed.all.count) {
        struct bitmap256 held = s->held;
        s->held = (struct bitmap256){0};
        pubsub_follow(shard, s, to); /* from here on the other shard may touch it */
        take_end_all(shard, &held);
    }
}

void clients_go_on_moving(struct shard *shard, struct session *s)
{
    if (s->flags & (SESSION_CLOSING | SESSION_MUTE))
        discard(shard, s);
    else
        ship(shard, s);
}

void clients_take_session(struct shard *shard, struct session *s, io_socket socket)
{
    s->flags &= ~SESSION_MOVING;
    s->detaching = false;
    s->has_just_moved = true;
    s->moving_socket = IO_SOCKET_NONE;
    link_session(shard, s);
    if (s->flags & SESSION_MONITOR) monitor_add(shard, s);
    s->conn = io_attach(shard->io, socket, s);
    if (!s->conn) {
        io_discard(shard->io, socket);
        s->flags |= SESSION_CLOSED | SESSION_CLOSING;
        clients_release_if_done(shard, s);
        return;
    }
    users_meet(shard, s);
    pubsub_meet(shard, s);
    if (s->flags & SESSION_FOLLOWER) HOOKS_CALL_ALL(shard->node, session_arrived, shard);
    if (s->tail_len && !MUTANT(moved_session_sleeps)) shard_set_ready(shard, s);
    if (reply_len(&s->out)) shard_want_output(shard, s);
}

void clients_move(struct shard *shard, struct session *s, uint16_t target)
{
    s->flags |= SESSION_MOVING;
    s->moving_to = target;
    clients_detach_if_quiet(shard, s);
}

/* ---- periodic ---- */

/* Has nothing under way: also not what has waited and is about to run (after CLIENT PAUSE), nor an answer
 * that waits for the log. */
static bool is_idle(const struct session *s)
{
    bool is_due = s->flags & (SESSION_READY | SESSION_OUTPUT) || is_owed(s);
    bool waits = s->block && s->block != SESSION_WAITS_OUTPUT;
    return !waits && !(s->flags & (SESSION_MONITOR | SESSION_LISTENS | SESSION_FOLLOWER | SESSION_PROXY)) &&
           (!is_due || MUTANT(idle_though_answered));
}

/* Silent for longer than `timeout`; or it has ended its side, and reads nothing any more. */
static bool is_overdue(const struct shard *shard, const struct session *s)
{
    int64_t timeout_us = shard->config.timeout_s * 1000000;
    int64_t idle_us = shard->now_monotonic_us - s->last_active_us;
    /* What it has sent during a move is not read yet. */
    if (shard->stalled || s->detaching || s->has_just_moved) return false;
    if (s->flags & SESSION_PEER_END && s->sending && idle_us > DEAF_US) return true;
    return timeout_us && is_idle(s) && idle_us > timeout_us;
}

static void note_traffic(struct session *s, int64_t now_us)
{
    struct session_traffic *was = &s->traffic;
    int64_t passed_ms = (now_us - (was->at_us ? was->at_us : s->created_us)) / 1000;
    if (passed_ms < 1000) return;
    *was = (struct session_traffic){.at_us = now_us,
                                    .calls = s->commands,
                                    .in = s->bytes_in,
                                    .out = s->bytes_out,
                                    .calls_per_s = (s->commands - was->calls) * 1000 / (uint64_t)passed_ms,
                                    .in_per_s = (s->bytes_in - was->in) * 1000 / (uint64_t)passed_ms,
                                    .out_per_s = (s->bytes_out - was->out) * 1000 / (uint64_t)passed_ms};
}

void clients_cron(struct shard *shard)
{
    uint32_t tenth = shard->session_count / 10;
    uint32_t count = tenth > LIMIT(cron_clients) ? tenth : LIMIT(cron_clients);
    if (!shard->cron_at) {
        shard->cron_at = shard->sessions;
        shard->counting = (struct stats_census){0};
    }
    for (; shard->cron_at && count; count--) {
        struct session *s = shard->cron_at;
        shard->cron_at = s->all_next;
        DCHECK(session_is_counted_right(s));
        if (s->moving_socket != IO_SOCKET_NONE) {
            clients_go_on_moving(shard, s);
            continue;
        }
        if (s->id) report_count_session(&shard->counting, s);
        note_traffic(s, shard->now_monotonic_us);
        if (s->flags & SESSION_MOVING) clients_detach_if_quiet(shard, s);
        if (s->way.open) trace_give_up(shard, s);
        if (is_overdue(shard, s))
            clients_close(shard, s);
        else if (!(s->flags & (SESSION_CLOSING | SESSION_MUTE)) && !MUTANT(soft_limit_idle))
            enforce_output_limit(shard, s);
        s->has_just_moved = false;
        clients_weigh(shard, s);
        client_eviction_weigh(shard, s);
        clients_release_if_done(shard, s);
    }
    if (!shard->cron_at) shard->census = shard->counting;
    memory_count_clients(shard, shard->client_bytes); /* and the pool */
    shard->spares_clients = false;
}
