/* The floor of a member's time (cluster/clock.c), on clocks that the test moves. */
#include "cluster/internal.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "io/backend.h"

#define STEP_US 100000

struct fixture {
    struct io io; /* first */
    int64_t monotonic_us, wall_zero_us;
    struct membership_status status;
    struct cluster_thread thread;
    struct cluster shared;
};

static int64_t monotonic_us(struct io *io)
{
    return ((struct fixture *)io)->monotonic_us;
}

static int64_t realtime_us(struct io *io)
{
    return monotonic_us(io) + ((struct fixture *)io)->wall_zero_us;
}

/* The thread reads the time, and then has no CPU for `pause_us`. Returns the floor's lead on the wall
 * clock. */
static int64_t step(struct fixture *f, int64_t after_us, int64_t pause_us)
{
    f->monotonic_us += after_us;
    f->thread.now_us = f->monotonic_us;
    f->monotonic_us += pause_us;
    clock_protocol.prepare(&f->thread);
    return atomic_load(&f->shared.floor_ms) - realtime_us(&f->io) / 1000;
}

static int set_up(void **state)
{
    static const struct io_ops ops = {.monotonic_us = monotonic_us, .realtime_us = realtime_us};
    struct fixture *f = aligned_alloc(alignof(struct fixture), sizeof *f);
    if (!f) return -1;
    memset(f, 0, sizeof *f);
    f->io.ops = &ops;
    f->wall_zero_us = INT64_C(1700000000000000);
    f->status.state = MEMBERSHIP_SERVING;
    f->shared.node = 1;
    f->shared.skew_max_us = 500000;
    f->thread.io = &f->io;
    f->thread.shared = &f->shared;
    f->thread.status = &f->status;
    f->thread.clock = calloc(1, clock_protocol.state_bytes);
    *state = f;
    return f->thread.clock && clock_protocol.start(&f->thread, NULL) ? 0 : -1;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    free(f->thread.clock);
    free(f);
    return 0;
}

/* A floor in the future would make keys expire early. */
static void a_pause_of_the_thread_does_not_put_time_ahead(void **state)
{
    assert_int_equal(step(*state, STEP_US, 0), 0);
    assert_int_equal(step(*state, STEP_US, 3000000), 0);
    assert_int_equal(step(*state, 0, 0), 0);
    assert_int_equal(step(*state, STEP_US, 0), 0);
}

static void time_runs_slower_after_the_clock_is_set_back(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(step(f, 1600000, 0), 0);
    f->wall_zero_us -= 2000000;
    assert_int_equal(step(f, 1600000, 0), 1900);
    assert_int_equal(step(f, 16000000, 0), 900);
    assert_int_equal(step(f, 16000000, 0), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_pause_of_the_thread_does_not_put_time_ahead, set_up, tear_down),
        cmocka_unit_test_setup_teardown(time_runs_slower_after_the_clock_is_set_back, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
