/* The heaviest names of a stream, beside a full count; the prefixes of names. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdlib.h>
#include <string.h>

#include "base/prng.h"
#include "shard/meter/census.h"

#define NAMES 100000
#define HEAVY 10 /* names for each measure: with 1 % of the first, or 2 % of another */

static void add(struct tally *tally, uint32_t name, uint8_t db, const uint64_t amounts[TALLY_MEASURES])
{
    uint64_t state = (uint64_t)db << 32 | name;
    struct tally_item *item = tally_add(tally, prng_mix(&state), db, amounts, 1);
    if (item) tally_set_name(item, (struct slice){(const char *)&name, sizeof name});
}

static uint32_t name_of(const struct tally_item *item)
{
    uint32_t name;
    assert_int_equal(tally_name(item).len, sizeof name);
    memcpy(&name, item->name, sizeof name);
    return name;
}

/* Those that are heavy by the second or third measure are rare by the first. */
static void the_heaviest_by_each_measure_are_kept(void **state)
{
    int found = 0;
    for (uint64_t seed = 0; seed < 10; seed++) {
        struct tally *tally = calloc(1, sizeof *tally);
        uint64_t(*truth)[TALLY_MEASURES] = calloc(NAMES, sizeof *truth);
        struct prng prng;
        prng_seed(&prng, seed);
        for (int i = 0; i < 200000; i++) {
            uint64_t amounts[TALLY_MEASURES] = {1, 100, 50}, draw = prng_below(&prng, 10000);
            uint32_t name = (uint32_t)(3 * HEAVY + prng_below(&prng, NAMES - 3 * HEAVY));
            if (draw < 100 * HEAVY) {
                name = (uint32_t)draw % HEAVY;
            } else if (draw < 104 * HEAVY) {
                name = HEAVY + (uint32_t)draw % (2 * HEAVY);
                amounts[name / HEAVY] *= 150;
            }
            add(tally, name, (uint8_t)seed, amounts);
            tally_add_sums(truth[name], amounts);
        }
        for (const struct tally_item *item = tally->items; item < tally->items + TALLY_ITEMS; item++)
            for (int m = 0; m < TALLY_MEASURES; m++) assert_true(item->sums[m] <= truth[name_of(item)][m]);
        struct tally_item best[32];
        assert_int_equal(tally_fold(best, 0, 32, tally->items, TALLY_ITEMS, tally->totals), 32);
        for (int i = 0; i < 32; i++) {
            uint32_t name = name_of(&best[i]);
            uint64_t lost = truth[name][0] - best[i].sums[0];
            found += name < 3 * HEAVY && lost <= truth[name][0] / (name < HEAVY ? 50 : 4);
        }
        tally_clear(tally);
        assert_int_equal(tally_fold(best, 0, 32, tally->items, TALLY_ITEMS, tally->totals), 0);
        free(truth);
        free(tally);
    }
    assert_in_range(found, 294, 300); /* once in a hundred times four of them meet in one set (Y2) */
}

static void lists_add_up_and_keep_the_greatest_shares(void **state)
{
    const uint64_t totals[TALLY_MEASURES] = {100, 1000, 0};
    struct tally_item list[3] = {{.hash = 1, .sums = {5, 10}}, {.hash = 2, .sums = {6, 10}}};
    const struct tally_item more[] = {{.hash = 1, .sums = {4, 10}},
                                      {.hash = 1, .db = 1, .sums = {7, 10}},
                                      {.hash = 3, .sums = {1, 500}},
                                      {.hash = 4, .sums = {2, 20}},
                                      {.hash = 5}};
    assert_int_equal(tally_fold(list, 2, 3, more, 5, totals), 3);
    tally_sort(list, 3, 0);
    assert_true(list[0].hash == 1 && list[0].db == 0 && list[0].sums[0] == 9 && list[0].sums[1] == 20);
    assert_true(list[1].hash == 1 && list[1].db == 1 && list[2].hash == 3);
}

static void prefixes_of_names(void **state)
{
    static const struct {
        const char *name;
        size_t count, lengths[CENSUS_DEPTH];
    } cases[] = {{"", 1, {0}},
                 {"plain", 1, {0}},
                 {":", 1, {1}},
                 {"a:b:c:d:e", 3, {2, 4, 6}},
                 {"app:user:17:cart", 2, {4, 9}},
                 {"17:a:b", 2, {3, 5}},
                 {"my-app:x", 1, {7}},
                 {"sess_a.b", 1, {5}},
                 {"0123456789012345678901234567890123456789012345678901234567890123:late", 1, {0}}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        size_t lengths[CENSUS_DEPTH] = {0};
        struct slice name = {cases[i].name, strlen(cases[i].name)};
        assert_int_equal(census_prefix_lengths(name, lengths), cases[i].count);
        assert_memory_equal(lengths, cases[i].lengths, sizeof lengths);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_heaviest_by_each_measure_are_kept),
        cmocka_unit_test(lists_add_up_and_keep_the_greatest_shares),
        cmocka_unit_test(prefixes_of_names),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
