/* See queue.h. */
#include "load/primary/queue.h"

#include "shard/execute.h"

#define WINDOW_BYTES ((size_t)1 << 20)
#define PIECE_BYTES  ((size_t)256 << 10)

static int64_t capacity_of(const struct follow_queue *queue)
{
    return queue->window.end - queue->window.begin;
}

/* Adds `len` bytes to the window, for the caller to fill. NULL: no memory. */
static char *extend(struct follow_queue *queue, struct shard *shard, size_t len)
{
    struct buffer *window = &queue->window;
    const struct slice kept = follow_queue_window(queue);
    const int64_t capacity = capacity_of(queue);
    if (queue->at && queue->at >= kept.len) {
        memmove(window->begin, kept.ptr, kept.len);
        buffer_truncate(window, kept.len);
        queue->at = 0;
    }
    if (!kept.len && capacity > (int64_t)(4 * WINDOW_BYTES)) buffer_free(window);
    const bool has_room = buffer_room(window, len);
    memory_add_buffers(shard, capacity_of(queue) - capacity);
    if (!has_room) return NULL;
    queue->is_starved = false;
    window->at += len;
    return window->at - len;
}

static void close_file(struct follow_queue *queue)
{
    spill_free(&queue->file);
    queue->read = 0;
}

bool follow_queue_push(struct follow_queue *queue, struct shard *shard, const char *directory,
                       int64_t free_bytes, struct slice bytes)
{
    struct spill *file = &queue->file;
    if (queue->has_lost) return false;
    spill_write_behind(file, shard_io(shard), directory);
    if (!bytes.len) return true;
    if (queue->read == file->bytes && (queue->is_starved || follow_queue_window(queue).len < WINDOW_BYTES)) {
        char *room = extend(queue, shard, bytes.len);
        if (room) memcpy(room, bytes.ptr, bytes.len);
        return room != NULL;
    }
    const int64_t end = (int64_t)(file->bytes + bytes.len);
    if (file->error || spill_is_behind(file) || end > shard_config(shard)->repl_backlog_disk_size)
        return false;
    if (free_bytes >= 0 && end > free_bytes) return false; /* the WAL needs the same disk */
    queue->has_lost = !spill_append(file, bytes.ptr, bytes.len);
    if (!queue->has_lost) spill_write_behind(file, shard_io(shard), directory);
    return !queue->has_lost;
}

enum spill_result follow_queue_refill(struct follow_queue *queue, struct shard *shard)
{
    DCHECK(queue->read <= queue->file.bytes);
    if (queue->has_lost) return SPILL_UNREADABLE;
    if (!queue->is_starved) return SPILL_READY;
    if (queue->read < queue->file.bytes) {
        struct slice bytes;
        const enum spill_result result = spill_peek(&queue->file, queue->read, &bytes);
        if (result != SPILL_READY) return result;
        const size_t len = bytes.len < PIECE_BYTES ? bytes.len : PIECE_BYTES;
        char *room = extend(queue, shard, len);
        if (!room) return SPILL_UNREADABLE;
        memcpy(room, bytes.ptr, len);
        queue->read += len;
    }
    if (queue->read == queue->file.bytes) close_file(queue);
    return queue->window.failed ? SPILL_UNREADABLE : SPILL_READY;
}

void follow_queue_free(struct follow_queue *queue, struct shard *shard)
{
    close_file(queue);
    memory_add_buffers(shard, -capacity_of(queue));
    buffer_free(&queue->window);
    *queue = (struct follow_queue){0};
}
