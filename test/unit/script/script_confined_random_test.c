/* Tests the proof against Lua itself: random programs that it accepts are run, and must use only their keys.
 * PROGRAMS in the environment sets how many. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "script/confined.h"

#include <stdlib.h>

#include "base/prng.h"

/* The grammar: $s is a statement, $e an expression, $v a variable. The first LEAVES of each do not nest. */
#define LEAVES 8
static const char *const statements[] = {"redis.call('DEL', $v)",
                                         "redis.call('DEL', a)",
                                         "$v = $v",
                                         "$v = 'x'",
                                         "f($v)",
                                         "$v = KEYS[2]",
                                         "$v[1] = 'x'",
                                         "a, b = b, c",
                                         "$v = $e",
                                         "local $v = $e",
                                         "local $v",
                                         "$v, $v = $e",
                                         "t[1] = $e",
                                         "$v($e, $e)",
                                         "pcall($e, $e, $e)",
                                         "redis.call('DEL', $e, $e)",
                                         "if $e then $s else $s end",
                                         "if ARGV[1] then $s end",
                                         "for i = 1, 3 do $s; $s end",
                                         "for $v, $v in ipairs($e) do $s; $s end",
                                         "for $v, $v in $e, $e do $s break end",
                                         "for i = 1, 2 do $s; if $e then break end $s end",
                                         "repeat local $v = $e; $s until true",
                                         "local f = function($v) $s return $e end; $s; $s",
                                         "local f = function() $s end; $s; f()",
                                         "f = function(...) local $v = ...; $s end",
                                         "do $s; $s end",
                                         "table.foreach({'x'}, $e)"};
static const char *const expressions[] = {"$v",
                                          "a",
                                          "KEYS[1]",
                                          "KEYS",
                                          "'x'",
                                          "nil",
                                          "unpack(KEYS)",
                                          "redis.call",
                                          "'DEL'",
                                          "t[1]",
                                          "$v[1]",
                                          "$e or $e",
                                          "$e and $e",
                                          "($e == $e)",
                                          "($e .. $e)",
                                          "f($e)",
                                          "next($e)",
                                          "{$e}",
                                          "select(2, $e, $e)",
                                          "pcall($e)",
                                          "function($v) $s return $e end"};
static const char *const variables[] = {"a", "a", "b", "c", "f"};

struct test {
    struct prng prng;
    struct buffer text;
    enum script_reach reach;
    int keys_checked;
    bool has_strayed;
};

/* NOLINTNEXTLINE(misc-no-recursion): bounded by `depth` */
static void expand(struct test *test, const char *pattern, int depth)
{
    for (; *pattern; pattern++) {
        if (*pattern != '$')
            buffer_append(&test->text, pattern, 1);
        else if (*++pattern == 'v')
            expand(test, variables[prng_below(&test->prng, ARRAY_LEN(variables))], 0);
        else if (*pattern == 's')
            expand(test, statements[prng_below(&test->prng, depth > 0 ? ARRAY_LEN(statements) : LEAVES)],
                   depth - 1);
        else
            expand(test, expressions[prng_below(&test->prng, depth > 0 ? ARRAY_LEN(expressions) : LEAVES)],
                   depth - 1);
    }
}

static void check_keys(void *context, const struct slice *argv, int argc, struct reply *reply)
{
    struct test *test = context;
    for (int i = 1; i < argc; i++, test->keys_checked++)
        test->has_strayed |= argv[i].ptr[0] != 'k' || (test->reach == SCRIPT_IS_CONFINED && argv[i].len != 2);
    reply_integer(reply, 1);
}

static void look(void *context)
{
    (void)context;
}

/* Runs it with and without an argument, as a copy and as the original. */
static void run(struct script_engine *engines[2], const struct script_function *function)
{
    const struct slice argv[] = {SLICE("k1"), SLICE("k2"), SLICE("x")};
    struct reply replies[2];
    for (int i = 0; i < 2; i++) {
        reply_init(&replies[i], 2);
        script_call_function(engines[i], function, argv, 2, 2, &replies[i]);
        script_call_function(engines[i], function, argv, 2, 3, &replies[i]);
    }
    assert_int_equal(reply_len(&replies[0]), reply_len(&replies[1]));
    assert_memory_equal(replies[0].begin, replies[1].begin, reply_len(&replies[0]));
    reply_free(&replies[0]);
    reply_free(&replies[1]);
}

static void accepted_programs_use_only_their_keys(void **state)
{
    struct test test = {0};
    const struct script_host host = {.context = &test, .call = check_keys, .look = look};
    struct script_engine *engines[] = {script_engine_create_for_functions(&host, 1U << 26),
                                       script_engine_create(&host, 1U << 26)};
    const char *wanted = getenv("PROGRAMS");
    const uint64_t count = wanted ? strtoull(wanted, NULL, 10) : 20000;
    struct reply error;
    (void)state;
    reply_init(&error, 2);
    prng_seed(&test.prng, 1);
    for (uint64_t id = 1; id <= count; id++) {
        struct script_function *function = NULL;
        buffer_clear(&test.text);
        expand(&test,
               "#!lua name=l\nlocal function same(v) return v end redis.register_function('f', "
               "function(KEYS, ARGV) "
               "local a, b, c, f, t = KEYS[1], KEYS[2], nil, same, {} $s; $s; redis.call('DEL', a, KEYS[1]) "
               "return b end)",
               1 + (int)(id % 3));
        const struct slice code = {test.text.begin, buffer_len(&test.text)};
        assert_int_equal(script_load_functions(engines[0], code, false, &function, &error), SCRIPT_LOAD_OK);
        function->copy = function_copy_create(engines[0], function, code, id);
        assert_non_null(function->copy);
        test.reach = script_find_function_reach(function->copy);
        if (test.reach != SCRIPT_MAY_STRAY) run(engines, function);
        if (test.has_strayed) fail_msg("%.*s", (int)code.len, code.ptr);
        script_free_functions(engines[0], function);
    }
    assert_true((uint64_t)test.keys_checked > count);
    script_engine_destroy(engines[0]);
    script_engine_destroy(engines[1]);
    buffer_free(&test.text);
    reply_free(&error);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(accepted_programs_use_only_their_keys)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
