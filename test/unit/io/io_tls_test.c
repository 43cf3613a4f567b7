/* What is special of TLS connections, over every backend; that they keep the rules of io.h is in
 * io_conn_test.c. */
#include "test/unit/support/io_suite.h"
#include "test/unit/support/runs.h"
#include "test/unit/support/tls_files.h"

#include "sim/io/sim_fault.h"

#include <sys/socket.h>

static enum suite_backend backend;

/* ---- a relay between a client and a door, which sees what is on the wire, and spoils it ---- */

enum spoil { SPOIL_NOTHING, SPOIL_CUT, SPOIL_DELAY, SPOIL_FLIP, SPOIL_KINDS };

struct way {
    struct peer *from, *to;
    uint8_t *bytes; /* under way */
    size_t seen;    /* bytes of the whole conversation so far */
};

struct relay {
    struct suite *s;
    struct door inside, outside; /* the server's, and where the client comes in */
    struct peer *client, *server, *ends[2];
    struct way ways[2]; /* to the server, to the client */
    enum spoil spoil;
    size_t at; /* the byte that is concerned, in one way */
    int way;
    bool closed;
};

static void end_close(struct peer *end)
{
    if (end->conn != NULL && !end->closed) io_close(end->conn);
}

static void relay_close(struct relay *r)
{
    if (!r->closed) end_close(r->ends[0]);
    if (!r->closed) end_close(r->ends[1]);
    r->closed = true;
}

/* Passes on what has come. */
static void pass(struct relay *r, int which)
{
    struct way *w = &r->ways[which];
    size_t len = w->from->in_len, at = r->at - w->seen;
    if (r->closed || w->to->sending || (len == 0 && !w->from->ended)) return;
    if (len == 0) {
        relay_close(r);
        return;
    }
    bool here = r->spoil != SPOIL_NOTHING && which == r->way && r->at >= w->seen && at < len;
    if (here && r->spoil == SPOIL_FLIP) w->from->in[at] ^= 0x10;
    if (here && r->spoil != SPOIL_FLIP) len = at;
    if (here && r->spoil == SPOIL_DELAY) r->spoil = SPOIL_NOTHING;
    free(w->bytes);
    w->bytes = malloc(len + 1);
    memcpy(w->bytes, w->from->in, len);
    w->from->in_len -= len;
    memmove(w->from->in, w->from->in + len, w->from->in_len);
    w->seen += len;
    if (len > 0) peer_send(w->to, w->bytes, len);
    if (here && r->spoil == SPOIL_CUT) relay_close(r);
}

static void relay_turn(struct relay *r)
{
    suite_turn(r->s);
    pass(r, 0);
    pass(r, 1);
}

#define RELAY_UNTIL(r, cond)                                                                                 \
    do {                                                                                                     \
        int64_t end_us = suite_now_us() + 60000000;                                                          \
        while (!(cond)) {                                                                                    \
            relay_turn(r);                                                                                   \
            if (suite_now_us() > end_us) fail_msg("never: %s (%d at %zu)", #cond, (r)->spoil, (r)->at);      \
        }                                                                                                    \
    } while (0)

static struct relay *relay_create(struct suite *s)
{
    struct relay *r = calloc(1, sizeof(*r));
    int error;
    r->s = s;
    uint16_t port = door_open(s, 0, &r->inside, 0, false), relayed = door_open(s, 1, &r->outside, 1, false);
    r->outside.suite = NULL; /* speaks plain text */
    r->client = peer_new();
    r->client->conn = io_tls_connect(s->ios[1], s->tls_client, "127.0.0.1", relayed, r->client, &error);
    assert_non_null(r->client->conn);
    r->ends[1] = peer_new();
    r->ends[1]->conn = io_connect(s->ios[1], "127.0.0.1", port, r->ends[1], &error);
    UNTIL(s, r->outside.accepted == 1 && r->inside.accepted == 1 && r->ends[1]->connects == 1);
    r->ends[0] = r->outside.peers[0];
    r->server = r->inside.peers[0];
    r->ways[0] = (struct way){r->ends[0], r->ends[1], NULL, 0};
    r->ways[1] = (struct way){r->ends[1], r->ends[0], NULL, 0};
    return r;
}

static void relay_destroy(struct relay *r)
{
    relay_close(r);
    end_close(r->client);
    UNTIL(r->s, r->client->closed && r->ends[1]->closed);
    peer_free(r->client);
    peer_free(r->ends[1]);
    if (r->ends[0]->conn == NULL) r->outside.peers[0]->detached = true;
    door_close(r->s, &r->outside);
    door_close(r->s, &r->inside);
    free(r->ways[0].bytes);
    free(r->ways[1].bytes);
    free(r);
}

static const char question[] = "what is the answer?", answer[] = "forty-two, of course";

static bool is_over(const struct relay *r)
{
    const struct peer *c = r->client;
    return c->in_len == sizeof answer || c->ended || c->closed || (c->connects && c->connect_result < 0);
}

/* One conversation; whatever happens on its way, nobody hears a wrong byte. */
static void converse(struct suite *s, enum spoil spoil, int way, size_t at, size_t seen[2])
{
    struct relay *r = relay_create(s);
    bool asked = false, answered = false;
    r->spoil = spoil;
    r->way = way;
    r->at = at;
    for (int quiet = 0; !is_over(r) && quiet < 400; quiet++) {
        size_t before = r->ways[0].seen + r->ways[1].seen;
        relay_turn(r);
        if (r->ways[0].seen + r->ways[1].seen != before) quiet = 0;
        if (!asked && r->client->connects && r->client->connect_result == 0) {
            peer_send(r->client, question, sizeof question);
            asked = true;
        }
        if (!answered && r->server->in_len == sizeof question && !r->server->ended) {
            assert_memory_equal(r->server->in, question, sizeof question);
            peer_send(r->server, answer, sizeof answer);
            answered = true;
        }
        if (spoil == SPOIL_FLIP && quiet > 40) break; /* a length that is too great: both wait */
    }
    bool whole = spoil == SPOIL_NOTHING || spoil == SPOIL_DELAY;
    if (whole) assert_int_equal(r->client->in_len, sizeof answer);
    assert_memory_equal(r->client->in_len ? r->client->in : (const uint8_t *)"", answer, r->client->in_len);
    assert_memory_equal(r->server->in_len ? r->server->in : (const uint8_t *)"", question, r->server->in_len);
    seen[0] = r->ways[0].seen;
    seen[1] = r->ways[1].seen;
    relay_destroy(r);
}

/* A connection that is cut, delayed or broken at any byte of handshake and records. */
static void spoilt_at_any_byte(void **state)
{
    struct suite *s = suite_create(backend, 2);
    size_t seen[2], unused[2];
    suite_encrypt(s);
    converse(s, SPOIL_NOTHING, 0, 0, seen);
    assert_true(seen[0] > 200 && seen[1] > 500);
    size_t step = s->simulated ? 3 : 4 * 23 / (size_t)test_runs(4);
    for (int way = 0; way < 2; way++)
        for (size_t at = 0; at < seen[way]; at += step)
            for (enum spoil spoil = SPOIL_CUT; spoil < SPOIL_KINDS; spoil++)
                converse(s, spoil, way, at + (size_t)spoil, unused);
    suite_destroy(s);
}

/* Small slices leave in one record. */
static void small_slices_share_a_record(void **state)
{
    struct suite *s = suite_create(backend, 2);
    suite_encrypt(s);
    struct relay *r = relay_create(s);
    RELAY_UNTIL(r, r->client->connects == 1 && r->server->secured == 1);
    for (int i = 0; i < 50; i++) relay_turn(r); /* tickets */
    struct io_slice slices[IO_SEND_SLICES_MAX];
    const size_t len = 100 * IO_SEND_SLICES_MAX;
    uint8_t *bytes = pattern(len, 1);
    for (int i = 0; i < IO_SEND_SLICES_MAX; i++) slices[i] = (struct io_slice){bytes + 100 * i, 100};
    size_t before = r->ways[1].seen;
    r->server->sending = true;
    io_send(r->server->conn, slices, IO_SEND_SLICES_MAX);
    RELAY_UNTIL(r, r->client->in_len == len);
    assert_memory_equal(r->client->in, bytes, len);
    assert_in_range(r->ways[1].seen - before, len, len + 30);
    free(bytes);
    relay_destroy(r);
    suite_destroy(s);
}

static void tells_who_the_client_is(void **state)
{
    if (backend == SUITE_SIM) skip();
    struct suite *s = suite_create(backend, 2);
    struct door d;
    char name[64], small[3];
    suite_encrypt(s);
    uint16_t port = door_open(s, 0, &d, 0, false);
    struct peer *p = peer_connect(s, 1, port);
    UNTIL(s, d.accepted == 1 && d.peers[0]->secured == 1);
    assert_true(io_tls_peer_name(d.peers[0]->conn, TLS_NAME_CN, name, sizeof name));
    assert_string_equal(name, "ada");
    assert_true(io_tls_peer_name(d.peers[0]->conn, TLS_NAME_URI, name, sizeof name));
    assert_string_equal(name, "urn:user:ada");
    assert_false(io_tls_peer_name(d.peers[0]->conn, TLS_NAME_CN, small, sizeof small));
    peer_close(s, p);
    door_close(s, &d);
    suite_destroy(s);
}

/* What a peer does not read, and has been encrypted already, is known. */
static void tells_what_is_on_its_way(void **state)
{
    enum { BYTES = 20 << 20 };
    struct suite *s = suite_create(backend, 2);
    struct door d;
    suite_encrypt(s);
    uint16_t port = door_open(s, 0, &d, 0, false);
    struct peer *p = peer_connect(s, 1, port);
    UNTIL(s, d.accepted == 1 && d.peers[0]->secured == 1);
    uint8_t *bytes = pattern(BYTES, 1);
    suite_settle(s); /* tickets */
    assert_int_equal(io_tls_backlog(d.peers[0]->conn), 0);
    io_recv_pause(p->conn);
    peer_send(d.peers[0], bytes, BYTES);
    suite_settle(s);
    assert_true(d.peers[0]->sending);
    assert_in_range(io_tls_backlog(d.peers[0]->conn), 60000, 200000);
    io_recv_resume(p->conn);
    UNTIL(s, p->in_len == BYTES && !d.peers[0]->sending);
    assert_int_equal(io_tls_backlog(d.peers[0]->conn), 0);
    free(bytes);
    peer_close(s, p);
    door_close(s, &d);
    suite_destroy(s);
}

/* A socket moves in the middle of its handshake, again and again. */
static void moves_while_shaking_hands(void **state)
{
    struct suite *s = suite_create(backend, 3);
    struct door d;
    int error;
    suite_encrypt(s);
    if (backend == SUITE_SIM) io_sim_fault_set(s->world, IO_SIM_NET_DETACH_LATE, 700000); /* of a million */
    uint16_t port = door_open(s, 0, &d, -1, false);
    struct peer *p = peer_new(), *at = NULL;
    p->conn = io_tls_connect(s->ios[1], s->tls_client, "127.0.0.1", port, p, &error);
    UNTIL(s, d.accepted == 1);
    io_socket socket = d.sockets[0];
    for (int move = 0; p->connects == 0 || move < 5; move++) {
        at = peer_new();
        at->conn = io_attach(s->ios[move % 3], socket, at);
        for (int turns = 0; turns < move / 2; turns++) suite_turn(s);
        io_detach(at->conn);
        UNTIL(s, at->detached);
        assert_true(at->in_len == 0 && !at->ended);
        socket = at->socket;
        peer_free(at);
    }
    at = peer_new();
    at->conn = io_attach(s->ios[2], socket, at);
    peer_send(p, "there", 5);
    UNTIL(s, at->in_len == 5 && !p->sending);
    peer_send(at, "here", 4);
    UNTIL(s, p->in_len == 4 && !at->sending);
    peer_close(s, p);
    UNTIL(s, at->ended);
    assert_int_equal(at->end_result, 0);
    peer_close(s, at);
    io_unlisten(d.listener);
    suite_destroy(s);
}

/* Many say hello at once, so most of them wait for their slice when they have to move. */
static void many_move_before_their_slice(void **state)
{
    if (backend == SUITE_SIM) skip(); /* no time passes in a turn: nobody waits for his slice */
    enum { MANY = 24 };
    struct suite *s = suite_create(backend, 4);
    struct door d;
    struct peer *clients[MANY], *at[MANY];
    int error;
    suite_encrypt(s);
    uint16_t port = door_open(s, 0, &d, -1, false);
    for (int i = 0; i < MANY; i++) {
        clients[i] = peer_new();
        clients[i]->conn = io_tls_connect(s->ios[1], s->tls_client, "127.0.0.1", port, clients[i], &error);
    }
    UNTIL(s, d.accepted == MANY);
    suite_settle(s); /* the hellos are there */
    for (int i = 0; i < MANY; i++) {
        at[i] = peer_new();
        at[i]->conn = io_attach(s->ios[2], d.sockets[i], at[i]);
    }
    suite_wait(s, 2, 0);
    for (int i = 0; i < MANY; i++) io_detach(at[i]->conn);
    s->max = 3; /* some leave sooner than others */
    for (int i = 0; i < MANY; i++) UNTIL(s, at[i]->detached);
    s->max = 64;
    for (int i = 0; i < MANY; i++) {
        io_socket socket = at[i]->socket;
        peer_free(at[i]);
        at[i] = peer_new();
        at[i]->conn = io_attach(s->ios[3], socket, at[i]);
    }
    for (int i = 0; i < MANY; i++) {
        UNTIL(s, clients[i]->connects == 1);
        assert_int_equal(clients[i]->connect_result, 0);
        peer_close(s, clients[i]);
        UNTIL(s, at[i]->ended);
        peer_close(s, at[i]);
    }
    io_unlisten(d.listener);
    suite_destroy(s);
}

/* Who says nothing is given up after a while. In real time that is for test/blackbox/clients/tls_test.py. */
static void silence_has_an_end(void **state)
{
    if (backend != SUITE_SIM) skip();
    struct suite *s = suite_create(backend, 2);
    struct door d;
    int error;
    suite_encrypt(s);
    uint16_t port = door_open(s, 0, &d, 0, false);
    struct peer *p = peer_new();
    p->conn = io_connect(s->ios[1], "127.0.0.1", port, p, &error);
    UNTIL(s, d.accepted == 1);
    int64_t began_us = io_sim_now_us(s->world);
    while (!d.peers[0]->ended) {
        io_sim_step(s->world, io_sim_now_us(s->world) + 100000);
        suite_wait(s, 0, 0);
    }
    assert_int_equal(d.peers[0]->end_result, -ETIMEDOUT);
    assert_in_range(io_sim_now_us(s->world) - began_us, TLS_HANDSHAKE_US - 100000, TLS_HANDSHAKE_US + 200000);
    peer_close(s, p);
    door_close(s, &d);
    suite_destroy(s);
}

/* Of those who say nothing an io keeps so many; the oldest go. */
static void silent_ones_are_few(void **state)
{
    enum { MORE = 10, ALL = TLS_HANDSHAKES_MAX + MORE };
    if (backend != SUITE_EPOLL) skip();
    if (io_files_max(2 * ALL + 100) < 2 * ALL + 100) {
        printf("skipped: the limit on open files is too low\n");
        skip();
    }
    struct suite *s = suite_create(backend, 1);
    static struct peer *peers[ALL];
    int others[ALL], ended = 0;
    suite_encrypt(s);
    for (int i = 0; i < ALL; i++) {
        int fds[2];
        assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds), 0);
        peers[i] = peer_new();
        peers[i]->conn = io_attach(s->ios[0], io_tls_accept(s->tls, fds[0]), peers[i]);
        others[i] = fds[1];
    }
    suite_settle(s);
    for (int i = 0; i < ALL; i++) ended += peers[i]->ended;
    assert_int_equal(ended, MORE);
    for (int i = 0; i < MORE; i++) assert_true(peers[i]->ended);
    for (int i = 0; i < ALL; i++) {
        close(others[i]);
        peer_close(s, peers[i]);
    }
    suite_destroy(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(spoilt_at_any_byte),           cmocka_unit_test(small_slices_share_a_record),
        cmocka_unit_test(tells_who_the_client_is),      cmocka_unit_test(moves_while_shaking_hands),
        cmocka_unit_test(many_move_before_their_slice), cmocka_unit_test(silence_has_an_end),
        cmocka_unit_test(silent_ones_are_few),          cmocka_unit_test(tells_what_is_on_its_way),
    };
    tls_files_make();
    int failed = suite_main("TLS", &backend, tests, ARRAY_LEN(tests));
    tls_files_remove();
    return failed;
}
