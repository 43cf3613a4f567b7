/* See server.h.
 *
 * A connection has a slot from its accept to its last completion, and the slot's address is its `user`. There
 * are twice as many as may be in use: those that were closed for room take a turn to go. */
#include "http/server.h"
#include "base/check.h"
#include "http/reader.h"
#include "http/text.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#define SLOTS           (2 * HTTP_SERVER_CONNS_MAX)
#define BACKLOG         511
#define LINGER_US       2000000
#define QUIET_LOOK_US   1000
#define ANSWER_HEAD_MAX 2048

/* Up to LEAVES it is in use, and may be closed. */
enum state { FREE, RESTS, READS, ANSWERS, LINGERS, LEAVES, DETACHES, CLOSES };

/* Malloc'ed, and counted against HTTP_SERVER_BYTES_MAX. */
struct bytes {
    char *ptr;
    size_t len, room;
};

struct http_call {
    struct http_server *server;
    struct io_conn *conn;
    enum state state;
    enum state then; /* after ANSWERS: RESTS, LINGERS, LEAVES or CLOSES */
    int64_t since_us;
    bool has_ended; /* the peer sends no more */
    bool is_paused, is_relayed;
    enum { INTERIM_NONE, INTERIM_WANTED, INTERIM_SENDING } interim; /* "100 Continue" */
    struct bytes early; /* what has come behind the request that is being answered */
    struct bytes body, answer;
    /* the request */
    struct http_reader reader;
    enum { IN_PATH, IN_NAME, IN_VALUE } part;
    bool is_complete;
    int refusal;     /* its status, if the parser stops */
    char *head;      /* path NUL name NUL value NUL …; HTTP_SERVER_HEAD_MAX bytes while it READS */
    size_t head_len; /* without the last NUL */
    size_t fields_at;
};

struct http_server {
    struct io *io;
    struct http_handler handler;
    struct tls_slot *tls; /* NULL: plain */
    struct http_server_stats stats;
    struct http_call calls[SLOTS];
};

/* ---- room ---- */

static bool is_in_use(const struct http_call *c)
{
    return c->state != FREE && c->state <= LEAVES;
}

static void enter(struct http_call *c, enum state state)
{
    c->server->stats.connections -= is_in_use(c);
    c->state = state;
    c->since_us = io_monotonic_us(c->server->io);
    c->server->stats.connections += is_in_use(c);
}

static void uncount(struct http_call *c, struct bytes *bytes)
{
    c->server->stats.bytes -= bytes->room;
    bytes->room = 0;
}

static void drop(struct http_call *c, struct bytes *bytes)
{
    uncount(c, bytes);
    free(bytes->ptr);
    *bytes = (struct bytes){0};
}

/* An answer is io's until the connection has gone, in the next turn. */
static void hang_up(struct http_call *c)
{
    CHECK(is_in_use(c));
    enter(c, CLOSES);
    drop(c, &c->early);
    drop(c, &c->body);
    uncount(c, &c->answer);
    io_close(c->conn);
}

static void cut_off(struct http_call *c)
{
    c->server->stats.cut_off += c->state != RESTS && c->state != LINGERS;
    hang_up(c);
}

/* Closes the oldest, of those that hold bytes if these are needed. False: there is none but `asker`. */
static bool make_room(struct http_server *server, const struct http_call *asker, bool for_bytes)
{
    struct http_call *oldest = NULL;
    for (struct http_call *c = server->calls; c < server->calls + SLOTS; c++) {
        bool helps = is_in_use(c) && (!for_bytes || c->early.room || c->body.room || c->answer.room);
        if (helps && c != asker && (!oldest || c->since_us < oldest->since_us)) oldest = c;
    }
    if (oldest) cut_off(oldest);
    return oldest != NULL;
}

/* For `more` bytes behind those that it has. */
static bool reserve(struct http_call *c, struct bytes *bytes, size_t more)
{
    struct http_server *server = c->server;
    size_t room = bytes->len + more;
    if (room <= bytes->room) return true;
    while (server->stats.bytes + room - bytes->room > HTTP_SERVER_BYTES_MAX)
        if (!make_room(server, c, true)) return false;
    char *ptr = realloc(bytes->ptr, room);
    if (!ptr) return false;
    server->stats.bytes += room - bytes->room;
    bytes->ptr = ptr;
    bytes->room = room;
    return true;
}

static bool append(struct http_call *c, struct bytes *bytes, const char *from, size_t len)
{
    if (!reserve(c, bytes, len)) return false;
    if (len) memcpy(bytes->ptr + bytes->len, from, len);
    bytes->len += len;
    return true;
}

/* ---- answers ---- */

static const char *status_text(int status)
{
    switch (status) {
    case 200: return "OK";
    case 304: return "Not Modified";
    case 400: return "Bad Request";
    case 403: return "Forbidden";
    case 404: return "Not Found";
    case 405: return "Method Not Allowed";
    case 411: return "Length Required";
    case 413: return "Content Too Large";
    case 415: return "Unsupported Media Type";
    case 431: return "Request Header Fields Too Large";
    case 503: return "Service Unavailable";
    default: return "";
    }
}

static void send_answer(struct http_call *c)
{
    io_send(c->conn, &(struct io_slice){c->answer.ptr, c->answer.len}, 1);
}

/* Asks a client that has sent "Expect: 100-continue" for its body. */
static void send_interim(struct http_call *c)
{
    static const char text[] = "HTTP/1.1 100 Continue\r\n\r\n";
    c->interim = INTERIM_SENDING;
    io_send(c->conn, &(struct io_slice){text, sizeof text - 1}, 1);
}

/* A connection has one send at a time, so the answer to a client that did not wait may be due now. */
static void on_interim_sent(struct http_call *c, int64_t result)
{
    c->interim = INTERIM_NONE;
    if (result < 0) return hang_up(c);
    if (c->state == ANSWERS) send_answer(c);
}

static void answer(struct http_call *c, int status, const char *fields, struct slice body, enum state then)
{
    char bytes[ANSWER_HEAD_MAX];
    struct http_text head = HTTP_TEXT(bytes);
    CHECK(c->state == READS);
    http_print(&head, "HTTP/1.1 %d %s\r\n%sConnection: %s\r\n", status, status_text(status), fields,
               then == RESTS ? "keep-alive" : "close");
    if (then != LEAVES && status != 304) http_print(&head, "Content-Length: %zu\r\n", body.len);
    http_print(&head, "\r\n");
    CHECK(!head.is_cut);
    c->server->stats.requests++;
    c->server->stats.refused += status / 100 == 4;
    if (c->reader.method == HTTP_METHOD_HEAD || status == 304) body.len = 0;
    if (then != LEAVES) drop(c, &c->body);
    if (!reserve(c, &c->answer, head.len + body.len)) return cut_off(c);
    append(c, &c->answer, bytes, head.len);
    append(c, &c->answer, body.ptr, body.len);
    enter(c, ANSWERS);
    c->then = then;
    if (c->interim != INTERIM_SENDING) send_answer(c);
}

void http_respond(struct http_call *c, int status, const char *fields, struct slice body)
{
    answer(c, status, fields, body, !c->is_complete ? LINGERS : c->reader.keeps_alive ? RESTS : CLOSES);
}

void http_say(struct http_call *c, int status, const char *fields, const char *sentence)
{
    char all[512], line[512];
    snprintf(all, sizeof all, "%sContent-Type: text/plain; charset=utf-8\r\nCache-Control: no-store\r\n",
             fields);
    snprintf(line, sizeof line, "%s\n", sentence);
    http_respond(c, status, all, (struct slice){line, strlen(line)});
}

void http_hand_over(struct http_call *c, const char *fields)
{
    c->is_relayed = http_call_field(c, "forwarded") || http_call_field(c, "x-forwarded-for");
    answer(c, 200, fields, SLICE(""), LEAVES);
}

static const char *refusal_text(int status)
{
    switch (status) {
    case 411: return "A request with a body requires Content-Length.";
    case 413: return "The request body is larger than 4 MiB.";
    case 431: return "The request headers are larger than 16 KiB.";
    case 503: return "The server has no memory left for this request.";
    default: return "The request is not valid HTTP/1.1.";
    }
}

/* ---- the parser's calls: anything but 0 stops it ---- */

static int stop_parser(struct http_call *c, int status)
{
    c->refusal = status;
    return -1;
}

static int add_to_head(struct http_call *c, unsigned part, const char *at, size_t len)
{
    if (len + 2 > HTTP_SERVER_HEAD_MAX - c->head_len) return stop_parser(c, 431);
    if (memchr(at, 0, len)) return stop_parser(c, 400);
    c->head_len += part != c->part;
    if (c->part == IN_PATH) c->fields_at = part == IN_PATH ? c->head_len + len : c->head_len;
    c->part = part;
    memcpy(c->head + c->head_len, at, len);
    c->head[c->head_len += len] = 0;
    return 0;
}

static int on_path(void *user, const char *at, size_t len)
{
    return add_to_head(user, IN_PATH, at, len);
}

static int on_name(void *user, const char *at, size_t len)
{
    return add_to_head(user, IN_NAME, at, len);
}

static int on_value(void *user, const char *at, size_t len)
{
    return add_to_head(user, IN_VALUE, at, len);
}

static int on_head(void *user)
{
    struct http_call *c = user;
    int64_t len = http_content_length(c->head + c->fields_at, c->head_len - c->fields_at);
    if (c->reader.major != 1) return stop_parser(c, 400);
    if (http_call_field(c, "transfer-encoding")) return stop_parser(c, 411);
    if (len > (int64_t)HTTP_SERVER_BODY_MAX) return stop_parser(c, 413);
    c->head[strcspn(c->head, "?")] = 0;
    const char *expect = http_call_field(c, "expect");
    if (expect && c->reader.minor > 0 && strncasecmp(expect, "100-continue", strlen("100-continue")) == 0)
        c->interim = INTERIM_WANTED;
    return len <= 0 || reserve(c, &c->body, (size_t)len) ? 0 : stop_parser(c, 503);
}

static int on_body(void *user, const char *at, size_t len)
{
    struct http_call *c = user;
    if (len > c->body.room - c->body.len) return stop_parser(c, 400);
    return append(c, &c->body, at, len) ? 0 : -1;
}

static bool on_end(void *user)
{
    ((struct http_call *)user)->is_complete = true;
    return true;
}

static const struct http_reader_calls calls = {.on_path = on_path,
                                               .on_name = on_name,
                                               .on_value = on_value,
                                               .on_head = on_head,
                                               .on_body = on_body,
                                               .on_end = on_end};

/* ---- requests ---- */

enum http_verb http_call_verb(const struct http_call *c)
{
    if (c->reader.method == HTTP_METHOD_GET || c->reader.method == HTTP_METHOD_HEAD) return HTTP_VERB_GET;
    return c->reader.method == HTTP_METHOD_POST ? HTTP_VERB_POST : HTTP_VERB_OTHER;
}

const char *http_call_path(const struct http_call *c)
{
    return c->head;
}

const char *http_call_field(const struct http_call *c, const char *name)
{
    return http_find_field(c->head + c->fields_at, c->head_len - c->fields_at, name);
}

void http_call_local_address(const struct http_call *c, char address[IO_ADDRESS_MAX])
{
    io_local_address(c->conn, address);
}

static bool begin_request(struct http_call *c)
{
    c->head = malloc(HTTP_SERVER_HEAD_MAX);
    if (!c->head) return false;
    enter(c, READS);
    http_reader_init(&c->reader, HTTP_READS_REQUESTS, &calls, c);
    c->part = IN_PATH;
    c->is_complete = false;
    c->interim = INTERIM_NONE;
    c->refusal = 400;
    c->head[0] = 0;
    c->head_len = c->fields_at = 0;
    return true;
}

/* It RESTS or READS. Returns how much of these bytes belongs to the request. */
static size_t parse(struct http_call *c, const char *data, size_t len)
{
    const struct http_handler *handler = &c->server->handler;
    if (c->state == RESTS && !begin_request(c)) {
        cut_off(c);
        return len;
    }
    size_t parsed = http_reader_feed(&c->reader, data, len);
    if (!c->is_complete && !c->reader.has_failed) {
        if (c->interim == INTERIM_WANTED) send_interim(c);
        return len;
    }
    if (c->is_complete)
        handler->serve(handler->context, c);
    else
        http_say(c, c->refusal, "", refusal_text(c->refusal));
    CHECK(c->state != READS);
    free(c->head);
    c->head = NULL;
    return parsed;
}

static void take_input(struct http_call *c, const char *data, size_t len)
{
    size_t parsed = c->state == RESTS || c->state == READS ? parse(c, data, len) : 0;
    if (parsed == len || c->state != ANSWERS || c->then != RESTS) return;
    if (!append(c, &c->early, data + parsed, len - parsed)) return cut_off(c);
    if (!c->is_paused) io_recv_pause(c->conn);
    c->is_paused = true;
}

/* What TLS has on its way would keep a detach waiting for the peer, beyond any deadline. */
static void leave_if_quiet(struct http_call *c)
{
    if (!io_tls_is_quiet(c->conn)) return;
    enter(c, DETACHES);
    io_detach(c->conn);
}

/* Nothing more comes: only what has been asked for is still answered. */
static void close_if_over(struct http_call *c)
{
    if (c->has_ended && (c->state == RESTS || c->state == READS || c->state == LINGERS)) hang_up(c);
}

static void on_answered(struct http_call *c, int64_t result)
{
    drop(c, &c->answer);
    if (result < 0 || c->then == CLOSES) return hang_up(c);
    enter(c, c->then);
    if (c->state == LEAVES) return leave_if_quiet(c);
    uncount(c, &c->early);
    struct bytes early = c->early;
    c->early = (struct bytes){0};
    if (early.len) take_input(c, early.ptr, early.len);
    free(early.ptr);
    if (c->is_paused && !c->early.len && is_in_use(c)) {
        c->is_paused = false;
        io_recv_resume(c->conn);
    }
    close_if_over(c);
}

static void on_received(struct http_call *c, const struct io_completion *done)
{
    if (done->result < 0) return hang_up(c);
    c->has_ended = done->result == 0;
    if (!c->has_ended) take_input(c, (const char *)done->data, (size_t)done->result);
    close_if_over(c);
}

/* ---- connections ---- */

static void on_accepted(struct http_server *server, io_socket plain)
{
    struct http_call *c = server->calls;
    while (c < server->calls + SLOTS && c->state != FREE) c++;
    io_socket socket = tls_slot_accept(server->tls, plain);
    if (socket == IO_SOCKET_NONE) return io_discard(server->io, plain);
    struct io_conn *conn = c < server->calls + SLOTS ? io_attach(server->io, socket, c) : NULL;
    if (!conn) return io_discard(server->io, socket);
    if (server->stats.connections == HTTP_SERVER_CONNS_MAX) make_room(server, NULL, false);
    *c = (struct http_call){.server = server, .conn = conn};
    enter(c, RESTS);
}

static void vacate(struct http_call *c)
{
    drop(c, &c->early);
    drop(c, &c->body);
    drop(c, &c->answer);
    free(c->head);
    *c = (struct http_call){0};
}

static void on_detached(struct http_call *c, io_socket socket)
{
    const struct http_handler *handler = &c->server->handler;
    handler->take_over(handler->context, socket, c->body.ptr, c->body.len, c->is_relayed);
    c->body.ptr = NULL;
    vacate(c);
}

bool http_server_take(struct http_server *server, const struct io_completion *done)
{
    if (done->user == server) {
        if (done->result >= 0) on_accepted(server, done->socket);
        return true;
    }
    if ((uintptr_t)done->user - (uintptr_t)server->calls >= sizeof server->calls) return false;
    struct http_call *c = done->user;
    CHECK(c->state != FREE);
    if (done->op == IO_CLOSED)
        vacate(c);
    else if (done->op == IO_DETACHED)
        on_detached(c, done->socket);
    else if (done->op == IO_RECV && is_in_use(c))
        on_received(c, done);
    else if (done->op == IO_SENT && is_in_use(c) && c->interim == INTERIM_SENDING)
        on_interim_sent(c, done->result);
    else if (done->op == IO_SENT && is_in_use(c))
        on_answered(c, done->result);
    return true;
}

static int64_t end_us(const struct http_call *c)
{
    if (c->state == RESTS) return c->since_us + HTTP_SERVER_IDLE_US;
    return c->since_us + (c->state == LINGERS ? LINGER_US : HTTP_SERVER_PATIENCE_US);
}

int64_t http_server_step(struct http_server *server)
{
    if (!server->stats.connections) return INT64_MAX;
    int64_t now_us = io_monotonic_us(server->io), due_us = INT64_MAX;
    for (struct http_call *c = server->calls; c < server->calls + SLOTS; c++) {
        if (c->state == LEAVES) leave_if_quiet(c);
        if (is_in_use(c) && now_us >= end_us(c)) cut_off(c);
        if (!is_in_use(c)) continue;
        int64_t its_us = c->state == LEAVES ? now_us + QUIET_LOOK_US : end_us(c);
        if (its_us < due_us) due_us = its_us;
    }
    return due_us;
}

/* ---- the server ---- */

struct http_server *http_server_create(struct io *io, const struct http_handler *handler)
{
    struct http_server *server = calloc(1, sizeof *server);
    if (!server) return NULL;
    server->io = io;
    server->handler = *handler;
    return server;
}

int http_server_listen(struct http_server *server, const char *address, uint16_t port)
{
    struct io_listener *listener; /* goes with the io */
    int error = io_listen_tcp(server->io, address, port, BACKLOG, server, &listener);
    return error ? error : io_listener_port(listener);
}

int http_server_listen_unix(struct http_server *server, const char *path)
{
    struct io_listener *listener; /* goes with the io */
    return io_listen_unix(server->io, path, 0, BACKLOG, server, &listener);
}

void http_server_secure(struct http_server *server, struct tls_slot *slot)
{
    server->tls = slot;
}

const struct http_server_stats *http_server_stats(const struct http_server *server)
{
    return &server->stats;
}

void http_server_destroy(struct http_server *server)
{
    if (!server) return;
    for (struct http_call *c = server->calls; c < server->calls + SLOTS; c++)
        if (c->state != FREE) vacate(c);
    free(server);
}
