/* libFuzzer target for JSON text. What the parser accepts must become canonical, and so must its parts.
 * Whatever the input is, splitting stays within it, and quoting can be undone. */
#include "json/text/number.h"
#include "json/text/parse.h"
#include "json/text/repeats.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_parts(struct slice text, unsigned depth)
{
    CHECK(json_is_canonical(text, depth));
    char number[JSON_NUMBER_MAX];
    if (json_text_kind(text) == JSON_NUMBER)
        CHECK(slice_equal(text, (struct slice){number, json_number_write(json_number_read(text), number)}));
    if (!json_kind_is_container(json_text_kind(text))) return;
    struct json_item item;
    for (struct slice items = json_text_inside(text); json_text_next(&items, &item);) {
        CHECK(json_is_canonical(item.name, 0) == (json_text_kind(text) == JSON_OBJECT));
        check_parts(item.value, depth - 1);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct slice input = {(const char *)data, size};
    struct buffer scratch = {0}, out = {0};
    struct json_parsed parsed;
    if (json_parse(input, &scratch, &parsed)) {
        check_parts(parsed.text, parsed.depth);
        CHECK(json_drop_repeats(parsed.text, &out) == parsed.depth);
        CHECK(slice_equal(parsed.text, (struct slice){out.begin, buffer_len(&out)}));
    } else {
        CHECK(strstr(parsed.error, " column "));
    }
    struct json_item item;
    for (struct slice items = input; json_text_next(&items, &item); size = items.len) CHECK(items.len < size);
    buffer_clear(&out);
    if (json_quote(input, &out)) {
        const struct slice quoted = {out.begin, buffer_len(&out)};
        CHECK(json_is_canonical(quoted, 0) && slice_equal(json_unquote(quoted, &scratch), input));
    }
    buffer_free(&scratch);
    buffer_free(&out);
    return 0;
}
