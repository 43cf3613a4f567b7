/* A thread that writes lines for other threads, so that a file that hangs does not hang them.
 *
 * A caller waits until its line is written, which keeps the line ahead of whatever the caller does next. It
 * gives up once the oldest unwritten line is WRITER_PATIENCE_US old. So a hang delays callers only at its
 * beginning, and later lines queue up to a bound.
 *
 * Real worlds only; any thread. It lasts until the process ends.
 * Tests: test/blackbox/cluster/hung_disk_test.py. */
#ifndef WEFT_IO_WRITER_H
#define WEFT_IO_WRITER_H

#include <stddef.h>
#include <stdint.h>

constexpr int64_t WRITER_PATIENCE_US = 250000;

struct io_writer;

/* `write` gets each line on the new thread. nullptr: `error` is -errno. */
struct io_writer *io_writer_start(const char *name, void (*write)(const char *line, size_t len), int *error);
/* False: the queue is full, and the line is dropped. */
[[nodiscard]] bool io_writer_put(struct io_writer *writer, const char *line, size_t len);
/* Waits for all queued lines. False: that has taken too long. */
[[nodiscard]] bool io_writer_drain(struct io_writer *writer, int64_t patience_us);

#endif
