/* Bitwise operations on runs of bytes. The compiler's vector types become SSE2 or NEON instructions, and
 * plain ones on other processors. Tests: test/unit/base/base_bits_test.c. */
#ifndef WEFT_BASE_BITS_H
#define WEFT_BASE_BITS_H

#include <stddef.h>
#include <stdint.h>

/* Runs of at least so many bytes use wider instructions, where the processor has them. */
#define BITS_AVX2_MIN   256
#define BITS_AVX512_MIN 2048

enum bits_op {
    BITS_AND,     /* a & b */
    BITS_OR,      /* a | b */
    BITS_XOR,     /* a ^ b */
    BITS_WITHOUT, /* a & ~b */
    BITS_NOT,     /* ~a */
};

/* `a` and `b` are each the same bytes as `to`, or do not overlap it. */
void bits_combine(enum bits_op op, uint8_t *to, const void *a, const void *b, size_t len);
/* several |= some & from; some |= from */
void bits_tally(uint8_t *some, uint8_t *several, const void *from, size_t len);
uint64_t bits_count(const void *bytes, size_t len);

#endif
