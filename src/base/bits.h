/* Bitwise operations on runs of bytes, 16 at a time. The compiler's vector types become SSE2 or NEON
 * instructions, and plain ones on other processors. Tests: test/unit/base_bits_test.c. */
#ifndef WEFT_BASE_BITS_H
#define WEFT_BASE_BITS_H

#include <stddef.h>
#include <stdint.h>

enum bits_op {
    BITS_AND,      /* to & from */
    BITS_OR,       /* to | from */
    BITS_XOR,      /* to ^ from */
    BITS_WITHOUT,  /* to & ~from */
    BITS_OUTSIDE,  /* ~to & from */
    BITS_NOT_FROM, /* ~from */
};

/* `to` and `from` are the same bytes, or do not overlap. */
void bits_combine(enum bits_op op, uint8_t *to, const void *from, size_t len);
/* several |= some & from; some |= from */
void bits_tally(uint8_t *some, uint8_t *several, const void *from, size_t len);
uint64_t bits_count(const void *bytes, size_t len);

#endif
