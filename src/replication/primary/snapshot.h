/* snapshot: all data as it is at one moment, the *cut*, in a file as Redis writes it; made while the node
 * serves.
 *
 *   partitions ── images, and what changes ──▶ a scratch file ── one partition at a time ──▶ the snapshot
 *                 behind their cursors                           is loaded again (rdb_output.h)
 *
 * An RDB has each value in one piece, with its length in front; a large collection changes while it is read.
 * So the partitions are written as images first (store/replay/image.h), which go on telling what changes
 * until the last one is through. At the cut they all end.
 *
 * Both files have no name, and nothing is synced. Memory: SNAPSHOT_QUEUE_BYTES and a chunk for each partition
 * that changes, more while the disk is slow, and it fails at `late_bytes` above the longest
 * string; then one partition and its sibling (store/keyspace.h), or the subset of their keys that maxmemory
 * has room for. Large collections stay on the disk (persist/shard/slicer.h).
 * Threading: an image belongs to its partition's holder. snapshot_run() is a thread's, with an io of its own.
 * Tests: test/blackbox/migration/followers_test.py, test/blackbox/memory/headroom_test.py. */
#ifndef WEFT_REPLICATION_PRIMARY_SNAPSHOT_H
#define WEFT_REPLICATION_PRIMARY_SNAPSHOT_H

#include "base/mutant.h"
#include "persist/shard/backup.h"
#include "persist/shard/rdb_output.h"
#include "persist/shard/scratch_store.h"
#include "persist/wal/folder.h"
#include "record/lane.h"
#include "store/keyspace.h"
#include "store/replay/image.h"

#define SNAPSHOT_QUEUE_BYTES (4 << 20)

struct snapshot {
    /* Its io, directory and spare bytes are set before the thread begins, and it is begun before `is_cut`.
     * Its error is the snapshot's; -ECANCELED: nobody wants it any more. */
    struct rdb_output output;
    struct scratch_store store; /* its time is set before `is_cut` */
    char folder[LOG_PATH_MAX / 2];
    char path[LOG_PATH_MAX];  /* of an empty file that its reader has opened; the thread removes the name */
    struct backup_job *job;   /* of `save-rdb`, whose file is written instead of that one; or NULL */
    uint64_t maxmemory_bytes; /* set before the thread begins */
    uint64_t late_bytes;      /* the same */
    uint64_t part_bytes[KEYSPACE_PARTITIONS_MAX]; /* about what each takes in memory; final at the cut */
    /* Shared. */
    struct log_epochs chunks;
    struct inbox inbox;
    _Atomic int64_t queued_bytes; /* of the chunks in the inbox; the others are still being filled */
    _Atomic int64_t longest;      /* record, about */
    _Atomic bool is_cut, is_over;
};

void snapshot_fail(struct snapshot *snapshot, int error);
static inline int snapshot_error(const struct snapshot *snapshot)
{
    return rdb_output_error(&snapshot->output);
}
void snapshot_run(void *snapshot);
void snapshot_free(struct snapshot *snapshot); /* what it owns, but the io; the thread is over */
/* Has the thread got so much to write that images should wait? */
static inline bool snapshot_is_behind(const struct snapshot *snapshot)
{
    if (MUTANT(backup_waits_in_memory)) return false;
    const int64_t queued = atomic_load_explicit(&snapshot->queued_bytes, memory_order_relaxed);
    return queued > SNAPSHOT_QUEUE_BYTES ||
           (uint64_t)queued > scratch_store_room(snapshot->maxmemory_bytes) / 2;
}

/* A partition's part: image_some() and image_follow() go on with `image`. */
struct snapshot_image {
    struct image image;
    struct snapshot *snapshot;
    struct log_chunks chunks;
    size_t chunk_bytes;
};
/* NULL: no memory, and the snapshot has failed. */
struct snapshot_image *snapshot_image_begin(struct snapshot *snapshot, struct partition *partition);
/* Instead of an image: the next records of one that is taken elsewhere. None: those before are void. */
void snapshot_add(struct snapshot *snapshot, unsigned partition, struct slice records);
void snapshot_image_flush(struct snapshot_image *image); /* when only changes are left to come */
void snapshot_image_end(struct snapshot_image *image);   /* at the cut; frees it */

#endif
