/* Connections to the targets of MIGRATE. Each serves one migration at a time, and is then kept for the next
 * one with the same target, credentials and database.
 *
 * Keys are sent only after AUTH and SELECT have succeeded. Otherwise they could end up in database 0. */
#include "shard/migrate/internal.h"

#include <errno.h>
#include <stdlib.h>

#include "shard/internal.h"

#define LINKS_MAX   128                /* on a shard */
#define KEPT_US     INT64_C(10000000)  /* how long an idle link stays open, as in Redis */
#define PIECE_BYTES ((size_t)64 << 10) /* the timeout restarts with each piece that was sent */
#define LINE_BYTES  512                /* of a reply; the rest is dropped */

enum link_state { LINK_CONNECTING, LINK_HANDSHAKE, LINK_RESTORING, LINK_IDLE, LINK_CLOSING };

struct migrate_link {
    struct migrate_link *next;
    struct io_conn *conn;
    struct migration *migration; /* NULL when idle or closing */
    enum link_state state;
    char host[CONFIG_HOST_MAX];
    uint16_t port;
    struct reply handshake, restores;
    uint32_t handshake_count;
    int64_t timeout_us, deadline_us;
    /* Progress with the commands of the current state: */
    size_t sent;
    bool is_sending;
    uint32_t answered;
    size_t line_len;
    char line[LINE_BYTES];
};

static const char cannot_connect[] = "IOERR error or timeout connecting to the client"; /* Redis's text */
static const char cannot_write[] = "IOERR error or timeout writing to target instance";

static void set_error(struct migration *migration, const char *error)
{
    if (!reply_len(&migration->error)) reply_error(&migration->error, error);
}

/* ---- ending ---- */

static void detach(struct shard *shard, struct migrate_link *link)
{
    struct migration *migration = link->migration;
    if (!migration) return;
    link->migration = NULL;
    migration->link = NULL;
    if (migration->session && migration->session->block == SESSION_WAITS_MIGRATE)
        shard_wake(shard, migration->session);
}

void migrate_link_close(struct shard *shard, struct migrate_link *link)
{
    detach(shard, link);
    link->state = LINK_CLOSING;
    link->deadline_us = INT64_MAX;
    io_close(link->conn);
}

static void fail(struct shard *shard, struct migrate_link *link)
{
    const char *error = link->state == LINK_CONNECTING ? cannot_connect
                        : link->is_sending             ? cannot_write
                                                       : "IOERR error or timeout reading to target instance";
    const char *tls_failure = io_tls_explain(link->conn);
    if (link->migration && tls_failure && !reply_len(&link->migration->error))
        reply_errorf(&link->migration->error, "%s: TLS failed: %s", error, tls_failure);
    if (link->migration) set_error(link->migration, error);
    migrate_link_close(shard, link);
}

static void destroy(struct migrate_shard *own, struct migrate_link **place)
{
    struct migrate_link *link = *place;
    *place = link->next;
    own->link_count--;
    reply_free(&link->handshake);
    reply_free(&link->restores);
    free(link);
}

/* ---- the exchange ---- */

static uint32_t replies_expected(const struct migrate_link *link)
{
    return link->state == LINK_HANDSHAKE ? link->handshake_count : link->migration->key_count;
}

static void enter(struct migrate_link *link, enum link_state state)
{
    link->state = state;
    link->sent = link->line_len = link->answered = 0;
}

/* After any progress: sends the next piece, or goes to the next state. */
static void advance(struct shard *shard, struct migrate_link *link)
{
    const int64_t now_us = io_monotonic_us(shard->io);
    link->deadline_us = now_us + link->timeout_us;
    if (link->is_sending) return;
    if (link->state == LINK_HANDSHAKE && link->answered == link->handshake_count) enter(link, LINK_RESTORING);
    const struct reply *commands = link->state == LINK_HANDSHAKE ? &link->handshake : &link->restores;
    const size_t left = reply_len(commands) - link->sent;
    if (left) {
        const struct io_slice piece = {commands->begin + link->sent, left < PIECE_BYTES ? left : PIECE_BYTES};
        link->sent += piece.len;
        link->is_sending = true;
        io_send(link->conn, &piece, 1);
    } else if (link->answered == replies_expected(link)) {
        detach(shard, link);
        reply_free(&link->restores);
        link->state = LINK_IDLE;
        link->deadline_us = now_us + KEPT_US;
    }
}

/* False: the link cannot go on. */
static bool take_line(struct migrate_link *link)
{
    struct migration *migration = link->migration;
    const struct slice line = {link->line, link->line_len};
    link->line_len = 0;
    if (slice_equal(line, SLICE("+OK"))) {
        if (link->state == LINK_RESTORING) migration->keys[link->answered].is_accepted = true;
        link->answered++;
        return true;
    }
    if (!line.len || *line.ptr != '-') return false;
    if (!reply_len(&migration->error))
        reply_errorf(&migration->error, "ERR Target instance replied with error: %.*s", (int)line.len - 1,
                     line.ptr + 1);
    link->answered++;
    return link->state == LINK_RESTORING;
}

static bool receive(struct migrate_link *link, const uint8_t *data, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        if (link->answered == replies_expected(link) ||
            (!link->line_len && data[i] != '+' && data[i] != '-') || (data[i] == '\n' && !take_line(link))) {
            set_error(link->migration, "IOERR The target instance does not answer like a Redis server");
            return false;
        }
        if (data[i] != '\r' && data[i] != '\n' && link->line_len < LINE_BYTES)
            link->line[link->line_len++] = (char)data[i];
    }
    return true;
}

/* False: the link has failed. */
static bool take_completion(struct migrate_link *link, const struct io_completion *completion)
{
    /* Redis notices a refused connection only when it writes, and go-redis's tests expect that text. */
    if (completion->op == IO_CONNECT && completion->result == -ECONNREFUSED && link->migration)
        set_error(link->migration, cannot_write);
    if (completion->result < 0 || link->state == LINK_IDLE) return false;
    if (completion->op == IO_CONNECT) enter(link, LINK_HANDSHAKE);
    if (completion->op == IO_SENT) link->is_sending = false;
    return completion->op != IO_RECV ||
           (completion->result > 0 && receive(link, completion->data, (size_t)completion->result));
}

bool migrate_links_complete(struct shard *shard, const struct io_completion *completion)
{
    struct migrate_shard *own = migrate_state(shard);
    struct migrate_link **place = &own->links;
    while (*place && *place != completion->user) place = &(*place)->next;
    struct migrate_link *link = *place;
    if (!link) return false;
    if (completion->op == IO_CLOSED)
        destroy(own, place);
    else if (link->state == LINK_CLOSING)
        return true;
    else if (take_completion(link, completion))
        advance(shard, link);
    else
        fail(shard, link);
    return true;
}

/* ---- starting ---- */

static struct slice contents(const struct reply *reply)
{
    return (struct slice){reply->begin, reply_len(reply)};
}

static struct migrate_link *find_idle(const struct migrate_shard *own, const struct migrate_request *request)
{
    for (struct migrate_link *link = own->links; link; link = link->next)
        if (link->state == LINK_IDLE && link->port == request->port &&
            slice_equal((struct slice){link->host, strlen(link->host)}, request->host) &&
            slice_equal(contents(&link->handshake), contents(&request->handshake)))
            return link;
    return NULL;
}

/* Closes an idle link if the shard has all that it may have. False: none is idle. */
static bool make_room(struct shard *shard)
{
    struct migrate_link *oldest_idle = NULL;
    uint32_t open = 0;
    for (struct migrate_link *link = migrate_state(shard)->links; link; link = link->next) {
        open += link->state != LINK_CLOSING;
        if (link->state == LINK_IDLE) oldest_idle = link;
    }
    if (open >= LINKS_MAX && oldest_idle) migrate_link_close(shard, oldest_idle);
    return open < LINKS_MAX || oldest_idle;
}

/* io_connect() would take a host with a slash for a Unix socket. */
static bool is_address(const struct migrate_request *request)
{
    const struct slice host = request->host;
    return request->port > 0 && request->port <= UINT16_MAX && host.len && host.len < CONFIG_HOST_MAX &&
           !memchr(host.ptr, '/', host.len) && !memchr(host.ptr, '\0', host.len);
}

/* As in Redis, tls-cluster decides whether it is encrypted. */
static struct io_conn *connect_to(struct shard *shard, struct migrate_link *link, struct migration *migration)
{
    struct tls_slot *tls = shard->config.tls_cluster ? &shard->node->tls[NODE_TLS_OUTGOING] : NULL;
    int error = 0;
    struct io_conn *conn = tls_slot_connect(tls, shard->io, link->host, link->port, link, &error);
    if (!conn && error == -ENOKEY)
        set_error(migration, "IOERR tls-cluster requires tls-ca-cert-file or tls-ca-cert-dir");
    return conn;
}

static struct migrate_link *open_link(struct shard *shard, struct migration *migration,
                                      struct migrate_request *request)
{
    struct migrate_shard *own = migrate_state(shard);
    if (!make_room(shard)) {
        set_error(migration, "ERR Too many MIGRATE commands are in progress");
        return NULL;
    }
    struct migrate_link *link = is_address(request) ? calloc(1, sizeof *link) : NULL;
    if (link) {
        memcpy(link->host, request->host.ptr, request->host.len);
        link->port = (uint16_t)request->port;
        link->conn = connect_to(shard, link, migration);
    }
    if (!link || !link->conn) {
        free(link);
        set_error(migration, cannot_connect);
        return NULL;
    }
    link->handshake = request->handshake;
    link->handshake_count = request->handshake_count;
    reply_init(&request->handshake, 2);
    link->next = own->links;
    own->links = link;
    own->link_count++;
    return link;
}

void migrate_link_start(struct shard *shard, struct migration *migration, struct migrate_request *request)
{
    struct migrate_link *link = find_idle(migrate_state(shard), request);
    if (!link) link = open_link(shard, migration, request);
    if (!link) return;
    link->migration = migration;
    migration->link = link;
    link->restores = request->restores;
    reply_init(&request->restores, 2);
    link->timeout_us = request->timeout_ms * 1000;
    link->deadline_us = io_monotonic_us(shard->io) + link->timeout_us;
    if (link->state != LINK_IDLE) return;
    enter(link, LINK_HANDSHAKE); /* again, since the password may have changed */
    advance(shard, link);
}

/* ---- time ---- */

static int64_t due_us(const struct shard *shard, const struct migrate_link *link)
{
    return shard->stopping && link->state == LINK_IDLE ? SERVICE_AT_ONCE : link->deadline_us;
}

void migrate_links_expire(struct shard *shard)
{
    for (struct migrate_link *link = migrate_state(shard)->links; link; link = link->next)
        if (due_us(shard, link) <= shard_iteration_start_us(shard)) fail(shard, link);
}

int64_t migrate_links_due_us(const struct shard *shard)
{
    int64_t first_us = INT64_MAX;
    for (const struct migrate_link *link = migrate_state(shard)->links; link; link = link->next)
        if (due_us(shard, link) < first_us) first_us = due_us(shard, link);
    return first_us;
}

void migrate_links_free(struct shard *shard)
{
    struct migrate_shard *own = migrate_state(shard);
    while (own->links) destroy(own, &own->links);
}

uint32_t migrate_count_links(const struct shard *shard)
{
    return migrate_state(shard)->link_count;
}
