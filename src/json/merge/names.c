/* The names of a document's cells. See tree.h. */
#include "json/merge/tree.h"

void json_step_write(struct slice place, uint64_t dot, struct buffer *out)
{
    write_byte(out, (unsigned)place.len << 1 | (dot != 0));
    buffer_append(out, place.ptr, place.len);
    if (dot) write_word(out, dot);
}

struct json_step json_step_read(struct reader *reader)
{
    const unsigned head = read_byte(reader);
    struct json_step step = {.place = read_bytes(reader, head >> 1)};
    if (head & 1) step.dot = read_dot(reader);
    return step;
}

struct json_step json_step_check(struct reader *reader)
{
    const struct json_step step = json_step_read(reader);
    const struct slice place = step.place;
    if (json_place_is_ordinal(place))
        reader_require(reader, json_place_ordinal(place) < JSON_ORDINALS_MAX &&
                                   (place.len == 1 || place.ptr[place.len - 1]));
    else if (place.len)
        position_check(reader, place);
    return step;
}

struct json_name json_name_read(struct slice name)
{
    struct json_name read = {.container = name};
    for (struct reader reader = reader_of(name); reader_has_more(&reader); read.steps++) {
        read.container.len = (size_t)((const char *)reader.at - name.ptr);
        read.last = json_step_read(&reader);
        read.dot = json_write_dot(read.last.place, read.last.dot, read.dot);
    }
    return read;
}

void json_name_check(struct reader *reader, struct slice name)
{
    struct reader within = reader_within(reader, name);
    const struct json_step root = json_step_check(&within);
    uint64_t dot = root.dot;
    const bool is_marked = json_step_is_creation(root) || (root.place.len == 1 && !root.place.ptr[0]);
    reader_require(&within, root.dot && (root.place.len == 0 || is_marked));
    for (unsigned steps = 1; reader_has_more(&within); steps++) {
        const struct json_step step = json_step_check(&within);
        const uint64_t first = json_write_dot(step.place, 0, dot);
        reader_require(&within, step.place.len && steps < JSON_STEPS_MAX &&
                                    (step.dot != first || json_step_is_creation(step)));
        dot = step.dot ? step.dot : first;
    }
    reader->failed |= within.failed;
}

void json_name_each_dot(struct slice name, name_dot_visit *visit, void *context)
{
    for (struct reader reader = reader_of(name); reader_has_more(&reader);) {
        const struct json_step step = json_step_read(&reader);
        const size_t offset = (size_t)(step.place.ptr - name.ptr);
        if (step.place.len >= POSITION_MIN) visit(context, offset + 1);
        if (step.dot) visit(context, offset + step.place.len);
    }
}
