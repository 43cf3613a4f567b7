/* Values between the wire and Lua, as Redis converts them. Replies of commands are read from the bytes that
 * their handlers wrote: what a command says is the same for a client and for a script.
 *
 *     :1  $…  $-1  *…     number  string  false  table        +OK  -ERR x      {ok = 'OK'}  {err = 'ERR x'}
 *     _  #t  ,1.5  (12    nil  true  {double = 1.5}  {big_number = '12'}
 *     %  ~  =txt:…        {map = {}}  {set = {x = true}}  {verbatim_string = {format = 'txt', string = …}}
 */
#include "script/internal.h"

#include <math.h>
#include <stdio.h>

#include "base/check.h"
#include "base/mutant.h"
#include "base/number.h"

/* Lua gives a C function 20 slots, which is enough for whatever holds no other values; what does asks for
 * more. */
#define SLOTS 8

/* ---- from a command's reply ---- */

static const char *push_value(lua_State *L, const char *at);

/* Up to the line's end. */
static struct slice line_of(const char *at)
{
    const char *end = at;
    while (*end != '\r') end++;
    return (struct slice){at, (size_t)(end - at)};
}

/* What a header says; handlers write nothing but digits there, perhaps behind a minus. */
static int64_t number_of(struct slice line)
{
    bool is_negative = *line.ptr == '-';
    uint64_t number = 0;
    for (size_t i = is_negative; i < line.len; i++) number = number * 10 + (uint64_t)(line.ptr[i] - '0');
    return (int64_t)(is_negative ? 0 - number : number);
}

static void push_field(lua_State *L, const char *name, struct slice text)
{
    lua_createtable(L, 0, 1);
    lua_pushlstring(L, text.ptr, text.len);
    lua_setfield(L, -2, name);
}

static const char *push_array(lua_State *L, const char *at, int64_t count)
{
    luaL_checkstack(L, SLOTS, "too deep for the stack");
    lua_createtable(L, (int)count, 0);
    for (int64_t i = 1; i <= count; i++) {
        at = push_value(L, at);
        lua_rawseti(L, -2, (int)i);
    }
    return at;
}

/* A map, or a set, whose elements have `true` as value. */
static const char *push_keyed(lua_State *L, const char *at, int64_t count, bool is_map)
{
    luaL_checkstack(L, SLOTS, "too deep for the stack");
    lua_createtable(L, 0, 1);
    lua_createtable(L, 0, (int)count);
    for (int64_t i = 0; i < count; i++) {
        at = push_value(L, at);
        if (is_map)
            at = push_value(L, at);
        else
            lua_pushboolean(L, 1);
        lua_rawset(L, -3);
    }
    lua_setfield(L, -2, is_map ? "map" : "set");
    return at;
}

static void push_verbatim(lua_State *L, const char *text, size_t len)
{
    lua_createtable(L, 0, 1);
    lua_createtable(L, 0, 2);
    lua_pushlstring(L, text, 3);
    lua_setfield(L, -2, "format");
    lua_pushlstring(L, text + 4, len - 4);
    lua_setfield(L, -2, "string");
    lua_setfield(L, -2, "verbatim_string");
}

static void push_double(lua_State *L, struct slice text)
{
    double value = text.ptr[0] == '-' ? -NAN : NAN;
    number_parse_double(text.ptr, text.len, &value);
    lua_createtable(L, 0, 1);
    lua_pushnumber(L, value);
    lua_setfield(L, -2, "double");
}

static void push_failure(lua_State *L, struct slice text)
{
    script_push_error(L, text.ptr, text.len);
    lua_pushboolean(L, 1); /* the command's own statistics have it */
    lua_setfield(L, -2, "ignore_error_stats_update");
}

/* Returns the place behind the value. */
static const char *push_value(lua_State *L, const char *at)
{
    char kind = *at++;
    struct slice line = line_of(at);
    const char *next = line.ptr + line.len + 2;
    int64_t number = strchr("+-_#,(", kind) ? 0 : number_of(line);
    switch (kind) {
    case '$':
    case '=':
        if (number < 0) {
            MUTANT(missing_is_nil) ? lua_pushnil(L) : lua_pushboolean(L, 0);
            return next;
        }
        if (kind == '$')
            lua_pushlstring(L, next, (size_t)number);
        else
            push_verbatim(L, next, (size_t)number);
        return next + number + 2;
    case '*':
    case '>':
        if (number >= 0) return push_array(L, next, number);
        lua_pushboolean(L, 0);
        return next;
    case '%': return push_keyed(L, next, number, true);
    case '~': return push_keyed(L, next, number, false);
    case '|': /* attributes are not for scripts */
        next = push_keyed(L, next, number, true);
        lua_pop(L, 1);
        return push_value(L, next);
    case ':': lua_pushnumber(L, (lua_Number)number); return next;
    case '+': push_field(L, "ok", line); return next;
    case '-': push_failure(L, line); return next;
    case '_': lua_pushnil(L); return next;
    case '#': lua_pushboolean(L, *at == 't'); return next;
    case ',': push_double(L, line); return next;
    case '(': push_field(L, "big_number", line); return next;
    default: break;
    }
    CHECK(!"a reply that handlers write");
    return next;
}

void script_push_reply(lua_State *L, const struct reply *reply)
{
    push_value(L, reply->begin);
}

/* ---- to a client's reply ---- */

/* The name of a field is on top: puts table[name] there if it has the type, or pops it. */
static bool has_named(lua_State *L, int type)
{
    lua_rawget(L, -2);
    if (lua_type(L, -1) == type) return true;
    lua_pop(L, 1);
    return false;
}

static bool has_field(lua_State *L, const char *name, int type)
{
    lua_pushstring(L, name);
    return has_named(L, type);
}

static bool has_special(lua_State *L, enum script_upvalue name, int type)
{
    lua_pushvalue(L, lua_upvalueindex((int)name));
    return has_named(L, type);
}

/* What an integer reply holds of it; what does not fit is the smallest, as on x86. */
static int64_t to_integer(lua_Number number)
{
    return number >= -0x1p63 && number < 0x1p63 ? (int64_t)number : INT64_MIN;
}

/* The string on top, as far as C's strings reach, on one line; kind '$': as a bulk. */
static void reply_line(lua_State *L, struct reply *reply, char kind)
{
    const char *text = lua_tostring(L, -1);
    size_t len = strlen(text);
    if (!reply_room(reply, len + 32)) return;
    *reply->at++ = kind;
    if (kind == '$') reply->at += snprintf(reply->at, 24, "%zu\r\n", len);
    for (size_t i = 0; i < len; i++) *reply->at++ = text[i] == '\r' || text[i] == '\n' ? ' ' : text[i];
    reply_raw(reply, "\r\n", 2);
}

static void reply_failure(lua_State *L, struct reply *reply)
{
    reply_error(reply, lua_tostring(L, -1));
    lua_pop(L, 1);
    if (has_field(L, "ignore_error_stats_update", LUA_TBOOLEAN)) {
        if (lua_toboolean(L, -1)) reply->errors--;
        lua_pop(L, 1);
    }
    lua_pushnil(L);
}

static bool reply_verbatim_table(lua_State *L, struct reply *reply)
{
    if (!has_field(L, "format", LUA_TSTRING)) return false;
    const char *format = lua_tostring(L, -1);
    lua_pop(L, 1); /* the table has it */
    if (!has_field(L, "string", LUA_TSTRING)) return false;
    size_t len;
    const char *text = lua_tolstring(L, -1, &len);
    reply_verbatim(reply, format, text, len);
    lua_pop(L, 1);
    return true;
}

/* The table on top: as a map, or its keys as a set. */
static void reply_keyed(lua_State *L, struct reply *reply, bool is_map)
{
    uint64_t count = 0;
    size_t mark = reply_defer(reply, 0);
    for (lua_pushnil(L); lua_next(L, -2); count++) {
        lua_pushvalue(L, -2);
        script_reply_value(L, reply);
        if (is_map)
            script_reply_value(L, reply);
        else
            lua_pop(L, 1);
    }
    if (is_map)
        reply_close_map(reply, mark, count);
    else
        reply_close_set(reply, mark, count);
}

#define FEW_KEYS 8

/* May the table have fields with names? A short one is looked through, which costs less than asking for each
 * of them. */
static bool may_have_names(lua_State *L)
{
    int count = 0;
    for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1)) {
        if (lua_type(L, -2) != LUA_TSTRING && ++count < FEW_KEYS) continue;
        lua_pop(L, 2);
        return true;
    }
    return false;
}

/* Tables with one of these fields stand for what Lua has no type for. */
static bool reply_special(lua_State *L, struct reply *reply)
{
    if (has_special(L, UPVALUE_ERR, LUA_TSTRING)) {
        reply_failure(L, reply);
    } else if (has_special(L, UPVALUE_OK, LUA_TSTRING)) {
        reply_line(L, reply, '+');
    } else if (has_special(L, UPVALUE_DOUBLE, LUA_TNUMBER)) {
        reply_double(reply, lua_tonumber(L, -1));
    } else if (has_special(L, UPVALUE_BIG_NUMBER, LUA_TSTRING)) {
        reply_line(L, reply, reply->resp == 2 ? '$' : '(');
    } else if (has_special(L, UPVALUE_VERBATIM_STRING, LUA_TTABLE)) {
        if (!reply_verbatim_table(L, reply)) {
            lua_pop(L, 1);
            return false;
        }
    } else if (has_special(L, UPVALUE_MAP, LUA_TTABLE)) {
        reply_keyed(L, reply, true);
    } else if (has_special(L, UPVALUE_SET, LUA_TTABLE)) {
        reply_keyed(L, reply, false);
    } else {
        return false;
    }
    lua_pop(L, 1);
    return true;
}

/* Up to the first nil. */
static void reply_sequence(lua_State *L, struct reply *reply)
{
    int count = 0;
    size_t mark = reply_defer(reply, lua_objlen(L, -1));
    for (;; count++) {
        lua_rawgeti(L, -1, count + 1);
        if (lua_isnil(L, -1)) break;
        script_reply_value(L, reply);
    }
    lua_pop(L, 1);
    reply_close_array(reply, mark, (uint64_t)count);
}

void script_reply_value(lua_State *L, struct reply *reply)
{
    size_t len;
    const char *text;
    const struct script_engine *engine = script_engine_of(L);
    /* A few tables that hold each other twice say more than there is memory. */
    if (UNLIKELY(reply->failed || reply_len(reply) - engine->reply_start > engine->limit_bytes))
        script_raise_no_memory(L);
    switch (lua_type(L, -1)) {
    case LUA_TSTRING:
        text = lua_tolstring(L, -1, &len);
        reply_bulk(reply, text, len);
        break;
    case LUA_TNUMBER: reply_integer(reply, to_integer(lua_tonumber(L, -1))); break;
    case LUA_TBOOLEAN:
        if (script_engine_of(L)->resp == 3)
            reply_bool(reply, lua_toboolean(L, -1));
        else if (lua_toboolean(L, -1))
            reply_integer(reply, 1);
        else
            reply_null(reply);
        break;
    case LUA_TTABLE:
        if (UNLIKELY(!lua_checkstack(L, SLOTS)))
            reply_error(reply, "ERR reached lua stack limit");
        else if (!may_have_names(L) || !reply_special(L, reply))
            reply_sequence(L, reply);
        break;
    default: reply_null(reply); break;
    }
    lua_pop(L, 1);
}
