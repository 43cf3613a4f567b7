/* The keys that a flush looks at (crdt/partition/flush_index.h). */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/prng.h"
#include "crdt/partition/flush_index.h"

#define KEYS 3000
#define DB   3

static uint64_t hash_of(uint64_t key)
{
    return prng_mix(&key);
}

static bool has(const struct hash_ranges *ranges, uint64_t hash)
{
    uint64_t found = hash;
    return hash_ranges_seek(ranges, &found) && found == hash;
}

static unsigned count_selected(const struct flush_index *index, uint64_t time)
{
    struct hash_ranges ranges = {0};
    unsigned count = 0;
    assert_true(flush_index_select(index, DB, time, &ranges));
    for (uint64_t key = 1; key <= KEYS; key++) count += has(&ranges, hash_of(key));
    return count;
}

/* Key N is written at the time N. */
static void later_keys_are_selected_or_all_are(void **state)
{
    struct flush_index index = {0};
    for (uint64_t now = 1; now <= KEYS; now++) {
        flush_index_note_key(&index, hash_of(now), now);
        for (uint64_t age = 0; age <= now && age < 1000; age += 64) {
            struct hash_ranges ranges = {0};
            const bool is_known = flush_index_select(&index, DB, now - age, &ranges);
            assert_true(is_known || age > LIMIT(recent_keys));
            for (uint64_t key = now - age + 1; is_known && key <= now; key++)
                assert_true(has(&ranges, hash_of(key)));
        }
    }
    assert_in_range(count_selected(&index, KEYS - 1), 1, 2 * LIMIT(recent_keys) + KEYS / 50);
    assert_int_equal(count_selected(&index, UINT64_MAX), 0);
    flush_index_note_any(&index, KEYS + 1);
    assert_false(flush_index_select(&index, DB, KEYS, &(struct hash_ranges){0}));
}

static void counters_are_selected_however_old(void **state)
{
    static const uint64_t hashes[] = {0, UINT64_C(0x123456789abcdef0), UINT64_MAX};
    struct flush_index index = {0};
    struct hash_ranges ranges = {0};
    for (size_t i = 0; i < ARRAY_LEN(hashes); i++) flush_index_note_counter(&index, DB, hashes[i]);
    assert_true(flush_index_select(&index, DB, UINT64_MAX, &ranges));
    for (size_t i = 0; i < ARRAY_LEN(hashes); i++) assert_true(has(&ranges, hashes[i]));
    assert_false(has(&ranges, UINT64_MAX / 2));
    flush_index_note_flush(&index, DB + 1);
    ranges = (struct hash_ranges){0};
    assert_true(flush_index_select(&index, DB + 1, UINT64_MAX, &ranges));
    assert_false(has(&ranges, hashes[1]));
    assert_true(flush_index_select(&index, DB, UINT64_MAX, &ranges));
    assert_true(has(&ranges, hashes[1]));
    flush_index_note_flush(&index, DB);
    ranges = (struct hash_ranges){0};
    assert_true(flush_index_select(&index, DB, UINT64_MAX, &ranges));
    assert_false(hash_ranges_seek(&ranges, &(uint64_t){0}));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(later_keys_are_selected_or_all_are),
        cmocka_unit_test(counters_are_selected_however_old),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
