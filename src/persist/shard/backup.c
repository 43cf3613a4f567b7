/* See backup.h. */
#include "persist/shard/backup.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "io/blocking.h"
#include "io/world.h"
#include "persist/wal/recover.h"
#include "persist/shard/export.h"
#include "persist/shard/rdb_output.h"
#include "persist/shard/scratch_store.h"
#include "persist/shard/slicer.h"
#include "shard/load_state.h"
#include "shard/service.h"

#define PASS_BYTES  (64u << 20)  /* of partitions that are in memory at once, at most */
#define SLICE_BYTES (256u << 10) /* that are read at once, or somewhat more */
#define POLL_US     1000         /* for the end of a job */

struct backup {
    struct node *node;
    struct io *io;
    char folder[LOG_PATH_MAX / 2];
    char path[LOG_PATH_MAX], temporary[LOG_PATH_MAX];
    struct log_place place;
    struct log_found files;
    struct span {
        uint64_t begin, end;
        uint64_t bytes;       /* of its own blocks */
    } spans[PARTITION_COUNT]; /* of the image: where blocks of a partition are, and some of others */

    /* Reading: a piece of one file. */
    struct io_file *from;
    uint8_t *piece;
    uint64_t piece_at;
    size_t piece_len, piece_room;

    /* The partitions of this pass, in memory of their own. */
    struct scratch_store store;
    struct partition *partitions[PARTITION_COUNT];
    struct slicer slicer;

    struct rdb_output output;
    bool is_extended, has_field_ttls;
    bool is_share;            /* as of the snapshot's end */
    char why[LOG_REASON_MAX]; /* what has failed; "": nothing */
};

static bool fail(struct backup *b, const char *what, int64_t error)
{
    if (!b->why[0]) snprintf(b->why, sizeof b->why, "%.900s: %s", what, strerror((int)-error));
    return false;
}

/* ---- reading ---- */

/* These bytes of the file; valid until the next call. NULL: it ends before them, or something has failed. */
static const uint8_t *look(struct backup *b, uint64_t at, size_t len)
{
    if (at < b->piece_at || at + len > b->piece_at + b->piece_len) {
        size_t wanted = len > SLICE_BYTES ? len : SLICE_BYTES;
        uint8_t *larger = wanted > b->piece_room ? realloc(b->piece, wanted) : b->piece;
        if (!larger) {
            fail(b, "cannot read the snapshot or WAL", -ENOMEM);
            return NULL;
        }
        if (wanted > b->piece_room) b->piece_room = wanted;
        b->piece = larger;
        int64_t n = blocking_read(b->io, b->from, b->piece, wanted, at);
        if (n < 0) fail(b, "cannot read the snapshot or WAL", n);
        b->piece_at = at;
        b->piece_len = n < 0 ? 0 : (size_t)n;
    }
    return at + len <= b->piece_at + b->piece_len ? b->piece + (at - b->piece_at) : NULL;
}

static bool begin_file(struct backup *b, const char *path)
{
    blocking_close(b->io, &b->from);
    b->piece_len = 0;
    const int error = blocking_open(b->io, path, IO_FILE_READ, &b->from);
    return !error || fail(b, path, error);
}

/* The header of the block at `at`. Returns the block's bytes; 0: there is none. */
static uint64_t look_at_block(struct backup *b, uint64_t at, struct log_block *block)
{
    const uint8_t *header = look(b, at, sizeof *block);
    if (!header) return 0;
    memcpy(block, header, sizeof *block);
    return block->magic == LOG_BLOCK_MAGIC ? sizeof *block + block->bytes : 0;
}

static bool map_image(struct backup *b)
{
    struct log_block block;
    if (!begin_file(b, b->files.files[0].path)) return false;
    for (uint64_t at = 0, len; (len = look_at_block(b, at, &block)) > 0; at += len) {
        if (block.kind == LOG_BLOCK_END) return true;
        if (block.kind == LOG_BLOCK_BEGIN || block.partition >= PARTITION_COUNT) continue;
        struct span *span = &b->spans[block.partition];
        if (!span->end) span->begin = at;
        span->end = at + len;
        span->bytes += len;
    }
    return fail(b, b->files.files[0].path, -EIO);
}

/* Plays the blocks of one file that lie there. */
static bool play(struct backup *b, struct log_replay *replay, uint64_t at, uint64_t end)
{
    struct log_block block;
    for (uint64_t len; at < end; at += len) {
        if (atomic_load(&b->node->log->backup_ends))
            return fail(b, "stopped before it was complete", -ECANCELED);
        len = look_at_block(b, at, &block);
        bool is_image = block.kind == LOG_BLOCK_IMAGE || block.kind == LOG_BLOCK_IMAGED;
        if (len && is_image && !log_replay_reads(replay, block.partition)) continue;
        const uint8_t *bytes = len ? look(b, at, len) : NULL;
        if (!bytes) return fail(b, "cannot read the snapshot or WAL", -EIO);
        replay->number = block.number; /* some were passed over */
        replay->run = block.run;
        if (log_replay(replay, bytes, len, b->why) < 0) return false;
    }
    return true;
}

static bool load(struct backup *b, struct log_replay *replay)
{
    struct span all = {.begin = UINT64_MAX};
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        if (!log_replay_reads(replay, p)) continue;
        if (b->spans[p].begin < all.begin) all.begin = b->spans[p].begin;
        if (b->spans[p].end > all.end) all.end = b->spans[p].end;
    }
    for (size_t i = 0; i < b->files.count; i++) {
        const struct log_found_file *file = &b->files.files[i];
        if (!begin_file(b, file->path) || !play(b, replay, i ? 0 : all.begin, i ? file->bytes : all.end))
            return false;
    }
    return true;
}

/* ---- passes ---- */

static bool create_partition(struct backup *b, struct partition *partition, unsigned p)
{
    if (!scratch_store_add(&b->store, partition, p)) return fail(b, "cannot allocate a partition", -ENOMEM);
    b->partitions[p] = partition;
    return true;
}

static void write_partition(struct backup *b, struct partition *partition)
{
    for (unsigned db = 0; db < partition->databases; db++)
        b->has_field_ttls |= partition_timed_hashes(partition, (uint8_t)db) > 0;
    rdb_output_add_partition(&b->output, partition);
}

static bool pass(struct backup *b, struct partition *memory, unsigned first, unsigned end)
{
    struct script_sources libraries = {0};
    struct log_replay *replay = calloc(1, sizeof *replay);
    bool good = replay || fail(b, "cannot load the snapshot", -ENOMEM);
    for (unsigned p = first; p < end && good; p++) good = create_partition(b, &memory[p - first], p);
    if (good) {
        replay->partitions = b->partitions;
        replay->memory = b->node->memory;
        replay->io = b->io;
        replay->scratch_directory = b->folder;
        replay->first = first;
        replay->end = end;
        replay->subset = b->output.subset;
        if (first == LOG_LIBRARY_PARTITION && replay->subset.index == 0) replay->libraries = &libraries;
        good = load(b, replay) && log_replay_finish(replay, b->why);
    }
    if (good && replay->libraries && log_replay_load(replay)->phase == LOAD_BEGUN) {
        snprintf(b->why, sizeof b->why, LOAD_INCOMPLETE);
        good = false;
    }
    rdb_output_add_functions(&b->output, &libraries);
    script_sources_free(&libraries);
    if (replay) log_replay_free(replay);
    free(replay);
    for (unsigned p = first; p < end && b->partitions[p]; p++) {
        if (good) write_partition(b, b->partitions[p]);
        partition_destroy(b->partitions[p]);
        b->partitions[p] = NULL;
    }
    return good && !rdb_output_error(&b->output);
}

/* The keys may have changed since the snapshot, and may take more in memory than in the file. */
static uint64_t estimate_bytes(const struct backup *b, unsigned p)
{
    const struct partition *own = b->node->partitions[p];
    const uint64_t live = scratch_store_estimate(own) + scratch_store_estimate(own->sibling);
    const uint64_t saved =
        b->spans[p].bytes + (own->sibling ? b->spans[HOME_PARTITION].bytes / PARTITION_COUNT : 0);
    return live > saved ? live : saved;
}

/* Writes as many partitions from `first` on as there is room for, and at least one. Returns the next. */
static unsigned write_some(struct backup *b, unsigned first)
{
    const uint64_t maxmemory = atomic_load(&b->node->log->maxmemory_bytes);
    const uint64_t room = scratch_store_room(maxmemory);
    uint64_t bytes = estimate_bytes(b, first);
    unsigned end = first + 1;
    for (uint64_t sum = bytes; end < PARTITION_COUNT; end++) {
        sum += estimate_bytes(b, end);
        if (sum > room || sum > PASS_BYTES) break;
    }
    /* Folding copies the home keys once more. */
    bytes += scratch_store_estimate(b->node->partitions[first]->sibling);
    struct partition *memory = aligned_alloc(64, (end - first) * sizeof *memory);
    bool good = memory || fail(b, "cannot load the snapshot", -ENOMEM);
    struct key_subset *subset = &b->output.subset;
    *subset = (struct key_subset){.count = scratch_store_count_subsets(maxmemory, bytes)};
    for (; subset->index < subset->count && good; subset->index++) {
        subset->diverter = slicer_begin(&b->slicer, room);
        good = pass(b, memory, first, end);
        slicer_end(&b->slicer);
    }
    b->has_field_ttls |= b->slicer.has_field_ttls;
    free(memory);
    return good ? end : PARTITION_COUNT;
}

static void write_all(struct backup *b)
{
    for (unsigned p = 0; p < PARTITION_COUNT;) p = write_some(b, p);
}

/* ---- the file ---- */

static uint16_t version_needed(const struct backup *b)
{
    return rdb_output_version(b->is_extended, b->has_field_ttls, RDB_FILE_VERSION_DEADLINES);
}

/* False: it has to be written again, since the snapshot has TTLs of fields that the node no longer has. */
static bool write_file(struct backup *b)
{
    const uint16_t version = version_needed(b);
    b->output = (struct rdb_output){.io = b->io, .sync_bytes = BACKUP_SYNC_BYTES, .slicer = &b->slicer};
    b->slicer = (struct slicer){.output = &b->output, .memory = b->node->memory, .directory = b->folder};
    rdb_output_create(&b->output, b->path, b->temporary);
    rdb_output_begin(&b->output, b->node, node_time_us(b->node, b->io), version, b->is_share);
    if (!rdb_output_error(&b->output)) write_all(b);
    const bool repeats = !b->why[0] && !rdb_output_error(&b->output) && version != version_needed(b);
    if (b->why[0] || repeats) rdb_output_check(&b->output, -ECANCELED);
    const int error = rdb_output_finish(&b->output);
    rdb_output_free(&b->output);
    if (error && !repeats) fail(b, b->temporary, error);
    return !repeats;
}

static bool may_have_large_dotted_key(const struct node *node)
{
    const uint64_t room = scratch_store_room(atomic_load(&node->log->maxmemory_bytes));
    for (unsigned p = 0; node->cluster && p < PARTITION_COUNT; p++)
        if (scratch_store_estimate(node->partitions[p]) > room) return true;
    return false;
}

/* False: the file is unchanged. */
static bool write_from_live_data(struct backup *b)
{
    struct node *node = b->node;
    struct log *log = node->log;
    struct backup_job job = {.path = b->path, .temporary = b->temporary, .is_share = b->is_share};
    atomic_store(&log->backup_job, &job);
    node_knock_at(node, 0);
    while (!atomic_load(&job.is_done)) {
        /* Shard 0 may have stopped, but never in the middle of a job. */
        if (atomic_load(&log->backup_ends) && atomic_exchange(&log->backup_job, NULL)) return false;
        io_wait(b->io, io_monotonic_us(b->io) + POLL_US, &(struct io_completion){0}, 1);
    }
    b->output.bytes = job.bytes;
    b->is_share = job.is_share;
    return !job.error;
}

static void make(struct backup *b)
{
    if (may_have_large_dotted_key(b->node) && write_from_live_data(b)) return;
    if (!log_find_place(b->io, b->folder, &b->place, &b->files, b->why) || !map_image(b)) return;
    b->has_field_ttls = rdb_output_has_field_ttls(b->node);
    while (!write_file(b)) continue;
}

/* ---- life ---- */

static void tell(struct backup *b)
{
    struct node *node = b->node;
    char line[LOG_PATH_MAX];
    if (b->why[0])
        snprintf(line, sizeof line, "Cannot write %s/" BACKUP_FILE ": %s", b->folder, b->why);
    else
        snprintf(line, sizeof line, "Saved %s/" BACKUP_FILE ": %.1f MB", b->folder,
                 (double)b->output.bytes / 1e6);
    atomic_store(&node->log->report.backup_failed, b->why[0] != 0);
    if (node->host.log)
        node->host.log(node->host.context, b->why[0] ? CONFIG_LOG_WARNING : CONFIG_LOG_NOTICE, line);
    if (node->host.log && !b->why[0] && b->is_share)
        node->host.log(node->host.context, CONFIG_LOG_WARNING, BACKUP_FILE " " EXPORT_SHARE_ADVICE);
}

static void end(struct backup *b)
{
    struct node *node = b->node;
    tell(b);
    if (b->io) {
        blocking_close(b->io, &b->from);
        node->host.io_destroy(node->host.context, b->io);
    }
    log_found_free(&b->files);
    scratch_store_free(&b->store);
    free(b->piece);
    free(b);
    atomic_store(&node->log->backup_runs, false);
}

static void run(void *argument)
{
    struct backup *b = argument;
    struct log *log = b->node->log;
    io_thread_give_way();
    b->store.env.now_ms = node_time_us(b->node, b->io) / 1000;
    make(b);
    end(b);
    log_wake(log);
}

static bool lacks_data(const struct node *node)
{
    for (const struct service *const *at = node->services; *at; at++)
        if ((*at)->lacks_data && (*at)->lacks_data(node)) return true;
    return false;
}

bool backup_begin(struct node *node)
{
    struct log *log = node->log;
    struct backup *b = calloc(1, sizeof *b);
    int error = -ENOMEM;
    if (!b) atomic_store(&log->report.backup_failed, true);
    if (!b) return false;
    b->node = node;
    b->is_extended = atomic_load(&log->backs_up_extended);
    scratch_store_init(&b->store, node, atomic_load(&log->idmp_duration_s), atomic_load(&log->idmp_maxsize));
    snprintf(b->folder, sizeof b->folder, "%s", log->folder);
    snprintf(b->path, sizeof b->path, "%s/" BACKUP_FILE, log->folder);
    snprintf(b->temporary, sizeof b->temporary, "%s/" BACKUP_FILE ".new", log->folder);
    b->place = log->place;
    b->is_share = log->noted_extent == LOG_EXTENT_SHARE;
    atomic_store(&log->backup_ends, false);
    atomic_store(&log->backup_runs, true);
    if (lacks_data(node)) {
        snprintf(b->why, sizeof b->why, "this node is still copying its data from the cluster");
        end(b);
        return false;
    }
    b->io = node->host.io_create(node->host.context, &error);
    if (b->io) error = node->host.thread_start(node->host.context, NODE_HELPER_SAVE_RDB, b->io, run, b);
    if (!error) return true;
    fail(b, b->io ? "cannot start a thread" : "cannot create an event loop", error);
    end(b);
    return false;
}
