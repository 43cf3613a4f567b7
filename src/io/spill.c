/* See spill.h. */
#include "io/spill.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/buffer.h"
#include "base/crc.h"

#define WINDOW_BYTES (64U << 10)

struct spill_block {
    struct buffer bytes;
    uint64_t offset;
    size_t released;
};

/* What the helper uses. It outlives the spill until the helper has closed the file. */
struct spill_disk {
    struct io_scratch *file;
    struct {
        struct io_scratch_job job;
        _Atomic bool is_running;
        struct slice *slices;
        size_t count;
        uint32_t crc;
        int error;
    } write;
    struct {
        struct io_scratch_job job;
        _Atomic bool is_running;
        bool has_failed;
        uint64_t offset;
        size_t len;
    } read;
    struct {
        struct io_scratch_job job;
        struct spill_block *blocks; /* that the write may still use */
        size_t block_count;
    } end;
    bool has_helper;
    char window[]; /* what was read last. It is allocated early, so that reading cannot fail */
};

static void free_blocks(struct spill_block *blocks, size_t count)
{
    for (size_t i = 0; i < count; i++) buffer_free(&blocks[i].bytes);
    free(blocks);
}

/* ---- jobs ---- */

static void write_slices(struct io_scratch_job *job)
{
    struct spill_disk *disk = OWNER_OF(job, struct spill_disk, write.job);
    for (size_t i = 0; i < disk->write.count && !disk->write.error; i++) {
        const struct slice bytes = disk->write.slices[i];
        if (!disk->file->append(disk->file, bytes.ptr, bytes.len)) disk->write.error = disk->file->error;
        disk->write.crc = crc32c(disk->write.crc, bytes.ptr, bytes.len);
    }
    free(disk->write.slices);
    atomic_store(&disk->write.is_running, false);
}

static void read_window(struct io_scratch_job *job)
{
    struct spill_disk *disk = OWNER_OF(job, struct spill_disk, read.job);
    disk->read.has_failed = !disk->file->read(disk->file, disk->read.offset, disk->window, disk->read.len);
    atomic_store(&disk->read.is_running, false);
}

static void end_disk(struct io_scratch_job *job)
{
    struct spill_disk *disk = OWNER_OF(job, struct spill_disk, end.job);
    free_blocks(disk->end.blocks, disk->end.block_count);
    disk->file->close(disk->file);
    free(disk);
}

static void run(struct spill_disk *disk, struct io_scratch_job *job, bool may_block)
{
    disk->has_helper |= !may_block;
    if (may_block)
        job->run(job);
    else
        disk->file->begin(job);
}

void spill_free(struct spill *spill)
{
    struct spill_disk *disk = spill->disk;
    if (spill_is_writing(spill)) {
        disk->end.blocks = spill->blocks;
        disk->end.block_count = spill->block_count;
    } else {
        free_blocks(spill->blocks, spill->block_count);
    }
    if (disk) run(disk, &disk->end.job, !disk->has_helper);
    *spill = (struct spill){0};
}

/* ---- writing ---- */

static bool is_full(const struct spill_block *block)
{
    return buffer_len(&block->bytes) == SPILL_BLOCK_BYTES;
}

/* A block grows by steps unless it follows a full one, since most spills stay small. */
static bool add_block(struct spill *spill)
{
    struct spill_block *blocks = realloc(spill->blocks, (spill->block_count + 1) * sizeof *blocks);
    if (!blocks) return false;
    spill->blocks = blocks;
    struct spill_block *block = &blocks[spill->block_count++];
    *block = (struct spill_block){.bytes.limit = SPILL_BLOCK_BYTES, .offset = spill->bytes};
    return block == blocks || !is_full(block - 1) || buffer_room(&block->bytes, SPILL_BLOCK_BYTES);
}

bool spill_append(struct spill *spill, const void *bytes, size_t len)
{
    for (size_t done = 0, piece; done < len; done += piece) {
        const size_t count = spill->block_count;
        if ((count == spill->writing_count || is_full(&spill->blocks[count - 1])) && !add_block(spill))
            return false;
        struct buffer *last = &spill->blocks[spill->block_count - 1].bytes;
        piece = min_u64(len - done, SPILL_BLOCK_BYTES - buffer_len(last));
        buffer_append(last, (const char *)bytes + done, piece);
        if (last->failed) return false;
        spill->bytes += piece;
        spill->memory_bytes += piece;
    }
    return true;
}

/* Takes the file, which may be NULL. */
static bool attach(struct spill *spill, struct io_scratch *file)
{
    if (!spill->window_bytes) spill->window_bytes = WINDOW_BYTES;
    struct spill_disk *disk = file ? malloc(sizeof *disk + spill->window_bytes) : NULL;
    if (!disk) {
        if (file) file->close(file);
        return false;
    }
    memset(disk, 0, offsetof(struct spill_disk, window));
    disk->file = file;
    disk->write.job.run = write_slices;
    disk->read.job.run = read_window;
    disk->end.job.run = end_disk;
    spill->disk = disk;
    return true;
}

bool spill_adopt(struct spill *spill, struct io_scratch *file, uint64_t bytes)
{
    CHECK(!spill->bytes && !spill->disk);
    if (!attach(spill, file)) return false;
    spill->disk->has_helper = true;
    spill->bytes = spill->file_bytes = bytes;
    return true;
}

void spill_collect(struct spill *spill)
{
    const size_t count = spill->writing_count;
    if (!count || atomic_load(&spill->disk->write.is_running)) return;
    spill->writing_count = 0;
    spill->error = spill->disk->write.error;
    if (spill->error) return;
    spill->file_crc = spill->disk->write.crc;
    for (size_t i = 0; i < count; i++) {
        spill->file_bytes += buffer_len(&spill->blocks[i].bytes);
        spill->memory_bytes -= buffer_len(&spill->blocks[i].bytes);
        buffer_free(&spill->blocks[i].bytes);
    }
    spill->block_count -= count;
    memmove(spill->blocks, spill->blocks + count, spill->block_count * sizeof *spill->blocks);
}

static void begin_write(struct spill *spill, struct io *io, const char *directory, bool may_block)
{
    CHECK(spill->file_bytes + spill->memory_bytes == spill->bytes);
    spill_collect(spill);
    if (!spill->memory_bytes || spill->error || spill_is_writing(spill)) return;
    const bool has_file = spill->disk || attach(spill, io_scratch_open(io, directory));
    struct slice *slices = has_file ? malloc(spill->block_count * sizeof *slices) : NULL;
    if (!slices) {
        spill->error = -ENOMEM;
        return;
    }
    struct spill_disk *disk = spill->disk;
    for (size_t i = 0; i < spill->block_count; i++)
        slices[i] = (struct slice){spill->blocks[i].bytes.begin, buffer_len(&spill->blocks[i].bytes)};
    disk->file->leaves_bytes = spill->leaves_bytes;
    disk->write.slices = slices;
    disk->write.count = spill->writing_count = spill->block_count;
    atomic_store(&disk->write.is_running, true);
    run(disk, &disk->write.job, may_block);
}

void spill_write_out(struct spill *spill, struct io *io, const char *directory)
{
    begin_write(spill, io, directory, true);
    spill_collect(spill);
}

void spill_write_behind(struct spill *spill, struct io *io, const char *directory)
{
    begin_write(spill, io, directory, false);
}

/* ---- reading ---- */

static struct spill_block *find_block(const struct spill *spill, uint64_t offset)
{
    size_t first = 0;
    for (size_t end = spill->block_count; first + 1 < end;) {
        const size_t middle = (first + end) / 2;
        *(spill->blocks[middle].offset <= offset ? &first : &end) = middle;
    }
    return &spill->blocks[first];
}

static enum spill_result find(struct spill *spill, uint64_t offset, struct slice *bytes, bool may_block)
{
    struct spill_disk *disk = spill->disk;
    CHECK(offset < spill->bytes);
    if (offset >= spill->file_bytes) {
        const struct spill_block *block = find_block(spill, offset);
        const size_t at = offset - block->offset;
        CHECK(at < buffer_len(&block->bytes));
        *bytes = (struct slice){block->bytes.begin + at, buffer_len(&block->bytes) - at};
        return SPILL_READY;
    }
    if (atomic_load(&disk->read.is_running)) return SPILL_WAITS;
    if (!disk->read.has_failed && offset - disk->read.offset >= disk->read.len) {
        disk->read.offset = offset;
        disk->read.len = min_u64(spill->file_bytes - offset, spill->window_bytes);
        if (may_block || !disk->file->read_cached(disk->file, offset, disk->window, disk->read.len)) {
            atomic_store(&disk->read.is_running, true);
            run(disk, &disk->read.job, may_block);
            if (!may_block) return SPILL_WAITS;
        }
    }
    if (disk->read.has_failed) return SPILL_UNREADABLE;
    const size_t at = offset - disk->read.offset;
    *bytes = (struct slice){disk->window + at, disk->read.len - at};
    return SPILL_READY;
}

enum spill_result spill_peek(struct spill *spill, uint64_t offset, struct slice *bytes)
{
    return find(spill, offset, bytes, false);
}

static bool await_bytes(struct spill *spill, uint64_t offset, struct slice *bytes)
{
    enum spill_result result;
    while ((result = find(spill, offset, bytes, !spill->await)) == SPILL_WAITS) {
        CHECK(spill->await);
        spill->await(spill->context);
    }
    return result == SPILL_READY;
}

bool spill_read(struct spill *spill, uint64_t offset, void *bytes, size_t len)
{
    CHECK(offset + len <= spill->bytes);
    for (size_t done = 0, piece; done < len; done += piece) {
        struct slice found;
        if (!await_bytes(spill, offset + done, &found)) return false;
        piece = min_u64(found.len, len - done);
        memcpy((char *)bytes + done, found.ptr, piece);
    }
    return true;
}

enum spill_check spill_check_some(struct spill *spill)
{
    if (spill->checked_bytes < spill->file_bytes) {
        struct slice found;
        if (!await_bytes(spill, spill->checked_bytes, &found)) return SPILL_DAMAGED;
        spill->checked_crc = crc32c(spill->checked_crc, found.ptr, found.len);
        spill->checked_bytes += found.len;
    }
    if (spill->checked_bytes < spill->file_bytes) return SPILL_UNCHECKED;
    return spill->checked_crc == spill->file_crc ? SPILL_INTACT : SPILL_DAMAGED;
}

void spill_release(struct spill *spill, uint64_t offset, size_t len)
{
    const uint64_t end = offset + len;
    CHECK(end <= spill->bytes);
    for (uint64_t at = offset > spill->file_bytes ? offset : spill->file_bytes, piece; at < end;
         at += piece) {
        struct spill_block *block = find_block(spill, at);
        piece = min_u64(end - at, block->offset + buffer_len(&block->bytes) - at);
        block->released += piece;
        CHECK(piece && block->released <= buffer_len(&block->bytes));
        if (block->released < buffer_len(&block->bytes) || block < spill->blocks + spill->writing_count)
            continue;
        spill->memory_bytes -= block->released;
        buffer_free(&block->bytes);
    }
}
