/* Settings of the C library's allocator, for the whole process. */
#ifndef WEFT_IO_HEAP_H
#define WEFT_IO_HEAP_H

#include <stdint.h>

/* Each thread's heap keeps free memory at its end, to save page faults. This limits that to a small share of
 * `maxmemory_bytes`, where 0 means no limit on memory. */
void io_heap_fit(uint64_t maxmemory_bytes);

#endif
