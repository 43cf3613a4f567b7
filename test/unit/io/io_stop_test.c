/* What a process needs of io to stop and start again, over the real backends: a close always completes, and
 * the addresses of a killed process are free as soon as it has exited. */
#include "test/unit/support/io_suite.h"

#include <arpa/inet.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/wait.h>

#define SEND_BYTES (1u << 20) /* far more than the socket buffers below hold */
#define ROUNDS     160        /* io_uring retries a blocked send 128 times, then hands it to a worker */

static enum suite_backend backend;

/* A client that never reads. */
static int connect_idle_client(uint16_t port)
{
    struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0), small = 4096;
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &small, sizeof small), 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&address, sizeof address), 0);
    return fd;
}

/* Once the peer has closed its side, the socket always polls as ready, and the kernel retries the send again
 * and again. The close comes after each number of such retries. */
static void close_ends_a_send_that_the_kernel_retries(void **state)
{
    struct suite *s = suite_create(backend, 1);
    uint8_t *bytes = pattern(SEND_BYTES, 1);
    for (int round = 0; round < ROUNDS; round++) {
        struct door door;
        int client = connect_idle_client(door_open(s, 0, &door, 0, false)), small = 4096;
        UNTIL(s, door.accepted == 1);
        struct peer *server = door.peers[0];
        assert_int_equal(setsockopt((int)door.sockets[0], SOL_SOCKET, SO_SNDBUF, &small, sizeof small), 0);
        peer_send(server, bytes, SEND_BYTES);
        suite_wait(s, 0, 0);
        assert_int_equal(shutdown(client, SHUT_WR), 0);
        UNTIL(s, server->ended);
        for (int turn = 0; turn < round; turn++) suite_wait(s, 0, 0);
        assert_true(server->sending);
        io_close(server->conn);
        /* One long wait, as in a server that stops: io has to wake up by itself. */
        int64_t give_up_us = io_monotonic_us(s->ios[0]) + 20000000;
        while (!server->closed && io_monotonic_us(s->ios[0]) < give_up_us) suite_wait(s, 0, give_up_us);
        assert_true(server->closed);
        assert_int_equal(server->sent_result, -ECANCELED);
        door_close(s, &door);
        close(client);
    }
    free(bytes);
    suite_destroy(s);
}

/* The child: listens, tells its port, and waits to be killed. */
[[noreturn]] static void listen_until_killed(const char *path, int to_parent)
{
    struct suite *s = suite_create(backend, 1);
    struct door tcp, local = {.kind = USER_DOOR};
    uint16_t port = door_open(s, 0, &tcp, 0, false);
    CHECK(io_listen_unix(s->ios[0], path, 0, 8, &local, &local.listener) == 0);
    suite_wait(s, 0, 0);
    CHECK(write(to_parent, &port, sizeof port) == sizeof port);
    for (;;) suite_wait(s, 0, INT64_MAX);
}

static void addresses_are_free_once_a_killed_process_has_exited(void **state)
{
    char path[64];
    snprintf(path, sizeof path, "/tmp/weft-io-stop-%d.sock", (int)getpid());
    struct suite *s = suite_create(SUITE_EPOLL, 1);
    for (int round = 0; round < 20; round++) {
        struct io_listener *tcp, *local;
        uint16_t port;
        int ends[2];
        assert_int_equal(pipe(ends), 0);
        pid_t child = fork();
        if (child == 0) listen_until_killed(path, ends[1]);
        close(ends[1]);
        assert_int_equal(read(ends[0], &port, sizeof port), sizeof port);
        close(ends[0]);
        int tcp_while_alive = io_listen_tcp(s->ios[0], "127.0.0.1", port, 8, NULL, &tcp);
        int local_while_alive = io_listen_unix(s->ios[0], path, 0, 8, NULL, &local);
        assert_int_equal(kill(child, SIGKILL), 0);
        assert_int_equal(waitpid(child, NULL, 0), child);
        assert_int_equal(tcp_while_alive, -EADDRINUSE);
        assert_int_equal(local_while_alive, -EADDRINUSE);
        assert_int_equal(io_listen_tcp(s->ios[0], "127.0.0.1", port, 8, NULL, &tcp), 0);
        assert_int_equal(io_listen_unix(s->ios[0], path, 0, 8, NULL, &local), 0);
        io_unlisten(tcp);
        io_unlisten(local);
    }
    suite_destroy(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(close_ends_a_send_that_the_kernel_retries),
        cmocka_unit_test(addresses_are_free_once_a_killed_process_has_exited),
    };
    return suite_main_real("stopping", &backend, tests, ARRAY_LEN(tests));
}
