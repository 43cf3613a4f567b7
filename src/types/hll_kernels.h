/* The loops over all registers of a HyperLogLog, portable and for AVX2. Pure.
 *
 * `registers` has a byte below 64 for each of the HLL_REGISTERS. `packed` has 6 bits for each, and follows
 * the header of a dense string, which may be read too. Tests: test/unit/base/vector_test.c. */
#ifndef WEFT_TYPES_HLL_KERNELS_H
#define WEFT_TYPES_HLL_KERNELS_H

#include <stdint.h>

#define HLL_RANKS 64

struct hll_kernels {
    void (*merge)(uint8_t *registers, const uint8_t *packed); /* keeps the higher rank of each */
    void (*pack)(uint8_t *packed, const uint8_t *registers);
    void (*count)(uint32_t with_rank[HLL_RANKS], const uint8_t *registers); /* adds to the histogram */
};

extern const struct hll_kernels hll_portable_kernels;
const struct hll_kernels *hll_kernels(void); /* the fastest for this processor */

#endif
