/* See block.h. */
#include "record/block.h"

#include <string.h>

#include "base/crc.h"

#define CRC_FROM 8 /* behind magic and crc */

static uint32_t checksum(const void *block, uint64_t bytes)
{
    return crc32c(0, (const uint8_t *)block + CRC_FROM, sizeof(struct log_block) - CRC_FROM + bytes);
}

void log_block_seal(struct log_block *block, uint64_t bytes)
{
    block->magic = LOG_BLOCK_MAGIC;
    block->bytes = bytes;
    block->crc = checksum(block, bytes);
}

int64_t log_block_read(const uint8_t *data, uint64_t len, struct log_block *out)
{
    if (len < sizeof *out) return 0;
    memcpy(out, data, sizeof *out);
    bool is_block = out->magic == LOG_BLOCK_MAGIC && out->kind > 0 && out->kind < LOG_BLOCK_KINDS &&
                    out->bytes <= INT64_MAX - sizeof *out;
    if (!is_block) return -1;
    if (out->bytes > len - sizeof *out) return 0;
    if (checksum(data, out->bytes) != out->crc) return -1;
    return (int64_t)(sizeof *out + out->bytes);
}
