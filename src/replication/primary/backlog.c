/* See backlog.h. All blocks are full but the newest, and the ring is a whole number of them. */
#include "replication/primary/backlog.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"

#define BLOCK        BACKLOG_BLOCK_BYTES
#define WRITE_BLOCKS 16 /* at once */

struct backlog_block {
    struct backlog_block *next;
    uint64_t offset;
    char bytes[BLOCK];
};

/* ---- memory ---- */

static struct backlog_block *take_oldest(struct backlog *b)
{
    struct backlog_block *block = b->oldest;
    b->oldest = block->next;
    if (!b->oldest) b->newest = NULL;
    b->in_memory += BLOCK;
    return block;
}

void backlog_begin(struct backlog *b, uint64_t offset)
{
    for (; b->writing > 0; b->writing--) {
        struct backlog_block *block = take_oldest(b);
        block->next = b->orphans;
        b->orphans = block;
    }
    while (b->oldest) free(take_oldest(b));
    b->first = b->in_memory = b->end = offset;
    b->longest = 0;
}

static bool append(struct backlog *b, struct slice bytes)
{
    while (bytes.len > 0) {
        if (!b->newest || b->end == b->newest->offset + BLOCK) {
            struct backlog_block *block = malloc(sizeof *block);
            if (!block) return false;
            block->next = NULL;
            block->offset = b->end;
            *(b->newest ? &b->newest->next : &b->oldest) = block;
            b->newest = block;
        }
        size_t at = b->end - b->newest->offset, len = bytes.len < BLOCK - at ? bytes.len : BLOCK - at;
        memcpy(b->newest->bytes + at, bytes.ptr, len);
        b->end += len;
        bytes = (struct slice){bytes.ptr + len, bytes.len - len};
    }
    return true;
}

bool backlog_append(struct backlog *b, const struct backlog_limits *limits, const struct slice *parts,
                    int count)
{
    uint64_t held = b->end - b->in_memory, before = b->end;
    if (held > limits->memory_bytes + limits->late_bytes + b->longest) return false;
    for (int i = 0; i < count; i++)
        if (!append(b, parts[i])) return false;
    if (held <= limits->memory_bytes || b->end - before > b->longest) b->longest = b->end - before;
    return true;
}

struct slice backlog_look(const struct backlog *b, uint64_t offset)
{
    CHECK(b->in_memory <= offset && offset < b->end);
    const struct backlog_block *block = offset >= b->newest->offset ? b->newest : b->oldest;
    while (offset >= block->offset + BLOCK) block = block->next;
    uint64_t end = block == b->newest ? b->end : block->offset + BLOCK;
    return (struct slice){block->bytes + (offset - block->offset), end - offset};
}

/* ---- the file ---- */

static void open_file(struct backlog *b, const struct backlog_limits *limits)
{
    b->file_bytes = limits->disk_bytes;
    if (asprintf(&b->path, "%s/%s", limits->folder, b->name) < 0) {
        b->error = -ENOMEM;
    } else {
        int flags = IO_FILE_READ | IO_FILE_WRITE | IO_FILE_CREATE | IO_FILE_EXCLUSIVE;
        b->file = io_file_open(b->io, b->path, flags, b->user);
        b->state = BACKLOG_OPENS;
    }
}

/* On a helper thread: the new file loses its name, and may take half of the free space. */
static int measure(struct io *io, struct io_file_job *job)
{
    struct backlog *b = OWNER_OF(job, struct backlog, job);
    const int64_t free_bytes = io_disk_free(io, b->path);
    io_file_remove(io, b->path);
    if (free_bytes < 0) return (int)free_bytes;
    if (b->file_bytes > (uint64_t)free_bytes / 2) b->file_bytes = (uint64_t)free_bytes / 2;
    b->file_bytes -= b->file_bytes % BLOCK;
    return b->file_bytes ? 0 : -ENOSPC;
}

/* Some of `blocks`, up to the ring's end. What they take the place of is given up first. */
static void write_blocks(struct backlog *b, uint64_t blocks)
{
    struct io_slice slices[WRITE_BLOCKS];
    if (b->first == b->in_memory) b->file_begin = b->in_memory;
    uint64_t at = (b->in_memory - b->file_begin) % b->file_bytes;
    const struct backlog_block *block = b->oldest;
    for (; b->writing < blocks && b->writing < WRITE_BLOCKS && at + b->writing * BLOCK < b->file_bytes;
         block = block->next)
        slices[b->writing++] = (struct io_slice){block->bytes, BLOCK};
    uint64_t end = b->in_memory + b->writing * BLOCK;
    if (end - b->first > b->file_bytes) b->first = end - b->file_bytes;
    io_file_write(b->file, slices, (int)b->writing, at, b->user);
    b->state = BACKLOG_WRITES;
}

void backlog_step(struct backlog *b, const struct backlog_limits *limits, uint64_t needed)
{
    while (b->state == BACKLOG_RESTS) {
        uint64_t held = b->end - b->in_memory;
        uint64_t blocks = held > limits->memory_bytes ? (held - limits->memory_bytes) / BLOCK : 0;
        if (needed >= b->in_memory || b->error) b->first = b->in_memory;
        if (blocks == 0) return;
        if (needed >= b->in_memory + BLOCK || b->error || limits->disk_bytes < BLOCK) {
            free(take_oldest(b));
            b->first = b->in_memory;
        } else if (b->file) {
            write_blocks(b, blocks);
        } else {
            open_file(b, limits);
        }
    }
}

void backlog_done(struct backlog *b, int64_t result)
{
    if (b->state == BACKLOG_OPENS && result >= 0) {
        b->state = BACKLOG_MEASURES;
        b->job.run = measure;
        if (io_file_job_begin(b->io, &b->job, b->user)) return;
        result = measure(b->io, &b->job);
    }
    if (result < 0 && b->state != BACKLOG_CLOSES) b->error = (int)result;
    if (b->state == BACKLOG_OPENS) b->file = NULL;
    if (b->state == BACKLOG_OPENS || b->state == BACKLOG_MEASURES) free(b->path);
    for (; b->writing > 0; b->writing--) free(take_oldest(b));
    for (struct backlog_block *block; (block = b->orphans); free(block)) b->orphans = block->next;
    if (b->error) b->first = b->in_memory;
    b->state = BACKLOG_RESTS;
}

bool backlog_tidy(struct backlog *b)
{
    if (b->state != BACKLOG_RESTS || b->reads > 0 || b->first < b->in_memory) return false;
    b->error = 0;
    if (!b->file) return true;
    io_file_close(b->file, b->user);
    b->file = NULL;
    b->state = BACKLOG_CLOSES;
    return false;
}

size_t backlog_read(struct backlog *b, uint64_t offset, void *buffer, void *user)
{
    CHECK(b->first <= offset && offset < b->in_memory);
    uint64_t at = (offset - b->file_begin) % b->file_bytes;
    size_t len = BLOCK - at % BLOCK;
    io_file_read(b->file, buffer, len, at, user);
    b->reads++;
    return len;
}
