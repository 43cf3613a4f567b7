/* Vectors: exact distances, and 8-bit codes that bound a distance from below.
 *
 * A search reads the code of every candidate, and computes the exact distance only where the bound does not
 * rule the candidate out. So the codes decide the speed, and never the result. Exact distances have the same
 * bits on every CPU. Pure. Tests: test/unit/search/search_vector_test.c. */
#ifndef WEFT_SEARCH_VECTOR_VECTOR_H
#define WEFT_SEARCH_VECTOR_VECTOR_H

#include "search/base/arena.h"

#define VECTOR_DIMENSIONS_MAX 32768

enum vector_type {
    VECTOR_FLOAT32,
    VECTOR_FLOAT64,
    VECTOR_FLOAT16,
    VECTOR_BFLOAT16,
    VECTOR_INT8,
    VECTOR_UINT8
};
/* The square of the Euclidean distance; 1 - a·b; 1 - the cosine, which is 0 if a vector is all zeros. */
enum vector_metric { VECTOR_L2, VECTOR_IP, VECTOR_COSINE };

struct vector_shape {
    uint32_t dimensions;
    uint8_t type, metric;
};

/* A *blob* is a vector as clients send it: little-endian elements, at any address. */
size_t vector_blob_bytes(struct vector_shape shape);
/* Rounds a number of a JSON array into a blob. False: the type cannot hold it. */
bool vector_set_element(struct vector_shape shape, void *blob, uint32_t index, double number);

size_t vector_code_bytes(struct vector_shape shape); /* a multiple of 4 */
/* `code` is aligned to 4 bytes. False: an element is infinite or NaN. */
bool vector_encode(struct vector_shape shape, const void *blob, void *code);

struct vector_query;
/* It copies the blob, which vector_is_finite(). NULL: no memory. */
struct vector_query *vector_query_create(struct search_arena *arena, struct vector_shape shape,
                                         const void *blob);
bool vector_is_finite(struct vector_shape shape, const void *blob);

/* Never NaN. It has the precision of a float, unless the type is FLOAT64. */
double vector_distance(const struct vector_query *query, const void *blob);

/* Keeps the codes whose vector_distance() may be at most `limit`, which may be infinite: writes their places
 * in `codes` to `kept` in ascending order, and a lower bound of each distance to `bounds`. Returns their
 * number. The codes lie anywhere in memory, so it prefetches them. */
#define VECTOR_BATCH_MAX 256U
size_t vector_filter(const struct vector_query *query, const void *const *codes, size_t count, double limit,
                     uint16_t *kept, double *bounds);

#endif
