/* The cache of scripts: what EVAL brought goes by its last use, what SCRIPT LOAD brought stays, and no two
 * have one slot. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "base/prng.h"
#include "script/cache.h"

#define TEXTS 600 /* more than EVAL may leave */

static void name_of(int i, char text[32], char name[SCRIPT_NAME_LEN])
{
    int len = snprintf(text, 32, "return %d", i);
    script_name((struct slice){text, (size_t)len}, name);
}

static struct script *add(struct script_cache *cache, int i, bool loaded)
{
    char text[32];
    char name[SCRIPT_NAME_LEN];
    name_of(i, text, name);
    struct script *script = script_create(cache, (struct slice){text, strlen(text)}, name, 0, 0);
    assert_non_null(script);
    assert_true(script_cache_add(cache, script, loaded));
    return script;
}

static struct script *find(const struct script_cache *cache, int i)
{
    char text[32];
    char name[SCRIPT_NAME_LEN];
    name_of(i, text, name);
    struct script *script = script_cache_find(cache, (struct slice){name, sizeof name});
    if (script) assert_memory_equal(script->text, text, strlen(text));
    return script;
}

static void oldest_of_eval_goes(void **state)
{
    (void)state;
    struct script_cache cache = {0};
    for (unsigned i = 0; i < SCRIPT_EVAL_MAX; i++) add(&cache, i, false);
    for (int i = 1000; i < 2000; i++) add(&cache, i, true);
    assert_int_equal(cache.evicted, 0);
    script_cache_use(&cache, find(&cache, 0), false); /* now the youngest */
    script_cache_use(&cache, find(&cache, 1), true);  /* loaded: does not count any more */
    add(&cache, 500, false);
    assert_non_null(find(&cache, 2));
    add(&cache, 501, false);
    assert_null(find(&cache, 2));
    assert_int_equal(cache.evicted, 1);
    for (int i = 0; i < 502; i++)
        if (i != 2) assert_non_null(find(&cache, i));
    for (int i = 1000; i < 2000; i++) assert_non_null(find(&cache, i));
    script_cache_free(&cache);
}

static void slots_are_used_again(void **state)
{
    (void)state;
    struct script_cache cache = {0};
    bool used[TEXTS] = {false};
    for (int i = 0; i < 5000; i++) {
        uint64_t id = add(&cache, i, false)->id;
        assert_int_equal(id, i + 1);
    }
    for (int i = 5000 - SCRIPT_EVAL_MAX; i < 5000; i++) {
        struct script *script = find(&cache, i);
        assert_non_null(script);
        assert_in_range(script->slot, 0, SCRIPT_EVAL_MAX);
        assert_false(used[script->slot]);
        used[script->slot] = true;
    }
    size_t bytes = cache.bytes;
    script_discard(
        &cache, script_create(&cache, SLICE("return 0"), "0123456789012345678901234567890123456789", 0, 0));
    assert_int_equal(cache.bytes, bytes);
    script_cache_flush(&cache);
    assert_int_equal(cache.count, 0);
    assert_int_equal(cache.bytes, 0);
    assert_null(find(&cache, 4999));
    assert_int_equal(add(&cache, 1, false)->id, 5002); /* engines may still know the slot by an old one */
    script_cache_free(&cache);
}

/* The longest unused text that only EVAL brought; -1: there are not too many of them. */
static int one_too_many(const int64_t *used, const bool *loaded)
{
    int oldest = -1;
    unsigned count = 0;
    for (int i = 0; i < TEXTS; i++) {
        if (!used[i] || loaded[i]) continue;
        count++;
        if (oldest < 0 || used[i] < used[oldest]) oldest = i;
    }
    return count > SCRIPT_EVAL_MAX ? oldest : -1;
}

static void as_a_naive_one(void **state)
{
    (void)state;
    struct script_cache cache = {0};
    struct prng prng;
    int64_t used[TEXTS] = {0}; /* 0: unknown */
    bool loaded[TEXTS] = {false};
    int last = 0;
    prng_seed(&prng, 1);
    for (int64_t now = 1; now < 20000; now++) {
        int i = prng_below(&prng, 4) ? (int)prng_below(&prng, TEXTS) : last;
        bool loads = prng_below(&prng, 100) == 0;
        struct script *script = find(&cache, i);
        assert_int_equal(script != NULL, used[i] != 0);
        if (script && !loads && now % 2)
            script_cache_touch(&cache, script);
        else if (script)
            script_cache_use(&cache, script, loads);
        else
            add(&cache, i, loads);
        used[last = i] = now;
        loaded[i] |= loads;
        int gone = one_too_many(used, loaded);
        if (gone >= 0) used[gone] = 0;
        if (now % 5000 == 0) {
            script_cache_flush(&cache);
            memset(used, 0, sizeof used);
            memset(loaded, 0, sizeof loaded);
        }
    }
    script_cache_free(&cache);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(oldest_of_eval_goes),
                                       cmocka_unit_test(slots_are_used_again),
                                       cmocka_unit_test(as_a_naive_one)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
