/* Replays the fetched states into private partitions, some at a time, and writes these to the RDB file. See
 * job.h.
 *
 * Neither the live data nor the size of a WAL tells how much memory a partition had. So a *pass* is given up
 * when it outgrows its room, and repeated with fewer partitions, or with each half of one partition's keys.
 *
 * Shares are joined as in a restore. Each has all home keys, and only the newest of these count. */
#include "load/archive/job.h"

#include <stdio.h>
#include <stdlib.h>

#include "persist/shard/persist.h"
#include "persist/shard/rdb_output.h"
#include "persist/shard/slicer.h"

#define PIECE_BYTES     (256U << 10) /* read at once, and replayed between two looks at the memory */
#define UNLIMITED_BYTES (64U << 20)  /* the room without maxmemory, */
#define UNLIMITED_SHARE 4            /* ... plus this share of the snapshot or of the live data */

struct converter {
    struct partition own[PARTITION_COUNT];
    struct archive_job *job;
    struct rdb_output output;
    struct slicer slicer;
    struct buffer piece;
    uint64_t piece_at;
    /* This pass. */
    unsigned first, end;
    struct partition *partitions[PARTITION_COUNT]; /* all keys of a single state; of shares, the home keys */
    struct merge *merge;                           /* the other keys of shares */
    struct script_sources libraries;
    uint64_t peak_bytes;
    bool is_too_large;
};

static bool lacks_memory(struct converter *c)
{
    return archive_job_fail(c->job, "out of memory or address space");
}

/* ---- memory ---- */

/* Clients may need the free memory meanwhile, so this is asked again and again. */
static uint64_t find_room(const struct archive_job *job)
{
    const uint64_t maxmemory = atomic_load(&job->node->log->maxmemory_bytes);
    const uint64_t used = (uint64_t)node_memory(job->node);
    if (maxmemory) return scratch_store_room(maxmemory) + (used < maxmemory ? (maxmemory - used) / 2 : 0);
    return UNLIMITED_BYTES + (used > job->snapshot_bytes ? used : job->snapshot_bytes) / UNLIMITED_SHARE;
}

/* Values that the WAL has deleted are freed here. */
static uint64_t measure(struct partition *partition)
{
    while (partition_has_pending(partition) && partition_free_some(partition, UINT32_MAX)) continue;
    return partition->slab.held_bytes;
}

static bool fits(struct converter *c, const struct log_replay *replay)
{
    uint64_t bytes = 0;
    for (unsigned p = c->first; p < c->end; p++) {
        const uint64_t own_bytes = measure(replay->partitions[p]);
        if (replay->partitions == c->partitions) bytes += own_bytes;
        if (replay->home.is_private)
            bytes += measure(home_store_open(replay->home.store, p, &c->job->store.env));
    }
    if (c->merge) bytes += merge_memory_bytes(c->merge);
    if (bytes > c->peak_bytes) c->peak_bytes = bytes;
    c->is_too_large = c->output.subset.count < SCRATCH_SUBSETS_MAX && bytes > find_room(c->job);
    return !c->is_too_large;
}

/* ---- replaying ---- */

/* Valid until the next call. NULL: an error. */
static const uint8_t *read_bytes_at(struct converter *c, uint64_t at, uint64_t len)
{
    struct archive_job *job = c->job;
    if (at < c->piece_at || at + len > c->piece_at + buffer_len(&c->piece)) {
        const uint64_t left = atomic_load(&job->fetched_bytes) - at;
        const uint64_t usual = left < PIECE_BYTES ? left : PIECE_BYTES;
        const size_t wanted = len > usual ? len : usual;
        buffer_clear(&c->piece);
        if (len > left || !buffer_room(&c->piece, wanted) ||
            !job->blocks->read(job->blocks, at, c->piece.at, wanted)) {
            archive_job_fail(job,
                             c->piece.failed ? "out of memory" : "cannot read the download from the disk");
            return NULL;
        }
        c->piece.at += wanted;
        c->piece_at = at;
    }
    return (const uint8_t *)c->piece.begin + (at - c->piece_at);
}

static bool play_range(struct converter *c, struct log_replay *replay, struct block_range range)
{
    struct log_block block;
    for (uint64_t at = range.begin, checked = at; at < range.end; at += sizeof block + block.bytes) {
        const uint8_t *bytes = read_bytes_at(c, at, sizeof block);
        if (!bytes) return false;
        memcpy(&block, bytes, sizeof block);
        if (block.kind != LOG_BLOCK_UNITS && !log_replay_reads(replay, block.partition)) continue;
        if (atomic_load(&c->job->is_cancelled)) return archive_job_fail(c->job, "cancelled");
        if (at >= checked + PIECE_BYTES) {
            if (!fits(c, replay)) return false;
            checked = at;
        }
        replay->number = block.number; /* the download has checked their order */
        replay->run = block.run;
        bytes = read_bytes_at(c, at, sizeof block + block.bytes);
        if (!bytes || log_replay(replay, bytes, sizeof block + block.bytes, c->job->error) < 0) return false;
    }
    return fits(c, replay);
}

static bool play_state(struct converter *c, struct log_replay *replay, const struct fetched_state *state)
{
    struct block_range snapshot = {.begin = UINT64_MAX};
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        if (!log_replay_reads(replay, p)) continue;
        if (state->snapshot[p].begin < snapshot.begin) snapshot.begin = state->snapshot[p].begin;
        if (state->snapshot[p].end > snapshot.end) snapshot.end = state->snapshot[p].end;
    }
    replay->io = c->job->io;
    replay->scratch_directory = c->job->directory;
    replay->subset = c->output.subset;
    replay->libraries = c->first == LOG_LIBRARY_PARTITION && !replay->subset.index ? &c->libraries : NULL;
    return play_range(c, replay, snapshot) && play_range(c, replay, state->wal);
}

static bool join_shares(struct converter *c)
{
    struct archive_job *job = c->job;
    const struct merge_options options = persist_merge_options(job->node);
    struct bitmap256 wanted = {0};
    for (unsigned p = c->first; p < c->end; p++) bitmap_add(&wanted, p);
    c->merge = merge_create(&options, job->store.env.now_ms);
    for (unsigned i = 0; i < job->sum.states; i++) {
        if (!c->merge || !merge_begin(c->merge, wanted)) return lacks_memory(c);
        if (!play_state(c, merge_replay(c->merge), &job->states[i])) return false;
        for (unsigned p = c->first; p < c->end; p++)
            if (!merge_join(c->merge, p)) return archive_job_fail(job, merge_error(c->merge));
    }
    return true;
}

static bool fill_partitions(struct converter *c)
{
    struct archive_job *job = c->job;
    if (c->merge && !job->sum.home.has_records) return true;
    for (unsigned p = c->first; p < c->end; p++) {
        if (!scratch_store_add(&job->store, &c->own[p], p)) return lacks_memory(c);
        c->partitions[p] = &c->own[p];
    }
    struct log_replay *replay = calloc(1, sizeof *replay);
    if (!replay) return lacks_memory(c);
    replay->partitions = c->partitions;
    replay->memory = job->node->memory;
    replay->first = c->first;
    replay->end = c->end;
    replay->home.end = (struct home_end){true, job->sum.home.sequence};
    if (c->merge) replay->skipped = bitmap_all();
    const bool works =
        play_state(c, replay, &job->states[job->sum.home_state]) && log_replay_finish(replay, job->error);
    log_replay_free(replay);
    free(replay);
    return works;
}

/* ---- passes ---- */

/* A home key hides an ordinary key of its name. */
static void write_partition(struct converter *c, unsigned p)
{
    c->output.shadow = NULL;
    if (c->partitions[p]) rdb_output_add_partition(&c->output, c->partitions[p]);
    c->output.shadow = c->partitions[p];
    if (c->merge) rdb_output_add_partition(&c->output, merge_result(c->merge, p));
}

/* False: an error, or it is too large and has written nothing. */
static bool run_pass(struct converter *c, uint16_t index, uint16_t count)
{
    c->output.subset = (struct key_subset){index, count, slicer_begin(&c->slicer, find_room(c->job))};
    c->peak_bytes = 0;
    c->is_too_large = false;
    const bool works = (c->job->sum.states == 1 || join_shares(c)) && fill_partitions(c);
    if (works) rdb_output_add_functions(&c->output, &c->libraries);
    for (unsigned p = c->first; p < c->end; p++) {
        if (works) write_partition(c, p);
        if (c->partitions[p]) partition_destroy(c->partitions[p]);
        c->partitions[p] = NULL;
    }
    slicer_end(&c->slicer);
    merge_destroy(c->merge);
    c->merge = NULL;
    script_sources_free(&c->libraries);
    c->libraries = (struct script_sources){0};
    return works && !rdb_output_error(&c->output);
}

static bool convert_subset(struct converter *c, uint16_t index, uint16_t count)
{
    if (run_pass(c, index, count)) return true;
    if (!c->is_too_large || c->end - c->first > 1) return false;
    return convert_subset(c, index, 2 * count) && convert_subset(c, index + count, 2 * count);
}

static bool convert_all(struct converter *c)
{
    for (unsigned width = PARTITION_COUNT; c->first < PARTITION_COUNT;) {
        c->end = c->first + width < PARTITION_COUNT ? c->first + width : PARTITION_COUNT;
        if (convert_subset(c, 0, 1)) {
            c->first = c->end;
            atomic_store(&c->job->converted, c->end);
            if (c->peak_bytes < find_room(c->job) / 3) width *= 2;
            continue;
        }
        if (!c->is_too_large) return false;
        width = (c->end - c->first) / 2;
        CHECK(width);
    }
    return true;
}

bool archive_job_convert(struct archive_job *job)
{
    struct converter *c = aligned_alloc(alignof(struct converter), sizeof *c);
    if (!c) return archive_job_fail(job, "out of memory");
    memset(c, 0, sizeof *c);
    c->job = job;
    c->slicer =
        (struct slicer){.output = &c->output, .memory = job->node->memory, .directory = job->directory};
    c->output = (struct rdb_output){.io = job->io,
                                    .directory = job->directory,
                                    .spare_bytes = ARCHIVE_JOB_SPARE_BYTES,
                                    .scratch = job->rdb,
                                    .slicer = &c->slicer};
    job->store.env.now_ms = node_time_us(job->node, job->io) / 1000;
    /* Only this version keeps everything. The node's own numbers of keys would be wrong hints. */
    rdb_file_write_begin(&c->output.encoder, RDB_FILE_VERSION_STREAMS, true);
    const bool works = convert_all(c);
    const int error = rdb_output_finish(&c->output);
    if (error)
        snprintf(job->error, sizeof job->error, "cannot write to the data directory (`dir`): %s",
                 strerror(-error));
    CHECK(works || job->error[0]);
    job->rdb_bytes = c->output.bytes;
    rdb_output_free(&c->output);
    buffer_free(&c->piece);
    free(c);
    return works && !error;
}
