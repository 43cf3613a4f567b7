/* Tokens of sessions (cluster/token.h): what is written is read back, in letters that need no quotes
 * anywhere; no other text is taken for a token, and none of another cluster. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdlib.h>
#include <string.h>

#include "base/prng.h"
#include "cluster/token.h"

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
    for (unsigned r = 1 + (unsigned)prng_below(prng, step); r < MEMBER_REPLICAS;
         r += 1 + (unsigned)prng_below(prng, step))
        token.entries[token.count++] =
            (struct token_entry){prng_next(prng) >> prng_below(prng, 64),
                                 (uint32_t)(prng_next(prng) >> (32 + prng_below(prng, 32))), (uint16_t)r};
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
        for (uint32_t e = 0; e < token.count; e++) {
            assert_int_equal(back.entries[e].replica, token.entries[e].replica);
            assert_int_equal(back.entries[e].round, token.entries[e].round);
            assert_true(back.entries[e].epoch == token.entries[e].epoch);
        }
    }
}

static void test_all_replicas_fit(void **state)
{
    token.count = MEMBER_REPLICAS - 1;
    for (uint16_t r = 1; r < MEMBER_REPLICAS; r++)
        token.entries[r - 1] = (struct token_entry){UINT64_MAX, UINT32_MAX, r};
    size_t len = token_write(&token, CLUSTER, text);
    assert_true(reads(text, len, CLUSTER) && back.count == MEMBER_REPLICAS - 1);
}

static void test_nothing_else_is_one(void **state)
{
    struct prng prng;
    char other[TOKEN_TEXT_MAX];
    prng_seed(&prng, 2);
    token.count = 3;
    for (uint16_t i = 0; i < 3; i++)
        token.entries[i] = (struct token_entry){1000000, 0, (uint16_t)(8 * (i + 1))};
    size_t len = token_write(&token, CLUSTER, text);
    assert_true(len < 32);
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

/* With a right checksum, by somebody who knows how: entries are in order, and whole. */
static void test_forged_ones_are_harmless(void **state)
{
    token.count = 2;
    token.entries[0] = token.entries[1] = (struct token_entry){1, 0, 8};
    assert_false(reads(text, token_write(&token, CLUSTER, text), CLUSTER));
    token.entries[0].replica = 0;
    assert_false(reads(text, token_write(&token, CLUSTER, text), CLUSTER));
    token.entries[0].replica = 7;
    token.entries[1].replica = MEMBER_REPLICAS;
    assert_false(reads(text, token_write(&token, CLUSTER, text), CLUSTER));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_what_is_written_is_read),
        cmocka_unit_test(test_all_replicas_fit),
        cmocka_unit_test(test_nothing_else_is_one),
        cmocka_unit_test(test_forged_ones_are_harmless),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
