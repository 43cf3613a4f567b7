/* Which keys of a partition a flush has to look at, so that it need not scan all.
 *
 * Most keys vanish without a trace. The exceptions have a note in the side table, a counter, or a write that
 * some member has not seen yet. This index finds the last two kinds, by the top bits of their hashes:
 *
 *     newer      the keys that have changed since the partition's vector was `checkpoint`
 *     older      those that had changed before, since it was `base`. That covers the dots of all other keys
 *     counters   for each range of hashes, the number of keys whose metadata has META_HAS_COUNTER
 *
 * Once all members have confirmed `checkpoint`, `newer` takes the place of `older`. The index allocates at
 * most 20 KB. Without that memory it names all keys.
 *
 * It may name too many keys, and never too few. Zeroed, it is that of an empty partition. Its owner
 * reserves and frees the two vectors.
 *
 * Pure. Tests: test/unit/crdt/flush_index_test.c, crdt_flush_test.c. With DCHECKs, flush.c compares each
 * result with a full scan. */
#ifndef WEFT_CRDT_PARTITION_FLUSH_INDEX_H
#define WEFT_CRDT_PARTITION_FLUSH_INDEX_H

#include <stdint.h>

#include "base/bitmap.h"
#include "base/check.h"
#include "crdt/lattice/vector.h"
#include "types/limits.h"

#define HASH_RANGE_SHIFT    48
#define HASH_RANGES         (1U << (64 - HASH_RANGE_SHIFT))
#define COUNTER_RANGE_SHIFT 52
#define COUNTER_RANGES      (1U << (64 - COUNTER_RANGE_SHIFT))

/* A set of hashes. Zeroed, it is empty. */
struct hash_ranges {
    uint64_t words[HASH_RANGES / 64];
};

/* A write only appends to the list, which touches fewer cache lines than the bitmap would. */
struct changed_keys {
    uint32_t count;
    uint16_t listed[LIMIT_MOST(recent_keys)];
    bool has_all;
    struct hash_ranges *spilled; /* or NULL */
};

struct flush_index {
    struct changed_keys newer, older;
    struct vector checkpoint, base;
    struct bitmap256 counter_dbs;
    uint8_t *counters; /* UINT8_MAX never goes down. NULL: any key of `counter_dbs` may have one */
};

void flush_index_clear(struct flush_index *index); /* frees what it has allocated */

void flush_index_spill(struct flush_index *index);
/* After each change of a key. The partition's vector must cover the change before the index next ages. */
static inline void flush_index_note_key(struct flush_index *index, uint64_t hash)
{
    index->newer.listed[index->newer.count++] = (uint16_t)(hash >> HASH_RANGE_SHIFT);
    if (UNLIKELY(index->newer.count >= LIMIT(recent_keys))) flush_index_spill(index);
}
/* Where that was not so: any key may have any dot of `seen`. */
void flush_index_note_any(struct flush_index *index, const struct vector *seen);
/* From now on a key that gets only dots of `old` need not be noted. */
void flush_index_raise_base(struct flush_index *index, const struct vector *old);
void flush_index_age(struct flush_index *index, const struct vector *seen, const struct vector *everywhere);

void flush_index_add_counter(struct flush_index *index, uint8_t db, uint64_t hash);
void flush_index_remove_counter(struct flush_index *index, uint64_t hash);
void flush_index_note_flush(struct flush_index *index, uint8_t db); /* all its keys go */

/* Adds the keys of `db` with a counter, or with a dot that `stable` does not cover. Returns a vector that
 * covers the dots of all other keys, or NULL if any key may be one of those. */
const struct vector *flush_index_select(const struct flush_index *index, uint8_t db,
                                        const struct vector *seen, const struct vector *stable,
                                        struct hash_ranges *ranges);

void hash_ranges_add(struct hash_ranges *ranges, uint64_t hash);
/* Raises *hash to the next one in the set, if it is not in it. False: there is none. */
bool hash_ranges_seek(const struct hash_ranges *ranges, uint64_t *hash);

#endif
