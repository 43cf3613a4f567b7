/* See window.h. */
#include "persist/wal/window.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"

#define WINDOW_BYTES (1U << 20)

void log_window_open(struct log_window *window, struct io *io, const char *path)
{
    const int64_t size = io_file_size(io, path);
    *window = (struct log_window){
        .io = io, .file_bytes = size < 0 ? 0 : (uint64_t)size, .error = size < 0 ? (int)size : 0};
    snprintf(window->path, sizeof window->path, "%s", path);
}

void log_window_close(struct log_window *window)
{
    free(window->buffer);
    window->buffer = NULL;
    window->len = window->capacity = 0;
}

/* Returns 0 or -errno. */
static int fill(struct log_window *window, uint64_t at, size_t len)
{
    if (len > window->capacity) {
        log_window_close(window);
        window->buffer = malloc(len);
        if (!window->buffer) return -ENOMEM;
        window->capacity = len;
    }
    const int64_t result = io_file_load_range(window->io, window->path, window->buffer, len, at);
    if (result != (int64_t)len) return result < 0 ? (int)result : -EIO;
    window->at = at;
    window->len = len;
    return 0;
}

struct slice log_window_view(struct log_window *window, uint64_t at, uint64_t len)
{
    if (window->error || at >= window->file_bytes) return SLICE("");
    const uint64_t left = window->file_bytes - at;
    if (at < window->at || at + min_u64(len, left) > window->at + window->len)
        window->error = fill(window, at, min_u64(len > WINDOW_BYTES ? len : WINDOW_BYTES, left));
    if (window->error) return SLICE("");
    return (struct slice){window->buffer + (at - window->at), window->at + window->len - at};
}

bool log_window_read_header(struct log_window *window, uint64_t at, struct log_block *header)
{
    const struct slice view = log_window_view(window, at, sizeof *header);
    if (view.len < sizeof *header) return false;
    memcpy(header, view.ptr, sizeof *header);
    return true;
}

struct slice log_window_read_block(struct log_window *window, uint64_t at, struct log_block *header)
{
    if (!log_window_read_header(window, at, header) || header->magic != LOG_BLOCK_MAGIC ||
        header->bytes > window->file_bytes - at - sizeof *header)
        return SLICE("");
    const struct slice view = log_window_view(window, at, sizeof *header + header->bytes);
    const int64_t len = log_block_read((const uint8_t *)view.ptr, view.len, header);
    return (struct slice){view.ptr, len > 0 ? (size_t)len : 0};
}
