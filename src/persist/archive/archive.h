/* archive: the actor that keeps the log and its images in a bucket, and gets them back: one thread, one io.
 *
 *   shards ──▶ log ──▶ files in weft-data ── ship.c ──▶ bucket ── restore.c ──▶ files in weft-data ──▶ load
 *
 * It reads what the log has written, from the disk, and shards know nothing of it: so no client waits for a
 * bucket, and the queue is the log itself, whose segments stay until they are shipped. What the objects are:
 * manifest.h. Why: docs/internals/design-storage.md.
 *
 * Invariants
 *  A1 The archive is what its newest manifest says. That is created, never replaced, by who knows the one
 *     before it. Who finds its number taken by somebody else ships no more.
 *  A2 All that a manifest names was in the bucket before it. No name is used twice.
 *  A3 Only what is durable on the disk is shipped: the folder of the last writer is never behind the bucket.
 *  A4 A node without data serves only when the bucket has answered. A node with data writes only into an
 *     archive that is empty, or was written last from its own folder (in a cluster: member.c).
 *     Neither takes it from a writer that renews its lease, or begins anew one that has gone missing.
 *  A5 A restore names its image last, and without one a folder holds no data. Shards load its files
 *     meanwhile (restored_files.h), but neither finish nor start the WAL before that.
 *  A6 An object goes when it has been of no use for archive-grace, by a writer of its term or a later one.
 *  A7 While members write shares (manifest.h), a node drops a partition only after another's share has it.
 *
 * Memory: three objects while it ships, ARCHIVE_WINDOW more while it reads. Their size follows maxmemory.
 * Threading: what is declared here says who may call it; the rest is the actor's.
 * Tests: test/blackbox/archive/archive_test.py, test/unit/persist/archive_test.c, the simulator. */
#ifndef WEFT_PERSIST_ARCHIVE_ARCHIVE_H
#define WEFT_PERSIST_ARCHIVE_ARCHIVE_H

#include "bucket/bucket.h"
#include "config/config.h"
#include "persist/archive/merge.h"
#include "persist/archive/outline.h"
#include "persist/archive/restored_files.h"
#include "persist/wal/log.h"

#define ARCHIVE_SENTENCE_MAX 768

struct member_vectors;

/* What the archive needs to know of a cluster member (member.c). */
struct archive_standing {
    unsigned node;
    struct bitmap256 held; /* the partitions of which it may have data */
    /* The partitions for which `node` comes first among `nodes`, a set with a bit for each ID. */
    struct bitmap256 (*find_first_ranked)(unsigned node, uint64_t nodes);
    bool is_ready;            /* it serves; that is final. Until then nothing below counts */
    bool has_factor;          /* the cluster has a replication factor */
    bool serves_all;          /* all partitions, and it is not draining */
    uint64_t members, linked; /* both include this node */
    uint64_t removed;         /* nodes that were members: forgotten, or drained and stopped */
    uint64_t presumed;        /* members from before a restore that it has not met since */
    uint64_t absent;          /* members that have been out of reach for longer than their grace */
    /* It reaches fewer than half of the members, or has given up on some data. Another should be the
     * writer. */
    bool is_cut_off;
    int64_t complete_us; /* monotonic: it has the writes to home keys that were acknowledged before then */
    uint32_t lineage;    /* a hash of the cluster's ID, which changes when clusters merge; not 0 */
    uint64_t timeline;   /* timeline.h */
    /* Call it with the host's context until it is not NULL. The vectors are newer than the first of these
     * calls, and valid until the next. */
    const struct member_vectors *(*poll_vectors)(void *context, bool have_shards_ended);
};

static inline bool archive_is_in_minority(const struct archive_standing *standing)
{
    return 2 * __builtin_popcountll(standing->linked) < __builtin_popcountll(standing->members);
}

struct archive_host {
    void *context;
    struct spans *spans;      /* NULL: nobody takes them (base/span.h) */
    char *const *environment; /* bucket_settings */
    struct merge_options partitions;
    void (*say)(void *context, enum config_log level, const char *sentence);
    void (*decided)(void *context);       /* archive_start() has changed */
    void (*restored_more)(void *context); /* archive_restored_files() has grown; may be NULL */
    /* NULL: the node is alone. */
    struct archive_standing (*standing)(void *context);
    /* --verify-archive: whole blocks of the newest image, then of its log. False: a sentence. */
    bool (*play)(void *context, bool is_image, const uint8_t *blocks, size_t len,
                 char why[ARCHIVE_SENTENCE_MAX]);
    /* Not NULL: it only plays the state at `download_ms` (0: the newest), or each share of that.
     * This follows each. One that has not raised `sum->states` is to be dropped. */
    void (*end_state)(void *context, const struct outline_sum *sum);
    int64_t download_ms;
    uint64_t maxmemory_bytes; /* if there is no WAL to tell */
    bool has_new_disk;        /* the data directory has no data, whatever is being imported */
};

struct archive;

/* Before any actor runs. `found`: where the log ends that the node will load; NULL: it has no data.
 * `log` NULL: it only reads the archive, and ends. NULL with a sentence: no memory, or a wrong setting. */
struct archive *archive_create(const struct archive_host *host, struct io *io, const struct config *config,
                               struct log *log, const struct log_place *found,
                               char error[ARCHIVE_SENTENCE_MAX]);
/* It does not run, or never will again; its io is destroyed. */
void archive_destroy(struct archive *archive);
const char *archive_refusal(const struct archive *archive); /* it has ended with ARCHIVE_START_REFUSED */
struct io *archive_io(const struct archive *archive);

/* The actor's turn, in two halves as a shard's (shard/shard.h). False: it has ended. */
int64_t archive_lie_down(struct archive *archive);
bool archive_get_up(struct archive *archive, int64_t until_us);
void archive_run(void *archive);

/* ---- any thread ---- */

/* May the node load what is in its folder, and start its log? */
enum archive_start {
    ARCHIVE_START_WAITS,
    ARCHIVE_START_GOES_ON,  /* with the folder as it was; --verify-archive: all is well */
    ARCHIVE_START_JOINS,    /* the same, but another member has the data: this one waits for it */
    ARCHIVE_START_RESTORED, /* it has the archive's data now */
    ARCHIVE_START_REJOINS,  /* it has its share of that, and waits for another member too */
    ARCHIVE_START_REFUSED   /* it has said why */
};
enum archive_start archive_start(const struct archive *archive);
/* What may be loaded before that is decided. If it has any files, the decision will be
 * ARCHIVE_START_RESTORED, _REJOINS or _REFUSED. A restore that joins several shares lists none. */
struct restored_files *archive_restored_files(struct archive *archive);
/* After the decision, for a member: the nodes that restore other parts of the data, and that it has to wait
 * for. */
uint64_t archive_restorers(const struct archive *archive);
/* Once the start is decided. False also if `import` has acted on the archive already, and is ignored. */
bool archive_takes_import(const struct archive *archive);
/* A7: may a peer drop data that this node had by that epoch of its WAL? */
bool archive_has_secured(const struct archive *archive, uint64_t epoch, bool has_factor);
/* The log has changed something that it shows. */
void archive_hear(struct archive *archive);
/* It ships what is left when the log has ended, unless the bucket keeps it waiting, and ends.
 * Not `is_loaded`: it ends at once. Before the log is told to stop. */
void archive_stop(struct archive *archive, bool is_loaded);
/* After its end: did it fail to ship the last changes, which no other member can be expected to do? */
bool archive_has_left_changes(const struct archive *archive);

enum archive_state {
    ARCHIVE_LOOKS, /* what the bucket has */
    ARCHIVE_RESTORES,
    ARCHIVE_SHIPS,
    ARCHIVE_STANDS_BY, /* another member ships */
    ARCHIVE_READ_ONLY,
    ARCHIVE_FENCED, /* the archive is somebody else's, or missing */
    ARCHIVE_FAILED
};
const char *archive_state_name(enum archive_state state);

struct archive_report {
    enum archive_state state;
    uint64_t restore_bytes, restored_bytes;    /* in all, about; so far */
    uint64_t download_bytes, downloaded_bytes; /* the same, compressed; with objects that are arriving */
    int64_t restores_us;                       /* since then: monotonic; 0: it has not */
    /* All changes up to then, by the wall clock, and up to this epoch of the log can be restored from the
     * bucket alone; 0: nothing is known. */
    int64_t covered_ms;
    uint64_t covered_epoch;
    int64_t covered_us;             /* the same moment, or the start: monotonic */
    int64_t home_lag_us;            /* a member's home keys were so much older than that */
    uint64_t lag_bytes, held_bytes; /* of the disk, not shipped; of these, kept only for that */
    /* What the newest manifest says. */
    uint64_t manifest, images, objects, bytes;
    int64_t oldest_ms;      /* that can be restored; 0: nothing */
    uint64_t share_keys;    /* --verify-archive: about how many keys the shares have, if it has played any */
    uint64_t shipped_bytes; /* by this process, before they were compressed */
    int64_t failing_since_us;   /* monotonic: every request has failed since; 0: the last one succeeded */
    int refusal_status;         /* bucket_stats.refusal_status of the last of these */
    struct bucket_stats bucket; /* `error`: also the archive's own */
};
void archive_report(const struct archive *archive, struct archive_report *out);
/* How much of `restore_bytes` is done, going by what has been downloaded: unpacking follows in bursts. */
uint64_t archive_restore_progress(const struct archive_report *report);

#endif
