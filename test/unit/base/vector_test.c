/* Vector code gives the results of plain loops. */
#include "base/copy.h"
#include "base/prng.h"
#include "types/hll_kernels.h"
#include "types/hyperloglog.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

static void check_cold_copy(enum copy_method method)
{
    static uint8_t from[COPY_STREAMED_MIN + 256];
    static uint8_t to[sizeof from];
    static uint8_t wanted[sizeof from];
    for (size_t i = 0; i < sizeof from; i++) from[i] = (uint8_t)(i % 251 + 1);
    for (size_t at = 0; at < 64; at++)
        for (size_t len = COPY_STREAMED_MIN - 1; len < COPY_STREAMED_MIN + 65; len++) {
            memset(to, 0, sizeof to);
            memset(wanted, 0, sizeof wanted);
            copy_to_cold_by(to + at, from + len % 7, len, method);
            memcpy(wanted + at, from + len % 7, len);
            assert_int_equal(memcmp(to, wanted, sizeof to), 0);
        }
}

static void a_cold_copy_writes_exactly_its_bytes(void **state)
{
    check_cold_copy(COPY_STREAMING);
    check_cold_copy(COPY_PREFETCHING);
}

static void check_kernels(const struct hll_kernels *kernels, struct prng *prng, unsigned least,
                          unsigned range)
{
    static uint8_t ranks[HLL_REGISTERS];
    static uint8_t merged[HLL_REGISTERS];
    static uint8_t highest[HLL_REGISTERS];
    uint8_t dense[HLL_DENSE_LEN + 32] = {0};
    uint8_t wanted[sizeof dense] = {0};
    uint32_t counts[HLL_RANKS] = {0};
    uint32_t wanted_counts[HLL_RANKS] = {0};
    for (unsigned i = 0; i < HLL_REGISTERS; i++) {
        ranks[i] = (uint8_t)(least + prng_below(prng, range));
        merged[i] = (uint8_t)prng_below(prng, HLL_RANKS);
        highest[i] = ranks[i] > merged[i] ? ranks[i] : merged[i];
        wanted_counts[ranks[i]]++;
        for (unsigned bit = 6 * i; bit < 6 * i + 6; bit++)
            wanted[HLL_HEADER_LEN + bit / 8] |= (ranks[i] >> bit % 6 & 1) << bit % 8;
    }
    kernels->pack(dense + HLL_HEADER_LEN, ranks);
    assert_memory_equal(dense, wanted, sizeof dense);
    memset(dense, 0xff, HLL_HEADER_LEN);
    kernels->merge(merged, dense + HLL_HEADER_LEN);
    assert_memory_equal(merged, highest, sizeof merged);
    kernels->count(counts, ranks);
    assert_memory_equal(counts, wanted_counts, sizeof counts);
}

static void both_sets_of_kernels_handle_all_ranks(void **state)
{
    const struct hll_kernels *const both[] = {&hll_portable_kernels, hll_kernels()};
    struct prng prng;
    prng_seed(&prng, 1);
    for (int i = 0; i < 2; i++)
        for (unsigned least = 0; least < HLL_RANKS; least++) {
            check_kernels(both[i], &prng, least, 1);
            check_kernels(both[i], &prng, least, HLL_RANKS - least);
        }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_cold_copy_writes_exactly_its_bytes),
                                       cmocka_unit_test(both_sets_of_kernels_handle_all_ranks)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
