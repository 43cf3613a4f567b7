/* cluster/home/lag.h: the age of the oldest entry that a follower lacks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cluster/home/lag.h"

#define TICK_US INT64_C(100000)

/* One entry in each tick. Follower A lacks the last `behind`; B has stopped at `stuck`, or keeps up. */
static void check_steady_lag(int64_t behind, uint64_t stuck, int64_t least_percent)
{
    struct home_lag lag = {0};
    for (int64_t tick = 1; tick < 20 * behind; tick++) {
        const uint64_t index = tick > behind ? (uint64_t)(tick - behind) : 0;
        home_lag_sample(&lag, (uint64_t)tick, stuck < index ? stuck : index, tick * TICK_US);
        if (!index) continue;
        const int64_t true_us = (behind - 1) * TICK_US;
        assert_in_range(home_lag_us(&lag, index, tick * TICK_US), true_us * least_percent / 100, true_us);
        const int64_t stuck_us = (tick - (int64_t)stuck - 1) * TICK_US;
        if (stuck < index)
            assert_in_range(home_lag_us(&lag, stuck, tick * TICK_US), stuck_us * 98 / 100, stuck_us);
        assert_int_equal(home_lag_us(&lag, (uint64_t)tick, tick * TICK_US), 0);
    }
}

static void a_short_lag_is_exact(void **state)
{
    check_steady_lag(100, UINT64_MAX, 100);
}

static void a_long_lag_does_not_swing(void **state)
{
    check_steady_lag(6000, UINT64_MAX, 90);
}

static void a_follower_that_is_down_does_not_hide_another(void **state)
{
    check_steady_lag(400, 7, 50);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_short_lag_is_exact),
        cmocka_unit_test(a_long_lag_does_not_swing),
        cmocka_unit_test(a_follower_that_is_down_does_not_hide_another),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
