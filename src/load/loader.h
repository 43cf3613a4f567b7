/* Loads: the data of a running server or cluster is replaced by ordinary writes (docs/reference/loads.md).
 *
 *     source ─▶ staged RDB file ─▶ verify.c ─ LOAD START ─▶ target: begin record, flush, keys, end record
 *
 * One node applies a load: the home, if there is one. Its shard 0 has a `struct loader`, which polls the
 * function of the present step (machine.h) once in each iteration. Every node decides by its stored record
 * alone whether it serves clients (gate.c), so a load that has lost its loader stays closed.
 *
 * All of this is on shard 0. Memory: a piece of the file, and one key with its value.
 * Tests: test/blackbox/load/. */
#ifndef WEFT_LOAD_LOADER_H
#define WEFT_LOAD_LOADER_H

#include "io/spill.h"
#include "load/machine.h"
#include "persist/shard/load.h"
#include "shard/load_state.h"

#define LOADER_NAME_MAX      (CONFIG_HOST_MAX + 16)
#define LOADER_TEXT_MAX      600
#define LOADER_SLICE_US      2000
#define LOADER_SLICE_WINDOWS 16          /* of the file, whatever the clock says */
#define LOADER_TRY_AGAIN     "TRYAGAIN " /* begins a refusal that ends by itself */
#define LOADER_IS_STARTING   LOADER_TRY_AGAIN "this node is still reading its files"

extern const struct service loader_service;

struct loader;

enum loader_pace {
    LOADER_WORKS,  /* call it again at once */
    LOADER_POLLS,  /* ... in a millisecond */
    LOADER_SLEEPS, /* ... in the next iteration, which comes within a second */
    LOADER_DONE,
    LOADER_FAILS, /* from loader_fail() */
};

typedef enum loader_pace loader_step_run(struct loader *loader);

/* The reply to LOAD STATUS. No text is NULL. */
struct loader_status {
    const char *state, *waits_for, *error;
    char source[LOADER_NAME_MAX], replid[NODE_ID_LEN + 1];
    uint64_t id, number, node, bytes, total_bytes, keys, total_keys;
    int64_t offset, durable_offset;
};

/* ---- a source: the first member of its own state ---- */

struct loader_source {
    const struct loader_source_calls *calls;
    const char *name;           /* for LOAD STATUS */
    int64_t due_us;             /* monotonic: the next call of `poll`, at the latest */
    struct loader_source *next; /* of those that are ending */
};

struct loader_source_calls {
    loader_step_run *stage; /* done when loader->file is complete */
    /* Called until it returns true, having freed the source. The loader may have another one by then. With
     * `is_last`, the shard is being destroyed. */
    bool (*end)(struct shard *shard, struct loader_source *source, bool is_last);
    /* The rest may be NULL. */
    bool (*poll)(struct loader *loader); /* before the function of each step. False: after loader_fail() */
    loader_step_run *follow;             /* for LOADER_FOLLOWING; it writes that record */
    bool (*complete)(struct loader_source *source, const struct io_completion *completion);
    void (*describe)(const struct loader *loader, struct loader_status *status);
};

/* ---- a target: where keys live in this topology ---- */

struct loader_target {
    bool can_follow;
    /* Why this node cannot apply a load now, or NULL. Asked for each request, and before each step. */
    const char *(*check)(struct loader *loader);
    /* Why loader->facts do not fit, or NULL. Asked after the verification, and by LOAD START. */
    const char *(*check_room)(struct loader *loader);
    const char *(*abort)(struct loader *loader); /* before LOAD ABORT: why it is refused. May be NULL */
    loader_step_run *steps[LOADER_STEPS]; /* from LOADER_CLOSING on, without LOADER_FOLLOWING; NULL: none */
};

extern const struct loader_target loader_local_target; /* a standalone server, or the home of all keys */

/* ---- the loader ---- */

/* What the verification has found. */
struct loader_facts {
    uint64_t keys;
    uint64_t memory_bytes[KEYSPACE_PARTITIONS_MAX]; /* by index (store/keyspace.h) */
    int64_t stream_db;
    bool is_of_valkey;
};

/* A point in the WAL and the home log. */
struct loader_ticket {
    uint64_t epoch, home_index;
};

struct loader {
    struct shard *shard;
    struct loader_machine machine;
    unsigned substep; /* for the step's function; 0 when a step begins */
    enum loader_pace pace;
    uint64_t id;
    uint64_t revision; /* of the record, when this loader last had something to do */
    uint64_t term;     /* of the home, when the load was started */
    struct loader_source *source, *ending_sources;
    const struct loader_target *target;
    struct loader_file {
        struct spill spill;
        uint64_t bytes, total_bytes; /* the latter is 0 while it is unknown */
        uint64_t offset;             /* of the next byte to read; 0 when a step begins */
        char *piece;
        size_t at, end; /* in the piece */
    } file;
    struct loader_disk {
        int64_t room_bytes;  /* free, or in the staged file, as last measured; negative: unknown */
        int64_t measured_us; /* monotonic: when that began */
        /* The measurement under way, on a helper thread: */
        struct io_file_job job;
        struct file_wait wait;
        char *directory; /* NULL: there is none */
        int64_t free_bytes, staged_bytes, began_us;
    } disk;
    struct load_snapshot *reader; /* freed when a step ends, like the next */
    struct loader_verifier *verifier;
    struct loader_facts facts;
    uint64_t applied_keys;
    struct loader_ticket ticket;
    uint32_t snapshot;
    uint64_t round;
    int64_t round_us;
    int64_t gives_up_us;           /* monotonic: unless the members have begun to close by then */
    uint64_t warned_revision;      /* of a record that waits for an operator */
    struct loader_status finished; /* of the last load that has come to its end here; without its pointers */
    const char *waits_for;         /* or NULL; reset before each call of a step */
    char error[LOADER_TEXT_MAX];   /* of LOADER_FAILED and LOADER_INTERRUPTED */
    char text[LOADER_TEXT_MAX];    /* loader_format() */
};

/* ---- loader.c. Requests return NULL, or why they are refused ---- */

struct loader *loader_of(struct shard *shard); /* NULL: no memory */
/* It owns the source in either case. */
const char *loader_stage(struct loader *loader, struct loader_source *source, bool follows);
const char *loader_check_id(struct loader *loader, uint64_t id);
const char *loader_start(struct loader *loader, uint64_t id);
const char *loader_abort(struct loader *loader);
const struct loader_target *loader_find_target(struct shard *shard);
bool loader_take(struct loader *loader, enum loader_event event); /* not from within a step */
__attribute__((format(printf, 2, 3))) enum loader_pace loader_fail(struct loader *loader, const char *format,
                                                                   ...);
/* The result is valid until the next call. */
__attribute__((format(printf, 2, 3))) const char *loader_format(struct loader *loader, const char *format,
                                                                ...);

static inline enum loader_pace loader_wait(struct loader *loader, const char *what)
{
    loader->waits_for = what;
    return LOADER_POLLS;
}

static inline bool loader_is_temporary(const char *refusal)
{
    return strncmp(refusal, LOADER_TRY_AGAIN, strlen(LOADER_TRY_AGAIN)) == 0;
}

/* ---- status.c ---- */

/* An idle loader goes on from a record in the phase LOAD_FOLLOWING, if the first of these returns NULL. */
const char *loader_check_resume(struct loader *loader);
void loader_resume(struct loader *loader, struct loader_source *source);
void loader_describe(const struct loader *loader, struct loader_status *status);

/* ---- file.c. False: it has called loader_fail() ---- */

const char *loader_directory(const struct loader *loader);
bool loader_file_append(struct loader *loader, struct slice bytes);
/* Has the helper thread write what is buffered. True: the disk is behind, so a source waits, and polls. */
bool loader_file_write_behind(struct loader *loader);
/* LOADER_WORKS: `window` has the next bytes, or none at the end. */
enum loader_pace loader_file_peek(struct loader *loader, struct slice *window);
void loader_file_skip(struct loader *loader, size_t len); /* ... of which so many are used */
enum loader_pace loader_file_feed(struct loader *loader); /* gives loader->reader one window */
void loader_file_close(struct loader *loader);

/* ---- upload.c ---- */

const char *loader_stage_upload(struct loader *loader, uint64_t bytes);
extern const char loader_upload_waits[]; /* from loader_upload(), and no error: call it again later */
const char *loader_upload(struct loader *loader, uint64_t id, uint64_t offset, struct slice bytes);

/* ---- archive_source.c ---- */

const char *loader_stage_archive(struct loader *loader, struct slice time);

/* ---- verify.c ---- */

enum loader_pace loader_verify(struct loader *loader);
void loader_verify_end(struct loader *loader);

/* ---- write.c: atomic operations of a standalone server, or of the home of all keys ---- */

/* Locks and opens all partitions. False: try again later, as `waits_for` says. */
bool loader_lock(struct loader *loader);
/* The operation includes `record`, unless that is NULL. Its revision is set here. */
void loader_unlock(struct loader *loader, struct load_record *record);
struct load_record loader_make_record(const struct loader *loader, enum load_phase phase);
bool loader_write_record(struct loader *loader, enum load_phase phase); /* alone. False: as for the lock */
struct loader_ticket loader_sync(struct loader *loader); /* all operations so far become durable soon */
bool loader_is_durable(struct loader *loader, struct loader_ticket ticket); /* or `waits_for` says why not */

/* ---- room.c ---- */

/* Has the free space been measured since this monotonic time? If not, that begins; ask again later. */
bool loader_measure_disk(struct loader *loader, int64_t since_us);
int64_t loader_free_bytes(const struct loader *loader);  /* by the last measurement; negative: unknown */
uint64_t loader_memory_limit(const struct shard *shard); /* in bytes; 0: unknown */
bool loader_ask_for_limits(struct loader *loader);    /* of the other members. False: this one is starting */
const char *loader_check_room(struct loader *loader); /* as loader_target.check_room */
/* Why a staged file of this size does not fit in place of the present one, or NULL. */
const char *loader_check_disk(struct loader *loader, uint64_t file_bytes);

/* ---- local.c: what other targets use too ---- */

/* Removes the functions and, if asked, the keys that this node alone writes. */
enum loader_pace loader_flush(struct loader *loader, bool removes_keys);
bool loader_has_old_data(const struct node *node); /* whose memory is not free yet */

/* ---- gate.c: on every shard ---- */

/* The service's state. */
struct loader_shard {
    struct loader *loader;        /* shard 0's; NULL before its first use */
    struct loader_member *member; /* members/members.h */
    uint32_t access;              /* node_load.access, as of this iteration */
    bool has_started;             /* the node has read its files */
};

static inline struct loader_shard *loader_state(const struct shard *shard)
{
    return service_state(shard, &loader_service);
}

void loader_gate_start(struct shard *shard);
void loader_gate_begin(struct shard *shard);
void loader_gate_end(struct shard *shard);
const char *loader_gate_refuse(const struct shard *shard, const struct session *session,
                               const struct command *command);
const char *loader_gate_refuse_flags(const struct shard *shard, uint64_t flags);
bool loader_gate_may_evict(const struct shard *shard, const struct partition *partition);

#endif
