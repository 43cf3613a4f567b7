/* log: the node's write-ahead log and its images, written by an actor of their own: one thread, one io.
 *
 *   shards ── units, by epochs (lane.h) ──▶ segments  *.log    whole epochs; a restart plays them
 *          ── images of partitions ──────▶ image     *.image  what the log from there on is played upon
 *
 * A *run* is a log without a hole. It begins with an image of its own and lasts until the log is switched
 * off, or a write has failed. An image is written while the node serves (store/replay/image.h), and the run's
 * log is kept beside it from before the first partition's image until after the last one's: so what a restart
 * finds is a state in which the node was, also where there is no log but for the time of a save.
 *
 * Invariants
 *  L1 A file has its final name only when what it must have is durable: a segment its first block, an image
 *     everything.
 *  L2 A segment is synced before the next one begins: only the last one can have a torn tail.
 *  L3 `durable` rises only when every block of that epoch has been synced, and all before it, and the run has
 *     its image.
 *  L4 After a failed write or sync nothing of that run is trusted again: writes are refused until a new run
 *     has its image.
 *  L5 `flushed` rises as `durable` does, but needs no sync: that epoch survives the death of the process.
 *
 * Threading: shards use their lane, the atomics and what is declared for them below. The rest is under
 * `lock`, which the actor holds unless it sleeps, and which a shard only tries, in log_flush().
 * Tests: test/unit/persist/log_test.c, test/blackbox/persistence/persistence_test.py. */
#ifndef WEFT_PERSIST_WAL_LOG_H
#define WEFT_PERSIST_WAL_LOG_H

#include "base/notice.h"
#include "config/config.h"
#include "io/mutex.h"
#include "persist/wal/folder.h"
#include "record/lane.h"
#include "persist/wal/mode.h"
#include "persist/wal/window.h"

#define LOG_PARTITIONS  256
#define LOG_OPTIONS_MAX 1024

struct log;
struct log_host {
    void *context;
    struct spans *spans; /* NULL: nobody takes them (base/span.h) */
    /* `durable`, `error` or an image's state have changed: wakes who waits for that. */
    void (*changed)(void *context);
    void (*say)(void *context, enum config_log level, const char *sentence);
    /* The running process that this file names, 0: none; and who we are. NULL: there is only one. */
    int64_t (*owner)(void *context, const char *path, int64_t *self);
    /* A snapshot has become durable, which no client has been told yet. May be NULL. */
    void (*saved)(void *context);
    /* Begins to write the image at log->place once more, as a snapshot for Redis; log->backup_runs until that
     * is done. False: it could not begin. NULL: there are none. */
    bool (*back_up)(void *context);
};

/* Where the log goes on after a start: what was found in the folder (recover.h). All zeros: nothing. */
struct log_place {
    uint64_t epoch;                      /* the last whole one */
    uint64_t number;                     /* of its last block */
    uint64_t image;                      /* the first segment that counts */
    struct log_name segment;             /* the last one, */
    uint64_t bytes;                      /* of which so many are good; 0: the log does not go on from there */
    uint64_t image_bytes, earlier_bytes; /* of the image; of the segments before the last one */
    /* The end of these bytes, as far as nothing says that it is on the disk for good. It was
     * read, but a sync that failed before the crash may have left it in the system's memory alone, marked
     * as written: so it is written again before anything is promised upon it. */
    uint64_t tail_bytes, tail_number; /* the number is that of its first block */
};

/* What is durable of the newest run that has had an image, for who reads its files while it goes on. */
struct log_view {
    struct log_name segment;     /* the last one, */
    uint64_t bytes, number;      /* as far as this, and this block; number 0: there is nothing yet */
    uint64_t image, image_bytes; /* the newest one: the segment that it begins with */
    uint64_t segment_bytes;      /* of a full one */
};
#define LOG_KEEPS_NOTHING UINT64_MAX

enum log_image_state {
    LOG_IMAGE_NONE,
    LOG_IMAGE_OPENS,
    LOG_IMAGE_GATHERS, /* shards write their partitions */
    LOG_IMAGE_CLOSES, /* the log has to become durable as far as the image reaches; then the file is closed */
    LOG_IMAGE_BACKED_UP, /* it is whole; a snapshot of it is written, and the save lasts as long */
};

/* For INFO; each field by itself is true. */
struct log_report {
    _Atomic int64_t image_began_s, image_ended_s;           /* wall clock; 0: never */
    _Atomic int64_t image_took_s;                           /* the last one; -1: none */
    _Atomic uint64_t images, image_bytes, log_bytes, syncs; /* log_bytes: since the newest image began */
    _Atomic uint64_t late;           /* times that answers had to wait for a sync of "everysec" */
    _Atomic int64_t slowest_sync_us; /* for which answers waited; 0 after it has been read */
    _Atomic uint64_t sync_us;        /* that all syncs have taken */
    _Atomic int64_t
        waits_since_us; /* monotonic: the write or sync that is under way began then; 0: none is */
    _Atomic bool image_failed, backup_failed;
    _Atomic uint64_t changes;       /* of data, since the start; shards tell it now and then */
    _Atomic uint64_t saved_changes; /* ... of these, by the last image */
};

/* A file that blocks are appended to, one operation after the other. */
struct log_file {
    struct log_name name;
    struct log_name made_as; /* until it has its final name */
    struct io_file *file;    /* NULL: not open */
    uint64_t bytes, next_number;
    struct log_chunks chunks; /* to be written */
    unsigned writing;         /* of these, by the operation that is under way */
    bool stores;              /* the last of them is followed by a sync */
    bool awaits_spill;        /* the first of them is being read (record/spilled.h) */
    void (*step)(struct log *log, struct log_file *file, int64_t result); /* when that has completed */
    void (*then)(struct log *log, int64_t result); /* when all that was asked for is done; NULL: nothing is */
};

/* Files that are perhaps of no use any more. */
struct log_trash {
    struct log_file file; /* stands for the one that is being removed */
    struct io_dir_entry *entries;
    size_t count, next;
};

/* Segments to come, which have been written before: spare.c. */
#define LOG_SPARES_MAX 4
struct log_spares {
    struct log_name ready[LOG_SPARES_MAX];
    unsigned count;
    uint64_t written_bytes; /* the current segment has been written up to here before */
    uint64_t last_write_bytes;
};

struct log {
    struct log_epochs epochs;
    struct log_lane lanes[LOG_LANES_MAX];
    struct log_report report;
    struct span *image_span;               /* of the one under way; NULL: none */
    _Alignas(64) _Atomic uint64_t durable; /* epoch */
    _Atomic uint64_t flushed;              /* epoch */
    _Atomic bool is_flush_asked;           /* of the actor, which answers with host.changed */
    _Atomic bool promises;      /* `flushed` rises, or will with the first snapshot, and writes wait for it */
    _Atomic bool gates;         /* replies wait until the newest epoch that they show is durable */
    _Atomic uint32_t news;      /* counts the calls of host.changed */
    _Atomic bool follows;       /* shards tell what they change */
    _Atomic uint64_t followers; /* those that do, a bit each */
    _Atomic uint64_t alive, lanes_used; /* shards that there are; that there have been */
    _Atomic uint64_t awaited;           /* the epoch that somebody wants to be durable soon */
    _Atomic int error;                  /* -errno of what has failed: writes are refused; 0: all is well */
    _Atomic bool wanted;                /* `appendonly`, or an archive */
    _Atomic int fsync;                  /* enum config_fsync */
    _Atomic uint32_t image_asked, image_done;           /* images; done: also those that failed */
    _Atomic uint64_t optional_images, cancelled_images; /* ranges of such numbers (cancel.h) */
    _Atomic uint32_t image_round;                       /* grows when shards are to begin */
    _Atomic int image_state;                            /* enum log_image_state */
    _Atomic bool image_broken;                          /* a shard could not tell all */
    _Atomic bool backs_up;                              /* `save-rdb` */
    _Atomic enum log_extent extent;                     /* set by the cluster thread */
    _Atomic bool backs_up_extended;                     /* `stream-export-extended` */
    _Atomic int64_t idmp_duration_s, idmp_maxsize;      /* `stream-idmp-*`, which that file records */
    _Atomic uint64_t maxmemory_bytes;                   /* sizes the buffers for that file and the archive */
    _Atomic bool backup_runs, backup_ends;              /* ends: it shall give up */
    _Atomic(struct backup_job *) backup_job; /* that shard 0 has yet to take (persist/shard/backup.h) */
    struct inbox inbox;                      /* of images: chunks */
    _Atomic bool stop, lasts;                /* lasts: the run goes on until then, whoever needs it */
    _Atomic bool has_base;                   /* the run has an image */
    _Atomic uint32_t rest_asked, rest_begun; /* log_rest: odd, it shall; the same, it does */
    _Atomic(char *) moves_to;                /* `dir` has changed: malloc'ed */
    _Atomic uint64_t view[NOTICE_WORDS(struct log_view)];
    _Atomic uint64_t kept_from; /* segments from this one on stay for a reader, while their run does */
    _Atomic bool has_ended;
    _Atomic(struct io *) sync_waiter; /* is woken once, when `durable` rises next */
    char options[LOG_OPTIONS_MAX];    /* the record of one_start.h; constant while threads run */

    _Alignas(64) struct io_mutex lock; /* of all that follows */
    struct io *io;
    struct log_host host;
    char folder[LOG_PATH_MAX / 2];
    int64_t now_us;                                                            /* monotonic */
    enum log_state { LOG_OFF, LOG_ASKS, LOG_OPENS, LOG_ON, LOG_FAILED } state; /* opens: or closes */
    bool is_strict; /* until the run has an image answers wait: it was wanted from the start on */
    bool is_moving; /* the same, from a change of `dir` until the new directory has a snapshot */
    bool goes_on;   /* it begins with what was found */
    struct log_file segment;
    uint64_t segment_bytes; /* from here on the next one begins */
    struct log_spares spares;
    uint64_t forgotten;     /* so many of its first bytes the system need not keep in memory */
    uint64_t earlier_bytes; /* in segments before this one, since the newest image that is whole began; */
    uint64_t imaged_bytes;  /* of these, what the one that is under way makes superfluous */
    void (*rotated)(struct log *log, int64_t result); /* whoever has asked for a new one */
    uint64_t ended;                                   /* the epoch that is being taken; 0: none */
    uint64_t taken, written;        /* the last epoch that is in the file, or on its way there; in it */
    uint64_t synced, synced_number; /* the last epoch, the last block that is on the disk for good */
    struct log_covered {            /* what the last sync that has begun makes durable */
        uint64_t epoch, number, bytes;
        int64_t later_us; /* what it leaves out is so old; 0: there is nothing */
    } covered;
    bool is_presynced;      /* log_prepare_rotation() */
    int64_t quick_until_us; /* shards write until then, since a write has just been quick */
    struct log_fault {      /* for the actor to report; nothing is written meanwhile */
        const char *what;
        int64_t error;
    } fault;
    /* Under "always": units that had ended when the last group was taken, how many groups have; when its sync
     * began, how long it took, when that was over. */
    uint32_t units, group;
    int64_t sync_began_us, sync_us, synced_us;
    bool gathers;                  /* the next group is on its way */
    int64_t take_us;               /* from one look for units to the next */
    int64_t taken_us, unsynced_us; /* when units were taken last; what is not durable is so old, 0: all is */
    int64_t rotates_us;            /* since then a new segment is on its way */
    int64_t retry_us;
    struct log_place found; /* whose tail is to be written again, */
    struct log_window tail; /* through this */
    struct log_place place; /* the newest image, and how far the log has come on the disk since */
    struct {                /* the newest image: */
        uint32_t run;
        uint64_t number;
    } base;
    uint32_t noted_run; /* what was last written to LOG_MODE */
    enum log_mode noted_mode;
    enum log_extent noted_extent;
    struct log_trash trash;
    uint64_t cleaned_from; /* kept_from, when it has looked for trash */
    bool looks_again;      /* at once */
    bool ends;             /* nobody needs the run any more, */
    uint64_t last;         /* and with this epoch it is over */
    bool is_active;        /* there was something when it looked last */
    struct log_file image;
    uint64_t image_synced; /* bytes */
    uint64_t image_epoch;  /* must be durable before it is whole; 0: partitions are missing */
    uint32_t image_ticket; /* what `image_done` becomes */
    unsigned image_partitions;
    int64_t image_began_us;
    uint64_t image_changes;
};

/* Before any shard runs. `wanted`: what shards change is logged from their first turn
 * on, by the run that was found if there is one. NULL: no memory. */
struct log *log_create(const struct log_host *host, struct io *io, const char *dir,
                       const struct log_place *place, bool wanted);
/* Before its thread runs: the folder has got data since, and this is what was found. */
void log_go_on_from(struct log *log, const struct log_place *place);
/* Before its thread runs, for who writes there first: makes the folder this process's. 0 or -errno. */
int log_claim_folder(struct log *log);
/* Any thread, with its own io: the same for `dir`, which the log is about to move to. */
int log_claim_dir(struct log *log, struct io *io, const char *dir);
/* Before its thread runs: data is being loaded, and a first image of it may take long. Only under "always"
 * answers wait for that. Not for `appendonly`: a crash before that image would lose acknowledged writes. */
void log_relax(struct log *log);
void log_destroy(struct log *log); /* it has ended */

/* The actor's turn, in two halves as a shard's (shard.h). False: it has ended, and all is durable. */
int64_t log_lie_down(struct log *log);
bool log_get_up(struct log *log, int64_t until_us);
void log_run(void *log);
/* Any thread, while it holds no partition: there is something to do. A system call, perhaps. */
void log_wake(struct log *log);

/* ---- for readers of its files, on any thread ---- */
static inline void log_view(const struct log *log, struct log_view *out)
{
    notice_read(log->view, out, sizeof *out);
}
/* While segments are kept, the system has them in memory until their reader says that he has these bytes.
 * Returns how far they are given back. */
uint64_t log_forget_read(const struct log *log, struct io_file *segment, uint64_t from, uint64_t to);

/* ---- for shards ---- */
/* Writes all operations that have ended, on this thread, if that is unlikely to wait for the disk. False:
 * `flushed` is still below `epoch`, and the actor goes on once it is woken. `clock` is this thread's. */
bool log_flush(struct log *log, struct io *clock, uint64_t epoch);
/* All that has been changed until now becomes durable soon, if the log is woken: up to the returned epoch. */
uint64_t log_await(struct log *log);
/* Asks for an image; `image_done` reaches the returned number when it is written, or has failed. One that
 * is under way already is not enough: it may not show what the caller has changed. */
uint32_t log_ask_image(struct log *log);
/* One shard: all data is about to be replaced, or has been. The run ends, whoever needs it, and leaves its
 * files as they are; afterwards a new one begins, with an image of its own. */
void log_rest(struct log *log, bool rests);
/* After log_rest(log, true): nothing that is changed from now on comes to the disk. */
static inline bool log_rests(struct log *log)
{
    uint32_t asked = atomic_load(&log->rest_asked);
    return asked % 2 && atomic_load(&log->rest_begun) == asked;
}
/* A part of a partition's image, while that is held: block.kind and partition, `epoch` the round and, with
 * LOG_BLOCK_IMAGED, `number` are set. */
static inline void log_send_image(struct log *log, struct log_chunk *chunk)
{
    inbox_push(&log->inbox, &chunk->letter);
}

#endif
