/* See key_marks.h. */
#include "crdt/partition/key_marks.h"

#include <stdlib.h>
#include <string.h>

#define FIRST_SLOTS 16

static uint32_t mark_of(uint64_t hash)
{
    return (uint32_t)hash ? (uint32_t)hash : 1;
}

/* The slot that has the mark, or the free one where it belongs. */
static uint32_t *find(const struct key_marks *marks, uint32_t mark)
{
    const uint32_t mask = marks->slot_count - 1;
    uint32_t at = mark & mask;
    while (marks->slots[at] && marks->slots[at] != mark) at = (at + 1) & mask;
    return &marks->slots[at];
}

static bool grow(struct key_marks *marks)
{
    struct key_marks larger = {.count = marks->count,
                               .slot_count = marks->slot_count ? marks->slot_count * 2 : FIRST_SLOTS};
    larger.slots = larger.slot_count ? calloc(larger.slot_count, sizeof *larger.slots) : NULL;
    if (!larger.slots) return false;
    for (uint32_t i = 0; i < marks->slot_count; i++)
        if (marks->slots[i]) *find(&larger, marks->slots[i]) = marks->slots[i];
    free(marks->slots);
    *marks = larger;
    return true;
}

void key_marks_add(struct key_marks *marks, uint64_t hash, uint64_t max_count)
{
    if (key_marks_have(marks, hash)) return;
    if (marks->count >= marks->slot_count / 4 * 3 && (marks->count >= max_count || !grow(marks))) {
        key_marks_add_all(marks);
        return;
    }
    *find(marks, mark_of(hash)) = mark_of(hash);
    marks->count++;
}

void key_marks_add_all(struct key_marks *marks)
{
    if (marks->has_all) return;
    key_marks_clear(marks);
    marks->has_all = true;
}

bool key_marks_have(const struct key_marks *marks, uint64_t hash)
{
    return marks->has_all || (marks->count && *find(marks, mark_of(hash)));
}

void key_marks_clear(struct key_marks *marks)
{
    free(marks->slots);
    *marks = (struct key_marks){0};
}

void key_marks_write(const struct key_marks *marks, struct buffer *out)
{
    for (uint32_t i = 0; i < marks->slot_count; i++)
        if (marks->slots[i]) buffer_append(out, &marks->slots[i], sizeof *marks->slots);
}

void key_marks_read(struct key_marks *marks, struct slice bytes, uint64_t max_count)
{
    const size_t count = bytes.len / sizeof(uint32_t);
    for (size_t i = 0; i < count; i++) {
        uint32_t mark;
        memcpy(&mark, bytes.ptr + i * sizeof mark, sizeof mark);
        key_marks_add(marks, mark, max_count + count);
    }
}
