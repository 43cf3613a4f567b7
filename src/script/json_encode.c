/* cjson.encode, to the byte as lua-cjson writes it. */
#include "script/json.h"

#include <math.h>
#include <stdio.h>

struct encoder {
    lua_State *L;
    const struct script_json *json;
    struct buffer *out;
    int depth;
};

static void encode_value(struct encoder *e);

static void refuse(struct encoder *e, int index, const char *reason)
{
    luaL_error(e->L, "Cannot serialise %s: %s", luaL_typename(e->L, index), reason);
}

static void put(struct encoder *e, const char *text, size_t len)
{
    buffer_append(e->out, text, len);
    if (UNLIKELY(e->out->failed)) luaL_error(e->L, "not enough memory");
}
#define PUT(e, literal) put(e, literal, sizeof(literal) - 1)

static size_t escape(char text[6], unsigned char c)
{
    static const char letters[] = "\"\\/\b\f\n\r\t", *const forms = "\"\\/bfnrt";
    const char *found = c ? strchr(letters, c) : NULL;
    text[0] = '\\';
    if (found) {
        text[1] = forms[found - letters];
        return 2;
    }
    if (c >= ' ' && c != 127) {
        text[0] = (char)c;
        return 1;
    }
    memcpy(text + 1, "u00", 3);
    text[4] = (char)('0' + (c >> 4));
    text[5] = "0123456789abcdef"[c & 15];
    return 6;
}

static void encode_string(struct encoder *e, int index)
{
    size_t len, plain = 0;
    const char *text = lua_tolstring(e->L, index, &len);
    PUT(e, "\"");
    for (size_t i = 0; i < len; i++) {
        char form[6];
        size_t form_len = escape(form, (unsigned char)text[i]);
        if (form_len == 1) continue;
        put(e, text + plain, i - plain);
        put(e, form, form_len);
        plain = i + 1;
    }
    put(e, text + plain, len - plain);
    PUT(e, "\"");
}

static void encode_number(struct encoder *e, int index)
{
    char text[32];
    double number = lua_tonumber(e->L, index);
    if (UNLIKELY(!isfinite(number))) {
        if (e->json->encode_invalid == JSON_INVALID_REFUSED) refuse(e, index, "must not be NaN or Inf");
        if (e->json->encode_invalid == JSON_INVALID_NULL) {
            PUT(e, "null");
            return;
        }
        if (isnan(number)) {
            PUT(e, "nan");
            return;
        }
    }
    put(e, text, (size_t)snprintf(text, sizeof text, "%.*g", e->json->precision, number));
}

/* The last index of a table that has whole positive ones only; -1: it becomes an object. */
static int64_t array_len(struct encoder *e)
{
    double max = 0;
    int64_t items = 0;
    lua_State *L = e->L;
    for (lua_pushnil(L); lua_next(L, -2); items++) {
        double key = lua_type(L, -2) == LUA_TNUMBER ? lua_tonumber(L, -2) : 0;
        lua_pop(L, 1);
        if (key < 1 || floor(key) != key || key > INT32_MAX) {
            lua_pop(L, 1);
            return -1;
        }
        if (key > max) max = key;
    }
    if (e->json->sparse_ratio > 0 && max > (double)items * e->json->sparse_ratio &&
        max > e->json->sparse_safe) {
        if (!e->json->sparse_convert) refuse(e, -1, "excessively sparse array");
        return -1;
    }
    return (int64_t)max;
}

static void encode_array(struct encoder *e, int64_t len)
{
    PUT(e, "[");
    for (int64_t i = 1; i <= len; i++) {
        if (i > 1) PUT(e, ",");
        lua_rawgeti(e->L, -1, (int)i);
        encode_value(e);
        lua_pop(e->L, 1);
    }
    PUT(e, "]");
}

static void encode_object(struct encoder *e)
{
    lua_State *L = e->L;
    bool is_first = true;
    PUT(e, "{");
    for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1)) {
        if (!is_first) PUT(e, ",");
        is_first = false;
        int type = lua_type(L, -2);
        if (type == LUA_TSTRING) {
            encode_string(e, -2);
        } else if (type == LUA_TNUMBER) {
            PUT(e, "\"");
            encode_number(e, -2);
            PUT(e, "\"");
        } else {
            refuse(e, -2, "table key must be a number or string");
        }
        PUT(e, ":");
        encode_value(e);
    }
    PUT(e, "}");
}

static void encode_table(struct encoder *e)
{
    if (++e->depth > e->json->encode_max_depth || !lua_checkstack(e->L, 4))
        luaL_error(e->L, "Cannot serialise, excessive nesting (%d)", e->depth);
    script_need_stack(e->L, SCRIPT_NEAR_STACK);
    int64_t len = array_len(e);
    if (len > 0)
        encode_array(e, len);
    else
        encode_object(e);
    e->depth--;
}

/* The value on top, which stays. */
static void encode_value(struct encoder *e)
{
    switch (lua_type(e->L, -1)) {
    case LUA_TSTRING: encode_string(e, -1); return;
    case LUA_TNUMBER: encode_number(e, -1); return;
    case LUA_TTABLE: encode_table(e); return;
    case LUA_TNIL: PUT(e, "null"); return;
    case LUA_TBOOLEAN:
        if (lua_toboolean(e->L, -1))
            PUT(e, "true");
        else
            PUT(e, "false");
        return;
    case LUA_TLIGHTUSERDATA:
        if (lua_touserdata(e->L, -1)) break;
        PUT(e, "null"); /* cjson.null */
        return;
    default: break;
    }
    refuse(e, -1, "type not supported");
}

int script_json_encode(lua_State *L)
{
    struct encoder e = {.L = L, .json = lua_touserdata(L, lua_upvalueindex(1)), .out = script_text(L)};
    luaL_argcheck(L, lua_gettop(L) == 1, 1, "expected 1 argument");
    encode_value(&e);
    script_push_text(L, e.out);
    return 1;
}
