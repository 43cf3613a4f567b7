/* When writes wait for the compaction of metadata, and when they go on. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "cluster/stream/metadata.h"

#define MB      (UINT64_C(1) << 20)
#define FULL_MB 20

static enum metadata_phase observe(struct metadata_state *state, int64_t seconds, uint64_t mb)
{
    metadata_observe(state, seconds * 1000000, mb * MB, FULL_MB * MB, true);
    return state->phase;
}

static void writes_wait_only_for_much_metadata_near_the_bound(void **unused)
{
    struct metadata_state state = {0};
    assert_int_equal(observe(&state, 100, FULL_MB), METADATA_HAS_ROOM);
    metadata_observe(&state, 200000000, 100 * MB, FULL_MB * MB, false);
    assert_int_equal(state.phase, METADATA_HAS_ROOM);
    metadata_observe(&state, 300000000, 2 * MB, MB, true);
    assert_int_equal(state.phase, METADATA_HAS_ROOM);
    assert_int_equal(observe(&state, 400, FULL_MB + 1), METADATA_STOPS_WRITES);
    assert_int_equal(observe(&state, 401, FULL_MB), METADATA_HAS_ROOM);
}

static void they_wait_for_as_long_as_it_falls(void **unused)
{
    struct metadata_state state = {0};
    for (int64_t i = 0; i < 10; i++)
        assert_int_equal(observe(&state, 100 + 7 * i, (uint64_t)(40 - i)), METADATA_STOPS_WRITES);
}

static void metadata_that_stays_holds_them_up_only_once(void **unused)
{
    struct metadata_state state = {0};
    assert_int_equal(observe(&state, 100, 30), METADATA_STOPS_WRITES);
    assert_int_equal(observe(&state, 108, 31), METADATA_STOPS_WRITES);
    assert_int_equal(observe(&state, 109, 31), METADATA_GAVE_UP);
    assert_int_equal(observe(&state, 110, FULL_MB - 1), METADATA_GAVE_UP);
    assert_int_equal(observe(&state, 111, 30), METADATA_GAVE_UP);
    assert_int_equal(observe(&state, 112, FULL_MB / 2), METADATA_HAS_ROOM);
    assert_int_equal(observe(&state, 200, 30), METADATA_STOPS_WRITES);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(writes_wait_only_for_much_metadata_near_the_bound),
        cmocka_unit_test(they_wait_for_as_long_as_it_falls),
        cmocka_unit_test(metadata_that_stays_holds_them_up_only_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
