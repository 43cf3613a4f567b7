/* An engine with little memory: whatever a script does, it ends, its memory comes back, and the next one
 * runs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdlib.h>
#include <string.h>

#include "io/fiber.h"
#include "script/script.h"

#define LIMIT_BYTES (16u << 20)

struct test {
    struct script_engine *engine;
    struct script_cache cache;
    struct fibers *fibers;
    struct reply reply;
    const struct script *script;
    int looks;
    uint64_t random;
};

static void call(void *context, const struct slice *argv, int argc, struct reply *reply)
{
    (void)context;
    reply_bulk_slice(reply, argv[argc - 1]);
}
static void look(void *context)
{
    ((struct test *)context)->looks++;
}
static void write_log(void *context, int level, const char *text)
{
    (void)context, (void)level, (void)text;
}
static int64_t clock_us(void *context)
{
    return ((struct test *)context)->looks;
}

static int begin(void **state)
{
    struct test *test = calloc(1, sizeof *test);
    test->random = SCRIPT_RANDOM_FIRST;
    struct script_host host = {.context = test,
                               .call = call,
                               .look = look,
                               .log = write_log,
                               .clock_us = clock_us,
                               .random = &test->random};
    test->engine = script_engine_create(&host, LIMIT_BYTES);
    test->fibers = fibers_create(SCRIPT_STACK_BYTES);
    reply_init(&test->reply, 2);
    *state = test;
    return test->engine && test->fibers ? 0 : -1;
}

static int end(void **state)
{
    struct test *test = *state;
    script_engine_destroy(test->engine);
    script_cache_free(&test->cache);
    fibers_destroy(test->fibers);
    reply_free(&test->reply);
    free(test);
    return 0;
}

static void run_on_fiber(void *context)
{
    struct test *test = context;
    if (script_compile(test->engine, test->script, &test->reply))
        script_run(test->engine, test->script, NULL, 0, 0, &test->reply);
}

/* The one reply, without its line end. */
static const char *run(struct test *test, const char *text)
{
    char name[SCRIPT_NAME_LEN];
    script_name((struct slice){text, strlen(text)}, name);
    struct script *script = script_cache_find(&test->cache, (struct slice){name, sizeof name});
    if (!script) {
        script = script_create(&test->cache, (struct slice){text, strlen(text)}, name, 0, 0);
        assert_true(script_cache_add(&test->cache, script, true));
    }
    test->script = script;
    reply_clear(&test->reply);
    assert_true(fiber_go_on(fiber_begin(test->fibers, run_on_fiber, test)));
    assert_false(test->reply.failed);
    assert_true(reply_len(&test->reply) > 2);
    test->reply.at[-2] = 0;
    return test->reply.begin;
}

static void hungry_scripts_end(void **state)
{
    struct test *test = *state;
    static const char *const hungry[] = {
        "local s = 'x' while true do s = s .. s end",
        "local t = {} for i = 1, 2^40 do t[i] = i end",
        "local t = {} for i = 1, 2^40 do t[i] = ('x'):rep(2^10) .. i end",
        "return ('x'):rep(2^31 - 1)",
        "return table.concat({('x'):rep(2^23), ('y'):rep(2^23), ('z'):rep(2^23)})",
        "local s = ('\\1'):rep(2^22) return cjson.encode({s, s, s, s})",
        "local s = ('\"'):rep(2^23) return cjson.encode(s)",
        "local s = ('x'):rep(2^22) return cmsgpack.pack(s, s, s, s, s)",
        "local s = ('x'):rep(2^22) return struct.pack('sssss', s, s, s, s, s)",
        "return cjson.decode('[' .. ('1,'):rep(2^22) .. '1]')",
        "return #cmsgpack.unpack(('\\145'):rep(2^22))",
        "return loadstring('return {' .. ('1,'):rep(2^21) .. '}')()",
        "return loadstring('return [' .. ('='):rep(2^23) .. '[')()",
        "return ('x'):rep(2^22):gsub('x', 'xxxxxxxx')",
        "return string.format(('%s'):rep(90), unpack((function() local t = {} for i = 1, 90 do t[i] = "
        "('x'):rep(2^18) end return t end)()))",
        "local t = {} for i = 1, 2^40 do t[i] = coroutine.create(function() end) end",
        "local t for i = 1, 2^40 do t = {t, tostring(i)} end",
        "local t = {} for i = 1, 40 do t = {t, t} end return t",
    };
    assert_string_equal(run(test, "return 7"), ":7");
    size_t bytes = script_engine_bytes(test->engine);
    for (size_t i = 0; i < sizeof hungry / sizeof hungry[0]; i++) {
        const char *reply = run(test, hungry[i]);
        if (*reply != '-') print_message("%s: %.60s\n", hungry[i], reply);
        assert_int_equal(*reply, '-');
        assert_string_equal(run(test, "return redis.call('x', 'served')"), "$6\r\nserved");
        assert_true(script_engine_bytes(test->engine) < bytes + (6u << 20));
    }
}

static void failures_within_pcall_are_seen_by_the_script(void **state)
{
    struct test *test = *state;
    assert_string_equal(run(test, "local ok, e = pcall(string.rep, 'x', 2^31 - 1) return e"),
                        "$17\r\nnot enough memory");
    assert_string_equal(
        run(test, "local n = 0 for i = 1, 50 do if not pcall(function() local s = 'x' while true do "
                  "s = s .. s end end) then n = n + 1 end end return n"),
        ":50");
}

static void garbage_of_many_scripts_is_collected(void **state)
{
    struct test *test = *state;
    for (int i = 0; i < 200; i++)
        assert_string_equal(run(test, "local t = {} for i = 1, 10000 do t[i] = {} end return #t"), ":10000");
    assert_true(script_engine_bytes(test->engine) < 8u << 20);
}

static void interrupted_while_it_runs(void **state)
{
    struct test *test = *state;
    run(test, "for i = 1, 100 * 10000 do end");
    assert_in_range(test->looks, 90, 400);
    int before = test->looks;
    run(test, "coroutine.wrap(function() for i = 1, 100 * 10000 do end end)()");
    assert_in_range(test->looks - before, 90, 400);
    before = test->looks;
    run(test, "local function f(d) if d > 0 then for i = 1, 50 do coroutine.wrap(f)(d - 1) end end end f(3)");
    assert_in_range(test->looks - before, 1000, 4000);
}

static void everything_is_forgotten(void **state)
{
    struct test *test = *state;
    run(test, "return 1");
    assert_true(script_engine_bytes(test->engine) > 10000);
    script_engine_reset(test->engine);
    assert_true(script_engine_bytes(test->engine) < 80000);
    assert_string_equal(run(test, "return 1"), ":1");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)
    const struct CMUnitTest tests[] = {TEST(hungry_scripts_end),
                                       TEST(failures_within_pcall_are_seen_by_the_script),
                                       TEST(garbage_of_many_scripts_is_collected),
                                       TEST(interrupted_while_it_runs), TEST(everything_is_forgotten)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
