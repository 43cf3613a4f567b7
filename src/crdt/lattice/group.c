/* See group.h. */
#include "crdt/lattice/group.h"

#include "types/stream_group.h"

/* ---- marks ---- */

static size_t marks_count(struct slice marks)
{
    return marks.len / sizeof(struct mark);
}

static struct mark mark_at(struct slice marks, size_t index)
{
    struct mark mark;
    memcpy(&mark, marks.ptr + index * sizeof mark, sizeof mark);
    return mark;
}

bool marks_cover(struct slice marks, struct mark mark)
{
    for (size_t i = 0; i < marks_count(marks); i++)
        if (mark_at(marks, i).origin == mark.origin) return mark.time <= mark_at(marks, i).time;
    return mark.time == 0;
}

void marks_raise(struct buffer *marks, struct mark mark)
{
    struct slice held = buffer_contents(marks);
    if (marks_cover(held, mark)) return;
    for (size_t i = 0; i < marks_count(held); i++) {
        if (mark_at(held, i).origin != mark.origin) continue;
        memcpy(marks->begin + i * sizeof mark, &mark, sizeof mark);
        return;
    }
    buffer_append(marks, &mark, sizeof mark);
}

static bool has_mark(struct slice marks, struct mark mark)
{
    for (size_t i = 0; i < marks_count(marks); i++)
        if (mark_at(marks, i).origin == mark.origin && mark_at(marks, i).time == mark.time) return true;
    return false;
}

static struct slice read_marks(struct reader *reader)
{
    struct slice marks = read_string(reader);
    reader_require(reader, marks.len % sizeof(struct mark) == 0);
    return marks;
}

struct former {
    struct slice lineage, position;
};

static bool next_former(struct reader *reader, struct former *former)
{
    if (!reader_has_more(reader)) return false;
    former->lineage = read_marks(reader);
    former->position = read_marks(reader);
    return !reader->failed;
}

/* ---- names and payloads ---- */

void group_cell_name_write(const struct group_cell_name *name, struct buffer *out)
{
    write_byte(out, name->tag);
    write_string(out, name->group);
    buffer_append(out, name->rest.ptr, name->rest.len);
}

bool group_cell_name_read(struct slice bytes, struct group_cell_name *name)
{
    struct reader reader = reader_of(bytes);
    uint8_t tag = read_byte(&reader);
    if (tag != GROUP_CREATIONS && tag != GROUP_PROGRESS && tag != GROUP_PENDING && tag != GROUP_CONSUMER)
        return false;
    name->tag = tag;
    name->group = read_string(&reader);
    name->rest = read_rest(&reader);
    if (tag == GROUP_CONSUMER) return !reader.failed && !slice_equal(name->rest, STREAM_NOBODY);
    return !reader.failed && name->rest.len == (tag == GROUP_PENDING ? STREAM_ID_BYTES : 0);
}

void group_entry_write(enum group_tag tag, const struct group_entry *entry, struct buffer *out)
{
    write_string(out, entry->lineage);
    if (tag == GROUP_CONSUMER) {
        write_signed(out, entry->seen_ms);
        write_signed(out, entry->active_ms);
    } else if (tag == GROUP_PENDING) {
        write_word(out, entry->added.origin);
        write_varint(out, entry->added.time);
        write_byte(out, entry->is_claim);
        write_signed(out, entry->delivered_ms);
        write_varint(out, entry->deliveries);
        write_string(out, entry->consumer);
    } else {
        write_varint(out, entry->last_id.ms);
        write_varint(out, entry->last_id.seq);
        write_string(out, entry->position);
        write_string(out, entry->history);
        buffer_append(out, entry->former.ptr, entry->former.len);
    }
}

bool group_entry_read(enum group_tag tag, struct slice payload, struct group_entry *entry)
{
    struct reader reader = reader_of(payload);
    *entry = (struct group_entry){.lineage = read_marks(&reader)};
    if (tag == GROUP_CONSUMER) {
        entry->seen_ms = read_signed(&reader);
        entry->active_ms = read_signed(&reader);
    } else if (tag == GROUP_PENDING) {
        entry->added.origin = read_word(&reader);
        entry->added.time = read_varint(&reader);
        entry->is_claim = read_byte(&reader) != 0;
        entry->delivered_ms = read_signed(&reader);
        entry->deliveries = read_varint(&reader);
        entry->consumer = read_string(&reader);
    } else {
        entry->last_id.ms = read_varint(&reader);
        entry->last_id.seq = read_varint(&reader);
        entry->position = read_marks(&reader);
        entry->history = read_marks(&reader);
        entry->former = (struct slice){(const char *)reader.at, (size_t)(reader.end - reader.at)};
        for (struct former each; next_former(&reader, &each);) continue;
    }
    return !reader.failed && !reader_has_more(&reader);
}

/* ---- what shows ---- */

static struct slice lineage_of(const struct cell_entry *entry)
{
    struct reader reader = reader_of(entry->value);
    return read_string(&reader);
}

static size_t count_live_creations(const struct cell *creations, struct slice lineage)
{
    size_t live = 0;
    for (uint32_t i = 0; i < creations->count; i++)
        live += has_mark(lineage, mark_of(creations->origins, creations->entries[i].dot));
    return live;
}

bool group_is_live(const struct cell *creations, const struct cell_entry *entry)
{
    return count_live_creations(creations, lineage_of(entry)) > 0;
}

bool group_outlives_a_creation(const struct cell *creations, const struct cell_entry *entry)
{
    size_t live = count_live_creations(creations, lineage_of(entry));
    return live > 0 && live < marks_count(lineage_of(entry));
}

/* False: the entry is dead. */
static bool read_live(const struct group *group, enum group_tag tag, const struct cell_entry *entry,
                      struct group_entry *read)
{
    CHECK(group_entry_read(tag, entry->value, read));
    return tag == GROUP_CREATIONS || group_is_live(&group->creations, entry);
}

/* Goes through the creations and then the live progress. `at` is 0 at first. */
static bool next_position(const struct group *group, uint32_t *at, struct group_entry *read)
{
    const uint32_t creations = group->creations.count;
    if (*at < creations) return read_live(group, GROUP_CREATIONS, &group->creations.entries[(*at)++], read);
    while (*at - creations < group->progress.count)
        if (read_live(group, GROUP_PROGRESS, &group->progress.entries[(*at)++ - creations], read))
            return true;
    return false;
}

bool group_is_contested(const struct group *group)
{
    unsigned live = 0;
    for (uint32_t i = 0; i < group->progress.count; i++)
        live += group_is_live(&group->creations, &group->progress.entries[i]);
    return live > 1;
}

struct stream_id group_last_id(const struct group *group)
{
    struct stream_id last_id = {0};
    struct group_entry each;
    for (uint32_t at = 0; next_position(group, &at, &each);)
        if (stream_id_compare(each.last_id, last_id) > 0) last_id = each.last_id;
    return last_id;
}

bool group_has_delivered(const struct group *group, struct mark added)
{
    struct group_entry each;
    for (uint32_t at = 0; next_position(group, &at, &each);)
        if (marks_cover(each.position, added)) return true;
    return false;
}

bool group_had_passed(const struct group *group, const struct vector *seen, struct mark added)
{
    const uint32_t creations = group->creations.count;
    struct group_entry each;
    for (uint32_t at = 0; next_position(group, &at, &each);) {
        const struct cell_entry *entry = at <= creations ? &group->creations.entries[at - 1]
                                                         : &group->progress.entries[at - 1 - creations];
        if (vector_covers(seen, entry->dot) && marks_cover(each.position, added)) return true;
    }
    return false;
}

/* What a creation begins behind was never delivered under it, so it cannot have been acknowledged either. */
static bool began_behind(const struct group *group, struct slice lineage, struct mark added)
{
    for (uint32_t i = 0; i < group->creations.count; i++) {
        const struct cell_entry *creation = &group->creations.entries[i];
        struct group_entry start;
        read_live(group, GROUP_CREATIONS, creation, &start);
        if (has_mark(lineage, mark_of(group->creations.origins, creation->dot)) &&
            marks_cover(start.position, added))
            return true;
    }
    return false;
}

static bool knows_any(const struct group *group, struct slice history, const struct cell *pending)
{
    for (uint32_t i = 0; i < pending->count; i++)
        if (marks_cover(history, mark_of(pending->origins, pending->entries[i].dot)) &&
            group_is_live(&group->creations, &pending->entries[i]))
            return true;
    return false;
}

static bool was_delivered(const struct group *group, const struct group_entry *progress, struct mark added)
{
    struct former each = {progress->lineage, progress->position};
    struct reader reader = reader_of(progress->former);
    do {
        if (marks_cover(each.position, added) && count_live_creations(&group->creations, each.lineage) > 0 &&
            !began_behind(group, each.lineage, added))
            return true;
    } while (next_former(&reader, &each));
    return false;
}

static bool is_acknowledged(const struct group *group, const struct cell *pending, struct mark added)
{
    struct group_entry progress;
    if (!group_is_contested(group)) return false;
    for (uint32_t at = group->creations.count; next_position(group, &at, &progress);)
        if (was_delivered(group, &progress, added) && !knows_any(group, progress.history, pending))
            return true;
    return false;
}

/* The newest counts, but any consumer comes before STREAM_NOBODY. */
bool group_show_pending(const struct group *group, const struct cell *cell, struct group_entry *shown)
{
    bool has_first = false;
    bool has_consumer = false;
    for (uint32_t i = 0; i < cell->count; i++) {
        struct group_entry each;
        if (!read_live(group, GROUP_PENDING, &cell->entries[i], &each)) continue;
        bool is_consumer = !slice_equal(each.consumer, STREAM_NOBODY);
        if (is_consumer || !has_consumer) *shown = each;
        has_consumer |= is_consumer;
        has_first |= !each.is_claim;
    }
    return has_first && !is_acknowledged(group, cell, shown->added);
}

bool group_show_consumer(const struct group *group, const struct cell *cell, struct group_entry *shown)
{
    bool shows = false;
    for (uint32_t i = 0; i < cell->count; i++) {
        struct group_entry each;
        if (!read_live(group, GROUP_CONSUMER, &cell->entries[i], &each)) continue;
        if (!shows || each.seen_ms > shown->seen_ms) shown->seen_ms = each.seen_ms;
        if (!shows || each.active_ms > shown->active_ms) shown->active_ms = each.active_ms;
        shows = true;
    }
    return shows;
}

/* ---- the next progress ---- */

void group_write_lineage(const struct group *group, struct buffer *out)
{
    for (uint32_t i = 0; i < group->creations.count; i++) {
        struct mark mark = mark_of(group->creations.origins, group->creations.entries[i].dot);
        buffer_append(out, &mark, sizeof mark);
    }
}

static void raise_all(struct buffer *marks, struct slice others)
{
    for (size_t i = 0; i < marks_count(others); i++) marks_raise(marks, mark_at(others, i));
}

void group_merge_progress(const struct group *group, struct buffer *position, struct buffer *history)
{
    struct group_entry each;
    for (uint32_t at = group->creations.count; next_position(group, &at, &each);) {
        raise_all(position, each.position);
        raise_all(history, each.history);
    }
}

/* Merges all positions of this lineage. False: an earlier one than `first` has it, and was merged then. */
static bool merge_lineage(struct slice all, struct former first, struct buffer *position)
{
    struct former each;
    buffer_clear(position);
    for (struct reader reader = reader_of(all); next_former(&reader, &each);) {
        if (!slice_equal(each.lineage, first.lineage)) continue;
        if (each.lineage.ptr < first.lineage.ptr) return false;
        raise_all(position, each.position);
    }
    return true;
}

void group_merge_former(const struct group *group, struct slice lineage, struct buffer *out)
{
    struct buffer all = {0};
    struct buffer position = {0};
    struct group_entry progress;
    struct former each;
    for (uint32_t at = group->creations.count; next_position(group, &at, &progress);) {
        buffer_append(&all, progress.former.ptr, progress.former.len);
        if (slice_equal(progress.lineage, lineage)) continue;
        write_string(&all, progress.lineage);
        write_string(&all, progress.position);
    }
    for (struct reader reader = reader_of(buffer_contents(&all));
         !all.failed && next_former(&reader, &each);) {
        if (count_live_creations(&group->creations, each.lineage) == 0 ||
            !merge_lineage(buffer_contents(&all), each, &position))
            continue;
        write_string(out, each.lineage);
        write_string(out, buffer_contents(&position));
    }
    out->failed |= all.failed || position.failed;
    buffer_free(&all);
    buffer_free(&position);
}
