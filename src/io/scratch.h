/* A temporary file without a name, which goes when it is closed or the process ends. It is never synced, and
 * its calls block. One thread at a time, which need not be the one that opened it. */
#ifndef WEFT_IO_SCRATCH_H
#define WEFT_IO_SCRATCH_H

#include "io/io.h"

/* False: an error, or the file is too short. A failed append may have written a part. */
struct io_scratch {
    bool (*append)(struct io_scratch *file, const void *bytes, size_t len);
    bool (*read)(struct io_scratch *file, uint64_t offset, void *bytes, size_t len);
    void (*close)(struct io_scratch *file);
};

/* `directory` exists. NULL: an error. */
struct io_scratch *io_scratch_open(struct io *io, const char *directory);

#endif
