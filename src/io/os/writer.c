/* See writer.h. */
#include "io/writer.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "io/os/posix.h"
#include "io/world.h"

constexpr size_t QUEUE_BYTES = 1 << 20;

struct io_writer {
    void (*write)(const char *line, size_t len);
    pthread_mutex_t lock;
    pthread_cond_t has_lines, has_written;
    uint64_t put_count, written_count;
    int64_t busy_since_us; /* when a line was put into the empty queue */
    /* Each line follows its length. Both offsets return to 0 whenever the queue is empty. */
    size_t begin, end;
    char queue[QUEUE_BYTES];
};

static void run(void *argument)
{
    struct io_writer *writer = argument;
    pthread_mutex_lock(&writer->lock);
    for (;;) {
        while (writer->begin == writer->end) pthread_cond_wait(&writer->has_lines, &writer->lock);
        const char *record = writer->queue + writer->begin;
        size_t len;
        memcpy(&len, record, sizeof len);
        pthread_mutex_unlock(&writer->lock);
        writer->write(record + sizeof len, len);
        pthread_mutex_lock(&writer->lock);
        writer->begin += sizeof len + len;
        if (writer->begin == writer->end) writer->begin = writer->end = 0;
        writer->written_count++;
        pthread_cond_broadcast(&writer->has_written);
    }
}

struct io_writer *io_writer_start(const char *name, void (*write)(const char *line, size_t len), int *error)
{
    struct io_writer *writer = calloc(1, sizeof *writer);
    *error = -ENOMEM;
    if (!writer) return nullptr;
    writer->write = write;
    pthread_mutex_init(&writer->lock, nullptr);
    pthread_cond_init(&writer->has_lines, nullptr);
    pthread_cond_init(&writer->has_written, nullptr);
    *error = io_thread_detached(name, run, writer);
    if (!*error) return writer;
    free(writer);
    return nullptr;
}

/* With the lock held: waits for the lines that have been put so far. */
static void await_lines(struct io_writer *writer, int64_t until_us)
{
    const struct timespec until = {.tv_sec = until_us / 1000000, .tv_nsec = until_us % 1000000 * 1000};
    const uint64_t count = writer->put_count;
    int error = 0;
    while (writer->written_count < count && !error)
        error = pthread_cond_clockwait(&writer->has_written, &writer->lock, CLOCK_MONOTONIC, &until);
}

bool io_writer_put(struct io_writer *writer, const char *line, size_t len)
{
    pthread_mutex_lock(&writer->lock);
    const bool has_room = sizeof len + len <= QUEUE_BYTES - writer->end;
    if (has_room) {
        if (!writer->end) writer->busy_since_us = posix_monotonic_us();
        memcpy(writer->queue + writer->end, &len, sizeof len);
        memcpy(writer->queue + writer->end + sizeof len, line, len);
        writer->end += sizeof len + len;
        writer->put_count++;
        pthread_cond_signal(&writer->has_lines);
        await_lines(writer, writer->busy_since_us + WRITER_PATIENCE_US);
    }
    pthread_mutex_unlock(&writer->lock);
    return has_room;
}

bool io_writer_drain(struct io_writer *writer, int64_t patience_us)
{
    pthread_mutex_lock(&writer->lock);
    await_lines(writer, posix_monotonic_us() + patience_us);
    const bool is_empty = !writer->end;
    pthread_mutex_unlock(&writer->lock);
    return is_empty;
}
