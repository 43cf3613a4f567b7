/* The time between two frames (cluster/stream/interval.h). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cluster/stream/interval.h"

#define MB UINT64_C(1048576)

static int64_t interval_us(uint64_t writes_per_s, uint64_t write_bytes, uint64_t backlog_bytes)
{
    const struct frame_traffic traffic = {5000000, writes_per_s / 10, writes_per_s / 10 * write_bytes};
    return frame_interval_us(&traffic, traffic.since_us + 100000, backlog_bytes);
}

static void test_grows_with_the_load(void **state)
{
    assert_int_equal(interval_us(0, 100, 256 * MB), 1500);
    assert_int_equal(interval_us(20000, 100, 256 * MB), 1500);
    assert_int_equal(interval_us(60000, 100, 256 * MB), 4500);
    assert_int_equal(interval_us(1000000, 100, 256 * MB), 8000);
}

static void test_frames_stay_small(void **state)
{
    assert_int_equal(interval_us(256000, 1024, 256 * MB), 4000);
    assert_int_equal(interval_us(256000, 100000, 256 * MB), 1500);
    assert_int_equal(interval_us(256000, 128, MB), 2000);
}

static void test_no_time_has_passed(void **state)
{
    assert_int_equal(frame_interval_us(&(struct frame_traffic){7, 1000, 1000}, 7, MB), 1500);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_grows_with_the_load),
        cmocka_unit_test(test_frames_stay_small),
        cmocka_unit_test(test_no_time_has_passed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
