/* The writer of all RDB files. Its users differ only in where their partitions come from:
 *
 *     --export (export.h) ────────── the node's own, while it serves nobody ──┐
 *     save-rdb (backup.h) ────────── loaded again from the snapshot and WAL ──┼─▶ this writer ─▶ a file
 *     replicas and `redis-cli --rdb` loaded from a scratch file ──────────────┘
 *
 *     begin ─▶ functions ─▶ partitions, in any order ─▶ finish ─▶ free
 *
 * It decides the version, the auxiliary fields and the size hints, and writes the bytes. The first error
 * sticks, and makes the later calls do nothing, so a user need only look at the result of the last one.
 *
 * Memory: 256 KB, and the longest string. Threading: one thread at a time, which blocks on `io`. Any thread
 * may set or read the error. Tests: test/blackbox/persistence/load_test.py,
 * test/blackbox/migration/followers_test.py, the simulator's oracle `backup`. */
#ifndef WEFT_PERSIST_SHARD_RDB_OUTPUT_H
#define WEFT_PERSIST_SHARD_RDB_OUTPUT_H

#include "io/scratch.h"
#include "shard/node.h"
#include "store/rdb/rdb_file.h"
#include "store/replay/subset.h"

/* All zeros at first, apart from what the user sets. */
struct rdb_output {
    /* Set by the user. */
    struct io *io;         /* has no other operation under way during a call */
    uint64_t sync_bytes;   /* it syncs after so many; 0: it need not */
    const char *directory; /* on whose disk it leaves `spare_bytes` free; NULL: it may fill the disk */
    uint64_t spare_bytes;
    struct io_scratch *scratch; /* the destination, in place of a file; or NULL */
    struct partition *shadow;   /* its keys are left out of later partitions; or NULL */
    struct key_subset subset;   /* other keys are left out too */
    struct slicer *slicer;      /* has the large collections of the partitions (slicer.h); or NULL */
    /* Results. */
    _Atomic int error; /* -errno */
    uint64_t keys, bytes;
    /* Private. */
    struct rdb_file_writer encoder;
    struct io_file *file;
    const char *path, *temporary;
    uint64_t synced_bytes, unchecked_bytes;
    struct rdb_size_hint {
        uint64_t keys, expires;
    } hints[PARTITION_DATABASES_MAX];
};

/* A place in one partition. All zeros: its beginning. */
struct rdb_cursor {
    unsigned db;
    uint64_t position;
};

/* ---- the version; any thread ---- */

bool rdb_output_has_field_ttls(const struct node *node); /* at about this moment */
/* The oldest version that can express the data. `is_extended`: stream-export-extended. `with_field_ttls`: the
 * version in which the reader knows these, or 0 if it does not; then the result may be 0 too. */
uint16_t rdb_output_version(bool is_extended, bool has_field_ttls, uint16_t with_field_ttls);

/* ---- the destination: one of these, before the first partition ---- */

/* Writes to `temporary`, which replaces `path` once it is complete and synced. Both must outlive `output`. */
void rdb_output_create(struct rdb_output *output, const char *path, const char *temporary);
/* Writes to an empty file that is open on `io`, and closes it in the end. Nothing is synced. */
void rdb_output_adopt(struct rdb_output *output, struct io_file *file);

/* ---- the contents ---- */

/* These two only fill the buffer, so a shard may call them while it holds locks. `is_share`: the file lacks
 * some of the cluster's keys. */
void rdb_output_begin(struct rdb_output *output, const struct node *node, int64_t now_us, uint16_t version,
                      bool is_share);
void rdb_output_add_functions(struct rdb_output *output, const struct script_sources *libraries);
/* The caller holds the partition. */
void rdb_output_add_partition(struct rdb_output *output, struct partition *partition);
/* The same up to the next write to the disk. True: there is more, and no key may change until the next call.
 */
bool rdb_output_add_some(struct rdb_output *output, struct partition *partition, struct rdb_cursor *cursor);
/* Ends and closes the file. After an error it removes the temporary one. Returns the error, or 0. */
int rdb_output_finish(struct rdb_output *output);
void rdb_output_free(struct rdb_output *output);

/* ---- errors ---- */

/* A `result` below 0 is the error, unless there is one. Returns whether there is none. */
bool rdb_output_check(struct rdb_output *output, int64_t result);
static inline int rdb_output_error(const struct rdb_output *output)
{
    return atomic_load(&output->error);
}
/* Appends to a scratch file on the same disk, under the same rules for errors and `spare_bytes`. NULL stands
 * for the output's own file. */
void rdb_output_append_to(struct rdb_output *output, struct io_scratch *scratch, uint64_t *end,
                          struct slice bytes);

#endif
