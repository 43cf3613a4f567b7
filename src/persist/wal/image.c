/* Images: what shards tell of their partitions becomes a file. See log.h. */
#include "persist/wal/internal.h"

#include <errno.h>
#include <string.h>

#include "base/mutant.h"
#include "base/span.h"
#include "persist/wal/failure.h"
#include "persist/wal/one_start.h"

/* A longer sync would hold up the log's, on the same disk. */
#define SYNC_BYTES (8u << 20)

static void set_state(struct log *log, enum log_image_state state)
{
    atomic_store(&log->image_state, (int)state);
    log->host.changed(log->host.context);
}

/* It is over, in whatever way. */
static void end(struct log *log, bool failed)
{
    int64_t now_s = io_realtime_us(log->io) / 1000000;
    atomic_store(&log->report.image_failed, failed);
    atomic_store(&log->report.image_took_s, (log->now_us - log->image_began_us) / 1000000);
    if (!failed) {
        atomic_store(&log->report.image_ended_s, now_s);
        atomic_store(&log->report.image_bytes, log->image.bytes);
        atomic_fetch_add(&log->report.images, 1);
        atomic_store(&log->report.saved_changes, log->image_changes);
    }
    span_number(log->image_span, SLICE("weft.bytes"), (int64_t)log->image.bytes);
    span_end(log->image_span, log->now_us);
    log->image_span = NULL;
    log->image_epoch = 0;
    atomic_store(&log->image_done, log->image_ticket);
    set_state(log, LOG_IMAGE_NONE);
}

bool log_image_is_asked(const struct log *log)
{
    return atomic_load(&log->image_asked) != log->image_ticket;
}

static void abandoned(struct log *log, int64_t result)
{
    (void)result;
    log->image.name = log->image.made_as = (struct log_name){0};
    log_clean(log);
}

void log_image_say_failure(struct log *log, const char *what, int64_t error)
{
    char mention[SPAN_MENTION_LEN + 1];
    bool has_remedy = error != -ECANCELED;
    log_say(log, CONFIG_LOG_WARNING, "Saving failed: %s: %s (in %s)%s%s%s", what, strerror((int)-error),
            log->folder, has_remedy ? ". " : "", has_remedy ? log_failure_of((int)error).remedy : "",
            span_mention(log->image_span, mention));
}

void log_image_fail(struct log *log, const char *what, int64_t error)
{
    int state = atomic_load(&log->image_state);
    if (state == LOG_IMAGE_NONE || state == LOG_IMAGE_BACKED_UP) return;
    log_image_say_failure(log, what, error);
    span_fail(log->image_span, what);
    end(log, true);
}

void log_image_postpone(struct log *log)
{
    int state = atomic_load(&log->image_state);
    if (state == LOG_IMAGE_NONE || state == LOG_IMAGE_BACKED_UP) return;
    span_end(log->image_span, log->now_us);
    log->image_span = NULL;
    log->image_epoch = 0;
    log->image_ticket = atomic_load(&log->image_done);
    set_state(log, LOG_IMAGE_NONE);
}

static void fail(struct log *log, const char *what, int64_t error)
{
    log_image_fail(log, what, error);
    if (!log->has_base && atomic_load(&log->wanted)) log_fail(log, "cannot save the initial snapshot", error);
}

/* ---- the steps ---- */

/* It was given up while an operation was under way. */
static bool is_over(struct log *log)
{
    return atomic_load(&log->image_state) == LOG_IMAGE_NONE;
}

static void closed(struct log *log, int64_t result)
{
    (void)result; /* it is synced and has its name */
    if (is_over(log)) return;
    atomic_store(&log->has_base, true);
    log->earlier_bytes -= log->imaged_bytes;
    log_tell_size(log);
    log->base.run = log->image.name.run;
    log->base.number = log->place.image = log->image.name.number;
    log->place.image_bytes = log->image.bytes;
    log->is_moving = false;
    log_note_mode(log, atomic_load(&log->wanted) ? LOG_MODE_WAL : LOG_MODE_SNAPSHOT);
    log_note_extent(log);
    log_set_synced(log, log->synced);
    log_set_gates(log);
    if (atomic_exchange(&log->error, 0) && atomic_load(&log->wanted))
        log_say(log, CONFIG_LOG_NOTICE, "The WAL has recovered; writes are accepted again");
    log_clean(log);
    char mention[SPAN_MENTION_LEN + 1];
    log_say(log, CONFIG_LOG_NOTICE, "Saved: %.1f MB in %.1f s%s", (double)log->image.bytes / 1e6,
            (double)(log->now_us - log->image_began_us) / 1e6, span_mention(log->image_span, mention));
    if (log->host.saved) log->host.saved(log->host.context);
    if (atomic_load(&log->backs_up) && log->host.back_up && log->host.back_up(log->host.context))
        set_state(log, LOG_IMAGE_BACKED_UP);
    else
        end(log, false);
}

static void named(struct log *log, int64_t result)
{
    if (is_over(log)) return;
    if (result < 0)
        fail(log, "cannot rename the snapshot file", result);
    else
        log_file_close(log, &log->image, closed);
}

static void synced(struct log *log, int64_t result)
{
    if (is_over(log)) return;
    const int error = result < 0 ? 0 : one_start_store(log->io, log->folder, log->options);
    if (result < 0)
        fail(log, "cannot sync the snapshot", result);
    else if (error)
        fail(log, "cannot write the file `" LOG_OPTIONS "`", error);
    else
        log_file_rename(log, &log->image, named);
}

static void wrote_end(struct log *log, int64_t result)
{
    if (is_over(log)) return;
    if (result < 0)
        fail(log, "cannot write the snapshot", result);
    else if (MUTANT(image_named_unsynced))
        synced(log, 0);
    else
        log_file_sync(log, &log->image, synced);
}

static void synced_some(struct log *log, int64_t result)
{
    if (result < 0 && !is_over(log)) fail(log, "cannot sync the snapshot", result);
}

static void wrote(struct log *log, int64_t result)
{
    log->host.changed(log->host.context); /* who waits for room */
    if (is_over(log)) return;
    if (result < 0) {
        fail(log, "cannot write the snapshot", result);
    } else if (log->image.bytes - log->image_synced >= SYNC_BYTES) {
        log->image_synced = log->image.bytes;
        log_file_sync(log, &log->image, synced_some);
    }
}

static void began(struct log *log, int64_t result)
{
    if (is_over(log)) return;
    if (result < 0) {
        fail(log, "cannot create the snapshot file", result);
        return;
    }
    atomic_store(&log->image_broken, false);
    atomic_fetch_add(&log->image_round, 1);
    set_state(log, LOG_IMAGE_GATHERS);
}

/* The log has a new segment: what is in older ones was changed before any partition's image. */
static void rotated(struct log *log, int64_t result)
{
    if (is_over(log)) return;
    if (result < 0) {
        log_fail(log, "cannot create the next segment", result);
        return;
    }
    log->image.name = log->segment.name;
    log->image.name.is_image = true;
    if (MUTANT(old_removed_first)) log->base.number = log->image.name.number;
    log->image.name.before = 0;
    log->image_synced = 0;
    log->imaged_bytes = log->earlier_bytes;
    log->image.next_number = 1;
    log_file_begin(log, &log->image, began);
}

static bool needs_base(struct log *log)
{
    return !log->has_base && atomic_load(&log->wanted);
}

static void begin(struct log *log)
{
    if (log->state != LOG_ON || log->ends || !(log_image_is_asked(log) || needs_base(log)) ||
        !log_prepare_rotation(log))
        return;
    log->image_ticket = atomic_load(&log->image_asked);
    log->image_partitions = 0;
    log->image_began_us = log->now_us;
    if (spans_are_on(log->host.spans))
        log->image_span = span_begin(log->host.spans, SPAN_INTERNAL, SLICE("checkpoint"), log->now_us, 0);
    log->image_changes = atomic_load(&log->report.changes);
    atomic_store(&log->report.image_began_s, io_realtime_us(log->io) / 1000000);
    set_state(log, LOG_IMAGE_OPENS);
    log_rotate(log, rotated);
}

static void finish(struct log *log)
{
    if (log->synced < log->image_epoch && !MUTANT(image_before_log)) return;
    struct log_chunk *last = log_chunk_create(&log->epochs, 0);
    if (!last) {
        fail(log, "cannot finish the snapshot", -ENOMEM);
        return;
    }
    last->block.kind = LOG_BLOCK_END;
    last->block.epoch = log->image_epoch;
    log_chunks_add(&log->image.chunks, last);
    log->image_epoch = 0;
    log_file_write(log, &log->image, wrote_end);
}

void log_image_step(struct log *log)
{
    if (log->image.then) return;
    switch ((enum log_image_state)atomic_load(&log->image_state)) {
    case LOG_IMAGE_NONE:
        if (log->image.file) {
            log_chunks_free(&log->epochs, &log->image.chunks);
            log_file_close(log, &log->image, abandoned);
        } else {
            begin(log);
        }
        return;
    case LOG_IMAGE_OPENS: return;
    case LOG_IMAGE_BACKED_UP:
        if (atomic_load(&log->stop) || needs_base(log)) atomic_store(&log->backup_ends, true);
        if (!atomic_load(&log->backup_runs)) end(log, false);
        return;
    case LOG_IMAGE_GATHERS:
    case LOG_IMAGE_CLOSES:
        if (atomic_exchange(&log->image_broken, false))
            fail(log, "cannot serialize the data for the snapshot", -ENOMEM);
        else if (log->image.chunks.first)
            log_file_write(log, &log->image, wrote);
        else if (log->image_epoch)
            finish(log);
    }
}

void log_image_take(struct log *log, struct log_chunk *chunk)
{
    bool gathers = atomic_load(&log->image_state) == LOG_IMAGE_GATHERS;
    if (!gathers || chunk->block.epoch != atomic_load(&log->image_round)) {
        log_chunk_free(&log->epochs, chunk);
        return;
    }
    log_chunks_add(&log->image.chunks, chunk);
    if (chunk->block.kind != LOG_BLOCK_IMAGED || ++log->image_partitions < LOG_PARTITIONS) return;
    /* What a partition's image shows has an epoch of now at most. */
    log->image_epoch = atomic_load(&log->epochs.now);
    set_state(log, LOG_IMAGE_CLOSES);
}
