/* File operations that wait for their result, for code that has an io to itself and nothing else to do. Each
 * returns what the operation's completion has (io.h): a count of bytes, 0, or -errno. */
#ifndef WEFT_IO_BLOCKING_H
#define WEFT_IO_BLOCKING_H

#include "base/slice.h"
#include "io/io.h"

/* The result of the one operation that has been submitted. */
static inline int64_t blocking_await(struct io *io)
{
    struct io_completion done;
    while (io_wait(io, INT64_MAX, &done, 1) == 0) continue;
    return done.result;
}

/* *file is NULL after an error. */
static inline int blocking_open(struct io *io, const char *path, int flags, struct io_file **file)
{
    *file = io_file_open(io, path, flags, io);
    const int error = (int)blocking_await(io);
    if (error) *file = NULL;
    return error;
}

/* *file may be NULL, and is afterwards. */
static inline int blocking_close(struct io *io, struct io_file **file)
{
    if (!*file) return 0;
    io_file_close(*file, io);
    *file = NULL;
    return (int)blocking_await(io);
}

static inline int64_t blocking_read(struct io *io, struct io_file *file, void *to, size_t len, uint64_t at)
{
    io_file_read(file, to, len, at, io);
    return blocking_await(io);
}

static inline int64_t blocking_write(struct io *io, struct io_file *file, struct slice bytes, uint64_t at)
{
    io_file_write(file, &(struct io_slice){bytes.ptr, bytes.len}, 1, at, io);
    return blocking_await(io);
}

static inline int blocking_sync(struct io *io, struct io_file *file)
{
    io_file_sync(file, io);
    return (int)blocking_await(io);
}

static inline int blocking_rename(struct io *io, const char *from, const char *to)
{
    io_file_rename(io, from, to, io);
    return (int)blocking_await(io);
}

#endif
