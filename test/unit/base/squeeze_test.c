/* Compressed streams (base/squeeze.h): what is written is read back, and no block gives more than it may. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include <string.h>
#include <zstd.h>

#include "base/prng.h"
#include "base/squeeze.h"

static char text[4 * SQUEEZE_BLOCK];

static void test_what_is_written_is_read(void **state)
{
    struct squeeze_writer writer = {0};
    struct squeeze_reader reader = {0};
    struct prng prng;
    prng_seed(&prng, 1);
    for (int round = 0; round < 300; round++) {
        size_t len = 1 + prng_below(&prng, sizeof text >> round % 16), cut = prng_below(&prng, len), at = 0;
        for (size_t i = 0; i < len; i++) text[i] = (char)prng_below(&prng, 1u << round % 9);
        struct slice parts[] = {{text, cut}, {text + cut, len - cut}}, block, plain;
        for (; parts[1].len; at += plain.len) {
            assert_true(squeeze_write(&writer, parts, 2, &block));
            assert_true(squeeze_read(&reader, block, &plain));
            assert_memory_equal(plain.ptr, text + at, plain.len);
        }
        assert_int_equal(at, len);
    }
    squeeze_writer_free(&writer);
    squeeze_reader_free(&reader);
}

/* A block of `size` bytes that stands for `zeros`, by a writer who keeps no rule. */
static bool is_read(size_t size, size_t zeros, int window_bits, ZSTD_EndDirective end)
{
    static char block[SQUEEZE_BLOCK];
    struct squeeze_reader reader = {0};
    struct slice plain;
    uint32_t len;
    ZSTD_CCtx *context = ZSTD_createCCtx();
    ZSTD_inBuffer in = {memset(text, 0, zeros), zeros, 0};
    ZSTD_outBuffer out = {block + sizeof len, sizeof block - sizeof len, 0};
    ZSTD_CCtx_setParameter(context, ZSTD_c_windowLog, window_bits);
    assert_int_equal(ZSTD_compressStream2(context, &out, &in, end), 0);
    ZSTD_freeCCtx(context);
    len = (uint32_t)out.pos;
    memcpy(block, &len, sizeof len);
    bool good = squeeze_read(&reader, (struct slice){block, size}, &plain);
    squeeze_reader_free(&reader);
    return good;
}

static void test_hostile_blocks_are_refused(void **state)
{
    assert_true(is_read(100, 100 * SQUEEZE_RATIO, 17, ZSTD_e_flush));
    assert_false(is_read(100, 100 * SQUEEZE_RATIO + 1, 17, ZSTD_e_flush));
    assert_true(is_read(SQUEEZE_BLOCK, SQUEEZE_BLOCK, 17, ZSTD_e_flush));
    assert_false(is_read(SQUEEZE_BLOCK, SQUEEZE_BLOCK + 1, 17, ZSTD_e_flush));
    assert_false(is_read(100, 100, 18, ZSTD_e_flush));
    assert_false(is_read(100, 100, 17, ZSTD_e_end));
    for (size_t size = 0; size < 12; size++) assert_false(is_read(size, 100, 17, ZSTD_e_flush));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_what_is_written_is_read),
        cmocka_unit_test(test_hostile_blocks_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
