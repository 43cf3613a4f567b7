/* Reads a WAL segment through a buffer of 1 MB, or of one block if that is larger. A segment may have been
 * written under a larger maxmemory, so nothing may hold it whole.
 *
 * The calls block, and need no event loop. One thread. Tests: test/unit/persist/log_recover_test.c,
 * test/blackbox/memory/headroom_test.py. */
#ifndef WEFT_PERSIST_WAL_WINDOW_H
#define WEFT_PERSIST_WAL_WINDOW_H

#include "base/slice.h"
#include "io/io.h"
#include "persist/wal/folder.h"
#include "record/block.h"

struct log_window {
    uint64_t file_bytes;
    int error; /* -errno of the first failure; all later views are empty */
    /* Private. */
    struct io *io;
    char *buffer;
    uint64_t at;
    size_t len, capacity;
    char path[LOG_PATH_MAX];
};

void log_window_open(struct log_window *window, struct io *io, const char *path);
void log_window_close(struct log_window *window); /* also of one that is all zeros, or closed */
/* At least `len` bytes from `at` on, unless the file ends before. Valid until the next call. */
struct slice log_window_view(struct log_window *window, uint64_t at, uint64_t len);
/* False: the file ends before the header does. It is not checked. */
bool log_window_read_header(struct log_window *window, uint64_t at, struct log_block *header);
/* The whole block at `at`, as a view. Empty: there is none, or it is damaged. */
struct slice log_window_read_block(struct log_window *window, uint64_t at, struct log_block *header);

/* A segment may have been written before, as another one (spare.c), and hold blocks of that behind its own.
 * Its own were written when its first one was durable; older ones were not, whatever their run and number. */
static inline bool log_segment_owns(const struct log_name *segment, const struct log_block *block)
{
    return block->run == segment->run && block->durable >= segment->number;
}

#endif
