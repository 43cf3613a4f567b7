/* See spill.h. */
#include "io/spill.h"

#include <stdlib.h>

#include "base/buffer.h"
#include "base/crc.h"

#define WINDOW_BYTES (64U << 10)

struct spill_block {
    struct buffer bytes; /* full, unless it is the last */
    size_t released;
};

static size_t at_most(uint64_t len, uint64_t limit)
{
    return len < limit ? len : limit;
}

static void free_blocks(struct spill *spill)
{
    for (size_t i = 0; i < spill->block_count; i++) buffer_free(&spill->blocks[i].bytes);
    free(spill->blocks);
    spill->blocks = NULL;
    spill->block_count = spill->memory_bytes = 0;
}

void spill_free(struct spill *spill)
{
    free_blocks(spill);
    if (spill->file) spill->file->close(spill->file);
    free(spill->window);
    *spill = (struct spill){0};
}

/* ---- writing ---- */

/* Only the first block grows by steps, since most spills stay small. */
static bool add_block(struct spill *spill)
{
    struct spill_block *blocks = realloc(spill->blocks, (spill->block_count + 1) * sizeof *blocks);
    if (!blocks) return false;
    spill->blocks = blocks;
    struct spill_block *block = &blocks[spill->block_count++];
    *block = (struct spill_block){.bytes.limit = SPILL_BLOCK_BYTES};
    return block == blocks || buffer_room(&block->bytes, SPILL_BLOCK_BYTES);
}

bool spill_append(struct spill *spill, const void *bytes, size_t len)
{
    for (size_t done = 0, piece; done < len; done += piece) {
        const size_t used = (spill->bytes - spill->file_bytes) % SPILL_BLOCK_BYTES;
        if (used == 0 && !add_block(spill)) return false;
        struct buffer *last = &spill->blocks[spill->block_count - 1].bytes;
        piece = at_most(len - done, SPILL_BLOCK_BYTES - used);
        buffer_append(last, (const char *)bytes + done, piece);
        if (last->failed) return false;
        spill->bytes += piece;
        spill->memory_bytes += piece;
    }
    return true;
}

/* The window is allocated here, so that reading needs no memory. */
static bool open_file(struct spill *spill, struct io *io, const char *directory)
{
    io_dir_make(io, directory); /* a failure shows when the file is opened */
    spill->window = malloc(WINDOW_BYTES);
    spill->file = spill->window ? io_scratch_open(io, directory) : NULL;
    return spill->file != NULL;
}

bool spill_write_out(struct spill *spill, struct io *io, const char *directory)
{
    CHECK(spill->file_bytes + spill->memory_bytes == spill->bytes);
    if (spill->memory_bytes == 0) return true;
    uint32_t crc = spill->file_crc;
    bool works = !spill->has_write_failed && (spill->file || open_file(spill, io, directory));
    for (size_t i = 0; i < spill->block_count && works; i++) {
        const struct buffer *block = &spill->blocks[i].bytes;
        works = spill->file->append(spill->file, block->begin, buffer_len(block));
        crc = crc32c(crc, block->begin, buffer_len(block));
    }
    spill->has_write_failed = !works;
    if (!works) return false;
    spill->file_crc = crc;
    spill->file_bytes = spill->bytes;
    free_blocks(spill);
    return true;
}

/* ---- reading ---- */

static bool move_window(struct spill *spill, uint64_t offset)
{
    const size_t len = at_most(spill->file_bytes - offset, WINDOW_BYTES);
    const bool works = spill->file->read(spill->file, offset, spill->window, len);
    spill->window_at = offset;
    spill->window_len = works ? len : 0;
    return works;
}

enum spill_check spill_check_some(struct spill *spill)
{
    if (spill->checked_bytes < spill->file_bytes) {
        if (!move_window(spill, spill->checked_bytes)) return SPILL_DAMAGED;
        spill->checked_crc = crc32c(spill->checked_crc, spill->window, spill->window_len);
        spill->checked_bytes += spill->window_len;
    }
    if (spill->checked_bytes < spill->file_bytes) return SPILL_UNCHECKED;
    return spill->checked_crc == spill->file_crc ? SPILL_INTACT : SPILL_DAMAGED;
}

/* Where the byte at `offset` is in memory, and how many follow there. NULL: the file cannot be read. */
static const char *find(struct spill *spill, uint64_t offset, size_t *len)
{
    if (offset >= spill->file_bytes) {
        const struct buffer *block = &spill->blocks[(offset - spill->file_bytes) / SPILL_BLOCK_BYTES].bytes;
        const size_t at = (offset - spill->file_bytes) % SPILL_BLOCK_BYTES;
        CHECK(at < buffer_len(block));
        *len = buffer_len(block) - at;
        return block->begin + at;
    }
    const bool is_in_window = offset >= spill->window_at && offset - spill->window_at < spill->window_len;
    if (!is_in_window && !move_window(spill, offset)) return NULL;
    *len = spill->window_len - (offset - spill->window_at);
    return spill->window + (offset - spill->window_at);
}

bool spill_read(struct spill *spill, uint64_t offset, void *bytes, size_t len)
{
    CHECK(offset + len <= spill->bytes);
    for (size_t done = 0, piece; done < len; done += piece) {
        const char *found = find(spill, offset + done, &piece);
        if (!found) return false;
        piece = at_most(piece, len - done);
        memcpy((char *)bytes + done, found, piece);
    }
    return true;
}

void spill_release(struct spill *spill, uint64_t offset, size_t len)
{
    const uint64_t end = offset + len;
    CHECK(end <= spill->bytes);
    for (uint64_t at = offset > spill->file_bytes ? offset : spill->file_bytes, piece; at < end;
         at += piece) {
        struct spill_block *block = &spill->blocks[(at - spill->file_bytes) / SPILL_BLOCK_BYTES];
        piece = at_most(end - at, SPILL_BLOCK_BYTES - (at - spill->file_bytes) % SPILL_BLOCK_BYTES);
        block->released += piece;
        CHECK(block->released <= buffer_len(&block->bytes));
        if (block->released < buffer_len(&block->bytes)) continue;
        spill->memory_bytes -= block->released;
        buffer_free(&block->bytes);
    }
}
