/* How a member divides its backlog as the memory pool runs out. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "cluster/stream/allowance.h"

#define MB (INT64_C(1) << 20)

static const uint64_t backlogs[] = {4096, MB, 16 * MB, 35 * MB + 1, 256 * MB, 4096 * MB};
#define BACKLOG_COUNT (sizeof backlogs / sizeof backlogs[0])

static void with_room_the_whole_backlog_holds_history_or_metadata(void **unused)
{
    for (size_t i = 0; i < BACKLOG_COUNT; i++) {
        assert_int_equal(allowance_bytes(ALLOWANCE_HISTORY, backlogs[i], 0), backlogs[i]);
        assert_int_equal(allowance_bytes(ALLOWANCE_HISTORY, backlogs[i], MB), backlogs[i]);
    }
}

static void without_room_the_uses_that_shrink_fit_together(void **unused)
{
    for (size_t i = 0; i < BACKLOG_COUNT; i++) {
        uint64_t bytes[ALLOWANCE_COUNT];
        for (unsigned use = 0; use < ALLOWANCE_COUNT; use++)
            bytes[use] = allowance_bytes(use, backlogs[i], -(int64_t)backlogs[i] / 2);
        const uint64_t kept =
            allowance_metadata_resident(bytes[ALLOWANCE_METADATA]) + bytes[ALLOWANCE_FRAMES];
        assert_true(bytes[ALLOWANCE_HISTORY] <= kept);
        assert_true(kept + bytes[ALLOWANCE_INPUT] + bytes[ALLOWANCE_REPAIR] <= backlogs[i]);
    }
}

static void allowances_fall_gradually_and_never_to_nothing(void **unused)
{
    for (unsigned use = 0; use < ALLOWANCE_COUNT; use++) {
        uint64_t before = allowance_bytes(use, 64 * MB, 0);
        for (int64_t room = 0; room > -100 * MB; room -= MB) {
            const uint64_t bytes = allowance_bytes(use, 64 * MB, room);
            assert_true(bytes <= before && before - bytes < 3 * MB && bytes >= 4 * MB);
            before = bytes;
        }
    }
}

static void each_fixed_allowance_stays_and_is_at_most_half(void **unused)
{
    for (unsigned use = ALLOWANCE_FIRST_FIXED; use < ALLOWANCE_COUNT; use++) {
        const uint64_t bytes = allowance_bytes(use, 64 * MB, 0);
        assert_int_equal(allowance_bytes(use, 64 * MB, -100 * MB), bytes);
        assert_in_range(bytes, 1, 32 * MB);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(with_room_the_whole_backlog_holds_history_or_metadata),
        cmocka_unit_test(without_room_the_uses_that_shrink_fit_together),
        cmocka_unit_test(allowances_fall_gradually_and_never_to_nothing),
        cmocka_unit_test(each_fixed_allowance_stays_and_is_at_most_half),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
