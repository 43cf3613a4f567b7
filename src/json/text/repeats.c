/* See repeats.h. */
#include "json/text/repeats.h"

#include <stdlib.h>

bool json_hashes_may_repeat(const uint64_t *hashes, size_t count)
{
    bool may_repeat = false;
    if (count <= 8) {
        for (size_t i = 1; i < count; i++)
            for (size_t j = 0; j < i; j++) may_repeat |= hashes[i] == hashes[j];
        return may_repeat;
    }
    const size_t size = (size_t)4 << (63 - __builtin_clzll(count));
    uint32_t room[4 * JSON_NAMES_ON_STACK]; /* a slot is 0, or an index plus 1 */
    uint32_t *slots =
        size <= ARRAY_LEN(room) ? memset(room, 0, size * sizeof *room) : calloc(size, sizeof *room);
    if (!slots) return true;
    for (size_t i = 0, probes = 0; i < count && !may_repeat; i++) {
        size_t at = hashes[i] & (size - 1);
        for (; slots[at] && !may_repeat; at = (at + 1) & (size - 1))
            may_repeat = hashes[slots[at] - 1] == hashes[i] || ++probes > 8 * count;
        slots[at] = (uint32_t)i + 1;
    }
    if (slots != room) free(slots);
    return may_repeat;
}

static int by_place(const void *a, const void *b)
{
    const struct json_item *x = a, *y = b;
    return (x->name.ptr > y->name.ptr) - (x->name.ptr < y->name.ptr);
}

static int by_name(const void *a, const void *b)
{
    const struct json_item *x = a, *y = b;
    const int order = slice_compare(x->name, y->name);
    return order ? order : by_place(a, b);
}

/* Returns how many remain. */
static size_t merge_members(struct json_item *members, size_t count)
{
    if (count < 2) return count;
    qsort(members, count, sizeof *members, by_name);
    size_t last = 0;
    for (size_t i = 1; i < count; i++) {
        if (!slice_equal(members[i].name, members[last].name)) members[++last].name = members[i].name;
        members[last].value = members[i].value;
    }
    qsort(members, last + 1, sizeof *members, by_place);
    return last + 1;
}

static void write_item(struct json_item item, bool is_first, struct buffer *out, unsigned *deepest)
{
    buffer_append(out, ",", !is_first);
    buffer_append(out, item.name.ptr, item.name.len);
    buffer_append(out, ":", item.name.len > 0);
    const unsigned depth = json_drop_repeats(item.value, out);
    if (depth > *deepest) *deepest = depth;
}

unsigned json_drop_repeats(struct slice text, struct buffer *out)
{
    const bool is_container = json_kind_is_container(json_text_kind(text));
    buffer_append(out, text.ptr, is_container ? 1 : text.len);
    if (!is_container) return 0;
    unsigned deepest = 0;
    struct buffer list = {0};
    struct json_item item;
    for (struct slice items = json_text_inside(text); json_text_next(&items, &item);) {
        if (item.name.len)
            buffer_append(&list, &item, sizeof item);
        else
            write_item(item, item.value.ptr == text.ptr + 1, out, &deepest);
    }
    struct json_item *members = (void *)list.begin;
    const size_t count = members ? merge_members(members, buffer_len(&list) / sizeof item) : 0;
    for (size_t i = 0; i < count; i++) write_item(members[i], i == 0, out, &deepest);
    buffer_append(out, text.ptr + text.len - 1, 1);
    out->failed |= list.failed;
    buffer_free(&list);
    return deepest + 1;
}
