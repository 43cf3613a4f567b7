/* pool_trim() frees exactly the chunks that are unused, and the pool goes on working. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <string.h>

#include "script/pool.h"

#define BLOCKS 2000

static size_t size_of(int i)
{
    return 1 + ((size_t)i * 37 % POOL_BLOCK_MAX);
}

/* Returns how many chunks that took. */
static size_t take_all(struct pool *pool, unsigned char **blocks)
{
    size_t chunks = 0;
    for (int i = 0; i < BLOCKS; i++) {
        chunks += (size_t)pool_is_dry(pool, size_of(i));
        blocks[i] = pool_take(pool, size_of(i));
        assert_non_null(blocks[i]);
        memset(blocks[i], i, size_of(i));
    }
    return chunks;
}

static void assert_intact(unsigned char *const *blocks, int i)
{
    for (size_t at = 0; at < size_of(i); at++) assert_int_equal(blocks[i][at], (unsigned char)i);
}

static void one_block_keeps_its_chunk(void **state)
{
    (void)state;
    struct pool pool = {0};
    unsigned char *first[BLOCKS];
    unsigned char *second[BLOCKS];
    const int kept = BLOCKS / 2;
    assert_int_equal(pool_trim(&pool), 0);
    const size_t chunks = take_all(&pool, first);
    assert_int_equal(pool_trim(&pool), 0);
    for (int i = 0; i < BLOCKS; i++)
        if (i != kept) pool_give(&pool, first[i], size_of(i));
    assert_int_equal(pool_trim(&pool), (chunks - 2) * POOL_CHUNK); /* the youngest stays, too */
    assert_int_equal(pool_trim(&pool), 0);
    assert_in_range(take_all(&pool, second), chunks - 2, chunks - 1);
    assert_intact(first, kept);
    for (int i = 0; i < BLOCKS; i++) assert_intact(second, i);
    pool_free(&pool);
}

static void a_block_from_elsewhere_stays_free(void **state)
{
    (void)state;
    struct pool pool = {0};
    unsigned char *blocks[BLOCKS];
    struct pool_block foreign;
    const size_t chunks = take_all(&pool, blocks);
    for (int i = 0; i < BLOCKS; i++) pool_give(&pool, blocks[i], size_of(i));
    pool_give(&pool, &foreign, sizeof foreign);
    assert_int_equal(pool_trim(&pool), (chunks - 1) * POOL_CHUNK);
    assert_ptr_equal(pool_take(&pool, sizeof foreign), &foreign);
    pool_free(&pool);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(one_block_keeps_its_chunk),
                                       cmocka_unit_test(a_block_from_elsewhere_stays_free)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
