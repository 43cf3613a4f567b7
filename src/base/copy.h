/* Copying large values to memory that is not in the CPU's caches. Tests: test/unit/base/vector_test.c. */
#ifndef WEFT_BASE_COPY_H
#define WEFT_BASE_COPY_H

#include <stddef.h>

#define COPY_STREAMED_MIN (16U << 10)

/* memcpy() for a destination that will not be read soon. From COPY_STREAMED_MIN bytes on, and with AVX2, it
 * uses non-temporal stores, which neither fetch the old contents nor evict anything from the caches. */
void copy_to_cold(void *to, const void *from, size_t len);

#endif
