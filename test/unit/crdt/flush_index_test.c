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

#define AT(time) (&(struct vector){(uint64_t[]){0, time}, 2})

/* Key N is written at the time N, and all members have it `lag` later. */
static void unstable_keys_are_selected_and_few_others(void **state)
{
    const uint64_t lag = 600;
    struct flush_index index = {.checkpoint = *AT(0), .base = *AT(0)};
    for (uint64_t now = 1; now <= KEYS; now++) {
        const uint64_t stable = now > lag ? now - lag : 0;
        struct hash_ranges ranges = {0};
        unsigned count = 0;
        flush_index_note_key(&index, hash_of(now));
        flush_index_age(&index, AT(now), AT(stable));
        if (now % 37) continue;
        assert_non_null(flush_index_select(&index, DB, AT(now), AT(stable), &ranges));
        for (uint64_t key = stable + 1; key <= now; key++) assert_true(has(&ranges, hash_of(key)));
        for (uint64_t key = 1; key <= now; key++) count += has(&ranges, hash_of(key));
        assert_in_range(count, 1, 2 * lag + KEYS / 50);
    }
    assert_null(flush_index_select(&index, DB, AT(KEYS), AT(1), &(struct hash_ranges){0}));
    flush_index_note_any(&index, AT(KEYS + 1));
    assert_null(flush_index_select(&index, DB, AT(KEYS + 1), AT(KEYS), &(struct hash_ranges){0}));
    flush_index_clear(&index);
}

static bool has_counter(const struct flush_index *index, uint8_t db, uint64_t hash)
{
    struct hash_ranges ranges = {0};
    assert_non_null(flush_index_select(index, db, AT(1), AT(1), &ranges));
    return has(&ranges, hash);
}

static void counters_are_selected_however_old(void **state)
{
    static const uint64_t hashes[] = {0, UINT64_C(0x123456789abcdef0), UINT64_MAX};
    struct flush_index index = {0};
    for (size_t i = 0; i < ARRAY_LEN(hashes); i++) flush_index_add_counter(&index, DB, hashes[i]);
    for (size_t i = 0; i < ARRAY_LEN(hashes); i++) assert_true(has_counter(&index, DB, hashes[i]));
    assert_false(has_counter(&index, DB, UINT64_MAX / 2));
    flush_index_note_flush(&index, DB + 1);
    assert_false(has_counter(&index, DB + 1, hashes[1]));
    assert_true(has_counter(&index, DB, hashes[1]));
    flush_index_remove_counter(&index, hashes[1]);
    assert_false(has_counter(&index, DB, hashes[1]));
    for (uint64_t hash = 1; hash < 1000; hash++) flush_index_add_counter(&index, DB, hash);
    for (uint64_t hash = 1; hash < 1000; hash++) {
        flush_index_remove_counter(&index, hash);
        assert_true(has_counter(&index, DB, 0));
    }
    flush_index_note_flush(&index, DB);
    for (size_t i = 0; i < ARRAY_LEN(hashes); i++) assert_false(has_counter(&index, DB, hashes[i]));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(unstable_keys_are_selected_and_few_others),
        cmocka_unit_test(counters_are_selected_however_old),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
