/* One of several disjoint subsets of keys, for a reader that has no memory for a whole partition and goes
 * through its records once for each subset. That works because a record depends on no key but its own.
 *
 * Tests: test/blackbox/memory/headroom_test.py. */
#ifndef WEFT_STORE_REPLAY_SUBSET_H
#define WEFT_STORE_REPLAY_SUBSET_H

#include "base/crc.h"
#include "store/replay/apply.h"

/* Gets the records of a subset in place of record_apply(), for a reader that keeps some keys elsewhere. */
struct record_diverter {
    enum apply_result (*apply)(struct record_diverter *diverter, struct applier *applier,
                               struct partition *partition, const struct record *record);
};

/* All zeros: all keys. */
struct key_subset {
    uint16_t index, count;
    struct record_diverter *diverter; /* or NULL */
};

/* The hash is not that of the tables, whose buckets a subset has to fill evenly. */
static inline bool key_subset_has(struct key_subset subset, struct slice key)
{
    return subset.count <= 1 || crc32c(0, key.ptr, key.len) % subset.count == subset.index;
}

/* Like record_apply(), but a record of a key outside the subset only advances the sequence. */
static inline enum apply_result key_subset_apply(struct key_subset subset, struct applier *applier,
                                                 struct partition *partition, const struct record *record)
{
    const bool is_of_key =
        record->op != RECORD_FLUSH && record->op != RECORD_SWAP && record->op != RECORD_HEARD;
    uint64_t *applied = &applier->applied[partition->id];
    if (key_subset_has(subset, record->key) || !is_of_key || record->sequence != *applied + 1)
        return subset.diverter ? subset.diverter->apply(subset.diverter, applier, partition, record)
                               : record_apply(applier, partition, record);
    *applied = record->sequence;
    return APPLY_DONE;
}

#endif
