/* See amount.h. A real is encoded as a class, and if it is finite and not 0, as exponent and mantissa. */
#include "crdt/lattice/amount.h"

#include <math.h>

#define MANTISSA_BITS 64
#define EXPONENT_MAX  16500

enum real_class { REAL_ZERO, REAL_POSITIVE, REAL_NEGATIVE, REAL_INFINITY, REAL_MINUS_INFINITY };

static uint64_t mantissa_of(long double value, int *exponent)
{
    return (uint64_t)ldexpl(frexpl(fabsl(value), exponent), MANTISSA_BITS);
}

/* Cuts off what the encoding cannot keep, so that a sum is the same before and after it has travelled. */
static long double portable(long double value)
{
    int exponent;
    if (isnan(value) || value == 0) return 0;
    if (isinf(value)) return value;
    long double magnitude = (long double)mantissa_of(value, &exponent);
    magnitude = ldexpl(magnitude, exponent - MANTISSA_BITS);
    return value < 0 ? -magnitude : magnitude;
}

struct amount amount_of_real(long double value)
{
    return (struct amount){.real = portable(value), .has_real = true};
}

struct amount amount_add(struct amount amount, struct amount other)
{
    amount.whole += other.whole;
    if (!other.has_real) return amount;
    amount.real = portable(amount.real + other.real);
    amount.has_real = true;
    return amount;
}

struct amount amount_subtract(struct amount amount, struct amount other)
{
    other.whole = -other.whole;
    other.real = -other.real;
    return amount_add(amount, other);
}

long double amount_value(struct amount amount)
{
    return portable(amount.real + (long double)(int64_t)amount.whole);
}

void amount_write(struct amount amount, struct buffer *out)
{
    int exponent;
    write_signed(out, (int64_t)amount.whole);
    if (!amount.has_real) return;
    if (amount.real == 0) {
        write_byte(out, REAL_ZERO);
    } else if (isinf(amount.real)) {
        write_byte(out, amount.real > 0 ? REAL_INFINITY : REAL_MINUS_INFINITY);
    } else {
        uint64_t mantissa = mantissa_of(amount.real, &exponent);
        write_byte(out, amount.real > 0 ? REAL_POSITIVE : REAL_NEGATIVE);
        write_signed(out, exponent);
        write_varint(out, __builtin_bswap64(mantissa)); /* round numbers end in zeros */
    }
}

static long double read_real(struct reader *reader)
{
    uint8_t kind = read_byte(reader);
    reader_require(reader, kind <= REAL_MINUS_INFINITY);
    if (kind == REAL_ZERO) return 0;
    if (kind >= REAL_INFINITY) return kind == REAL_INFINITY ? HUGE_VALL : -HUGE_VALL;
    int64_t exponent = read_signed(reader);
    uint64_t mantissa = __builtin_bswap64(read_varint(reader));
    reader_require(reader, exponent >= -EXPONENT_MAX && exponent <= EXPONENT_MAX);
    if (reader->failed) return 0;
    long double magnitude = ldexpl((long double)mantissa, (int)exponent - MANTISSA_BITS);
    return kind == REAL_NEGATIVE ? -magnitude : magnitude;
}

struct amount amount_read(struct reader *reader, bool has_real)
{
    struct amount amount = {.whole = (uint64_t)read_signed(reader), .has_real = has_real};
    if (has_real) amount.real = read_real(reader);
    return amount;
}
