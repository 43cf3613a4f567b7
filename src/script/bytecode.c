/* See bytecode.h. */
#include "script/bytecode.h"

#include <lua5.1/lauxlib.h>
#include <stdlib.h>

#include "base/check.h"

#define HEADER_LEN 12
#define JUMP_BIAS  131071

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
    return (struct slice){NULL, 0};
}

static bool parse(struct bytecode *bytecode)
{
    struct slice rest = {(const char *)bytecode->dump.begin, buffer_len(&bytecode->dump)};
    uint8_t counts[4]; /* upvalues, parameters, whether it takes more, registers */
    take(&rest, NULL, HEADER_LEN);
    take_string(&rest);
    take(&rest, NULL, 2 * sizeof(int)); /* its first and last line */
    take(&rest, counts, sizeof counts);
    bytecode->register_count = counts[3];
    take(&rest, &bytecode->count, sizeof(int));
    bytecode->code = take(&rest, NULL, bytecode->count * sizeof(uint32_t));
    take(&rest, &bytecode->constant_count, sizeof(int));
    bytecode->constants = calloc(bytecode->constant_count + 1, sizeof *bytecode->constants);
    for (unsigned i = 0; bytecode->constants && i < bytecode->constant_count; i++)
        bytecode->constants[i] = take_constant(&rest);
    return bytecode->constants != NULL;
}

bool bytecode_compile(struct bytecode *bytecode, struct slice text)
{
    *bytecode = (struct bytecode){0};
    lua_State *L = text.len && text.ptr[0] != LUA_SIGNATURE[0] ? luaL_newstate() : NULL;
    if (!L) return false;
    const bool is_dumped =
        !luaL_loadbuffer(L, text.ptr, text.len, "") && !lua_dump(L, append, &bytecode->dump);
    lua_close(L);
    return is_dumped && !bytecode->dump.failed && parse(bytecode);
}

struct instruction bytecode_at(const struct bytecode *bytecode, unsigned index)
{
    uint32_t word;
    CHECK(index < bytecode->count);
    memcpy(&word, bytecode->code + index * sizeof word, sizeof word);
    return (struct instruction){.op = word & 63,
                                .a = word >> 6 & 255,
                                .b = word >> 23,
                                .c = word >> 14 & 511,
                                .wide = word >> 14,
                                .jump = (int)(word >> 14) - JUMP_BIAS};
}

void bytecode_free(struct bytecode *bytecode)
{
    buffer_free(&bytecode->dump);
    free(bytecode->constants);
}
