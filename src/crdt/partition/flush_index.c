/* See flush_index.h. */
#include "crdt/partition/flush_index.h"

#include <string.h>

void flush_index_turn(struct flush_index *index, uint64_t clock)
{
    index->older_time = index->half_time;
    if (clock > index->half_time) index->half_time = clock;
    index->next %= 2 * LIMIT(recent_keys);
}

void flush_index_note_any(struct flush_index *index, uint64_t clock)
{
    if (clock > index->half_time) index->half_time = clock;
    index->older_time = index->half_time;
}

void flush_index_note_counter(struct flush_index *index, uint8_t db, uint64_t hash)
{
    const uint64_t range = hash >> COUNTER_RANGE_SHIFT;
    bitmap_add(&index->counter_dbs, db);
    index->counters[range / 64] |= UINT64_C(1) << range % 64;
}

void flush_index_note_flush(struct flush_index *index, uint8_t db)
{
    bitmap_drop(&index->counter_dbs, db);
    if (bitmap_is_empty(&index->counter_dbs)) memset(index->counters, 0, sizeof index->counters);
}

bool flush_index_select(const struct flush_index *index, uint8_t db, uint64_t time,
                        struct hash_ranges *ranges)
{
    if (time < index->older_time) return false;
    for (uint32_t i = 0; time != UINT64_MAX && i < 2 * LIMIT(recent_keys); i++)
        hash_ranges_add(ranges, (uint64_t)index->recent[i] << HASH_RANGE_SHIFT);
    if (!bitmap_has(&index->counter_dbs, db)) return true;
    for (uint64_t word = 0; word < ARRAY_LEN(index->counters); word++) {
        for (uint64_t bits = index->counters[word]; bits; bits &= bits - 1) {
            const uint64_t first = (64 * word + (unsigned)__builtin_ctzll(bits)) << COUNTER_RANGE_SHIFT;
            for (uint64_t i = 0; i < 1U << (COUNTER_RANGE_SHIFT - HASH_RANGE_SHIFT); i++)
                hash_ranges_add(ranges, first + (i << HASH_RANGE_SHIFT));
        }
    }
    return true;
}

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
