/* See squeeze.h. */
#include "base/squeeze.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <zstd.h>

#include "base/check.h"

#define LEVEL       1
#define WINDOW_BITS 17 /* so far back a block refers */
#define HEAD        sizeof(uint32_t)
#define ROOM        (HEAD + ZSTD_COMPRESSBOUND(SQUEEZE_BLOCK))

void squeeze_writer_free(struct squeeze_writer *writer)
{
    ZSTD_freeCCtx(writer->context);
    free(writer->block);
}

void squeeze_reader_free(struct squeeze_reader *reader)
{
    ZSTD_freeDCtx(reader->context);
    free(reader->plain);
}

static bool open_writer(struct squeeze_writer *writer)
{
    writer->context = ZSTD_createCCtx();
    writer->block = malloc(ROOM);
    return writer->context && writer->block &&
           !ZSTD_isError(ZSTD_CCtx_setParameter(writer->context, ZSTD_c_compressionLevel, LEVEL)) &&
           !ZSTD_isError(ZSTD_CCtx_setParameter(writer->context, ZSTD_c_windowLog, WINDOW_BITS));
}

bool squeeze_write(struct squeeze_writer *writer, struct slice *parts, int count, struct slice *block)
{
    if (!writer->context && !open_writer(writer)) return false;
    ZSTD_outBuffer out = {writer->block, ROOM, HEAD};
    size_t taken = 0;
    for (struct slice *part = parts; part < parts + count && taken < SQUEEZE_BLOCK; part++) {
        size_t room = SQUEEZE_BLOCK - taken;
        ZSTD_inBuffer in = {part->ptr, part->len < room ? part->len : room, 0};
        while (in.pos < in.size) {
            CHECK(out.pos < out.size);
            if (ZSTD_isError(ZSTD_compressStream(writer->context, &out, &in))) return false;
        }
        *part = (struct slice){part->ptr + in.size, part->len - in.size};
        taken += in.size;
    }
    if (ZSTD_flushStream(writer->context, &out) != 0) return false;
    uint32_t len = (uint32_t)(out.pos - HEAD);
    size_t least = taken / SQUEEZE_RATIO + 1, zeros = out.pos < least ? least - out.pos : 0;
    memcpy(writer->block, &len, HEAD);
    memset(writer->block + out.pos, 0, zeros);
    *block = (struct slice){writer->block, out.pos + zeros};
    return true;
}

static bool open_reader(struct squeeze_reader *reader)
{
    reader->context = ZSTD_createDCtx();
    reader->plain = malloc(SQUEEZE_BLOCK + 1); /* one more shows that it is too much */
    return reader->context && reader->plain &&
           !ZSTD_isError(ZSTD_DCtx_setParameter(reader->context, ZSTD_d_windowLogMax, WINDOW_BITS));
}

/* zstd would also read its formats of old, for which the bound of the window does not hold. */
static bool begins_stream(const ZSTD_inBuffer *in)
{
    const uint32_t magic = ZSTD_MAGICNUMBER;
    return in->size >= sizeof magic && !memcmp(in->src, &magic, sizeof magic);
}

bool squeeze_read(struct squeeze_reader *reader, struct slice block, struct slice *plain)
{
    uint32_t len;
    if (block.len < HEAD) return false;
    memcpy(&len, block.ptr, HEAD);
    if (len > block.len - HEAD) return false;
    ZSTD_inBuffer in = {block.ptr + HEAD, len, 0};
    if (!reader->context && !(begins_stream(&in) && open_reader(reader))) return false;
    size_t most = block.len < SQUEEZE_BLOCK / SQUEEZE_RATIO ? block.len * SQUEEZE_RATIO : SQUEEZE_BLOCK;
    ZSTD_outBuffer out = {reader->plain, most + 1, 0};
    while (in.pos < in.size && out.pos <= most) {
        size_t wanted = ZSTD_decompressStream(reader->context, &out, &in);
        if (wanted == 0 || ZSTD_isError(wanted)) return false; /* 0: an end, which no writer makes */
    }
    *plain = (struct slice){reader->plain, out.pos};
    return out.pos <= most;
}
