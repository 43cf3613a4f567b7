/* Canonical JSON text: known spellings and errors, and random input against Jansson and the C library. */
#include "json/text/parse.h"

#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

/* Jansson has the same names for its kinds. */
#define JSON_NULL   JANSSON_NULL
#define JSON_STRING JANSSON_STRING
#define JSON_ARRAY  JANSSON_ARRAY
#define JSON_OBJECT JANSSON_OBJECT
#include <jansson.h>

#include "base/prng.h"
#include "json/text/number.h"
#include "json/text/repeats.h"

static struct slice slice_of(const char *text)
{
    return (struct slice){text, strlen(text)};
}

static struct slice contents(const struct buffer *buffer)
{
    return (struct slice){buffer->begin, buffer_len(buffer)};
}

static void put(struct buffer *out, const char *text)
{
    buffer_append(out, text, strlen(text));
}

static void assert_same(struct slice got, struct slice wanted)
{
    if (!slice_equal(got, wanted))
        fail_msg("%.*s is not %.*s", (int)got.len, got.ptr, (int)wanted.len, wanted.ptr);
}

/* `wanted` is the canonical text or the error. Returns the depth. */
static unsigned expect(const char *input, const char *wanted)
{
    struct buffer scratch = {0};
    struct json_parsed parsed = {0};
    const bool is_valid = json_parse(slice_of(input), &scratch, &parsed);
    assert_same(is_valid ? parsed.text : slice_of(parsed.error), slice_of(wanted));
    assert_int_equal(json_is_canonical(slice_of(input), JSON_DEPTH_MAX), strcmp(input, wanted) == 0);
    assert_int_equal(json_is_canonical(slice_of(wanted), JSON_DEPTH_MAX), is_valid);
    buffer_free(&scratch);
    return parsed.depth;
}

static void numbers_have_one_spelling(void **state)
{
    expect("[0,-0,0.00,1.0,1.50,1E2,1e+21,0.0000001]", "[0,-0.0,0.0,1.0,1.5,100.0,1e21,1e-7]");
    expect("[1e15,1e16,1e-5,0.000001,12.5e20]", "[1000000000000000.0,1e16,0.00001,1e-6,1.25e21]");
    expect("[18446744073709551615,-9223372036854775808]", "[18446744073709551615,-9223372036854775808]");
    expect("[18446744073709551616,-9223372036854775809]", "[1.8446744073709552e19,-9.223372036854776e18]");
    expect("[4.9e-324,-1e-400,0e99999999999999999999,1e23]", "[5e-324,-0.0,0.0,1e23]");
    expect("[0.10000000000000001,5.6843418860808015e-14]", "[0.1,5.684341886080802e-14]");
    char halfway[1100];
    snprintf(halfway, sizeof halfway, "9007199254740993.%01000d", 0);
    expect(halfway, "9007199254740992.0");
    halfway[strlen(halfway) - 1] = '1';
    expect(halfway, "9007199254740994.0");
}

static void doubles_are_shortest_and_closest(void **state)
{
    struct prng prng;
    prng_seed(&prng, 1);
    for (int i = 0; i < 20000; i++) {
        const int exponent = i % 8 ? (int)prng_below(&prng, 110) - 100 : (int)prng_below(&prng, 2000) - 1070;
        const double real = ldexp((double)(prng_next(&prng) >> 11 | 3), exponent);
        char text[JSON_NUMBER_MAX], wanted[40];
        text[json_number_write((struct json_number){.real = real}, text)] = 0;
        assert_true(json_number_read(slice_of(text)).real == real);
        for (int places = 14; places <= 16; places++) {
            snprintf(wanted, sizeof wanted, "%.*e", places, real);
            assert_true(json_number_read(slice_of(wanted)).real == strtod(wanted, NULL));
            if (strtod(wanted, NULL) == real) break;
        }
        assert_true(strtold(text, NULL) == strtold(wanted, NULL));
    }
}

static void strings_have_minimal_escapes(void **state)
{
    expect("\"\\u0041\\/\\u00e9\\u20AC\\ud83d\\ude00\\u007f\"", "\"A/é€😀\x7f\"");
    expect("\"\\u000a\\u001F\\u0000\\u0022\\u005c\\b\"", "\"\\n\\u001f\\u0000\\\"\\\\\\b\"");
    char ascii[128];
    for (int i = 0; i < 128; i++) ascii[i] = (char)i;
    struct buffer quoted = {0}, scratch = {0};
    assert_true(json_quote((struct slice){ascii, 128}, &quoted));
    assert_true(json_is_canonical(contents(&quoted), 0));
    assert_same(json_unquote(contents(&quoted), &scratch), (struct slice){ascii, 128});
    const char *bad[] = {"\x80",     "\xc0\x80",     "\xe0\x9f\x80", "\xed\xa0\x80", "\xf4\x90\x80\x80",
                         "\xe2\x82", "\xf0\x9f-\x80"};
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) assert_false(json_quote(slice_of(bad[i]), &quoted));
    buffer_free(&quoted);
    buffer_free(&scratch);
}

static void errors_name_cause_and_place(void **state)
{
    expect("", "EOF while parsing a value at line 1 column 0");
    expect("hello", "expected value at line 1 column 1");
    expect("foo", "expected ident at line 1 column 2");
    expect("[1", "EOF while parsing a list at line 1 column 2");
    expect("{", "EOF while parsing an object at line 1 column 1");
    expect("\"a", "EOF while parsing a string at line 1 column 2");
    expect("[1,\r\n 2,]", "trailing comma at line 2 column 4");
    expect("[1 2]", "expected `,` or `]` at line 1 column 4");
    expect("{'a':1}", "key must be a string at line 1 column 2");
    expect("{\"a\" 1}", "expected `:` at line 1 column 6");
    expect("{}\n{}", "trailing characters at line 2 column 1");
    expect("[NaN]", "expected value at line 1 column 2 (JSON has no NaN or Infinity)");
    expect("1 // one", "trailing characters at line 1 column 3 (JSON has no comments)");
    expect("01", "invalid number at line 1 column 2");
    expect("1e309", "number out of range at line 1 column 5");
    expect("\"\\x\"", "invalid escape at line 1 column 3");
    expect("\"\\ud800\"", "unexpected end of hex escape at line 1 column 8");
    expect("\"\\udc00\"", "lone leading surrogate in hex escape at line 1 column 7");
    expect("\"\t\"", "control character (\\u0000-\\u001F) found while parsing a string at line 1 column 2");
}

static void files_from_editors(void **state)
{
    expect("\xef\xbb\xbf{\r\n\t\"a\": [ 1, 2 ]\r\n}\r\n", "{\"a\":[1,2]}");
    expect("\xff\xfe{", "expected UTF-8, but found UTF-16 at line 1 column 1");
    expect("\"caf\xe9\"", "invalid unicode code point (the text must be UTF-8) at line 1 column 5");
}

static void only_changes_need_memory(void **state)
{
    struct buffer scratch = {.limit = 1};
    struct json_parsed parsed;
    const struct slice input = SLICE(" {\"é\\n\":[0.30000000000000004,1e21,\"\\u0001\"]}\n");
    assert_true(json_parse(input, &scratch, &parsed));
    assert_ptr_equal(parsed.text.ptr, input.ptr + 1);
    const char *changed[] = {"[1, 2]", "{\"\\u0061\":1}", "{\"a\":1,\"a\":2}"};
    for (size_t i = 0; i < ARRAY_LEN(changed); i++) {
        buffer_clear(&scratch);
        assert_false(json_parse(slice_of(changed[i]), &scratch, &parsed));
        assert_true(scratch.failed);
    }
    buffer_free(&scratch);
}

static void depth_is_limited(void **state)
{
    char text[2 * 129 + 1] = {0};
    memset(text, '[', 129);
    memset(text + 129, ']', 128);
    assert_int_equal(expect(text + 1, text + 1), 128);
    assert_false(json_is_canonical(slice_of(text + 1), 127));
    expect(text, "recursion limit exceeded at line 1 column 129");
}

static void a_repeated_name_has_its_first_place_and_last_value(void **state)
{
    assert_int_equal(expect("{\"b\":[[1]],\"a\":2,\"\\u0062\":3}", "{\"b\":3,\"a\":2}"), 1);
    enum { COUNT = 50000 };
    struct buffer input = {0}, wanted = {0};
    for (int i = 0; i < 2 * COUNT; i++) {
        char member[32];
        snprintf(member, sizeof member, ",\"%d\":%d", i % COUNT, i);
        put(&input, member);
        if (i >= COUNT) put(&wanted, member);
    }
    input.begin[0] = wanted.begin[0] = '{';
    buffer_append(&input, "}", 2);
    buffer_append(&wanted, "}", 2);
    expect(input.begin, wanted.begin);
    buffer_free(&input);
    buffer_free(&wanted);

    uint64_t crowded[100]; /* distinct, but the table gives up on them */
    for (uint64_t i = 0; i < ARRAY_LEN(crowded); i++) crowded[i] = i << 32;
    assert_true(json_hashes_may_repeat(crowded, ARRAY_LEN(crowded)));
}

static void control_bytes_are_items(void **state)
{
    struct slice items = SLICE("\1,\"a\":[\"],\"],\2");
    const char *wanted[][2] = {{"", "\1"}, {"\"a\"", "[\"],\"]"}, {"", "\2"}};
    struct json_item item;
    for (size_t i = 0; i < ARRAY_LEN(wanted); i++) {
        assert_true(json_text_next(&items, &item));
        assert_same(item.name, slice_of(wanted[i][0]));
        assert_same(item.value, slice_of(wanted[i][1]));
    }
    assert_false(json_text_next(&items, &item));
}

static void draw_string(struct prng *prng, struct buffer *out, unsigned most)
{
    const char *parts[] = {"a",
                           "\\u0061",
                           "[{,",
                           "]}:",
                           "\\\\",
                           "\\\"",
                           "\\n",
                           "é",
                           "😀",
                           "\\ud83d\\ude11",
                           "a plain run of text"};
    put(out, "\"");
    for (uint64_t n = prng_below(prng, most + 1); n > 0; n--)
        put(out, parts[prng_below(prng, ARRAY_LEN(parts))]);
    put(out, "\"");
}

static void draw_value(struct prng *prng, struct buffer *out, unsigned depth)
{
    const char *scalars[] = {"true", "false", "null", "0", "-17", "2.50", "1E-7", "0.30000000000000004"};
    const uint64_t kind = prng_below(prng, depth ? 5 : 2);
    if (kind == 0) put(out, scalars[prng_below(prng, ARRAY_LEN(scalars))]);
    if (kind == 1) draw_string(prng, out, 5);
    if (kind < 2) return;
    put(out, kind == 2 ? "[" : "{");
    for (uint64_t n = prng_below(prng, depth == 1 ? 12 : 4); n > 0; n--) {
        if (kind > 2) {
            draw_string(prng, out, 2);
            put(out, ":");
        }
        put(out, prng_below(prng, 4) ? "" : " \n");
        draw_value(prng, out, depth - 1);
        put(out, n > 1 ? "," : "");
    }
    put(out, kind == 2 ? "]" : "}");
}

static void assert_same_value(struct slice text, json_t *value)
{
    struct buffer scratch = {0};
    if (json_is_string(value)) {
        assert_same(json_unquote(text, &scratch),
                    (struct slice){json_string_value(value), json_string_length(value)});
    } else if (json_is_number(value)) {
        assert_true(json_number_read(text).real == json_number_value(value));
    } else if (json_is_array(value) || json_is_object(value)) {
        void *member = json_object_iter(value);
        size_t count = 0;
        struct json_item item;
        for (struct slice items = json_text_inside(text); json_text_next(&items, &item); count++) {
            if (member)
                assert_same(json_unquote(item.name, &scratch), slice_of(json_object_iter_key(member)));
            assert_same_value(item.value,
                              member ? json_object_iter_value(member) : json_array_get(value, count));
            member = json_object_iter_next(value, member);
        }
        assert_int_equal(count, json_array_size(value) + json_object_size(value));
    } else {
        assert_same(text, slice_of(json_is_null(value) ? "null" : json_is_true(value) ? "true" : "false"));
    }
    buffer_free(&scratch);
}

/* Every other document has a damaged byte. */
static void agrees_with_jansson(void **state)
{
    struct prng prng;
    prng_seed(&prng, 2);
    for (int i = 0; i < 5000; i++) {
        struct buffer input = {0}, scratch = {0};
        draw_value(&prng, &input, 3);
        if (i % 2) input.begin[prng_below(&prng, buffer_len(&input))] = (char)(1 + prng_below(&prng, 255));
        json_t *value =
            json_loadb(input.begin, buffer_len(&input), JSON_DECODE_ANY | JSON_DECODE_INT_AS_REAL, NULL);
        struct json_parsed parsed;
        assert_int_equal(json_parse(contents(&input), &scratch, &parsed), value != NULL);
        if (value) assert_same_value(parsed.text, value);
        json_decref(value);
        buffer_free(&input);
        buffer_free(&scratch);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(numbers_have_one_spelling),
        cmocka_unit_test(doubles_are_shortest_and_closest),
        cmocka_unit_test(strings_have_minimal_escapes),
        cmocka_unit_test(errors_name_cause_and_place),
        cmocka_unit_test(files_from_editors),
        cmocka_unit_test(only_changes_need_memory),
        cmocka_unit_test(depth_is_limited),
        cmocka_unit_test(a_repeated_name_has_its_first_place_and_last_value),
        cmocka_unit_test(control_bytes_are_items),
        cmocka_unit_test(agrees_with_jansson),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
