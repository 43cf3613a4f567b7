/* See flush_index.h. */
#include "crdt/partition/flush_index.h"

#include <stdlib.h>
#include <string.h>

void flush_index_clear(struct flush_index *index)
{
    free(index->newer.spilled);
    free(index->older.spilled);
    free(index->counters);
    *index = (struct flush_index){.checkpoint = index->checkpoint, .base = index->base};
    vector_clear(&index->checkpoint);
    vector_clear(&index->base);
}

/* ---- changed keys ---- */

static void add_listed(const struct changed_keys *keys, struct hash_ranges *ranges)
{
    for (uint32_t i = 0; i < keys->count; i++)
        ranges->words[keys->listed[i] / 64] |= UINT64_C(1) << keys->listed[i] % 64;
}

void flush_index_spill(struct flush_index *index)
{
    struct changed_keys *keys = &index->newer;
    if (!keys->spilled) keys->spilled = calloc(1, sizeof *keys->spilled);
    if (keys->spilled) add_listed(keys, keys->spilled);
    keys->has_all |= !keys->spilled;
    keys->count = 0;
}

void flush_index_note_any(struct flush_index *index, const struct vector *seen)
{
    vector_copy(&index->checkpoint, seen);
    vector_copy(&index->base, seen);
}

void flush_index_raise_base(struct flush_index *index, const struct vector *old)
{
    vector_merge(&index->checkpoint, old);
    vector_merge(&index->base, old);
}

void flush_index_age(struct flush_index *index, const struct vector *seen, const struct vector *everywhere)
{
    struct changed_keys *newer = &index->newer;
    struct changed_keys *older = &index->older;
    /* A second turn empties the index of a partition that has become idle. */
    for (int turn = 0; turn < 2 && vector_dominates(everywhere, &index->checkpoint); turn++) {
        free(older->spilled);
        memcpy(older->listed, newer->listed, newer->count * sizeof *newer->listed);
        older->count = newer->count;
        older->has_all = newer->has_all;
        older->spilled = newer->spilled;
        newer->count = 0;
        newer->has_all = false;
        newer->spilled = NULL;
        vector_copy(&index->base, &index->checkpoint);
        vector_copy(&index->checkpoint, seen);
    }
}

/* ---- counters ---- */

void flush_index_add_counter(struct flush_index *index, uint8_t db, uint64_t hash)
{
    if (bitmap_is_empty(&index->counter_dbs)) index->counters = calloc(COUNTER_RANGES, 1);
    bitmap_add(&index->counter_dbs, db);
    if (!index->counters) return;
    uint8_t *count = &index->counters[hash >> COUNTER_RANGE_SHIFT];
    if (*count < UINT8_MAX) ++*count;
}

void flush_index_remove_counter(struct flush_index *index, uint64_t hash)
{
    DCHECK(!bitmap_is_empty(&index->counter_dbs));
    if (!index->counters) return;
    uint8_t *count = &index->counters[hash >> COUNTER_RANGE_SHIFT];
    DCHECK(*count > 0);
    if (*count < UINT8_MAX) --*count;
}

void flush_index_note_flush(struct flush_index *index, uint8_t db)
{
    bitmap_drop(&index->counter_dbs, db);
    if (!bitmap_is_empty(&index->counter_dbs)) return;
    free(index->counters);
    index->counters = NULL;
}

/* ---- selecting; false means all keys ---- */

static bool select_changed(const struct changed_keys *keys, struct hash_ranges *ranges)
{
    add_listed(keys, ranges);
    for (size_t i = 0; keys->spilled && i < ARRAY_LEN(ranges->words); i++)
        ranges->words[i] |= keys->spilled->words[i];
    return !keys->has_all;
}

static bool select_counters(const struct flush_index *index, struct hash_ranges *ranges)
{
    if (!index->counters) return false;
    for (uint64_t range = 0; range < COUNTER_RANGES; range++)
        for (uint64_t i = 0; index->counters[range] && i < HASH_RANGES / COUNTER_RANGES; i++)
            hash_ranges_add(ranges, range << COUNTER_RANGE_SHIFT | i << HASH_RANGE_SHIFT);
    return true;
}

const struct vector *flush_index_select(const struct flush_index *index, uint8_t db,
                                        const struct vector *seen, const struct vector *stable,
                                        struct hash_ranges *ranges)
{
    if (bitmap_has(&index->counter_dbs, db) && !select_counters(index, ranges)) return NULL;
    if (vector_dominates(stable, seen)) return seen;
    if (!select_changed(&index->newer, ranges)) return NULL;
    if (vector_dominates(stable, &index->checkpoint)) return &index->checkpoint;
    return select_changed(&index->older, ranges) && vector_dominates(stable, &index->base) ? &index->base
                                                                                           : NULL;
}

/* ---- sets of hashes ---- */

void hash_ranges_add(struct hash_ranges *ranges, uint64_t hash)
{
    const uint64_t range = hash >> HASH_RANGE_SHIFT;
    ranges->words[range / 64] |= UINT64_C(1) << range % 64;
}

bool hash_ranges_seek(const struct hash_ranges *ranges, uint64_t *hash)
{
    const uint64_t range = *hash >> HASH_RANGE_SHIFT;
    uint64_t word = range / 64;
    uint64_t bits = ranges->words[word] >> range % 64 << range % 64;
    while (!bits && ++word < ARRAY_LEN(ranges->words)) bits = ranges->words[word];
    if (!bits) return false;
    const uint64_t found = 64 * word + (unsigned)__builtin_ctzll(bits);
    if (found > range) *hash = found << HASH_RANGE_SHIFT;
    return true;
}
