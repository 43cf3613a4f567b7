/* lane: what the units of one shard have changed, on its way to the log's writer.
 *
 *              records of the unit that runs      units that have ended, by epoch
 *   shard ──▶  open ──────────── ends ─────────▶  even │ odd  ──────── writer ──▶ disk
 *
 * **Epochs.** The node has one word that only rises, `now`. Each unit that has changed data reads it when
 * it ends, before its partitions are given back, so nothing has an older epoch than what it was based on,
 * and all units up to an epoch are a state in which the node was. The writer raises the word, sees each
 * lane once without its bit `busy`, and then has the lists of the old epoch for itself: whoever sets the
 * bit after that reads the new one. There are two lists because the writer raises no further before it has
 * emptied the older one.
 *
 *   shard:  busy = true · read now · append · busy = false         writer:  now++ · wait until !busy · take
 *
 * `busy` is exchanged, `now` read and raised, and `busy` looked at, in one total order (seq_cst); without
 * it both might miss each other. Sleepers and long commands hold up nobody: the bit is on for some dozen
 * instructions.
 *
 * Chunks become blocks of the log as they are (block.h). Bound: who wants to write asks log_is_behind()
 * before it takes partitions. Threading: a lane's functions belong to its shard, lanes_take() to the writer.
 * Explored in test/spin/epoch.pml. Tests: test/unit/persist/log_test.c. */
#ifndef WEFT_RECORD_LANE_H
#define WEFT_RECORD_LANE_H

#include <stdatomic.h>

#include "base/inbox.h"
#include "record/block.h"
#include "record/record.h"

#define LOG_LANES_MAX   64
#define LOG_CHUNK_BYTES (64u << 10) /* of records, but for what is larger */
#define LOG_SPARES      32

struct log_chunk {
    struct letter letter; /* images: on its way to the writer */
    struct log_chunk *next;
    size_t len, capacity; /* of records */
    /* As of log_chunks_add(), so these two hold while an operation is open: */
    struct log_chunk *previous;
    uint64_t offset;         /* of its records among those of the list */
    struct spilled *spilled; /* it is only a head, and its records are there (spilled.h); or NULL */
    struct log_block block;
    uint8_t records[];
};

struct log_chunks {
    struct log_chunk *first, *last;
};

struct log_lane {
    _Alignas(64) _Atomic bool busy;
    _Atomic uint32_t units; /* that have ended */
    bool is_open;           /* the unit that runs has changed something */
    bool wakes;             /* the writer sleeps, and has to be woken when no partition is held */
    _Atomic bool lost;      /* there was no memory for a record: the log has a hole, and needs a new image */
    struct log_chunks open; /* of the unit that runs */
    struct log_chunks ended[2];
};

/* What all lanes and their writer share. */
struct log_epochs {
    _Alignas(64) _Atomic uint64_t now;              /* of the units that end now; from 1 on */
    _Atomic bool asleep;                            /* the writer, until it is woken */
    _Atomic int64_t bytes;                          /* of all chunks that are under way */
    _Atomic(struct log_chunk *) spares[LOG_SPARES]; /* empty ones: malloc() would give their pages back */
};
void log_epochs_free(struct log_epochs *epochs); /* spares are not needed for a while */

/* NULL: no memory. `bytes` of records at least. */
struct log_chunk *log_chunk_create(struct log_epochs *epochs, size_t bytes);
struct log_chunk *log_chunk_create_exact(struct log_epochs *epochs, size_t capacity); /* may be small */
void log_chunk_free(struct log_epochs *epochs, struct log_chunk *chunk);
void log_chunks_add(struct log_chunks *list, struct log_chunk *chunk);
void log_chunks_free(struct log_epochs *epochs, struct log_chunks *list);
static inline uint64_t log_chunks_bytes(const struct log_chunks *operation)
{
    return operation->last ? operation->last->offset + operation->last->len : 0;
}
/* Appends a record to the last chunk, or to a new one. False: no memory. */
bool log_chunks_write(struct log_epochs *epochs, struct log_chunks *list, const struct record *record);

/* The unit that runs has made a change. */
static inline void log_lane_add(struct log_epochs *epochs, struct log_lane *lane, const struct record *record)
{
    lane->is_open = true;
    if (!log_chunks_write(epochs, &lane->open, record)) lane->lost = true;
}
/* The unit, which is open, ends; what it has changed is held still. Returns its epoch. */
uint64_t log_lane_end(struct log_epochs *epochs, struct log_lane *lane);

/* The writer: ends the epoch and takes all units of it, in the order of `lanes`; false: a lane is busy,
 * call again soon (the epoch has ended already; `*ended` says which, 0 before the first call). */
bool log_lanes_take(struct log_epochs *epochs, struct log_lane *lanes, unsigned count, uint64_t *ended,
                    struct log_chunks *out);

#endif
