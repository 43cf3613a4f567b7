/* hyperloglog: the bytes that a real Redis 8.0 wrote; random elements against plain registers, sparse and
 * dense; estimates as exact as the theory says; and strings that anybody may have written: never a step
 * outside (run it with sanitizers). */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "test/unit/support/ordered_util.h"
#include "types/hyperloglog.h"

#include <math.h>

static struct hll_rank rank_of_number(uint64_t number)
{
    return hll_rank_of((struct slice){(const char *)&number, sizeof number});
}

static void known_bytes(void **state)
{
    static const uint8_t registers[] = {0x60, 0xf3, 0x80, 0x50, 0xb1, 0x84, 0x4b, 0xfb, 0x80, 0x42, 0x5a};
    struct hll hll;
    (void)state;
    hll_init(&hll);
    assert_int_equal(hll.len, HLL_HEADER_LEN + 2);
    assert_int_equal(hll_raise(&hll, hll_rank_of(SLICE("a")), 3000), HLL_CHANGED);
    assert_int_equal(hll_raise(&hll, hll_rank_of(SLICE("b")), 3000), HLL_CHANGED);
    assert_int_equal(hll_raise(&hll, hll_rank_of(SLICE("c")), 3000), HLL_CHANGED);
    assert_int_equal(hll_raise(&hll, hll_rank_of(SLICE("a")), 3000), HLL_SAME);
    assert_int_equal(hll.len, HLL_HEADER_LEN + sizeof registers);
    assert_memory_equal(hll.bytes + HLL_HEADER_LEN, registers, sizeof registers);
}

/* The string says what the plain registers say. */
static void check_registers(const struct hll *hll, const uint8_t *expected)
{
    uint8_t registers[HLL_REGISTERS] = {0};
    assert_true(hll_is(hll_string(hll)));
    assert_true(hll_merge(registers, hll_string(hll)));
    assert_memory_equal(registers, expected, HLL_REGISTERS);
}

static void same_as_plain_registers(void **state)
{
    static const uint64_t limits[] = {3000, 0, 20, 500, 16000, UINT64_MAX};
    struct prng prng;
    (void)state;
    prng_seed(&prng, test_seed());
    for (unsigned i = 0; i < ARRAY_LEN(limits) * test_rounds(); i++) {
        uint8_t plain[HLL_REGISTERS] = {0};
        uint64_t limit = limits[i % ARRAY_LEN(limits)];
        struct hll hll;
        hll_init(&hll);
        for (int n = 0; n < 20000; n++) {
            struct hll_rank rank = rank_of_number(prng_next(&prng));
            if (n % 3 == 0) rank = (struct hll_rank){(uint16_t)prng_below(&prng, 300), 1 + n % 5};
            bool higher = rank.rank > plain[rank.index];
            if (higher) plain[rank.index] = rank.rank;
            assert_int_equal(hll_raise(&hll, rank, limit), higher ? HLL_CHANGED : HLL_SAME);
            if (n % 1000 < 2) check_registers(&hll, plain);
            if (!hll_is_dense(hll_string(&hll))) assert_true(hll.len <= limit || hll.len <= 18);
        }
        check_registers(&hll, plain);
        assert_true(hll_make_dense(&hll));
        check_registers(&hll, plain);
    }
}

static void merging_keeps_the_greater(void **state)
{
    struct prng prng;
    struct hll hll;
    uint8_t plain[2][HLL_REGISTERS], merged[HLL_REGISTERS];
    (void)state;
    prng_seed(&prng, test_seed());
    hll_init(&hll);
    for (int i = 0; i < HLL_REGISTERS; i++) {
        for (int j = 0; j < 2; j++)
            plain[j][i] = (uint8_t)prng_below(&prng, 64); /* also what no hash gives */
        merged[i] = plain[0][i];
    }
    hll_pack(&hll, plain[1]);
    check_registers(&hll, plain[1]);
    assert_true(hll_merge(merged, hll_string(&hll)));
    for (int i = 0; i < HLL_REGISTERS; i++)
        assert_int_equal(merged[i], plain[0][i] > plain[1][i] ? plain[0][i] : plain[1][i]);
}

/* Counted apart and joined, or all at once: the same registers. What was joined already changes nothing. */
static void joining_counts_what_both_counted(void **state)
{
    static struct hll parts[2], whole, other;
    uint8_t registers[2][HLL_REGISTERS] = {{0}};
    uint64_t estimate;
    (void)state;
    for (uint64_t count = 1; count < 100000; count *= 7) {
        for (int i = 0; i < 2; i++) hll_init(&parts[i]);
        hll_init(&whole);
        for (uint64_t i = 0; i < count; i++) {
            hll_raise(&parts[i % 2], rank_of_number(i), 3000);
            hll_raise(&whole, rank_of_number(i), 3000);
        }
        other = parts[1];
        hll_join(&other, hll_string(&parts[0]));
        assert_int_equal(hll_join(&parts[0], hll_string(&parts[1])), count > 1 ? HLL_CHANGED : HLL_SAME);
        assert_int_equal(hll_join(&parts[0], hll_string(&parts[1])), HLL_SAME);
        assert_true(slice_equal(hll_string(&parts[0]), hll_string(&other)));
        assert_false(hll_cached(hll_string(&parts[0]), &estimate));
        memset(registers, 0, sizeof registers);
        assert_true(hll_merge(registers[0], hll_string(&parts[0])) &&
                    hll_merge(registers[1], hll_string(&whole)));
        assert_memory_equal(registers[0], registers[1], HLL_REGISTERS);
    }
    for (int dense = 1; dense >= 0; dense--, hll_init(&whole)) {
        assert_int_equal(hll_join(&whole, SLICE("HYLL\1...........\x7f\xff")), HLL_SAME);
        assert_int_equal(hll_join(&whole, SLICE("HYLL\1...........\x7f\xfe")), HLL_CORRUPT);
        assert_int_equal(hll_join(&whole, SLICE("HYLL\1...........\x7f\xff\x80")), HLL_CORRUPT);
    }
}

/* Nodes of all releases must store the same bytes: each run is as long as its code allows. */
static void check_longest_runs(const struct hll *hll)
{
    struct hll_run run, previous = {.value = UINT8_MAX};
    for (uint32_t offset = HLL_HEADER_LEN; hll_run_next(hll_string(hll), &offset, &run); previous = run) {
        assert_true(run.value != previous.value || (run.value && previous.len == 4));
        assert_int_equal(run.size, run.len > 64 ? 2 : 1);
    }
}

static void sparse_unions_have_one_encoding(void **state)
{
    static const uint32_t counts[] = {0, 1, 9, 200, HLL_JOIN_USED_MAX, HLL_JOIN_USED_MAX + 1};
    static struct hll parts[2];
    struct prng prng;
    prng_seed(&prng, test_seed());
    for (unsigned round = 0; round < 10 * ARRAY_LEN(counts); round++) {
        const uint32_t count = counts[round % ARRAY_LEN(counts)];
        const uint32_t width = prng_below(&prng, 2) ? HLL_REGISTERS : count; /* narrow: long runs */
        const uint32_t first = prng_below(&prng, 2) ? HLL_REGISTERS - width : 0;
        uint8_t expected[HLL_REGISTERS] = {0}, before[HLL_REGISTERS] = {0};
        for (int i = 0; i < 2; i++) hll_init(&parts[i]);
        for (uint32_t used = 0; used < count;) {
            const struct hll_rank rank = {(uint16_t)(first + prng_below(&prng, width)),
                                          prng_below(&prng, 8) ? 1 : 32};
            hll_raise(&parts[prng_below(&prng, 2)], rank, UINT64_MAX);
            used += expected[rank.index] == 0;
            if (rank.rank > expected[rank.index]) expected[rank.index] = rank.rank;
        }
        assert_true(hll_merge(before, hll_string(&parts[0])));
        assert_int_equal(hll_join(&parts[0], hll_string(&parts[1])),
                         memcmp(before, expected, sizeof before) ? HLL_CHANGED : HLL_SAME);
        check_registers(&parts[0], expected);
        assert_int_equal(hll_is_dense(hll_string(&parts[0])), count > HLL_JOIN_USED_MAX);
        if (count <= HLL_JOIN_USED_MAX) check_longest_runs(&parts[0]);
    }
}

static void a_join_in_place_gives_the_same_bytes(void **state)
{
    static struct hll dense, expected, added;
    hll_init(&dense);
    assert_false(hll_joins_in_place(hll_string(&dense), hll_string(&dense)));
    assert_true(hll_make_dense(&dense));
    assert_false(hll_joins_in_place(hll_string(&dense), hll_string(&dense)));
    assert_false(hll_joins_in_place(hll_string(&dense), SLICE("HYLL\1...........\x7f\xfe")));
    assert_false(hll_joins_in_place(hll_string(&dense), SLICE("HYLL\1...........\x7f\xff\x80")));
    for (uint64_t round = 0; round < 200; round++) {
        hll_init(&added);
        for (uint64_t i = 0; i < round % 7; i++) hll_raise(&added, rank_of_number(round / 2 * 7 + i), 3000);
        expected = dense;
        assert_true(hll_joins_in_place(hll_string(&dense), hll_string(&added)));
        assert_int_equal(hll_join_in_place(dense.bytes, hll_string(&added)),
                         hll_join(&expected, hll_string(&added)));
        assert_true(slice_equal(hll_string(&dense), hll_string(&expected)));
    }
}

static void estimates_are_near(void **state)
{
    struct hll hll;
    uint8_t registers[HLL_REGISTERS] = {0};
    (void)state;
    assert_int_equal(hll_estimate(registers), 0);
    hll_init(&hll);
    for (uint64_t i = 1, next = 1; i <= 1000000; i++) {
        hll_raise(&hll, rank_of_number(i), 3000);
        if (i != next) continue;
        assert_true(hll_merge(registers, hll_string(&hll)));
        assert_true(fabs((double)hll_estimate(registers) / (double)i - 1) < 0.04);
        next *= 10;
    }
}

/* In memory of exactly its length, so that the sanitizer sees a step behind it. */
static void read_hostile(const uint8_t *bytes, size_t len)
{
    uint8_t registers[HLL_REGISTERS] = {0};
    char *copy = malloc(len);
    struct slice string = {memcpy(copy, bytes, len), len};
    if (hll_is(string)) {
        hll_merge(registers, string);
        hll_estimate(registers);
    }
    free(copy);
}

static void hostile_strings(void **state)
{
    struct prng prng;
    struct hll *hll = malloc(sizeof *hll);
    static uint8_t bytes[HLL_SPARSE_LEN_MAX + 100];
    (void)state;
    prng_seed(&prng, test_seed());
    for (unsigned i = 0; i < 3000 * test_rounds(); i++) {
        size_t len = i % 10 ? prng_below(&prng, 200) : prng_below(&prng, sizeof bytes);
        unsigned bits = 1u << prng_below(&prng, 9);
        for (size_t j = 0; j < len; j++)
            bytes[j] = (uint8_t)(0x7f + prng_below(&prng, bits)); /* long zeros */
        memcpy(bytes, "HYLL\1", 5);
        read_hostile(bytes, len);
        struct slice string = {(const char *)bytes, len};
        if (!hll_is(string) || !hll_load(hll, string)) continue;
        for (int n = 0; n < 50; n++) {
            struct hll_rank rank = rank_of_number(prng_next(&prng));
            if (prng_below(&prng, 100) == 0) rank.rank = 40;
            hll_raise(hll, rank, UINT64_MAX);
            assert_true(hll->len <= HLL_SPARSE_LEN_MAX);
        }
    }
    /* Runs whose sum is 16384 only when a short integer overflows; a code that is cut off. */
    memset(bytes + HLL_HEADER_LEN, 0x7f, sizeof bytes - HLL_HEADER_LEN);
    for (size_t len = HLL_HEADER_LEN; len < HLL_HEADER_LEN + 40; len++) read_hostile(bytes, len);
    free(hll);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(known_bytes),
        cmocka_unit_test(same_as_plain_registers),
        cmocka_unit_test(merging_keeps_the_greater),
        cmocka_unit_test(joining_counts_what_both_counted),
        cmocka_unit_test(sparse_unions_have_one_encoding),
        cmocka_unit_test(a_join_in_place_gives_the_same_bytes),
        cmocka_unit_test(estimates_are_near),
        cmocka_unit_test(hostile_strings),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
