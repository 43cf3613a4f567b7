/* See cancel.h. */
#include "persist/wal/cancel.h"

#include "persist/wal/internal.h"

/* The consecutive requests after `before`, up to `last`. It is stored as one word. */
struct requests {
    uint32_t before, last;
};

static struct requests unpack(uint64_t word)
{
    return (struct requests){(uint32_t)(word >> 32), (uint32_t)word};
}

static bool is_done(struct log *log, uint32_t request)
{
    return (int32_t)(atomic_load(&log->image_done) - request) >= 0;
}

/* A WAL's first snapshot is needed although nobody has asked for it. */
static bool follow_needed_snapshot(struct log *log, struct requests requests)
{
    return !is_done(log, requests.before) || (atomic_load(&log->wanted) && !atomic_load(&log->has_base));
}

/* If two threads race, a request may be left out of the range, and then counts as needed. */
void log_ask_optional_image(struct log *log)
{
    const uint32_t request = log_ask_image(log);
    const struct requests known = unpack(atomic_load(&log->optional_images));
    const uint64_t before = known.last == request - 1 ? known.before : request - 1;
    atomic_store(&log->optional_images, before << 32 | request);
}

enum log_cancellation log_cancel_images(struct log *log)
{
    const uint64_t word = atomic_load(&log->optional_images);
    const struct requests optional = unpack(word);
    const int state = atomic_load(&log->image_state);
    if (is_done(log, optional.last) || optional.last != atomic_load(&log->image_asked))
        return LOG_CANCELS_NOTHING;
    const bool is_scheduled = follow_needed_snapshot(log, optional);
    if (!is_scheduled && (state == LOG_IMAGE_CLOSES || state == LOG_IMAGE_BACKED_UP))
        return LOG_CANCEL_IS_LATE;
    atomic_store(&log->cancelled_images, word);
    log_wake(log);
    return is_scheduled ? LOG_CANCELS_SCHEDULED : LOG_CANCELS_RUNNING;
}

void log_cancel_step(struct log *log)
{
    const struct requests cancelled = unpack(atomic_load(&log->cancelled_images));
    if (is_done(log, cancelled.last) || follow_needed_snapshot(log, cancelled)) return;
    const int state = atomic_load(&log->image_state);
    const bool serves_later_request = (int32_t)(log->image_ticket - cancelled.last) > 0;
    /* Not while the file is being created, nor once its last block is on the way: it may get its name. */
    const bool can_stop = state == LOG_IMAGE_NONE || state == LOG_IMAGE_GATHERS || log->image_epoch;
    if (serves_later_request || !can_stop) return;
    log_say(log, CONFIG_LOG_NOTICE, "Background saving cancelled");
    log_image_postpone(log);
    log->image_ticket = cancelled.last;
    atomic_store(&log->image_done, cancelled.last);
    log->host.changed(log->host.context);
}
