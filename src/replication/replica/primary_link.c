/* See primary_link.h. */
#include "replication/replica/primary_link.h"

#include "config/config_encoding.h"
#include "config/config_text.h"
#include "shard/control.h"
#include "shard/execute.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define INPUT_MAX   (1U << 20)
#define ANSWER_MAX  1024    /* bytes */
#define ACK_US      1000000 /* the primary hears of this node so often */
#define NUDGE_US    2000    /* ... and at most so often while it has not begun its stream */
#define LOST_AT_END (-1)    /* in place of an errno: the primary has closed the connection */

enum greeting {
    ASK_PING,
    ASK_AUTH,
    ASK_AUTH_TRIMMED,
    ASK_PORT,
    ASK_ADDRESS,
    ASK_LOADER,
    ASK_CAPA,
    ASK_VERSION,
    ASK_PSYNC,
    ASK_SYNC,
    AWAIT_SNAPSHOT,
};

/* ---- the connection ---- */

static void close_conn(struct primary_link *link)
{
    if (link->conn && !link->closes) io_close(link->conn);
    link->closes = link->conn != NULL;
}

static void resize_input(struct primary_link *link, char *bytes, size_t capacity)
{
    memory_add_buffers(link->shard, (int64_t)(capacity - link->in.capacity));
    link->in.bytes = bytes;
    link->in.capacity = capacity;
}

static void drop_input(struct primary_link *link)
{
    free(link->in.bytes);
    resize_input(link, NULL, 0);
    link->in.at = link->in.end = 0;
}

/* False: no memory. */
static bool add_input(struct primary_link *link, const void *bytes, size_t len)
{
    size_t kept = link->in.end - link->in.at;
    if (link->in.at && (link->in.at >= kept || link->in.capacity - link->in.end < len)) {
        memmove(link->in.bytes, link->in.bytes + link->in.at, kept);
        link->in.at = 0;
        link->in.end = kept;
    }
    if (link->in.capacity - link->in.end < len) {
        size_t capacity = (kept + len) * 3 / 2;
        char *grown = realloc(link->in.bytes, capacity);
        if (!grown) return false;
        resize_input(link, grown, capacity);
    }
    memcpy(link->in.bytes + link->in.end, bytes, len);
    link->in.end += len;
    return true;
}

static bool can_send(const struct primary_link *link)
{
    return link->conn && !link->closes && reply_len(&link->out) == 0;
}

static void lose(struct primary_link *link, int error)
{
    if (!link->lost) link->lost = error;
    if (link->conn && !link->closes) link->tls_failure = io_tls_explain(link->conn);
    close_conn(link);
}

static void send_out(struct primary_link *link)
{
    struct io_slice slice = {link->out.begin, reply_len(&link->out)};
    link->spoken_us = shard_monotonic_us(link->shard);
    if (link->out.failed)
        lose(link, ENOMEM);
    else
        io_send(link->conn, &slice, 1);
}

/* Words with one blank between them. */
static __attribute__((format(printf, 2, 3))) void send_words(struct primary_link *link, const char *format,
                                                             ...)
{
    char text[CONFIG_HOST_MAX + 64];
    uint64_t count = 0;
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    size_t mark = reply_defer(&link->out, 1);
    for (const char *at = text; *at; count++) {
        size_t len = strcspn(at, " ");
        reply_bulk(&link->out, at, len);
        at += len + (at[len] == ' ');
    }
    reply_close_array(&link->out, mark, count);
    send_out(link);
}

/* Part of the text may be the primary's. */
static __attribute__((format(printf, 2, 3))) enum primary_news fail(struct primary_link *link,
                                                                    const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(link->error, sizeof link->error, format, args);
    va_end(args);
    for (char *c = link->error; *c; c++)
        if (*c < ' ' || *c > '~') *c = '?';
    return PRIMARY_FAILED;
}

void primary_link_init(struct primary_link *link, struct shard *shard)
{
    *link = (struct primary_link){.shard = shard};
    reply_init(&link->out, 2);
}

void primary_link_dial(struct primary_link *link, const struct primary_target *target)
{
    struct shard *shard = link->shard;
    struct tls_slot *tls = target->has_tls ? &shard_node(shard)->tls[NODE_TLS_OUTGOING] : NULL;
    int error = 0;
    DCHECK(!link->conn && !primary_link_input(link).len);
    /* The files may have been renewed. A load asks for TLS without the directive that loads them. */
    if (tls && (link->tls_failure || target->loader)) secure_reload_outgoing(shard);
    link->tls_failure = NULL;
    link->conn = tls_slot_connect(tls, shard_io(shard), target->host, target->port, link, &error);
    link->is_connected = link->is_paused = link->has_asked = false;
    link->lost = -error;
    link->greeting = ASK_PING;
    link->hungry_us = shard_monotonic_us(shard);
    reply_clear(&link->out);
}

void primary_link_close(struct primary_link *link)
{
    close_conn(link);
    drop_input(link);
    link->stream_awaited_us = 0;
}

void primary_link_free(struct primary_link *link)
{
    CHECK(!link->conn);
    drop_input(link);
    reply_free(&link->out);
}

bool primary_link_complete(struct primary_link *link, const struct io_completion *completion)
{
    if (completion->user != link) return false;
    if (completion->op == IO_CLOSED) {
        link->conn = NULL;
        link->closes = false;
    } else if (completion->op == IO_SENT) {
        reply_clear(&link->out); /* if it has failed, what the primary has sent is still to be had */
    } else if (link->closes) {
        return true;
    } else if (completion->result < 0) {
        lose(link, (int)-completion->result);
    } else if (completion->op == IO_CONNECT) {
        link->is_connected = true;
    } else if (completion->result == 0) {
        lose(link, LOST_AT_END);
    } else {
        link->bytes_in += (uint64_t)completion->result;
        link->heard_us = link->hungry_us = shard_monotonic_us(link->shard);
        if (!add_input(link, completion->data, (size_t)completion->result)) lose(link, ENOMEM);
    }
    return true;
}

/* ---- the handshake ---- */

/* A variable's line end may be part of the primary's password too, so it is left out only after a refusal. */
static bool has_line_ends(const struct primary_target *target)
{
    return config_trim_secret(target->user).len != target->user.len ||
           config_trim_secret(target->password).len != target->password.len;
}

static void write_credential(struct primary_link *link, struct slice given)
{
    reply_bulk_slice(&link->out, link->greeting == ASK_AUTH_TRIMMED ? config_trim_secret(given) : given);
}

static void send_password(struct primary_link *link, const struct primary_target *target)
{
    reply_array(&link->out, target->user.len ? 3 : 2);
    reply_bulk_text(&link->out, "AUTH");
    if (target->user.len) write_credential(link, target->user);
    write_credential(link, target->password);
    send_out(link);
}

static void ask(struct primary_link *link, const struct primary_target *target,
                const struct replica_place *place)
{
    if (link->greeting == ASK_AUTH && !target->password.len) link->greeting = ASK_PORT;
    if (link->greeting == ASK_PORT && !target->own_port) link->greeting++;
    if (link->greeting == ASK_ADDRESS && !target->own_host.len) link->greeting++;
    if (link->greeting == ASK_LOADER && !target->loader) link->greeting++;
    link->has_asked = true;
    switch ((enum greeting)link->greeting) {
    case ASK_PING: send_words(link, "PING"); break;
    case ASK_AUTH:
    case ASK_AUTH_TRIMMED: send_password(link, target); break;
    case ASK_PORT: send_words(link, "REPLCONF listening-port %" PRId64, target->own_port); break;
    case ASK_ADDRESS:
        send_words(link, "REPLCONF ip-address %.*s",
                   (int)(target->own_host.len < 255 ? target->own_host.len : 255), target->own_host.ptr);
        break;
    /* As a capability, which other servers ignore without counting an error. */
    case ASK_LOADER: send_words(link, "REPLCONF capa " PRIMARY_LOADER "%" PRIu64, target->loader); break;
    case ASK_CAPA: send_words(link, "REPLCONF capa eof capa psync2 capa weft"); break;
    /* Valkey writes the TTLs of fields only for replicas that can read its own snapshots. */
    case ASK_VERSION: send_words(link, "REPLCONF version 9.0.0"); break;
    case ASK_PSYNC:
        if (place->id[0])
            send_words(link, "PSYNC %s %" PRId64, place->id, place->offset + 1);
        else
            send_words(link, "PSYNC ? -1");
        break;
    case ASK_SYNC: send_words(link, "SYNC"); break;
    case AWAIT_SNAPSHOT: break;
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

static enum primary_news hear_psync(struct primary_link *link, const struct primary_target *target,
                                    struct replica_place *place, const char *line)
{
    const char *full = behind(line, "+FULLRESYNC ");
    const char *rest = behind(line, "+CONTINUE");
    if (full) full = read_id(full, link->offered.id);
    if (full && full[0] == ' ' && read_bytes(full + 1, &link->offered.offset)) {
        link->greeting = AWAIT_SNAPSHOT;
        return PRIMARY_OFFERS;
    }
    if (rest && place->id[0] && (!rest[0] || read_id(rest + 1, place->id))) return PRIMARY_CONTINUES;
    if (!target->takes_backup || !behind(line, "-ERR " PRIMARY_ONLY_A_PART))
        return fail(link, "the primary answered PSYNC with %s", line);
    link->offered = (struct replica_place){0};
    link->greeting = ASK_SYNC;
    return PRIMARY_GOES_ON;
}

/* A primary that does not know a REPLCONF does without it. */
static enum primary_news hear_greeting(struct primary_link *link, const struct primary_target *target,
                                       const char *line)
{
    const bool is_known = line[0] == '+' || behind(line, "-NOAUTH") || behind(line, "-NOPERM");
    const bool is_login = link->greeting == ASK_AUTH || link->greeting == ASK_AUTH_TRIMMED;
    if (link->greeting == ASK_PING && !is_known) return fail(link, "the primary answered PING with %s", line);
    if (link->greeting == ASK_AUTH && line[0] != '+' && has_line_ends(target))
        link->greeting = ASK_AUTH_TRIMMED;
    else if (is_login && line[0] != '+') /* the rest of the line may repeat the password */
        return fail(link, "the primary rejected %s%s",
                    target->loader ? "the user and password" : "masteruser and masterauth",
                    behind(line, "-WRONGPASS") ? ": WRONGPASS" : "");
    else
        link->greeting = is_login ? ASK_PORT : link->greeting + 1;
    return PRIMARY_GOES_ON;
}

static enum primary_news hear_of_snapshot(struct primary_link *link, const char *line)
{
    const char *mark = behind(line, "$EOF:");
    int64_t length = 0;
    if (mark ? strlen(mark) != NODE_ID_LEN : line[0] != '$' || !read_bytes(line + 1, &length))
        return fail(link, "expected a snapshot, but the primary sent %s", line);
    link->snapshot.length = (uint64_t)length;
    link->snapshot.has_mark = mark != NULL;
    if (mark) memcpy(link->snapshot.mark, mark, NODE_ID_LEN);
    return PRIMARY_SENDS_SNAPSHOT;
}

enum primary_news primary_link_greet(struct primary_link *link, const struct primary_target *target,
                                     struct replica_place *place)
{
    const struct slice in = primary_link_input(link);
    char line[ANSWER_MAX];
    if (!link->is_connected) return PRIMARY_NEEDS_INPUT;
    if (!link->has_asked && can_send(link)) ask(link, target, place);
    const char *end = memchr(in.ptr, '\n', in.len < sizeof line ? in.len : sizeof line);
    if (!end && in.len < sizeof line) return PRIMARY_NEEDS_INPUT;
    if (!end) return fail(link, "the primary's reply is not in the Redis protocol");
    if (!link->closes && link->conn && !can_send(link)) return PRIMARY_NEEDS_INPUT; /* IO_SENT is to come */
    size_t len = (size_t)(end - in.ptr);
    primary_link_consume(link, len + 1);
    len -= len && end[-1] == '\r';
    memcpy(line, in.ptr, len);
    line[len] = 0;
    if (!len) return PRIMARY_GOES_ON; /* it only says that the primary lives */
    link->has_asked = false;
    if (link->greeting < ASK_PSYNC) return hear_greeting(link, target, line);
    return link->greeting == ASK_PSYNC ? hear_psync(link, target, place, line) : hear_of_snapshot(link, line);
}

/* ---- once in each iteration ---- */

bool primary_link_has_failed(struct primary_link *link, const struct primary_target *target)
{
    const struct shard *shard = link->shard;
    int64_t timeout_s = shard_config(shard)->repl_timeout_s;
    const bool is_late =
        !shard_has_stalled(shard) && shard_monotonic_us(shard) - link->hungry_us > timeout_s * 1000000;
    const bool is_cut_at_once = link->is_connected && link->greeting == ASK_PING &&
                                (link->lost == LOST_AT_END || link->lost == ECONNRESET);
    if (is_late && link->conn && !link->closes) link->tls_failure = io_tls_explain(link->conn);
    if (link->tls_failure)
        fail(link, "the TLS handshake or connection failed: %s", link->tls_failure);
    else if (is_cut_at_once && !target->has_tls)
        fail(link, "the primary closed the connection without a reply; if that is its TLS port, %s",
             target->loader ? "add the option TLS" : "set tls-replication yes");
    else if (link->lost == LOST_AT_END)
        fail(link, "the primary closed the connection");
    else if (link->lost)
        fail(link, "%s",
             link->lost == ENOKEY ? "TLS requires tls-ca-cert-file or tls-ca-cert-dir, and valid files"
                                  : strerror(link->lost));
    else if (is_late)
        fail(link, "the primary sent nothing for %" PRId64 " s (repl-timeout)", timeout_s);
    else
        return false;
    return true;
}

/* After a diskless snapshot a primary holds its commands back until an ACK comes, and ignores one that comes
 * before its child process has exited. So ACKs are repeated quickly, and then ever less often, until the
 * first command arrives. */
static int64_t next_ack_us(const struct primary_link *link)
{
    int64_t interval_us =
        link->stream_awaited_us ? NUDGE_US + (link->spoken_us - link->stream_awaited_us) / 4 : ACK_US;
    return link->spoken_us + (interval_us < ACK_US ? interval_us : ACK_US);
}

void primary_link_acknowledge(struct primary_link *link, int64_t applied, int64_t durable)
{
    if (!can_send(link) || (!link->owes_ack && shard_monotonic_us(link->shard) < next_ack_us(link))) return;
    link->owes_ack = false;
    if (applied < 0) {
        REPLY_RAW_LITERAL(&link->out, "\n");
        send_out(link);
    } else if (durable >= 0) {
        send_words(link, "REPLCONF ACK %" PRId64 " FACK %" PRId64, applied, durable);
    } else {
        send_words(link, "REPLCONF ACK %" PRId64, applied);
    }
}

void primary_link_control_flow(struct primary_link *link, bool needs_input)
{
    const size_t kept = primary_link_input(link).len;
    const bool pauses = kept > INPUT_MAX && !(needs_input && !link->has_asked);
    if (!needs_input) link->hungry_us = shard_monotonic_us(link->shard);
    if (!kept && link->in.capacity > (size_t)4 * INPUT_MAX) drop_input(link);
    if (!link->conn || link->closes || pauses == link->is_paused) return;
    link->is_paused = pauses;
    (pauses ? io_recv_pause : io_recv_resume)(link->conn);
}

int64_t primary_link_due_us(const struct primary_link *link)
{
    const int64_t due_us = shard_monotonic_us(link->shard) + ACK_US / 10;
    return link->stream_awaited_us && can_send(link) && next_ack_us(link) < due_us ? next_ack_us(link)
                                                                                   : due_us;
}
