/* What the files of this directory share: the layouts of codes and queries, and the kernels. Pure. */
#ifndef WEFT_SEARCH_VECTOR_INTERNAL_H
#define WEFT_SEARCH_VECTOR_INTERNAL_H

#include "search/vector/vector.h"

#define VECTOR_STRIPE 128U
#define VECTOR_BLOCK  16U /* inner loops have this fixed length, so that the compiler vectorises them */

/* A vector, scaled to length 1 for COSINE, lies within `error` of `scale` times its digits: one int8_t from
 * -127 to 127 for each dimension. The digits follow `tails`. */
struct vector_code {
    float scale;
    float error;      /* infinite: the code says nothing about the vector */
    float norm;       /* the length of `scale` times the digits */
    uint16_t tails[]; /* for each stripe but the last, the length of the digits after it, rounded up */
};

static inline size_t vector_digits_offset(struct vector_shape shape)
{
    return sizeof(struct vector_code) + (shape.dimensions - 1) / VECTOR_STRIPE * sizeof(uint16_t);
}

/* The number of elements in the stripe that starts at element `first`. */
static inline uint32_t vector_stripe_length(struct vector_shape shape, uint32_t first)
{
    return shape.dimensions - first < VECTOR_STRIPE ? shape.dimensions - first : VECTOR_STRIPE;
}

/* These read the stripe that starts at element `first`, and pad it with zeros to whole blocks. They return
 * the padded length. Only FLOAT64 is rounded as a float, possibly to infinity. */
uint32_t vector_read_floats(struct vector_shape shape, const void *blob, uint32_t first, float *restrict out);
uint32_t vector_read_doubles(struct vector_shape shape, const void *blob, uint32_t first,
                             double *restrict out);

/* The dot product of at most a stripe of digits. */
typedef int32_t vector_dot_kernel(const int8_t *a, const int8_t *b, size_t count);
int32_t vector_dot_portable(const int8_t *a, const int8_t *b, size_t count);
vector_dot_kernel *vector_dot_fastest(void);

struct vector_query {
    struct vector_shape shape;
    vector_dot_kernel *dot;
    const struct vector_code *code;
    double squares;    /* COSINE: the sum of the squares of `elements` */
    double elements[]; /* padded to whole blocks. COSINE: scaled by a power of two */
};

#endif
