/* See snapshot.h. */
#include "replication/primary/snapshot.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "io/blocking.h"
#include "persist/shard/slicer.h"
#include "store/replay/apply.h"

#define LOOK_US 1000 /* for chunks */

void snapshot_fail(struct snapshot *snapshot, int error)
{
    rdb_output_check(&snapshot->output, error);
}

static bool has_failed(const struct snapshot *snapshot)
{
    return snapshot_error(snapshot) != 0;
}

/* ---- images ---- */

static void enqueue(struct snapshot *snapshot, struct log_chunk *chunk)
{
    atomic_fetch_add_explicit(&snapshot->queued_bytes, (int64_t)chunk->capacity, memory_order_relaxed);
    inbox_push(&snapshot->inbox, &chunk->letter);
}

static void send_first(struct snapshot_image *image)
{
    struct log_chunk *chunk = image->chunks.first;
    image->chunks.first = chunk->next;
    if (!chunk->next) image->chunks.last = NULL;
    chunk->block.partition = image->image.partition->index;
    enqueue(image->snapshot, chunk);
}

static bool append(struct snapshot_image *image, const struct record *record, size_t size)
{
    struct log_chunk *chunk = image->chunks.last;
    if (!chunk || chunk->capacity - chunk->len < size) {
        chunk = log_chunk_create_exact(&image->snapshot->chunks,
                                       size > image->chunk_bytes ? size : image->chunk_bytes);
        if (!chunk) return false;
        log_chunks_add(&image->chunks, chunk);
    }
    chunk->len += record_encode(record, chunk->records + chunk->len);
    return true;
}

/* The last chunk goes on growing, unless it is a large one. */
static void take(void *context, const struct record *record)
{
    struct snapshot_image *image = context;
    struct snapshot *snapshot = image->snapshot;
    int64_t size = (int64_t)record_size_max(record), longest = atomic_load(&snapshot->longest);
    if (size > longest) atomic_store(&snapshot->longest, size);
    if (atomic_load(&snapshot->queued_bytes) > (int64_t)snapshot->late_bytes + longest)
        snapshot_fail(snapshot, -ENOBUFS);
    if (has_failed(snapshot)) return;
    if (!append(image, record, (size_t)size)) snapshot_fail(snapshot, -ENOMEM);
    for (const struct log_chunk *first;
         (first = image->chunks.first) && (first->next || first->capacity > image->chunk_bytes);)
        send_first(image);
}

struct snapshot_image *snapshot_image_begin(struct snapshot *snapshot, struct partition *partition)
{
    struct snapshot_image *image = calloc(1, sizeof *image);
    if (!image) {
        snapshot_fail(snapshot, -ENOMEM);
        return NULL;
    }
    image->snapshot = snapshot;
    image->chunk_bytes = LOG_CHUNK_BYTES;
    image_begin(&image->image, partition, take, image);
    return image;
}

void snapshot_image_flush(struct snapshot_image *image)
{
    if (image->chunks.first && image->chunks.first->len) send_first(image);
    /* From now on it keeps a chunk open for changes, as all the other partitions do. */
    const uint64_t room = scratch_store_room(image->snapshot->maxmemory_bytes) / KEYSPACE_PARTITIONS_MAX;
    if (room < image->chunk_bytes) image->chunk_bytes = room;
}

void snapshot_image_end(struct snapshot_image *image)
{
    const struct partition *partition = image->image.partition;
    image->snapshot->part_bytes[partition->index] = scratch_store_estimate(partition);
    snapshot_image_flush(image);
    log_chunks_free(&image->snapshot->chunks, &image->chunks);
    image_end(&image->image);
    free(image);
}

void snapshot_add(struct snapshot *snapshot, unsigned partition, struct slice records)
{
    struct log_chunk *chunk = log_chunk_create(&snapshot->chunks, records.len);
    if (!chunk) {
        snapshot_fail(snapshot, -ENOMEM);
        return;
    }
    memcpy(chunk->records, records.ptr, records.len);
    chunk->len = records.len;
    snapshot->part_bytes[partition] = records.len ? snapshot->part_bytes[partition] + records.len : 0;
    chunk->block.partition = (uint16_t)partition;
    enqueue(snapshot, chunk);
}

/* ---- the thread: files ---- */

struct maker {
    struct snapshot *snapshot;
    struct io *io;
    struct io_scratch *scratch;
    uint64_t scratch_bytes;
    struct span {
        uint64_t at, len;
        uint16_t partition;
    } * spans; /* of the scratch file, in its order */
    size_t span_count, span_room;
    struct applier applier;
    struct slicer slicer;
};

/* NULL: it has failed, and so has the snapshot. */
static struct io_file *open_nameless(struct maker *m)
{
    struct io_file *file;
    snapshot_fail(m->snapshot, blocking_open(m->io, m->snapshot->path, IO_FILE_WRITE, &file));
    io_file_remove(m->io, m->snapshot->path);
    return file;
}

/* ---- until the cut ---- */

static void forget(struct maker *m, uint16_t partition)
{
    size_t kept = 0;
    for (size_t i = 0; i < m->span_count; i++)
        if (m->spans[i].partition != partition) m->spans[kept++] = m->spans[i];
    m->span_count = kept;
}

static void keep(struct maker *m, const struct log_chunk *chunk)
{
    if (!chunk->len) {
        forget(m, chunk->block.partition);
        return;
    }
    if (m->span_count == m->span_room) {
        struct span *more = realloc(m->spans, (2 * m->span_room + PARTITION_COUNT) * sizeof *more);
        if (!more) {
            snapshot_fail(m->snapshot, -ENOMEM);
            return;
        }
        m->spans = more;
        m->span_room = 2 * m->span_room + PARTITION_COUNT;
    }
    m->spans[m->span_count++] = (struct span){m->scratch_bytes, chunk->len, chunk->block.partition};
    rdb_output_append_to(&m->snapshot->output, m->scratch, &m->scratch_bytes,
                         (struct slice){(const char *)chunk->records, chunk->len});
}

static void gather(struct maker *m)
{
    struct snapshot *snapshot = m->snapshot;
    for (bool is_last = false; !is_last && !has_failed(snapshot);) {
        is_last = atomic_load(&snapshot->is_cut);
        bool takes = true;
        if (MUTANT(backup_waits_in_memory)) takes = is_last;
        struct letter *letter = takes ? inbox_take(&snapshot->inbox) : NULL;
        if (!letter && !is_last)
            io_wait(m->io, io_monotonic_us(m->io) + LOOK_US, &(struct io_completion){0}, 1);
        for (struct letter *next; letter; letter = next) {
            next = letter->next;
            struct log_chunk *chunk = (struct log_chunk *)letter;
            keep(m, chunk);
            atomic_fetch_sub_explicit(&snapshot->queued_bytes, (int64_t)chunk->capacity,
                                      memory_order_relaxed);
            log_chunk_free(&snapshot->chunks, chunk);
        }
    }
}

/* ---- after it ---- */

static void apply(struct maker *m, struct partition *partition, const uint8_t *bytes, size_t len)
{
    struct record record;
    for (size_t at = 0; at < len && !has_failed(m->snapshot);) {
        int64_t used = record_decode(bytes + at, len - at, &record);
        bool is_good = used > 0 && record.partition == partition->id;
        enum apply_result result =
            is_good ? key_subset_apply(m->snapshot->output.subset, &m->applier, partition, &record)
                    : APPLY_CORRUPT;
        if (result != APPLY_DONE) snapshot_fail(m->snapshot, result == APPLY_NO_MEMORY ? -ENOMEM : -EIO);
        at += (size_t)used;
    }
    while (partition_free_some(partition, UINT32_MAX)) {
    }
}

static void load(struct maker *m, struct partition *partition, uint16_t part)
{
    applier_start(&m->applier, partition->id, 0);
    for (size_t i = 0; i < m->span_count && !has_failed(m->snapshot); i++) {
        const struct span *span = &m->spans[i];
        if (span->partition != part) continue;
        uint8_t *bytes = malloc(span->len);
        if (bytes && m->scratch->read(m->scratch, span->at, bytes, span->len))
            apply(m, partition, bytes, span->len);
        else
            snapshot_fail(m->snapshot, bytes ? -EIO : -ENOMEM);
        free(bytes);
    }
}

static bool has_records(const struct maker *m, uint16_t part)
{
    for (size_t i = 0; i < m->span_count; i++)
        if (m->spans[i].partition == part) return true;
    return false;
}

/* True: the caller destroys `partition`. */
static bool write_part(struct maker *m, struct partition *partition, uint16_t part)
{
    struct snapshot *snapshot = m->snapshot;
    if (has_failed(snapshot) || !has_records(m, part)) return false;
    if (!scratch_store_add(&snapshot->store, partition, part % PARTITION_COUNT)) {
        snapshot_fail(snapshot, -ENOMEM);
        return false;
    }
    load(m, partition, part);
    rdb_output_add_partition(&snapshot->output, partition);
    return true;
}

static void write_subset(struct maker *m, uint16_t p)
{
    struct rdb_output *output = &m->snapshot->output;
    struct partition sibling, partition;
    output->subset.diverter = slicer_begin(&m->slicer, scratch_store_room(m->snapshot->maxmemory_bytes));
    const bool has_sibling = write_part(m, &sibling, PARTITION_COUNT + p);
    /* A key that is moving may be in both places, and Redis refuses a file that has it twice. */
    output->shadow = has_sibling ? &sibling : NULL;
    if (write_part(m, &partition, p)) partition_destroy(&partition);
    output->shadow = NULL;
    if (has_sibling) partition_destroy(&sibling);
    slicer_end(&m->slicer);
}

static void write_parts(struct maker *m)
{
    struct snapshot *snapshot = m->snapshot;
    struct key_subset *subset = &snapshot->output.subset;
    /* No key expires: what follows the cut may refer to one whose time has passed by now. */
    snapshot->store.env.expiry_paused = true;
    m->slicer = (struct slicer){
        .output = &snapshot->output, .memory = snapshot->store.node->memory, .directory = snapshot->folder};
    snapshot->output.slicer = &m->slicer;
    for (uint16_t p = 0; p < PARTITION_COUNT; p++) {
        const uint64_t bytes = snapshot->part_bytes[p] + snapshot->part_bytes[PARTITION_COUNT + p];
        *subset = (struct key_subset){.count = scratch_store_count_subsets(snapshot->maxmemory_bytes, bytes)};
        for (; subset->index < subset->count; subset->index++) write_subset(m, p);
    }
    snapshot->output.slicer = NULL;
}

void snapshot_run(void *argument)
{
    struct snapshot *snapshot = argument;
    struct maker m = {.snapshot = snapshot, .io = snapshot->output.io};
    if (snapshot->job) {
        io_file_remove(m.io, snapshot->path);
        snapshot->output.sync_bytes = BACKUP_SYNC_BYTES;
        rdb_output_create(&snapshot->output, snapshot->job->path, snapshot->job->temporary);
    } else {
        rdb_output_adopt(&snapshot->output, open_nameless(&m));
    }
    if (!has_failed(snapshot)) m.scratch = io_scratch_open(m.io, snapshot->folder);
    if (!m.scratch) snapshot_fail(snapshot, -ENOMEM);
    gather(&m);
    if (!has_failed(snapshot)) write_parts(&m);
    rdb_output_finish(&snapshot->output);
    if (m.scratch) m.scratch->close(m.scratch);
    free(m.spans);
    atomic_store(&snapshot->is_over, true);
}

void snapshot_free(struct snapshot *snapshot)
{
    for (struct letter *letter = inbox_take(&snapshot->inbox), *next; letter; letter = next) {
        next = letter->next;
        log_chunk_free(&snapshot->chunks, (struct log_chunk *)letter);
    }
    log_epochs_free(&snapshot->chunks);
    rdb_output_free(&snapshot->output);
    scratch_store_free(&snapshot->store);
}
