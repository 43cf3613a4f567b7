/* See backup.h. */
#include "persist/shard/backup.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "io/world.h"
#include "persist/wal/recover.h"
#include "persist/shard/export.h"
#include "shard/script/libraries.h"
#include "store/rdb/rdb_entry.h"

#define PASS_BYTES  (64u << 20)  /* of the image, whose partitions are in memory at once */
#define SLICE_BYTES (256u << 10) /* that are read or written at once, or somewhat more */
#define SYNC_BYTES  (8u << 20)   /* a longer sync would hold up the log's, on the same disk */

struct backup {
    struct node *node;
    struct io *io;
    char folder[LOG_PATH_MAX / 2];
    struct log_place place;
    struct log_found files;
    struct span {
        uint64_t begin, end;
    } spans[PARTITION_COUNT]; /* of the image: where blocks of a partition are, and some of others */

    /* Reading: a piece of one file. */
    struct io_file *from;
    uint8_t *piece;
    uint64_t piece_at;
    size_t piece_len, piece_room;

    /* The partitions of this pass, in memory of their own. */
    struct config config;
    struct prng prng;
    struct store_env env;
    struct partition *partitions[PARTITION_COUNT];

    struct io_file *to;
    struct rdb_file_writer writer;
    uint64_t written, synced;
    bool has_timed_hashes;
    bool is_share;            /* as of the snapshot's end */
    char why[LOG_REASON_MAX]; /* what has failed; "": nothing */
};

static bool fail(struct backup *b, const char *what, int64_t error)
{
    if (!b->why[0]) snprintf(b->why, sizeof b->why, "%.900s: %s", what, strerror((int)-error));
    return false;
}

/* The result of the operation that has been submitted. */
static int64_t await(struct backup *b)
{
    struct io_completion done;
    while (io_wait(b->io, INT64_MAX, &done, 1) == 0) {
    }
    return done.result;
}

static struct io_file *open_file(struct backup *b, const char *path, int flags)
{
    struct io_file *file = io_file_open(b->io, path, flags, b);
    int64_t error = await(b);
    if (error == 0) return file;
    fail(b, path, error);
    return NULL;
}

static int64_t close_file(struct backup *b, struct io_file **file)
{
    if (!*file) return 0;
    io_file_close(*file, b);
    *file = NULL;
    return await(b);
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
        io_file_read(b->from, b->piece, wanted, at, b);
        int64_t n = await(b);
        if (n < 0) fail(b, "cannot read the snapshot or WAL", n);
        b->piece_at = at;
        b->piece_len = n < 0 ? 0 : (size_t)n;
    }
    return at + len <= b->piece_at + b->piece_len ? b->piece + (at - b->piece_at) : NULL;
}

static bool begin_file(struct backup *b, const char *path)
{
    close_file(b, &b->from);
    b->piece_len = 0;
    b->from = open_file(b, path, IO_FILE_READ);
    return b->from != NULL;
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
    struct span all = {UINT64_MAX, 0};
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

/* ---- writing ---- */

static bool write_out(struct backup *b)
{
    if (b->writer.out.failed) return fail(b, "cannot write the temporary file", -ENOMEM);
    struct slice bytes = rdb_file_hand_out(&b->writer);
    io_file_write(b->to, &(struct io_slice){bytes.ptr, bytes.len}, 1, b->written, b);
    int64_t result = await(b);
    rdb_writer_clear(&b->writer.out);
    b->written += bytes.len;
    if (result >= 0 && b->written - b->synced >= SYNC_BYTES) {
        b->synced = b->written;
        io_file_sync(b->to, b);
        result = await(b);
    }
    return result < 0 ? fail(b, "cannot write the temporary file", result) : true;
}

static void write_key(void *context, struct entry *entry)
{
    struct backup *b = context;
    if (b->why[0]) return;
    rdb_object_save(&b->writer, entry);
    if (rdb_writer_len(&b->writer.out) >= SLICE_BYTES) write_out(b);
}

static void write_partition(struct backup *b, struct partition *partition)
{
    for (unsigned db = 0; db < partition->databases; db++) {
        b->has_timed_hashes |= partition_timed_hashes(partition, (uint8_t)db) > 0;
        uint64_t cursor = 0;
        do cursor = partition_scan(partition, (uint8_t)db, cursor, write_key, b);
        while (cursor && !b->why[0]);
    }
}

/* ---- passes ---- */

static bool create_partition(struct backup *b, struct partition *partition, unsigned p)
{
    const struct partition *own = b->node->partitions[p];
    if (!partition_init(partition, (uint16_t)p, own->databases, b->node->memory, own->limit_bytes))
        return fail(b, "cannot allocate a partition", -ENOMEM);
    partition_hold(partition, &b->env);
    b->partitions[p] = partition;
    return true;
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
        replay->first = first;
        replay->end = end;
        if (first == LOG_LIBRARY_PARTITION) replay->libraries = &libraries;
        good = load(b, replay) && log_replay_finish(replay, b->why);
    }
    libraries_write_items(&libraries, &b->writer.out);
    script_sources_free(&libraries);
    if (replay) log_replay_free(replay);
    free(replay);
    for (unsigned p = first; p < end && b->partitions[p]; p++) {
        if (good) write_partition(b, b->partitions[p]);
        partition_destroy(b->partitions[p]);
        b->partitions[p] = NULL;
    }
    return good && !b->why[0];
}

static bool write_all(struct backup *b)
{
    uint64_t bytes = 0;
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (b->spans[p].end > bytes) bytes = b->spans[p].end;
    unsigned step = (unsigned)(PARTITION_COUNT / (1 + bytes / PASS_BYTES));
    if (step == 0) step = 1;
    struct partition *memory = aligned_alloc(64, step * sizeof *memory);
    if (!memory) return fail(b, "cannot load the snapshot", -ENOMEM);
    b->written = b->synced = 0;
    uint16_t version = b->has_timed_hashes ? RDB_FILE_VERSION_DEADLINES : export_version(b->node);
    if (b->config.stream_export_extended) version = RDB_FILE_VERSION_STREAMS;
    export_write_head(&b->writer, b->node, node_time_us(b->node, b->io), version);
    if (b->is_share) export_write_share(&b->writer);
    bool good = true;
    for (unsigned p = 0; p < PARTITION_COUNT && good; p += step)
        good = pass(b, memory, p, p + step < PARTITION_COUNT ? p + step : PARTITION_COUNT);
    free(memory);
    if (good) rdb_file_write_end(&b->writer);
    return good && write_out(b);
}

/* ---- the file ---- */

static bool write_file(struct backup *b, const char *path)
{
    b->to = open_file(b, path, IO_FILE_WRITE | IO_FILE_CREATE | IO_FILE_TRUNCATE);
    if (!b->to) return false;
    bool good = write_all(b);
    if (good && b->has_timed_hashes && b->writer.out.version < RDB_FILE_VERSION_DEADLINES) {
        rdb_file_writer_free(&b->writer); /* nobody has told: once more, in the form that has them */
        io_file_close(b->to, b);
        await(b);
        return write_file(b, path);
    }
    if (good) io_file_sync(b->to, b);
    int64_t error = good ? await(b) : 0, closed = close_file(b, &b->to);
    if (error || closed) fail(b, "cannot write the temporary file", error ? error : closed);
    return !b->why[0];
}

static void make(struct backup *b)
{
    char path[LOG_PATH_MAX], temporary[LOG_PATH_MAX];
    snprintf(path, sizeof path, "%s/" BACKUP_FILE, b->folder);
    snprintf(temporary, sizeof temporary, "%s/" BACKUP_FILE ".new", b->folder);
    bool found = log_find_place(b->io, b->folder, &b->place, &b->files, b->why);
    if (found && map_image(b) && write_file(b, temporary)) {
        io_file_rename(b->io, temporary, path, b);
        int64_t error = await(b);
        if (error) fail(b, path, error);
    }
    if (b->why[0]) io_file_remove(b->io, temporary);
}

/* ---- life ---- */

static void tell(struct backup *b)
{
    struct node *node = b->node;
    char line[LOG_PATH_MAX];
    if (b->why[0])
        snprintf(line, sizeof line, "Cannot write %s/" BACKUP_FILE ": %s", b->folder, b->why);
    else
        snprintf(line, sizeof line, "Saved %s/" BACKUP_FILE ": %.1f MB", b->folder, (double)b->written / 1e6);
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
        close_file(b, &b->from);
        node->host.io_destroy(node->host.context, b->io);
    }
    rdb_file_writer_free(&b->writer);
    log_found_free(&b->files);
    config_free(&b->config);
    free(b->piece);
    free(b);
    atomic_store(&node->log->backup_runs, false);
}

static void run(void *argument)
{
    struct backup *b = argument;
    struct log *log = b->node->log;
    io_thread_give_way();
    b->env.now_ms = node_time_us(b->node, b->io) / 1000;
    make(b);
    end(b);
    log_wake(log);
}

bool backup_begin(struct node *node)
{
    struct log *log = node->log;
    struct backup *b = calloc(1, sizeof *b);
    int error = -ENOMEM;
    if (!b) return false;
    b->node = node;
    config_init(&b->config);
    b->config.stream_export_extended = atomic_load(&log->backs_up_extended);
    b->config.stream_idmp_duration_s = atomic_load(&log->idmp_duration_s);
    b->config.stream_idmp_maxsize = atomic_load(&log->idmp_maxsize);
    prng_seed(&b->prng, node->random_seed);
    b->env = (struct store_env){
        .config = &b->config, .prng = &b->prng, .hash_seed = node->hash_seed, .next_expiry_ms = INT64_MAX};
    snprintf(b->folder, sizeof b->folder, "%s", log->folder);
    b->place = log->place;
    b->is_share = log->noted_extent == LOG_EXTENT_SHARE;
    atomic_store(&log->backup_ends, false);
    atomic_store(&log->backup_runs, true);
    b->io = node->host.io_create(node->host.context, &error);
    if (!b->io) fail(b, "cannot create an event loop", error);
    if (b->io && node->host.thread_start(node->host.context, "backup", run, b)) return true;
    fail(b, "cannot start a thread", -EAGAIN);
    end(b);
    return false;
}
