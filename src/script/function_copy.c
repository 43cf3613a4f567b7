/* See function_copy.h. */
#include "script/function_copy.h"

#include <stdlib.h>

#include "script/internal.h"

#define LIBRARY_MAX (256U << 10) /* it is compiled again for each copy */
#define BYTES_MAX   (128U << 10)
#define DEPTH_MAX   12 /* within the stack that Lua guarantees; a recursive function exceeds it */

struct copier {
    struct prototype library;
    struct buffer bytes;
    unsigned count;
    struct copied_value values[FUNCTION_COPY_VALUES_MAX];
    const void *closures[FUNCTION_COPY_VALUES_MAX]; /* the originals, so that each is copied once */
};

/* NOLINTBEGIN(misc-no-recursion): bounded by Lua's limit on nesting, and by DEPTH_MAX */

static bool assigns_upvalue(const struct prototype *prototype, struct slice name)
{
    for (unsigned index = 0; index < prototype->count; index++) {
        const struct instruction in = bytecode_at(prototype, index);
        if (in.op == OP_SETUPVAL && slice_equal(prototype->upvalue_names[in.b], name)) return true;
        if (in.op == OP_SETLIST && !in.c) index++; /* a number follows */
    }
    for (unsigned i = 0; i < prototype->child_count; i++)
        if (assigns_upvalue(&prototype->children[i], name)) return true;
    return false;
}

static int copy_value(struct copier *copier, lua_State *L, int depth);

static bool copy_closure(struct copier *copier, lua_State *L, int depth, struct copied_value *value)
{
    if (lua_iscfunction(L, -1) || depth == DEPTH_MAX) return false;
    for (const char *name; (name = lua_getupvalue(L, -1, value->upvalue_count + 1)) != NULL;) {
        const int index = copy_value(copier, L, depth + 1);
        lua_pop(L, 1);
        if (index < 0 || assigns_upvalue(&copier->library, (struct slice){name, strlen(name)})) return false;
        value->upvalues[value->upvalue_count++] = (uint8_t)index;
    }
    value->type = COPIED_CLOSURE;
    value->at = buffer_len(&copier->bytes);
    return bytecode_dump(L, &copier->bytes);
}

/* Returns the index of the value on top, or -1. Lua allocates nothing here, so it raises no error. */
static int copy_value(struct copier *copier, lua_State *L, int depth)
{
    struct copied_value value = {.type = COPIED_NIL, .at = buffer_len(&copier->bytes)};
    switch (lua_type(L, -1)) {
    case LUA_TNIL: break;
    case LUA_TBOOLEAN:
        value.type = COPIED_BOOLEAN;
        value.number = lua_toboolean(L, -1);
        break;
    case LUA_TNUMBER:
        value.type = COPIED_NUMBER;
        value.number = lua_tonumber(L, -1);
        break;
    case LUA_TSTRING:
        value.type = COPIED_STRING;
        buffer_append(&copier->bytes, lua_tostring(L, -1), lua_objlen(L, -1));
        break;
    case LUA_TFUNCTION:
        for (unsigned i = 0; i < copier->count; i++)
            if (copier->closures[i] == lua_topointer(L, -1)) return (int)i;
        if (!copy_closure(copier, L, depth, &value)) return -1;
        break;
    default: return -1;
    }
    if (copier->bytes.failed || copier->count == FUNCTION_COPY_VALUES_MAX) return -1;
    value.len = buffer_len(&copier->bytes) - value.at;
    copier->closures[copier->count] = lua_topointer(L, -1);
    copier->values[copier->count] = value;
    return (int)copier->count++;
}

/* NOLINTEND(misc-no-recursion) */

static struct function_copy *pack(const struct copier *copier, uint64_t id)
{
    const size_t values_bytes = copier->count * sizeof *copier->values;
    const size_t bytes = sizeof(struct function_copy) + values_bytes + buffer_len(&copier->bytes);
    struct function_copy *copy = malloc(bytes);
    if (!copy) return NULL;
    *copy = (struct function_copy){.id = id, .bytes = bytes, .count = copier->count};
    memcpy(copy->values, copier->values, values_bytes);
    memcpy(&copy->values[copy->count], copier->bytes.begin, buffer_len(&copier->bytes));
    return copy;
}

struct function_copy *function_copy_create(struct script_engine *engine,
                                           const struct script_function *function, struct slice library,
                                           uint64_t id)
{
    struct copier copier = {.bytes.limit = BYTES_MAX};
    struct buffer dump = {0};
    struct function_copy *copy = NULL;
    lua_rawgeti(engine->L, LUA_REGISTRYINDEX, function->callback);
    if (library.len <= LIBRARY_MAX && bytecode_compile(script_library_body(library), &dump) &&
        bytecode_parse((struct slice){dump.begin, buffer_len(&dump)}, &copier.library) &&
        copy_value(&copier, engine->L, 0) >= 0)
        copy = pack(&copier, id);
    lua_pop(engine->L, 1);
    bytecode_free(&copier.library);
    buffer_free(&copier.bytes);
    buffer_free(&dump);
    return copy;
}

/* ---- in another engine ---- */

/* The earlier values are on the stack, from `first` on. */
static void push_closure(lua_State *L, struct slice dump, const struct copied_value *value, int first)
{
    lua_gc(L, LUA_GCSTOP, 0); /* L3 */
    const int status = luaL_loadbuffer(L, dump.ptr, dump.len, "");
    lua_gc(L, LUA_GCRESTART, 0);
    if (status) lua_error(L);
    for (int i = 0; i < value->upvalue_count; i++) {
        lua_pushvalue(L, first + value->upvalues[i]);
        lua_setupvalue(L, -2, i + 1);
    }
}

void script_push_copy(lua_State *L, const struct function_copy *copy)
{
    struct script_compiled *cached = &script_engine_of(L)->copies[copy->id % SCRIPT_CACHED_COPIES];
    if (UNLIKELY(cached->id != copy->id)) {
        const int top = lua_gettop(L);
        luaL_checkstack(L, (int)copy->count + LUA_MINSTACK, "upvalues");
        for (const struct copied_value *value = copy->values; value < copy->values + copy->count; value++) {
            const struct slice bytes = function_copy_bytes_of(copy, value);
            switch (value->type) {
            case COPIED_NIL: lua_pushnil(L); break;
            case COPIED_BOOLEAN: lua_pushboolean(L, value->number != 0); break;
            case COPIED_NUMBER: lua_pushnumber(L, value->number); break;
            case COPIED_STRING: lua_pushlstring(L, bytes.ptr, bytes.len); break;
            case COPIED_CLOSURE: push_closure(L, bytes, value, top + 1); break;
            }
        }
        if (cached->id)
            lua_rawseti(L, LUA_REGISTRYINDEX, cached->function);
        else
            cached->function = luaL_ref(L, LUA_REGISTRYINDEX);
        cached->id = copy->id;
        lua_settop(L, top);
    }
    lua_rawgeti(L, LUA_REGISTRYINDEX, cached->function);
}
