/* confined: which scripts are proved to use only their KEYS. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "script/confined.h"

#include <string.h>

static void expect(const char *const *scripts, enum script_reach wanted)
{
    for (; *scripts; scripts++)
        if (script_find_reach((struct slice){*scripts, strlen(*scripts)}) != wanted) fail_msg("%s", *scripts);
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
    expect(scripts, SCRIPT_IS_CONFINED);
}

static void other_keys_are_found(void **state)
{
    static const char *const scripts[] = {
        "redis.call('GET', 'a')",
        "redis.pcall('GET', ARGV[1])",
        "return redis.call('GET', 'n:' .. KEYS[1])",
        "redis.call('DEL', 'a', unpack(KEYS))",
        "redis.call('BLPOP', KEYS[1], 'a', unpack(KEYS))",
        "for i, key in ipairs(KEYS) do redis.call('GET', i) end",
        "for i, key in ipairs(ARGV) do redis.call('GET', key) end",
        "local a, b = KEYS[1], KEYS[1] for i = 1, 3 do redis.call('GET', a) a = b b = 'x' end",
        "local function f(k) redis.call('GET', k) end f(KEYS[1]) f('a')",
        "local function f(n) if n then return KEYS[1] end return 'a' end redis.call('GET', f())",
        "local k = KEYS[1] local function f() redis.call('GET', k) end k = 'a' f()",
        "local k = KEYS[1] local function f() k = 'a' end f() redis.call('GET', k)",
        "local k local function f() k = 'a' end k = KEYS[1] f() redis.call('GET', k)",
        "local function f(...) arg[1][1] = 'a' end f(KEYS)",
        "local function f(...) redis.call('GET', arg[1]) end f('a')",
        "local _, keys = pcall(function() return KEYS end) keys[1] = 'a'",
        "local t = {function() return redis.call end} t[1]()('GET', 'a')",
        "string.gsub('a', '.', function(k) redis.call('GET', k) end)",
        "local _, keys = ipairs(KEYS) keys[1] = 'a'",
        "for _ in redis.call, 'GET', 'a' do end",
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
    expect(scripts, SCRIPT_MAY_STRAY);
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
    expect(scripts, SCRIPT_MAY_STRAY);
}

static void loops_and_helpers_are_followed(void **state)
{
    static const char *const scripts[] = {
        "while true do end",
        "repeat until redis.call('LPOP', KEYS[1])",
        "for i = 1, #KEYS do redis.call('SET', KEYS[i], ARGV[i]) end",
        "for _, key in ipairs(KEYS) do if redis.call('EXISTS', key) == 1 then return 0 end end",
        "for _, key in next, KEYS do redis.pcall('DEL', key) end",
        "for _, m in pairs(redis.call('SMEMBERS', KEYS[1])) do redis.call('ZREM', KEYS[2], m) end",
        "return redis.call('MGET', unpack(KEYS))",
        "local call, n = redis.call, 0 local function f(k) n = n + call('INCR', k) end f(KEYS[1]) return n",
        "local function last(keys) return keys[#keys] end redis.call('GET', last(KEYS))",
        "local function run(name, ...) return redis.call(name, KEYS[1], ...) end run('GET') run('SET', 1)",
        "for _, k in ipairs(KEYS) do pcall(function() redis.call('INCR', k) end) end",
        "local key if ARGV[1] then key = KEYS[1] end pcall(redis.call, 'GET', key)",
        "table.sort(ARGV, function(a, b) return a > b end)",
        NULL};
    (void)state;
    expect(scripts, SCRIPT_IS_CONFINED);
}

static void suffixes_need_hash_tags(void **state)
{
    static const char *const scripts[] = {
        "return redis.call('GET', KEYS[1] .. ':n')",
        "local key = KEYS[1] for i = 1, 3 do redis.call('GET', key) key = key .. ':' .. i end", NULL};
    (void)state;
    expect(scripts, SCRIPT_IS_CONFINED_BY_TAGS);
}

static void recursion_and_bad_code_are_refused(void **state)
{
    static const char *const scripts[] = {"local function f() return f() end f()",
                                          "local function f(g) g(g) g(g) end f(f)", "return (", "\033Lua",
                                          NULL};
    (void)state;
    expect(scripts, SCRIPT_MAY_STRAY);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(limiters_and_locks_are_confined),
        cmocka_unit_test(other_keys_are_found),
        cmocka_unit_test(nothing_gets_out_of_sight),
        cmocka_unit_test(loops_and_helpers_are_followed),
        cmocka_unit_test(suffixes_need_hash_tags),
        cmocka_unit_test(recursion_and_bad_code_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
