/* The world of memory: peers as functions, connections that move between ios, sleep and wake-ups. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <errno.h>
#include <string.h>

#include "base/check.h"
#include "io/virtual/memory.h"

#define FAR_US 60000000

/* Says "ping" so many times, each after four bytes have come. */
struct speaker {
    struct memory_peer peer;
    int pings;
    char heard[64];
    size_t heard_len;
    bool closed;
};

static const uint8_t *speaker_next(struct memory_peer *peer, size_t *len)
{
    static const uint8_t ping[4 + IO_RECV_SLACK] = "ping";
    struct speaker *s = (struct speaker *)peer;
    if (s->pings-- == 0) return NULL;
    *len = 4;
    return ping;
}

static bool speaker_take(struct memory_peer *peer, const struct io_slice *slices, int count)
{
    struct speaker *s = (struct speaker *)peer;
    for (int i = 0; i < count; i++) {
        memcpy(s->heard + s->heard_len, slices[i].ptr, slices[i].len);
        s->heard_len += slices[i].len;
    }
    return s->heard_len % 4 == 0;
}

static void speaker_closed(struct memory_peer *peer)
{
    ((struct speaker *)peer)->closed = true;
}

struct fixture {
    struct io_world *world;
    struct io *first, *second;
    struct io_listener *listener;
    struct speaker speaker;
};

static void set_up(struct fixture *f, int pings)
{
    int error = 0;
    memset(f, 0, sizeof *f);
    f->speaker = (struct speaker){.peer = {speaker_next, speaker_take, speaker_closed}, .pings = pings};
    f->world = io_memory_world_create(&error);
    f->first = io_create(f->world, &error);
    f->second = io_create(f->world, &error);
    assert_int_equal(io_memory_connect(f->world, &f->speaker.peer), -ECONNREFUSED);
    assert_int_equal(io_listen_tcp(f->first, "*", 6379, 10, f, &f->listener), 0);
    assert_int_equal(io_memory_connect(f->world, &f->speaker.peer), 0);
}

static void tear_down(struct fixture *f)
{
    io_destroy(f->first);
    io_destroy(f->second);
    io_world_destroy(f->world);
}

/* The one completion of the next turn. */
static struct io_completion turn(struct io *io, enum io_op op)
{
    struct io_completion c[4];
    assert_int_equal(io_wait(io, io_monotonic_us(io) + FAR_US, c, 4), 1);
    assert_int_equal(c[0].op, op);
    return c[0];
}

static void assert_ping(struct io_completion c)
{
    assert_int_equal(c.result, 4);
    assert_memory_equal(c.data, "ping", 4);
}

static void test_conversation(void **state)
{
    struct fixture f;
    set_up(&f, 2);
    struct io_completion c[4];
    struct io_slice answer[] = {{"po", 2}, {"ng", 2}};
    struct io_conn *conn = io_attach(f.first, turn(f.first, IO_ACCEPT).socket, &f);
    assert_non_null(conn);
    assert_ping(turn(f.first, IO_RECV));
    io_send_lazy(conn, answer, 1); /* half an answer: nothing to wake up for */
    assert_int_equal(io_wait(f.first, io_monotonic_us(f.first) + 1000, c, 4), 1);
    assert_int_equal(c[0].op, IO_SENT);
    io_send(conn, answer + 1, 1);
    assert_int_equal(io_wait(f.first, io_monotonic_us(f.first) + FAR_US, c, 4), 2);
    assert_int_equal(c[0].op, IO_SENT);
    assert_int_equal(c[0].result, 2);
    assert_ping(c[1]);
    io_send(conn, answer, 2);
    assert_int_equal(io_wait(f.first, io_monotonic_us(f.first) + FAR_US, c, 4), 2);
    assert_int_equal(c[1].op, IO_RECV);
    assert_int_equal(c[1].result, 0); /* the end */
    io_close(conn);
    assert_false(f.speaker.closed);
    turn(f.first, IO_CLOSED);
    assert_true(f.speaker.closed);
    assert_int_equal(f.speaker.heard_len, 8);
    assert_memory_equal(f.speaker.heard, "pongpong", 8);
    tear_down(&f);
}

static void test_moves_to_another_io(void **state)
{
    struct fixture f;
    set_up(&f, 1);
    struct io_conn *conn = io_attach(f.first, turn(f.first, IO_ACCEPT).socket, &f);
    io_recv_pause(conn);
    io_detach(conn);
    conn = io_attach(f.second, turn(f.first, IO_DETACHED).socket, &f);
    assert_ping(turn(f.second, IO_RECV));
    io_close(conn);
    turn(f.second, IO_CLOSED);
    tear_down(&f);
}

static void wake_later(void *target)
{
    io_stall(target, 20000);
    io_wake(target);
}

static void test_sleep_and_wake(void **state)
{
    struct fixture f;
    struct io_completion c[4];
    int error = 0;
    set_up(&f, 1);
    int64_t start = io_monotonic_us(f.second);
    assert_int_equal(io_wait(f.second, start + 20000, c, 4), 0);
    assert_true(io_monotonic_us(f.second) >= start + 20000);
    io_wake(f.second); /* before the sleep: kept */
    start = io_monotonic_us(f.second);
    assert_int_equal(io_wait(f.second, start + FAR_US, c, 4), 0);
    struct io_thread *thread = io_thread_start("waker", wake_later, f.second, &error);
    assert_int_equal(io_wait(f.second, start + FAR_US, c, 4), 0);
    assert_true(io_monotonic_us(f.second) < start + FAR_US);
    io_thread_join(thread);
    tear_down(&f); /* with a connection that nobody has accepted */
    assert_true(f.speaker.closed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_conversation),
        cmocka_unit_test(test_moves_to_another_io),
        cmocka_unit_test(test_sleep_and_wake),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
