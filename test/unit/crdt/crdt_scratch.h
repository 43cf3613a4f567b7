/* A disk in memory for the files of the queue (crdt/partition/queue/queue.h). Included once per program. */
#ifndef WEFT_TEST_CRDT_SCRATCH_H
#define WEFT_TEST_CRDT_SCRATCH_H

#include <errno.h>
#include <stdlib.h>

#include "base/buffer.h"
#include "io/backend.h"
#include "io/scratch.h"

struct partition;

static enum { DISK_WORKS, DISK_IS_FULL, DISK_IS_DAMAGED } scratch_disk;
static uint64_t scratch_reads;

struct memory_file {
    struct io_scratch base;
    struct buffer bytes;
};

static bool memory_file_append(struct io_scratch *file, const void *bytes, size_t len)
{
    struct buffer *contents = &((struct memory_file *)file)->bytes;
    if (scratch_disk != DISK_IS_FULL) buffer_append(contents, bytes, len);
    file->error = -ENOSPC;
    return scratch_disk != DISK_IS_FULL && !contents->failed;
}

static bool memory_file_read(struct io_scratch *file, uint64_t offset, void *bytes, size_t len)
{
    scratch_reads++;
    memcpy(bytes, ((struct memory_file *)file)->bytes.begin + offset, len);
    if (scratch_disk == DISK_IS_DAMAGED) ((char *)bytes)[len - 1] ^= 1;
    return true;
}

static void memory_file_close(struct io_scratch *file)
{
    buffer_free(&((struct memory_file *)file)->bytes);
    free(file);
}

static void memory_file_begin(struct io_scratch_job *job)
{
    job->run(job);
}

static struct io_scratch *memory_file_open(struct io *io, const char *directory)
{
    struct memory_file *file = calloc(1, sizeof *file);
    if (!file) return nullptr;
    file->base = (struct io_scratch){.append = memory_file_append,
                                     .read = memory_file_read,
                                     .read_cached = memory_file_read,
                                     .close = memory_file_close,
                                     .begin = memory_file_begin};
    return &file->base;
}

static struct io *find_memory_directory(struct partition *partition, char *directory)
{
    static const struct io_ops ops = {.scratch_open = memory_file_open};
    static struct io io = {.ops = &ops};
    *directory = 0;
    return &io;
}

#endif
