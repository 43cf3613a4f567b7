/* The log's files: blocks appended one after the other. See internal.h. */
#include "persist/wal/internal.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "record/spilled.h"

static void end(struct log *log, struct log_file *file, int64_t result)
{
    log_then *then = file->then;
    file->step = NULL;
    file->then = NULL;
    then(log, result < 0 ? result : 0);
}

static void tell_wait(struct log *log, const struct log_file *file, int64_t since_us)
{
    if (file == &log->segment)
        atomic_store_explicit(&log->report.waits_since_us, since_us, memory_order_relaxed);
}

static void ask(struct log *log, struct log_file *file, log_then *then,
                void (*step)(struct log *log, struct log_file *file, int64_t result))
{
    CHECK(!file->step);
    file->step = step;
    tell_wait(log, file, log->now_us);
    if (then) file->then = then;
}

void log_file_done(struct log *log, struct log_file *file, int64_t result)
{
    void (*step)(struct log *, struct log_file *, int64_t) = file->step;
    CHECK(step);
    file->step = NULL;
    tell_wait(log, file, 0);
    step(log, file, result);
}

/* ---- writing ---- */

/* Of one operation, about: the kernel may let nobody else run on this core before it is over. */
#define WRITE_BYTES (256u << 10)

static void write_some(struct log *log, struct log_file *file);

static void drop_written(struct log *log, struct log_file *file, int64_t result)
{
    for (; file->writing; file->writing--) {
        struct log_chunk *chunk = file->chunks.first;
        file->bytes += sizeof chunk->block + chunk->len;
        file->chunks.first = chunk->next;
        log_chunk_free(&log->epochs, chunk);
    }
    if (result < 0) log_chunks_free(&log->epochs, &file->chunks);
    if (!file->chunks.first) file->chunks.last = NULL;
}

static void wrote(struct log *log, struct log_file *file, int64_t result)
{
    drop_written(log, file, result);
    if (file->chunks.first)
        write_some(log, file);
    else
        end(log, file, result);
}

/* False: it has to be tried again, or the write has failed. */
static bool load_first(struct log *log, struct log_file *file)
{
    const enum spill_result result = spilled_load(&log->epochs, &file->chunks);
    if (file->awaits_spill != (result == SPILL_WAITS))
        tell_wait(log, file, file->awaits_spill ? 0 : log->now_us);
    file->awaits_spill = result == SPILL_WAITS;
    if (result != SPILL_UNREADABLE) return result == SPILL_READY;
    log_say(log, CONFIG_LOG_WARNING, "Cannot read the changes of a large command from their temporary file");
    log_chunks_free(&log->epochs, &file->chunks);
    end(log, file, -EIO);
    return false;
}

/* Makes blocks of the first chunks, as many as `writing` then says. True: they are all. */
static bool seal_some(struct log *log, struct log_file *file, struct io_slice slices[IO_FILE_SLICES_MAX])
{
    int64_t time_ms = io_realtime_us(log->io) / 1000;
    int count = 0;
    uint64_t bytes = 0;
    struct log_chunk *chunk = file->chunks.first;
    for (; chunk && !chunk->spilled && count < IO_FILE_SLICES_MAX && bytes < WRITE_BYTES;
         chunk = chunk->next) {
        chunk->block.run = file->name.run;
        chunk->block.number = file->next_number++;
        chunk->block.durable = log->synced_number;
        chunk->block.time_ms = time_ms;
        log_block_seal(&chunk->block, chunk->len);
        slices[count] = (struct io_slice){&chunk->block, sizeof chunk->block + chunk->len};
        bytes += slices[count++].len;
    }
    file->writing = (unsigned)count;
    return !chunk;
}

static void write_some(struct log *log, struct log_file *file)
{
    if (file->chunks.first->spilled && !load_first(log, file)) return;
    struct io_slice slices[IO_FILE_SLICES_MAX];
    const bool stores = seal_some(log, file, slices) && file->stores;
    ask(log, file, NULL, wrote);
    (stores ? io_file_store : io_file_write)(file->file, slices, (int)file->writing, file->bytes, file);
}

int64_t log_file_write_now(struct log *log, struct log_file *file)
{
    int64_t result = 0;
    DCHECK(!file->writing && !file->awaits_spill);
    if (!file->step) tell_wait(log, file, log->now_us);
    while (file->chunks.first && !file->chunks.first->spilled) {
        struct io_slice slices[IO_FILE_SLICES_MAX];
        seal_some(log, file, slices);
        result = io_file_write_now(file->file, slices, (int)file->writing, file->bytes);
        drop_written(log, file, result);
    }
    if (!file->step) tell_wait(log, file, 0);
    return result;
}

void log_file_poll(struct log *log, struct log_file *file)
{
    if (file->awaits_spill) write_some(log, file);
}

static void write_chunks(struct log *log, struct log_file *file, log_then *then, bool stores)
{
    CHECK(!file->then && file->chunks.first);
    file->then = then;
    file->stores = stores;
    write_some(log, file);
}

void log_file_write(struct log *log, struct log_file *file, log_then *then)
{
    write_chunks(log, file, then, false);
}

void log_file_store(struct log *log, struct log_file *file, log_then *then)
{
    write_chunks(log, file, then, true);
}

/* ---- the life of a file ---- */

static void opened(struct log *log, struct log_file *file, int64_t result)
{
    if (result >= 0) {
        write_some(log, file);
        return;
    }
    file->file = NULL;
    log_chunks_free(&log->epochs, &file->chunks);
    end(log, file, result);
}

void log_file_begin(struct log *log, struct log_file *file, log_then *then)
{
    char path[LOG_PATH_MAX];
    struct log_chunk *first = log_chunk_create(&log->epochs, 0);
    CHECK(!file->file && !file->chunks.first);
    if (!first) {
        then(log, -ENOMEM);
        return;
    }
    first->block.kind = LOG_BLOCK_BEGIN;
    first->block.epoch = log->written; /* all up to there is in files before this one */
    log_chunks_add(&file->chunks, first);
    file->bytes = 0;
    file->stores = false;
    file->made_as = file->name;
    file->made_as.is_new = true;
    bool is_spare = !file->name.is_image && log_spare_take(log, &file->made_as);
    if (!file->name.is_image) log->spares.written_bytes = is_spare ? log_segment_bytes(log) : 0;
    log_name_write(&file->made_as, log->folder, path);
    ask(log, file, then, opened);
    file->file =
        io_file_open(log->io, path, IO_FILE_WRITE | IO_FILE_CREATE | (is_spare ? 0 : IO_FILE_TRUNCATE), file);
}

static void reopened(struct log *log, struct log_file *file, int64_t result)
{
    if (result < 0) file->file = NULL;
    end(log, file, result);
}

void log_file_open(struct log *log, struct log_file *file, int flags, log_then *then)
{
    char path[LOG_PATH_MAX];
    log_name_write(&file->name, log->folder, path);
    ask(log, file, then, reopened);
    file->file = io_file_open(log->io, path, flags, file);
}

void log_file_write_again(struct log *log, struct log_file *file, struct slice bytes, uint64_t at,
                          log_then *then)
{
    struct io_slice slice = {bytes.ptr, bytes.len};
    ask(log, file, then, end);
    io_file_write(file->file, &slice, 1, at, file);
}

void log_file_sync(struct log *log, struct log_file *file, log_then *then)
{
    ask(log, file, then, end);
    io_file_sync(file->file, file);
}

void log_file_write_zeros(struct log *log, struct log_file *file, uint64_t at, uint64_t len, log_then *then)
{
    static const uint8_t zeros[LOG_ZEROS_MAX / IO_FILE_SLICES_MAX];
    struct io_slice slices[IO_FILE_SLICES_MAX];
    int count = 0;
    for (uint64_t left = len; left; left -= slices[count++].len)
        slices[count] = (struct io_slice){zeros, left < sizeof zeros ? left : sizeof zeros};
    ask(log, file, then, end);
    io_file_write(file->file, slices, count, at, file);
}

static void closed(struct log *log, struct log_file *file, int64_t result)
{
    file->file = NULL;
    end(log, file, result);
}

void log_file_close(struct log *log, struct log_file *file, log_then *then)
{
    ask(log, file, then, closed);
    io_file_close(file->file, file);
}

void log_file_rename(struct log *log, struct log_file *file, log_then *then)
{
    char from[LOG_PATH_MAX], to[LOG_PATH_MAX];
    log_name_write(&file->made_as, log->folder, from);
    log_name_write(&file->name, log->folder, to);
    ask(log, file, then, end);
    io_file_rename(log->io, from, to, file);
}

/* ---- what is of no use any more ---- */

/* The newest image's run from there on, what a reader needs of that run, and what is being written now. */
static bool is_of_use(const struct log *log, const struct log_name *name)
{
    const struct log_file *own = name->is_image ? &log->image : &log->segment;
    if (log_name_same(name, name->is_new ? &own->made_as : &own->name)) return true;
    if (name->is_new) return log_spare_is(log, name);
    if (!log->base.run) return true; /* nobody has looked yet what is there */
    if (name->run != log->base.run) return name->run == log->segment.name.run;
    return name->number >= log->base.number ||
           (!name->is_image && name->number >= atomic_load(&log->kept_from));
}

static void removed(struct log *log, struct log_file *file, int64_t result)
{
    (void)result; /* it is tried again with the next image */
    end(log, file, 0);
}

static void went(struct log *log, int64_t result)
{
    (void)log;
    (void)result;
}

void log_clean(struct log *log)
{
    struct log_trash *trash = &log->trash;
    io_dir_free(trash->entries, trash->count);
    *trash = (struct log_trash){.file = trash->file};
    log_spare_forget(log);
    io_dir_list(log->io, log->folder, &trash->entries, &trash->count);
}

void log_clean_some(struct log *log)
{
    struct log_trash *trash = &log->trash;
    struct log_name name;
    uint64_t kept_from = atomic_load(&log->kept_from);
    if (kept_from > log->cleaned_from && log->cleaned_from < log->base.number) log_clean(log);
    log->cleaned_from = kept_from;
    while (!trash->file.then && trash->next < trash->count) {
        char path[LOG_PATH_MAX];
        const struct io_dir_entry *entry = &trash->entries[trash->next++];
        if (!log_name_read(entry->name, &name) || is_of_use(log, &name) ||
            log_spare_keep(log, &name, entry->bytes))
            continue;
        log_name_write(&name, log->folder, path);
        ask(log, &trash->file, went, removed);
        io_file_unlink(log->io, path, &trash->file);
    }
}
