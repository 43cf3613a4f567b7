/* The module cmsgpack: MessagePack, to the byte as lua-cmsgpack 0.4.0 writes it. A table with the keys 1 …
 * n is an array, any other a map; tables below the 16th level become nil, so circles end. */
#include "script/internal.h"

#include <limits.h>
#include <math.h>

#define LEVELS_MAX 16

/* ---- packing ---- */

/* A tag and a number of `bytes` bytes, the highest first. */
static void put(struct buffer *out, uint8_t tag, uint64_t value, int bytes)
{
    char text[9] = {(char)tag};
    for (int i = bytes; i > 0; i--, value >>= 8) text[i] = (char)value;
    buffer_append(out, text, (size_t)bytes + 1);
}

/* A length: in the tag itself, or behind one of three tags. 0: there is no such tag. */
static void put_len(struct buffer *out, uint64_t len, uint8_t small, unsigned small_max, uint8_t tag8,
                    uint8_t tag16)
{
    if (len <= small_max)
        put(out, (uint8_t)(small | len), 0, 0);
    else if (tag8 && len <= UINT8_MAX)
        put(out, tag8, len, 1);
    else if (len <= UINT16_MAX)
        put(out, tag16, len, 2);
    else
        put(out, tag16 + 1, len, 4);
}

static void pack_integer(struct buffer *out, int64_t n)
{
    if (n >= -32 && n <= 127)
        put(out, (uint8_t)n, 0, 0);
    else if (n >= 0)
        n <= UINT8_MAX    ? put(out, 0xcc, (uint64_t)n, 1)
        : n <= UINT16_MAX ? put(out, 0xcd, (uint64_t)n, 2)
        : n <= UINT32_MAX ? put(out, 0xce, (uint64_t)n, 4)
                          : put(out, 0xcf, (uint64_t)n, 8);
    else
        n >= INT8_MIN    ? put(out, 0xd0, (uint64_t)n, 1)
        : n >= INT16_MIN ? put(out, 0xd1, (uint64_t)n, 2)
        : n >= INT32_MIN ? put(out, 0xd2, (uint64_t)n, 4)
                         : put(out, 0xd3, (uint64_t)n, 8);
}

static void pack_number(struct buffer *out, double number)
{
    if (number >= -0x1p63 && number < 0x1p63 && (double)(int64_t)number == number) {
        pack_integer(out, (int64_t)number);
        return;
    }
    float single = (float)number;
    uint32_t single_bits;
    uint64_t bits;
    memcpy(&single_bits, &single, sizeof single);
    memcpy(&bits, &number, sizeof number);
    if ((double)single == number)
        put(out, 0xca, single_bits, 4);
    else
        put(out, 0xcb, bits, 8);
}

/* Of the table on top; *is_array: its keys are 1 … count. */
static uint64_t count_keys(lua_State *L, bool *is_array)
{
    uint64_t count = 0;
    double max = 0;
    *is_array = true;
    for (lua_pushnil(L); lua_next(L, -2); count++) {
        double key = lua_type(L, -2) == LUA_TNUMBER ? lua_tonumber(L, -2) : 0;
        if (key < 1 || key > INT_MAX || floor(key) != key) *is_array = false;
        if (key > max) max = key;
        lua_pop(L, 1);
    }
    *is_array &= max == (double)count;
    return count;
}

/* The value on top, and pops it. */
static void pack_value(lua_State *L, struct buffer *out, int level)
{
    size_t len;
    const char *text;
    int type = lua_type(L, -1);
    bool is_array;
    luaL_checkstack(L, 4, "too many levels");
    if (type == LUA_TSTRING) {
        text = lua_tolstring(L, -1, &len);
        put_len(out, len, 0xa0, 31, 0xd9, 0xda);
        buffer_append(out, text, len);
    } else if (type == LUA_TNUMBER) {
        pack_number(out, lua_tonumber(L, -1));
    } else if (type == LUA_TBOOLEAN) {
        put(out, lua_toboolean(L, -1) ? 0xc3 : 0xc2, 0, 0);
    } else if (type == LUA_TTABLE && level < LEVELS_MAX) {
        uint64_t count = count_keys(L, &is_array);
        put_len(out, count, is_array ? 0x90 : 0x80, 15, 0, is_array ? 0xdc : 0xde);
        for (uint64_t i = 1; is_array && i <= count; i++) {
            lua_rawgeti(L, -1, (int)i);
            pack_value(L, out, level + 1);
        }
        if (!is_array)
            for (lua_pushnil(L); lua_next(L, -2);) {
                lua_pushvalue(L, -2);
                pack_value(L, out, level + 1);
                pack_value(L, out, level + 1);
            }
    } else {
        put(out, 0xc0, 0, 0);
    }
    if (UNLIKELY(out->failed)) luaL_error(L, "not enough memory");
    lua_pop(L, 1);
}

static int pack(lua_State *L)
{
    int count = lua_gettop(L);
    if (count == 0) return luaL_argerror(L, 0, "MessagePack pack needs input.");
    struct buffer *out = script_text(L);
    for (int i = 1; i <= count; i++) {
        luaL_checkstack(L, 1, "too many arguments");
        lua_pushvalue(L, i);
        pack_value(L, out, 0);
    }
    script_push_text(L, out);
    return 1;
}

/* ---- unpacking ---- */

struct input {
    const uint8_t *at;
    size_t left;
};

/* The next `len` bytes. */
static const uint8_t *take(lua_State *L, struct input *in, size_t len)
{
    const uint8_t *at = in->at;
    if (UNLIKELY(in->left < len)) luaL_error(L, "Missing bytes in input.");
    in->at += len;
    in->left -= len;
    return at;
}

static uint64_t take_number(lua_State *L, struct input *in, int bytes)
{
    const uint8_t *at = take(L, in, (size_t)bytes);
    uint64_t value = 0;
    for (int i = 0; i < bytes; i++) value = value << 8 | at[i];
    return value;
}

static void unpack_value(lua_State *L, struct input *in);

static void unpack_string(lua_State *L, struct input *in, size_t len)
{
    lua_pushlstring(L, (const char *)take(L, in, len), len);
}

static void unpack_array(lua_State *L, struct input *in, uint64_t count)
{
    lua_newtable(L);
    for (uint64_t i = 1; i <= count; i++) {
        unpack_value(L, in);
        lua_rawseti(L, -2, (int)i);
    }
}

static void unpack_map(lua_State *L, struct input *in, uint64_t count)
{
    lua_newtable(L);
    for (; count; count--) {
        unpack_value(L, in);
        unpack_value(L, in);
        lua_settable(L, -3); /* with Lua's errors for nil and nan as keys */
    }
}

static void unpack_float(lua_State *L, struct input *in, int bytes)
{
    uint64_t bits = take_number(L, in, bytes);
    uint32_t low_bits = (uint32_t)bits;
    float single;
    double number;
    memcpy(&single, &low_bits, sizeof single);
    memcpy(&number, &bits, sizeof number);
    lua_pushnumber(L, bytes == 4 ? (double)single : number);
}

static void unpack_signed(lua_State *L, struct input *in, int bytes)
{
    int shift = 64 - 8 * bytes;
    lua_pushnumber(L, (double)((int64_t)(take_number(L, in, bytes) << shift) >> shift));
}

/* Tags from 0xc0 to 0xdf. */
static void unpack_tagged(lua_State *L, struct input *in, uint8_t tag)
{
    switch (tag) {
    case 0xc0: lua_pushnil(L); return;
    case 0xc2:
    case 0xc3: lua_pushboolean(L, tag & 1); return;
    case 0xca:
    case 0xcb: unpack_float(L, in, 4 << (tag - 0xca)); return;
    case 0xcc:
    case 0xcd:
    case 0xce:
    case 0xcf: lua_pushnumber(L, (double)(int64_t)take_number(L, in, 1 << (tag - 0xcc))); return;
    case 0xd0:
    case 0xd1:
    case 0xd2:
    case 0xd3: unpack_signed(L, in, 1 << (tag - 0xd0)); return;
    case 0xd9:
    case 0xda:
    case 0xdb: unpack_string(L, in, take_number(L, in, 1 << (tag - 0xd9))); return;
    case 0xdc:
    case 0xdd: unpack_array(L, in, take_number(L, in, 2 << (tag - 0xdc))); return;
    case 0xde:
    case 0xdf: unpack_map(L, in, take_number(L, in, 2 << (tag - 0xde))); return;
    default: luaL_error(L, "Bad data format in input.");
    }
}

static void unpack_value(lua_State *L, struct input *in)
{
    uint8_t tag = *take(L, in, 1);
    luaL_checkstack(L, 4, "too many return values at once; use unpack_one or unpack_limit instead.");
    script_need_stack(L, SCRIPT_NEAR_STACK);
    if (tag < 0x80 || tag >= 0xe0)
        lua_pushnumber(L, (int8_t)tag);
    else if (tag < 0x90)
        unpack_map(L, in, tag & 15);
    else if (tag < 0xa0)
        unpack_array(L, in, tag & 15);
    else if (tag < 0xc0)
        unpack_string(L, in, tag & 31);
    else
        unpack_tagged(L, in, tag);
}

/* Values from `offset` on; with a limit the place of the next one comes first, -1 at the end. */
static int unpack_some(lua_State *L, int64_t limit, int64_t offset, bool all)
{
    size_t len;
    const char *text = luaL_checklstring(L, 1, &len);
    if (offset < 0 || limit < 0)
        return luaL_error(L, "Invalid request to unpack with offset of %d and limit of %d.", (int)offset,
                          (int)len);
    if ((size_t)offset > len)
        return luaL_error(L, "Start offset %d greater than input length %d.", (int)offset, (int)len);
    struct input in = {(const uint8_t *)text + offset, len - (size_t)offset};
    int count = 0;
    lua_settop(L, 1);
    for (; in.left && (all || count < limit); count++) unpack_value(L, &in);
    if (all) return count;
    luaL_checkstack(L, 1, "too many values");
    lua_pushnumber(L, in.left ? (double)(len - in.left) : -1);
    lua_insert(L, 2);
    return count + 1;
}

static int unpack(lua_State *L)
{
    return unpack_some(L, 0, 0, true);
}
static int unpack_one(lua_State *L)
{
    return unpack_some(L, 1, luaL_optinteger(L, 2, 0), false);
}
static int unpack_limit(lua_State *L)
{
    int64_t limit = luaL_checkinteger(L, 2), offset = luaL_optinteger(L, 3, 0);
    return unpack_some(L, limit, offset, limit == 0 && offset == 0);
}

void script_open_msgpack(lua_State *L)
{
    static const luaL_Reg functions[] = {{"pack", pack},
                                         {"unpack", unpack},
                                         {"unpack_one", unpack_one},
                                         {"unpack_limit", unpack_limit},
                                         {NULL, NULL}};
    static const char *const about[][2] = {{"_NAME", "cmsgpack"},
                                           {"_VERSION", "lua-cmsgpack 0.4.0"},
                                           {"_COPYRIGHT", "Copyright (C) 2012, Salvatore Sanfilippo"},
                                           {"_DESCRIPTION", "MessagePack C implementation for Lua"}};
    lua_newtable(L);
    luaL_register(L, NULL, functions);
    for (size_t i = 0; i < sizeof about / sizeof about[0]; i++) {
        lua_pushstring(L, about[i][1]);
        lua_setfield(L, -2, about[i][0]);
    }
}
