/* A temporary file without a name, which goes when it is closed or the process ends. It is never synced.
 * Event loops use it through spill.h. One thread may read what has been appended while another appends. */
#ifndef WEFT_IO_SCRATCH_H
#define WEFT_IO_SCRATCH_H

#include "io/io.h"

struct io_scratch_job {
    void (*run)(struct io_scratch_job *job);
    struct io_scratch_job *next;
};

/* False: an error, or the file is too short. A failed append may have written a part. */
struct io_scratch {
    /* These three block. */
    bool (*append)(struct io_scratch *file, const void *bytes, size_t len);
    bool (*read)(struct io_scratch *file, uint64_t offset, void *bytes, size_t len);
    void (*close)(struct io_scratch *file);
    /* Also false if it would have to wait for the disk. */
    bool (*read_cached)(struct io_scratch *file, uint64_t offset, void *bytes, size_t len);
    /* Has a helper thread run the job, after those that were begun earlier. */
    void (*begin)(struct io_scratch_job *job);
    uint64_t leaves_bytes; /* an append fails with ENOSPC if it would leave less disk free */
    int error;             /* of the last append that has failed: -errno */
};

/* Does not wait for the disk: the first append makes the file, and `directory` if it is missing. NULL: an
 * error. */
struct io_scratch *io_scratch_open(struct io *io, const char *directory);

#endif
