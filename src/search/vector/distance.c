/* Queries and their exact distances. Sums are doubles in eight lanes, added in a fixed order, and the build
 * forbids fused multiply-add, so every CPU gives the same bits. Only FLOAT64 can overflow or underflow a
 * sum. */
#include <math.h>

#include "base/check.h"
#include "search/vector/internal.h"

typedef double two_doubles __attribute__((vector_size(16)));

#define PAIRS 4U

struct lanes {
    two_doubles pairs[PAIRS];
};

static inline two_doubles load_pair(const double *from)
{
    two_doubles pair;
    memcpy(&pair, from, sizeof pair);
    return pair;
}

static inline void add_terms(struct lanes *lanes, const double *a, const double *b, size_t count, bool is_l2)
{
    struct lanes sums = *lanes;
    for (size_t at = 0; at < count; at += 2 * (size_t)PAIRS)
#pragma GCC unroll 4
        for (size_t i = 0; i < PAIRS; i++) {
            const two_doubles x = load_pair(a + at + 2 * i), y = load_pair(b + at + 2 * i);
            const two_doubles term = is_l2 ? (x - y) * (x - y) : x * y;
            sums.pairs[i] += term;
        }
    *lanes = sums;
}

static double total(const struct lanes *lanes)
{
    const two_doubles sum = (lanes->pairs[0] + lanes->pairs[1]) + (lanes->pairs[2] + lanes->pairs[3]);
    return sum[0] + sum[1];
}

struct sums {
    double terms;   /* squared differences for L2, otherwise products */
    double squares; /* COSINE: of the blob's elements */
};

static struct sums sum_blob(const struct vector_query *query, const void *blob, double factor)
{
    const struct vector_shape shape = query->shape;
    struct lanes terms = {0}, squares = {0};
    double stripe[VECTOR_STRIPE];
    for (uint32_t first = 0; first < shape.dimensions; first += VECTOR_STRIPE) {
        const uint32_t count = vector_read_doubles(shape, blob, first, stripe);
        if (factor != 1)
            for (uint32_t i = 0; i < count; i++) stripe[i] *= factor;
        if (shape.metric == VECTOR_L2)
            add_terms(&terms, query->elements + first, stripe, count, true);
        else
            add_terms(&terms, query->elements + first, stripe, count, false);
        if (shape.metric == VECTOR_COSINE) add_terms(&squares, stripe, stripe, count, false);
    }
    return (struct sums){total(&terms), total(&squares)};
}

/* A power of two that brings the largest element near 2^-20. Then no dot product with the blob overflows. */
static double safe_factor(struct vector_shape shape, const void *blob)
{
    double stripe[VECTOR_STRIPE], largest = 0x1p-1000;
    for (uint32_t first = 0; first < shape.dimensions; first += VECTOR_STRIPE) {
        const uint32_t count = vector_read_doubles(shape, blob, first, stripe);
        for (uint32_t i = 0; i < count; i++) largest = fabs(stripe[i]) > largest ? fabs(stripe[i]) : largest;
    }
    return isinf(largest) ? 1 : ldexp(1, -20 - ilogb(largest));
}

static double product_distance(const struct vector_query *query, const void *blob)
{
    const double product = sum_blob(query, blob, 1).terms;
    if (isfinite(product)) return 1 - product;
    const double factor = safe_factor(query->shape, blob);
    return 1 - sum_blob(query, blob, factor).terms / factor;
}

static double cosine_distance(const struct vector_query *query, const void *blob)
{
    struct sums sums = sum_blob(query, blob, 1);
    if (sums.squares < 0x1p-400 || sums.squares > 0x1p400)
        sums = sum_blob(query, blob, safe_factor(query->shape, blob));
    if (sums.squares == 0 || query->squares == 0) return 1;
    /* One root of the product, unlike a product of roots, is exact for equal vectors. */
    const double distance = 1 - sums.terms / sqrt(sums.squares * query->squares);
    if (distance < 0) return 0;
    return distance > 2 ? 2 : distance;
}

double vector_distance(const struct vector_query *query, const void *blob)
{
    double distance;
    if (query->shape.metric == VECTOR_L2)
        distance = sum_blob(query, blob, 1).terms;
    else if (query->shape.metric == VECTOR_IP)
        distance = product_distance(query, blob);
    else
        distance = cosine_distance(query, blob);
    if (isnan(distance)) return INFINITY; /* the blob is not finite */
    return query->shape.type == VECTOR_FLOAT64 ? distance : (float)distance;
}

struct vector_query *vector_query_create(struct search_arena *arena, struct vector_shape shape,
                                         const void *blob)
{
    CHECK(shape.metric <= VECTOR_COSINE);
    const size_t padded = shape.dimensions + -shape.dimensions % VECTOR_BLOCK;
    struct vector_query *query = search_alloc(arena, 1, sizeof *query + padded * sizeof(double));
    struct vector_code *code = search_alloc(arena, 1, vector_code_bytes(shape));
    if (!query || !code) return NULL;
    const bool is_finite = vector_encode(shape, blob, code);
    CHECK(is_finite);
    query->shape = shape;
    query->dot = vector_dot_fastest();
    query->code = code;
    for (uint32_t first = 0; first < shape.dimensions; first += VECTOR_STRIPE)
        vector_read_doubles(shape, blob, first, query->elements + first);
    if (shape.metric == VECTOR_COSINE) {
        const double factor = safe_factor(shape, blob);
        for (size_t i = 0; i < padded; i++) query->elements[i] *= factor;
        query->squares = sum_blob(query, blob, factor).squares;
    }
    return query;
}
