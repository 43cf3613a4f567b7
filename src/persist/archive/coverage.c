/* See coverage.h. */
#include "persist/archive/coverage.h"

#include "base/check.h"
#include "crdt/lattice/codec.h"

/* Fills `out` with one entry for each alias, at that index. Returns the last alias. */
static uint32_t sum_by_alias(const struct member_vectors *vectors, const struct coverage *caps,
                             struct coverage *out)
{
    const uint32_t last_alias = origins_last_alias(vectors->origins);
    uint16_t cap_of[ORIGINS_MAX]; /* by alias: an index into `caps`, or its count */
    for (uint32_t alias = 1; alias <= last_alias; alias++) {
        uint16_t index = 0;
        out->entries[alias] = (struct coverage_entry){.origin = origins_id(vectors->origins, alias)};
        while (caps && index < caps->count && caps->entries[index].origin != out->entries[alias].origin)
            index++;
        cap_of[alias] = index;
    }
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        struct reader reader = reader_of(buffer_contents(&vectors->seen[p]));
        while (reader_has_more(&reader)) {
            const uint64_t dot = read_word(&reader);
            const uint16_t alias = dot_alias(dot);
            CHECK(alias && alias <= last_alias);
            const bool has_cap = caps && cap_of[alias] < caps->count;
            const uint64_t cap = has_cap ? caps->entries[cap_of[alias]].newest : UINT64_MAX;
            const uint64_t time = dot_time(dot) < cap ? dot_time(dot) : cap;
            if (time > out->entries[alias].newest) out->entries[alias].newest = time;
            out->entries[alias].sum += time;
        }
    }
    return last_alias;
}

void coverage_make(const struct member_vectors *vectors, struct coverage *out)
{
    const uint32_t last_alias = sum_by_alias(vectors, NULL, out);
    out->count = 0;
    for (uint32_t alias = 1; alias <= last_alias; alias++)
        if (out->entries[alias].newest) out->entries[out->count++] = out->entries[alias];
    if (vectors->home.term)
        out->entries[out->count++] =
            (struct coverage_entry){COVERAGE_HOME, vectors->home.term, vectors->home.index};
}

uint64_t coverage_find_lacking(const struct coverage *archived, const struct member_vectors *vectors,
                               struct coverage *scratch)
{
    const uint32_t last_alias = sum_by_alias(vectors, archived, scratch);
    uint64_t nodes = 0;
    for (uint32_t i = 0; i < archived->count; i++) {
        const struct coverage_entry *wanted = &archived->entries[i];
        if (wanted->origin == COVERAGE_HOME) {
            const struct home_mark mark = {.term = wanted->newest, .index = wanted->sum};
            if (home_mark_is_before(&vectors->home, &mark)) nodes |= UINT64_C(1) << home_of_term(mark.term);
            continue;
        }
        uint32_t alias = 1;
        while (alias <= last_alias && scratch->entries[alias].origin != wanted->origin) alias++;
        if (alias > last_alias || scratch->entries[alias].newest < wanted->newest ||
            scratch->entries[alias].sum < wanted->sum)
            nodes |= UINT64_C(1) << wanted->origin % ORIGIN_NODES;
    }
    return nodes;
}

void coverage_copy(struct coverage *to, const struct coverage *from)
{
    to->count = from->count;
    memcpy(to->entries, from->entries, from->count * sizeof from->entries[0]);
}
