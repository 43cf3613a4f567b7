/* The end of the home log, at the home: where the operations of all shards get their order.
 *
 *   shard ─ operation ─┐ commit               seal             flush ─▶ WAL
 *   shard ─ operation ─┼────────▶ open entry ──────▶ entries ─────────┤
 *   shard ─ operation ─┘   under the store's `lock`      under the lock of HOME_PARTITION
 *                                                                     └─▶ cluster thread
 *
 * An operation is added before it unlocks its partitions. An entry has the operations of about one iteration.
 * A shard that has added one flushes the log before it sends its replies.
 *
 * Invariants
 *  L1 An operation is in no earlier entry than any whose changes it has seen.
 *  L2 The WAL and the cluster thread get the entries in order, so a restart finds a prefix of the log.
 *  L3 `newest_index` of the store covers every operation that has ended.
 *
 * Bound: QUEUE_HOME_LOG (shard/backpressure.h).
 *
 * Tests: test/blackbox/home/partitions_test.py, the simulator. */
#ifndef WEFT_CLUSTER_HOME_SHARD_LOG_H
#define WEFT_CLUSTER_HOME_SHARD_LOG_H

#include "cluster/home/home.h"
#include "persist/wal/home_image.h"
#include "shard/sink.h"

/* What an atomic operation has done to the home keys so far. */
struct home_operation {
    bool is_open;
    bool has_messages; /* among its events */
    struct bitmap256 partitions;
    struct buffer records, events;
    struct buffer noloop_spans; /* noloop.c */
    struct home_image_changes images;
};

/* Under the store's `lock`. */
struct home_log {
    struct home_mark mark; /* of the last entry that was sealed */
    bool has_open_entry;
    bool has_messages; /* that entry */
    bool has_load;     /* the next entry carries the store's load record */
    bool is_broken;    /* an operation is missing, so no further entry may follow in this term */
    struct buffer records, events, head;
    struct buffer images; /* home_images_end_operation() */
    struct letter *first, *last;
    _Atomic bool is_pending; /* a flush has something to do; read without the lock */
};

struct home_shard;

extern const struct change_sink home_sink;

/* The running operation will be part of an entry, even without records. It has locked a writable sibling. */
struct home_operation *home_operation(struct home_shard *own);
/* Ends it before its partitions are unlocked. Returns the index of the newest entry. */
uint64_t home_operation_end(struct home_shard *own);
void home_operation_free(struct home_operation *operation);

/* Flushes the log if it can lock HOME_PARTITION. The shard holds no partition. False: try again. */
bool home_log_try_flush(struct home_shard *own);

bool home_log_is_full(const struct home_shard *own); /* too much waits for a flush or the cluster thread */
/* The rest needs the lock of HOME_PARTITION. */
void home_log_flush(struct home_shard *own); /* it may call home_break() */
void home_log_begin_term(struct home_shard *own, struct home_mark before_first);
/* Seals the open entry, and keeps others from adding to the log until one of the next two is called. */
struct home_mark *home_log_lock(struct home_shard *own);
void home_log_unlock(struct home_shard *own);
void home_log_add_entry(struct home_shard *own, bool has_settings); /* without records; it flushes too */
/* Shard 0: gives the record the next revision, and ends the running operation with it. If that has changed
 * keys, all partitions are locked, so that both are in one entry. */
void home_log_add_load(struct home_shard *own, struct load_record *record);
void home_log_break(struct home_shard *own);
void home_log_free(struct home_log *log);

#endif
