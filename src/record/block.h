/* block: what weft's own files consist of: segments of the write-ahead log and images. A file is a run of
 * blocks; a block is a header and whole change records (record/record.h).
 *
 *   | magic 4 | crc 4 | run 4 | partition 2 | kind 1 | flags 1 | bytes 8 | number 8 | epoch 8 | durable 8 |
 *   time 8 |
 *   | records: `bytes` of them
 *    |
 *
 * crc is CRC32C over all that stands behind it. Numbers of blocks rise by one within a run, over all its
 * segments, so a block of an older life of the file, or one that is missing, is noticed. `durable` is the
 * number up to which blocks were known to be synced when this one was made: that tells a torn tail, which a
 * crash leaves, from damage.
 *
 * All integers little endian. Pure; any thread. Tests: test/unit/persist/log_recover_test.c. */
#ifndef WEFT_RECORD_BLOCK_H
#define WEFT_RECORD_BLOCK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define LOG_BLOCK_MAGIC 0x74666577u /* "weft" */

#define LOG_LIBRARY_PARTITION 0 /* its part of a snapshot also holds the function libraries */

enum log_block_kind {
    LOG_BLOCK_BEGIN = 1, /* a file begins; no records */
    LOG_BLOCK_UNITS,     /* whole units, those of each partition in their order */
    LOG_BLOCK_IMAGE,     /* of one partition, a part of its image */
    LOG_BLOCK_IMAGED,    /* the last part of it; at the end 8 bytes: the partition's sequence by then */
    LOG_BLOCK_END,       /* an image ends, and all partitions are in it */
    LOG_BLOCK_KINDS
};
enum { LOG_BLOCK_EPOCH_ENDS = 1 }; /* flags: the last block of its epoch */

struct log_block {
    uint32_t magic, crc, run;
    uint16_t partition;
    uint8_t kind, flags;
    uint64_t bytes, number, epoch, durable;
    int64_t time_ms;
};
_Static_assert(sizeof(struct log_block) == 56, "no padding: it is written as it is");

/* Fills in magic, crc and bytes; the records stand behind the header. */
void log_block_seal(struct log_block *block, uint64_t bytes);

/* Bytes of the block that `data` begins with, header included; 0: more are needed (`data` is the beginning
 * of a block, as far as it goes), -1: this is none, or its checksum is wrong. */
int64_t log_block_read(const uint8_t *data, uint64_t len, struct log_block *out);

#endif
