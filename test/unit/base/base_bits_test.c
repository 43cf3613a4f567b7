/* bits: the vector loops against the same operations on single bytes, at many lengths and alignments. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/bits.h"

#include <string.h>

#include "base/prng.h"

#define LEN_MAX (BITS_AVX512_MIN + 300)
#define ROOM    (LEN_MAX + 32)

static void fill(struct prng *prng, uint8_t bytes[ROOM])
{
    for (size_t i = 0; i < ROOM; i++) bytes[i] = (uint8_t)prng_below(prng, 256);
}

static uint8_t combined(enum bits_op op, unsigned to, unsigned from)
{
    const unsigned results[] = {[BITS_AND] = to & from,
                                [BITS_OR] = to | from,
                                [BITS_XOR] = to ^ from,
                                [BITS_WITHOUT] = to & ~from,
                                [BITS_NOT] = ~to};
    return (uint8_t)results[op];
}

static void check_operations(struct prng *prng, size_t at, size_t len)
{
    uint8_t from[ROOM];
    uint8_t to[ROOM];
    uint8_t wanted[ROOM];
    for (enum bits_op op = BITS_AND; op <= BITS_NOT; op++) {
        fill(prng, from);
        fill(prng, to);
        memcpy(wanted, to, ROOM);
        for (size_t i = 0; i < len; i++) wanted[at + i] = combined(op, to[at + i], from[1 + i]);
        bits_combine(op, to + at, to + at, from + 1, len);
        assert_memory_equal(to, wanted, ROOM);
        for (size_t i = 0; i < len; i++) wanted[at + i] = combined(op, from[1 + i], to[at + i]);
        bits_combine(op, to + at, from + 1, to + at, len);
        assert_memory_equal(to, wanted, ROOM);
    }
}

static void check_tally_and_count(struct prng *prng, size_t at, size_t len)
{
    uint8_t from[ROOM];
    uint8_t tally[2][ROOM];
    uint8_t wanted[2][ROOM];
    uint64_t count = 0;
    fill(prng, from);
    fill(prng, tally[0]);
    fill(prng, tally[1]);
    memcpy(wanted, tally, sizeof wanted);
    for (size_t i = at; i < at + len; i++) {
        wanted[1][i] |= wanted[0][i] & from[i];
        wanted[0][i] |= from[i];
        for (unsigned bit = 0; bit < 8; bit++) count += from[i] >> bit & 1;
    }
    bits_tally(tally[0] + at, tally[1] + at, from + at, len);
    assert_memory_equal(tally, wanted, sizeof wanted);
    assert_int_equal(bits_count(from + at, len), count);
}

static void runs_equal_their_bytes(void **state)
{
    (void)state;
    struct prng prng;
    prng_seed(&prng, 1);
    for (size_t len = 0; len <= LEN_MAX; len += len < BITS_AVX2_MIN + 64 ? 1 : 27) {
        for (size_t at = 0; at < 16; at++) {
            check_operations(&prng, at, len);
            check_tally_and_count(&prng, at, len);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(runs_equal_their_bytes)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
