/* Reads and writes the elements of blobs, in each of the six types. */
#include <math.h>

#include "base/check.h"
#include "search/vector/internal.h"

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "elements are copied without swapping bytes");

static size_t element_bytes(struct vector_shape shape)
{
    static const uint8_t bytes[] = {[VECTOR_FLOAT32] = 4,  [VECTOR_FLOAT64] = 8, [VECTOR_FLOAT16] = 2,
                                    [VECTOR_BFLOAT16] = 2, [VECTOR_INT8] = 1,    [VECTOR_UINT8] = 1};
    CHECK(shape.type < ARRAY_LEN(bytes));
    return bytes[shape.type];
}

size_t vector_blob_bytes(struct vector_shape shape)
{
    return shape.dimensions * element_bytes(shape);
}

/* Rounds straight to a binary format of `width` bits, because going through a float would round twice. */
static bool round_to_format(double number, int width, int fraction_bits, uint64_t *bits)
{
    const int bias = (1 << (width - fraction_bits - 2)) - 1;
    const int exponent = ilogb(fmax(fabs(number), ldexp(1, 1 - bias)));
    /* The leading bit of the significand adds one to the exponent field, unless the number is subnormal. */
    const uint64_t significand = (uint64_t)rint(ldexp(fabs(number), fraction_bits - exponent));
    const uint64_t magnitude = ((uint64_t)(exponent + bias - 1) << fraction_bits) + significand;
    *bits = magnitude | (uint64_t)(signbit(number) != 0) << (width - 1);
    return magnitude >> fraction_bits <= 2 * (uint64_t)bias;
}

static bool round_to_byte(double number, int min, uint64_t *bits)
{
    const double rounded = rint(number);
    if (rounded < min || rounded > min + UINT8_MAX) return false;
    *bits = (uint8_t)(int)rounded;
    return true;
}

static bool round_to_type(enum vector_type type, double number, uint64_t *bits)
{
    switch (type) {
    case VECTOR_FLOAT32: return round_to_format(number, 32, 23, bits);
    case VECTOR_FLOAT64: return round_to_format(number, 64, 52, bits);
    case VECTOR_FLOAT16: return round_to_format(number, 16, 10, bits);
    case VECTOR_BFLOAT16: return round_to_format(number, 16, 7, bits);
    case VECTOR_INT8: return round_to_byte(number, INT8_MIN, bits);
    case VECTOR_UINT8: return round_to_byte(number, 0, bits);
    }
    return false;
}

bool vector_set_element(struct vector_shape shape, void *blob, uint32_t index, double number)
{
    CHECK(index < shape.dimensions);
    uint64_t bits;
    if (!isfinite(number) || !round_to_type(shape.type, number, &bits)) return false;
    memcpy((char *)blob + index * element_bytes(shape), &bits, element_bytes(shape));
    return true;
}

static inline float float_of_bits(uint32_t bits)
{
    float number;
    memcpy(&number, &bits, sizeof number);
    return number;
}

static inline float float_of_half(uint32_t half)
{
    const uint32_t magnitude = half & 0x7fff, sign = (half & 0x8000) << 16;
    /* A subnormal is read with the lowest normal exponent, and the leading bit is then subtracted. */
    const uint32_t subnormal = -(uint32_t)(magnitude < 0x400), special = -(uint32_t)(magnitude >= 0x7c00);
    const uint32_t bits =
        ((magnitude << 13) + ((127U - 15) << 23) + (subnormal & 1U << 23)) | (special & 0xffU << 23);
    return float_of_bits(sign | bits) - float_of_bits(subnormal & (sign | (127U - 14) << 23));
}

union raw_stripe {
    double f64[VECTOR_STRIPE];
    uint16_t u16[VECTOR_STRIPE];
    int8_t i8[VECTOR_STRIPE];
    uint8_t u8[VECTOR_STRIPE];
};

static uint32_t copy_stripe(struct vector_shape shape, const void *blob, uint32_t first, void *out)
{
    DCHECK(first < shape.dimensions && first % VECTOR_STRIPE == 0);
    const size_t size = element_bytes(shape);
    const uint32_t length = vector_stripe_length(shape, first), padding = -length % VECTOR_BLOCK;
    /* GCC would expand a bounded memcpy to a string instruction, which is slow to start. */
    memmove(out, (const char *)blob + first * size, length * size);
    if (padding) memset((char *)out + length * size, 0, padding * size);
    return length + padding;
}

static void convert_block(enum vector_type type, const union raw_stripe *raw, size_t at, float *restrict out)
{
    if (type == VECTOR_FLOAT64)
        for (size_t i = 0; i < VECTOR_BLOCK; i++) out[i] = (float)raw->f64[at + i];
    else if (type == VECTOR_FLOAT16)
        for (size_t i = 0; i < VECTOR_BLOCK; i++) out[i] = float_of_half(raw->u16[at + i]);
    else if (type == VECTOR_BFLOAT16)
        for (size_t i = 0; i < VECTOR_BLOCK; i++) out[i] = float_of_bits((uint32_t)raw->u16[at + i] << 16);
    else if (type == VECTOR_INT8)
        for (size_t i = 0; i < VECTOR_BLOCK; i++) out[i] = raw->i8[at + i];
    else
        for (size_t i = 0; i < VECTOR_BLOCK; i++) out[i] = raw->u8[at + i];
}

uint32_t vector_read_floats(struct vector_shape shape, const void *blob, uint32_t first, float *restrict out)
{
    if (shape.type == VECTOR_FLOAT32) return copy_stripe(shape, blob, first, out);
    union raw_stripe raw;
    const uint32_t count = copy_stripe(shape, blob, first, &raw);
    for (size_t at = 0; at < count; at += VECTOR_BLOCK) convert_block(shape.type, &raw, at, out + at);
    return count;
}

uint32_t vector_read_doubles(struct vector_shape shape, const void *blob, uint32_t first,
                             double *restrict out)
{
    if (shape.type == VECTOR_FLOAT64) return copy_stripe(shape, blob, first, out);
    float floats[VECTOR_STRIPE];
    const uint32_t count = vector_read_floats(shape, blob, first, floats);
    for (size_t at = 0; at < count; at += VECTOR_BLOCK)
        for (size_t i = 0; i < VECTOR_BLOCK; i++) out[at + i] = floats[at + i];
    return count;
}

bool vector_is_finite(struct vector_shape shape, const void *blob)
{
    double stripe[VECTOR_STRIPE];
    for (uint32_t first = 0; first < shape.dimensions; first += VECTOR_STRIPE) {
        const uint32_t count = vector_read_doubles(shape, blob, first, stripe);
        for (uint32_t i = 0; i < count; i++)
            if (!isfinite(stripe[i])) return false;
    }
    return true;
}
