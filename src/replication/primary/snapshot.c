/* See snapshot.h. */
#include "replication/primary/snapshot.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "store/home.h"
#include "store/replay/apply.h"
#include "store/rdb/rdb_entry.h"

#define LOOK_US     1000         /* for chunks */
#define SLICE_BYTES (256u << 10) /* that are written at once, or somewhat more */
#define CHECK_BYTES (16u << 20)  /* from one look at the disk to the next */

void snapshot_fail(struct snapshot *snapshot, int error)
{
    atomic_compare_exchange_strong(&snapshot->error, &(int){0}, error);
}

static bool has_failed(const struct snapshot *snapshot)
{
    return atomic_load_explicit(&snapshot->error, memory_order_relaxed) != 0;
}

/* ---- images ---- */

static void send_first(struct snapshot_image *image)
{
    struct log_chunk *chunk = image->chunks.first;
    image->chunks.first = chunk->next;
    if (!chunk->next) image->chunks.last = NULL;
    chunk->block.partition = image->image.partition->index;
    inbox_push(&image->snapshot->inbox, &chunk->letter);
}

/* The last chunk goes on growing, unless it is a large one. */
static void take(void *context, const struct record *record)
{
    struct snapshot_image *image = context;
    struct snapshot *snapshot = image->snapshot;
    int64_t size = (int64_t)record_size_max(record), longest = atomic_load(&snapshot->longest);
    if (size > longest) atomic_store(&snapshot->longest, size);
    if (atomic_load(&snapshot->chunks.bytes) > SNAPSHOT_LATE_BYTES + longest)
        snapshot_fail(snapshot, -ENOBUFS);
    if (has_failed(snapshot)) return;
    if (!log_chunks_write(&snapshot->chunks, &image->chunks, record)) snapshot_fail(snapshot, -ENOMEM);
    for (const struct log_chunk *first;
         (first = image->chunks.first) && (first->next || first->capacity > LOG_CHUNK_BYTES);)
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
    image_begin(&image->image, partition, take, image);
    return image;
}

void snapshot_image_end(struct snapshot_image *image)
{
    if (image->chunks.first && image->chunks.first->len) send_first(image);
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
    chunk->block.partition = (uint16_t)partition;
    inbox_push(&snapshot->inbox, &chunk->letter);
}

/* ---- the thread: files ---- */

struct maker {
    struct snapshot *snapshot;
    struct io_file *scratch, *file;
    uint64_t scratch_bytes, unchecked_bytes;
    struct span {
        uint64_t at, len;
        uint16_t partition;
    } * spans; /* of the scratch file, in its order */
    size_t span_count, span_room;
    struct config config;
    struct prng prng;
    struct store_env env;
    struct applier applier;
    struct partition *home; /* once its keys are written */
};

/* The operation that has been submitted. False: it has failed, and so has the snapshot. */
static bool await(struct maker *m)
{
    struct io_completion done;
    while (io_wait(m->snapshot->io, INT64_MAX, &done, 1) == 0) {
    }
    if (done.result < 0) snapshot_fail(m->snapshot, (int)done.result);
    return done.result >= 0;
}

static struct io_file *open_nameless(struct maker *m, int flags)
{
    struct snapshot *snapshot = m->snapshot;
    struct io_file *file = io_file_open(snapshot->io, snapshot->path, flags | IO_FILE_WRITE, m);
    bool is_open = await(m);
    io_file_remove(snapshot->io, snapshot->path);
    return is_open ? file : NULL;
}

static void close_file(struct maker *m, struct io_file *file)
{
    if (!file) return;
    io_file_close(file, m);
    await(m);
}

static void append(struct maker *m, struct io_file *file, uint64_t *end, struct slice bytes)
{
    struct snapshot *snapshot = m->snapshot;
    m->unchecked_bytes += bytes.len;
    if (m->unchecked_bytes >= CHECK_BYTES) {
        int64_t left = io_disk_free(snapshot->io, snapshot->folder);
        if (left >= 0 && (uint64_t)left < snapshot->spare_bytes + bytes.len) snapshot_fail(snapshot, -ENOSPC);
        m->unchecked_bytes = 0;
    }
    if (has_failed(snapshot)) return;
    io_file_write(file, &(struct io_slice){bytes.ptr, bytes.len}, 1, *end, m);
    await(m);
    *end += bytes.len;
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
    append(m, m->scratch, &m->scratch_bytes, (struct slice){(const char *)chunk->records, chunk->len});
}

static void gather(struct maker *m)
{
    struct snapshot *snapshot = m->snapshot;
    for (bool is_last = false; !is_last && !has_failed(snapshot);) {
        is_last = atomic_load(&snapshot->is_cut);
        struct letter *letter = inbox_take(&snapshot->inbox);
        if (!letter && !is_last)
            io_wait(snapshot->io, io_monotonic_us(snapshot->io) + LOOK_US, &(struct io_completion){0}, 1);
        for (struct letter *next; letter; letter = next) {
            next = letter->next;
            keep(m, (struct log_chunk *)letter);
            log_chunk_free(&snapshot->chunks, (struct log_chunk *)letter);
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
        enum apply_result result = is_good ? record_apply(&m->applier, partition, &record) : APPLY_CORRUPT;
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
        if (bytes)
            io_file_read(m->scratch, bytes, span->len, span->at, m);
        else
            snapshot_fail(m->snapshot, -ENOMEM);
        if (bytes && await(m)) apply(m, partition, bytes, span->len);
        free(bytes);
    }
}

static void write_out(struct maker *m)
{
    struct snapshot *snapshot = m->snapshot;
    if (snapshot->writer.out.failed) snapshot_fail(snapshot, -ENOMEM);
    append(m, m->file, &snapshot->bytes, rdb_file_hand_out(&snapshot->writer));
    rdb_writer_clear(&snapshot->writer.out);
}

/* A key that is moving may be in both places, and Redis refuses a file that has it twice. */
static bool is_home_key_too(const struct maker *m, const struct entry *entry)
{
    const struct slice name = item_key(entry->item);
    struct entry twin;
    return m->home &&
           entry_find(&twin, m->home,
                      &(struct key){.name = name, .hash = key_hash(&m->env, name), .db = entry->key.db});
}

static void write_key(void *context, struct entry *entry)
{
    struct maker *m = context;
    if (is_home_key_too(m, entry)) return;
    struct rdb_file_writer *writer = &m->snapshot->writer;
    struct snapshot_size *size = &m->snapshot->sizes[entry->key.db];
    if (size->keys) rdb_file_write_sizes(writer, entry->key.db, size->keys, size->expires);
    size->keys = 0;
    rdb_object_save(writer, entry);
    if (rdb_writer_len(&writer->out) >= SLICE_BYTES) write_out(m);
}

/* True: the caller destroys `partition`. */
static bool write_part(struct maker *m, struct partition *partition, uint16_t part)
{
    struct snapshot *snapshot = m->snapshot;
    const uint16_t id = part == HOME_INDEX ? HOME_PARTITION : part;
    if (!partition_init(partition, id, snapshot->databases, snapshot->memory, snapshot->limit_bytes)) {
        snapshot_fail(snapshot, -ENOMEM);
        return false;
    }
    partition_hold(partition, &m->env);
    load(m, partition, part);
    for (unsigned db = 0; db < snapshot->databases; db++)
        for (uint64_t cursor = 0; !has_failed(snapshot);)
            if (!(cursor = partition_scan(partition, (uint8_t)db, cursor, write_key, m))) break;
    return true;
}

static void write_parts(struct maker *m)
{
    struct partition home, partition;
    if (!write_part(m, &home, HOME_INDEX)) return;
    for (unsigned db = 0; db < home.databases; db++)
        if (partition_keys(&home, (uint8_t)db)) m->home = &home;
    for (uint16_t p = 0; p < PARTITION_COUNT && !has_failed(m->snapshot); p++)
        if (write_part(m, &partition, p)) partition_destroy(&partition);
    m->home = NULL;
    partition_destroy(&home);
}

/* No deadline passes: what follows the cut may speak of a key that is dead by now. */
static void write_all(struct maker *m)
{
    struct snapshot *snapshot = m->snapshot;
    config_init(&m->config);
    m->config.stream_idmp_duration_s = snapshot->stream_idmp_duration_s;
    m->config.stream_idmp_maxsize = snapshot->stream_idmp_maxsize;
    prng_seed(&m->prng, snapshot->hash_seed);
    m->env = (struct store_env){.config = &m->config,
                                .prng = &m->prng,
                                .hash_seed = snapshot->hash_seed,
                                .now_ms = snapshot->now_ms,
                                .next_expiry_ms = INT64_MAX,
                                .expiry_paused = true};
    write_parts(m);
    rdb_file_write_end(&snapshot->writer);
    write_out(m);
    config_free(&m->config);
}

void snapshot_run(void *argument)
{
    struct snapshot *snapshot = argument;
    struct maker m = {.snapshot = snapshot};
    m.file = open_nameless(&m, 0);
    if (m.file) m.scratch = open_nameless(&m, IO_FILE_READ | IO_FILE_CREATE | IO_FILE_EXCLUSIVE);
    gather(&m);
    if (!has_failed(snapshot)) write_all(&m);
    close_file(&m, m.file);
    close_file(&m, m.scratch);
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
    rdb_file_writer_free(&snapshot->writer);
}
