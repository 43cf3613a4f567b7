/* Texts with holes and stubs (tree.h). Holes at the end of a container are left out, so each state of a cell
 * has one text. */
#include "json/merge/tree.h"

#include "json/text/parse.h"

struct slice json_holes_next(struct slice *items)
{
    const char *start = items->ptr;
    struct json_item item;
    if (!json_text_next(items, &item)) return JSON_HOLE;
    return (struct slice){start, (size_t)(item.value.ptr - start) + item.value.len};
}

bool json_holes_enter(struct slice *mine, struct slice *theirs)
{
    const struct slice own = json_text_split(*mine).value;
    const struct slice other = json_text_split(*theirs).value;
    if (!json_kind_is_container(json_text_kind(own)) || own.ptr[0] != other.ptr[0]) return false;
    *mine = json_text_inside(own);
    *theirs = json_text_inside(other);
    return true;
}

void json_holes_join(struct slice mine, struct slice theirs, struct buffer *out)
{
    const bool takes_stub =
        slice_equal(theirs, JSON_STUB) && !slice_equal(mine, JSON_HOLE) && !json_text_split(mine).name.len;
    if (takes_stub || slice_equal(theirs, JSON_HOLE)) mine = theirs;
    struct slice items = mine;
    if (slice_equal(mine, theirs) || !json_holes_enter(&items, &theirs)) {
        buffer_append(out, mine.ptr, mine.len);
        return;
    }
    buffer_append(out, mine.ptr, (size_t)(items.ptr - mine.ptr));
    size_t kept = buffer_len(out);
    while (items.len && theirs.len && !out->failed) {
        json_holes_join(json_holes_next(&items), json_holes_next(&theirs), out);
        if (out->at[-1] != JSON_HOLE.ptr[0]) kept = buffer_len(out);
        write_byte(out, ',');
    }
    buffer_truncate(out, kept);
    buffer_append(out, mine.ptr + mine.len - 1, 1);
}

static bool has_name(struct slice items, struct slice name)
{
    struct json_item item;
    while (json_text_next(&items, &item))
        if (slice_equal(item.name, name)) return true;
    return false;
}

static bool are_valid_items(struct slice items, bool is_object, unsigned depth_max)
{
    if (items.ptr[items.len - 1] == ',') return false;
    while (items.len) {
        const struct slice item = json_holes_next(&items);
        const struct slice name = json_text_split(item).name;
        if (slice_equal(item, JSON_HOLE) && items.len) continue;
        if (is_object != (name.len > 0) || (is_object && has_name(items, name))) return false;
        if (!json_holes_is_valid(item, depth_max)) return false;
    }
    return true;
}

bool json_holes_is_valid(struct slice item, unsigned depth_max)
{
    const struct json_item split = json_text_split(item);
    const struct slice value = split.value;
    if (slice_equal(item, JSON_STUB)) return true;
    if (split.name.len && !json_is_canonical(split.name, 0)) return false;
    if (value.len < 3 || value.len > LIMIT(json_text_bytes) || !json_text_has_holes(value))
        return json_is_canonical(value, depth_max);
    const enum json_kind kind = json_text_kind(value);
    return depth_max > 0 && json_kind_is_container(kind) &&
           value.ptr[value.len - 1] == (kind == JSON_ARRAY ? ']' : '}') &&
           are_valid_items(json_text_inside(value), kind == JSON_OBJECT, depth_max - 1);
}
