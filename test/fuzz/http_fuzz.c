/* libFuzzer target for all that a client may send to the HTTP server. The first byte is the size of its
 * pieces and how it ends; the rest are its bytes. What comes back must be well-formed answers, the bounds
 * must hold, and in the end the server has to hold nothing. */
#include <stdlib.h>

#include "base/check.h"
#include "http/reader.h"
#include "http/server.h"
#include "sim/io/world.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct client {
    struct io *io;
    struct io_conn *conn;
    struct slice unsent;
    size_t piece;
    bool leaves, is_closing; /* when it has sent all */
    bool has_no_body;        /* some answer has, perhaps: its parser cannot follow */
    struct http_reader reader;
};

static void serve(void *context, struct http_call *call)
{
    const char *path = http_call_path(call), *host = http_call_field(call, "host");
    CHECK(strlen(path) + (host ? strlen(host) : 0) < HTTP_SERVER_HEAD_MAX && !strchr(path, '?'));
    if (http_call_verb(call) == HTTP_VERB_POST && host)
        http_hand_over(call, "");
    else if (host)
        http_respond(call, strlen(host) % 2 ? 200 : 304, "", (struct slice){path, strlen(path)});
    else
        http_say(call, 404, "", "No.");
}

static void take_over(void *context, io_socket socket, char *body, size_t len, bool is_relayed)
{
    CHECK(len <= HTTP_SERVER_BODY_MAX);
    if (len) body[len - 1] = body[0];
    free(body);
    io_discard(context, socket);
}

static void hang_up(struct client *c)
{
    if (!c->is_closing) io_close(c->conn);
    c->is_closing = true;
}

static void client_take(struct client *c, const struct io_completion *done)
{
    if (c->is_closing) return;
    if (done->result < 0 || (done->op == IO_RECV && done->result == 0)) return hang_up(c);
    if (done->op == IO_RECV) {
        size_t len = (size_t)done->result;
        CHECK(c->has_no_body ||
              (http_reader_feed(&c->reader, (const char *)done->data, len) == len && !c->reader.has_failed));
    } else if (c->unsent.len) {
        size_t len = c->unsent.len < c->piece ? c->unsent.len : c->piece;
        io_send(c->conn, &(struct io_slice){c->unsent.ptr, len}, 1);
        c->unsent = (struct slice){c->unsent.ptr + len, c->unsent.len - len};
    } else if (c->leaves) {
        hang_up(c);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) return 0;
    int error;
    struct io_world *world = io_sim_world_create(data[0]);
    struct io *io = io_create(world, &error);
    struct http_server *server = http_server_create(io, &(struct http_handler){io, serve, take_over});
    const struct http_server_stats *stats = http_server_stats(server);
    struct client c = {.io = io_create(world, &error),
                       .unsent = {(const char *)data + 1, size - 1},
                       .piece = (size_t)1 << (data[0] & 15),
                       .leaves = data[0] & 16,
                       .has_no_body = memmem(data, size, "HEAD", 4) != NULL};
    static const struct http_reader_calls calls;
    http_reader_init(&c.reader, HTTP_READS_RESPONSES, &calls, NULL);
    CHECK(http_server_listen(server, "*", 80) == 80);
    c.conn = io_connect(c.io, "127.0.0.1", 80, &c, &error);
    do {
        struct io_completion done[16];
        int count = io_wait(io, 0, done, ARRAY_LEN(done));
        for (int i = 0; i < count; i++) CHECK(http_server_take(server, &done[i]));
        io_sim_sleep(io, http_server_step(server));
        CHECK(stats->bytes <= HTTP_SERVER_BYTES_MAX);
        count = io_wait(c.io, 0, done, ARRAY_LEN(done));
        for (int i = 0; i < count; i++) client_take(&c, &done[i]);
        io_sim_sleep(c.io, INT64_MAX);
    } while (io_sim_ready(io) || io_sim_ready(c.io) || io_sim_step(world, INT64_MAX));
    CHECK(c.is_closing && stats->connections == 0 && stats->bytes == 0);
    io_destroy(io);
    io_destroy(c.io);
    http_server_destroy(server);
    io_world_destroy(world);
    return 0;
}
