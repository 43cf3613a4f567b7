/* Words, tags, patterns, edit distances and stems. */
#include "search/text/text.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

#include "search/text/stem.h"

static struct slice of(const char *text)
{
    return (struct slice){text, strlen(text)};
}

static void show(struct buffer *shown, struct slice text)
{
    buffer_append(shown, text.ptr, text.len);
    BUFFER_APPEND_LITERAL(shown, "/");
}

static void expect_shown(struct buffer *shown, const char *expected)
{
    buffer_append(shown, "", 1);
    assert_string_equal(shown->begin, expected);
    buffer_free(shown);
}

static void expect_words(const char *text, const char *expected)
{
    struct buffer scratch = {0}, shown = {0};
    for (struct slice rest = of(text), word; text_next_word(&rest, &scratch, &word);) show(&shown, word);
    expect_shown(&shown, expected);
    buffer_free(&scratch);
}

static void expect_tags(const char *text, char separator, const char *expected)
{
    struct buffer shown = {0};
    for (struct slice rest = of(text), tag; text_next_tag(&rest, separator, &tag);) show(&shown, tag);
    expect_shown(&shown, expected);
}

static void punctuation_separates_words(void **state)
{
    expect_words("", "");
    expect_words(" .,\\", "");
    expect_words("Hello, big_World!\n3.14 don't", "hello/big_world/3/14/don/t/");
    expect_words("a\\-B c\\ d \\\\ e\\", "a-b/c d/\\/e/");
    expect_words("ÉCOLE Привет \\É Ⱥ", "école/привет/é/ⱥ/");
    expect_words("A\xff\xc3 \xe2\x82", "a\xff\xc3/\xe2\x82/");
}

static void folding_copies_only_if_needed(void **state)
{
    struct buffer scratch = {0}, small = {.limit = 2};
    const struct slice lower = of("a\\-b");
    assert_ptr_equal(text_fold(lower, &scratch).ptr, lower.ptr);
    assert_true(slice_equal(text_fold(of("A\\-Ä"), &scratch), of("a\\-ä")));
    text_fold(of("LONG"), &small);
    assert_true(small.failed);
    buffer_free(&scratch);
    buffer_free(&small);
}

static void tags_may_be_empty(void **state)
{
    expect_tags("", ',', "/");
    expect_tags("a,", ',', "a//");
    expect_tags(" A b ,\tc", ',', "A b/c/");
    expect_tags(" a,b ", 0, "a,b/");
}

static void finds_every_stop_word(void **state)
{
    const struct text_stop_words list = text_default_stop_words();
    assert_int_equal(list.count, 33);
    for (size_t i = 0; i < list.count; i++) assert_true(text_is_stop_word(list, list.words[i]));
    assert_false(text_is_stop_word(list, of("th")));
    assert_false(text_is_stop_word((struct text_stop_words){0}, of("the")));
}

static void patterns_match_characters(void **state)
{
    static const struct {
        const char *pattern, *word;
        bool matches;
    } cases[] = {
        {"", "", true},           {"**", "", true},      {"?", "", false},
        {"a*", "abc", true},      {"a*", "ba", false},   {"*ab", "aab", true},
        {"*a*b", "xaybz", false}, {"?t?", "été", true},  {"*??", "é", false},
        {"a\\*", "a*", true},     {"a\\*", "ab", false}, {"\\?", "a", false},
        {"a\\", "a\\", true},     {"é", "è", false},     {"\xff?", "\xff\xfe", true},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_int_equal(text_matches_pattern(of(cases[i].pattern), of(cases[i].word)), cases[i].matches);
}

static void edits_count_characters(void **state)
{
    static const struct {
        const char *a, *b;
        unsigned distance;
    } cases[] = {{"", "", 0},       {"", "abc", 3},   {"kitten", "sitting", 3}, {"ab", "ba", 2},
                 {"été", "ete", 2}, {"aab", "ab", 1}, {"abcd", "wxyz", 4}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct slice a = of(cases[i].a), b = of(cases[i].b);
        for (unsigned edits = 0; edits <= TEXT_EDITS_MAX; edits++) {
            assert_int_equal(text_is_within_edits(a, b, edits), edits >= cases[i].distance);
            assert_int_equal(text_is_within_edits(b, a, edits), edits >= cases[i].distance);
        }
    }
}

static void every_language_has_a_stemmer(void **state)
{
    struct stemmers stemmers = {0};
    struct slice stem;
    uint8_t language;
    assert_false(stem_find_language(of("chinese"), &language));
    assert_true(stem_find_language(of("Yiddish"), &language));
    for (uint8_t i = 0; i <= language; i++) assert_true(stem_word(&stemmers, i, of("x\xff\xc3"), &stem));
    assert_string_equal(stem_language_name(STEM_ENGLISH), "english");
    assert_true(stem_word(&stemmers, STEM_ENGLISH, of("running"), &stem) && slice_equal(stem, of("run")));
    assert_true(stem_find_language(of("german"), &language));
    assert_true(stem_word(&stemmers, language, of("häuser"), &stem) && slice_equal(stem, of("haus")));
    stemmers_free(&stemmers);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(punctuation_separates_words),
        cmocka_unit_test(folding_copies_only_if_needed),
        cmocka_unit_test(tags_may_be_empty),
        cmocka_unit_test(finds_every_stop_word),
        cmocka_unit_test(patterns_match_characters),
        cmocka_unit_test(edits_count_characters),
        cmocka_unit_test(every_language_has_a_stemmer),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
