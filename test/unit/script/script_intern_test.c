/* Long strings in the Lua library that is linked: src/script/intern.c agrees with its private structs and its
 * collector, and similar strings do not share a chain. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <lauxlib.h>
#include <lualib.h>
#include <stdlib.h>
#include <string.h>

#include "script/bytecode.h"
#include "script/intern.h"

struct fixture {
    lua_State *L;
    size_t bytes, limit_bytes;
};

/* Checks the size that Lua names for a block, and overwrites what is freed: a string that was collected while
 * in use loses its text. */
static void *allocate(void *context, void *old, size_t old_bytes, size_t bytes)
{
    struct fixture *f = context;
    size_t *block = NULL;
    if (bytes > old_bytes && f->bytes + bytes > f->limit_bytes) return NULL;
    if (bytes) {
        block = malloc(sizeof *block + bytes);
        assert_non_null(block);
        *block++ = bytes;
        if (old) memcpy(block, old, old_bytes < bytes ? old_bytes : bytes);
    }
    if (old) {
        assert_int_equal(((size_t *)old)[-1], old_bytes);
        explicit_bzero(old, old_bytes);
        free((size_t *)old - 1);
    }
    f->bytes += bytes - old_bytes;
    return block;
}

static int set_up(void **state)
{
    struct fixture *f = *state = calloc(1, sizeof *f);
    if (!f) return -1;
    f->limit_bytes = SIZE_MAX;
    f->L = lua_newstate(allocate, f);
    luaL_openlibs(f->L);
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    lua_close(f->L);
    assert_int_equal(f->bytes, 0);
    free(f);
    return 0;
}

static void run(const struct fixture *f, const char *text)
{
    if (luaL_dostring(f->L, text)) fail_msg("%s", lua_tostring(f->L, -1));
}

static void the_library_has_the_expected_layout(void **state)
{
    assert_true(script_intern_is_active());
}

struct region {
    alignas(16) char bytes[16384];
    size_t used;
};

static void *allocate_in_region(void *context, void *old, size_t old_bytes, size_t bytes)
{
    struct region *region = context;
    void *block = region->bytes + region->used;
    region->used += (bytes + 15) & ~(size_t)15;
    assert_true(region->used <= sizeof region->bytes);
    if (old) memcpy(block, old, old_bytes < bytes ? old_bytes : bytes);
    return bytes ? block : NULL;
}

/* With another layout, what the check takes for a pointer may point anywhere. */
static void a_pointer_out_of_the_state_is_refused(void **state)
{
    static struct region region;
    lua_State *L = lua_newstate(allocate_in_region, &region);
    assert_true(script_intern_fits(L, &region, sizeof region));
    assert_false(script_intern_fits(L, &region, 64));  /* the global state lies outside */
    assert_false(script_intern_fits(L, &region, 256)); /* the string table does */
}

static void a_dump_in_another_format_is_refused(void **state)
{
    struct buffer dump = {0};
    struct prototype chunk;
    assert_true(bytecode_compile(SLICE("return 1"), &dump));
    const struct slice bytes = {dump.begin, buffer_len(&dump)};
    assert_true(bytecode_parse(bytes, &chunk));
    bytecode_free(&chunk);
    for (size_t i = 0; i < 12; i++) {
        dump.begin[i] ^= 2;
        assert_false(bytecode_parse(bytes, &chunk));
        bytecode_free(&chunk);
        dump.begin[i] ^= 2;
    }
    buffer_free(&dump);
}

/* Lua's own function hashes none of the bytes in which those of 1,000 bytes differ. */
static void similar_strings_spread_over_the_table(void **state)
{
    const struct fixture *f = *state;
    run(f, "kept = {} for _, len in ipairs{32, 64, 128, 129, 1000} do for i = 1, 5000 do "
           "local s = string.format('%05d', i) .. string.rep('x', len - 5) kept[s] = i end end");
    assert_in_range(script_intern_longest_chain(f->L), 1, 12);
}

static void equal_strings_are_one_however_they_are_made(void **state)
{
    run(*state, "for len = 0, 300 do local s = string.rep('a', len) local t = {[s] = len} "
                "assert(#s == len and t[(s .. 'b'):sub(1, len)] == len) "
                "assert(t[loadstring('return \"' .. s .. '\"')()] == len and t[s:upper():lower()] == len) "
                "assert(s .. '\\0a' ~= s .. '\\0b' and t[s .. '\\0'] == nil) end");
}

/* Each string becomes garbage and is made again after a varying number of collector steps, so some are found
 * between the end of marking and their sweep. */
static void garbage_that_is_used_again_survives_the_sweep(void **state)
{
    const struct fixture *f = *state;
    run(f, "local tail = string.rep('y', 200) collectgarbage('stop') collectgarbage('setstepmul', 100) "
           "for steps = 0, 120 do "
           "  collectgarbage() collectgarbage('stop') "
           "  for i = 1, 300 do local _ = i .. tail end "
           "  for _ = 1, steps do collectgarbage('step', 0) end collectgarbage('stop') "
           "  local kept = {} for i = 1, 300 do kept[i] = i .. tail end "
           "  collectgarbage() "
           "  for i = 1, 300 do assert(kept[i] == i .. tail and kept[i]:sub(-200) == tail) end "
           "end collectgarbage()");
    assert_in_range(f->bytes, 1, 60000); /* 300 such strings take more: they were collected in the end */
}

static void running_out_of_memory_is_an_error_of_lua(void **state)
{
    struct fixture *f = *state;
    f->limit_bytes = f->bytes + 200000;
    run(f, "local tail = string.rep('z', 1000) "
           "local ok, why = pcall(function() local t = {} for i = 1, 1000 do t[i] = i .. tail end end) "
           "collectgarbage() assert(not ok and why == 'not enough memory' and #(1 .. tail) == 1001)");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {TEST(the_library_has_the_expected_layout),
                                       TEST(a_pointer_out_of_the_state_is_refused),
                                       TEST(a_dump_in_another_format_is_refused),
                                       TEST(similar_strings_spread_over_the_table),
                                       TEST(equal_strings_are_one_however_they_are_made),
                                       TEST(garbage_that_is_used_again_survives_the_sweep),
                                       TEST(running_out_of_memory_is_an_error_of_lua)};
    return cmocka_run_group_tests_name("long Lua strings", tests, NULL, NULL);
}
