/* See vectors.h. */
#include "cluster/stream/vectors.h"

#include <stdlib.h>

#include "cluster/placement/rules/holding.h"

static struct slice keep(char **at, struct slice bytes)
{
    const struct slice kept = {*at, bytes.len};
    if (bytes.len) memcpy(*at, bytes.ptr, bytes.len);
    *at += bytes.len;
    return kept;
}

struct vector_report *vectors_create(const struct vector_report *draft)
{
    size_t bytes = draft->positions.len;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) bytes += draft->parts[p].seen.len;
    struct vector_report *report = malloc(sizeof *report + bytes);
    if (!report) return NULL;
    *report = *draft;
    report->references = 1;
    report->bytes = bytes;
    char *at = report->data;
    report->positions = keep(&at, draft->positions);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) report->parts[p].seen = keep(&at, draft->parts[p].seen);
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
        write_byte(out, 2U * part->holding + part->has_missing);
        write_string(out, part->seen);
    }
}

bool vectors_read(struct reader *reader, struct vector_report *draft, uint64_t *base)
{
    uint16_t alias;
    uint64_t position;
    memset(draft, 0, sizeof *draft);
    draft->alias = read_alias(reader);
    draft->round = read_varint(reader);
    *base = read_varint(reader);
    draft->clock_ms = read_signed(reader);
    draft->heard = read_word(reader) & ~UINT64_C(1);
    draft->roster = read_word(reader);
    draft->positions = read_string(reader);
    struct reader within = reader_within(reader, draft->positions);
    while (positions_next(&within, &alias, &position)) continue;
    reader_require(reader, !within.failed && *base < draft->round && draft->clock_ms >= 0);
    while (reader_has_more(reader)) {
        struct vector_part *part = &draft->parts[read_byte(reader)];
        const uint64_t age = read_varint(reader);
        reader_require(reader, !part->round && age < draft->round - *base);
        part->round = draft->round - age;
        const uint8_t flags = read_byte(reader);
        part->has_missing = flags & 1;
        part->holding = flags / 2;
        reader_require(reader, part->holding <= HOLDING_SEALED);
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
