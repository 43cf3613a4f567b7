/* The functions of Lua itself as scripts see them: those that Redis leaves out are gone, those that read
 * tables know views (sandbox.c), and those that Lua 5.1 lets end the process with extreme arguments are
 * guarded:
 *
 *     unpack              its count of elements overflowed                            CVE-2025-46817
 *     load, loadstring    took bytecode; the collector ran meanwhile      CVE-2025-49844
 *     string.find …       a long pattern recursed beyond the stack
 *     string.rep          went on for minutes
 *     coroutine.resume    coroutines that start coroutines recursed beyond the stack
 */
#include "script/internal.h"

#include <limits.h>
#include <math.h>

#define PATTERN_ITEMS_MAX 4096 /* that recurse: some 200 bytes of stack each */

/* Calls Lua's own function in the place of ours. */
static int go_on(lua_State *L, enum script_stock which)
{
    return script_engine_of(L)->stock[which](L);
}

void script_need_stack(lua_State *L, size_t bytes)
{
    const char *here = __builtin_frame_address(0);
    if (UNLIKELY(here - script_engine_of(L)->stack_end < (ptrdiff_t)bytes)) luaL_error(L, "C stack overflow");
}

/* ---- tables ---- */

static int next_field(lua_State *L)
{
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_settop(L, 2);
    script_look_behind(L, 1);
    if (lua_next(L, 1)) return 2;
    lua_pushnil(L);
    return 1;
}

static int pairs(lua_State *L)
{
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_pushvalue(L, lua_upvalueindex(1)); /* next */
    lua_pushvalue(L, 1);
    lua_pushnil(L);
    return 3;
}

static int rawget(lua_State *L)
{
    luaL_checktype(L, 1, LUA_TTABLE);
    luaL_checkany(L, 2);
    lua_settop(L, 2);
    script_look_behind(L, 1);
    lua_rawget(L, 1);
    return 1;
}

static int get_metatable(lua_State *L)
{
    luaL_checkany(L, 1);
    if (!lua_getmetatable(L, 1))
        lua_pushnil(L);
    else if (luaL_getmetafield(L, 1, "__metatable") && lua_isboolean(L, -1) && !lua_toboolean(L, -1))
        lua_pushnil(L);
    return 1;
}

static int change(lua_State *L, enum script_stock which)
{
    int top = lua_gettop(L);
    lua_pushvalue(L, 1);
    if (UNLIKELY(top > 0 && script_look_behind(L, top + 1))) return script_refuse_change(L);
    lua_settop(L, top);
    return go_on(L, which);
}
static int set_metatable(lua_State *L)
{
    return change(L, STOCK_SETMETATABLE);
}
static int rawset(lua_State *L)
{
    return change(L, STOCK_RAWSET);
}
static int insert(lua_State *L)
{
    return change(L, STOCK_INSERT);
}

static int unpack(lua_State *L)
{
    luaL_checktype(L, 1, LUA_TTABLE);
    int64_t first = luaL_optint(L, 2, 1);
    int64_t last = lua_isnoneornil(L, 3) ? (int64_t)lua_objlen(L, 1) : luaL_checkint(L, 3);
    if (first > last) return 0;
    if (last - first >= INT_MAX || !lua_checkstack(L, (int)(last - first + 1)))
        return luaL_error(L, "too many results to unpack");
    for (int64_t i = first; i <= last; i++) lua_rawgeti(L, 1, (int)i);
    return (int)(last - first + 1);
}

/* ---- running code ---- */

struct source {
    const char *text;
    size_t len;
    bool is_bytecode;
};

/* Bytecode gets a blank before it: then it is text, and wrong. */
static const char *read_source(lua_State *L, void *context, size_t *len)
{
    struct source *source = context;
    (void)L;
    if (source->is_bytecode) {
        source->is_bytecode = false;
        *len = 1;
        return " ";
    }
    *len = source->len;
    source->len = 0;
    return *len ? source->text : NULL;
}

int script_load(lua_State *L, const char *text, size_t len, const char *name)
{
    struct source source = {text, len, len && *text == LUA_SIGNATURE[0]};
    lua_gc(L, LUA_GCSTOP, 0);
    int status = lua_load(L, read_source, &source, name);
    lua_gc(L, LUA_GCRESTART, 0);
    return status;
}

static int load_string(lua_State *L)
{
    size_t len;
    const char *text = luaL_checklstring(L, 1, &len);
    script_need_stack(L, SCRIPT_DEEP_STACK / 4);
    if (!script_load(L, text, len, luaL_optstring(L, 2, text))) return 1;
    lua_pushnil(L);
    lua_insert(L, -2);
    return 2;
}

/* Pushes all pieces as one string: the function that brings them is a script's, and must not run while one
 * of them is compiled. */
static int gather(lua_State *L)
{
    luaL_Buffer text;
    luaL_buffinit(L, &text);
    for (;;) {
        lua_pushvalue(L, 1);
        lua_call(L, 0, 1);
        if (lua_isnil(L, -1)) break;
        if (!lua_isstring(L, -1)) return luaL_error(L, "reader function must return a string");
        if (lua_objlen(L, -1) == 0) break;
        luaL_addvalue(&text);
    }
    lua_pop(L, 1);
    luaL_pushresult(&text);
    return 1;
}

static int load(lua_State *L)
{
    luaL_optstring(L, 2, "");
    luaL_checktype(L, 1, LUA_TFUNCTION);
    lua_settop(L, 2);
    if (lua_isnil(L, 2)) {
        lua_pushliteral(L, "=(load)");
        lua_replace(L, 2);
    }
    lua_pushcfunction(L, gather);
    lua_pushvalue(L, 1);
    if (lua_pcall(L, 1, 1, 0)) {
        lua_pushnil(L);
        lua_insert(L, -2);
        return 2;
    }
    lua_replace(L, 1);
    return load_string(L);
}

/* Redis's: the error of a command comes as its text. */
static int protected_call(lua_State *L)
{
    if (lua_gettop(L) == 0) lua_pushboolean(L, 1); /* is called, in vain */
    lua_pushboolean(L, 1);
    lua_insert(L, 1);
    if (!lua_pcall(L, lua_gettop(L) - 2, LUA_MULTRET, 0)) return lua_gettop(L);
    lua_remove(L, 1);
    if (lua_istable(L, -1)) {
        lua_getfield(L, -1, "err");
        if (lua_isstring(L, -1)) lua_replace(L, -2);
    }
    lua_pushboolean(L, 0);
    lua_insert(L, 1);
    return lua_gettop(L);
}

/* The collector's pace is not a script's to set: it is shared with those that follow. */
static int collect_garbage(lua_State *L)
{
    static const char *const options[] = {"collect", "count",    "step",       "stop",
                                          "restart", "setpause", "setstepmul", NULL};
    int option = luaL_checkoption(L, 1, "collect", options);
    if (option == 0) lua_gc(L, LUA_GCCOLLECT, 0);
    if (option == 1) {
        lua_pushnumber(L, lua_gc(L, LUA_GCCOUNT, 0) + lua_gc(L, LUA_GCCOUNTB, 0) / 1024.0);
    } else if (option == 2) {
        lua_pushboolean(L, lua_gc(L, LUA_GCSTEP, luaL_optint(L, 2, 0)));
    } else {
        lua_pushinteger(L, 0);
    }
    return 1;
}

/* Each coroutine counts its own instructions: one that is short never meets the hook. */
static void count_resume(lua_State *L)
{
    script_need_stack(L, SCRIPT_DEEP_STACK);
    if (++script_engine_of(L)->resumes % 64 == 0) script_look(L);
}

static int resume(lua_State *L)
{
    count_resume(L);
    return go_on(L, STOCK_RESUME);
}

static int run_wrapped(lua_State *L)
{
    count_resume(L);
    return go_on(L, STOCK_WRAPPED);
}

/* What Lua returns is a function with the coroutine as its upvalue; so is ours. */
static int wrap(lua_State *L)
{
    go_on(L, STOCK_WRAP);
    lua_getupvalue(L, -1, 1);
    lua_pushcclosure(L, run_wrapped, 1);
    return 1;
}

/* ---- strings ---- */

static int match(lua_State *L, enum script_stock which)
{
    size_t len = lua_type(L, 2) == LUA_TSTRING ? lua_objlen(L, 2) : 0;
    if (UNLIKELY(len > PATTERN_ITEMS_MAX)) {
        const char *pattern = lua_tostring(L, 2);
        size_t items = 0;
        for (size_t i = 0; i < len; i++) items += pattern[i] && strchr("?*+-()", pattern[i]) != NULL;
        if (items > PATTERN_ITEMS_MAX) return luaL_error(L, "pattern too complex");
    }
    return go_on(L, which);
}
static int string_find(lua_State *L)
{
    return match(L, STOCK_FIND);
}
static int string_match(lua_State *L)
{
    return match(L, STOCK_MATCH);
}
static int string_gmatch(lua_State *L)
{
    return match(L, STOCK_GMATCH);
}
static int string_gsub(lua_State *L)
{
    return match(L, STOCK_GSUB);
}

/* Copies what is there already: Lua's own takes seconds for a large string, and nobody can stop it. */
static int string_rep(lua_State *L)
{
    size_t len;
    const char *text = luaL_checklstring(L, 1, &len);
    int count = luaL_checkint(L, 2);
    size_t left = count > 0 ? (size_t)count * len : 0;
    struct buffer *out = script_text(L);
    if (count > 0 && len > script_engine_of(L)->limit_bytes / (size_t)count) return script_raise_no_memory(L);
    if (left && buffer_room(out, left)) {
        buffer_append(out, text, len);
        for (left -= len; left && !out->failed;) {
            size_t more = buffer_len(out) < left ? buffer_len(out) : left;
            buffer_append(out, out->begin, more);
            left -= more;
        }
    }
    script_push_text(L, out);
    return 1;
}

/* ---- numbers ---- */

#define RANDOM_MAX 0x7fffffff

/* Between 0 and 1, from the 48-bit generator of the C library. */
static double next_random(struct script_engine *engine)
{
    uint64_t *random = engine->host.random;
    *random = (*random * 0x5deece66d + 0xb) & 0xffffffffffff;
    return (double)((*random >> 17) % RANDOM_MAX) / RANDOM_MAX;
}

static int math_random(lua_State *L)
{
    double r = next_random(script_engine_of(L));
    int count = lua_gettop(L);
    if (count > 2) return luaL_error(L, "wrong number of arguments");
    if (count == 0) {
        lua_pushnumber(L, r);
        return 1;
    }
    int low = count == 2 ? luaL_checkint(L, 1) : 1, high = luaL_checkint(L, count);
    luaL_argcheck(L, low <= high, count, "interval is empty");
    lua_pushnumber(L, floor(r * ((double)high - low + 1)) + low);
    return 1;
}

static int math_randomseed(lua_State *L)
{
    *script_engine_of(L)->host.random = (uint64_t)(uint32_t)luaL_checkint(L, 1) << 16 | 0x330e;
    return 0;
}

static int os_clock(lua_State *L)
{
    const struct script_host *host = &script_engine_of(L)->host;
    lua_pushnumber(L, (double)host->clock_us(host->context) / 1e6);
    return 1;
}

/* ---- putting it together ---- */

static void open_one(lua_State *L, lua_CFunction open, const char *name)
{
    lua_pushcfunction(L, open);
    lua_pushstring(L, name);
    lua_call(L, 1, 0);
}

/* Sets table[name] to ours, and keeps what was there. */
static void replace(lua_State *L, const char *table, const char *name, lua_CFunction ours, int stock)
{
    struct script_engine *engine = script_engine_of(L);
    if (table)
        lua_getglobal(L, table);
    else
        lua_pushvalue(L, LUA_GLOBALSINDEX);
    lua_getfield(L, -1, name);
    if (stock >= 0) engine->stock[stock] = lua_tocfunction(L, -1);
    lua_pop(L, 1);
    if (ours)
        lua_pushcfunction(L, ours);
    else
        lua_pushnil(L);
    lua_setfield(L, -2, name);
    lua_pop(L, 1);
}

/* What lies behind the functions that coroutine.wrap returns. */
static void keep_wrapped(lua_State *L)
{
    lua_getglobal(L, LUA_COLIBNAME);
    lua_getfield(L, -1, "wrap");
    script_load(L, "", 0, "");
    lua_call(L, 1, 1);
    script_engine_of(L)->stock[STOCK_WRAPPED] = lua_tocfunction(L, -1);
    lua_pop(L, 2);
}

void script_open_library(lua_State *L)
{
    static const struct {
        const char *table, *name;
        lua_CFunction ours; /* NULL: scripts have none */
        int stock;
    } changes[] = {
        {NULL, "dofile", NULL, -1},
        {NULL, "loadfile", NULL, -1},
        {NULL, "print", NULL, -1},
        {NULL, "newproxy", NULL, -1},
        {NULL, "getfenv", NULL, -1},
        {NULL, "setfenv", NULL, -1},
        {NULL, "next", next_field, -1},
        {NULL, "rawget", rawget, -1},
        {NULL, "rawset", rawset, STOCK_RAWSET},
        {NULL, "getmetatable", get_metatable, -1},
        {NULL, "setmetatable", set_metatable, STOCK_SETMETATABLE},
        {NULL, "unpack", unpack, -1},
        {NULL, "load", load, -1},
        {NULL, "loadstring", load_string, -1},
        {NULL, "pcall", protected_call, -1},
        {NULL, "collectgarbage", collect_garbage, -1},
        {LUA_COLIBNAME, "resume", resume, STOCK_RESUME},
        {LUA_COLIBNAME, "wrap", wrap, STOCK_WRAP},
        {LUA_TABLIBNAME, "insert", insert, STOCK_INSERT},
        {LUA_STRLIBNAME, "find", string_find, STOCK_FIND},
        {LUA_STRLIBNAME, "match", string_match, STOCK_MATCH},
        {LUA_STRLIBNAME, "gmatch", string_gmatch, STOCK_GMATCH},
        {LUA_STRLIBNAME, "gfind", string_gmatch, -1},
        {LUA_STRLIBNAME, "gsub", string_gsub, STOCK_GSUB},
        {LUA_STRLIBNAME, "rep", string_rep, -1},
        {LUA_MATHLIBNAME, "random", math_random, -1},
        {LUA_MATHLIBNAME, "randomseed", math_randomseed, -1},
    };
    open_one(L, luaopen_base, "");
    open_one(L, luaopen_table, LUA_TABLIBNAME);
    open_one(L, luaopen_string, LUA_STRLIBNAME);
    open_one(L, luaopen_math, LUA_MATHLIBNAME);
    keep_wrapped(L);
    for (size_t i = 0; i < sizeof changes / sizeof changes[0]; i++)
        replace(L, changes[i].table, changes[i].name, changes[i].ours, changes[i].stock);
    lua_getglobal(L, "next");
    lua_pushcclosure(L, pairs, 1);
    lua_setglobal(L, "pairs");
    lua_newtable(L);
    lua_pushcfunction(L, os_clock);
    lua_setfield(L, -2, "clock");
    lua_setglobal(L, "os");
}
