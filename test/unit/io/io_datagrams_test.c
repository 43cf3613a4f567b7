/* Datagrams over every backend: the receiver is a socket of this program's, or the simulated world's. */
#include "test/unit/support/io_suite.h"
#include "io/os/posix.h"
#include "sim/io/sim_fault.h"

#define SIM_PORT 8125

static enum suite_backend backend;

struct receiver {
    struct suite *suite;
    char address[64];
    uint16_t port; /* once it has been open */
    int fd;
    struct io_sim_receiver *simulated;
};

static void receiver_open(struct receiver *r)
{
    bool is_unix = r->address[0] == '/';
    union posix_address at;
    socklen_t len;
    if (r->suite->simulated) {
        r->port = is_unix ? 0 : SIM_PORT;
        r->simulated = io_sim_receiver_open(r->suite->world, is_unix ? r->address : NULL, r->port, 10);
        return;
    }
    assert_int_equal(posix_connect_address(r->address, r->port, &at, &len), 0);
    r->fd = socket(at.any.sa_family, SOCK_DGRAM | SOCK_NONBLOCK, 0);
    assert_int_equal(bind(r->fd, &at.any, len), 0);
    assert_int_equal(getsockname(r->fd, &at.any, &len), 0);
    r->port = is_unix ? 0 : ntohs(at.v4.sin_port);
}

static void receiver_close(struct receiver *r)
{
    if (r->suite->simulated) return io_sim_receiver_close(r->simulated);
    close(r->fd);
    if (r->address[0] == '/') unlink(r->address);
}

/* "": nothing is there. */
static const char *received(struct receiver *r, char text[16])
{
    int64_t len =
        r->suite->simulated ? io_sim_receiver_take(r->simulated, text, 15) : recv(r->fd, text, 15, 0);
    text[len < 0 ? 0 : len] = 0;
    return text;
}

static struct io_datagrams *begin(struct receiver *r, bool is_unix)
{
    int error = 0;
    *r = (struct receiver){.suite = suite_create(backend, 1), .address = "127.0.0.1"};
    if (is_unix) snprintf(r->address, sizeof(r->address), "/tmp/weft-datagrams-%d", getpid());
    receiver_open(r);
    struct io_datagrams *to = io_datagrams_open(r->suite->ios[0], r->address, r->port, &error);
    assert_non_null(to);
    return to;
}

static void finish(struct receiver *r, struct io_datagrams *to)
{
    io_datagrams_close(to);
    receiver_close(r);
    suite_destroy(r->suite);
}

static void a_receiver_goes_and_comes_back(void **state)
{
    for (int is_unix = 0; is_unix < 2; is_unix++) {
        struct receiver r;
        char text[16];
        struct io_datagrams *to = begin(&r, is_unix);
        assert_int_equal(io_datagrams_send(to, "one", 3), 0);
        assert_int_equal(io_datagrams_send(to, "two", 3), 0);
        assert_string_equal(received(&r, text), "one");
        assert_string_equal(received(&r, text), "two");
        receiver_close(&r);
        for (int i = 0; i < 3; i++) assert_int_equal(io_datagrams_send(to, "lost", 4), -ECONNREFUSED);
        receiver_open(&r);
        assert_int_equal(io_datagrams_send(to, "three", 5), 0);
        assert_string_equal(received(&r, text), "three");
        assert_string_equal(received(&r, text), "");
        finish(&r, to);
    }
}

static void a_receiver_that_does_not_read_keeps_nobody_waiting(void **state)
{
    for (int is_unix = 0; is_unix < 2; is_unix++) {
        struct receiver r;
        char text[16];
        struct io_datagrams *to = begin(&r, is_unix);
        int sent = 0, got = 0, result = 0;
        while (sent < 50000 && (result = io_datagrams_send(to, "x", 1)) == 0) sent++;
        while (received(&r, text)[0]) got++;
        assert_int_equal(result, is_unix ? -EAGAIN : 0);
        assert_true(got > 0 && (is_unix ? got == sent : got < sent));
        assert_int_equal(io_datagrams_send(to, "again", 5), 0);
        assert_string_equal(received(&r, text), "again");
        finish(&r, to);
    }
}

static void too_large_for_udp(void **state)
{
    static char large[70000];
    struct receiver r;
    struct io_datagrams *to = begin(&r, false);
    assert_int_equal(io_datagrams_send(to, large, sizeof(large)), -EMSGSIZE);
    assert_int_equal(io_datagrams_send(to, large, 1432), 0);
    finish(&r, to);
}

static void simulated_ways_lose_them_in_silence(void **state)
{
    if (backend != SUITE_SIM) return;
    struct suite *s = suite_create(backend, 1);
    struct io_world *far = io_sim_node(s->world, "far");
    struct receiver r = {s, .simulated = io_sim_receiver_open(far, NULL, SIM_PORT, 10)};
    char text[16];
    int error = 0;
    struct io_datagrams *to = io_datagrams_open(s->ios[0], "far", SIM_PORT, &error);
    io_sim_cut(s->world, far, true);
    assert_int_equal(io_datagrams_send(to, "cut", 3), 0);
    io_sim_cut(s->world, far, false);
    assert_int_equal(io_datagrams_send(to, "open", 4), 0);
    assert_string_equal(received(&r, text), "open");
    finish(&r, to);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_receiver_goes_and_comes_back),
        cmocka_unit_test(a_receiver_that_does_not_read_keeps_nobody_waiting),
        cmocka_unit_test(too_large_for_udp),
        cmocka_unit_test(simulated_ways_lose_them_in_silence),
    };
    return suite_main("datagrams", &backend, tests, ARRAY_LEN(tests));
}
