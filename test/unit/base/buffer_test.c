/* The byte buffer keeps what was written across growth, and drops a write whole when it cannot grow. */
#include "base/buffer.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

static void keeps_its_contents_while_it_grows(void **state)
{
    enum { COUNT = 5000 };
    struct buffer buffer = {0};
    for (uint32_t i = 0; i < COUNT; i++) buffer_append(&buffer, &i, sizeof i);
    assert_false(buffer.failed);
    assert_int_equal(buffer_len(&buffer), COUNT * sizeof(uint32_t));
    for (uint32_t i = 0; i < COUNT; i++) assert_memory_equal(buffer.begin + i * sizeof i, &i, sizeof i);
    buffer_truncate(&buffer, 3);
    assert_int_equal(buffer_len(&buffer), 3);
    buffer_free(&buffer);
    assert_int_equal(buffer_len(&buffer), 0);
}

static void grows_seldom_near_its_limit(void **state)
{
    struct buffer buffer = {.limit = 100000};
    unsigned growths = 0;
    for (size_t i = 0; i < buffer.limit; i++) {
        growths += buffer.at == buffer.end;
        BUFFER_APPEND_LITERAL(&buffer, "x");
    }
    assert_int_equal(buffer_len(&buffer), buffer.limit);
    assert_in_range(growths, 1, 30);
    buffer_free(&buffer);
}

static void stops_at_its_limit(void **state)
{
    struct buffer buffer = {.limit = 6};
    BUFFER_APPEND_LITERAL(&buffer, "abcd");
    BUFFER_APPEND_LITERAL(&buffer, "ef");
    assert_false(buffer.failed);
    BUFFER_APPEND_LITERAL(&buffer, "g");
    assert_true(buffer.failed);
    assert_int_equal(buffer_len(&buffer), 6);
    assert_memory_equal(buffer.begin, "abcdef", 6);
    buffer_clear(&buffer);
    BUFFER_APPEND_LITERAL(&buffer, "g");
    assert_false(buffer.failed);
    assert_int_equal(buffer_len(&buffer), 1);
    buffer_free(&buffer);
}

static void refuses_a_size_that_overflows(void **state)
{
    struct buffer buffer = {0};
    BUFFER_APPEND_LITERAL(&buffer, "ab");
    assert_false(buffer_room(&buffer, SIZE_MAX));
    assert_true(buffer.failed);
    assert_int_equal(buffer_len(&buffer), 2);
    buffer_free(&buffer);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keeps_its_contents_while_it_grows), cmocka_unit_test(stops_at_its_limit),
        cmocka_unit_test(grows_seldom_near_its_limit), cmocka_unit_test(refuses_a_size_that_overflows)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
