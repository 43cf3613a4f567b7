/* Shard 0 leads the followers: gives each its place, keeps the history, and sends. See followers.h. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/primary/followers_internal.h"
#include "replication/replica/replica.h"
#include "shard/load_state.h"

#define SECOND_US       1000000
#define STOP_LOOK_US    5000
#define WARNED_EVERY_US 60000000
#define FLIGHT_BYTES    (12u << 20) /* of what was sent so much may be in sockets, and lost with them */
#define MEMORY_LEAST    (16u << 20) /* of the backlog: who keeps up needs no disk */

void followers_say(struct shard *shard, enum config_log level, const char *format, ...)
{
    const struct node_host *host = &shard_node(shard)->host;
    char line[1024];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    if (host->log) host->log(host->context, level, line);
}

static void say_of(struct shard *shard, enum config_log level, const struct session *session,
                   const char *what, const char *why)
{
    const struct follower_wish *wish = session->wish;
    followers_say(shard, level, "Replica %s:%u %s%s", wish->host, wish->port, what, why);
}

/* ---- a follower goes ---- */

static void leave_copy(struct shard *shard, struct follower *f)
{
    if (f->copy) followers_copy_leave(shard, f->copy);
    f->copy = NULL;
}

/* `may_return`: what it lacks is kept. */
static void release(struct follower *f, bool may_return)
{
    struct session *session = f->session;
    may_return &= follower_is(f, FOLLOWER_ONLINE) && session->wish->counts;
    atomic_store(&f->confirmed, -1);
    atomic_store(&f->synced, -1);
    atomic_store(&f->state, may_return ? FOLLOWER_AWAY : FOLLOWER_NONE);
    atomic_store(&f->heard_us, shard_monotonic_us(session->shard));
    if (!f->reading) leave_copy(session->shard, f);
    session->wish->follower = NULL;
    f->session = NULL;
    f->has_waited = false;
}

void followers_forget(struct session *session)
{
    if (!session->wish->follower) return;
    say_of(session->shard, CONFIG_LOG_NOTICE, session, "lost its connection", "");
    release(session->wish->follower, true);
}

static void end_session(struct shard *shard, struct session *session)
{
    if (session->wish->follower) release(session->wish->follower, false);
    session->flags |= SESSION_CLOSE_AFTER_REPLY;
    shard_want_output(shard, session);
}

/* A replica asks again every second. */
void followers_refuse(struct shard *shard, struct session *session, const char *why)
{
    struct followers *all = followers_of(shard_node(shard));
    if (all && (!all->warned_us || shard_monotonic_us(shard) - all->warned_us > WARNED_EVERY_US)) {
        all->warned_us = shard_monotonic_us(shard);
        say_of(shard, CONFIG_LOG_WARNING, session, "was refused: ", why);
    }
    reply_errorf(&session->out, "ERR weft cannot accept a replica now: %s", why);
    end_session(shard, session);
}

static void drop(struct shard *shard, struct follower *f, const char *why, bool may_return)
{
    struct session *session = f->session;
    say_of(shard, CONFIG_LOG_WARNING, session, "was disconnected: ", why);
    release(f, may_return);
    clients_close(shard, session);
}

/* ---- the history ---- */

/* Does it depend on the history that there is? */
static bool follows_history(const struct follower *f)
{
    if (follower_is(f, FOLLOWER_NONE) || follower_is(f, FOLLOWER_WAITS)) return false;
    return !f->session || !f->session->wish->only_snapshot;
}

uint64_t followers_begin_history(struct followers *all)
{
    uint64_t offset = feed_order_cut(&all->order);
    if (atomic_load(&all->streams)) return offset;
    backlog_begin(&all->backlog, offset);
    atomic_store(&all->order.loss, FEED_WHOLE);
    atomic_store(&all->streams, true);
    return offset;
}

static void end_history(struct shard *shard, struct followers *all, const char *why)
{
    for (struct follower *f = all->of; f < all->of + FOLLOWERS_MAX; f++) {
        if (!follows_history(f)) continue;
        if (f->session) drop(shard, f, why, false);
        atomic_store(&f->state, FOLLOWER_NONE);
    }
    atomic_store(&all->streams, false);
    atomic_store(&shard_node(shard)->replication_seed, prng_next(shard_prng(shard)));
    backlog_begin(&all->backlog, all->backlog.end);
}

static void lose_history(struct shard *shard, struct followers *all, enum feed_loss loss)
{
    static const char *const reasons[] = {
        [FEED_NO_MEMORY] = "a change exceeds 1 GB, or changes arrive faster than the backlog can store them "
                           "in memory and on disk",
        [FEED_REPLACED] = "another node flushed or replaced the data, so a full sync is needed",
        [FEED_TOO_LATE] = "an entry from another node belongs too far before the end of its stream to be "
                          "replicated to Redis"};
    end_history(shard, all, reasons[loss]);
    if (loss == FEED_REPLACED) return;
    snprintf(all->refusal, sizeof all->refusal, "%s", reasons[loss]); /* it may well happen again */
    all->refuses_until_us = shard_monotonic_us(shard) + shard_config(shard)->repl_timeout_s * SECOND_US;
}

static struct backlog_limits limits_of(const struct shard *shard)
{
    const struct config *config = shard_config(shard);
    const uint64_t memory_bytes = (uint64_t)config->repl_backlog_size;
    const uint64_t room = followers_room(config);
    /* Without a disk, a smaller backlog would cost replicas their link. */
    const uint64_t least = room < MEMORY_LEAST && config->repl_backlog_disk_size ? room : MEMORY_LEAST;
    return (struct backlog_limits){memory_bytes > least ? memory_bytes : least, followers_late_bytes(shard),
                                   (uint64_t)config->repl_backlog_disk_size, followers_folder(config)};
}

static void gather(struct shard *shard, struct followers *all)
{
    const struct backlog_limits limits = limits_of(shard);
    struct feed_piece piece;
    enum feed_loss loss = feed_order_gather(&all->order);
    if (replica_role(shard) & REPLICA_LOADS || load_state_is_closed(shard_node(shard))) loss = FEED_REPLACED;
    while (!loss && feed_order_next(&all->order, all->backlog.end, &piece)) {
        if (!backlog_append(&all->backlog, &limits, piece.parts, FEED_PARTS)) loss = FEED_NO_MEMORY;
        if (!piece.is_quiet) all->changed = all->backlog.end;
        if (!piece.has_deadlines) continue;
        all->timed = all->backlog.end;
        all->timed_us = shard_monotonic_us(shard);
    }
    if (loss) lose_history(shard, all, loss);
}

/* A command of its own for all followers, which changes nothing. */
static void speak(struct followers *all, const struct slice *argv, int argc)
{
    struct feed_lane *lane = &all->lanes[0].lane;
    feed_unit_say(feed_lane_unit(lane), FEED_ANY_DB, argv, argc);
    feed_lane_end(&all->order, lane, 0, true);
}

/* During CLIENT PAUSE the offset stands still, so that it can be seen that a follower has all. */
static void speak_if_due(struct shard *shard, struct followers *all)
{
    if (atomic_load_explicit(&all->asks, memory_order_relaxed) && atomic_exchange(&all->asks, false))
        speak(all, (const struct slice[]){SLICE("REPLCONF"), SLICE("GETACK"), SLICE("*")}, 3);
    if (shard_monotonic_us(shard) - all->pinged_us < shard_config(shard)->repl_ping_period_s * SECOND_US)
        return;
    if (all->pinged_us && !shard_is_paused(shard)) speak(all, &SLICE("PING"), 1);
    all->pinged_us = shard_monotonic_us(shard);
}

/* Keeps what followers need, and ends the history when there are none. */
static void keep(struct shard *shard, struct followers *all)
{
    const struct backlog_limits limits = limits_of(shard);
    /* Less than the memory holds, so that a replica that keeps up needs no disk. */
    const uint64_t flight = limits.memory_bytes < MEMORY_LEAST ? limits.memory_bytes / 4 * 3 : FLIGHT_BYTES;
    uint64_t needed = UINT64_MAX;
    for (const struct follower *f = all->of; f < all->of + FOLLOWERS_MAX; f++) {
        uint64_t offset = atomic_load(&f->acked);
        if (f->sent > offset + flight) offset = f->sent - flight;
        if (follows_history(f) && offset < needed) needed = offset;
    }
    if (needed == UINT64_MAX) end_history(shard, all, "");
    backlog_step(&all->backlog, &limits, needed);
    if (all->backlog.error && !all->has_told_error)
        followers_say(shard, CONFIG_LOG_WARNING, "Cannot write the replication backlog in %s: %s",
                      limits.folder, strerror(-all->backlog.error));
    all->has_told_error = all->backlog.error != 0;
}

static void backlog_has_done(struct shard *shard, struct file_wait *wait, int64_t result)
{
    backlog_done(&followers_of(shard_node(shard))->backlog, result);
}

/* ---- a follower comes ---- */

uint16_t followers_timed_version(const struct shard *shard, const struct follower_wish *wish)
{
    if (shard_config(shard)->stream_export_extended) return RDB_FILE_VERSION_STREAMS;
    if (wish->kind == FOLLOWER_VALKEY_9) return RDB_FILE_VERSION_VALKEY;
    bool knows = wish->kind == FOLLOWER_REDIS_8 || wish->only_snapshot ||
                 (wish->kind == FOLLOWER_SILENT && shard_config(shard)->repl_field_deadlines);
    return knows ? RDB_FILE_VERSION_DEADLINES : 0;
}

/* Without a name of its own: its address, less the port. */
static void name_host(const struct session *session)
{
    struct follower_wish *wish = session->wish;
    const char *host = session->address + (session->address[0] == '[');
    int len = (int)(strrchr(host, ':') - host) - (host != session->address);
    if (!wish->host[0]) snprintf(wish->host, sizeof wish->host, "%.*s", len, host);
}

static bool is_same(const struct follower *f, const uint64_t *host, uint16_t port)
{
    for (size_t i = 0; i < FOLLOWER_HOST_MAX / 8; i++)
        if (atomic_load(&f->host[i]) != host[i]) return false;
    return atomic_load(&f->port) == port;
}

/* If it was away, nothing is kept for that any more. Others that are away give way. NULL: all are taken. */
static struct follower *find_place(struct followers *all, const struct follower_wish *wish)
{
    uint64_t host[FOLLOWER_HOST_MAX / 8] = {0};
    struct follower *place = NULL;
    memcpy(host, wish->host, strlen(wish->host));
    for (struct follower *f = all->of; f < all->of + FOLLOWERS_MAX; f++) {
        if (follower_is(f, FOLLOWER_AWAY) && is_same(f, host, wish->port))
            atomic_store(&f->state, FOLLOWER_NONE);
        if (!f->session && !f->reading && (!place || follower_is(place, FOLLOWER_AWAY))) place = f;
    }
    if (!place) return NULL;
    for (size_t i = 0; i < FOLLOWER_HOST_MAX / 8; i++) atomic_store(&place->host[i], host[i]);
    atomic_store(&place->port, wish->port);
    atomic_store(&place->counts, wish->counts);
    return place;
}

static bool can_go_on(const struct shard *shard, const struct followers *all,
                      const struct follower_wish *wish, const char *id)
{
    uint64_t offset = (uint64_t)wish->offset;
    return atomic_load(&all->streams) && !wish->only_snapshot && strcmp(wish->id, id) == 0 &&
           offset >= all->backlog.first && offset <= all->backlog.end &&
           (offset >= all->timed || followers_timed_version(shard, wish));
}

#define NO_EXTENDED_STREAMS "stream-export-extended is on, which needs Redis 8.8 or weft on the replica"

/* Redis does not announce its version, so only Valkey is known not to understand. */
static bool lacks_extended_streams(const struct shard *shard, const struct follower_wish *wish)
{
    return shard_config(shard)->stream_export_extended && !wish->is_weft &&
           (wish->kind == FOLLOWER_VALKEY_8 || wish->kind == FOLLOWER_VALKEY_9);
}

/* NULL: it may wait for a snapshot. */
static const char *reason_to_refuse(const struct shard *shard, const struct followers *all,
                                    const struct follower_wish *wish)
{
    int64_t now_us = shard_monotonic_us(shard);
    bool was_timed =
        all->timed_us && now_us - all->timed_us < shard_config(shard)->repl_timeout_s * SECOND_US;
    if (wish->loader == primary_loader_of(shard_node(shard))) return FOLLOWER_OWN_LOAD;
    if (now_us < all->refuses_until_us) return all->refusal;
    if (lacks_extended_streams(shard, wish)) return NO_EXTENDED_STREAMS;
    if (!followers_timed_version(shard, wish) && (was_timed || rdb_output_has_field_ttls(shard_node(shard))))
        return FOLLOWER_NO_DEADLINES;
    return NULL;
}

static void read_done(struct shard *shard, struct file_wait *wait, int64_t result);

static void welcome(struct shard *shard, struct followers *all, struct session *session)
{
    struct follower_wish *wish = session->wish;
    char id[NODE_ID_LEN + 1];
    name_host(session);
    node_write_id(atomic_load(&shard_node(shard)->replication_seed), id);
    bool goes_on = can_go_on(shard, all, wish, id) && !lacks_extended_streams(shard, wish);
    const char *reason = goes_on ? NULL : reason_to_refuse(shard, all, wish);
    struct follower *f = reason ? NULL : find_place(all, wish);
    if (!f) {
        followers_refuse(shard, session, reason ? reason : "the primary has too many replicas");
        return;
    }
    f->read.done = read_done;
    f->session = session;
    f->asked_us = shard_monotonic_us(shard);
    f->copied = 0;
    f->sent = goes_on ? (uint64_t)wish->offset : 0;
    wish->follower = f;
    atomic_store(&f->acked, f->sent);
    atomic_store(&f->heard_us, shard_monotonic_us(shard));
    atomic_store(&f->state, goes_on ? FOLLOWER_ONLINE : FOLLOWER_WAITS);
    shard_stats(shard)->partial_syncs += goes_on;
    shard_stats(shard)->full_syncs += !goes_on;
    shard_stats(shard)->refused_partial_syncs += !goes_on && wish->id[0];
    say_of(shard, CONFIG_LOG_NOTICE, session, goes_on ? "resumed with a partial sync" : "needs a full sync",
           "");
    if (!goes_on) return;
    char line[16 + NODE_ID_LEN];
    reply_raw(&session->out, line, (size_t)snprintf(line, sizeof line, "+CONTINUE %s\r\n", id));
    shard_want_output(shard, session);
}

static struct followers *create(struct shard *shard)
{
    struct followers *all = aligned_alloc(_Alignof(struct followers), sizeof *all);
    if (!all) return NULL;
    memset(all, 0, sizeof *all);
    snprintf(all->name, sizeof all->name, "temp-%.16s.backlog", shard_node(shard)->run_id);
    all->backlog_wait.done = backlog_has_done;
    all->backlog = (struct backlog){.io = shard_io(shard), .user = &all->backlog_wait, .name = all->name};
    for (int i = 0; i < FOLLOWERS_MAX; i++) {
        atomic_init(&all->of[i].confirmed, -1);
        atomic_init(&all->of[i].synced, -1);
    }
    atomic_store_explicit(&shard_node(shard)->followers, all, memory_order_release);
    service_activate_everywhere(shard_node(shard), &followers_service);
    return all;
}

#define ENDED (SESSION_CLOSING | SESSION_CLOSE_AFTER_REPLY | SESSION_MUTE | SESSION_PEER_END)

/* NULL: there was no memory. */
static struct followers *welcome_all(struct shard *shard)
{
    struct followers *all = followers_of(shard_node(shard));
    if (!all) all = create(shard);
    followers_state(shard)->follower_comes = false;
    for (struct session *s = shard_sessions(shard); s; s = s->all_next) {
        if ((s->flags & (SESSION_FOLLOWER | SESSION_MOVING | ENDED)) != SESSION_FOLLOWER || s->wish->follower)
            continue;
        if (all)
            welcome(shard, all, s);
        else
            followers_refuse(shard, s, "out of memory");
    }
    return all;
}

/* ---- sending ---- */

static void put(struct shard *shard, struct follower *f, const void *bytes, size_t len)
{
    f->session->out.limit = 0; /* it is given no more than it has sent */
    reply_raw(&f->session->out, bytes, len);
    shard_stats(shard)->followed_bytes += len;
    shard_want_output(shard, f->session);
}

static void read_done(struct shard *shard, struct file_wait *wait, int64_t result)
{
    struct follower *f = (struct follower *)wait;
    struct backlog *backlog = &followers_of(shard_node(shard))->backlog;
    bool is_whole = result == (int64_t)f->reading;
    f->reading = 0;
    backlog->reads -= !f->copy;
    if (!f->session) {
        leave_copy(shard, f);
    } else if (!is_whole) {
        drop(shard, f, "cannot read its snapshot or the backlog from disk", false);
    } else if (f->copy || f->sent >= backlog->first) {
        put(shard, f, f->buffer, (size_t)result);
        *(f->copy ? &f->copied : &f->sent) += (uint64_t)result;
    }
    free(f->buffer);
    f->buffer = NULL;
}

/* False: it has something to send still, or there is no memory for now. */
static bool may_read(struct follower *f)
{
    if (!f->reading && reply_len(&f->session->out) < BACKLOG_BLOCK_BYTES)
        f->buffer = malloc(BACKLOG_BLOCK_BYTES);
    return !f->reading && f->buffer;
}

static void announce_copy(struct shard *shard, struct follower *f)
{
    char id[NODE_ID_LEN + 1], line[128];
    node_write_id(atomic_load(&shard_node(shard)->replication_seed), id);
    if (f->session->wish->counts)
        put(shard, f, line,
            (size_t)snprintf(line, sizeof line, "+FULLRESYNC %s %" PRIu64 "\r\n", id, f->sent));
    put(shard, f, line,
        (size_t)snprintf(line, sizeof line, "$%" PRIu64 "\r\n", f->copy->snapshot.output.bytes));
    atomic_store(&f->state, FOLLOWER_COPIES);
}

static void send_copy(struct shard *shard, struct follower *f)
{
    uint64_t left = f->copy->snapshot.output.bytes - f->copied;
    if (left == 0) {
        say_of(shard, CONFIG_LOG_NOTICE, f->session, "was sent the whole snapshot", "");
        leave_copy(shard, f);
        atomic_store(&f->heard_us, shard_monotonic_us(shard));
        atomic_store(&f->state, FOLLOWER_ONLINE);
        if (f->session->wish->only_snapshot) end_session(shard, f->session);
    } else if (may_read(f)) {
        f->reading = left < BACKLOG_BLOCK_BYTES ? left : BACKLOG_BLOCK_BYTES;
        io_file_read(f->copy->file, f->buffer, f->reading, f->copied, &f->read);
    }
}

static void send_stream(struct shard *shard, struct backlog *backlog, struct follower *f)
{
    if (f->sent < backlog->in_memory) {
        if (may_read(f)) f->reading = backlog_read(backlog, f->sent, f->buffer, &f->read);
        return;
    }
    while (f->sent < backlog->end && reply_len(&f->session->out) < BACKLOG_BLOCK_BYTES &&
           !f->session->out.failed) {
        struct slice bytes = backlog_look(backlog, f->sent);
        put(shard, f, bytes.ptr, bytes.len);
        f->sent += bytes.len;
    }
}

/* What has changed nothing needs no confirmation. */
static void raise_to(struct shard *shard, struct followers *all, _Atomic int64_t *known, uint64_t offset)
{
    if (offset >= all->changed && offset < all->backlog.end) offset = all->backlog.end;
    if ((int64_t)offset <= atomic_load(known)) return;
    atomic_store(known, (int64_t)offset);
    atomic_fetch_add(&all->news, 1);
    node_knock(shard_node(shard), atomic_exchange(&all->waiters, 0));
}

static void confirm(struct shard *shard, struct followers *all, struct follower *f)
{
    const struct follower_wish *wish = f->session->wish;
    if (wish->has_acked) raise_to(shard, all, &f->confirmed, atomic_load(&f->acked));
    if (wish->synced_below) raise_to(shard, all, &f->synced, wish->synced_below - 1);
}

/* Why the stream has nothing for it any more; NULL: it has. */
static const char *reason_to_drop(const struct shard *shard, const struct followers *all,
                                  const struct follower *f)
{
    if (!follows_history(f)) return NULL;
    if (f->sent < all->backlog.first)
        return "it fell further behind than the backlog holds. Consider raising repl-backlog-disk-size";
    if (lacks_extended_streams(shard, f->session->wish)) return NO_EXTENDED_STREAMS;
    if (f->sent < all->timed && !followers_timed_version(shard, f->session->wish))
        return FOLLOWER_NO_DEADLINES;
    return NULL;
}

static void serve(struct shard *shard, struct followers *all, struct follower *f)
{
    struct session *session = f->session;
    const char *reason = reason_to_drop(shard, all, f);
    if (replica_role(shard) & REPLICA_LOADS) reason = "this node is loading a full sync from its own primary";
    if (load_state_is_closed(shard_node(shard))) reason = "a LOAD is replacing this node's data";
    if (session->flags & ENDED) {
        followers_forget(session);
        clients_close(shard, session);
    } else if (reason) {
        drop(shard, f, reason, false);
    }
    if (follower_is(f, FOLLOWER_IS_CUT) && f->copy->state == COPY_IS_OVER) announce_copy(shard, f);
    if (follower_is(f, FOLLOWER_COPIES)) send_copy(shard, f);
    if (!follower_is(f, FOLLOWER_ONLINE)) return;
    send_stream(shard, &all->backlog, f);
    confirm(shard, all, f);
}

/* ---- once a second ---- */

/* Not in its first second: client libraries do not expect a newline before the reply to PSYNC. */
static void keep_alive(struct shard *shard, struct follower *f)
{
    const bool has_waited = f->has_waited;
    f->has_waited = true;
    if (has_waited) put(shard, f, "\n", 1);
}

/* Who counts says something every second; of others it is only seen that they read. */
static void look_after(struct shard *shard, struct follower *f)
{
    struct session *session = f->session;
    bool speaks = follower_is(f, FOLLOWER_ONLINE) && session->wish->counts;
    uint64_t traffic = speaks ? session->bytes_in : session->bytes_out;
    if (traffic != f->traffic || (!speaks && !session_output_bytes(session)) || shard_has_stalled(shard))
        atomic_store(&f->heard_us, shard_monotonic_us(shard));
    f->traffic = traffic;
    if (shard_monotonic_us(shard) - atomic_load(&f->heard_us) >
        shard_config(shard)->repl_timeout_s * SECOND_US)
        drop(shard, f, "it did not respond within repl-timeout", true);
    else if (follower_is(f, FOLLOWER_WAITS) || follower_is(f, FOLLOWER_IS_CUT))
        keep_alive(shard, f);
}

static bool is_given_up(const struct shard *shard, const struct followers *all, const struct follower *f)
{
    int64_t ttl_s = shard_config(shard)->repl_backlog_ttl_s;
    return f->sent < all->backlog.first || atomic_load(&shard_node(shard)->stop) ||
           (ttl_s && (shard_monotonic_us(shard) - atomic_load(&f->heard_us)) / SECOND_US >= ttl_s);
}

/* ---- the node stops ---- */

bool followers_keep(const struct session *session)
{
    const struct follower *f = session->wish ? session->wish->follower : NULL;
    return f && follower_is(f, FOLLOWER_ONLINE) && session->wish->counts;
}

/* When all other clients have gone, each follower is let go as soon as it has what they have changed. */
static void see_off(struct shard *shard, struct followers *all)
{
    unsigned count = 0;
    if (!all->stopped_us) all->stopped_us = shard_monotonic_us(shard);
    bool is_late =
        atomic_load(&shard_node(shard)->stops_now) ||
        shard_monotonic_us(shard) - all->stopped_us >= shard_config(shard)->shutdown_timeout_s * SECOND_US;
    for (struct follower *f = all->of; f < all->of + FOLLOWERS_MAX; f++) {
        struct session *session = f->session;
        if (!session) continue;
        if (all->has_last && atomic_load(&f->confirmed) >= (int64_t)all->last) {
            say_of(shard, CONFIG_LOG_NOTICE, session, "has acknowledged all changes", "");
            release(f, false);
            clients_close(shard, session);
        } else if (is_late) {
            drop(shard, f, "this node is shutting down, and the replica may lack the last changes", false);
        }
        count += f->session != NULL;
    }
    followers_state(shard)->leads_at_us = shard_monotonic_us(shard) + STOP_LOOK_US;
    if (all->has_last || atomic_load(&shard_node(shard)->client_count) > count) return;
    all->has_last = true;
    all->last = feed_order_offset(&all->order);
    atomic_store(&all->asks, true);
}

/* ---- the turn ---- */

/* F1: shards tell what they change while there is a history, or images. */
static void set_round(struct shard *shard, struct followers *all)
{
    bool wanted = atomic_load(&all->streams) || (all->copy && all->copy->state < COPY_WRITES);
    if (wanted == atomic_load(&all->round) % 2) return;
    atomic_fetch_add(&all->round, 1);
    node_knock(shard_node(shard), UINT64_MAX >> (64 - shard_count_running(shard)));
}

static uint64_t count_unwritten(const struct shard *shard, const struct followers *all)
{
    const uint64_t held = all->backlog.end - all->backlog.in_memory;
    const uint64_t kept = limits_of(shard).memory_bytes;
    const struct snapshot *snapshot = all->copy ? &all->copy->snapshot : NULL;
    const int64_t queued = snapshot && !snapshot_error(snapshot) ? atomic_load(&snapshot->queued_bytes) : 0;
    return (held > kept ? held - kept : 0) + (uint64_t)queued;
}

void followers_lead(struct shard *shard)
{
    struct followers *all = followers_of(shard_node(shard));
    if (all && atomic_load(&all->streams)) {
        speak_if_due(shard, all);
        feed_lane_send(&all->order, &all->lanes[0].lane, 0);
        gather(shard, all);
    }
    if (all) all->lanes[0].lane.has_sent = false;
    if (followers_state(shard)->follower_comes) all = welcome_all(shard);
    followers_state(shard)->leads = all != NULL;
    if (!all) return;
    if (!atomic_load(&all->streams)) feed_order_clear(&all->order);
    bool ticks = shard_monotonic_us(shard) >= all->tick_us, is_idle = true;
    if (ticks) all->tick_us = shard_monotonic_us(shard) + SECOND_US;
    followers_state(shard)->leads_at_us = all->tick_us;
    if (atomic_load_explicit(&shard_node(shard)->stop, memory_order_relaxed)) see_off(shard, all);
    followers_copy_step(shard, all);
    for (struct follower *f = all->of; f < all->of + FOLLOWERS_MAX; f++) {
        if (f->session) serve(shard, all, f);
        if (f->session && ticks) look_after(shard, f);
        if (follower_is(f, FOLLOWER_AWAY) && is_given_up(shard, all, f))
            atomic_store(&f->state, FOLLOWER_NONE);
        is_idle &= follower_is(f, FOLLOWER_NONE) && !f->reading;
    }
    if (atomic_load(&all->streams)) keep(shard, all);
    set_round(shard, all);
    atomic_store(&all->first, all->backlog.first);
    atomic_store(&all->in_memory, all->backlog.in_memory);
    atomic_store(&all->end, all->backlog.end);
    atomic_store(&all->unwritten_bytes, count_unwritten(shard, all));
    bool has_no_file = (ticks || is_idle) && backlog_tidy(&all->backlog);
    followers_state(shard)->leads =
        !is_idle || !has_no_file || all->copies > 0 || followers_has_save_job(shard_node(shard));
}
