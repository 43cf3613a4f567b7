/* Joins the archived states of several cluster members in memory, and writes the result as a snapshot.
 *
 *     merge_begin, merge_play ..., merge_join for each partition     once for each member's state
 *     merge_begin_home, merge_play ..., merge_end_home               again for the state of merge_home_state
 *     merge_export ...                                               until it is complete
 *
 * The join is a repair between two private partitions, so the result is the one that the members would have
 * reached over a link. Memory: the result, the wanted part of one more state, and the spool of one partition.
 * Each member has all home keys, so only those of the most advanced state are loaded, in a second reading.
 *
 * No I/O. One thread. Tests: test/blackbox/archive/archive_shares_test.py. */
#ifndef WEFT_PERSIST_ARCHIVE_MERGE_H
#define WEFT_PERSIST_ARCHIVE_MERGE_H

#include "base/bitmap.h"
#include "base/buffer.h"
#include "persist/wal/recover.h"

/* What private partitions have in common with the node's own. */
struct merge_options {
    const struct slab_memory *memory;
    size_t limit_bytes;
    uint64_t hash_seed;
    uint16_t databases;
};

struct merge;

/* NULL: no memory. */
struct merge *merge_create(const struct merge_options *options, int64_t now_ms);
void merge_destroy(struct merge *merge); /* may be NULL */

/* Each of the following returns false after an error, which this describes. */
const char *merge_error(const struct merge *merge);

/* Begins the next of at most 63 states, of which only these partitions count. */
bool merge_begin(struct merge *merge, struct bitmap256 wanted);
/* Whole blocks of its snapshot, and then of its WAL. */
bool merge_play(struct merge *merge, bool is_snapshot, const uint8_t *blocks, size_t len);
/* In place of merge_play(), for a caller that skips blocks or keys. Valid until the next state begins. */
struct log_replay *merge_replay(const struct merge *merge);
void merge_drop(struct merge *merge); /* its keys and load record do not count after all */
/* Joins one partition of that state into the result. */
bool merge_join(struct merge *merge, unsigned partition);

/* Which state, from 0 on, has the newest home keys. -1: none has any. */
int merge_home_state(const struct merge *merge);
bool merge_begin_home(struct merge *merge);
bool merge_end_home(struct merge *merge);

uint64_t merge_count_keys(const struct merge *merge, unsigned partition);      /* of the result */
struct partition *merge_result(const struct merge *merge, unsigned partition); /* without the home keys */
uint64_t merge_memory_bytes(const struct merge *merge); /* the same, and of all states */

/* Appends the next blocks of the result's snapshot to `out`, and frees what they hold. The file's name has to
 * have this `run`, and the number 1. */
bool merge_export(struct merge *merge, uint32_t run, struct buffer *out, bool *is_complete);
/* Appends the empty WAL segment that belongs to the snapshot. */
bool merge_export_segment(struct merge *merge, uint32_t run, struct buffer *out);

#endif
