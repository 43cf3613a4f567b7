/* Encodings and line ends of text files, and invisible characters in secrets. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/check.h"
#include "config/config_encoding.h"
#include "config/config_text.h"

static void files_are_decoded(void **state)
{
    const struct {
        struct slice file, text;
        const char *why;
    } rows[] = {
        {SLICE(""), SLICE(""), NULL},
        {SLICE("\xef\xbb\xbfhz"), SLICE("hz"), NULL},
        {SLICE("latin \xe4"), SLICE("latin \xe4"), NULL},
        {SLICE("one\0zero"), SLICE("one\0zero"), NULL},
        {SLICE("h\0z\0"), SLICE("hz"), NULL},
        {SLICE("\0h\0z"), SLICE("hz"), NULL},
        {SLICE("\xff\xfeh\0\xe4\0\xac\x20\x3d\xd8\x00\xde"), SLICE("h\xc3\xa4\xe2\x82\xac\xf0\x9f\x98\x80"),
         NULL},
        {SLICE("\xfe\xff\0h\x20\xac"), SLICE("h\xe2\x82\xac"), NULL},
        {SLICE("\xff\xfeh\0z"), SLICE(""), "not valid UTF-16"},
        {SLICE("\xff\xfe\x3d\xd8"), SLICE(""), "not valid UTF-16"},
        {SLICE("\xff\xfe\x01\xde\x01\xde"), SLICE(""), "not valid UTF-16"},
        {SLICE("\xff\xfe\0\0h\0\0\0"), SLICE(""), "UTF-32"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct config_text text;
        config_text_init(&text);
        const char *why = config_decode(rows[i].file, &text);
        bool is_right = rows[i].why ? why && strstr(why, rows[i].why)
                                    : !why && slice_equal(config_text_slice(&text), rows[i].text);
        if (!is_right) fail_msg("row %zu: %s", i, why ? why : text.ptr);
        config_text_free(&text);
    }
}

static void lines_are_split(void **state)
{
    static const char *const rows[][2] = {
        {"", ""},
        {"x\n\n y \r\nz", "1x|2|3y|4z|"},
        {"x\ry\r\rz\n", "1x|2y|3|4z|"},
        {"x \"\r\"\ny\n", "1x \"\r\"|2y|"},
        {"x\n# note\rhz\ny\n", "1x|2# note|3hz|4y|"},
        {"x\n\xef\xbb\xbfy\n", "1x|2y|"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct config_text all;
        struct config_lines lines = config_lines_of(config_slice(rows[i][0]));
        config_text_init(&all);
        for (struct slice line; config_lines_next(&lines, &line);)
            config_text_format(&all, "%d%.*s|", lines.number, (int)line.len, line.ptr);
        assert_string_equal(all.ptr, rows[i][1]);
        config_text_free(&all);
    }
}

static void invisible_characters_are_named(void **state)
{
    assert_null(config_invisible_character(SLICE("two w\xc3\xb6rds")));
    assert_string_equal(config_invisible_character(SLICE("x\r")), "a carriage return");
    assert_string_equal(config_invisible_character(SLICE("x\xe2\x80\x8by")), "a zero-width space");
    assert_string_equal(config_invisible_character(SLICE("x ")), "a space or tab at its start or end");
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(files_are_decoded), cmocka_unit_test(lines_are_split),
                                       cmocka_unit_test(invisible_characters_are_named)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
