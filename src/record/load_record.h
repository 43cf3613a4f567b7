/* Load records: version 5 of the record format. One says how far a load (load/loader.h) has come, and so
 * whether the keys beside it may be served.
 *
 *   varint body_len | body
 *   body = 5 u8 | phase u8 | node u8 | revision u64 | number u64 | id u64 | keys u64 | detail
 *
 * A node keeps one in its own WAL and snapshots, where the highest revision counts. If all keys are home
 * keys, it is in the entries of the home log instead, where the last one counts.
 *
 * Pure; any thread. Tests: test/unit/server/loader_test.c. */
#ifndef WEFT_RECORD_LOAD_RECORD_H
#define WEFT_RECORD_LOAD_RECORD_H

#include "record/lane.h"

#define LOAD_RECORD_VERSION 5
#define LOAD_DETAIL_MAX     400
#define LOAD_RECORD_MAX     (LOAD_DETAIL_MAX + 64) /* bytes, encoded */

enum load_phase {
    LOAD_NONE,
    LOAD_BEGUN,     /* the keys are any part of the old or the new data */
    LOAD_FOLLOWING, /* they are a whole state of a live source, which alone changes them */
    LOAD_ENDED,
    LOAD_ABORTED,
    LOAD_PHASES
};

/* All zeros: there has been no load. */
struct load_record {
    uint64_t revision; /* counts the records */
    uint64_t number;   /* counts the loads that have begun */
    uint64_t id, keys;
    uint8_t phase;
    uint8_t node; /* that applies the load; 0: a standalone server */
    uint16_t detail_len;
    uint8_t detail[LOAD_DETAIL_MAX]; /* for the load's source or target */
};

static inline bool load_record_is_open(const struct load_record *record)
{
    return record->phase == LOAD_BEGUN || record->phase == LOAD_FOLLOWING;
}

/* The one that counts on a node. */
const struct load_record *load_record_choose(const struct load_record *own, const struct load_record *home);

size_t load_record_encode(const struct load_record *record, uint8_t out[LOAD_RECORD_MAX]);
/* Returns the bytes used. 0: no whole load record begins there, and `out` is unchanged. */
size_t load_record_decode(const void *data, size_t len, struct load_record *out);
/* Appends it, unless its revision is 0. False: no memory. */
bool load_record_write(const struct load_record *record, struct log_epochs *epochs,
                       struct log_chunks *chunks);

#endif
