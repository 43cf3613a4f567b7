/* Distances match plain loops, and codes never rule out a vector that is within the limit. */
#include <math.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/prng.h"
#include "search/vector/internal.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#define ROWS 12U

static void *allocate(struct search_arena *arena, size_t bytes)
{
    void *memory = search_alloc(arena, 1, bytes);
    assert_non_null(memory);
    return memory;
}

/* The blob is misaligned. Elements that the type cannot hold stay zero. */
static void *make_blob(struct search_arena *arena, struct vector_shape shape, const double *numbers,
                       double factor)
{
    char *blob = (char *)allocate(arena, vector_blob_bytes(shape) + 1) + 1;
    for (uint32_t i = 0; i < shape.dimensions; i++) vector_set_element(shape, blob, i, numbers[i] * factor);
    return blob;
}

static double distance(struct vector_shape shape, const double *a, const double *b)
{
    struct search_arena arena = {0};
    const struct vector_query *query = vector_query_create(&arena, shape, make_blob(&arena, shape, a, 1));
    const double result = vector_distance(query, make_blob(&arena, shape, b, 1));
    search_arena_free(&arena);
    return result;
}

static void the_fastest_kernel_matches_the_portable_one(void **state)
{
    struct prng prng;
    prng_seed(&prng, 1);
    int8_t a[VECTOR_STRIPE], b[VECTOR_STRIPE];
    for (int round = 0; round < 20; round++) {
        int32_t sum = 0;
        for (size_t i = 0; i < VECTOR_STRIPE; i++) {
            a[i] = (int8_t)(round < 4 ? (round & 1) * 254 - 127 : (int)prng_below(&prng, 255) - 127);
            b[i] = (int8_t)(round < 4 ? (round & 2) * 127 - 127 : (int)prng_below(&prng, 255) - 127);
            sum += a[i] * b[i];
            assert_int_equal(vector_dot_portable(a, b, i + 1), sum);
            assert_int_equal(vector_dot_fastest()(a, b, i + 1), sum);
        }
    }
}

static void elements_round_to_nearest_or_are_refused(void **state)
{
    static const struct {
        uint8_t type;
        double number;
        int64_t bits; /* -1: refused */
    } cases[] = {
        {VECTOR_FLOAT16, 65519, 0x7bff},
        {VECTOR_FLOAT16, 65520, -1},
        {VECTOR_FLOAT16, 0x1p-25, 0},
        {VECTOR_FLOAT16, 1 + 0x1p-11 + 0x1p-40, 0x3c01},
        {VECTOR_BFLOAT16, -1, 0xbf80},
        {VECTOR_FLOAT32, 1e39, -1},
        {VECTOR_FLOAT32, 0.1, 0x3dcccccd},
        {VECTOR_FLOAT64, 0x1p-1074, 1},
        {VECTOR_FLOAT64, 1, 0x3ff0000000000000},
        {VECTOR_FLOAT64, NAN, -1},
        {VECTOR_INT8, -128, 0x80},
        {VECTOR_INT8, 127.6, -1},
        {VECTOR_UINT8, 254.6, 255},
        {VECTOR_UINT8, -1, -1},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        int64_t bits = 0;
        const bool is_set =
            vector_set_element((struct vector_shape){1, cases[i].type, 0}, &bits, 0, cases[i].number);
        assert_int_equal(is_set ? bits : -1, cases[i].bits);
    }
}

static void every_16_bit_element_round_trips_or_is_refused(void **state)
{
    for (uint32_t i = 0; i < 2U << 16; i++) {
        const struct vector_shape shape = {1, i >> 16 ? VECTOR_BFLOAT16 : VECTOR_FLOAT16, VECTOR_L2};
        const uint16_t bits = (uint16_t)i, exponent = i >> 16 ? 0x7f80 : 0x7c00;
        uint32_t code[4];
        assert_int_equal(vector_encode(shape, &bits, code), (bits & exponent) != exponent);
        double numbers[VECTOR_BLOCK];
        vector_read_doubles(shape, &bits, 0, numbers);
        uint16_t again;
        if (vector_set_element(shape, &again, 0, numbers[0]) && numbers[0] != 0)
            assert_int_equal(again, bits);
    }
}

static void distances_follow_their_definitions(void **state)
{
    const double a[] = {3, 4}, b[] = {4, 3}, zero[] = {0, 0};
    for (int i = VECTOR_FLOAT32; i <= VECTOR_UINT8; i++) {
        const uint8_t type = (uint8_t)i;
        assert_true(distance((struct vector_shape){2, type, VECTOR_L2}, a, b) == 2);
        assert_true(distance((struct vector_shape){2, type, VECTOR_IP}, a, b) == -23);
        const struct vector_shape cosine = {2, type, VECTOR_COSINE};
        assert_true(fabs(distance(cosine, a, b) - 0.04) < 1e-8);
        assert_true(distance(cosine, a, zero) == 1 && distance(cosine, zero, a) == 1);
    }
    const double huge[] = {0x1p1000, 0x1p1000}, across[] = {0x1p1000, -0x1p1000}, tiny[] = {5e-324, 5e-324};
    assert_true(distance((struct vector_shape){2, VECTOR_FLOAT64, VECTOR_IP}, huge, across) == 1);
    assert_true(distance((struct vector_shape){2, VECTOR_FLOAT64, VECTOR_COSINE}, huge, tiny) == 0);
}

static void distances_have_the_same_bits_on_every_cpu(void **state)
{
    static const double wanted[] = {0x1.968c62fa56409p+5, 0x1.8625e4f68cbfep+1, 0x1.16724918347efp+0};
    struct prng prng;
    prng_seed(&prng, 2);
    double a[300], b[300];
    for (size_t i = 0; i < ARRAY_LEN(a); i++) {
        a[i] = prng_unit(&prng) - 0.5;
        b[i] = prng_unit(&prng) - 0.5;
    }
    for (size_t metric = 0; metric < ARRAY_LEN(wanted); metric++)
        assert_true(distance((struct vector_shape){300, VECTOR_FLOAT64, (uint8_t)metric}, a, b) ==
                    wanted[metric]);
}

static void check_query(struct search_arena *arena, struct vector_shape shape, const void *const *blobs,
                        const void *const *codes, size_t own)
{
    const struct vector_query *query = vector_query_create(arena, shape, blobs[own]);
    uint16_t kept[ROWS];
    double bounds[ROWS];
    assert_int_equal(vector_filter(query, codes, ROWS, INFINITY, kept, bounds), ROWS);
    for (size_t i = 0; i < ROWS; i++) {
        const double exact = vector_distance(query, blobs[i]);
        assert_true(kept[i] == i && bounds[i] <= exact);
        assert_true(shape.metric == VECTOR_IP || exact >= 0);
        if (i == own && shape.metric != VECTOR_IP)
            assert_true(exact == (shape.metric == VECTOR_COSINE && query->squares == 0));
        assert_int_equal(vector_filter(query, codes + i, 1, exact, kept + i, bounds + i), 1);
    }
}

/* Rows are unrelated, nearly equal, opposite, zero or of another magnitude. Whole numbers up to 127 have no
 * rounding error, so that only the margins protect their bounds. */
static void check_bounds(struct prng *prng, struct vector_shape shape, double magnitude)
{
    const double factors[ROWS] = {1, 1, 1 + 1e-7, -1, 0, 1 / magnitude, 1, 1.001, 0.3, 1, 1, 1e-9};
    struct search_arena arena = {0};
    double *numbers = allocate(&arena, shape.dimensions * sizeof(double));
    const void *blobs[ROWS], *codes[ROWS];
    for (size_t row = 0; row < ROWS; row++) {
        for (uint32_t i = 0; i < shape.dimensions && row % 3 == 0 && row != 3; i++)
            numbers[i] = row == 0 ? (double)prng_below(prng, 255) - 127 : prng_unit(prng) * 254 - 127;
        numbers[prng_below(prng, shape.dimensions)] = 127;
        blobs[row] = make_blob(&arena, shape, numbers, magnitude * factors[row]);
        void *code = malloc(vector_code_bytes(shape)); /* on its own, so that a sanitizer sees overruns */
        assert_true(vector_encode(shape, blobs[row], code));
        codes[row] = code;
    }
    for (size_t row = 0; row < ROWS; row++) check_query(&arena, shape, blobs, codes, row);
    for (size_t row = 0; row < ROWS; row++) free((void *)codes[row]);
    search_arena_free(&arena);
}

static void bounds_never_exceed_distances(void **state)
{
    static const uint32_t dimensions[] = {1, 2, 17, 128, 129, 300};
    static const double magnitudes[] = {1, 1e-2, 1e-7, 1e17, 1e-24, 1e28, 1e-32, 1e36, 1e-40, 1e300, 1e-300};
    struct prng prng;
    prng_seed(&prng, 3);
    for (unsigned i = 0; i < 6 * 3; i++) {
        struct vector_shape shape = {VECTOR_DIMENSIONS_MAX, (uint8_t)(i / 3), (uint8_t)(i % 3)};
        if (shape.type == VECTOR_FLOAT32) check_bounds(&prng, shape, 1);
        const bool is_narrow = shape.type == VECTOR_FLOAT16 || shape.type >= VECTOR_INT8;
        for (size_t j = 0; j < ARRAY_LEN(dimensions) * (is_narrow ? 3 : ARRAY_LEN(magnitudes)); j++) {
            shape.dimensions = dimensions[j % ARRAY_LEN(dimensions)];
            check_bounds(&prng, shape, magnitudes[j / ARRAY_LEN(dimensions)]);
        }
    }
}

static void a_full_batch_keeps_only_near_rows(void **state)
{
    struct prng prng;
    prng_seed(&prng, 4);
    double numbers[2][384];
    for (size_t i = 0; i < 2 * ARRAY_LEN(numbers[0]); i++) numbers[i % 2][i / 2] = prng_unit(&prng) - 0.5;
    for (int metric = VECTOR_L2; metric <= VECTOR_COSINE; metric++) {
        const struct vector_shape shape = {384, VECTOR_FLOAT32, (uint8_t)metric};
        struct search_arena arena = {0};
        const void *codes[VECTOR_BATCH_MAX], *blob = make_blob(&arena, shape, numbers[0], 1);
        const struct vector_query *near = vector_query_create(&arena, shape, blob);
        const struct vector_query *far =
            vector_query_create(&arena, shape, make_blob(&arena, shape, numbers[1], 1));
        for (size_t i = 0; i < VECTOR_BATCH_MAX; i++) codes[i] = i % 4 == 3 ? near->code : far->code;
        uint16_t kept[VECTOR_BATCH_MAX];
        double bounds[VECTOR_BATCH_MAX];
        const size_t count =
            vector_filter(near, codes, VECTOR_BATCH_MAX, vector_distance(near, blob), kept, bounds);
        assert_int_equal(count, VECTOR_BATCH_MAX / 4);
        for (size_t i = 0; i < count; i++) assert_int_equal(kept[i], 4 * i + 3);
        search_arena_free(&arena);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(the_fastest_kernel_matches_the_portable_one),
                                       cmocka_unit_test(elements_round_to_nearest_or_are_refused),
                                       cmocka_unit_test(every_16_bit_element_round_trips_or_is_refused),
                                       cmocka_unit_test(distances_follow_their_definitions),
                                       cmocka_unit_test(distances_have_the_same_bits_on_every_cpu),
                                       cmocka_unit_test(bounds_never_exceed_distances),
                                       cmocka_unit_test(a_full_batch_keeps_only_near_rows)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
