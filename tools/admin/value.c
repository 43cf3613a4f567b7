/* The pool of values, and conversions between them. */
#include "tools/admin/value.h"

#include <ctype.h>

#include "base/check.h"

static json_t *pool;

json_t *keep(json_t *value)
{
    if (!value) return NULL;
    if (!pool) pool = json_array();
    const int status = json_array_append_new(pool, value);
    CHECK(status == 0);
    return value;
}

size_t pool_size(void)
{
    return json_array_size(pool);
}

void pool_truncate(size_t size)
{
    CHECK(size <= pool_size());
    while (pool_size() > size) json_array_remove(pool, pool_size() - 1);
}

json_t *take_first(json_t *array)
{
    json_t *first = keep(json_incref(json_array_get(array, 0)));
    json_array_remove(array, 0);
    return first;
}

const char *format_list(const char *pattern, va_list arguments)
{
    char *text;
    const int len = vasprintf(&text, pattern, arguments);
    CHECK(len >= 0);
    const json_t *kept = keep(json_string_nocheck(text));
    free(text);
    return text_of(kept);
}

const char *format(const char *pattern, ...)
{
    va_list arguments;
    va_start(arguments, pattern);
    const char *text = format_list(pattern, arguments);
    va_end(arguments);
    return text;
}

const char *format_bytes(int64_t bytes)
{
    if (bytes < 1 << 20) return format("%.1f KiB", (double)bytes / (1 << 10));
    if (bytes < 1 << 30) return format("%.1f MiB", (double)bytes / (1 << 20));
    return format("%.2f GiB", (double)bytes / (1 << 30));
}

const char *join(const char *list, const char *item)
{
    return format("%s%s%s", list, *list ? ", " : "", item);
}

const char *text_of(const json_t *value)
{
    return json_is_string(value) ? json_string_value(value) : "";
}

const char *text_at(const json_t *map, const char *name)
{
    return text_of(json_object_get(map, name));
}

int64_t number_at(const json_t *map, const char *name)
{
    const json_t *value = json_object_get(map, name);
    return json_is_integer(value) ? json_integer_value(value) : strtoll(text_of(value), NULL, 10);
}

void put_text(json_t *map, const char *name, const char *text)
{
    json_object_set_new(map, name, json_string_nocheck(text));
}

void put_number(json_t *map, const char *name, int64_t number)
{
    json_object_set_new(map, name, json_integer(number));
}

json_t *map_of_pairs(const json_t *array)
{
    json_t *map = keep(json_object());
    for (size_t i = 0; i + 1 < json_array_size(array); i += 2)
        json_object_set(map, text_of(json_array_get(array, i)), json_array_get(array, i + 1));
    return map;
}

json_t *map_of_text(const char *text, const char *separators, char assigns)
{
    json_t *map = keep(json_object());
    while (*text) {
        const char *end = text + strcspn(text, separators), *sign = memchr(text, assigns, end - text);
        if (sign)
            json_object_set_new(map, format("%.*s", (int)(sign - text), text),
                                json_stringn_nocheck(sign + 1, end - sign - 1));
        text = end + strspn(end, separators);
    }
    return map;
}

const char *shell_word(const char *text)
{
    const char *quoted = "";
    bool is_plain = *text;
    for (const char *at = text; *at; at++) {
        is_plain &= isalnum((uint8_t)*at) || strchr("-_.,:/=", *at);
        quoted = *at == '\'' ? format("%s'\\''", quoted) : format("%s%c", quoted, *at);
    }
    return is_plain ? text : format("'%s'", quoted);
}
