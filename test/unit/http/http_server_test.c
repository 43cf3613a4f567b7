/* The HTTP server against clients that are as they should not be, over every backend. */
#include "test/unit/support/io_suite.h"

#include "http/server.h"

static enum suite_backend backend;

/* The clients are on the suite's io, the server has its own. */
struct rig {
    struct suite *s;
    struct io *io;
    struct http_server *server;
    uint16_t port;
    io_socket socket; /* that was handed over, with */
    char *body;
    size_t body_len;
    struct peer *peers[2 * HTTP_SERVER_CONNS_MAX];
    int peer_count;
};

static char large[3 << 20];

/* Says what it was asked. */
static void serve(void *context, struct http_call *call)
{
    const char *path = http_call_path(call), *x = http_call_field(call, "x");
    char text[256];
    snprintf(text, sizeof text, "<%d %.99s %.99s>", http_call_verb(call), path, x ? x : "-");
    if (strcmp(path, "/over") == 0) return http_hand_over(call, "");
    bool is_large = strcmp(path, "/large") == 0;
    http_respond(call, 200, "",
                 is_large ? (struct slice){large, sizeof large} : (struct slice){text, strlen(text)});
}

static void take_over(void *context, io_socket socket, char *body, size_t len, bool is_relayed)
{
    struct rig *r = context;
    r->socket = socket;
    r->body = body;
    r->body_len = len;
}

static int set_up(void **state)
{
    int error;
    struct rig *r = *state = calloc(1, sizeof *r);
    r->s = suite_create(backend, 1);
    r->io = io_create(r->s->world, &error);
    r->server = http_server_create(r->io, &(struct http_handler){r, serve, take_over});
    int port = http_server_listen(r->server, "127.0.0.1", 0);
    r->port = (uint16_t)port;
    return port < 0;
}

static int tear_down(void **state)
{
    struct rig *r = *state;
    io_destroy(r->io);
    http_server_destroy(r->server);
    suite_destroy(r->s);
    while (r->peer_count) peer_free(r->peers[--r->peer_count]);
    free(r->body);
    free(r);
    return 0;
}

static void turn(struct rig *r)
{
    struct io_completion done[64];
    int count = io_wait(r->io, 0, done, 64);
    for (int i = 0; i < count; i++) assert_true(http_server_take(r->server, &done[i]));
    int64_t due_us = http_server_step(r->server);
    const struct http_server_stats *stats = http_server_stats(r->server);
    assert_true(stats->connections <= HTTP_SERVER_CONNS_MAX && stats->bytes <= HTTP_SERVER_BYTES_MAX);
    count += suite_wait(r->s, 0, 0);
    if (!r->s->simulated) return;
    io_sim_sleep(r->io, due_us);
    io_sim_sleep(r->s->ios[0], INT64_MAX);
    if (!count && !io_sim_ready(r->io) && !io_sim_ready(r->s->ios[0]))
        io_sim_step(r->s->world, io_sim_now_us(r->s->world) + 100000);
}

#define TURN_UNTIL(r, condition)                                                                             \
    for (int64_t end_us = suite_now_us() + 60000000; !(condition); turn(r))                                  \
        if (suite_now_us() > end_us) fail_msg("never: %s", #condition)

static struct peer *come(struct rig *r)
{
    int error;
    struct peer *p = r->peers[r->peer_count++] = peer_new();
    p->close_at_end = true;
    p->conn = io_connect(r->s->ios[0], "127.0.0.1", r->port, p, &error);
    TURN_UNTIL(r, p->connects);
    return p;
}

static struct peer *say_part(struct rig *r, struct peer *p, const char *text, size_t len)
{
    peer_send(p, text, len);
    TURN_UNTIL(r, !p->sending);
    return p;
}

static struct peer *say(struct rig *r, struct peer *p, const char *text)
{
    return say_part(r, p, text, strlen(text));
}

static bool has_heard(const struct peer *p, const char *text)
{
    return p->in_len && memmem(p->in, p->in_len, text, strlen(text));
}

static void assert_all_is_given_back(struct rig *r)
{
    for (int i = 0; i < r->peer_count; i++) {
        struct peer *p = r->peers[i];
        p->close_at_end = false;
        if (!p->ended) io_close(p->conn);
    }
    TURN_UNTIL(r, http_server_stats(r->server)->connections == 0);
    assert_int_equal(http_server_stats(r->server)->bytes, 0);
}

static void a_pipeline_cut_anywhere(void **state)
{
    struct rig *r = *state;
    static const char asked[] =
        "GET /a?b HTTP/1.1\r\nEmpty:\r\nX: 1\r\nx: 2\r\n\r\n"
        "POST /b HTTP/1.1\r\nContent-Length: 5\r\nUpgrade: h2c\r\nConnection: upgrade\r\n\r\nGET /"
        "HEAD /c HTTP/1.1\r\nX:\r\n\r\n"
        "PUT /d HTTP/1.0\r\n\r\n";
    static const char wanted[] =
        "HTTP/1.1 200 OK\r\nConnection: keep-alive\r\nContent-Length: 8\r\n\r\n<0 /a 1>"
        "HTTP/1.1 200 OK\r\nConnection: keep-alive\r\nContent-Length: 8\r\n\r\n<1 /b ->"
        "HTTP/1.1 200 OK\r\nConnection: keep-alive\r\nContent-Length: 7\r\n\r\n"
        "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 8\r\n\r\n<2 /d ->";
    for (size_t cut = 1; cut < strlen(asked); cut++) {
        struct peer *p = say_part(r, come(r), asked, cut);
        for (size_t i = 0; i < cut % 7; i++) turn(r);
        say(r, p, asked + cut);
        TURN_UNTIL(r, p->closed);
        assert_int_equal(p->in_len, strlen(wanted));
        assert_memory_equal(p->in, wanted, p->in_len);
    }
    assert_all_is_given_back(r);
}

static void a_client_that_expects_100_is_asked_for_its_body(void **state)
{
    struct rig *r = *state;
    static const char head[] = "POST /a HTTP/1.1\r\nExpect: 100-Continue\r\nContent-Length: 4\r\n\r\n";
    static const char interim[] = "HTTP/1.1 100 Continue\r\n\r\n";
    static const char final[] =
        "HTTP/1.1 200 OK\r\nConnection: keep-alive\r\nContent-Length: 8\r\n\r\n<1 /a ->";
    struct peer *p = come(r);
    for (size_t before = 0, round = 0; round < 2; round++, before = p->in_len) {
        say(r, p, head);
        TURN_UNTIL(r, p->in_len >= before + strlen(interim));
        say(r, say(r, p, "bo"), "dy");
        TURN_UNTIL(r, p->in_len >= before + strlen(interim) + strlen(final));
        assert_memory_equal(p->in + before, interim, strlen(interim));
        assert_memory_equal(p->in + before + strlen(interim), final, strlen(final));
    }
    /* A client need not wait: this body takes several reads, and its end may come before the 100 has gone. */
    for (size_t len = 1024; len <= 256 * 1024; len *= 2) {
        char *request = calloc(1, len + 100);
        int head_len =
            sprintf(request, "POST /a HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: %zu\r\n\r\n", len);
        p = say_part(r, come(r), request, (size_t)head_len + len);
        TURN_UNTIL(r, has_heard(p, final));
        assert_int_equal(p->in_len, strlen(final) + (has_heard(p, interim) ? strlen(interim) : 0));
        free(request);
    }
    /* Neither HTTP/1.0 nor a request that is refused gets one. */
    p = say(r, come(r), "POST /a HTTP/1.0\r\nExpect: 100-continue\r\nContent-Length: 4\r\n\r\n");
    struct peer *refused =
        say(r, come(r), "POST /a HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 4194305\r\n\r\n");
    TURN_UNTIL(r, has_heard(refused, " 413 "));
    say(r, p, "body");
    TURN_UNTIL(r, p->closed);
    assert_true(has_heard(p, " 200 ") && !has_heard(p, " 100 ") && !has_heard(refused, " 100 "));
    assert_all_is_given_back(r);
}

static void what_is_refused_ends_the_connection(void **state)
{
    struct rig *r = *state;
    char long_head[HTTP_SERVER_HEAD_MAX + 32];
    snprintf(long_head, sizeof long_head, "GET /%0*d", HTTP_SERVER_HEAD_MAX, 0);
    const char *const cases[][2] = {
        {"*1\r\n$4\r\nPING\r\n", "400"},
        {"\x16\x03\x01", "400"},
        {"GET /\r\n\r\n", "400"},
        {"POST / HTTP/1.1\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n", "400"},
        {"POST / HTTP/1.1\r\nContent-Length: -1\r\n\r\n", "400"},
        {"POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", "411"},
        {"POST / HTTP/1.1\r\nTransfer-Encoding: other\r\n\r\n", "411"},
        {"POST / HTTP/1.1\r\nContent-Length: 4194305\r\n\r\n", "413"},
        {long_head, "431"}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct peer *p = say(r, say(r, come(r), cases[i][0]), "GET /behind HTTP/1.1\r\n\r\n");
        TURN_UNTIL(r, has_heard(p, ".\n"));
        assert_memory_equal(p->in + strlen("HTTP/1.1 "), cases[i][1], 3);
        assert_true(has_heard(p, "Connection: close"));
        if (r->s->simulated) TURN_UNTIL(r, p->closed);
    }
    assert_all_is_given_back(r);
    assert_int_equal(http_server_stats(r->server)->requests, ARRAY_LEN(cases));
}

static void a_socket_is_handed_over_with_the_body(void **state)
{
    struct rig *r = *state;
    struct peer *p =
        say(r, come(r), "GET / HTTP/1.1\r\n\r\nPOST /over HTTP/1.1\r\nContent-Length: 3\r\n\r\nabcde");
    TURN_UNTIL(r, r->body);
    assert_int_equal(r->body_len, 3);
    assert_memory_equal(r->body, "abc", 3);
    struct peer *owner = r->peers[r->peer_count++] = peer_new();
    owner->conn = io_attach(r->s->ios[0], r->socket, owner);
    say(r, owner, "rest");
    say(r, p, "more");
    TURN_UNTIL(r, has_heard(p, "200 OK\r\nConnection: close\r\n\r\nrest") && has_heard(owner, "more"));
    assert_all_is_given_back(r);
}

static void the_oldest_make_room(void **state)
{
    struct rig *r = *state;
    const struct http_server_stats *stats = http_server_stats(r->server);
    for (int i = 0; i < HTTP_SERVER_CONNS_MAX + 10; i++) {
        come(r);
        TURN_UNTIL(r, i < HTTP_SERVER_CONNS_MAX ? stats->connections == (uint64_t)i + 1
                                                : r->peers[i - HTTP_SERVER_CONNS_MAX]->closed);
    }
    struct peer **stay = r->peers + 10;
    for (uint64_t i = 0; i < 5; i++) {
        say(r, stay[i], "POST / HTTP/1.1\r\nContent-Length: 4194304\r\n\r\n");
        TURN_UNTIL(r, i < 4 ? stats->bytes == (i + 1) * HTTP_SERVER_BODY_MAX : stay[0]->closed);
    }
    say(r, stay[5], "GET /large HTTP/1.1\r\n\r\n");
    TURN_UNTIL(r, stay[5]->in_len > sizeof large && stay[1]->closed);
    assert_int_equal(stats->cut_off, 2);
    assert_int_equal(stats->connections, HTTP_SERVER_CONNS_MAX - 2);
    assert_all_is_given_back(r);
}

static void patience_ends(void **state)
{
    struct rig *r = *state;
    if (!r->s->simulated) return;
    const struct http_server_stats *stats = http_server_stats(r->server);
    struct peer *silent = come(r), *deaf = come(r), *creeps = say(r, come(r), "GET / HTTP/1.1\r\nX: ");
    io_recv_pause(deaf->conn);
    say(r, deaf, "GET /large HTTP/1.1\r\n\r\n");
    int64_t began_us = io_sim_now_us(r->s->world);
    for (int64_t s = 1; s < HTTP_SERVER_PATIENCE_US / 1000000; s++) {
        TURN_UNTIL(r, io_sim_now_us(r->s->world) > began_us + s * 1000000);
        say(r, creeps, "x");
    }
    assert_int_equal(stats->connections, 3);
    TURN_UNTIL(r, stats->cut_off == 2 && creeps->closed);
    assert_true(io_sim_now_us(r->s->world) < began_us + HTTP_SERVER_PATIENCE_US + 1000000 && !silent->ended);
    TURN_UNTIL(r, silent->closed);
    assert_in_range(io_sim_now_us(r->s->world) - began_us, HTTP_SERVER_IDLE_US - 1000000,
                    HTTP_SERVER_IDLE_US + 1000000);
    assert_all_is_given_back(r);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {TEST(a_pipeline_cut_anywhere),
                                       TEST(a_client_that_expects_100_is_asked_for_its_body),
                                       TEST(what_is_refused_ends_the_connection),
                                       TEST(a_socket_is_handed_over_with_the_body),
                                       TEST(the_oldest_make_room),
                                       TEST(patience_ends)};
    return suite_main("HTTP server", &backend, tests, ARRAY_LEN(tests));
}
