/* See bytecode.h. */
#include "script/bytecode.h"

#include <lauxlib.h>
#include <stdlib.h>

#include "base/check.h"

#define JUMP_BIAS 131071
#define HAS_ARG   1 /* a bit of the variadic flags */

static_assert(BYTECODE_UPVALUES_MAX == LUAI_MAXUPVALUES, "as Lua was configured");

static int append(lua_State *L, const void *bytes, size_t len, void *buffer)
{
    buffer_append(buffer, bytes, len);
    return 0;
}

/* The dump comes from this process, so its numbers are native. */
static const char *take(struct slice *rest, void *out, size_t len)
{
    const char *at = rest->ptr;
    CHECK(len <= rest->len);
    if (out) memcpy(out, at, len);
    *rest = (struct slice){at + len, rest->len - len};
    return at;
}

static struct slice take_string(struct slice *rest)
{
    size_t size;
    take(rest, &size, sizeof size);
    return (struct slice){take(rest, NULL, size), size ? size - 1 : 0};
}

static struct slice take_constant(struct slice *rest)
{
    uint8_t type;
    take(rest, &type, 1);
    if (type == LUA_TSTRING) return take_string(rest);
    if (type != LUA_TNIL) take(rest, NULL, type == LUA_TNUMBER ? sizeof(lua_Number) : 1);
    return SLICE("");
}

static unsigned take_count(struct slice *rest)
{
    unsigned count;
    take(rest, &count, sizeof count);
    return count;
}

/* NULL: no memory. */
static struct slice *take_array(struct slice *rest, struct slice (*take_item)(struct slice *rest))
{
    const unsigned count = take_count(rest);
    struct slice *items = calloc(count + 1, sizeof *items);
    for (unsigned i = 0; items && i < count; i++) items[i] = take_item(rest);
    return items;
}

static void skip_lines_and_locals(struct slice *rest)
{
    take(rest, NULL, take_count(rest) * sizeof(int));
    for (unsigned left = take_count(rest); left; left--) {
        take_string(rest);
        take(rest, NULL, 2 * sizeof(int));
    }
}

/* NOLINTNEXTLINE(misc-no-recursion): Lua limits the nesting */
static bool parse(struct slice *rest, struct prototype *prototype)
{
    uint8_t head[4];
    take_string(rest);
    take(rest, NULL, 2 * sizeof(int)); /* its first and last line */
    take(rest, head, sizeof head);
    *prototype = (struct prototype){.upvalue_count = head[0],
                                    .parameter_count = head[1],
                                    .is_variadic = head[2],
                                    .has_arg_table = head[2] & HAS_ARG,
                                    .register_count = head[3],
                                    .count = take_count(rest)};
    prototype->code = take(rest, NULL, prototype->count * sizeof(uint32_t));
    prototype->constants = take_array(rest, take_constant);
    if (!prototype->constants) return false;
    const unsigned child_count = take_count(rest);
    prototype->children = calloc(child_count + 1, sizeof *prototype->children);
    if (!prototype->children) return false;
    while (prototype->child_count < child_count)
        if (!parse(rest, &prototype->children[prototype->child_count++])) return false;
    skip_lines_and_locals(rest);
    prototype->upvalue_names = take_array(rest, take_string);
    return prototype->upvalue_names != NULL;
}

bool bytecode_parse(struct slice dump, struct prototype *prototype)
{
    /* Version 5.1, the official format, and this machine's byte order and sizes. */
    static const char header[] = {'\033',
                                  'L',
                                  'u',
                                  'a',
                                  0x51,
                                  0,
                                  __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__,
                                  sizeof(int),
                                  sizeof(size_t),
                                  sizeof(uint32_t),
                                  sizeof(lua_Number),
                                  0};
    *prototype = (struct prototype){0};
    if (dump.len < sizeof header || memcmp(dump.ptr, header, sizeof header) != 0) return false;
    take(&dump, NULL, sizeof header);
    return parse(&dump, prototype);
}

bool bytecode_dump(lua_State *L, struct buffer *dump)
{
    return !lua_dump(L, append, dump) && !dump->failed;
}

bool bytecode_compile(struct slice text, struct buffer *dump)
{
    lua_State *L = text.len && text.ptr[0] != LUA_SIGNATURE[0] ? luaL_newstate() : NULL;
    if (!L) return false;
    lua_gc(L, LUA_GCSTOP, 0); /* L3 in script.h */
    const bool is_dumped = !luaL_loadbuffer(L, text.ptr, text.len, "") && bytecode_dump(L, dump);
    lua_close(L);
    return is_dumped;
}

struct instruction bytecode_at(const struct prototype *prototype, unsigned index)
{
    uint32_t word;
    CHECK(index < prototype->count);
    memcpy(&word, prototype->code + index * sizeof word, sizeof word);
    return (struct instruction){.op = word & 63,
                                .a = word >> 6 & 255,
                                .b = word >> 23,
                                .c = word >> 14 & 511,
                                .wide = word >> 14,
                                .jump = (int)(word >> 14) - JUMP_BIAS};
}

/* NOLINTNEXTLINE(misc-no-recursion): Lua limits the nesting */
void bytecode_free(struct prototype *prototype)
{
    for (unsigned i = 0; i < prototype->child_count; i++) bytecode_free(&prototype->children[i]);
    free(prototype->children);
    free(prototype->constants);
    free(prototype->upvalue_names);
}
