/* The link to the master: dialling, the greeting, and who gets the bytes that come. See replica.h.
 *
 *   PING · AUTH · REPLCONF ... · PSYNC id offset ──▶ +CONTINUE [id]                           ──▶ commands
 *                                                 └─▶ +FULLRESYNC id offset · $length, $EOF:mark ──▶ snapshot
 *
 * Bytes are gathered in r->in and used in replica_step. A link that has ended is given up only when all that
 * it has brought is used: what a master has sent before it died is not lost. Memory: INPUT_MAX and a turn's
 * bytes, or one command of client-query-buffer-limit; a master that sends faster waits. */
#include "replication/replica/replica_internal.h"

#include "config/config_encoding.h"
#include "config/config_text.h"
#include "persist/shard/persist.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define INPUT_MAX   (1u << 20)
#define ANSWER_MAX  1024    /* bytes */
#define REDIAL_US   1000000 /* from one try to the next */
#define WORD_US     1000000 /* the master hears of us so often */
#define NUDGE_US    2000    /* ... and at most so often while it has not begun its stream */
#define POLL_US     1000
#define LOST_AT_END (-1) /* in place of an errno: the master has closed it */

/* ---- the connection ---- */

static bool is_linked(const struct replica *r)
{
    return r->state != REPLICA_RESTS && r->state != REPLICA_HALTED;
}

void replica_set_state(struct replica *r, enum replica_state state)
{
    r->state = state;
    atomic_store(&shard_node(r->shard)->master_state, (uint8_t)state);
}

static void close_conn(struct replica *r)
{
    if (r->conn && !r->closes) io_close(r->conn);
    r->closes = r->conn != NULL;
}

static void resize_input(struct replica *r, char *bytes, size_t capacity)
{
    memory_add_buffers(r->shard, (int64_t)(capacity - r->in.capacity));
    r->in.bytes = bytes;
    r->in.capacity = capacity;
}

static void drop_input(struct replica *r)
{
    free(r->in.bytes);
    resize_input(r, NULL, 0);
    r->in.at = r->in.end = 0;
}

/* False: no memory. */
static bool add_input(struct replica *r, const void *bytes, size_t len)
{
    size_t kept = r->in.end - r->in.at;
    if (r->in.at && (r->in.at >= kept || r->in.capacity - r->in.end < len)) {
        memmove(r->in.bytes, r->in.bytes + r->in.at, kept);
        r->in.at = 0;
        r->in.end = kept;
    }
    if (r->in.capacity - r->in.end < len) {
        size_t capacity = (kept + len) * 3 / 2;
        char *grown = realloc(r->in.bytes, capacity);
        if (!grown) return false;
        resize_input(r, grown, capacity);
    }
    memcpy(r->in.bytes + r->in.end, bytes, len);
    r->in.end += len;
    return true;
}

static bool can_send(const struct replica *r)
{
    return r->conn && !r->closes && reply_len(&r->out) == 0;
}

static void lose(struct replica *r, int error)
{
    if (!r->lost) r->lost = error;
    if (r->conn && !r->closes) r->tls_failure = io_tls_explain(r->conn);
    close_conn(r);
}

static void send_out(struct replica *r)
{
    struct io_slice slice = {r->out.begin, reply_len(&r->out)};
    r->spoken_us = shard_monotonic_us(r->shard);
    if (r->out.failed)
        lose(r, ENOMEM);
    else
        io_send(r->conn, &slice, 1);
}

/* Words with one blank between them. */
static __attribute__((format(printf, 2, 3))) void send_words(struct replica *r, const char *format, ...)
{
    char text[CONFIG_HOST_MAX + 64];
    uint64_t count = 0;
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    size_t mark = reply_defer(&r->out, 1);
    for (const char *at = text; *at; count++) {
        size_t len = strcspn(at, " ");
        reply_bulk(&r->out, at, len);
        at += len + (at[len] == ' ');
    }
    reply_close_array(&r->out, mark, count);
    send_out(r);
}

/* ---- its end ---- */

static void end_link(struct replica *r, enum replica_state next)
{
    struct shard *shard = r->shard;
    if (replica_role(shard) & REPLICA_FOLLOWS && !(replica_role(shard) & REPLICA_DOWN)) {
        r->down_us = shard_monotonic_us(shard);
        replica_set_role(shard, REPLICA_DOWN, true);
    }
    close_conn(r);
    drop_input(r);
    replica_stream_cut(r);
    if (r->copy) replica_copy_cut(r);
    replica_set_state(r, next);
}

/* Part of it may be the master's, and it comes into lines of INFO. False: it is what it was. */
static __attribute__((format(printf, 2, 0))) bool set_why(struct replica *r, const char *format, va_list args)
{
    char why[REPLICA_WHY_MAX];
    vsnprintf(why, sizeof why, format, args);
    for (char *c = why; *c; c++)
        if (*c < ' ' || *c > '~') *c = '?';
    bool is_news = strcmp(why, r->why) != 0;
    strcpy(r->why, why);
    return is_news;
}

/* Another try may do. */
static __attribute__((format(printf, 2, 3))) void fail(struct replica *r, const char *format, ...)
{
    const struct config *config = shard_config(r->shard);
    va_list args;
    va_start(args, format);
    if (set_why(r, format, args))
        replica_say(r, CONFIG_LOG_WARNING, "The link to the primary %s:%d is down: %s; retrying",
                    config->master_host, (int)config->master_port, r->why);
    va_end(args);
    end_link(r, REPLICA_RESTS);
}

void replica_halt(struct replica *r, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    set_why(r, format, args);
    va_end(args);
    replica_say(r, CONFIG_LOG_WARNING,
                "Replication from the primary halted at offset %" PRId64
                ": %s. Fix the cause, then run REPLICAOF to start a full sync",
                r->place.offset, r->why);
    r->place.id[0] = 0; /* the same would come again */
    end_link(r, REPLICA_HALTED);
}

void replica_hang_up(struct shard *shard)
{
    fail(replica_state(shard)->link, "the connection was closed by CLIENT KILL");
}

void replica_leave_out(struct replica *r, uint64_t count)
{
    if (count && !r->left_out)
        replica_say(r, CONFIG_LOG_WARNING,
                    "Skipped the primary's scripts; the changes they make are still replicated. See "
                    "master_functions_left_out in INFO");
    r->left_out += count;
}

/* ---- its beginning ---- */

void replica_begin(struct shard *shard)
{
    const struct config *config = shard_config(shard);
    bool follows = config->master_host[0];
    struct replica *r = replica_state(shard)->link;
    if (!r && !follows) return;
    if (!r) {
        r = replica_state(shard)->link = config_alloc(sizeof *r);
        *r = (struct replica){.shard = shard, .player = {.shard = shard, .source = PLAYER_MASTER}};
        reply_init(&r->out, 2);
        service_activate_everywhere(shard_node(shard), &replica_service);
        service_set_active(shard, &replica_service, true);
    }
    if (r->state == REPLICA_PLAYS && replica_input(r).len)
        replica_say(r, CONFIG_LOG_WARNING,
                    "Discarded %zu bytes of commands that were received from the primary but not yet applied",
                    replica_input(r).len);
    end_link(r, REPLICA_RESTS);
    r->dial_us = r->due_us = 0;
    r->why[0] = 0;
    replica_set_role(shard, REPLICA_FOLLOWS | REPLICA_DOWN, follows);
    if (follows) {
        replica_say(r, CONFIG_LOG_NOTICE, "This node is now a replica of %s:%d", config->master_host,
                    (int)config->master_port);
    } else {
        replica_say(r, CONFIG_LOG_NOTICE, "MASTER MODE enabled, at offset %" PRId64 " of the former primary",
                    r->place.offset);
        r->place.id[0] = r->offered.id[0] = 0; /* its data goes its own way */
    }
}

static void dial(struct replica *r)
{
    struct shard *shard = r->shard;
    const struct config *config = shard_config(shard);
    struct tls_slot *tls = config->tls_replication ? &shard_node(shard)->tls[NODE_TLS_OUTGOING] : NULL;
    int error = 0;
    r->dial_us = shard_monotonic_us(shard) + REDIAL_US;
    if (!r->session) r->session = r->player.session = session_create(shard, 0, shard_monotonic_us(shard));
    if (!r->session) {
        fail(r, "out of memory");
        return;
    }
    if (r->tls_failure) secure_reload_outgoing(shard); /* the files may have been renewed */
    r->tls_failure = NULL;
    r->conn =
        tls_slot_connect(tls, shard_io(shard), config->master_host, (uint16_t)config->master_port, r, &error);
    r->is_paused = false;
    r->lost = -error;
    r->greeting = 0;
    r->hungry_us = shard_monotonic_us(shard);
    reply_clear(&r->out);
    replica_set_state(r, REPLICA_CONNECTS);
}

/* ---- the greeting ---- */

enum greeting {
    ASK_PING,
    ASK_AUTH,
    ASK_AUTH_TRIMMED,
    ASK_PORT,
    ASK_ADDRESS,
    ASK_CAPA,
    ASK_VERSION,
    ASK_PSYNC
};

/* A variable's line end may be part of the primary's password too, so it is left out only after a refusal. */
static bool has_line_ends(const struct config *config)
{
    return config_trim_secret(config_text_slice(&config->masteruser)).len != config->masteruser.len ||
           config_trim_secret(config_text_slice(&config->masterauth)).len != config->masterauth.len;
}

static void write_credential(struct replica *r, const struct config_text *credential)
{
    const struct slice given = config_text_slice(credential);
    reply_bulk_slice(&r->out, r->greeting == ASK_AUTH_TRIMMED ? config_trim_secret(given) : given);
}

static void send_password(struct replica *r)
{
    const struct config *config = shard_config(r->shard);
    reply_array(&r->out, config->masteruser.len ? 3 : 2);
    reply_bulk_text(&r->out, "AUTH");
    if (config->masteruser.len) write_credential(r, &config->masteruser);
    write_credential(r, &config->masterauth);
    send_out(r);
}

static int64_t own_port(const struct shard *shard)
{
    const struct config *config = shard_config(shard);
    uint16_t tls_port = config->tls_replication ? atomic_load(&shard_node(shard)->tls_port) : 0;
    if (config->replica_announce_port) return config->replica_announce_port;
    return tls_port ? tls_port : atomic_load(&shard_node(shard)->port);
}

static void ask(struct replica *r)
{
    const struct config *config = shard_config(r->shard);
    if (r->greeting == ASK_AUTH && !config->masterauth.len) r->greeting = ASK_PORT;
    if (r->greeting == ASK_ADDRESS && !config->replica_announce_ip.len) r->greeting++;
    switch ((enum greeting)r->greeting) {
    case ASK_PING: send_words(r, "PING"); break;
    case ASK_AUTH:
    case ASK_AUTH_TRIMMED: send_password(r); break;
    case ASK_PORT: send_words(r, "REPLCONF listening-port %" PRId64, own_port(r->shard)); break;
    case ASK_ADDRESS: send_words(r, "REPLCONF ip-address %.255s", config->replica_announce_ip.ptr); break;
    case ASK_CAPA: send_words(r, "REPLCONF capa eof capa psync2 capa weft"); break;
    /* Valkey writes deadlines of fields only for those who can read its own snapshots. */
    case ASK_VERSION: send_words(r, "REPLCONF version 9.0.0"); break;
    case ASK_PSYNC:
        if (r->place.id[0])
            send_words(r, "PSYNC %s %" PRId64, r->place.id, r->place.offset + 1);
        else
            send_words(r, "PSYNC ? -1");
        break;
    }
}

/* What stands behind this beginning of the line; NULL: it has another. */
static const char *behind(const char *line, const char *beginning)
{
    size_t len = strlen(beginning);
    return strncmp(line, beginning, len) == 0 ? line + len : NULL;
}

/* What stands behind the id; NULL: there is none. */
static const char *read_id(const char *text, char id[NODE_ID_LEN + 1])
{
    if (strspn(text, "0123456789abcdef") != NODE_ID_LEN) return NULL;
    memcpy(id, text, NODE_ID_LEN);
    id[NODE_ID_LEN] = 0;
    return text + NODE_ID_LEN;
}

static bool read_bytes(const char *text, int64_t *bytes)
{
    return number_parse_i64(text, strlen(text), bytes) && *bytes >= 0 && *bytes < INT64_MAX / 2;
}

void replica_is_up(struct replica *r)
{
    r->why[0] = 0;
    r->owes_word = true;
    atomic_store(&shard_node(r->shard)->master_offset, r->place.offset);
    replica_set_role(r->shard, REPLICA_DOWN, false);
}

static void hear_psync(struct replica *r, const char *line)
{
    const char *full = behind(line, "+FULLRESYNC "), *rest = behind(line, "+CONTINUE");
    if (full) full = read_id(full, r->offered.id);
    if (full && full[0] == ' ' && read_bytes(full + 1, &r->offered.offset)) {
        replica_say(r, CONFIG_LOG_NOTICE, "Full resync from master: %s:%" PRId64, r->offered.id,
                    r->offered.offset);
        replica_set_state(r, REPLICA_AWAITS_COPY);
    } else if (rest && r->place.id[0] && (!rest[0] || read_id(rest + 1, r->place.id))) {
        replica_say(r, CONFIG_LOG_NOTICE, "Successful partial resynchronization with master.");
        r->resumes++;
        replica_set_state(r, REPLICA_PLAYS);
        replica_is_up(r);
    } else {
        fail(r, "the primary answered PSYNC with %s", line);
    }
}

/* A master that does not know a REPLCONF does without it. */
static void hear_greeting(struct replica *r, const char *line)
{
    bool is_known = line[0] == '+' || behind(line, "-NOAUTH") || behind(line, "-NOPERM");
    const bool is_login = r->greeting == ASK_AUTH || r->greeting == ASK_AUTH_TRIMMED;
    if (r->greeting == ASK_PSYNC) {
        hear_psync(r, line);
    } else if (r->greeting == ASK_PING && !is_known) {
        fail(r, "the primary answered PING with %s", line);
    } else if (r->greeting == ASK_AUTH && line[0] != '+' && has_line_ends(shard_config(r->shard))) {
        r->greeting = ASK_AUTH_TRIMMED;
        if (can_send(r)) ask(r);
    } else if (is_login && line[0] != '+') { /* the rest of the line may repeat the password */
        fail(r, "the primary rejected masteruser and masterauth%s",
             behind(line, "-WRONGPASS") ? ": WRONGPASS" : "");
    } else {
        r->greeting = is_login ? ASK_PORT : r->greeting + 1;
        if (can_send(r)) ask(r);
    }
}

static void hear_of_copy(struct replica *r, const char *line)
{
    const char *mark = behind(line, "$EOF:");
    int64_t length = 0;
    if (mark ? strlen(mark) == NODE_ID_LEN : line[0] == '$' && read_bytes(line + 1, &length))
        replica_copy_begin(r, (uint64_t)length, mark);
    else
        fail(r, "expected a snapshot, but the primary sent %s", line);
}

/* A line that is empty only says that the master lives. */
static enum replica_pace take_line(struct replica *r)
{
    struct slice in = replica_input(r);
    char line[ANSWER_MAX];
    const char *end = memchr(in.ptr, '\n', in.len < sizeof line ? in.len : sizeof line);
    if (!end && in.len < sizeof line) return REPLICA_HUNGERS;
    if (!end) {
        fail(r, "the primary's reply is not in the Redis protocol");
        return REPLICA_WAITS;
    }
    if (!r->closes && r->conn && !can_send(r)) return REPLICA_HUNGERS; /* for IO_SENT of the question */
    size_t len = (size_t)(end - in.ptr);
    r->in.at += len + 1;
    len -= len && end[-1] == '\r';
    memcpy(line, in.ptr, len);
    line[len] = 0;
    if (len) (r->state == REPLICA_GREETS ? hear_greeting : hear_of_copy)(r, line);
    return REPLICA_GOES_ON;
}

/* ---- completions ---- */

static void connected(struct replica *r)
{
    struct shard *shard = r->shard;
    struct session *s = r->session;
    s->flags |= SESSION_AUTHENTICATED | SESSION_MASTER;
    s->id = clients_next_id(shard);
    s->created_us = shard_monotonic_us(shard);
    s->fd = io_conn_fd(r->conn);
    io_peer_address(r->conn, s->address);
    io_local_address(r->conn, s->local_address);
    replica_set_state(r, REPLICA_GREETS);
    ask(r);
}

static void received(struct replica *r, const void *bytes, size_t len)
{
    r->bytes_in += len;
    r->heard_us = r->hungry_us = r->session->last_active_us = shard_monotonic_us(r->shard);
    if (!add_input(r, bytes, len)) lose(r, ENOMEM);
}

bool replica_take_completion(struct shard *shard, const struct io_completion *completion)
{
    struct replica *r = replica_state(shard)->link;
    if (!r || completion->user != r) return false;
    if (completion->op == IO_CLOSED) {
        r->conn = NULL;
        r->closes = false;
    } else if (completion->op == IO_SENT) {
        reply_clear(&r->out); /* if it has failed, what the master has sent is still to be had */
    } else if (r->closes) {
        return true;
    } else if (completion->result < 0) {
        lose(r, (int)-completion->result);
    } else if (completion->op == IO_CONNECT) {
        connected(r);
    } else if (completion->result == 0) {
        lose(r, LOST_AT_END);
    } else {
        received(r, completion->data, (size_t)completion->result);
    }
    return true;
}

/* ---- once per turn ---- */

static enum replica_pace work(struct replica *r)
{
    if (r->copy) return replica_copy_step(r);
    switch (r->state) {
    case REPLICA_RESTS:
        if (!shard_config(r->shard)->master_host[0] || atomic_load(&shard_node(r->shard)->stop))
            return REPLICA_WAITS;
        if (r->conn || shard_has_mode(r->shard, SHARD_LOADING) || shard_monotonic_us(r->shard) < r->dial_us)
            return REPLICA_WAITS;
        dial(r);
        return REPLICA_GOES_ON;
    case REPLICA_CONNECTS: return REPLICA_HUNGERS;
    case REPLICA_GREETS:
    case REPLICA_AWAITS_COPY: return take_line(r);
    case REPLICA_PLAYS: return replica_stream_step(r);
    default: return REPLICA_WAITS;
    }
}

/* Nothing is left to do with what has come. */
static void judge_silence(struct replica *r)
{
    const struct shard *shard = r->shard;
    int64_t timeout_s = shard_config(shard)->repl_timeout_s;
    const bool is_late =
        !shard_has_stalled(shard) && shard_monotonic_us(shard) - r->hungry_us > timeout_s * 1000000;
    const bool is_cut_at_once = r->state == REPLICA_GREETS && r->greeting == ASK_PING &&
                                (r->lost == LOST_AT_END || r->lost == ECONNRESET);
    if (is_late && r->conn && !r->closes) r->tls_failure = io_tls_explain(r->conn);
    if (r->tls_failure)
        fail(r, "the TLS handshake or connection failed: %s", r->tls_failure);
    else if (is_cut_at_once && !shard_config(r->shard)->tls_replication)
        fail(r, "the primary closed the connection without a reply; if that is its TLS port, set "
                "tls-replication yes");
    else if (r->lost == LOST_AT_END)
        fail(r, "the primary closed the connection");
    else if (r->lost)
        fail(r, "%s",
             r->lost == ENOKEY ? "TLS requires tls-ca-cert-file or tls-ca-cert-dir" : strerror(r->lost));
    else if (is_late)
        fail(r, "the primary sent nothing for %" PRId64 " s (repl-timeout)", timeout_s);
}

/* After a diskless snapshot a master holds its commands back until an ACK comes, and ignores one that comes
 * before its child process has exited. So ACKs are repeated quickly, and then ever less often, until the
 * first command arrives. */
static int64_t next_ack_us(const struct replica *r)
{
    int64_t interval_us =
        r->stream_awaited_us ? NUDGE_US + (r->spoken_us - r->stream_awaited_us) / 4 : WORD_US;
    return r->spoken_us + (interval_us < WORD_US ? interval_us : WORD_US);
}

/* Reports progress of the WAL without delay. Unlike a client's WAITAOF, it leaves syncs to `appendfsync`. */
static void follow_wal(struct replica *r)
{
    if (!shard_config(r->shard)->appendonly || replica_role(r->shard) & REPLICA_DOWN) {
        memset(&r->wal, 0, sizeof r->wal);
        return;
    }
    while (r->wal.synced_below <= r->place.offset) {
        if (r->wal.awaited_below == r->wal.synced_below) {
            r->wal.awaited_below = r->place.offset + 1;
            r->wal.epoch = persist_last_epoch(r->shard);
        }
        persist_wake_after_sync(r->shard);
        if (!persist_is_durable(r->shard, r->wal.epoch)) return;
        r->wal.synced_below = r->wal.awaited_below;
        r->owes_word = true;
    }
}

/* How far it has come; while a snapshot is loaded only that it lives. */
static void give_word(struct replica *r)
{
    if (r->state < REPLICA_COPIES || !can_send(r)) return;
    if (!r->owes_word && shard_monotonic_us(r->shard) < next_ack_us(r)) return;
    r->owes_word = false;
    if (r->copy && replica_role(r->shard) & REPLICA_DOWN) {
        REPLY_RAW_LITERAL(&r->out, "\n");
        send_out(r);
    } else if (r->wal.synced_below) {
        send_words(r, "REPLCONF ACK %" PRId64 " FACK %" PRId64, r->place.offset, r->wal.synced_below - 1);
    } else {
        send_words(r, "REPLCONF ACK %" PRId64, r->place.offset);
    }
}

static void control_flow(struct replica *r, bool hungers)
{
    size_t kept = replica_input(r).len;
    bool pauses = kept > INPUT_MAX && !(hungers && r->state >= REPLICA_COPIES);
    if (!kept && r->in.capacity > 4 * INPUT_MAX) drop_input(r);
    if (!r->conn || r->closes || pauses == r->is_paused) return;
    r->is_paused = pauses;
    (pauses ? io_recv_pause : io_recv_resume)(r->conn);
}

static bool has_ended(const struct replica *r)
{
    bool is_wanted = shard_config(r->shard)->master_host[0] && !atomic_load(&shard_node(r->shard)->stop);
    return !is_wanted && !r->conn && !r->copy && !(r->session && r->session->flags & SESSION_READY);
}

void replica_step(struct shard *shard)
{
    struct replica *r = replica_state(shard)->link;
    if (!r) return;
    int64_t now_us = shard_monotonic_us(shard);
    if (atomic_load(&shard_node(shard)->stop) && (is_linked(r) || r->copy)) end_link(r, REPLICA_RESTS);
    enum replica_pace pace = work(r);
    if (pace != REPLICA_HUNGERS)
        r->hungry_us = now_us;
    else if (is_linked(r))
        judge_silence(r);
    follow_wal(r);
    give_word(r);
    control_flow(r, pace == REPLICA_HUNGERS);
    if (pace == REPLICA_GOES_ON || (pace == REPLICA_HUNGERS && !is_linked(r)))
        r->due_us = now_us;
    else if (pace == REPLICA_POLLS)
        r->due_us = now_us + POLL_US;
    else if (r->state == REPLICA_RESTS && r->dial_us > now_us)
        r->due_us = r->dial_us;
    else
        r->due_us = now_us + WORD_US / 10;
    if (r->stream_awaited_us && can_send(r) && next_ack_us(r) < r->due_us) r->due_us = next_ack_us(r);
    if (has_ended(r)) replica_free(shard);
}

int64_t replica_due_us(const struct shard *shard)
{
    const struct replica *r = replica_state(shard)->link;
    return r ? r->due_us : INT64_MAX;
}

struct session *replica_session(struct shard *shard)
{
    const struct replica *r = replica_state(shard)->link;
    return r && !(replica_role(shard) & REPLICA_DOWN) && r->state == REPLICA_PLAYS ? r->session : NULL;
}

static void describe(const struct shard *shard, struct replica_report *out)
{
    const struct replica *r = replica_state(shard)->link;
    *out = (struct replica_report){.offset = r->place.offset,
                                   .read_offset = r->place.offset,
                                   .heard_us = r->heard_us,
                                   .down_us = r->down_us,
                                   .bytes_in = r->bytes_in,
                                   .copies = r->copies,
                                   .resumes = r->resumes,
                                   .left_out = r->left_out,
                                   .role = replica_role(shard),
                                   .is_copying = r->state == REPLICA_AWAITS_COPY ||
                                                 (r->copy && replica_role(shard) & REPLICA_DOWN),
                                   .has_halted = r->state == REPLICA_HALTED};
    strcpy(out->id, r->place.id);
    strcpy(out->why, r->why);
    if (r->copy)
        replica_copy_report(r->copy, out);
    else if (r->state == REPLICA_PLAYS)
        out->read_offset += (int64_t)(r->player.offset - r->player.played_offset + replica_input(r).len);
}

void replica_report(const struct shard *shard, void *report)
{
    struct replica_report whole;
    if (!replica_state(shard)->link) return;
    describe(shard, &whole);
    memcpy(report, &whole, sizeof whole);
}

void replica_free(struct shard *shard)
{
    struct replica *r = replica_state(shard)->link;
    if (!r) return;
    CHECK(!r->conn && !r->copy);
    drop_input(r);
    reply_free(&r->out);
    player_free(&r->player);
    if (r->session) session_destroy(r->session);
    free(r);
    replica_state(shard)->link = NULL;
}
