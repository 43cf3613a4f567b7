/* cjson.decode: what lua-cjson takes, with its error texts. The text ends with a NUL, as all of Lua's
 * strings do; one inside it ends it, too. */
#include "script/json.h"

#include <stdlib.h>

enum token {
    TOKEN_OBJECT,
    TOKEN_OBJECT_END,
    TOKEN_ARRAY,
    TOKEN_ARRAY_END,
    TOKEN_STRING,
    TOKEN_NUMBER,
    TOKEN_BOOLEAN,
    TOKEN_NULL,
    TOKEN_COLON,
    TOKEN_COMMA,
    TOKEN_END,
    TOKEN_ERROR
};

static const char *const token_names[] = {"T_OBJ_BEGIN", "T_OBJ_END", "T_ARR_BEGIN", "T_ARR_END",
                                          "T_STRING",    "T_NUMBER",  "T_BOOLEAN",   "T_NULL",
                                          "T_COLON",     "T_COMMA",   "T_END"};

struct decoder {
    lua_State *L;
    const struct script_json *json;
    const char *text, *at;
    struct buffer *string; /* of the last string token */
    int depth;
    /* the last token */
    enum token token;
    size_t token_at;
    const char *error;
    double number;
    bool boolean;
};

static void decode_value(struct decoder *d);

static void fail(struct decoder *d, const char *error)
{
    d->token = TOKEN_ERROR;
    d->token_at = (size_t)(d->at - d->text);
    d->error = error;
}

static void expected(struct decoder *d, const char *what)
{
    luaL_error(d->L, "Expected %s but found %s at character %d", what,
               d->token == TOKEN_ERROR ? d->error : token_names[d->token], (int)d->token_at + 1);
}

/* ---- strings ---- */

/* Four hexadecimal digits; -1: they are not. */
static int32_t read_unit(const char *at)
{
    int32_t unit = 0;
    for (int i = 0; i < 4; i++) {
        char c = at[i];
        if (c >= '0' && c <= '9')
            unit = unit << 4 | (c - '0');
        else if ((c | 32) >= 'a' && (c | 32) <= 'f')
            unit = unit << 4 | ((c | 32) - 'a' + 10);
        else
            return -1;
    }
    return unit;
}

static void put_utf8(struct buffer *out, int32_t code)
{
    char text[4];
    int len = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
    static const unsigned char first[] = {0, 0, 0xc0, 0xe0, 0xf0};
    for (int i = len - 1; i > 0; i--, code >>= 6) text[i] = (char)(0x80 | (code & 0x3f));
    text[0] = (char)(first[len] | code);
    buffer_append(out, text, (size_t)len);
}

/* At the backslash of \uXXXX, or of a pair of them. */
static bool read_unicode(struct decoder *d)
{
    int32_t code = read_unit(d->at + 2);
    if (code < 0) return false;
    size_t len = 6;
    if ((code & 0xf800) == 0xd800) {
        if (code & 0x400 || d->at[6] != '\\' || d->at[7] != 'u') return false;
        int32_t low = read_unit(d->at + 8);
        if (low < 0 || (low & 0xfc00) != 0xdc00) return false;
        code = ((code & 0x3ff) << 10 | (low & 0x3ff)) + 0x10000;
        len = 12;
    }
    put_utf8(d->string, code);
    d->at += len;
    return true;
}

static void read_string(struct decoder *d)
{
    static const char letters[] = "\"\\/bfnrt", forms[] = "\"\\/\b\f\n\r\t";
    d->token = TOKEN_STRING;
    buffer_clear(d->string);
    for (d->at++; *d->at != '"';) {
        size_t plain = strcspn(d->at, "\"\\");
        buffer_append(d->string, d->at, plain);
        d->at += plain;
        if (*d->at == '"') break;
        if (!*d->at) {
            fail(d, "unexpected end of string");
            return;
        }
        if (d->at[1] == 'u') {
            if (read_unicode(d)) continue;
            fail(d, "invalid unicode escape code");
            return;
        }
        const char *found = d->at[1] ? strchr(letters, d->at[1]) : NULL;
        if (!found) {
            fail(d, "invalid escape code");
            return;
        }
        buffer_append(d->string, &forms[found - letters], 1);
        d->at += 2;
    }
    d->at++;
}

/* ---- other tokens ---- */

/* Numbers that C knows and JSON does not: nan, infinities, hexadecimal ones, leading zeros, a plus. */
static bool is_invalid_number(const char *at)
{
    if (*at == '+') return true;
    if (*at == '-') at++;
    if (*at == '0') return (at[1] | 32) == 'x' || (at[1] >= '0' && at[1] <= '9');
    return strncasecmp(at, "inf", 3) == 0 || strncasecmp(at, "nan", 3) == 0;
}

static void read_number(struct decoder *d)
{
    char *end;
    d->token = TOKEN_NUMBER;
    d->number = strtod(d->at, &end);
    if (end == d->at) fail(d, "invalid number");
    d->at = end;
}

static bool read_word(struct decoder *d, const char *word, enum token token)
{
    size_t len = strlen(word);
    if (strncmp(d->at, word, len) != 0) return false;
    d->at += len;
    d->token = token;
    d->boolean = *word == 't';
    return true;
}

static void next(struct decoder *d)
{
    static const char single[] = "{}[]:,";
    static const enum token tokens[] = {TOKEN_OBJECT,    TOKEN_OBJECT_END, TOKEN_ARRAY,
                                        TOKEN_ARRAY_END, TOKEN_COLON,      TOKEN_COMMA};
    d->at += strspn(d->at, " \t\n\r");
    d->token_at = (size_t)(d->at - d->text);
    char c = *d->at;
    const char *found = c ? strchr(single, c) : NULL;
    if (!c) {
        d->token = TOKEN_END;
    } else if (found) {
        d->token = tokens[found - single];
        d->at++;
    } else if (c == '"') {
        read_string(d);
    } else if (c == '-' || (c >= '0' && c <= '9')) {
        if (!d->json->decode_invalid && is_invalid_number(d->at))
            fail(d, "invalid number");
        else
            read_number(d);
    } else if (read_word(d, "true", TOKEN_BOOLEAN) || read_word(d, "false", TOKEN_BOOLEAN) ||
               read_word(d, "null", TOKEN_NULL)) {
        return;
    } else if (d->json->decode_invalid && is_invalid_number(d->at)) {
        read_number(d);
    } else {
        fail(d, "invalid token");
    }
}

/* ---- values ---- */

static void descend(struct decoder *d)
{
    if (++d->depth > d->json->decode_max_depth || !lua_checkstack(d->L, 4))
        luaL_error(d->L, "Found too many nested data structures (%d) at character %d", d->depth,
                   (int)(d->at - d->text));
    script_need_stack(d->L, SCRIPT_NEAR_STACK);
    lua_newtable(d->L);
    next(d);
}

static void push_string(struct decoder *d)
{
    script_push_text(d->L, d->string);
}

static void decode_object(struct decoder *d)
{
    descend(d);
    if (d->token == TOKEN_OBJECT_END) return;
    for (;; next(d)) {
        if (d->token != TOKEN_STRING) expected(d, "object key string");
        push_string(d);
        next(d);
        if (d->token != TOKEN_COLON) expected(d, "colon");
        next(d);
        decode_value(d);
        lua_rawset(d->L, -3);
        next(d);
        if (d->token == TOKEN_OBJECT_END) return;
        if (d->token != TOKEN_COMMA) expected(d, "comma or object end");
    }
}

static void decode_array(struct decoder *d)
{
    descend(d);
    if (d->token == TOKEN_ARRAY_END) return;
    for (int i = 1;; i++, next(d)) {
        decode_value(d);
        lua_rawseti(d->L, -2, i);
        next(d);
        if (d->token == TOKEN_ARRAY_END) return;
        if (d->token != TOKEN_COMMA) expected(d, "comma or array end");
    }
}

static void decode_value(struct decoder *d)
{
    switch (d->token) {
    case TOKEN_STRING: push_string(d); return;
    case TOKEN_NUMBER: lua_pushnumber(d->L, d->number); return;
    case TOKEN_BOOLEAN: lua_pushboolean(d->L, d->boolean); return;
    case TOKEN_NULL: lua_pushlightuserdata(d->L, NULL); return;
    case TOKEN_OBJECT: decode_object(d); break;
    case TOKEN_ARRAY: decode_array(d); break;
    default: expected(d, "value");
    }
    d->depth--;
}

int script_json_decode(lua_State *L)
{
    luaL_argcheck(L, lua_gettop(L) == 1, 1, "expected 1 argument");
    size_t len;
    const char *text = luaL_checklstring(L, 1, &len);
    if (len >= 2 && (!text[0] || !text[1])) luaL_error(L, "JSON parser does not support UTF-16 or UTF-32");
    struct decoder d = {.L = L,
                        .json = lua_touserdata(L, lua_upvalueindex(1)),
                        .text = text,
                        .at = text,
                        .string = script_text(L)};
    next(&d);
    decode_value(&d);
    next(&d);
    if (d.token != TOKEN_END) expected(&d, "the end");
    return 1;
}
