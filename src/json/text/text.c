/* See text.h. */
#include "json/text/text.h"

/* `at` is behind the opening quote. Returns the place behind the closing one. */
static const char *skip_string(const char *at, const char *end)
{
    while (at < end) {
        const char byte = *at++;
        if (byte == '"') break;
        at += byte == '\\' && at < end;
    }
    return at;
}

/* Returns the comma that ends the value, or `end`. */
static const char *skip_value(const char *at, const char *end)
{
    for (int depth = 0; at < end && (*at != ',' || depth > 0);) {
        const char byte = *at++;
        if (byte == '"') at = skip_string(at, end);
        depth += (byte == '[' || byte == '{') - (byte == ']' || byte == '}');
    }
    return at;
}

struct json_item json_text_split(struct slice item)
{
    const char *end = item.ptr + item.len;
    const char *colon = item.len && item.ptr[0] == '"' ? skip_string(item.ptr + 1, end) : end;
    if (colon == end || *colon != ':') return (struct json_item){{item.ptr, 0}, item};
    return (struct json_item){{item.ptr, (size_t)(colon - item.ptr)}, {colon + 1, (size_t)(end - colon - 1)}};
}

bool json_text_next(struct slice *items, struct json_item *item)
{
    if (items->len == 0) return false;
    const char *end = items->ptr + items->len;
    *item = json_text_split(*items);
    const char *at = skip_value(item->value.ptr, end);
    item->value.len = (size_t)(at - item->value.ptr);
    at += at < end;
    *items = (struct slice){at, (size_t)(end - at)};
    return true;
}
