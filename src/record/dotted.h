/* Dotted records: version 3 of the record format, which the WAL and the snapshots of a cluster member hold.
 *
 *   varint body_len | body
 *   body = version u8 | op u8 | partition u16 | sequence varint | payload
 *
 * A plain record (record.h) says what a key shows. These carry replicated state, which is opaque here: the
 * payloads are defined in crdt/partition/durable.h and crdt/journal/journal.h.
 *
 * Pure; any thread. Tests: test/unit/crdt/crdt_journal_test.c. */
#ifndef WEFT_RECORD_DOTTED_H
#define WEFT_RECORD_DOTTED_H

#include "base/slice.h"
#include "base/varint.h"

#define DOTTED_VERSION 3

enum dotted_op {
    DOTTED_ORIGINS = 1,
    /* in the WAL */
    DOTTED_OWN_CHANGE,
    DOTTED_PEER_CHANGE,
    DOTTED_EVICTION,
    DOTTED_REPAIR_BEGIN,
    DOTTED_REPAIR_KEY,
    DOTTED_REPAIR_END,
    /* in snapshots */
    DOTTED_STATE,
    DOTTED_KEY,
    DOTTED_STRING,
    DOTTED_CLEAR,
    /* in the WAL */
    DOTTED_COMPACTION,
    DOTTED_DROP,
    /* in both, for the home keys (persist/wal/home_replay.h) */
    DOTTED_HOME_ENTRY,
    DOTTED_HOME_RECORDS,
    DOTTED_HOME_CLEAR,
    /* Parts of a REPAIR_KEY and a KEY (crdt/partition/large/parts.h), which 0.2.0 must not take for whole */
    DOTTED_REPAIR_PART,
    DOTTED_PART,
    DOTTED_OP_COUNT
};

/* The payload is `head` followed by `body`. A decoded record has all of it in `body`. */
struct dotted_record {
    uint64_t sequence;
    struct slice head, body;
    uint16_t partition;
    uint8_t op;
};

static inline size_t dotted_size_max(const struct dotted_record *record)
{
    return 2 * (size_t)VARINT_MAX + 4 + record->head.len + record->body.len;
}

/* `out` has room for dotted_size_max() bytes. Returns the bytes written. */
size_t dotted_encode(const struct dotted_record *record, uint8_t *out);
/* The payload points into `data`. Returns the bytes used; 0: the record is malformed or incomplete. */
size_t dotted_decode(const uint8_t *data, size_t len, struct dotted_record *out);

#endif
