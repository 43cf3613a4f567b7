/* Rounds a vector to its code, and measures the error of that. See struct vector_code. */
#include <math.h>

#include "base/check.h"
#include "search/vector/internal.h"

/* While the largest element is in this range, no field of a code overflows or underflows. */
#define MAGNITUDE_MIN 0x1p-100F
#define MAGNITUDE_MAX 0x1p100F

/* This share of a vector's length is added to its error. It covers the float arithmetic here (under 3e-6) and
 * the far smaller rounding errors of vector_distance(). */
#define ERROR_MARGIN 1e-5

size_t vector_code_bytes(struct vector_shape shape)
{
    CHECK(shape.dimensions >= 1 && shape.dimensions <= VECTOR_DIMENSIONS_MAX);
    return (vector_digits_offset(shape) + shape.dimensions + 3) & ~(size_t)3;
}

/* Compares bits as integers, so that a NaN wins over every number. */
static float largest_magnitude(struct vector_shape shape, const void *blob)
{
    union {
        float numbers[VECTOR_STRIPE];
        int32_t bits[VECTOR_STRIPE];
    } stripe;
    int32_t largest = 0;
    for (uint32_t first = 0; first < shape.dimensions; first += VECTOR_STRIPE) {
        const uint32_t count = vector_read_floats(shape, blob, first, stripe.numbers);
        for (uint32_t i = 0; i < count / VECTOR_BLOCK * VECTOR_BLOCK; i++) {
            const int32_t magnitude = stripe.bits[i] & INT32_MAX;
            largest = magnitude > largest ? magnitude : largest;
        }
    }
    stripe.bits[0] = largest;
    return stripe.numbers[0];
}

typedef float four_floats __attribute__((vector_size(16)));

/* Sums of squares, in the unit of a digit. */
struct squares {
    double elements, digits, errors;
};

static double total(four_floats lanes)
{
    return (lanes[0] + lanes[1]) + (lanes[2] + lanes[3]);
}

static void round_stripe(float *stripe, size_t count, float factor, struct squares *squares)
{
    four_floats elements = {0}, digits = {0}, errors = {0};
    for (size_t i = 0; i < count; i += 4) {
        four_floats element;
        memcpy(&element, stripe + i, sizeof element);
        element *= factor;
        const four_floats digit = (element + 0x1.8p23F) - 0x1.8p23F; /* the sum has no fraction bits */
        memcpy(stripe + i, &digit, sizeof digit);
        elements += element * element;
        digits += digit * digit; /* exact, since a stripe's sum stays below 2^24 */
        errors += (element - digit) * (element - digit);
    }
    squares->elements += total(elements);
    squares->digits += total(digits);
    squares->errors += total(errors);
}

static void store_digits(int8_t *restrict digits, const float *restrict stripe, size_t length)
{
    size_t at = 0;
    for (; at + VECTOR_BLOCK <= length; at += VECTOR_BLOCK)
        for (size_t i = 0; i < VECTOR_BLOCK; i++) digits[at + i] = (int8_t)stripe[at + i];
    for (; at < length; at++) digits[at] = (int8_t)stripe[at];
}

static void quantise(struct vector_shape shape, const void *blob, float factor, struct vector_code *code)
{
    int8_t *digits = (int8_t *)code + vector_digits_offset(shape);
    struct squares squares = {0};
    float stripe[VECTOR_STRIPE];
    /* Backwards, so that the sum so far is the tail of the stripe before. */
    for (uint32_t index = (shape.dimensions - 1) / VECTOR_STRIPE + 1; index-- > 0;) {
        const uint32_t first = index * VECTOR_STRIPE;
        round_stripe(stripe, vector_read_floats(shape, blob, first, stripe), factor, &squares);
        store_digits(digits + first, stripe, vector_stripe_length(shape, first));
        if (index > 0) code->tails[index - 1] = (uint16_t)ceil(sqrt(squares.digits));
    }
    const double length = sqrt(squares.elements);
    code->scale = (float)(1 / (shape.metric == VECTOR_COSINE ? length : factor));
    code->error = (float)(code->scale * (sqrt(squares.errors) + ERROR_MARGIN * length));
    code->norm = (float)(code->scale * sqrt(squares.digits));
}

bool vector_encode(struct vector_shape shape, const void *blob, void *code)
{
    struct vector_code *header = code;
    memset(code, 0, vector_code_bytes(shape));
    const float largest = largest_magnitude(shape, blob);
    if (largest >= MAGNITUDE_MIN && largest <= MAGNITUDE_MAX) {
        quantise(shape, blob, INT8_MAX / largest, header);
        return true;
    }
    /* A tiny vector is close to zero, but its direction is unknown. */
    const bool is_near_zero = largest < MAGNITUDE_MIN && shape.metric != VECTOR_COSINE;
    header->error = is_near_zero ? MAGNITUDE_MIN * VECTOR_DIMENSIONS_MAX : INFINITY;
    return vector_is_finite(shape, blob);
}
