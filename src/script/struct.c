/* The module struct: values as bytes by a format, as Lua's struct library 0.2 has it.
 *
 *     b B h H l L T i[n] I[n]   integers of 1, 2, 8, 8, n bytes; small letters are signed
 *     f d  x  s  c[n]           floating point, a zero, a string and a zero, n bytes (0: all, or as many
 *                               as the number before says)
 *     < > ![n] blank            byte order, alignment
 */
#include "script/internal.h"

#include <ctype.h>
#include <limits.h>

#define INTEGER_BYTES_MAX 32
#define ALIGN_MAX         8

struct format {
    lua_State *L;
    const char *at;
    bool is_big;
    size_t align;
    /* the option that was read last */
    char option;
    size_t size;
};

static size_t read_number(struct format *f, int without)
{
    int number = 0;
    if (!isdigit((unsigned char)*f->at)) return (size_t)without;
    for (; isdigit((unsigned char)*f->at); f->at++)
        if (__builtin_mul_overflow(number, 10, &number) ||
            __builtin_add_overflow(number, *f->at - '0', &number))
            luaL_error(f->L, "integral size overflow");
    return (size_t)number;
}

static size_t read_size(struct format *f)
{
    size_t size;
    switch (f->option) {
    case 'b':
    case 'B':
    case 'x': return 1;
    case 'h':
    case 'H': return 2;
    case 'f': return 4;
    case 'l':
    case 'L':
    case 'T':
    case 'd': return 8;
    case 'c': return read_number(f, 1);
    case 'i':
    case 'I':
        size = read_number(f, 4);
        if (size > INTEGER_BYTES_MAX)
            luaL_error(f->L, "integral size %d is larger than limit of %d", (int)size, INTEGER_BYTES_MAX);
        return size;
    default: return 0;
    }
}

static void read_control(struct format *f)
{
    size_t align;
    switch (f->option) {
    case ' ': return;
    case '<':
    case '>': f->is_big = f->option == '>'; return;
    case '!':
        align = read_number(f, ALIGN_MAX);
        if (align == 0 || align & (align - 1))
            luaL_error(f->L, "alignment %d is not a power of 2", (int)align);
        f->align = align;
        return;
    default: break;
    }
    luaL_argerror(f->L, 1, lua_pushfstring(f->L, "invalid format option '%c'", f->option));
}

/* The next option with its size; returns how many bytes align it at `at`. False: the end. */
static bool next(struct format *f, size_t at, size_t *padding)
{
    if (!*f->at) return false;
    f->option = *f->at++;
    f->size = read_size(f);
    size_t align = f->size > f->align ? f->align : f->size;
    *padding = align == 0 || f->option == 'c' ? 0 : (align - (at & (align - 1))) & (align - 1);
    return true;
}

static bool is_integer(char option)
{
    return option && strchr("bBhHlLTiI", option);
}

static void reverse(char *bytes, size_t len)
{
    for (size_t i = 0; i < len / 2; i++) {
        char first = bytes[i];
        bytes[i] = bytes[len - 1 - i];
        bytes[len - 1 - i] = first;
    }
}

static void put_bytes(struct format *f, struct buffer *out, char *bytes, size_t len)
{
    if (f->is_big) reverse(bytes, len);
    buffer_append(out, bytes, len);
}

/* ---- pack ---- */

static uint64_t to_integer(lua_Number n)
{
    if (n < 0) return (uint64_t)(n >= -0x1p63 ? (int64_t)n : INT64_MIN);
    return n < 0x1p64 ? (uint64_t)n : 0;
}

static void pack_number(struct format *f, struct buffer *out, int argument)
{
    lua_Number number = luaL_checknumber(f->L, argument);
    char bytes[INTEGER_BYTES_MAX] = {0};
    if (f->option == 'f') {
        float single = (float)number;
        memcpy(bytes, &single, sizeof single);
    } else if (f->option == 'd') {
        memcpy(bytes, &number, sizeof number);
    } else {
        uint64_t value = to_integer(number);
        memcpy(bytes, &value, sizeof value);
    }
    put_bytes(f, out, bytes, f->size);
}

static void pack_string(struct format *f, struct buffer *out, int argument)
{
    size_t len;
    const char *text = luaL_checklstring(f->L, argument, &len);
    if (f->size == 0) f->size = len;
    luaL_argcheck(f->L, len >= f->size, argument + 1, "string too short");
    buffer_append(out, text, f->size);
    if (f->option == 's') buffer_append(out, "", 1);
}

static int pack(lua_State *L)
{
    struct format f = {.L = L, .at = luaL_checkstring(L, 1), .align = 1};
    struct buffer *out = script_text(L);
    size_t padding;
    int argument = 2;
    lua_pushnil(L); /* stands for the first argument that is missing */
    while (next(&f, buffer_len(out), &padding)) {
        for (; padding; padding--) buffer_append(out, "", 1);
        if (is_integer(f.option) || f.option == 'f' || f.option == 'd')
            pack_number(&f, out, argument++);
        else if (f.option == 'c' || f.option == 's')
            pack_string(&f, out, argument++);
        else if (f.option == 'x')
            buffer_append(out, "", 1);
        else
            read_control(&f);
        if (out->failed) luaL_error(L, "not enough memory");
    }
    script_push_text(L, out);
    return 1;
}

/* ---- unpack ---- */

static void push_number(struct format *f, const char *data)
{
    char bytes[INTEGER_BYTES_MAX] = {0};
    memcpy(bytes, data, f->size);
    if (f->is_big) reverse(bytes, f->size);
    uint64_t value;
    memcpy(&value, bytes, sizeof value);
    if (f->option == 'f') {
        float single;
        memcpy(&single, bytes, sizeof single);
        lua_pushnumber(f->L, single);
    } else if (f->option == 'd') {
        double number;
        memcpy(&number, bytes, sizeof number);
        lua_pushnumber(f->L, number);
    } else if (islower((unsigned char)f->option)) {
        int shift = f->size < 8 ? 64 - 8 * (int)f->size : 0;
        lua_pushnumber(f->L, f->size ? (double)((int64_t)(value << shift) >> shift) : 0);
    } else {
        lua_pushnumber(f->L, (double)value);
    }
}

static void check_data(struct format *f, size_t at, size_t len)
{
    luaL_argcheck(f->L, f->size <= len && at <= len - f->size, 2, "data string too short");
}

/* c0 takes as many bytes as the number before it says, which it replaces. */
static void push_bytes(struct format *f, const char *data, size_t at, size_t len, int *count)
{
    if (f->size == 0) {
        if (*count == 0 || !lua_isnumber(f->L, -1)) luaL_error(f->L, "format 'c0' needs a previous size");
        lua_Number size = lua_tonumber(f->L, -1);
        f->size = size >= 0 && size <= (lua_Number)len ? (size_t)size : SIZE_MAX;
        lua_pop(f->L, 1);
        --*count;
        check_data(f, at, len);
    }
    lua_pushlstring(f->L, data + at, f->size);
}

static void push_text(struct format *f, const char *data, size_t at, size_t len)
{
    const char *end = memchr(data + at, 0, len - at);
    if (!end) luaL_error(f->L, "unfinished string in data");
    f->size = (size_t)(end - (data + at)) + 1;
    lua_pushlstring(f->L, data + at, f->size - 1);
}

static int unpack(lua_State *L)
{
    struct format f = {.L = L, .at = luaL_checkstring(L, 1), .align = 1};
    size_t len, padding;
    const char *data = luaL_checklstring(L, 2, &len);
    int64_t first = luaL_optinteger(L, 3, 1);
    luaL_argcheck(L, first != 0, 3, "offset must be 1 or greater");
    luaL_argcheck(L, first > 0, 2, "data string too short");
    size_t at = (size_t)first - 1;
    int count = 0;
    while (next(&f, at, &padding)) {
        at += padding;
        check_data(&f, at, len);
        luaL_checkstack(L, 3, "too many results");
        if (is_integer(f.option) || f.option == 'f' || f.option == 'd')
            push_number(&f, data + at);
        else if (f.option == 'c')
            push_bytes(&f, data, at, len, &count);
        else if (f.option == 's')
            push_text(&f, data, at, len);
        else if (f.option != 'x')
            read_control(&f);
        if (isalpha((unsigned char)f.option) && f.option != 'x') count++;
        at += f.size;
    }
    lua_pushinteger(L, (lua_Integer)at + 1);
    return count + 1;
}

static int size(lua_State *L)
{
    struct format f = {.L = L, .at = luaL_checkstring(L, 1), .align = 1};
    size_t at = 0, padding;
    while (next(&f, at, &padding)) {
        if (f.option == 's') return luaL_argerror(L, 1, "option 's' has no fixed size");
        if (f.option == 'c' && f.size == 0) return luaL_argerror(L, 1, "option 'c0' has no fixed size");
        if (!isalnum((unsigned char)f.option)) read_control(&f);
        at += padding + f.size;
    }
    lua_pushinteger(L, (lua_Integer)at);
    return 1;
}

void script_open_struct(lua_State *L)
{
    static const luaL_Reg functions[] = {{"pack", pack}, {"unpack", unpack}, {"size", size}, {NULL, NULL}};
    lua_newtable(L);
    luaL_register(L, NULL, functions);
}
