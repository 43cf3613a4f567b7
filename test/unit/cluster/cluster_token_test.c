/* Tokens of sessions (cluster/causal/token.h): what is written is read back, in letters that need no quotes
 * anywhere; no other text is taken for a token, and none of another cluster. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdlib.h>
#include <string.h>

#include "base/prng.h"
#include "cluster/causal/token.h"

#define CLUSTER 0x123456789abcdef

static struct token token, back;
static char text[TOKEN_TEXT_MAX];

static bool reads(const char *ptr, size_t len, uint64_t cluster)
{
    char *exact = malloc(len ? len : 1); /* a sanitizer sees a look behind it */
    memcpy(exact, ptr, len);
    bool is_one = token_read(&back, cluster, (struct slice){exact, len});
    free(exact);
    return is_one;
}

static void fill(struct prng *prng, unsigned step)
{
    token.count = 0;
    for (uint64_t left = prng_below(prng, TOKEN_ENTRIES_MAX / step + 1); left > 0; left--)
        token.entries[token.count++] =
            (struct token_entry){prng_next(prng) | 1, prng_next(prng) >> prng_below(prng, 64) | 1,
                                 prng_next(prng) >> prng_below(prng, 64)};
}

static void test_what_is_written_is_read(void **state)
{
    struct prng prng;
    prng_seed(&prng, 1);
    for (int i = 0; i < 2000; i++) {
        fill(&prng, 1u << prng_below(&prng, 10));
        size_t len = token_write(&token, CLUSTER, text);
        assert_true(len <= sizeof text);
        for (size_t at = 0; at < len; at++) assert_true(text[at] > ' ' && text[at] < 127 && text[at] != '"');
        assert_true(reads(text, len, CLUSTER));
        assert_int_equal(back.count, token.count);
        assert_memory_equal(back.entries, token.entries, token.count * sizeof token.entries[0]);
    }
}

static void test_all_entries_fit(void **state)
{
    token.count = TOKEN_ENTRIES_MAX;
    memset(token.entries, 0xff, sizeof token.entries);
    size_t len = token_write(&token, CLUSTER, text);
    assert_true(reads(text, len, CLUSTER) && back.count == TOKEN_ENTRIES_MAX);
}

static void test_nothing_else_is_one(void **state)
{
    struct prng prng;
    char other[TOKEN_TEXT_MAX];
    prng_seed(&prng, 2);
    token.count = 3;
    for (uint16_t i = 0; i < 3; i++)
        token.entries[i] = (struct token_entry){0x1234567800u + i + 1, 1000000, 5};
    size_t len = token_write(&token, CLUSTER, text);
    assert_true(len < 56);
    assert_false(reads(text, len, CLUSTER + 1));
    assert_false(reads("", 0, CLUSTER));
    for (size_t cut = 0; cut < len; cut++) assert_false(reads(text, cut, CLUSTER));
    for (size_t at = 0; at < len; at++)
        for (int byte = 0; byte < 256; byte++) {
            memcpy(other, text, len);
            other[at] = (char)byte;
            assert_int_equal(reads(other, len, CLUSTER), (char)byte == text[at]);
        }
    for (int i = 0; i < 100000; i++) {
        size_t many = (size_t)prng_below(&prng, 40);
        for (size_t at = 0; at < many; at++) other[at] = text[prng_below(&prng, len)];
        assert_true(!reads(other, many, CLUSTER) || back.count <= 3);
    }
    memset(other, 'A', sizeof other);
    assert_false(reads(other, sizeof other, CLUSTER));
}

/* With a right checksum, by somebody who knows how: each entry names a node and a position. */
static void test_forged_ones_are_harmless(void **state)
{
    token.count = 2;
    token.entries[0] = token.entries[1] = (struct token_entry){65, 1, 1};
    assert_true(reads(text, token_write(&token, CLUSTER, text), CLUSTER));
    token.entries[1].origin = 64;
    assert_false(reads(text, token_write(&token, CLUSTER, text), CLUSTER));
    token.entries[1] = (struct token_entry){66, 0, 1};
    assert_false(reads(text, token_write(&token, CLUSTER, text), CLUSTER));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_what_is_written_is_read),
        cmocka_unit_test(test_all_entries_fit),
        cmocka_unit_test(test_nothing_else_is_one),
        cmocka_unit_test(test_forged_ones_are_harmless),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
