/* BGSAVE CANCEL. Requests for snapshots are numbered (log_ask_image), and one snapshot serves all that came
 * before it began. Most callers rely on theirs, so only *optional* requests can be cancelled: those of BGSAVE
 * and `save` rules.
 *
 * Invariant: a cancellation moves `image_done` past optional requests only, and counts as no failure.
 * Tests: test/blackbox/persistence/cancel_test.py. */
#ifndef WEFT_PERSIST_WAL_CANCEL_H
#define WEFT_PERSIST_WAL_CANCEL_H

#include "persist/wal/log.h"

enum log_cancellation {
    LOG_CANCELS_NOTHING,   /* no request is open, or the last one is not optional */
    LOG_CANCELS_RUNNING,   /* the snapshot ends soon; it may still win the race and be complete */
    LOG_CANCELS_SCHEDULED, /* the snapshot ahead of it goes on */
    LOG_CANCEL_IS_LATE,    /* all keys have been read */
};

/* Any thread. */
void log_ask_optional_image(struct log *log);
enum log_cancellation log_cancel_images(struct log *log);

void log_cancel_step(struct log *log); /* the WAL thread, before it may begin a snapshot */

#endif
