/* A queue for the commands that a primary sends while its snapshot is verified and applied. Left unread, they
 * would exceed the primary's client-output-buffer-limit.
 *
 *     push ─▶ scratch file, only while the reader lags ─▶ window ─▶ reader
 *
 * All zeros: empty. Memory: a few megabytes, or the one command that the reader waits for.
 * Tests: test/blackbox/load/primary_test.py. */
#ifndef WEFT_LOAD_PRIMARY_QUEUE_H
#define WEFT_LOAD_PRIMARY_QUEUE_H

#include "base/buffer.h"
#include "io/spill.h"
#include "shard/shard.h"

struct follow_queue {
    struct buffer window;
    size_t at;         /* the reader has used so much of the window */
    bool is_starved;   /* ... and cannot use the rest until more has come. The reader sets both */
    struct spill file; /* after an error it takes no more until it has been read */
    uint64_t read;     /* of that */
    bool has_lost;     /* there was no memory for all bytes of a push */
};

/* False: there is no room now. The file grows up to repl-backlog-disk-size, or half the free space. */
bool follow_queue_push(struct follow_queue *queue, struct shard *shard, const char *directory,
                       int64_t free_bytes, struct slice bytes);
/* Gives a starved reader more of the file, if there is any. SPILL_UNREADABLE is also for lack of memory. */
enum spill_result follow_queue_refill(struct follow_queue *queue, struct shard *shard);
void follow_queue_free(struct follow_queue *queue, struct shard *shard);

static inline struct slice follow_queue_window(const struct follow_queue *queue)
{
    const size_t len = buffer_len(&queue->window) - queue->at;
    return (struct slice){len ? queue->window.begin + queue->at : "", len};
}

#endif
