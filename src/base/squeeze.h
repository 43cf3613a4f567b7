/* squeeze: a stream of bytes, compressed block by block (zstd).
 *
 *   block = length of the packed bytes: 32 bits | packed bytes | zeros
 *
 * A block may refer to those before it, so small ones gain, too; they are read in their order, each one
 * completely when it is there.
 *
 * What is read is not trusted. A reader takes less than 1 MB, and no block gives more than SQUEEZE_BLOCK
 * bytes, or SQUEEZE_RATIO times its own: the writer adds zeros for that.
 *
 * Pure. Tests: test/unit/base/squeeze_test.c. */
#ifndef WEFT_BASE_SQUEEZE_H
#define WEFT_BASE_SQUEEZE_H

#include <stdbool.h>
#include <stddef.h>

#include "base/slice.h"

#define SQUEEZE_BLOCK (128u << 10)
#define SQUEEZE_RATIO 32

/* All zeros at first: memory is taken with the first block. After a failure they can only be freed. */
struct squeeze_writer {
    struct ZSTD_CCtx_s *context;
    char *block;
};
struct squeeze_reader {
    struct ZSTD_DCtx_s *context;
    char *plain;
};
void squeeze_writer_free(struct squeeze_writer *writer);
void squeeze_reader_free(struct squeeze_reader *reader);

/* One block of the parts' first SQUEEZE_BLOCK bytes, by which they get shorter. It is valid until the next
 * call. False: no memory. */
bool squeeze_write(struct squeeze_writer *writer, struct slice *parts, int count, struct slice *block);
/* `plain` is valid until the next call. False: it is no block, or there is no memory. */
bool squeeze_read(struct squeeze_reader *reader, struct slice block, struct slice *plain);

#endif
