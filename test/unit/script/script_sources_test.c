/* The map of source code: it converges in any order, and its records decode only when they are whole. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/check.h"
#include "base/prng.h"
#include "script/source_record.h"

static struct slice text(const char *bytes)
{
    return (struct slice){bytes, strlen(bytes)};
}

/* `code` NULL: a tombstone. */
static struct script_source entry(const char *name, const char *code, uint64_t stamp)
{
    return (struct script_source){
        .stamp = stamp, .is_tombstone = !code, .name = text(name), .code = text(code ? code : "")};
}

static void merge(struct script_sources *sources, struct script_source source)
{
    assert_true(script_sources_merge(sources, &source));
}

static void expect(const struct script_sources *sources, const char *name, const char *code)
{
    const struct script_source *found = script_sources_find(sources, text(name));
    assert_true(code ? found && slice_equal(found->code, text(code)) : !found);
}

static void every_order_gives_the_same_result(void **state)
{
    (void)state;
    const struct script_source all[] = {entry("new", "1", 5),   entry("new", "2", 6),   entry("gone", "1", 5),
                                        entry("gone", NULL, 6), entry("back", NULL, 5), entry("back", "1", 6),
                                        entry("tie", "1", 7),   entry("tie", "2", 7),   entry("tie", NULL, 7),
                                        entry("old", "1", 3),   entry("", NULL, 3),     entry("", NULL, 2)};
    struct prng prng;
    prng_seed(&prng, 1);
    for (int round = 0; round < 500; round++) {
        struct script_sources sources = {0};
        for (unsigned left = (1U << ARRAY_LEN(all)) - 1; left;) {
            const size_t i = prng_below(&prng, ARRAY_LEN(all));
            merge(&sources, all[i]);
            left &= ~(1U << i);
        }
        assert_int_equal(sources.live.count, 3);
        expect(&sources, "new", "2");
        expect(&sources, "back", "1");
        expect(&sources, "tie", "2");
        const uint64_t id = sources.last_id;
        for (size_t i = 0; i < ARRAY_LEN(all); i++) merge(&sources, all[i]);
        assert_null(script_sources_after(&sources, id));
        script_sources_free(&sources);
    }
}

static void a_local_change_wins_although_the_clock_is_behind(void **state)
{
    (void)state;
    struct script_sources sources = {0};
    const struct script_source early[] = {entry("a", "9", 1000), entry("b", "9", 1000),
                                          entry("c", "9", 1000)};
    for (size_t i = 0; i < ARRAY_LEN(early); i++) merge(&sources, early[i]);
    struct script_source *source = script_source_create(SLICE("a"), SLICE("1"));
    assert_true(script_sources_delete(&sources, SLICE("b"), 10));
    assert_true(script_sources_put(&sources, &source, 1, true, 10));
    for (size_t i = 0; i < ARRAY_LEN(early); i++) merge(&sources, early[i]);
    expect(&sources, "a", "1");
    assert_int_equal(sources.live.count, 1);
    assert_int_equal(sources.tombstones.count, 2);
    script_sources_free(&sources);
}

static void a_trimmed_tombstone_still_deletes_but_is_no_news(void **state)
{
    (void)state;
    struct script_sources sources = {0};
    merge(&sources, entry("kept", "1", 1));
    merge(&sources, entry("a", NULL, 5));
    merge(&sources, entry("b", NULL, 6));
    script_sources_trim(&sources, 1);
    assert_int_equal(sources.tombstones.count, 1);
    const uint64_t id = sources.last_id;
    merge(&sources, entry("a", NULL, 5));
    assert_int_equal(sources.last_id, id);
    merge(&sources, entry("kept", NULL, 2));
    expect(&sources, "kept", NULL);
    assert_int_equal(sources.bytes, 0);
    script_sources_free(&sources);
}

static void records_have_a_fixed_form(void **state)
{
    (void)state;
    static const uint8_t bytes[] = {15, 4, 0, 2, 1, 0, 0, 0, 0, 0, 0, 1, 'n', 'a', 'b', 'c'};
    const struct script_source source = entry("n", "abc", 0x102);
    struct script_source read;
    uint8_t out[64];
    assert_int_equal(source_record_encode(&source, out), sizeof bytes);
    assert_memory_equal(out, bytes, sizeof bytes);
    assert_int_equal(source_record_decode(bytes, sizeof bytes, &read), sizeof bytes);
    assert_true(read.stamp == 0x102 && !read.is_tombstone && slice_equal(read.name, source.name) &&
                slice_equal(read.code, source.code));
    for (size_t len = 0; len < sizeof bytes; len++)
        assert_int_equal(source_record_decode(bytes, len, &read), 0);
    /* Another version, a tombstone with code, unknown flags, a name that is too long or empty. */
    static const uint8_t damage[][2] = {{1, 5}, {2, 1}, {2, 2}, {11, 5}, {11, 0}};
    for (size_t i = 0; i < ARRAY_LEN(damage); i++) {
        memcpy(out, bytes, sizeof bytes);
        out[damage[i][0]] = damage[i][1];
        assert_int_equal(source_record_decode(out, sizeof bytes, &read), 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_order_gives_the_same_result),
        cmocka_unit_test(a_local_change_wins_although_the_clock_is_behind),
        cmocka_unit_test(a_trimmed_tombstone_still_deletes_but_is_no_news),
        cmocka_unit_test(records_have_a_fixed_form),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
