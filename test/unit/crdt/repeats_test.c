/* Replaced and missing items are found exactly, in one pass or several. */
#include "crdt/repair/repeats.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#define ABSENT_NAMES 100U

static struct repeat_id id_of(uint32_t name)
{
    return repeat_id_of((struct slice){(const char *)&name, sizeof name}, 7);
}

/* Item i has the name i % names. */
static void check_sequence(uint32_t count, uint32_t names, unsigned passes)
{
    struct repeats repeats = {0};
    unsigned lacking = 0;
    for (uint32_t i = 0; i < count; i++) assert_true(repeats_count(&repeats, id_of(i % names)));
    assert_true(repeats_begin(&repeats));
    assert_int_equal(repeats.passes, passes);
    while (repeats_has_pass(&repeats)) {
        for (uint32_t i = 0; i < count; i++) repeats_see(&repeats, id_of(i % names));
        if (count) assert_false(repeats_pass_lacks(&repeats, id_of(0)));
        for (uint32_t i = 0; i < ABSENT_NAMES; i++) lacking += repeats_pass_lacks(&repeats, id_of(names + i));
        repeats_end_pass(&repeats);
    }
    assert_int_equal(lacking, ABSENT_NAMES);
    for (uint32_t i = 0; i < count; i++)
        assert_int_equal(repeats_is_replaced(&repeats, i), i + names < count);
    repeats_free(&repeats);
}

static void test_one_pass(void **state)
{
    check_sequence(0, 1, 1);
    check_sequence(1000, 1, 1);
    check_sequence(1000, 300, 1);
    check_sequence(1000, 1000, 1);
}

static void test_several_passes(void **state)
{
    check_sequence(REPEATS_PASS_ITEMS + 1, 1000, 2);
    check_sequence(5 * REPEATS_PASS_ITEMS, 4 * REPEATS_PASS_ITEMS, REPEATS_PASSES_MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_one_pass),
                                       cmocka_unit_test(test_several_passes)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
