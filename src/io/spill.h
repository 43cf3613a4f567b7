/* Bytes that are appended now and read later, and that their owner can move from memory to a scratch file.
 *
 *     0                file_bytes                              bytes
 *     |     the file     | block | block | ...     | last block |
 *
 * An event loop never has to wait for the disk: a helper thread writes, closes the file, and reads what the
 * system has not cached. Nobody is woken, so the owner asks again while spill_is_writing() or after
 * SPILL_WAITS.
 *
 * If the file cannot be written the bytes stay in memory, and a reader can free each block as soon as it is
 * done with it. All zeros: empty. One thread at a time. Tests: test/unit/io/spill_test.c. */
#ifndef WEFT_IO_SPILL_H
#define WEFT_IO_SPILL_H

#include "base/slice.h"
#include "io/scratch.h"

#define SPILL_BLOCK_BYTES (4U << 20) /* so large that free() returns it to the kernel */

struct spill {
    uint64_t bytes, file_bytes, memory_bytes;
    int error; /* -errno: the file cannot be written */
    /* Called while spill_read() waits for the helper. NULL: the calling thread reads, and may block. */
    void (*await)(void *context);
    void *context;
    size_t window_bytes;   /* read at a time; 0: the default. Set before the first write */
    uint64_t leaves_bytes; /* see struct io_scratch */
    /* Private. */
    struct spill_block *blocks;
    size_t block_count;
    size_t writing_count; /* so many of them are with the helper */
    struct spill_disk *disk;
    uint32_t file_crc, checked_crc;
    uint64_t checked_bytes;
};

void spill_free(struct spill *spill); /* it is empty afterwards */

/* ---- writing ---- */

/* False: no memory. The spill is then fit only to be freed. */
bool spill_append(struct spill *spill, const void *bytes, size_t len);
/* Fills an empty spill with a file, which has no checksum. False: no memory, and the file is closed. */
bool spill_adopt(struct spill *spill, struct io_scratch *file, uint64_t bytes);

/* These three move bytes to a file in `directory`, before anything is released. After an `error`, the bytes
 * stay in memory, and so do all later ones. */
void spill_write_out(struct spill *spill, struct io *io, const char *directory); /* all, and blocks */
/* All, on the helper, unless that is still writing. */
void spill_write_behind(struct spill *spill, struct io *io, const char *directory);
void spill_collect(struct spill *spill); /* frees the blocks of a write that has ended */

static inline bool spill_is_writing(const struct spill *spill)
{
    return spill->writing_count != 0;
}

/* Should the owner stop appending? */
static inline bool spill_is_behind(const struct spill *spill)
{
    return spill_is_writing(spill) && spill->memory_bytes >= SPILL_BLOCK_BYTES;
}

/* ---- reading, which is cheap in ascending order ---- */

enum spill_result { SPILL_READY, SPILL_WAITS, SPILL_UNREADABLE };
/* Never blocks. Finds at least one of the bytes from `offset` on. They are valid until the next call. */
enum spill_result spill_peek(struct spill *spill, uint64_t offset, struct slice *bytes);
bool spill_read(struct spill *spill, uint64_t offset, void *bytes, size_t len); /* see `await` */

enum spill_check { SPILL_INTACT, SPILL_UNCHECKED, SPILL_DAMAGED };
/* Reads and verifies a further piece of the file. Call it until it is no longer SPILL_UNCHECKED. */
enum spill_check spill_check_some(struct spill *spill);
/* These bytes are not read or released again, and nothing more is appended or written. */
void spill_release(struct spill *spill, uint64_t offset, size_t len);

#endif
