/* The log's actor: runs and segments. Images are in image.c. See log.h. */
#include "persist/wal/internal.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mutant.h"
#include "base/shares.h"
#include "base/span.h"
#include "io/loop.h"
#include "persist/wal/failure.h"
#include "persist/wal/cancel.h"

#define SEGMENT_BYTES (64u << 20)         /* as shipped: tests have smaller ones */
#define BLOCKS_MAX    (UINT64_C(1) << 32) /* of a segment */
#define TAKE_US       50000      /* between two looks for units, where they are not synced at once, */
#define TAKE_BYTES    (1u << 20) /* or as long as about so many take to come: */
#define TAKE_MIN_US   5000       /* memory is used again while processors have it in their caches */
#define FORGET_BYTES  (1u << 20) /* of a segment, together */
#define SYNC_US       400000     /* "everysec": a sync begins when changes are so old */
#define LATE_US       900000     /* ... and replies wait from here on */
#define RETRY_US      1000000
#define GATHER_PART   3    /* ... of the time of a sync: the next group may gather for so long, */
#define GATHER_US     5000 /* but no longer, when a disk has stood still */
#define BUSY_US       50   /* until the next look at a lane that a thread has left in the middle */
#define SPILL_US      200  /* ... at a temporary file that the helper is reading */
#define IDLE_US       1000000
#define OFF_US        60000000
#define QUICK_US      10000 /* a write that takes longer has waited for the disk */

void log_say(struct log *log, enum config_log level, const char *format, ...)
{
    char line[LOG_PATH_MAX];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    log->host.say(log->host.context, level, line);
}

uint64_t log_segment_bytes(const struct log *log)
{
    const uint64_t maxmemory = atomic_load_explicit(&log->maxmemory_bytes, memory_order_relaxed);
    const uint64_t bytes = share_bytes(SHARE_WAL_SEGMENT, maxmemory);
    return maxmemory && bytes < log->segment_bytes ? bytes : log->segment_bytes;
}

static bool is_on(_Atomic bool *flag)
{
    return atomic_load_explicit(flag, memory_order_relaxed);
}

void log_set_synced(struct log *log, uint64_t epoch)
{
    log->synced = epoch;
    if (!log->has_base) return; /* L3 */
    const struct log_view view = {log->place.segment, log->place.bytes,       log->synced_number,
                                  log->base.number,   log->place.image_bytes, log->segment_bytes};
    notice_write(log->view, &view, sizeof view);
    atomic_store(&log->flushed, log->written);
    atomic_store(&log->durable, epoch);
    log->host.changed(log->host.context);
    struct io *waiter = atomic_exchange(&log->sync_waiter, NULL);
    if (waiter) io_loop_help(waiter);
}

/* ---- failure ---- */

void log_fail(struct log *log, const char *what, int64_t error)
{
    bool has_wal = is_on(&log->wanted);
    if (has_wal && atomic_load(&log->error) != error)
        log_say(log, CONFIG_LOG_WARNING,
                "The WAL in %s failed: %s: %s. %s. With `appendonly yes`, weft refuses writes and retries "
                "until the cause is fixed",
                log->folder, what, strerror((int)-error), log_failure_of((int)error).remedy);
    atomic_store(&log->error, (int)error);
    log->state = LOG_FAILED;
    atomic_store(&log->has_base, false);
    log->is_strict = log->is_moving = false; /* nothing is accepted that could be promised */
    log->retry_us = log->now_us + RETRY_US;
    bool moves = atomic_load(&log->moves_to) != NULL; /* what is asked for can still be done there */
    if (moves) log_image_postpone(log);
    int image = atomic_load(&log->image_state);
    bool fails_request = !moves && log_image_is_asked(log) && image != LOG_IMAGE_BACKED_UP;
    if (image != LOG_IMAGE_NONE && image != LOG_IMAGE_BACKED_UP)
        log_image_fail(log, what, error);
    else if (fails_request || !has_wal)
        log_image_say_failure(log, what, error);
    if (fails_request) {
        atomic_store(&log->report.image_began_s, io_realtime_us(log->io) / 1000000); /* for the next retry */
        atomic_store(&log->report.image_failed, true);
        log->image_ticket = atomic_load(&log->image_asked);
        atomic_store(&log->image_done, log->image_ticket);
    }
    log->host.changed(log->host.context);
}

/* True: there was one. */
static bool report_fault(struct log *log)
{
    const struct log_fault fault = log->fault;
    log->fault = (struct log_fault){0};
    if (fault.error) log_fail(log, fault.what, fault.error);
    return fault.error != 0;
}

/* ---- segments ---- */

void log_tell_size(struct log *log)
{
    atomic_store_explicit(&log->report.log_bytes, log->earlier_bytes + log->segment.bytes,
                          memory_order_relaxed);
}

static void cover_written(struct log *log)
{
    DCHECK(!log->segment.chunks.first);
    log->covered = (struct log_covered){log->written, log->segment.next_number - 1, log->segment.bytes, 0};
}

/* What is covered is on the disk. */
static void note_place(struct log *log)
{
    log_tell_size(log);
    log->synced_number = log->covered.number;
    log->place.segment = log->segment.name;
    log->place.bytes = log->covered.bytes;
}

static void named(struct log *log, int64_t result)
{
    log_then *then = log->rotated;
    log->rotated = NULL;
    cover_written(log);
    note_place(log);
    then(log, result);
}

static void begun_is_synced(struct log *log, int64_t result)
{
    if (result < 0)
        named(log, result);
    else
        log_file_rename(log, &log->segment, named);
}

static void begun(struct log *log, int64_t result)
{
    if (result < 0)
        named(log, result);
    else if (MUTANT(segment_named_unsynced))
        begun_is_synced(log, 0);
    else
        log_file_sync(log, &log->segment, begun_is_synced);
}

static void begin_segment(struct log *log, log_then *then)
{
    log->rotated = then;
    log->segment.name.number = log->segment.next_number;
    log->forgotten = 0;
    log_file_begin(log, &log->segment, begun);
}

static void last_is_closed(struct log *log, int64_t result)
{
    (void)result; /* it is synced */
    begin_segment(log, log->rotated);
}

static void synced(struct log *log, int64_t result);

static void last_is_synced(struct log *log, int64_t result)
{
    if (result < 0) {
        named(log, result);
        return;
    }
    synced(log, 0);
    log->segment.name.before = log->segment.bytes;
    log->earlier_bytes += log->segment.bytes;
    log_file_close(log, &log->segment, last_is_closed);
}

static void begin_sync(struct log *log, log_then *then)
{
    log->sync_began_us = log->now_us;
    cover_written(log);
    log_file_sync(log, &log->segment, then);
}

/* Replies wait for a rotation, but not for this sync, which leaves that little to do. */
bool log_prepare_rotation(struct log *log)
{
    if (log->segment.then || log->segment.chunks.first) return false;
    if (log->is_presynced || log->segment.bytes - log->place.bytes <= TAKE_BYTES) return true;
    log->is_presynced = true;
    begin_sync(log, synced);
    return false;
}

void log_rotate(struct log *log, log_then *then)
{
    if (log->state == LOG_ON) log->rotates_us = log->now_us; /* else changes wait since the run began */
    log->rotated = then;
    log->is_presynced = false;
    cover_written(log);
    if (MUTANT(segment_left_unsynced))
        last_is_synced(log, 0);
    else
        begin_sync(log, last_is_synced);
}

static void went_on(struct log *log, int64_t result)
{
    if (result < 0) log_fail(log, "cannot create the next segment", result);
}

/* ---- units ---- */

static unsigned lane_count(const struct log *log)
{
    return 64u - (unsigned)__builtin_clzll(atomic_load(&log->lanes_used) | 1);
}

/* A shard had no memory for a change of what has been taken: the log has a hole. */
static bool has_lost(struct log *log)
{
    bool lost = false;
    for (unsigned i = 0; i < lane_count(log); i++) lost |= atomic_exchange(&log->lanes[i].lost, false);
    return lost;
}

static void note_written(struct log *log)
{
    log->written = log->taken;
    if (log->has_base) atomic_store_explicit(&log->flushed, log->written, memory_order_release); /* L5 */
}

/* Ends the epoch. True: log->segment.chunks are its units. */
static bool take(struct log *log)
{
    struct log_chunks units = {0};
    DCHECK(!log->segment.chunks.first && !log->fault.error);
    if (!log_lanes_take(&log->epochs, log->lanes, lane_count(log), &log->ended, &units)) return false;
    log->taken = log->ended;
    log->ended = 0;
    int64_t since_us = log->taken_us;
    log->taken_us = log->now_us;
    log->is_active = units.first != NULL;
    if (has_lost(log) && log->state == LOG_ON) {
        log_chunks_free(&log->epochs, &units);
        log->fault = (struct log_fault){"cannot buffer a change", -ENOMEM};
        return false;
    }
    if (!units.first) {
        note_written(log);
        return false;
    }
    int64_t bytes = 0;
    for (struct log_chunk *chunk = units.first; chunk; chunk = chunk->next) {
        bytes += (int64_t)(sizeof chunk->block + chunk->len);
        chunk->block.kind = LOG_BLOCK_UNITS;
        chunk->block.epoch = log->taken;
    }
    units.last->block.flags = LOG_BLOCK_EPOCH_ENDS;
    log->take_us = min_i64(min_i64(log->now_us - since_us, IDLE_US) * TAKE_BYTES / bytes, TAKE_US);
    if (log->take_us < TAKE_MIN_US) log->take_us = TAKE_MIN_US;
    log->segment.chunks = units;
    log->spares.last_write_bytes = (uint64_t)bytes;
    if (!log->unsynced_us) log->unsynced_us = since_us;
    if (!log->covered.later_us) log->covered.later_us = since_us;
    return true;
}

static void wrote(struct log *log, int64_t result)
{
    if (result < 0) log_fail(log, "cannot write the segment", result);
    note_written(log);
    log_tell_size(log);
    log->host.changed(log->host.context); /* who waits for room */
    if (MUTANT(durable_when_written)) log_set_synced(log, log->written);
}

/* ---- flushes, for which replies wait ---- */

static bool may_flush(const struct log *log)
{
    const struct log_file *file = &log->segment;
    if (log->state != LOG_ON || log->ends || log->fault.error) return false;
    return (!file->then || file->then == synced) && !(file->chunks.first && file->chunks.first->spilled);
}

/* More than `most_bytes`, and what is spilled, stays in segment.chunks. */
static void flush(struct log *log, struct io *clock, uint64_t most_bytes)
{
    if ((!log->segment.chunks.first && !take(log)) || log->spares.last_write_bytes > most_bytes) return;
    const int64_t result = log_file_write_now(log, &log->segment);
    log->quick_until_us = io_monotonic_us(clock) < log->now_us + QUICK_US ? log->now_us + TAKE_US : 0;
    log_tell_size(log);
    if (result < 0)
        log->fault = (struct log_fault){"cannot write the segment", result};
    else if (!log->segment.chunks.first)
        note_written(log);
}

/* A write to the page cache costs a tenth of waking the actor. It can still wait for the disk: when the file
 * system is syncing, or has too many dirty pages. The actor takes that risk, as it does after a pause. */
bool log_flush(struct log *log, struct io *clock, uint64_t epoch)
{
    if (io_mutex_try(&log->lock)) {
        log->now_us = io_monotonic_us(clock);
        const bool is_disk_idle = !log->segment.then && !log->image.then && !log->trash.file.then;
        const bool has_room = log->segment.bytes < log_segment_bytes(log);
        if (may_flush(log))
            flush(log, clock, is_disk_idle && has_room && log->now_us < log->quick_until_us ? TAKE_BYTES : 0);
        io_mutex_unlock(&log->lock);
    }
    if (atomic_load(&log->flushed) >= epoch) return true;
    atomic_store(&log->is_flush_asked, true);
    return false;
}

static void flush_if_asked(struct log *log)
{
    if (!may_flush(log) || !atomic_exchange(&log->is_flush_asked, false)) return;
    flush(log, log->io, UINT64_MAX);
    if (!report_fault(log)) log->host.changed(log->host.context);
}

/* ---- syncs ---- */

/* Memory that the next bytes can use: new pages cost more than writing to them. Under "always" old segments
 * stay, as they are written to again: a write into a part of a page that is not there has to read it. */
uint64_t log_forget_read(const struct log *log, struct io_file *segment, uint64_t from, uint64_t to)
{
    from -= from % FORGET_BYTES;
    to -= to % FORGET_BYTES;
    if (to <= from || atomic_load(&log->fsync) == CONFIG_FSYNC_ALWAYS) return from;
    io_file_forget(segment, from, to - from);
    return to;
}

static void forget_synced(struct log *log)
{
    if (atomic_load(&log->kept_from) == LOG_KEEPS_NOTHING)
        log->forgotten = log_forget_read(log, log->segment.file, log->forgotten, log->place.bytes);
}

static void synced(struct log *log, int64_t result)
{
    if (log->state == LOG_FAILED) return; /* L4 */
    log->synced_us = log->now_us;
    log->sync_us = log->now_us - log->sync_began_us;
    if (result < 0 && !MUTANT(failed_sync_counts)) {
        log_fail(log, "cannot sync the segment", result);
        return;
    }
    if (MUTANT(sync_covers_later_writes) && !log->segment.chunks.first) cover_written(log);
    note_place(log);
    forget_synced(log);
    log->unsynced_us = log->covered.later_us;
    atomic_fetch_add_explicit(&log->report.syncs, 1, memory_order_relaxed);
    atomic_fetch_add_explicit(&log->report.sync_us, (uint64_t)log->sync_us, memory_order_relaxed);
    log_set_synced(log, log->covered.epoch);
    if (atomic_load_explicit(&log->gates, memory_order_relaxed) &&
        log->sync_us > atomic_load_explicit(&log->report.slowest_sync_us, memory_order_relaxed))
        atomic_store_explicit(&log->report.slowest_sync_us, log->sync_us, memory_order_relaxed);
}

/* Somebody waits for more than the policy gives, or the run is about to end. */
static bool is_awaited(const struct log *log)
{
    return log->image_epoch > log->synced || log->ends ||
           atomic_load_explicit(&log->awaited, memory_order_relaxed) > log->synced;
}

static bool syncs_at_once(struct log *log)
{
    return atomic_load_explicit(&log->fsync, memory_order_relaxed) == CONFIG_FSYNC_ALWAYS || is_awaited(log);
}

static bool sync_is_due(struct log *log)
{
    return log->unsynced_us &&
           atomic_load_explicit(&log->fsync, memory_order_relaxed) == CONFIG_FSYNC_EVERYSEC &&
           log->now_us >= log->unsynced_us + SYNC_US;
}

static void abandoned(struct log *log, int64_t result)
{
    (void)log;
    (void)result; /* nothing of it is trusted any more */
}

static void stored(struct log *log, int64_t result)
{
    if (MUTANT(failed_sync_counts)) result = 0;
    wrote(log, result);
    cover_written(log);
    if (result >= 0) synced(log, 0);
}

/* Who has just been answered sends the next command at once: a sync that begins with the first of them
 * makes all others wait for two. So the next group may gather for a small part of the time that a sync
 * takes, until it is nearly as large as the last one. */
static bool gathers(struct log *log)
{
    uint32_t units = 0;
    for (unsigned i = 0; i < lane_count(log); i++)
        units += atomic_load_explicit(&log->lanes[i].units, memory_order_relaxed);
    uint32_t arrived = units - log->units;
    log->gathers = arrived && arrived < log->group - log->group / 8 && !is_awaited(log) &&
                   log->now_us < log->synced_us + min_i64(log->sync_us / GATHER_PART, GATHER_US);
    if (!log->gathers && arrived) {
        /* One that was small by chance must not keep them apart. */
        log->group = arrived > log->group ? arrived : log->group - (log->group - arrived) / 4;
        log->units = units;
    }
    return log->gathers;
}

/* Under "always" whoever is served waits for the sync, and so may this thread. */
static void write_units(struct log *log)
{
    bool stores = atomic_load_explicit(&log->fsync, memory_order_relaxed) == CONFIG_FSYNC_ALWAYS;
    log->sync_began_us = log->now_us;
    if (stores)
        log_file_store(log, &log->segment, stored);
    else
        log_file_write(log, &log->segment, wrote);
}

/* There is no run: units of shards that have not heard of it yet are dropped. */
static void drop_units(struct log *log)
{
    log_chunks_free(&log->epochs, &log->segment.chunks);
    take(log);
    log->written = log->taken; /* the next run's image has them */
    log_chunks_free(&log->epochs, &log->segment.chunks);
    log->unsynced_us = 0;
    if (log->segment.file) log_file_close(log, &log->segment, abandoned);
}

/* `looks`: whatever the time is. */
static void flow(struct log *log, bool looks)
{
    struct log_file *file = &log->segment;
    if (file->then || log->goes_on) return;
    CHECK(log->state != LOG_OPENS); /* as long as an operation is under way */
    if (log->state != LOG_ON) {
        drop_units(log);
        return;
    }
    if (file->chunks.first) { /* that a flush has left */
        write_units(log);
        return;
    }
    if (file->bytes >= log_segment_bytes(log)) {
        if (log_prepare_rotation(log)) log_rotate(log, went_on);
        return;
    }
    if (syncs_at_once(log)) {
        if (log->unsynced_us) {
            begin_sync(log, synced);
            return;
        }
        if (log_spare_extend(log) || gathers(log)) return;
    }
    bool takes = looks || log->ended || syncs_at_once(log) || log->now_us >= log->taken_us + log->take_us;
    if (takes && take(log))
        write_units(log);
    else if (report_fault(log))
        return;
    else if (sync_is_due(log))
        begin_sync(log, synced);
    else if (!log->unsynced_us && log->written > log->synced)
        log_set_synced(log, log->written);
}

/* ---- runs ---- */

static void run_begins(struct log *log, int64_t result)
{
    if (result < 0) {
        log_fail(log, "cannot create the first segment", result);
        return;
    }
    log->state = LOG_ON;
    log->taken_us = log->rotates_us;
}

/* Takes some whole blocks off the front of the tail. Empty: they are no longer what the start has found, as
 * when the system has dropped pages that it could not write. */
static struct slice take_from_tail(struct log *log)
{
    struct log_place *found = &log->found;
    struct log_block block;
    const uint64_t at = found->bytes - found->tail_bytes;
    log_window_read_block(&log->tail, at, &block); /* so that the view has one, however large */
    const struct slice view = log_window_view(&log->tail, at, sizeof block);
    size_t len = 0;
    for (int64_t n; (n = log_block_read((const uint8_t *)view.ptr + len, view.len - len, &block)) > 0;) {
        const bool follows = block.number == found->tail_number && log_segment_owns(&found->segment, &block);
        if (!follows || (uint64_t)n > found->tail_bytes) break;
        found->tail_number++;
        found->tail_bytes -= (uint64_t)n;
        len += (size_t)n;
    }
    return (struct slice){view.ptr, len};
}

static void rewrite_tail(struct log *log, int64_t result)
{
    if (MUTANT(found_is_trusted)) log->found.tail_bytes = 0;
    if (result >= 0 && log->found.tail_bytes) {
        const uint64_t at = log->found.bytes - log->found.tail_bytes;
        const struct slice blocks = take_from_tail(log);
        if (blocks.len) {
            log_file_write_again(log, &log->segment, blocks, at, rewrite_tail);
            return;
        }
        result = log->tail.error ? log->tail.error : -EIO;
    }
    log_window_close(&log->tail);
    if (result < 0)
        run_begins(log, result);
    else
        log_rotate(log, run_begins);
}

static void found_is_open(struct log *log, int64_t result)
{
    char path[LOG_PATH_MAX];
    log_name_write(&log->found.segment, log->folder, path);
    log_window_open(&log->tail, log->io, path);
    rewrite_tail(log, result);
}

/* There is no run, and nobody has to tell anything, unless `dir` is changing: a write that is not recorded
 * gets no epoch, so its reply would not wait for the snapshot in the new directory. */
static void rest(struct log *log)
{
    if (!log->is_moving) atomic_store(&log->follows, false);
    log_image_fail(log, "it was interrupted", -ECANCELED); /* nobody gathers it any more */
    log->state = LOG_OFF;
    log->ends = log->goes_on = false;
    atomic_store(&log->has_base, false);
    log->looks_again = true; /* somebody may want another one */
    char *folder = atomic_exchange(&log->moves_to, NULL), path[LOG_PATH_MAX];
    if (!folder) return;
    snprintf(path, sizeof path, "%s/pid", log->folder);
    int64_t self = 0, owner = log->host.owner ? log->host.owner(log->host.context, path, &self) : 0;
    if (owner && owner == self) io_file_remove(log->io, path); /* another server may use the directory now */
    snprintf(log->folder, sizeof log->folder, "%s/" LOG_FOLDER, folder);
    free(folder);
    log->base.run = 0;
}

static void ended(struct log *log, int64_t result)
{
    (void)result;
    rest(log);
}

static void last_sync(struct log *log, int64_t result)
{
    synced(log, result);
    log_file_close(log, &log->segment, ended);
}

/* It begins with an image of its own, and its numbers are higher than all that are in the folder: the
 * newest image counts. */
static void start_run(struct log *log)
{
    struct log_name other;
    for (size_t i = 0; i < log->trash.count; i++)
        if (log_name_read(log->trash.entries[i].name, &other) && other.number >= log->segment.next_number)
            log->segment.next_number = other.number + BLOCKS_MAX;
    struct log_name *name = &log->segment.name;
    uint32_t last = name->run;
    while (name->run == last) {
        io_entropy(log->io, &name->run, sizeof name->run);
        name->run |= 1; /* 0: none */
    }
    name->before = 0;
    atomic_store(&log->has_base, false);
}

/* Two processes in one folder would remove each other's files. */
static int claim(struct log *log, struct io *io, const char *folder)
{
    char path[LOG_PATH_MAX], text[32];
    int64_t self;
    int error = io_dir_make(io, folder);
    if (error || !log->host.owner) return error;
    snprintf(path, sizeof path, "%s/pid", folder);
    int64_t owner = log->host.owner(log->host.context, path, &self);
    if (owner == self) return 0;
    if (owner)
        log_say(log, CONFIG_LOG_WARNING,
                "The data directory %s is in use by process %lld. If this directory is a copy, delete %s. "
                "Otherwise set another `dir`, or stop that process",
                folder, (long long)owner, path);
    int len = snprintf(text, sizeof text, "%lld\n", (long long)self);
    return owner ? -EBUSY : io_file_store_atomic(io, path, text, (size_t)len);
}

int log_claim_folder(struct log *log)
{
    return claim(log, log->io, log->folder);
}

int log_claim_dir(struct log *log, struct io *io, const char *dir)
{
    char folder[sizeof log->folder];
    if (snprintf(folder, sizeof folder, "%s/" LOG_FOLDER, dir) >= (int)sizeof folder) return -ENAMETOOLONG;
    return claim(log, io, folder);
}

/* Like the pid file, this is left out where there are no processes. */
void log_note_mode(struct log *log, enum log_mode mode)
{
    if (!log->host.owner || (log->noted_run == log->base.run && log->noted_mode == mode)) return;
    log->noted_run = log->base.run;
    log->noted_mode = mode;
    log_mode_write(log->io, log->folder, log->base.run, mode);
}

void log_note_extent(struct log *log)
{
    log->noted_extent = atomic_load(&log->extent);
    if (log->host.owner) log_extent_write(log->io, log->folder, log->noted_extent);
}

static void begin_run(struct log *log)
{
    int error = log_claim_folder(log);
    if (error) {
        log_fail(log, "cannot use the data directory", error);
        return;
    }
    log->state = LOG_OPENS;
    log->rotates_us = log->now_us;
    log_clean(log);
    if (log->goes_on) {
        log->goes_on = false;
        log_file_open(log, &log->segment, IO_FILE_WRITE, found_is_open);
    } else {
        start_run(log);
        begin_segment(log, run_begins);
    }
}

static bool all_follow(struct log *log)
{
    uint64_t alive = atomic_load(&log->alive);
    if (atomic_load(&log->stop))
        return true; /* they have ended, and who has not followed has changed nothing */
    return (atomic_load(&log->followers) & alive) == alive;
}

/* Nobody needs it: what has been changed until now becomes durable, then it is over. */
static void end_run(struct log *log)
{
    if (!log->ends) {
        log->ends = true;
        log->last = atomic_load(&log->epochs.now);
        if (!atomic_load(&log->stop))
            atomic_store(&log->has_base, false); /* what comes now is promised nothing */
    }
    bool is_last = log->written >= log->last || MUTANT(stop_leaves_units);
    if (!is_last || log->unsynced_us || log->segment.then) return;
    log->state = LOG_OPENS;
    begin_sync(log, last_sync);
}

static void steer(struct log *log)
{
    if (log->state == LOG_OFF && atomic_load(&log->moves_to)) rest(log);
    bool stops = atomic_load(&log->stop), moves = atomic_load(&log->moves_to) != NULL;
    int image = atomic_load(&log->image_state);
    uint32_t rests = atomic_load(&log->rest_asked);
    bool is_asked = rests % 2 == 0 && (is_on(&log->wanted) || is_on(&log->lasts) || log_image_is_asked(log));
    bool needed = !stops && !moves && (is_asked || (image != LOG_IMAGE_NONE && image != LOG_IMAGE_BACKED_UP));
    if (stops) log_image_fail(log, "the server is stopping", -ECANCELED);
    if (moves) log_image_postpone(log);
    log->is_moving = is_on(&log->wanted) && (log->is_moving || (moves && !atomic_load(&log->error)));
    if (log->state == LOG_ON && log->has_base && is_on(&log->wanted)) {
        log_note_mode(log, LOG_MODE_WAL);
        if (atomic_load(&log->extent) != log->noted_extent) log_note_extent(log);
    }
    switch (log->state) {
    case LOG_OFF:
        if (!needed) atomic_store(&log->follows, false);     /* rest() may have left it on */
        if (rests % 2) log->is_strict = is_on(&log->wanted); /* the new data is not on the disk yet */
        if (rests % 2) atomic_store(&log->rest_begun, rests);
        if (!needed) return;
        atomic_store(&log->follows, true);
        log->host.changed(log->host.context);
        log->state = LOG_ASKS;
        /* fallthrough */
    case LOG_ASKS:
        if (!needed && !(log->goes_on && all_follow(log))) /* else there may be changes to keep */
            rest(log);
        else if (all_follow(log) && !log->segment.file && !log->image.then && !log->image.file)
            begin_run(log);
        return;
    case LOG_FAILED:
        if (!needed)
            rest(log);
        else if (log->now_us >= log->retry_us)
            log->state = LOG_ASKS;
        return;
    case LOG_ON:
        if (!needed || log->ends) end_run(log);
        return;
    case LOG_OPENS: return;
    }
}

/* What is not durable is there since then, 0: all is. While a segment begins, what comes waits in lanes. */
static int64_t oldest_us(const struct log *log)
{
    bool rotates = log->rotated || log->state == LOG_OPENS;
    return log->unsynced_us || !rotates ? log->unsynced_us : log->rotates_us;
}

void log_set_gates(struct log *log)
{
    int fsync = atomic_load_explicit(&log->fsync, memory_order_relaxed);
    int64_t since_us = oldest_us(log);
    bool is_late = fsync == CONFIG_FSYNC_EVERYSEC && since_us && log->now_us >= since_us + LATE_US &&
                   !MUTANT(late_syncs_unseen);
    const bool promises =
        is_on(&log->wanted) && !log_rests(log) && (log->has_base || log->is_strict || log->is_moving);
    const bool gates = promises && (!log->has_base || fsync == CONFIG_FSYNC_ALWAYS || is_late);
    if (gates == is_on(&log->gates) && promises == is_on(&log->promises)) return;
    if (gates && is_late) atomic_fetch_add_explicit(&log->report.late, 1, memory_order_relaxed);
    atomic_store(&log->promises, promises);
    atomic_store(&log->gates, gates);
    log->host.changed(log->host.context);
}

/* ---- the turn ---- */

/* When to look again although nobody calls. */
static int64_t next_look(const struct log *log)
{
    if (log->looks_again) return log->now_us;
    if (log->state == LOG_OFF) return log->now_us + OFF_US;
    bool is_everysec = atomic_load_explicit(&log->fsync, memory_order_relaxed) == CONFIG_FSYNC_EVERYSEC;
    /* A change counts as old as the last look: the first one after a rest must not seem late. */
    int64_t at = log->now_us + (is_everysec ? SYNC_US : IDLE_US);
    if (log->ended || log->gathers || (log->ends && !log->segment.then))
        at = min_i64(at, log->now_us + BUSY_US);
    if (log->segment.awaits_spill) at = min_i64(at, log->now_us + SPILL_US);
    if (log->state == LOG_FAILED || log->state == LOG_ASKS) at = min_i64(at, log->now_us + RETRY_US / 10);
    if (log->is_active) at = min_i64(at, log->taken_us + log->take_us);
    static const int64_t ages_us[] = {SYNC_US, LATE_US};
    int64_t since_us = oldest_us(log);
    for (int i = 0; i < 2 && since_us && is_everysec; i++)
        if (since_us + ages_us[i] > log->now_us) at = min_i64(at, since_us + ages_us[i]);
    return at > log->now_us ? at : log->now_us + BUSY_US;
}

int64_t log_lie_down(struct log *log)
{
    io_mutex_lock(&log->lock);
    if (report_fault(log)) log->looks_again = true;
    if (!log->segment.then && (!log->is_active || syncs_at_once(log))) {
        atomic_store(&log->epochs.asleep, true);
        flow(log, true); /* what came before that was seen */
        if (log->segment.then || log->ended || log->gathers) atomic_store(&log->epochs.asleep, false);
        if (!log->is_active) log_epochs_free(&log->epochs);
    }
    const int64_t until_us = next_look(log);
    io_mutex_unlock(&log->lock);
    return until_us;
}

static void take_images(struct log *log)
{
    for (struct letter *letter = inbox_take(&log->inbox), *next; letter; letter = next) {
        next = letter->next;
        log_image_take(log, OWNER_OF(letter, struct log_chunk, letter));
    }
}

/* `follows` and `gates` are up to date with `rests`, which was read before they were set. */
static void note_resumed(struct log *log, uint32_t rests)
{
    if (rests % 2 || rests == atomic_load(&log->rest_begun) || rests != atomic_load(&log->rest_asked)) return;
    atomic_store(&log->rest_begun, rests);
    log->host.changed(log->host.context);
}

static bool step(struct log *log, const struct io_completion *completions, int count)
{
    atomic_store(&log->epochs.asleep, false);
    log->now_us = io_monotonic_us(log->io);
    report_fault(log);
    for (int i = 0; i < count; i++) log_file_done(log, completions[i].user, completions[i].result);
    log_file_poll(log, &log->segment);
    flush_if_asked(log);
    log->looks_again = false;
    take_images(log);
    uint32_t rests = atomic_load(&log->rest_asked);
    log_cancel_step(log);
    steer(log);
    log_image_step(log);
    flow(log, false);
    log_clean_some(log);
    log_set_gates(log);
    note_resumed(log, rests);
    const struct log_file *files[] = {&log->segment, &log->image, &log->trash.file};
    bool works = atomic_load(&log->image_state) == LOG_IMAGE_BACKED_UP;
    for (size_t i = 0; i < ARRAY_LEN(files); i++) works |= files[i]->then || files[i]->file;
    if (works || !atomic_load(&log->stop) || log->state != LOG_OFF) return true;
    atomic_store(&log->has_ended, true);
    log->host.changed(log->host.context);
    return false;
}

bool log_get_up(struct log *log, int64_t until_us)
{
    struct io_completion completions[16];
    const int count = io_wait(log->io, until_us, completions, 16);
    io_mutex_lock(&log->lock);
    const bool goes_on = step(log, completions, count);
    io_mutex_unlock(&log->lock);
    return goes_on;
}

void log_run(void *argument)
{
    struct log *log = argument;
    while (log_get_up(log, log_lie_down(log))) {
    }
}

void log_wake(struct log *log)
{
    atomic_store(&log->epochs.asleep, false);
    io_wake(log->io);
}

uint64_t log_await(struct log *log)
{
    uint64_t now = atomic_load(&log->epochs.now), awaited = atomic_load(&log->awaited);
    while (awaited < now && !atomic_compare_exchange_weak(&log->awaited, &awaited, now)) {
    }
    return now;
}

uint32_t log_ask_image(struct log *log)
{
    uint32_t ticket = atomic_fetch_add(&log->image_asked, 1) + 1;
    log_wake(log);
    return ticket;
}

void log_rest(struct log *log, bool rests)
{
    CHECK(atomic_fetch_add(&log->rest_asked, 1) % 2 != rests);
    log_wake(log);
}

/* ---- life ---- */

void log_relax(struct log *log)
{
    log->is_strict = atomic_load(&log->fsync) == CONFIG_FSYNC_ALWAYS;
    if (!log->is_strict && !log->goes_on) atomic_store(&log->gates, false);
}

void log_go_on_from(struct log *log, const struct log_place *place)
{
    bool wanted = atomic_load(&log->wanted);
    atomic_store(&log->epochs.now, MUTANT(epochs_begin_anew) ? 1 : place->epoch + 1);
    log->segment.next_number = place->number + 1;
    log->found = *place;
    log->segment.name = place->segment;
    log->segment.bytes = place->bytes;
    log->earlier_bytes = place->earlier_bytes;
    log->place.image_bytes = place->image_bytes;
    atomic_store(&log->report.image_bytes, place->image_bytes);
    log_tell_size(log);
    log->base.run = place->segment.run;
    log->base.number = place->image;
    log->written = log->taken =
        place->epoch; /* synced when the run goes on: what was read may be in no disk yet */
    log->goes_on = wanted && place->bytes;
    log->is_strict = wanted && !log->goes_on;
    atomic_store(&log->has_base, log->goes_on);
}

struct log *log_create(const struct log_host *host, struct io *io, const char *dir,
                       const struct log_place *place, bool wanted)
{
    struct log *log = aligned_alloc(64, (sizeof *log + 63) & ~(size_t)63);
    if (!log) return NULL;
    memset(log, 0, sizeof *log);
    log->host = *host;
    log->io = io;
    io_mutex_init(&log->lock);
    snprintf(log->folder, sizeof log->folder, "%s%s" LOG_FOLDER, dir, dir[0] ? "/" : "");
    atomic_init(&log->report.image_took_s, -1);
    log->segment_bytes = SEGMENT_BYTES;
    log->take_us = TAKE_US;
    log->state = wanted ? LOG_ASKS : LOG_OFF;
    log->cleaned_from = LOG_KEEPS_NOTHING;
    atomic_init(&log->kept_from, LOG_KEEPS_NOTHING);
    atomic_init(&log->wanted, wanted);
    atomic_init(&log->follows, wanted);
    atomic_init(&log->gates, wanted);
    atomic_init(&log->promises, wanted);
    log_go_on_from(log, place);
    return log;
}

void log_destroy(struct log *log)
{
    if (!log) return;
    for (int i = 0; i < LOG_LANES_MAX; i++) {
        log_chunks_free(&log->epochs, &log->lanes[i].open);
        for (int e = 0; e < 2; e++) log_chunks_free(&log->epochs, &log->lanes[i].ended[e]);
    }
    for (struct letter *letter = inbox_take(&log->inbox), *next; letter; letter = next) {
        next = letter->next;
        log_chunk_free(&log->epochs, OWNER_OF(letter, struct log_chunk, letter));
    }
    log_chunks_free(&log->epochs, &log->segment.chunks);
    log_chunks_free(&log->epochs, &log->image.chunks);
    log_epochs_free(&log->epochs);
    io_dir_free(log->trash.entries, log->trash.count);
    free(atomic_load(&log->moves_to));
    log_window_close(&log->tail);
    span_free(log->image_span);
    free(log);
}
