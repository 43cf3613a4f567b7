/* Which keys of a partition a flush has to look at, so that it need not scan all.
 *
 * Most keys vanish without a trace. The exceptions have a note in the side table, a counter, or a write that
 * some member has not seen yet. This index finds the last two kinds, by the top bits of their hashes:
 *
 *     recent     a ring with the keys of the last changes. Any other key has only dots up to `older_time`
 *     counters   a bit for each range of hashes that has had a counter, until all databases with counters
 *                are flushed
 *
 * It may name too many keys, and never too few. Zeroed, it is that of an empty partition.
 *
 * Pure. Tests: test/unit/crdt/flush_index_test.c. With DCHECKs, flush.c compares each result with a full
 * scan. */
#ifndef WEFT_CRDT_PARTITION_FLUSH_INDEX_H
#define WEFT_CRDT_PARTITION_FLUSH_INDEX_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bitmap.h"
#include "base/check.h"
#include "types/limits.h"

#define HASH_RANGE_SHIFT    48
#define HASH_RANGES         (1U << (64 - HASH_RANGE_SHIFT))
#define COUNTER_RANGE_SHIFT 52

struct flush_index {
    uint32_t next;       /* in `recent` */
    uint64_t older_time; /* of a dot */
    uint64_t half_time;  /* becomes `older_time` when the older half of the ring is used again */
    uint16_t recent[2 * LIMIT_MOST(recent_keys)];
    struct bitmap256 counter_dbs;
    uint64_t counters[(1U << (64 - COUNTER_RANGE_SHIFT)) / 64];
};

/* A set of hashes. Zeroed, it is empty. */
struct hash_ranges {
    uint64_t words[HASH_RANGES / 64];
};

void flush_index_turn(struct flush_index *index, uint64_t clock);
/* After each change of a key. No dot of the partition is later than `clock`. */
static inline void flush_index_note_key(struct flush_index *index, uint64_t hash, uint64_t clock)
{
    index->recent[index->next++] = (uint16_t)(hash >> HASH_RANGE_SHIFT);
    if (UNLIKELY(index->next % LIMIT(recent_keys) == 0)) flush_index_turn(index, clock);
}
void flush_index_note_any(struct flush_index *index, uint64_t clock); /* keys that it was not told of */
void flush_index_note_counter(struct flush_index *index, uint8_t db, uint64_t hash);
void flush_index_note_flush(struct flush_index *index, uint8_t db);

/* Adds the keys of `db` with a counter, or with a dot that is later than `time`. UINT64_MAX: there is no such
 * dot. False: any key may have one. */
bool flush_index_select(const struct flush_index *index, uint8_t db, uint64_t time,
                        struct hash_ranges *ranges);

void hash_ranges_add(struct hash_ranges *ranges, uint64_t hash);
/* Raises *hash to the next one in the set, if it is not in it. False: there is none. */
bool hash_ranges_seek(const struct hash_ranges *ranges, uint64_t *hash);

#endif
