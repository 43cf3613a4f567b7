/* Connects by host name over the real backends. The names are this program's own: it has a getaddrinfo() that
 * knows the table below, in place of the system's. */
#include "test/unit/support/io_suite.h"
#include "io/os/posix.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <stdatomic.h>

static enum suite_backend backend;

static const struct {
    const char *name;
    const char *addresses[4]; /* what they listen to is 127.0.0.1 */
} hosts[] = {{"one.test", {"127.0.0.1"}},
             {"third.test", {"127.0.0.2", "::1", "127.0.0.1"}},
             {"silent.test", {"127.0.0.9", "127.0.0.1"}},
             {"refused.test", {"::1", "127.0.0.2"}},
             {"slow.test", {"127.0.0.1"}}};

static atomic_bool gate_closed; /* slow.test is not answered yet */
static atomic_int answered;

/* Addresses in the order of their names; each is one block. */
int getaddrinfo(const char *name, const char *service, const struct addrinfo *wanted, struct addrinfo **found)
{
    struct addrinfo **end = found;
    *found = NULL;
    CHECK(service == NULL && wanted->ai_socktype == SOCK_STREAM);
    while (strcmp(name, "slow.test") == 0 && atomic_load(&gate_closed)) usleep(1000);
    for (size_t i = 0; i < ARRAY_LEN(hosts); i++) {
        for (int k = 0; strcmp(name, hosts[i].name) == 0 && hosts[i].addresses[k] != NULL; k++) {
            struct addrinfo *a = calloc(1, sizeof(*a) + sizeof(union posix_address));
            socklen_t len;
            CHECK(a != NULL);
            a->ai_addr = (struct sockaddr *)(a + 1);
            CHECK(posix_parse_address(hosts[i].addresses[k], 0, (union posix_address *)a->ai_addr, &len) ==
                  0);
            a->ai_family = a->ai_addr->sa_family;
            a->ai_addrlen = len;
            *end = a;
            end = &a->ai_next;
        }
    }
    atomic_fetch_add(&answered, 1);
    return *found != NULL ? 0 : EAI_NONAME;
}

void freeaddrinfo(struct addrinfo *a)
{
    while (a != NULL) {
        struct addrinfo *next = a->ai_next;
        free(a);
        a = next;
    }
}

static struct peer *begin(struct suite *s, const char *name, uint16_t port)
{
    int error = 1;
    struct peer *p = peer_new();
    p->conn = io_connect(s->ios[1], name, port, p, &error);
    assert_int_equal(error, 0);
    return p;
}

static void connects_by_name(void **state)
{
    static const char *const names[] = {"one.test", "third.test"};
    struct suite *s = suite_create(backend, 2);
    struct door d;
    uint16_t port = door_open(s, 0, &d, 0, true);
    char address[IO_ADDRESS_MAX], wanted[IO_ADDRESS_MAX];
    snprintf(wanted, sizeof(wanted), "127.0.0.1:%u", port);
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        struct peer *p = begin(s, names[i], port);
        UNTIL(s, p->connects == 1);
        assert_int_equal(p->connect_result, 0);
        io_peer_address(p->conn, address);
        assert_string_equal(address, wanted);
        peer_send(p, "hello", 5);
        UNTIL(s, p->in_len == 5);
        assert_memory_equal(p->in, "hello", 5);
        peer_close(s, p);
    }
    door_close(s, &d);
    suite_destroy(s);
}

static void fails_when_no_address_is_left(void **state)
{
    static const struct {
        const char *name;
        int result;
    } cases[] = {{"refused.test", -ECONNREFUSED}, {"none.test", -EHOSTUNREACH}, {"", -ECONNREFUSED}};
    struct suite *s = suite_create(backend, 2);
    struct door d;
    uint16_t port = door_open(s, 0, &d, 0, true);
    io_unlisten(d.listener);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct peer *p = begin(s, cases[i].name, port);
        UNTIL(s, p->connects == 1);
        assert_int_equal(p->connect_result, cases[i].result);
        peer_close(s, p);
    }
    suite_destroy(s);
}

/* Turns go on while a name server thinks. Who closes does not wait for it, nor does an io that ends. */
static void nobody_waits_for_a_name(void **state)
{
    struct suite *s = suite_create(backend, 2);
    struct door d;
    uint16_t port = door_open(s, 0, &d, 0, true);
    int before = atomic_load(&answered);
    atomic_store(&gate_closed, true);
    struct peer *stays = begin(s, "slow.test", port), *closes = begin(s, "slow.test", port);
    struct peer *quick = begin(s, "one.test", port);
    UNTIL(s, quick->connects == 1);
    peer_close(s, quick);
    io_close(closes->conn);
    UNTIL(s, closes->closed);
    assert_int_equal(closes->connect_result, -ECANCELED);
    assert_int_equal(stays->connects, 0);
    atomic_store(&gate_closed, false);
    UNTIL(s, stays->connects == 1);
    assert_int_equal(stays->connect_result, 0);
    peer_close(s, stays);
    peer_free(closes);

    atomic_store(&gate_closed, true);
    struct peer *left = begin(s, "slow.test", port);
    door_close(s, &d);
    suite_destroy(s);
    peer_free(left);
    atomic_store(&gate_closed, false);
    while (atomic_load(&answered) < before + 4) usleep(1000);
}

/* An address whose machine is silent: here one whose queue of connections is full. */
static void a_silent_address_is_left_for_the_next(void **state)
{
    if (backend != SUITE_EPOLL) skip(); /* some seconds, and what is tested is common to both */
    struct suite *s = suite_create(backend, 2);
    struct door d;
    uint16_t port = door_open(s, 0, &d, 0, true);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
    int fillers[4], listener = socket(AF_INET, SOCK_STREAM, 0);
    inet_pton(AF_INET, "127.0.0.9", &address.sin_addr);
    assert_int_equal(bind(listener, (struct sockaddr *)&address, sizeof(address)), 0);
    assert_int_equal(listen(listener, 0), 0);
    for (int i = 0; i < 4; i++) {
        fillers[i] = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
        connect(fillers[i], (struct sockaddr *)&address, sizeof(address));
    }
    int64_t begin_us = suite_now_us();
    struct peer *p = begin(s, "silent.test", port);
    UNTIL(s, p->connects == 1);
    assert_int_equal(p->connect_result, 0);
    assert_true(suite_now_us() - begin_us >= 500000);
    peer_close(s, p);
    for (int i = 0; i < 4; i++) close(fillers[i]);
    close(listener);
    door_close(s, &d);
    suite_destroy(s);
}

/* They go to each address in turn, until one is not refused; and nobody waits for the name. */
static void datagrams_find_their_receiver(void **state)
{
    struct suite *s = suite_create(backend, 1);
    union posix_address at;
    socklen_t len;
    char got[8];
    int error = 0, fd = socket(AF_INET, SOCK_DGRAM, 0);
    assert_int_equal(posix_parse_address("127.0.0.1", 0, &at, &len), 0);
    assert_int_equal(bind(fd, &at.any, len), 0);
    assert_int_equal(getsockname(fd, &at.any, &len), 0);
    const char *const names[] = {"third.test", "slow.test", "nobody.test"};
    struct io_datagrams *to[3];
    atomic_store(&gate_closed, true);
    for (int i = 0; i < 3; i++) to[i] = io_datagrams_open(s->ios[0], names[i], ntohs(at.v4.sin_port), &error);
    UNTIL(s, io_datagrams_send(to[0], "third", 5) == 0);
    assert_int_equal(recv(fd, got, sizeof(got), MSG_DONTWAIT), 5);
    assert_int_equal(io_datagrams_send(to[1], "slow", 4), -EINPROGRESS);
    atomic_store(&gate_closed, false);
    UNTIL(s, io_datagrams_send(to[1], "slow", 4) == 0);
    assert_int_equal(recv(fd, got, sizeof(got), MSG_DONTWAIT), 4);
    UNTIL(s, io_datagrams_send(to[2], "none", 4) == -EHOSTUNREACH);
    for (int i = 0; i < 3; i++) io_datagrams_close(to[i]);
    close(fd);
    suite_destroy(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(connects_by_name),
        cmocka_unit_test(fails_when_no_address_is_left),
        cmocka_unit_test(nobody_waits_for_a_name),
        cmocka_unit_test(datagrams_find_their_receiver),
        cmocka_unit_test(a_silent_address_is_left_for_the_next),
    };
    return suite_main_real("host names", &backend, tests, ARRAY_LEN(tests));
}
