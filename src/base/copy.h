/* Copying large values to memory that is not in the CPU's caches. Tests: test/unit/base/vector_test.c. */
#ifndef WEFT_BASE_COPY_H
#define WEFT_BASE_COPY_H

#include <stddef.h>

#define COPY_STREAMED_MIN (16U << 10)

enum copy_method {
    COPY_STREAMING,  /* non-temporal stores, which neither fetch the old contents nor evict anything */
    COPY_PREFETCHING /* ordinary stores, behind a prefetch that does not stop at the end of a page */
};

/* memcpy() for a destination that will not be read soon. From COPY_STREAMED_MIN bytes on, and with AVX2, it
 * uses the method that is faster on this processor. */
void copy_to_cold(void *to, const void *from, size_t len);
void copy_to_cold_by(void *to, const void *from, size_t len, enum copy_method method);

#endif
