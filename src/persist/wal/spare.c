/* A sync has less to do in a file that does not grow: a tenth to a half less, where the disk is fast.
 *
 * *Spares* are old segments that a snapshot has made superfluous, and that are written again. Until then a
 * spare has the name of a segment that is not finished. None are kept while the disk is full, or without
 * `appendfsync always`: a shard's write into a page that is not cached would wait for a read. A segment
 * that is no spare gets zeros ahead of its end, while replies wait for small syncs.
 *
 * Neither is a danger: recover.c knows a segment's own blocks. */
#include "persist/wal/internal.h"

#define SMALL_BYTES (16U << 10) /* of a write. Zeros would only double the work for larger ones */

static bool wants(struct log *log)
{
    return atomic_load(&log->wanted) && atomic_load(&log->fsync) == CONFIG_FSYNC_ALWAYS &&
           !atomic_load(&log->error) && !atomic_load(&log->report.image_failed);
}

bool log_spare_is(const struct log *log, const struct log_name *name)
{
    const struct log_spares *spares = &log->spares;
    for (unsigned i = 0; i < spares->count; i++)
        if (log_name_same(&spares->ready[i], name)) return true;
    return false;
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
    const uint64_t full = log_segment_bytes(log);
    const bool fits = bytes >= full && (full == log->segment_bytes || bytes < 2 * full);
    if (!wants(log) || name->is_image || !fits || log->spares.count == LOG_SPARES_MAX) return false;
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

/* ---- zeros ---- */

/* Those that cannot be written are not missed, and a failure of the disk shows with the next sync. */
static void wrote_zeros(struct log *log, int64_t result)
{
    if (result < 0) log->spares.written_bytes = UINT64_MAX;
}

bool log_spare_extend(struct log *log)
{
    struct log_file *file = &log->segment;
    struct log_spares *spares = &log->spares;
    const uint64_t full = log_segment_bytes(log);
    const uint64_t from = spares->written_bytes > file->bytes ? spares->written_bytes : file->bytes;
    if (atomic_load(&log->fsync) != CONFIG_FSYNC_ALWAYS || file->bytes < SMALL_BYTES ||
        spares->last_write_bytes > SMALL_BYTES || from > file->bytes + SMALL_BYTES || from >= full)
        return false;
    const uint64_t len = full - from < LOG_ZEROS_MAX ? full - from : LOG_ZEROS_MAX;
    spares->written_bytes = from + len;
    log_file_write_zeros(log, file, from, len, wrote_zeros);
    return true;
}
