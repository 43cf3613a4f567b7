/* LOAD STAGE ARCHIVE: a helper thread turns the archive's state at some time into the staged RDB file.
 *
 *     bucket ─ fetch.c ─▶ a scratch file with the snapshot and WAL of each share ─ convert.c ─▶ the RDB file
 *
 * It has a connection to the bucket and partitions of its own, so the node goes on serving and archiving.
 * Neither file has a name. ../archive_source.c is the part on shard 0, which uses only the atomic fields
 * while the thread runs.
 *
 * Tests: test/blackbox/archive/archive_load_test.py, sim/apps/loads/. */
#ifndef WEFT_LOAD_ARCHIVE_JOB_H
#define WEFT_LOAD_ARCHIVE_JOB_H

#include "crdt/lattice/dot.h"
#include "io/scratch.h"
#include "persist/archive/archive.h"
#include "persist/shard/scratch_store.h"

#define ARCHIVE_JOB_SPARE_BYTES (128U << 20) /* of the disk are left to the WAL */

/* Whole blocks in the scratch file. All zeros: none. */
struct block_range {
    uint64_t begin, end;
};

/* What one node has archived. */
struct fetched_state {
    struct block_range snapshot[PARTITION_COUNT]; /* ranges of different partitions may overlap */
    struct block_range wal;
};

struct archive_job {
    struct node *node;
    struct io *io;
    struct archive *reader;
    struct io_scratch *blocks, *rdb;
    struct scratch_store store;
    char directory[LOG_PATH_MAX / 2];

    struct outline_sum sum;
    struct fetched_state states[ORIGIN_NODES];
    uint64_t snapshot_bytes, unchecked_bytes;
    uint64_t rdb_bytes;

    _Atomic uint64_t fetched_bytes;
    _Atomic unsigned converted; /* partitions */
    _Atomic enum { ARCHIVE_JOB_IDLE, ARCHIVE_JOB_FETCHES, ARCHIVE_JOB_CONVERTS, ARCHIVE_JOB_ENDED } state;
    _Atomic bool is_cancelled;
    char error[LOG_REASON_MAX]; /* "": none */
};

/* All return false with `error`. The first is for shard 0; `time_ms` 0 means the newest state. */
bool archive_job_open_reader(struct archive_job *job, const struct config *config, int64_t time_ms);
bool archive_job_fetch(struct archive_job *job);
bool archive_job_convert(struct archive_job *job);
bool archive_job_fail(struct archive_job *job, const char *error); /* the first one stays */

#endif
