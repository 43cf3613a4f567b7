/* What the files of archive/ share and nobody else includes.
 *
 * The actor runs three *tasks*, each on a stack of its own (io/fiber.h), so that what they do reads from top
 * to bottom: one looks, restores and ships the log, and alone writes manifests; one ships an image, or syncs
 * what a restore writes; one deletes. A task stands still in the functions of task.c only. When the actor
 * `quits` these return false at once. What a task has taken belongs to struct archive, since a crash in the
 * simulator drops its stack.
 *
 * A struct archive works on one prefix of the bucket: the root's, or a share's (manifest.h). The root has up
 * to two *children*, with tasks of their own. One writes this member's share, as a node alone writes the
 * root. The other, the *visitor*, only reads, and goes from share to share. */
#ifndef WEFT_PERSIST_ARCHIVE_INTERNAL_H
#define WEFT_PERSIST_ARCHIVE_INTERNAL_H

#include "persist/archive/archive.h"
#include "persist/archive/manifest.h"
#include "persist/archive/state.h"
#include "persist/archive/ticket.h"
#include "base/notice.h"

#define ARCHIVE_WINDOW 6 /* objects that are fetched at once, at most */

struct call {
    struct bucket_request request;
    struct archive *archive;
    bool is_out;
    int64_t out_us; /* since then */
};

struct task_buffer {
    uint8_t *bytes;
    size_t len, room;
};

struct task {
    struct archive *archive;
    void (*run)(struct archive *a);
    struct fiber *fiber; /* NULL: it does not run */
    int64_t until_us;    /* it wants to go on then at the latest */
    struct call call;
    struct io_file *file; /* NULL: none is open */
    bool awaits_file, awaits_bucket;
    int64_t file_result;
    struct task_buffer plain; /* of one part */
    struct ZSTD_CCtx_s *packer;
};

/* Objects that are read one after the other. */
struct fetch {
    enum { FETCH_MANIFESTS, FETCH_PACKS, FETCH_IMAGE } kind;
    struct manifest_source source; /* of the image */
    uint64_t next, asked, end;
    uint64_t received_bytes; /* of whole objects */
    uint64_t largest_bytes;  /* of those that have been read; 0: none yet */
    struct call calls[ARCHIVE_WINDOW];
};

/* Gets the bytes of files, which have been checked up to walk->whole. False: a->why. */
typedef bool archive_sink(struct archive *a, const struct walk *walk, uint64_t at, const uint8_t *bytes,
                          size_t len);

/* An image on its way. */
struct upload {
    enum { UPLOAD_NONE, UPLOAD_AWAITS_IMAGE, UPLOAD_RUNS, UPLOAD_DONE, UPLOAD_FAILED } state;
    struct manifest_image image;
    struct walk walk;
    struct task_buffer object;
};

/* What was of use one grace ago. */
struct sweep_mark {
    struct manifest manifest;
    struct manifest_source next;  /* images of this writer from here on may not have been named yet */
    struct bucket_entry *entries; /* of the page that is swept */
    struct call deletion;
    unsigned refused;
};

/* The shares of one generation, by node ID. */
struct survey {
    uint64_t found;      /* a bit for each that has a snapshot */
    uint64_t emptied;    /* ... that has a marker, and no manifest */
    uint64_t removed;    /* ... whose node has left; set by survey_take_whole() */
    int64_t complete_ms; /* when the last of them got its first one */
    struct survey_entry {
        uint64_t manifest;
        struct bitmap256 held;
    } shares[ORIGIN_NODES];
};

/* The root's state while there are shares. */
struct sharing {
    _Atomic bool has_generation;
    _Atomic uint64_t secured_epoch, restorers; /* archive_has_secured(), archive_restorers() */
    struct archive *share, *visitor;
    enum archive_start start; /* of an empty member that has nothing to restore */
    /* What the visitor is to work on, and what it finds. */
    uint64_t generation, nodes;
    struct survey survey, earlier;
    bool plays;
    struct log_name snapshot;        /* that a restore has written, and not named yet */
    int64_t audited_us, surveyed_us; /* generation.c */
    int64_t renewed_us;              /* regroup.c: then the root got a new manifest */
};

struct archive {
    /* The root's alone. */
    _Atomic int start; /* enum archive_start */
    _Atomic enum { STOP_NONE, STOP_WHEN_SHIPPED, STOP_AT_ONCE } stop;
    _Atomic bool listens;
    _Atomic uint64_t notice[NOTICE_WORDS(struct archive_report)];
    struct sharing sharing;
    struct restored_files restored;

    struct archive *root; /* may be itself */
    struct share_id id;
    bool (*job)(struct archive *a); /* of a child's main task. False: a->why */
    enum job_state job_state;
    bool owns_share; /* this node's directory has all that it holds */

    struct io *io;
    struct archive_host host;
    struct log *log;
    struct bucket *bucket;
    char folder[LOG_PATH_MAX / 2];
    struct {
        int64_t interval_us, keep_us, grace_us, lease_us;
        int64_t restore_ms; /* 0: the newest state */
        unsigned keep_images;
        uint64_t image_after, backlog_bytes, object_bytes, url_sum;
        struct manifest_option option; /* `import` or `restore-at` */
        bool is_read_only, takes_over, repairs, imports;
    } settings;
    bool has_data;
    uint64_t found_number; /* of the last block in the folder, at the start */

    /* archive.c */
    struct fibers *fibers;
    struct task main, imager, sweeper;
    int64_t now_us, began_us, watched_us, complained_us; /* monotonic */
    int64_t answered_us, stopped_us;                     /* by the bucket, last; the log, 0: it runs */
    uint64_t failures;                                   /* of the bucket, that were seen */
    bool has_complained;                                 /* of the bucket, since it has answered last */
    bool quits, looks_again;
    _Atomic bool has_left_changes; /* archive_has_left_changes() */
    struct archive_report report;
    char why[ARCHIVE_SENTENCE_MAX]; /* the last function that returned false, unless it `quits` */

    /* status.c */
    int64_t progress_us;              /* monotonic: the last line about a restore */
    uint64_t checked_outage_failures; /* the bucket's failures that report.failing_since_us accounts for */
    bool has_warned_of_fence, has_warned_of_versions;

    /* lead.c */
    struct manifest stored;      /* the newest that is known */
    struct manifest next;        /* of a writer: what it will say */
    struct manifest_source self; /* term 0: it is not the writer */
    uint64_t ticket;             /* this process's */
    struct tickets tickets;      /* its folder's; the root's alone */
    bool is_expected, is_noted;  /* its directory names this archive: did at the start; lead_note_archive() */
    uint64_t witness;            /* a manifest of its own that it has not deleted: lead_is_witnessed() */
    uint32_t lineage;            /* of its cluster; 0: none, or not known yet */
    uint64_t timeline;           /* of a member's data */
    int64_t looked_us;           /* then there was no later one */
    int64_t committed_us;        /* then this process began to write its last one */
    struct task_buffer recent;   /* room for an envelope, and the parts that are in no pack, */
    size_t told;                 /* of which so many bytes are in manifests */
    bool is_recent_cut;          /* some of those cannot be read any more: the next chain merges at once */
    struct task_buffer object;   /* a manifest on its way */

    /* member.c */
    bool was_up_to_date;      /* this process has had all that a manifest of its cluster covered */
    struct coverage coverage; /* of the writer's last view of its log; scratch memory on a standby */

    /* read.c, restore.c, verify.c */
    struct fetch fetch;
    struct ZSTD_DCtx_s *unpacker;
    struct walk walk;          /* of what is read, or shipped */
    struct log_name opened;    /* main.file */
    uint64_t written_bytes;    /* where its last write ended */
    uint64_t sync_bytes;       /* the same, when its last sync began */
    int64_t sync_error;        /* of any sync in the background */
    struct task_buffer blocks; /* that have not been played: */
    uint64_t played;           /* their file's bytes from here on */
    struct merge *merge;       /* gets them in place of the host; NULL: none */
    struct buffer exported;    /* by that, and not written yet */
    struct outline *outline;   /* also gets the blocks; NULL: none */
    struct outline_sum outlines;

    /* ship.c */
    uint64_t covered_number;   /* the last block of the view that `coverage` is of; 0: there is none */
    enum chain_state chain;    /* state.h */
    bool is_shipped;           /* all that was changed before the last round */
    uint64_t least;            /* a chain cannot begin with an older image than this */
    int64_t asked_us;          /* for an image */
    int64_t merged_us;         /* since then `recent` grows */
    int64_t checked_us;        /* then nobody had deleted what it has shipped */
    uint64_t checked_failures; /* of requests, by then: one more is a reason to look again */
    int log_error;             /* that it has told of */
    int64_t aged_us;           /* then it has looked whether an image is too old */
    struct upload upload;

    struct sweep_mark mark; /* sweep.c */
};

static inline bool archive_follows(const struct archive *a)
{
    return a->chain == CHAIN_FOLLOWS || a->chain == CHAIN_OVERRUN;
}

/* ---- task.c ---- */
/* False: no memory. */
bool task_start(struct task *task, void (*run)(struct archive *a));
void task_go_on(struct task *task);
void task_free(struct task *task);
/* Stands still until something may have happened, or until then. */
void task_stand_still(struct task *task, int64_t until_us);
/* The same, unless the actor quits. */
bool task_wait(struct task *task, int64_t until_us);
bool task_sleep(struct task *task, int64_t us);
/* Makes room for so many more bytes; waits for memory. */
bool task_reserve(struct task *task, struct task_buffer *buffer, size_t more);
/* The result of the operation that was submitted with the task as its user. */
int64_t task_await_file(struct task *task);
/* 0 or -errno. */
int64_t task_open(struct task *task, const struct log_name *name, int flags);
int64_t task_close(struct task *task); /* if one is open */

/* Frees what the call's last request has brought, and makes a new one. Like all names in these files, `name`
 * lacks the prefix of the archive's share, unless it is a marker's. */
struct bucket_request *call_prepare(struct call *call, enum bucket_verb verb, const char *name);
void call_submit(struct archive *a, struct call *call);
/* Until the outcome is clear, however long that takes; --verify-archive does not try for ever. */
bool call_await(struct task *task, struct call *call);
bool task_call(struct task *task); /* both, with its own */
bool task_put(struct task *task, const char *name, struct task_buffer *object, bool if_absent); /* seals it */
bool task_probe(struct task *task, const char *name, bool *exists);
/* The next page of a listing, in task->call; `after` is moved to its end. */
bool task_list(struct task *task, const char *folder, char after[BUCKET_NAME_MAX]);

/* ---- archive.c ---- */
void archive_say(struct archive *a, enum config_log level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Sets a->why. Returns false. */
bool archive_fail(struct archive *a, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* a->why is said, and shown by INFO. */
void archive_warn(struct archive *a);
void archive_decide(struct archive *a, enum archive_start start); /* unless that has been done */
/* The size of object that maxmemory has room for now; UINT64_MAX: any. */
uint64_t archive_object_room(const struct archive *a);
int64_t archive_time_ms(const struct archive *a);
bool archive_awaits_bucket(const struct archive *a); /* the root or a child, and not only to delete */
void archive_give_up(struct archive *a);             /* its main task has failed for a->why */
bool archive_is_last(const struct archive *a);       /* it is to stop, and the log has ended */

/* ---- child.c ---- */
/* Sets up the tasks and zstd contexts of the root or a child. False: no memory. */
bool child_equip(struct archive *a);
void child_unequip(struct archive *a);
/* The root starts a child, which runs `job` and then ends. NULL: no memory. */
struct archive *child_start(struct archive *a, struct share_id id, bool (*job)(struct archive *a));
bool child_has_ended(const struct archive *child);
void child_destroy(struct archive **child); /* it has ended, or never runs again. May point to NULL */
/* A child that is no writer goes to another share, of which it knows nothing yet. */
void child_move(struct archive *child, struct share_id id);
/* The root runs `job` in its visitor, and keeps its lease meanwhile. False: a->why. */
bool child_visit(struct archive *a, bool (*job)(struct archive *a));

/* ---- share.c ---- */
/* The root, after each look at the bucket: starts or ends this member's share as the manifest says. `epoch`
 * is share_covered_epoch() from before that look. */
void share_follow(struct archive *a, const struct archive_standing *standing, uint64_t epoch);
uint64_t share_covered_epoch(const struct archive *a);
bool share_end(struct archive *a); /* the root waits for that. False: the actor quits */
/* Does the generation that the root's manifest names belong to this member's cluster? */
bool share_is_of_cluster(const struct archive *a, const struct archive_standing *standing);
/* A child, on its own share. False: a->why. */
bool share_mark(struct archive *a);
bool share_claim(struct archive *a);
bool share_write(struct archive *a);     /* once that is allowed, and until the node stops */
void share_note_held(struct archive *a); /* after a view of the WAL */

/* ---- survey.c: in a child. False: a->why ---- */
/* Fills root->sharing.survey with the shares of these nodes. */
bool survey_take(struct archive *a, uint64_t generation, uint64_t nodes);
/* The same for all nodes, at manifests that fit together. None that the root needs may be missing. */
bool survey_take_whole(struct archive *a, uint64_t generation);
/* Goes to a share, at its manifest in the survey. `image` is the snapshot for settings.restore_ms; NULL: the
 * share is younger. */
bool survey_open(struct archive *a, struct share_id id, const struct manifest_image **image);
/* Takes one ID off `nodes`. Those that have left the cluster come last. */
unsigned survey_take_next(const struct survey *survey, uint64_t *nodes);
bool survey_blame_share(struct archive *a); /* puts its share in front of a->why, and returns false */

/* ---- generation.c: the root's. False: a->why ---- */
/* With the lease, until the node stops, or is to archive everything alone. */
bool generation_run(struct archive *a);
/* For a reader: if the members stopped before the manifest called their generation complete, and it is, then
 * a->stored says so. */
bool generation_settle(struct archive *a);
void generation_open(struct archive *a); /* in a->next */
void generation_end_gathering(struct manifest_generation *generation);

/* ---- regroup.c: restoring from shares. The root's; false: a->why ---- */
/* An empty member, when nobody writes the archive. False, and ARCHIVE_FENCED: somebody was quicker. */
bool regroup_propose(struct archive *a, uint64_t source);
/* An empty member, when there is a generation. Decides the start, with `otherwise` if it has nothing to
 * restore. */
bool regroup_join(struct archive *a, enum archive_start otherwise);
/* Writes all shares as one snapshot, root->sharing.snapshot. */
bool regroup_fetch_all(struct archive *a, uint64_t generation);
/* Load the stored set of restorers at a start with data, and remove it once the member serves. */
void regroup_recall(struct archive *a);
void regroup_forget(struct archive *a);
/* A member that has no lease shows that the archive is not deserted. One look, and perhaps one manifest. */
bool regroup_show_life(struct archive *a);
bool regroup_must_show_life(const struct archive *a);

/* ---- status.c ---- */
void status_begin_restore(struct archive *a);                        /* the report has its totals */
void status_note_answer(struct archive *a, const struct call *call); /* a clear one, and not the sweeper's */
void status_note_failures(struct archive *a);                        /* after each batch of answers */
void status_watch(struct archive *a);                                /* several times a second */

/* ---- lead.c ---- */
bool lead_run(struct archive *a);  /* the main task. False: a->why */
bool lead_look(struct archive *a); /* a->stored becomes the newest */
/* Writes a->next, with the parts that have not been told. False: it is the writer no more. */
bool lead_commit(struct archive *a);
/* The same if the lease wants that; else it looks now and then whether it is still the writer. */
bool lead_keep(struct archive *a);
bool lead_release(struct archive *a);           /* the writer's last manifest */
int64_t lead_lease_us(const struct archive *a); /* the longer of its own and that of a->stored */
/* After a look or a commit: stores in the data directory that the archive exists, and that archive-take-over
 * has acted. What fails is tried again by the next call. */
void lead_note_archive(struct archive *a);
/* Before the folder's data depends on it; tries until that works. */
bool lead_store_ticket(struct archive *a);
/* Is the bucket still the one that it has written? Somebody may have emptied it, or put a copy back. */
bool lead_is_witnessed(struct task *task, bool *is_witnessed);
/* It is not. True: nobody else has begun there, and it stays the writer. */
bool lead_outlive(struct archive *a);
/* Right after a look. One that `restores` leaves the ticket to the last writer's folder until it has loaded.
 * False, and ARCHIVE_FENCED: somebody was quicker. */
bool lead_claim(struct archive *a, bool restores);
bool lead_store_timeline(struct archive *a);        /* and whom to wait for: a member's, before it has data */
bool lead_read(struct archive *a, uint64_t number); /* a->stored becomes that manifest */
/* Has the last writer run in this node's directory, which therefore has all that it archived (A3)? */
bool lead_has_writers_directory(const struct archive *a);
bool lead_start_empty(struct archive *a, enum archive_start start, enum config_log level, const char *why);

/* A member that imports must not let empty members restore the archive (lead.c). */
static inline bool import_needs_admission(const struct archive *a)
{
    return a->settings.imports && a->host.standing && !a->settings.is_read_only;
}

/* ---- member.c ---- */
#define MEMBER_NODES_TEXT 256
bool member_run(struct archive *a); /* stands by or ships, until the node stops. False: a->why */
struct archive_standing member_standing(const struct archive *a); /* also for a child */
bool member_pause(struct archive *a, int64_t pause_us);           /* false: the node stops */
const char *member_write_nodes(uint64_t nodes, char text[MEMBER_NODES_TEXT]);
void member_warn_of_replacement(struct archive *a, uint64_t lacking); /* node IDs; 0: unknown */
/* A writer keeps its lease while it waits for them. NULL: a->why. */
const struct member_vectors *member_read_vectors(struct archive *a, const struct archive_standing *standing);

/* ---- read.c: the main task's; all of a->stored ---- */
enum read_result { READ_SOUND, READ_DAMAGED, READ_FAILED }; /* the latter two: a->why */
/* `body`: valid until the task's next call. */
enum read_result read_manifest(struct archive *a, uint64_t number, struct slice *body);
bool read_recent(struct archive *a);
/* Both leave a->walk where they have ended. `sink` may be NULL. */
enum read_result read_image(struct archive *a, const struct manifest_image *image, archive_sink *sink);
/* The image's log: as far as it goes, but not behind `until_ms` (0: any), or much behind block `enough`. */
enum read_result read_log(struct archive *a, const struct manifest_image *image, int64_t until_ms,
                          uint64_t enough, archive_sink *sink);

/* ---- restore.c, download.c, verify.c: false, NULL: a->why ---- */
const struct manifest_image *restore_choose(struct archive *a);
bool restore_run(struct archive *a);
/* The steps of a restore: an empty directory, its files, and the name of the snapshot, which ends it. */
bool restore_clear(struct archive *a);
bool restore_write(struct archive *a, struct log_name name, uint64_t at, const uint8_t *bytes, size_t len);
bool restore_fetch(struct archive *a, const struct manifest_image *image,
                   archive_sink *sink); /* NULL: files */
bool restore_end_file(struct archive *a);
void restore_abandon_file(struct archive *a); /* closes main.file, if it is open, without a sync */
bool restore_commit(struct archive *a, struct log_name snapshot);
void restore_add_to_total(const struct archive *a, const struct manifest_image *image,
                          struct archive_report *to);
/* Around the reading of one state. The latter returns whether that counts (outline.h). */
bool restore_begin_outline(struct archive *a);
bool restore_end_outline(struct archive *a);
bool restore_check_loads(struct archive *a); /* after all states */
bool download_run(struct archive *a);
bool verify_run(struct archive *a);
archive_sink verify_play; /* whole blocks go to a->merge, or else to the host */

/* ---- ship.c ---- */
/* As the writer, until all is shipped, or a member no longer has all partitions. False: a->why. */
bool ship_run(struct archive *a);
/* For a writer that ships no WAL: once, and then in each interval. The latter writes a->next if it is
 * news. */
void ship_begin(struct archive *a);
bool ship_idle(struct archive *a);
void ship_note_standing(struct archive *a, const struct archive_standing *standing);
void ship_watch(struct archive *a); /* outside of tasks, now and then: what the log has to keep */
void sweep_run(struct archive *a);

#endif
