/* load: files become data at the start, while the node runs.
 *
 *   files ──▶ shard 0: pieces ──▶ format ──▶ mutators of the partitions that it keeps house for
 *        └──▶ shard 1: pieces ──▶ format ──▶ ...
 *
 * Every shard reads all files itself, by its own io, and puts in what belongs to its share of the partitions:
 * loading is spread over the shards, and nobody sends anything. A piece is read while the one before it is
 * used, in slices of LOAD_SLICE_US beside the shard's clients. These hear -LOADING, but for commands with the
 * flag COMMAND_LOADING. Nothing expires meanwhile, and the number of shards stays. The node serves when all
 * shards have finished. Files that exceed maxmemory take further passes (load_passes.h).
 *
 * What the bytes mean is a *format's* matter: snapshots of Redis are one (load_rdb.c), its logs of commands
 * another (load_commands.c). Those need keys of several partitions at once, so shard 0 takes them alone, when
 * all that the shards load together is there.
 *
 * A file that cannot be read to its end stops the node, with exit status 1 and a sentence in the log.
 * Memory: two pieces a shard, and what the format keeps. Tests: test/unit/persist/load_test.c,
 * test/blackbox/persistence/load_test.py. */
#ifndef WEFT_PERSIST_SHARD_LOAD_H
#define WEFT_PERSIST_SHARD_LOAD_H

#include "persist/shard/load_passes.h"
#include "shard/service.h"

extern const struct service load_service;

#define LOAD_PIECE    (256u << 10) /* bytes; a format may ask for so many at once */
#define LOAD_SLICE_US 1500
#define LOAD_WHY_MAX  512

struct load_file {
    const char *path;
    uint64_t start, end; /* where to begin in it; how many bytes count, 0: all */
};
#define LOAD_REST UINT64_MAX /* start: behind the snapshot (node_loading.rest_at), if there is more */

struct load_input {
    const uint8_t *bytes;
    size_t len, file; /* file: its index */
    bool is_last;     /* the file ends behind them; they may be none */
    bool is_last_file;
};

#define LOAD_ENOUGH SIZE_MAX

struct load_format {
    const char *name;
    /* For this shard, on its thread. NULL: no memory. Only pass 0 loads what belongs to no partition. */
    void *(*begin)(struct shard *shard, const struct load_pass *pass);
    /* Takes bytes of the files, front to back; all partitions of the shard's share are held. *taken is how
     * many: what is left comes again with more behind it, up to LOAD_PIECE; of the last ones all must be
     * taken. LOAD_ENOUGH: whatever else the file has does not matter. False: it is wrong there, and `why` is
     * a sentence without its end. */
    bool (*take)(void *reader, const struct load_input *input, size_t *taken, char why[LOAD_WHY_MAX]);
    /* All files are read, or the node stops. */
    void (*end)(void *reader);
    /* What to do when the file with this index is refused, to follow `why`. May be NULL. */
    const char *(*advise)(size_t file);
    /* During a restore: does the reader have to wait until the files are complete? May be NULL. */
    bool (*needs_all_files)(const void *reader);
    /* Loads no more of a partition, which is about to be emptied. False: as for `take`. May be NULL. */
    bool (*skip)(void *reader, unsigned partition, char why[LOAD_WHY_MAX]);
};

/* Before the actors run. False, with a sentence: a file is not there, or no memory. */
bool load_begin(struct node *node, const struct load_format *format, const struct load_file *files,
                size_t count, char *error, size_t error_len);
/* Before the actors run, in place of load_begin: clients hear -LOADING while the node's archive decides what
 * is to be loaded, and perhaps fetches it. Then shard 0 calls `go_on`, which calls load_begin.
 * With `follows_restore` the shards read the files of a restore while they grow. load_begin must then name
 * the same files, with load_log. No shard finishes before that. */
bool load_hold(struct node *node, bool (*go_on)(struct node *, const struct config *, char *, size_t),
               bool follows_restore, char *error, size_t error_len);
/* After load_begin: when all shards have finished, shard 0 alone takes these, and then holds all partitions.
 * False, with a sentence. */
bool load_then(struct node *node, const struct load_format *format, const struct load_file *files,
               size_t count, char *error, size_t error_len);
/* How far it is; of use while it is under way. What is fetched from an archive counts twice. */
struct load_progress {
    uint64_t total_bytes, loaded_bytes;
    double percent;
    int64_t left_s; /* -1: not known yet */
};
void load_progress(const struct node *node, int64_t now_monotonic_us, struct load_progress *out);
/* Are there shards that have not finished? Any thread. */
static inline bool load_is_under_way(const struct node *node)
{
    return atomic_load_explicit(&node->loading.shards_left, memory_order_acquire) > 0;
}

/* ---- a snapshot that comes while the node serves (replica.h); one shard takes all of it ---- */
struct load_snapshot;
struct load_snapshot_facts {
    uint64_t keys; /* that were put in */
    int64_t db;    /* that the commands behind it begin in; there may be none such here */
    bool has_ended;
    bool is_share; /* of a cluster's keys */
    bool is_of_valkey;
};
/* `puts`: else it is only checked. `bytes`: that are known to come, at least. NULL: no memory. */
struct load_snapshot *load_snapshot_begin(struct shard *shard, bool puts, uint64_t bytes);
/* Where the keys of a LOAD go. A key that occurs twice keeps its last value. */
struct load_snapshot_place {
    void *context;
    struct partition *(*find)(void *context, unsigned id); /* one that the caller holds */
    /* Not NULL: it is a trial, which keeps and logs nothing. This gets the memory that each key takes,
     * and the number of dots that it has besides where keys merge. */
    void (*tried)(void *context, struct slice name, unsigned id, size_t bytes, uint64_t dots);
};
struct load_snapshot *load_snapshot_begin_at(struct shard *shard, const struct load_snapshot_place *place,
                                             uint64_t bytes);
/* As load_format.take, but nothing is taken behind its end. All partitions are held. */
bool load_snapshot_take(struct load_snapshot *snapshot, const void *bytes, size_t len, bool is_last,
                        size_t *taken, char why[LOAD_WHY_MAX]);
struct load_snapshot_facts load_snapshot_facts(const struct load_snapshot *snapshot);
/* For a caller that parses the file itself, and passes its items to this one's visitor. */
const struct rdb_file *load_snapshot_file(const struct load_snapshot *snapshot);
void load_snapshot_end(struct load_snapshot *snapshot); /* may be NULL */

extern const struct load_format load_rdb, load_log, load_commands;

#endif
