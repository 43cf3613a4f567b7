/* Bounds distances from below by codes, one stripe at a time.
 *
 * Let q and x be the vectors, and q' and x' what their codes hold. By the Cauchy-Schwarz inequality, q'·x' is
 * at most the product over the stripes read so far, plus the product of the lengths of the two tails. Then:
 *
 *   L2       |q - x| >= |q' - x'| - error(q) - error(x), where |q' - x'|² = |q'|² + |x'|² - 2 q'·x'
 *   COSINE   the same, since the distance is |q - x|² / 2 for vectors of length 1
 *   IP       q·x <= q'·x' + |q'| error(x) + error(q) (|x'| + error(x))
 *
 * An infinite error can make a NaN, so each comparison keeps the row in that case. */
#include <math.h>

#include "base/check.h"
#include "search/vector/internal.h"

#define ROWS_AHEAD 20U

/* Norms are stored as floats, and their rounding must not widen |q' - x'|. */
#define NORM_MARGIN (1 - 1e-6)

struct scan {
    const struct vector_query *query;
    const void *const *codes;
    double scale, error, norm; /* of the query's code */
    double reach;              /* IP: the limit. Otherwise the largest |q' - x| within the limit */
    bool is_product;
    uint16_t *rows;                 /* the places of the codes that are still candidates */
    int32_t dots[VECTOR_BATCH_MAX]; /* for each of `rows`, over the stripes so far */
};

/* A lower bound of the distance for IP, and otherwise of |q' - x'|², if the digits' product is at most
 * `dot`. */
static inline double estimate(const struct scan *scan, const struct vector_code *code, int32_t dot)
{
    const double product = scan->scale * code->scale * dot, norm = code->norm, error = code->error;
    if (scan->is_product) return 1 - (product + scan->norm * error + scan->error * (norm + error));
    return (scan->norm * scan->norm + norm * norm) * NORM_MARGIN - 2 * product;
}

static inline bool is_out_of_reach(const struct scan *scan, const struct vector_code *code, int32_t dot)
{
    const double reach = scan->reach + code->error;
    return estimate(scan, code, dot) > (scan->is_product ? scan->reach : reach * reach);
}

static double lower_bound(const struct scan *scan, const struct vector_code *code, int32_t dot)
{
    const struct vector_shape shape = scan->query->shape;
    double bound = estimate(scan, code, dot);
    if (!scan->is_product) {
        const double gap = bound > 0 ? sqrt(bound) - scan->error - code->error : 0;
        bound = gap > 0 ? gap * gap : 0;
    }
    if (shape.metric == VECTOR_COSINE) bound /= 2;
    if (isnan(bound)) return -INFINITY;
    return shape.type == VECTOR_FLOAT64 ? bound : (float)bound; /* rounding both sides keeps their order */
}

static double reach_of_limit(const struct vector_query *query, double limit)
{
    /* A distance a little over the limit may be rounded down to it. */
    if (query->shape.type != VECTOR_FLOAT64) limit = nextafterf((float)limit, INFINITY);
    if (query->shape.metric == VECTOR_IP) return limit;
    return sqrt(fmax(query->shape.metric == VECTOR_COSINE ? 2 * limit : limit, 0)) + query->code->error;
}

/* Always inlined, because GCC drops calls of a function that only prefetches. */
__attribute__((always_inline)) static inline void prefetch_stripe(const char *code, size_t offset,
                                                                  size_t length)
{
    __builtin_prefetch(code);
    __builtin_prefetch(code + offset);
    __builtin_prefetch(code + offset + length / 2);
    __builtin_prefetch(code + offset + length - 1);
}

/* Adds a stripe to each of `count` rows, and returns how many remain. */
static size_t scan_stripe(struct scan *scan, uint32_t first, size_t count)
{
    const struct vector_query *query = scan->query;
    const size_t offset = vector_digits_offset(query->shape) + first, index = first / VECTOR_STRIPE;
    const size_t length = vector_stripe_length(query->shape, first);
    const bool has_tail = first + length < query->shape.dimensions;
    const int8_t *digits = (const int8_t *)query->code + offset;
    uint16_t *rows = scan->rows;
    size_t remaining = 0;
    for (size_t i = 0; i < count && i < ROWS_AHEAD; i++)
        prefetch_stripe(scan->codes[rows[i]], offset, length);
    for (size_t i = 0; i < count; i++) {
        if (i + ROWS_AHEAD < count) prefetch_stripe(scan->codes[rows[i + ROWS_AHEAD]], offset, length);
        const struct vector_code *code = scan->codes[rows[i]];
        const int32_t dot = scan->dots[i] + query->dot(digits, (const int8_t *)code + offset, length);
        const int32_t tail = has_tail ? query->code->tails[index] * code->tails[index] : 0;
        /* No branch, since the outcome is unpredictable. */
        rows[remaining] = rows[i];
        scan->dots[remaining] = dot;
        remaining += !is_out_of_reach(scan, code, dot + tail);
    }
    return remaining;
}

size_t vector_filter(const struct vector_query *query, const void *const *codes, size_t count, double limit,
                     uint16_t *kept, double *bounds)
{
    CHECK(count <= VECTOR_BATCH_MAX && !isnan(limit));
    struct scan scan = {.query = query,
                        .codes = codes,
                        .scale = query->code->scale,
                        .error = query->code->error,
                        .norm = query->code->norm,
                        .reach = reach_of_limit(query, limit),
                        .is_product = query->shape.metric == VECTOR_IP,
                        .rows = kept};
    for (size_t i = 0; i < count; i++) kept[i] = (uint16_t)i;
    for (uint32_t first = 0; first < query->shape.dimensions && count > 0; first += VECTOR_STRIPE)
        count = scan_stripe(&scan, first, count);
    for (size_t i = 0; i < count; i++) bounds[i] = lower_bound(&scan, codes[kept[i]], scan.dots[i]);
    return count;
}
