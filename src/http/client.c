/* See client.h.
 *
 * The connection and the exchange have a state each. An exchange that has ENDED is given out only when no
 * send is in flight, as that reads the caller's body. A server may answer before it has read all, and close:
 * so a send that fails ends nothing, what is received does. */
#include "http/client.h"
#include "base/check.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define PIECE_BYTES    (256u << 10) /* of a body in one send: each shows that the exchange moves */
#define BUFFERED_MAX   (4u << 20)   /* the system may have taken so much, and not sent it yet, */
#define BUFFERED_RATE  (128u << 10) /* ... which gets this many bytes a second */
#define IDLE_US        15000000     /* after more, who knows whether the way to the server is still there */
#define FIRST_BODY_MAX 4096         /* room at first, when the length is not told */

static void close_link(struct http_client *c)
{
    if (c->link != HTTP_CONNECTING && c->link != HTTP_OPEN) return;
    c->link = HTTP_CLOSING;
    io_close(c->conn);
}

static void fail(struct http_client *c, int error, const char *why)
{
    const bool is_open = c->link == HTTP_CONNECTING || c->link == HTTP_OPEN;
    const char *tls_failure =
        is_open && error != -EKEYREJECTED && error != -ECANCELED ? io_tls_explain(c->conn) : NULL;
    close_link(c);
    if (c->step != HTTP_WAITING && c->step != HTTP_RUNNING) return;
    c->step = HTTP_ENDED;
    c->answer.error = error;
    c->answer.why = why ? why : strerror(-error);
    if (!tls_failure) return;
    snprintf(c->tls_why, sizeof c->tls_why, "the TLS handshake or connection failed: %s", tls_failure);
    c->answer.why = c->tls_why;
}

/* ---- the parser's calls: anything but 0 stops it ---- */

static int stop_parser(struct http_client *c, int error, const char *why)
{
    fail(c, error, why);
    return -1;
}

/* The last name or value has no NUL yet; `ends`: it gets it first. */
static int add_to_fields(struct http_client *c, bool ends, const char *at, size_t len)
{
    struct http_answer *a = &c->answer;
    if (len + 3 > HTTP_FIELDS_MAX - a->fields_len || memchr(at, 0, len))
        return stop_parser(c, -EBADMSG, "the response headers are too large");
    a->fields_len += ends;
    memcpy(a->fields + a->fields_len, at, len);
    a->fields[a->fields_len += len] = 0;
    return 0;
}

static int on_begin(void *user)
{
    struct http_client *c = user;
    c->answer.fields_len = c->answer.body_len = 0;
    c->is_in_value = false;
    return 0;
}

static int on_name(void *user, const char *at, size_t len)
{
    struct http_client *c = user;
    bool ends = c->is_in_value;
    c->is_in_value = false;
    return add_to_fields(c, ends, at, len);
}

static int on_value(void *user, const char *at, size_t len)
{
    struct http_client *c = user;
    bool ends = !c->is_in_value;
    c->is_in_value = true;
    return add_to_fields(c, ends, at, len);
}

/* For a body of `len` bytes in all; `wish`: there will probably be that many. */
static int make_room(struct http_client *c, uint64_t len, uint64_t wish)
{
    size_t limit = c->answer.status < 300 ? c->request.limit : HTTP_COMPLAINT_MAX;
    if (len > limit) return stop_parser(c, -EFBIG, "the response body exceeds the size limit");
    if (c->answer.body && len <= c->body_room) return 0;
    size_t room = wish < limit ? (size_t)wish : limit;
    char *body = realloc(c->answer.body, room + 1);
    if (!body) return stop_parser(c, -ENOMEM, NULL);
    c->answer.body = body;
    c->body_room = room;
    return 0;
}

static int on_head(void *user)
{
    struct http_client *c = user;
    int status = c->answer.status = c->reader.status;
    if (status < 100 || status == 101 || c->reader.is_upgrade) return -1;
    if (status < 200 || status == 204 || status == 304) return make_room(c, 0, 0) ? -1 : HTTP_READER_NO_BODY;
    int64_t len = http_content_length(c->answer.fields, c->answer.fields_len);
    return len >= 0 ? make_room(c, (uint64_t)len, (uint64_t)len) : make_room(c, 0, FIRST_BODY_MAX);
}

static int on_body(void *user, const char *at, size_t len)
{
    struct http_client *c = user;
    size_t all = c->answer.body_len + len;
    if (make_room(c, all, 2 * all)) return -1;
    memcpy(c->answer.body + c->answer.body_len, at, len);
    c->answer.body_len = all;
    return 0;
}

static bool on_end(void *user)
{
    struct http_client *c = user;
    c->is_complete = c->answer.status >= 200;
    return c->is_complete;
}

static const struct http_reader_calls calls = {.on_begin = on_begin,
                                               .on_name = on_name,
                                               .on_value = on_value,
                                               .on_head = on_head,
                                               .on_body = on_body,
                                               .on_end = on_end};

/* ---- the exchange ---- */

static void send_piece(struct http_client *c, bool with_head)
{
    struct io_slice slices[2];
    int count = 0;
    size_t left = c->request.body_len - c->body_sent, len = left < PIECE_BYTES ? left : PIECE_BYTES;
    if (with_head) slices[count++] = (struct io_slice){c->head, strlen(c->head)};
    if (len > 0) slices[count++] = (struct io_slice){(const char *)c->request.body + c->body_sent, len};
    c->body_sent += len;
    c->is_sending = count > 0;
    if (count > 0) io_send(c->conn, slices, count);
}

/* Of an exchange that waits: the next thing that its connection needs. */
static void go_on(struct http_client *c)
{
    int error = 0;
    if (c->step != HTTP_WAITING) return;
    if (c->link == HTTP_NONE) {
        c->conn = c->url.tls ? http_trust_connect(c->request.tls, c->url.host, c->url.port, c, &error)
                             : io_connect(c->io, c->url.host, c->url.port, c, &error);
        if (!c->conn) return fail(c, error, NULL);
        c->link = HTTP_CONNECTING;
    } else if (c->link == HTTP_OPEN) {
        http_reader_init(&c->reader, HTTP_READS_RESPONSES, &calls, c);
        c->step = HTTP_RUNNING;
        c->answer.was_sent = true;
        send_piece(c, true);
    }
}

static void note_moved(struct http_client *c, size_t bytes)
{
    c->moved_us = io_monotonic_us(c->io);
    c->moved_bytes += bytes;
}

static void on_received(struct http_client *c, const struct io_completion *done)
{
    if (c->step != HTTP_RUNNING) return close_link(c); /* it has ended, or talks unasked */
    if (done->result < 0) return fail(c, (int)done->result, NULL);
    size_t len = (size_t)done->result;
    size_t parsed = http_reader_feed(&c->reader, (const char *)done->data, len);
    bool is_clean = len > 0 && parsed == len && !c->reader.has_failed;
    note_moved(c, c->answer.status >= 200 ? len : 0);
    if (c->step != HTTP_RUNNING) return;
    if (c->is_complete) {
        c->step = HTTP_ENDED;
        c->answer.body[c->answer.body_len] = 0;
        if (!is_clean || !c->reader.keeps_alive || c->is_sending) close_link(c);
    } else if (len == 0) {
        fail(c, -ECONNRESET, "the connection was closed before the response was complete");
    } else if (!is_clean) {
        fail(c, -EBADMSG, "the response is not valid HTTP");
    }
}

static void on_connected(struct http_client *c, int error)
{
    const char *distrust = error == -EPROTO && c->url.tls ? io_tls_distrust(c->conn) : NULL;
    const char *bad_file = distrust ? http_trust_error(c->request.tls) : NULL;
    if (distrust) return fail(c, -EKEYREJECTED, bad_file ? bad_file : distrust);
    if (error) return fail(c, error, error == -EHOSTUNREACH ? "the host is unknown or unreachable" : NULL);
    c->link = HTTP_OPEN;
    note_moved(c, 0);
    go_on(c);
}

size_t http_arriving_bytes(const struct http_client *c)
{
    return c->step == HTTP_RUNNING && c->answer.status < 300 ? c->answer.body_len : 0;
}

void http_take(struct http_client *c, const struct io_completion *done)
{
    CHECK(done->user == c && c->link != HTTP_NONE);
    if (done->op == IO_SENT) c->is_sending = false;
    if (done->op == IO_CLOSED) {
        c->link = HTTP_NONE;
        c->conn = NULL;
        go_on(c);
    } else if (c->link == HTTP_CLOSING) {
        return;
    } else if (done->op == IO_CONNECT) {
        on_connected(c, (int)done->result);
    } else if (done->op == IO_RECV) {
        on_received(c, done);
    } else if (done->op == IO_SENT && done->result >= 0) {
        note_moved(c, (size_t)done->result);
        send_piece(c, false);
    }
}

void http_begin(struct http_client *c, const struct http_request *request)
{
    const struct http_url *url = request->url;
    int64_t now_us = io_monotonic_us(c->io);
    CHECK(c->step == HTTP_IDLE && !c->is_sending && (!url->tls || request->tls));
    bool is_same = url->tls == c->url.tls && url->port == c->url.port && strcmp(url->host, c->url.host) == 0;
    if (!is_same || now_us > c->moved_us + IDLE_US) close_link(c);
    http_free(c);
    c->url = *url;
    c->request = *request;
    c->answer.error = c->answer.status = 0;
    c->answer.fields_len = c->answer.body_len = c->body_sent = c->moved_bytes = 0;
    c->answer.was_sent = c->is_complete = false;
    c->begun_us = c->moved_us = now_us;
    c->step = HTTP_WAITING;
    size_t room = strlen(request->head) + 64;
    c->head = malloc(room);
    if (!c->head) return fail(c, -ENOMEM, NULL);
    if (request->body)
        snprintf(c->head, room, "%scontent-length: %zu\r\n\r\n", request->head, request->body_len);
    else
        snprintf(c->head, room, "%s\r\n", request->head);
    go_on(c);
}

int64_t http_deadline_us(const struct http_client *c)
{
    if (c->step == HTTP_IDLE) return INT64_MAX;
    if (c->step == HTTP_ENDED) return c->is_sending ? INT64_MAX : 0;
    size_t buffered = c->answer.status >= 200 ? 0 : c->body_sent < BUFFERED_MAX ? c->body_sent : BUFFERED_MAX;
    int64_t grace_us = c->request.silence_us + (int64_t)(buffered * 1000000 / BUFFERED_RATE);
    int64_t creeps_us =
        c->begun_us + c->request.silence_us + (int64_t)(c->moved_bytes * 1000000 / HTTP_RATE_MIN);
    return (c->moved_us < creeps_us ? c->moved_us : creeps_us) + grace_us;
}

struct http_answer *http_answer(struct http_client *c)
{
    if (c->step == HTTP_IDLE) return NULL;
    if (c->step != HTTP_ENDED && io_monotonic_us(c->io) >= http_deadline_us(c))
        fail(c, -ETIMEDOUT,
             c->step == HTTP_WAITING ? "timed out while connecting" : "timed out waiting for the response");
    if (c->step != HTTP_ENDED || c->is_sending) return NULL;
    c->step = HTTP_IDLE;
    return &c->answer;
}

const char *http_field(const struct http_answer *answer, const char *name)
{
    return http_find_field(answer->fields, answer->fields_len, name);
}

void http_hang_up(struct http_client *c)
{
    fail(c, -ECANCELED, NULL);
}

bool http_is_closed(const struct http_client *c)
{
    return c->link == HTTP_NONE;
}

void http_free(struct http_client *c)
{
    free(c->head);
    free(c->answer.body);
    c->head = c->answer.body = NULL;
}
