/* The shares of maxmemory fit into the bound, at every size. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/shares.h"

#define MB       (UINT64_C(1) << 20)
#define SMALLEST (64 * MB) /* that leaves room for the process itself: docs/reference/memory.md */
#define LARGEST  (UINT64_C(1) << 44)

static uint64_t held_bytes(enum share share, uint64_t maxmemory)
{
    return share_bytes(share, maxmemory) * share_rule_of(share).held_percent / 100;
}

static void the_standing_shares_and_any_other_fit(void **state)
{
    for (uint64_t m = MB; m < LARGEST; m += m / 4) {
        uint64_t standing = 0;
        for (enum share share = 0; share < SHARE_COUNT; share++)
            if (share_rule_of(share).kind == SHARE_IS_STANDING) standing += held_bytes(share, m);
        if (m < SMALLEST) standing -= held_bytes(SHARE_PROCESS, m);
        for (enum share share = 0; share < SHARE_COUNT; share++) {
            /* The home's log takes only a quarter of a member's backlog. */
            const uint64_t backlog = share == SHARE_HOME_BEHIND ? share_bytes(SHARE_BACKLOG, m) / 4 * 3 : 0;
            if (share_rule_of(share).kind == SHARE_IS_OCCASIONAL)
                assert_in_range(standing + held_bytes(share, m), 1, share_bytes(SHARE_HEADROOM, m) + backlog);
        }
    }
}

/* The rest is for lanes, buffers and the heap's free blocks, which nothing counts. */
static void the_pool_leaves_a_margin(void **state)
{
    for (uint64_t m = SMALLEST; m < LARGEST; m += m / 4) {
        const uint64_t fixed = share_bytes(SHARE_PROCESS, m) + share_bytes(SHARE_KERNEL, m);
        assert_in_range(fixed + share_bytes(SHARE_POOL, m) + share_bytes(SHARE_COPIES, m), 1,
                        share_bytes(SHARE_HEADROOM, m));
    }
}

static void making_room_for_a_copy_holds_up_no_writer(void **state)
{
    for (uint64_t m = MB; m < LARGEST; m += m / 4)
        assert_true(share_bytes(SHARE_CLAIM_STEP, m) < share_bytes(SHARE_EVICTION_LAG, m));
}

static void two_copies_of_a_frame_that_is_not_announced_fit(void **state)
{
    for (uint64_t m = MB; m < LARGEST; m += m / 4)
        assert_true(2 * share_bytes(SHARE_LARGE_FRAME, m) <= share_bytes(SHARE_COPIES, m));
}

static void a_share_keeps_within_its_limits(void **state)
{
    assert_int_equal(share_bytes(SHARE_BACKLOG, 2 * MB), MB);
    assert_int_equal(share_bytes(SHARE_BACKLOG, 100 * MB), 25 * MB);
    assert_int_equal(share_bytes(SHARE_BACKLOG, 2000 * MB), 256 * MB);
    assert_int_equal(share_bytes(SHARE_BACKLOG, 0), 256 * MB);
    assert_int_equal(share_bytes(SHARE_SCRATCH, 64 * MB), 4 * MB);
    assert_int_equal(share_bytes(SHARE_SCRATCH, 0), UINT64_MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_standing_shares_and_any_other_fit),
        cmocka_unit_test(the_pool_leaves_a_margin),
        cmocka_unit_test(making_room_for_a_copy_holds_up_no_writer),
        cmocka_unit_test(two_copies_of_a_frame_that_is_not_announced_fit),
        cmocka_unit_test(a_share_keeps_within_its_limits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
