/* recover: what a start finds in the log's folder, and how it becomes data again.
 *
 * log_find() chooses the newest image and the segments of its run, and cuts the torn tail that a crash has
 * left: what is behind the last whole epoch. Bytes that were durable once and are damaged are no such tail:
 * they stop the start. Then each block of these files, in their order, is given to log_replay(), by each
 * shard for the partitions it keeps house for: it applies records of these and skips the others.
 *
 * Tests: test/unit/persist/log_test.c. */
#ifndef WEFT_PERSIST_WAL_RECOVER_H
#define WEFT_PERSIST_WAL_RECOVER_H

#include "base/bitmap.h"
#include "persist/wal/home_replay.h"
#include "persist/wal/log.h"
#include "store/replay/apply.h"
#include "store/replay/presize.h"

struct crdt_node;
struct journal_replay;
struct script_sources;

/* Why log_find() has failed. */
enum log_trouble {
    LOG_UNLISTED,    /* the directory itself cannot be read */
    LOG_DAMAGED,     /* a file is damaged, unreadable or missing */
    LOG_NO_SNAPSHOT, /* there are only segments, and they once had a snapshot (orphans.h) */
};

/* The ways out when data files are lost; the end of a sentence that begins with "Restore". */
#define LOG_RESTORE_ADVICE                                                                                   \
    LOG_FOLDER " from a backup, start once with `--import FILE`, or move " LOG_FOLDER                        \
               " away to start without it"

struct log_found {
    struct log_found_file {
        char *path;
        uint64_t bytes; /* that are good; 0: as many as there are */
    } * files;          /* the image, then the segments; malloc'ed */
    size_t count;
    struct log_place place;
    struct home_end home_end; /* for the replay of a cluster member */
    enum log_trouble trouble;
    bool has_orphans;   /* no snapshot, but segments with changes (orphans.h) */
    bool is_share;      /* what was loaded, perhaps an RDB file, is only a share of a cluster's keys */
    bool is_replaced;   /* it has data, which `import` replaces */
    bool has_tickets;   /* the folder has LOG_TICKETS */
    uint64_t cut_bytes; /* of a torn tail, or behind a damage that is repaired, */
    size_t dropped;     /* and so many segments behind that */
    struct redis_files *_Atomic redis_files; /* persist/shard/redis_files.h; malloc'ed, or NULL */
    _Atomic uint64_t share[PARTITION_COUNT / 64]; /* the partitions that a share of this node has whole */
    /* Set while the files are loaded. */
    uint64_t checksum; /* of all files; only on a cluster member, by shard 0 */
    _Atomic uint16_t shards_loaded;
    bool looks_like_wal; /* log_replay_looks_like_wal() */
};

#define LOG_REASON_MAX 1024
/* Control plane, before the actors run; nothing is changed there. False: `reason` says which file is
 * damaged or missing. Nothing there is no error: `count` is 0. `repairs`: what stands behind a damage is
 * left out. */
bool log_find(struct io *io, const char *dir, bool repairs, struct log_found *found,
              char reason[LOG_REASON_MAX]);
/* Sets `home_end`. Call it before the keys are loaded. */
void log_find_home_end(struct io *io, struct log_found *found);
void log_found_free(struct log_found *found);
/* What to do about a file that cannot be read, to follow strerror(-error); perhaps "". */
const char *log_read_advice(int error);
/* The image place->image and the segments behind it, up to place->segment with so many bytes, while the log
 * goes on. False: `reason`. */
bool log_find_place(struct io *io, const char *folder, const struct log_place *place, struct log_found *found,
                    char reason[LOG_REASON_MAX]);

/* Units of one epoch come from several shards, one shard's after the other's; those of a partition are put
 * in order again by their sequence. So what comes too early is kept until the epoch has been read. */
struct log_early {
    uint64_t sequence;
    size_t at; /* in the text */
    uint16_t partition;
};

struct log_replay {
    struct partition *const *partitions;
    unsigned first, end;              /* those that are wanted, */
    struct bitmap256 skipped;         /* apart from these */
    struct key_subset subset;         /* of their keys */
    struct script_sources *libraries; /* NULL: they are not wanted */
    struct load_record load;          /* the node's own; valid if `libraries` are wanted */
    /* WAL records may wait in a queue of their partition until log_replay_flush(). One that cannot be applied
     * then fails a later call than that of its block. */
    bool may_queue;
    struct log_queues *queues;
    struct presize presize;
    struct home_replay home;
    /* For dotted files: the node's replicated state or NULL, and where partitions get their memory. */
    struct crdt_node *crdt;
    const struct slab_memory *memory;
    struct io *io; /* for scratch files; NULL: none are made */
    const char *scratch_directory;
    struct journal_replay *journal; /* NULL: no dotted record has been read */
    struct bitmap256 dotted;        /* partitions whose snapshot is */
    struct applier images, units;
    uint64_t number; /* of the next block, through all segments; 0: the image begins, or the first segment */
    uint32_t run;
    bool has_image; /* its end has been read */
    uint64_t changes, bytes;
    int64_t newest_ms; /* when the last change was written, or the image, if none follows it */
    int64_t image_ended_ms;
    bool image_has_records, has_units; /* in any partition */
    struct log_early *early;
    size_t early_count, early_capacity, text_len, text_capacity;
    uint8_t *text; /* of these records */
};

static inline const struct load_record *log_replay_load(const struct log_replay *replay)
{
    return load_record_choose(&replay->load, &replay->home.load);
}

bool log_replay_reads(const struct log_replay *replay, unsigned partition); /* its part of a snapshot */
/* Applies the next block. Returns its bytes; 0: more are needed; -1: damaged, `reason` says why. The
 * partitions are held by their environments, and nobody follows their changes. */
int64_t log_replay(struct log_replay *replay, const uint8_t *data, uint64_t len, char reason[LOG_REASON_MAX]);
/* With `may_queue`: after the last block, at the latest. False: `reason`. */
bool log_replay_flush(struct log_replay *replay, char reason[LOG_REASON_MAX]);
/* Between two blocks: a partition and its sibling are no longer wanted. False: `reason`. */
bool log_replay_skip(struct log_replay *replay, unsigned partition, char reason[LOG_REASON_MAX]);
/* After all that, and before the keys are used (home_replay.h). False, with `reason`: no memory. */
bool log_replay_finish(struct log_replay *replay, char reason[LOG_REASON_MAX]);
uint64_t log_replay_count_keys(const struct log_replay *replay); /* of the wanted partitions */
/* All files have been played: the wanted partitions go on with their numbers. */
void log_replay_end(struct log_replay *replay);
/* For files without a note of their mode (mode.h): do they hold changes that a save alone would not have
 * left? In doubt false. */
bool log_replay_looks_like_wal(const struct log_replay *replay);
void log_replay_free(struct log_replay *replay); /* what it owns */

#endif
