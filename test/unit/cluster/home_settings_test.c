/* The encoding of the settings for home keys (cluster/home/settings.h). */
#include "cluster/home/settings.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

static const struct home_settings example = {.written = {.group = 9, .term = 65, .index = 300},
                                             .patterns = {3, "a:*"},
                                             .next = {4, "b\0 *"},
                                             .agreed = {0, ""}};
/* Stored data has these bytes. */
static const char stored[] = "\1\11\0\0\0\0\0\0\0\101\0\0\0\0\0\0\0\254\2\3a:*\4b\0 *\0";

static void the_format_is_fixed(void **state)
{
    struct buffer out = {0};
    struct home_settings read = {0};
    home_settings_write(&out, &example);
    assert_int_equal(buffer_len(&out), sizeof stored - 1);
    assert_memory_equal(out.begin, stored, sizeof stored - 1);
    assert_true(home_settings_read(buffer_contents(&out), &read));
    assert_memory_equal(&read, &example, sizeof read);
    assert_true(home_settings_are_moving(&read));
    buffer_free(&out);
}

static void no_bytes_are_no_settings(void **state)
{
    struct home_settings read = example;
    assert_true(home_settings_read(SLICE(""), &read));
    assert_int_equal(read.written.term + read.patterns.len + read.next.len, 0);
    assert_false(home_settings_are_moving(&read));
}

static void malformed_bytes_change_nothing(void **state)
{
    struct home_settings read = {0};
    char other[sizeof stored];
    for (size_t len = 1; len <= sizeof stored; len++)
        if (len != sizeof stored - 1) assert_false(home_settings_read((struct slice){stored, len}, &read));
    for (size_t at = 0; at < 17; at++) { /* the format, the group and the term */
        memcpy(other, stored, sizeof other);
        other[at] = 0;
        if (stored[at]) assert_false(home_settings_read((struct slice){other, sizeof other - 1}, &read));
    }
    assert_memory_equal(&read, &(struct home_settings){0}, sizeof read);
}

static void a_text_has_a_limit(void **state)
{
    static const char text[HOME_KEYS_TEXT_MAX + 1];
    for (size_t len = HOME_KEYS_TEXT_MAX; len <= sizeof text; len++) {
        struct buffer out = {0};
        struct home_settings read;
        buffer_append(&out, stored, sizeof stored - 2);
        write_string(&out, (struct slice){text, len});
        assert_int_equal(home_settings_read(buffer_contents(&out), &read), len == HOME_KEYS_TEXT_MAX);
        buffer_free(&out);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_format_is_fixed), cmocka_unit_test(no_bytes_are_no_settings),
        cmocka_unit_test(malformed_bytes_change_nothing), cmocka_unit_test(a_text_has_a_limit)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
