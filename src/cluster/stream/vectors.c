/* See vectors.h. */
#include "cluster/stream/vectors.h"

#include <stdlib.h>

#include "cluster/placement/rules/holding.h"

#define IS_PATCH 8U
static_assert(2U * HOLDING_SEALED + 1 < IS_PATCH, "the flags of a part");

static struct slice keep(char **at, struct slice bytes)
{
    const struct slice kept = {*at, bytes.len};
    if (bytes.len) memcpy(*at, bytes.ptr, bytes.len);
    *at += bytes.len;
    return kept;
}

static uint64_t dot_at(const char *at)
{
    uint64_t dot;
    memcpy(&dot, at, sizeof dot);
    return dot;
}

static struct slice keep_patched(char **at, struct slice old, struct slice patch)
{
    char *const begin = *at;
    size_t patched = 0;
    keep(at, old);
    for (char *place = begin; place < *at && patched < patch.len; place += sizeof(uint64_t)) {
        if (dot_alias(dot_at(place)) != dot_alias(dot_at(patch.ptr + patched))) continue;
        memcpy(place, patch.ptr + patched, sizeof(uint64_t));
        patched += sizeof(uint64_t);
    }
    return (struct slice){begin, old.len};
}

/* Only vectors of the same origins have news, so that a patch leaves the dots in their sender's order. */
static void keep_news(char **at, const struct vector_part *old, struct vector_part *part)
{
    part->news = (struct slice){*at, 0};
    part->news_base = part->seen.len == old->seen.len ? old->round : 0;
    for (size_t i = 0; i < part->seen.len && part->news_base; i += sizeof(uint64_t)) {
        const uint64_t dot = dot_at(part->seen.ptr + i), before = dot_at(old->seen.ptr + i);
        if (dot_alias(dot) != dot_alias(before)) part->news_base = 0;
        if (dot != before) part->news.len += keep(at, (struct slice){part->seen.ptr + i, sizeof dot}).len;
    }
}

static bool has_changed(const struct vector_report *draft, const struct vector_report *earlier, unsigned p)
{
    return earlier && (draft->parts[p].round > earlier->parts[p].round || draft->parts[p].is_patch);
}

struct vector_report *vectors_create(const struct vector_report *draft, const struct vector_report *earlier)
{
    size_t most = draft->positions.len;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        const struct vector_part *part = &draft->parts[p];
        CHECK(earlier || !part->is_patch);
        most += (part->is_patch ? earlier->parts[p].seen.len : part->seen.len) +
                (has_changed(draft, earlier, p) ? part->seen.len : part->news.len);
    }
    struct vector_report *report = malloc(sizeof *report + most);
    if (!report) return NULL;
    *report = *draft;
    report->references = 1;
    report->bytes = draft->positions.len;
    char *at = report->data;
    report->positions = keep(&at, draft->positions);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        struct vector_part *part = &report->parts[p];
        part->seen =
            part->is_patch ? keep_patched(&at, earlier->parts[p].seen, part->seen) : keep(&at, part->seen);
        part->is_patch = false;
        report->bytes += part->seen.len;
        if (has_changed(draft, earlier, p))
            keep_news(&at, &earlier->parts[p], part);
        else
            part->news = keep(&at, part->news);
    }
    return report;
}

struct vector_report *vectors_retain(struct vector_report *report)
{
    report->references++;
    return report;
}

void vectors_release(struct vector_report *report)
{
    if (report && --report->references == 0) free(report);
}

void vectors_write(const struct vector_report *report, uint64_t base, struct buffer *out)
{
    write_alias(out, report->alias);
    write_varint(out, report->round);
    write_varint(out, base);
    write_signed(out, report->clock_ms);
    write_word(out, report->heard);
    write_word(out, report->roster);
    write_string(out, report->positions);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        const struct vector_part *part = &report->parts[p];
        if (part->round <= base) continue;
        write_byte(out, p);
        write_varint(out, report->round - part->round);
        const bool is_patch = part->news_base && part->news_base <= base;
        write_byte(out, (is_patch ? IS_PATCH : 0) + 2U * part->holding + part->has_missing);
        write_string(out, is_patch ? part->news : part->seen);
    }
}

bool vectors_read(struct reader *reader, struct stream_names *names, struct vector_report *draft,
                  uint64_t *base)
{
    memset(draft, 0, sizeof *draft);
    draft->alias = localize_alias(reader, names);
    draft->round = read_varint(reader);
    *base = read_varint(reader);
    draft->clock_ms = read_signed(reader);
    draft->heard = read_word(reader) & ~UINT64_C(1);
    draft->roster = read_word(reader);
    draft->positions = read_string(reader);
    struct reader within = reader_within(reader, draft->positions);
    while (reader_has_more(&within)) {
        localize_alias(&within, names);
        read_varint(&within);
    }
    reader_require(reader, !within.failed && *base < draft->round && draft->clock_ms >= 0);
    while (reader_has_more(reader)) {
        struct vector_part *part = &draft->parts[read_byte(reader)];
        const uint64_t age = read_varint(reader);
        reader_require(reader, !part->round && age < draft->round - *base);
        part->round = draft->round - age;
        const uint8_t flags = read_byte(reader);
        part->has_missing = flags & 1;
        part->holding = (flags & ~IS_PATCH) / 2;
        part->is_patch = flags & IS_PATCH;
        reader_require(reader, part->holding <= HOLDING_SEALED && (*base || !part->is_patch));
        part->seen = read_string(reader);
        for (within = reader_within(reader, part->seen); reader_has_more(&within);) read_dot(&within);
        reader->failed |= within.failed;
    }
    return !reader->failed;
}

void vectors_complete(struct vector_report *draft, const struct vector_report *earlier)
{
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (!draft->parts[p].round) draft->parts[p] = earlier->parts[p];
}

bool vectors_list(const struct vector_report *report, uint16_t alias)
{
    uint16_t listed;
    uint64_t position;
    for (struct reader reader = reader_of(report->positions); positions_next(&reader, &listed, &position);)
        if (listed == alias) return true;
    return false;
}

uint64_t vectors_own_position(const struct vector_report *report)
{
    uint16_t alias;
    uint64_t position;
    for (struct reader reader = reader_of(report->positions); positions_next(&reader, &alias, &position);)
        if (alias == report->alias) return position;
    return 0;
}
