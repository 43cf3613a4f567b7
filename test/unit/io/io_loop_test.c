/* Shared event loops (io/loop.h), with guests of each real backend. The loop under test has no deadline of
 * its own, so a lost event makes a test fail instead of slowing it down. */
#include "test/unit/support/io_suite.h"

#include <pthread.h>
#include <stdatomic.h>
#include <sys/socket.h>

#include "io/loop.h"

#define PATIENCE_US 60000000
#define GUESTS      3

static enum suite_backend backend;

struct fixture {
    struct suite *suite;
    struct io *io;
    struct io_thread *thread;
    int socket; /* the test's end of a connection that the loop reads */
    pthread_t test_thread;
    /* To the loop. */
    _Atomic bool stops, wants_to_block;
    _Atomic uint64_t asked[GUESTS];
    _Atomic int64_t alarm_us;
    struct io *_Atomic waiters[GUESTS]; /* are woken by each iteration */
    /* From it. */
    _Atomic uint64_t answered[GUESTS], received, received_by_test, iterations_by_test, blocks, alarms;
    int depth; /* no two iterations overlap */
};

static int64_t iterate(void *context, int64_t until_us)
{
    struct fixture *f = context;
    struct io_completion out[4];
    const bool is_test = pthread_equal(pthread_self(), f->test_thread);
    CHECK(!f->depth);
    f->depth++;
    const int count = io_wait(f->io, until_us, out, ARRAY_LEN(out));
    for (int i = 0; i < count; i++) {
        CHECK(out[i].op == IO_RECV && out[i].result > 0);
        f->received_by_test += is_test;
        f->received += (uint64_t)out[i].result;
    }
    f->iterations_by_test += is_test;
    if (f->wants_to_block && io_loop_may_block(f->io)) {
        CHECK(!is_test);
        f->wants_to_block = false;
        f->blocks++;
    }
    if (f->alarm_us && io_monotonic_us(f->io) >= f->alarm_us) {
        f->alarm_us = 0;
        f->alarms++;
    }
    for (int i = 0; i < GUESTS; i++) {
        f->answered[i] = f->asked[i];
        if (f->waiters[i]) io_wake(f->waiters[i]);
    }
    f->depth--;
    const int64_t alarm_us = f->alarm_us;
    return f->stops ? IO_LOOP_ENDED : alarm_us ? alarm_us : INT64_MAX;
}

static void run_loop(void *context)
{
    io_loop_run(((struct fixture *)context)->io, iterate, context);
}

static int begin(void **state)
{
    struct fixture *f = *state = calloc(1, sizeof *f);
    int error = 0, ends[2];
    assert_non_null(f);
    f->suite = suite_create(backend, GUESTS);
    f->io = io_create_shared(f->suite->world, &error);
    assert_non_null(f->io);
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends), 0);
    assert_non_null(io_attach(f->io, ends[0], f));
    f->socket = ends[1];
    f->test_thread = pthread_self();
    f->waiters[0] = f->suite->ios[0];
    f->thread = io_thread_start("loop", run_loop, f, &error);
    assert_non_null(f->thread);
    return 0;
}

static int end(void **state)
{
    struct fixture *f = *state;
    io_loop_leave(f->suite->ios[0]);
    f->stops = true;
    io_wake(f->io);
    io_thread_join(f->thread);
    io_destroy(f->io);
    close(f->socket);
    suite_destroy(f->suite);
    free(f);
    return 0;
}

static void await_count(struct io *own, _Atomic uint64_t *count, uint64_t wanted)
{
    const int64_t until_us = io_monotonic_us(own) + PATIENCE_US;
    while (*count < wanted) {
        CHECK(io_monotonic_us(own) < until_us);
        io_wait(own, until_us, &(struct io_completion){0}, 1);
    }
}

static void ask(struct fixture *f, int guest)
{
    const uint64_t number = ++f->asked[guest];
    io_loop_ask(f->suite->ios[guest], f->io);
    io_wait(f->suite->ios[guest], 0, &(struct io_completion){0}, 1);
    await_count(f->suite->ios[guest], &f->answered[guest], number);
}

/* The loop's own thread may be running it, or may take it back at any time. */
static void become_watcher(struct fixture *f)
{
    const int64_t until_us = io_monotonic_us(f->suite->ios[0]) + PATIENCE_US;
    for (const uint64_t before = f->iterations_by_test; f->iterations_by_test == before; ask(f, 0))
        assert_true(io_monotonic_us(f->suite->ios[0]) < until_us);
}

static void send_byte(const struct fixture *f)
{
    assert_int_equal(write(f->socket, "x", 1), 1);
}

static void a_guest_gets_the_answer_to_what_it_has_asked(void **state)
{
    struct fixture *f = *state;
    for (uint64_t sent = 1; f->received_by_test < 10; sent++) {
        assert_true(sent < 10000);
        become_watcher(f);
        send_byte(f);
        await_count(f->suite->ios[0], &f->received, sent);
    }
}

static void the_own_thread_takes_over_from_a_guest_that_hangs(void **state)
{
    struct fixture *f = *state;
    become_watcher(f);
    send_byte(f);
    for (int64_t waited_us = 0; !f->received; waited_us += 1000) {
        assert_true(waited_us < PATIENCE_US);
        usleep(1000);
    }
    assert_int_equal(f->received_by_test, 0);
}

static void only_the_own_thread_blocks(void **state)
{
    struct fixture *f = *state;
    become_watcher(f);
    f->wants_to_block = true;
    ask(f, 0);
    await_count(f->suite->ios[0], &f->blocks, 1);
}

static void a_deadline_that_a_helper_has_set_is_kept(void **state)
{
    struct fixture *f = *state;
    for (uint64_t round = 1; round <= 20; round++) {
        if (round > 10) become_watcher(f);
        f->alarm_us = io_monotonic_us(f->suite->ios[0]) + 2000;
        io_loop_help(f->io);
        await_count(f->suite->ios[0], &f->alarms, round);
    }
}

struct asker {
    struct fixture *fixture;
    int index;
};

static void keep_asking(void *context)
{
    const struct asker *asker = context;
    struct fixture *f = asker->fixture;
    struct io *own = f->suite->ios[asker->index];
    for (int i = 0; i < 5000; i++) {
        const uint64_t number = ++f->asked[asker->index];
        if (i % 7 == 0) io_loop_help(f->io);
        if (i % 7 != 0) io_loop_ask(own, f->io);
        await_count(own, &f->answered[asker->index], number);
    }
    io_loop_leave(own);
}

static void no_request_or_event_is_lost_among_several_guests(void **state)
{
    struct fixture *f = *state;
    struct asker askers[GUESTS];
    struct io_thread *threads[GUESTS];
    int error = 0;
    for (int i = 1; i < GUESTS; i++) {
        askers[i] = (struct asker){f, i};
        f->waiters[i] = f->suite->ios[i];
        threads[i] = io_thread_start("guest", keep_asking, &askers[i], &error);
        assert_non_null(threads[i]);
    }
    for (uint64_t sent = 1; sent <= 5000; sent++) {
        if (sent % 2) ask(f, 0);
        send_byte(f);
        await_count(f->suite->ios[0], &f->received, sent);
    }
    for (int i = 1; i < GUESTS; i++) io_thread_join(threads[i]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_guest_gets_the_answer_to_what_it_has_asked, begin, end),
        cmocka_unit_test_setup_teardown(the_own_thread_takes_over_from_a_guest_that_hangs, begin, end),
        cmocka_unit_test_setup_teardown(only_the_own_thread_blocks, begin, end),
        cmocka_unit_test_setup_teardown(a_deadline_that_a_helper_has_set_is_kept, begin, end),
        cmocka_unit_test_setup_teardown(no_request_or_event_is_lost_among_several_guests, begin, end),
    };
    return suite_main_real("shared loops", &backend, tests, ARRAY_LEN(tests));
}
