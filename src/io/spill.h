/* Bytes that are appended now and read later, and that their owner can move from memory to a scratch file.
 *
 *     0                file_bytes                              bytes
 *     |     the file     | block | block | ...     | last block |
 *
 * If the file cannot be written they stay in memory, and a reader can free each block as soon as it is done
 * with it. All zeros: empty. One thread at a time. Tests: test/unit/io/spill_test.c. */
#ifndef WEFT_IO_SPILL_H
#define WEFT_IO_SPILL_H

#include "io/scratch.h"

#define SPILL_BLOCK_BYTES (4U << 20) /* so large that free() returns it to the kernel */

struct spill {
    uint64_t bytes, file_bytes, memory_bytes;
    struct spill_block *blocks;
    size_t block_count;
    struct io_scratch *file;
    bool has_write_failed;
    uint32_t file_crc, checked_crc;
    uint64_t checked_bytes;
    char *window; /* a copy of the part of the file that was read last */
    uint64_t window_at;
    size_t window_len;
};

/* False: no memory. The spill is then fit only to be freed. */
bool spill_append(struct spill *spill, const void *bytes, size_t len);
/* Moves all to the file, before anything is released. Makes `directory` if it is missing. False: the bytes
 * stay in memory, and so do all later ones. */
bool spill_write_out(struct spill *spill, struct io *io, const char *directory);

enum spill_check { SPILL_INTACT, SPILL_UNCHECKED, SPILL_DAMAGED };
/* Verifies a further piece of the file. Call it until it is no longer SPILL_UNCHECKED. */
enum spill_check spill_check_some(struct spill *spill);
/* Cheap in ascending order. False: the file cannot be read. */
bool spill_read(struct spill *spill, uint64_t offset, void *bytes, size_t len);
/* These bytes are not read or released again, and nothing more is appended. */
void spill_release(struct spill *spill, uint64_t offset, size_t len);
void spill_free(struct spill *spill); /* it is empty afterwards */

#endif
