/* Limits what the C library's allocator keeps resident. */
#ifndef WEFT_IO_HEAP_H
#define WEFT_IO_HEAP_H

#include <stddef.h>
#include <stdint.h>

/* Each thread's heap keeps free memory at its end, to save page faults. This limits how much. */
void io_heap_keep(uint64_t bytes);
int64_t io_heap_trim(void); /* returns the other free pages to the kernel. The result: microseconds spent */

#define IO_HEAP_CHUNK (64U << 10) /* a multiple of any page size */

/* Returns the aligned chunks within this part of a malloc'ed block to the kernel. Its bytes may turn into
 * zeros. The result is the `from` of a call that goes on behind it. */
const char *io_heap_discard(const char *from, const char *to);
/* Like memcpy(), but discards a long source on the way. */
void io_heap_move(char *to, const char *from, size_t len);

/* Pages of slabs that were given back (io/world.h), and are resident until a helper thread has run. */
int64_t io_memory_waiting_bytes(void);
uint32_t io_memory_last_ticket(void); /* it is back once all that wait now have gone */

#endif
