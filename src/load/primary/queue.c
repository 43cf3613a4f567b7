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

/* The WAL needs the same disk. */
static bool file_has_room(const struct follow_queue *queue, struct shard *shard, const char *directory,
                          size_t len)
{
    const uint64_t bytes = queue->written + len;
    if (bytes > (uint64_t)shard_config(shard)->repl_backlog_disk_size) return false;
    if (bytes / WINDOW_BYTES == queue->written / WINDOW_BYTES) return true;
    const int64_t free_bytes = io_disk_free(shard_io(shard), directory);
    return free_bytes < 0 || bytes <= (uint64_t)free_bytes;
}

static void close_file(struct follow_queue *queue)
{
    if (queue->file) queue->file->close(queue->file);
    queue->file = NULL;
    queue->written = queue->read = 0;
    queue->is_full = false;
}

bool follow_queue_push(struct follow_queue *queue, struct shard *shard, const char *directory,
                       struct slice bytes)
{
    if (!bytes.len) return true;
    if (queue->read == queue->written &&
        (queue->is_starved || follow_queue_window(queue).len < WINDOW_BYTES)) {
        char *room = extend(queue, shard, bytes.len);
        if (room) memcpy(room, bytes.ptr, bytes.len);
        return room != NULL;
    }
    if (queue->is_full || !file_has_room(queue, shard, directory, bytes.len)) return false;
    if (!queue->file) queue->file = io_scratch_open(shard_io(shard), directory);
    queue->is_full = !queue->file || !queue->file->append(queue->file, bytes.ptr, bytes.len);
    if (!queue->is_full) queue->written += bytes.len;
    return !queue->is_full;
}

bool follow_queue_refill(struct follow_queue *queue, struct shard *shard)
{
    DCHECK(queue->read <= queue->written);
    const uint64_t left = queue->written - queue->read;
    const size_t len = left < PIECE_BYTES ? (size_t)left : PIECE_BYTES;
    if (!queue->is_starved) return true;
    if (len) {
        char *room = extend(queue, shard, len);
        if (!room || !queue->file->read(queue->file, queue->read, room, len)) return false;
        queue->read += len;
    }
    if (len == left) close_file(queue);
    return !queue->window.failed;
}

void follow_queue_free(struct follow_queue *queue, struct shard *shard)
{
    close_file(queue);
    memory_add_buffers(shard, -capacity_of(queue));
    buffer_free(&queue->window);
    *queue = (struct follow_queue){0};
}
