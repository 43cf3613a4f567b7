/* See number.h. Canonical text needs the shortest digits, and of those the closest, which the Grisu2 of
 * base/number.h does not always find. For usual magnitudes both conversions are exact in 128-bit integers.
 * The others go through the C library. */
#include "json/text/number.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/number.h"

#define DECISIVE_DIGITS 770 /* for the rounding of a double, later digits only count as zero or not */

/* digits * 10^exponent */
struct decimal {
    uint64_t digits;
    int exponent;
};

/* Up to 5^31. */
static unsigned __int128 power_of_five(int exponent)
{
    static const uint32_t low[] = {1, 5, 25, 125, 625, 3125, 15625, 78125};
    static const uint64_t high[] = {1, 390625, 152587890625, 59604644775390625};
    return (unsigned __int128)high[exponent / 8] * low[exponent % 8];
}

/* digits / 10^places, for digits above 0 and up to 27 places. */
static double divide_exactly(uint64_t digits, int places)
{
    uint64_t divisor = (uint64_t)power_of_five(places);
    const int up = __builtin_clzll(digits), down = __builtin_clzll(divisor);
    const unsigned __int128 dividend = (unsigned __int128)(digits << up) << 62;
    divisor <<= down;
    const uint64_t quotient = (uint64_t)(dividend / divisor);
    const bool has_rest = quotient * divisor != (uint64_t)dividend;
    return ldexp((double)(int64_t)(quotient | has_rest), down - up - 62 - places);
}

/* The digits from `at` to `end`, without their point, times 10^exponent. */
static double read_slowly(const char *at, const char *end, int64_t exponent)
{
    char text[DECISIVE_DIGITS + NUMBER_I64_MAX + 2];
    size_t len = 0;
    for (; at < end; at++) {
        if (*at == '.' || (*at == '0' && len == 0)) continue;
        if (len < DECISIVE_DIGITS) {
            text[len++] = *at;
        } else {
            exponent++;
            if (*at != '0') text[len - 1] = '1';
        }
    }
    if (len == 0) return 0;
    text[len++] = 'e';
    text[len + number_format_i64(text + len, exponent)] = 0;
    return strtod(text, NULL);
}

struct json_number json_number_read(struct slice text)
{
    const bool is_negative = text.ptr[0] == '-';
    const char *first = text.ptr + is_negative, *end = text.ptr + text.len, *at = first, *point = NULL;
    uint64_t digits = 0;
    bool fits = true;
    for (; at < end && *at <= '9'; at++) {
        if (*at == '.') {
            point = at;
            continue;
        }
        if (UNLIKELY(digits >= UINT64_MAX / 10)) fits &= digits == UINT64_MAX / 10 && *at <= '5';
        digits = digits * 10 + (unsigned)(*at - '0');
    }
    /* -0 is a double. */
    if (fits && !point && at == end && (!is_negative || digits - 1 <= INT64_MAX)) {
        if (is_negative) return (struct json_number){-(__int128)digits, -(double)digits, true};
        return (struct json_number){digits, (double)digits, true};
    }
    int64_t exponent = 0;
    for (const char *digit = at; digit < end && exponent < INT64_MAX / 100; digit++)
        if (*digit >= '0' && *digit <= '9') exponent = exponent * 10 + (*digit - '0');
    if (end - at > 1 && at[1] == '-') exponent = -exponent;
    if (point) exponent -= at - point - 1;
    const bool is_usual = fits && digits && exponent <= 0 && exponent >= -27;
    const double real = is_usual ? divide_exactly(digits, (int)-exponent) : read_slowly(first, at, exponent);
    return (struct json_number){.real = is_negative ? -real : real};
}

static bool reads_as(struct decimal decimal, double real)
{
    char text[NUMBER_I64_MAX];
    return read_slowly(text, text + number_format_u64(text, decimal.digits), decimal.exponent) == real;
}

/* Any 15 digits survive in a normal double, so shorter forms show as trailing zeros. 17 always suffice. */
static struct decimal shorten_slowly(double real)
{
    for (int places = isnormal(real) ? 14 : 0;; places++) {
        char text[JSON_NUMBER_MAX], *at = text;
        const int len = snprintf(text, sizeof text, "%.*e", places, real);
        CHECK(places < 17 && len < (int)sizeof text);
        struct decimal decimal = {0};
        for (; *at != 'e'; at++)
            if (*at != '.') decimal.digits = decimal.digits * 10 + (unsigned)(*at - '0');
        decimal.exponent = (int)strtol(at + 1, NULL, 10) - places;
        if (reads_as(decimal, real)) return decimal;
        decimal.digits++; /* a power of two has more room above than below */
        if (reads_as(decimal, real)) return decimal;
    }
}

/* Scales the interval of numbers that round to `real` to 18 or 19 digits, and drops digits while it still
 * contains an integer. */
static struct decimal shorten(double real)
{
    if (real < 1e-13 || real >= 1e15) return shorten_slowly(real);
    uint64_t bits;
    memcpy(&bits, &real, sizeof bits);
    const uint64_t fraction = bits << 12 >> 12, quarters = (fraction | UINT64_C(1) << 52) * 4;
    const int binary = (int)(bits >> 52) - 1023;
    int places = 17 - (binary * 1233 >> 12); /* 1233 / 4096 is log10(2) */
    const int shift = 54 - binary - places;
    const unsigned __int128 scale = power_of_five(places), exact = quarters * scale;
    /* The ends are no integers at these magnitudes, so the candidates are those above `low` up to `high`. */
    uint64_t low = (uint64_t)((exact - (fraction ? 2 : 1) * scale) >> shift);
    uint64_t high = (uint64_t)((exact + 2 * scale) >> shift), digits = (uint64_t)(exact >> shift),
             dropped = 0;
    bool has_rest = (unsigned __int128)digits << shift != exact;
    for (; low / 10 < high / 10; low /= 10, high /= 10, digits /= 10, places--) {
        has_rest |= dropped != 0;
        dropped = digits % 10;
    }
    digits += digits == low || dropped > 5 || (dropped == 5 && (has_rest || digits % 2));
    return (struct decimal){digits, -places};
}

size_t json_number_write(struct json_number number, char text[JSON_NUMBER_MAX])
{
    if (number.is_integer && number.integer < 0) return number_format_i64(text, (int64_t)number.integer);
    if (number.is_integer) return number_format_u64(text, (uint64_t)number.integer);
    CHECK(isfinite(number.real));
    struct decimal decimal = number.real == 0 ? (struct decimal){0} : shorten(fabs(number.real));
    for (; decimal.digits && decimal.digits % 10 == 0; decimal.digits /= 10) decimal.exponent++;
    const int count = (int)number_digits_u64(decimal.digits), whole = count + decimal.exponent;
    const bool has_exponent = whole > 16 || whole < -4;
    char *at = memset(text, '0', JSON_NUMBER_MAX);
    if (signbit(number.real)) *at++ = '-';
    if (!has_exponent && whole <= 0) { /* 0.00123 */
        at[1] = '.';
        at += 2 - whole;
        at += number_format_u64(at, decimal.digits);
    } else if (!has_exponent && whole >= count) { /* 12300.0 */
        number_format_u64(at, decimal.digits);
        at[whole] = '.';
        at += whole + 2;
    } else { /* 12.3, 1.23e30, 1e30 */
        const size_t point = has_exponent ? 1 : (size_t)whole;
        number_format_u64(at + 1, decimal.digits);
        memmove(at, at + 1, point);
        at[point] = '.';
        at += count + (count > 1);
    }
    if (has_exponent) {
        *at++ = 'e';
        at += number_format_i64(at, whole - 1);
    }
    return (size_t)(at - text);
}
