/* confined: which scripts are proved to use only their KEYS. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "script/confined.h"

#include <string.h>

static void expect(const char *const *scripts, bool wanted)
{
    for (; *scripts; scripts++)
        if (script_is_confined((struct slice){*scripts, strlen(*scripts)}) != wanted)
            fail_msg("%s", *scripts);
}

static void limiters_and_locks_are_confined(void **state)
{
    static const char *const scripts[] = {
        "return 1",
        "local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('pexpire', KEYS[1], ARGV[1]) end "
        "return n",
        "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1], KEYS[2]) or 0",
        "local key, call = KEYS[#KEYS], server.pcall return call('SET', key, tostring(ARGV[1]))",
        "local now = redis.call('TIME')[1] redis.call('HSET', KEYS[1], 'at', math.max(0, now - ARGV[1] * "
        "2.5))",
        "local key = KEYS[1] if ARGV[1] then key = KEYS[2] end return {redis.call('GET', key), nil, true}",
        "redis.call('MSET', KEYS[1], 'a', KEYS[2], ARGV[1]:sub(2) .. 'b') return redis.status_reply('OK')",
        "return redis.call('RPUSH', KEYS[1], unpack(ARGV))",
        "local t = cjson.decode(ARGV[1]) t.n = not t.m return redis.call('LMOVE', KEYS[1], KEYS[2], t.from, "
        "t.to)",
        NULL};
    (void)state;
    expect(scripts, true);
}

static void other_keys_are_found(void **state)
{
    static const char *const scripts[] = {
        "redis.call('GET', 'a')",
        "redis.pcall('GET', ARGV[1])",
        "return redis.call('GET', KEYS[1] .. ':n')",
        "redis.call('GET', KEYS[1] or 'a')",
        "redis.call('GET', ARGV[1] and KEYS[1])",
        "local key = KEYS[1] if ARGV[1] then key = ARGV[1] end redis.call('GET', key)",
        "local key = ARGV[1] if ARGV[1] then key = KEYS[1] end redis.call('GET', key)",
        "redis.call('GET', string.lower(KEYS[1]))",
        "redis.call('DEL', KEYS[1], 'a')",
        "redis.call('DEL', KEYS[1], unpack(ARGV))",
        "redis.call('MSET', KEYS[1], 'a', 'b', KEYS[2])",
        "redis.call('RENAME', KEYS[1], tostring(1))",
        "redis.call('SORT', KEYS[1], 'GET', '*')",
        "redis.call('ZUNION', 2, KEYS[1], 'a')",
        "redis.call('GEORADIUS', KEYS[1], 0, 0, 1, 'm', 'STORE', 'a')",
        "redis.call('FLUSHALL')",
        "redis.call('INFO')",
        "redis.call('PUBLISH', KEYS[1], 'a')",
        "redis.call(ARGV[1], KEYS[1])",
        "redis.call(ARGV[1] and 'GET' or 'KEYS', KEYS[1])",
        "redis.call(unpack(ARGV))",
        "redis.call()",
        NULL};
    (void)state;
    expect(scripts, false);
}

static void nothing_gets_out_of_sight(void **state)
{
    static const char *const scripts[] = {"KEYS[1] = 'a' redis.call('GET', KEYS[1])",
                                          "local keys = KEYS keys[1] = 'a'",
                                          "local keys = ARGV[1] and KEYS or {} keys[1] = 'a'",
                                          "table.insert(KEYS, 'a')",
                                          "local t = {KEYS} t[1][1] = 'a'",
                                          "local t = {redis, tostring(1)}",
                                          "local t = {} t.f = redis.call t.f('GET', 'a')",
                                          "local t = {} t[redis.call] = 1 next(t)('GET', 'a')",
                                          "assert(redis.call)('GET', 'a')",
                                          "select(1, redis.call, tostring(1))('GET', 'a')",
                                          "(ARGV[1] and redis.call or tostring)('GET', 'a')",
                                          "(ARGV[1] and redis or {}).call('GET', 'a')",
                                          "redis[ARGV[1]]('GET', 'a')",
                                          "redis:call('GET', 'a')",
                                          "pcall(redis.call, 'GET', 'a')",
                                          "_G.redis.call('GET', 'a')",
                                          "loadstring(ARGV[1])()",
                                          "setmetatable(ARGV, {})",
                                          "return math.random()",
                                          "return math['ran' .. 'dom']()",
                                          "x = 1",
                                          NULL};
    (void)state;
    expect(scripts, false);
}

static void what_may_not_end_is_refused(void **state)
{
    static const char *const scripts[] = {"while true do end",
                                          "repeat until ARGV[1]",
                                          "for i = 1, 2 do end",
                                          "for k in next, ARGV do end",
                                          "local function f() return f() end f()",
                                          "return (",
                                          "\033Lua",
                                          NULL};
    (void)state;
    expect(scripts, false);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(limiters_and_locks_are_confined),
        cmocka_unit_test(other_keys_are_found),
        cmocka_unit_test(nothing_gets_out_of_sight),
        cmocka_unit_test(what_may_not_end_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
