/* Tests 16 bytes of text at once. Private to this directory. */
#ifndef WEFT_JSON_TEXT_SCAN_H
#define WEFT_JSON_TEXT_SCAN_H

#include "base/slice.h"

#ifdef __SSE2__
#include <emmintrin.h>
#endif

#define SCAN_BYTES 16
typedef signed char scan_block __attribute__((vector_size(SCAN_BYTES)));

static inline scan_block scan_load(const char *at)
{
    scan_block block;
    memcpy(&block, at, sizeof block);
    return block;
}

/* Turns the result of a comparison into one bit for each byte. The first byte is the lowest bit. */
static inline unsigned scan_bits(scan_block matches)
{
#ifdef __SSE2__
    return (unsigned)_mm_movemask_epi8((__m128i)matches);
#else
    const uint64_t weights = UINT64_C(0x8040201008040201), sum = UINT64_C(0x0101010101010101);
    uint64_t halves[2];
    memcpy(halves, &matches, sizeof halves);
    return (unsigned)((halves[0] & weights) * sum >> 56 | (halves[1] & weights) * sum >> 56 << 8);
#endif
}

#endif
