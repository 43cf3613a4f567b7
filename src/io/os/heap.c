/* Returns parts of malloc'ed blocks to the kernel. See io/heap.h. */
#include "io/heap.h"

#include <malloc.h>
#include <string.h>
#include <time.h>
#include <sys/mman.h>

int64_t io_heap_trim(void)
{
    struct timespec from, to;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &from);
    if (!malloc_trim(0)) return 0;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &to);
    return (to.tv_sec - from.tv_sec) * 1'000'000 + (to.tv_nsec - from.tv_nsec) / 1000;
}

const char *io_heap_discard(const char *from, const char *to)
{
    const size_t head = -(uintptr_t)from % IO_HEAP_CHUNK;
    if (to - from < (ptrdiff_t)(head + IO_HEAP_CHUNK)) return from;
    to -= (uintptr_t)to % IO_HEAP_CHUNK;
    madvise((char *)from + head, (size_t)(to - from) - head, MADV_DONTNEED); /* a failure only keeps them */
    return to;
}

void io_heap_move(char *to, const char *from, size_t len)
{
    const size_t step = (size_t)16 * IO_HEAP_CHUNK;
    for (const char *kept = from; len > 2 * step; to += step, from += step, len -= step) {
        memcpy(to, from, step);
        kept = io_heap_discard(kept, from + step);
    }
    memcpy(to, from, len);
}
