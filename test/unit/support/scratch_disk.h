/* One scratch file in memory, whose helper runs only when the test calls run_jobs(). `ops` opens it. */
#ifndef WEFT_TEST_UNIT_SUPPORT_SCRATCH_DISK_H
#define WEFT_TEST_UNIT_SUPPORT_SCRATCH_DISK_H

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/buffer.h"
#include "io/backend.h"
#include "io/scratch.h"

static struct {
    struct buffer bytes;
    bool is_open, fails_reads;
    struct io_scratch_job *jobs[3]; /* that wait for the helper */
    size_t job_count;
} disk;

static inline bool append_to_disk(struct io_scratch *file, const void *bytes, size_t len)
{
    buffer_append(&disk.bytes, bytes, len);
    file->error = -ENOSPC;
    return !disk.bytes.failed;
}

static inline bool read_disk(struct io_scratch *file, uint64_t offset, void *bytes, size_t len)
{
    assert_true(offset + len <= buffer_len(&disk.bytes));
    memcpy(bytes, disk.bytes.begin + offset, len);
    return !disk.fails_reads;
}

static inline void close_disk(struct io_scratch *file)
{
    buffer_free(&disk.bytes);
    memset(&disk, 0, sizeof disk);
}

static inline bool has_no_cache(struct io_scratch *file, uint64_t offset, void *bytes, size_t len)
{
    return false;
}

static inline void begin_job(struct io_scratch_job *job)
{
    assert_true(disk.job_count < ARRAY_LEN(disk.jobs));
    disk.jobs[disk.job_count++] = job;
}

static inline void run_jobs(void *unused)
{
    const size_t count = disk.job_count;
    disk.job_count = 0;
    for (size_t i = 0; i < count; i++) disk.jobs[i]->run(disk.jobs[i]);
}

static inline struct io_scratch *open_disk(struct io *io, const char *directory)
{
    static struct io_scratch file = {append_to_disk, read_disk, close_disk, has_no_cache, begin_job, 0, 0};
    assert_false(disk.is_open);
    disk.is_open = true;
    return &file;
}

static const struct io_ops ops = {.scratch_open = open_disk};

#endif
