/* Spares: segments that have been written before, so that a sync has less to do than on a file that grows
 * (a fifth to a half of its time, where the disk is fast). They are old segments that an image has made
 * superfluous, or, where there are none and answers wait for syncs, files of zeros. Such a file is written
 * while the segment before it is, twice as fast: who logs little has none. Until it is used a spare has the
 * name of a segment that is not finished. What it holds is no danger: recover.c knows a segment's own blocks.
 *
 * None are kept while the disk is full, or without `appendonly`. */
#include "persist/wal/internal.h"

#define ROOM 8 /* segments that have to fit on the disk */

static bool wants(struct log *log)
{
    return atomic_load(&log->wanted) && !atomic_load(&log->error) && !atomic_load(&log->report.image_failed);
}

bool log_spare_is(const struct log *log, const struct log_name *name)
{
    const struct log_spares *spares = &log->spares;
    for (unsigned i = 0; i < spares->count; i++)
        if (log_name_same(&spares->ready[i], name)) return true;
    return spares->made.file && log_name_same(&spares->made.name, name);
}

static void add(struct log *log, struct log_name name)
{
    struct log_spares *spares = &log->spares;
    name.is_new = true;
    if (spares->count < LOG_SPARES_MAX) spares->ready[spares->count++] = name;
}

bool log_spare_take(struct log *log, struct log_name *out)
{
    struct log_spares *spares = &log->spares;
    spares->failed = false;
    if (!spares->count) return false;
    *out = spares->ready[--spares->count];
    return true;
}

/* ---- old segments ---- */

void log_spare_forget(struct log *log)
{
    if (!wants(log)) log->spares.count = 0;
}

static void retired(struct log *log, int64_t result)
{
    if (result >= 0) add(log, log->trash.file.name);
}

bool log_spare_keep(struct log *log, const struct log_name *name, uint64_t bytes)
{
    if (!wants(log) || name->is_image || bytes < log->segment_bytes || log->spares.count == LOG_SPARES_MAX)
        return false;
    if (name->is_new) {
        add(log, *name); /* of an earlier start */
    } else {
        struct log_file *file = &log->trash.file;
        file->name = file->made_as = *name;
        file->name.is_new = true;
        log_file_rename(log, file, retired);
    }
    return true;
}

/* ---- files of zeros ---- */

static void made(struct log *log, int64_t result)
{
    struct log_file *file = &log->spares.made;
    bool is_whole = !log->spares.failed && file->bytes >= log->segment_bytes;
    (void)result; /* it is synced */
    file->bytes = 0;
    if (is_whole)
        add(log, file->name);
    else
        log_clean(log);
}

static void went_on(struct log *log, int64_t result)
{
    log->spares.failed |= result < 0;
}

static void open_file(struct log *log, struct log_file *file)
{
    if (io_disk_free(log->io, log->folder) < (int64_t)(ROOM * log->segment_bytes)) {
        log->spares.failed = true;
        return;
    }
    file->name = log->segment.name;
    file->name.before = UINT64_MAX; /* no other file's name */
    file->name.is_new = true;
    log_file_open(log, file, IO_FILE_WRITE | IO_FILE_CREATE | IO_FILE_TRUNCATE, went_on);
}

static void wrote(struct log *log, int64_t result)
{
    if (result < 0)
        went_on(log, result);
    else
        log_file_sync(log, &log->spares.made, went_on);
}

void log_spare_step(struct log *log)
{
    struct log_spares *spares = &log->spares;
    struct log_file *file = &spares->made;
    if (file->then) return;
    bool needed = log->state == LOG_ON && !spares->count && !spares->failed && wants(log) &&
                  atomic_load(&log->fsync) == CONFIG_FSYNC_ALWAYS;
    uint64_t left = file->bytes < log->segment_bytes ? log->segment_bytes - file->bytes : 0;
    uint64_t next = left < LOG_ZEROS_MAX ? left : LOG_ZEROS_MAX;
    if (file->file && (!needed || !left)) {
        log_file_close(log, file, made);
    } else if (needed && file->bytes + next <= 2 * log->segment.bytes) {
        if (file->file)
            log_file_write_zeros(log, file, next, wrote);
        else
            open_file(log, file);
    }
}
