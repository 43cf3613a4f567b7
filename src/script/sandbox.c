/* The sandbox: what a script finds there it cannot change. Lua 5.1 has no read-only tables, so scripts get
 * *views*:
 *
 *     redis ──▶ {}  metatable: [1] = view_mark, __index = the table itself, __newindex = refuse, __metatable
 *
 * Reading costs one more look-up. What reads or writes a table without asking its metatable (next, rawget,
 * rawset, table.insert …) is ours in library.c and looks behind views, or refuses. The table itself is
 * never in a script's hands. */
#include "script/internal.h"

static const char view_mark;

static const char refusal[] = "Attempt to modify a readonly table";

/* By a function of Lua, as Redis says it: without a place. */
int script_refuse_change(lua_State *L)
{
    lua_pushstring(L, refusal);
    return lua_error(L);
}

static int refuse_assignment(lua_State *L)
{
    return luaL_error(L, "%s", refusal);
}

static int refuse_unknown(lua_State *L)
{
    const char *name = lua_tostring(L, 2);
    if (!name) return luaL_error(L, "Second argument to luaProtectedTableError must be a string or number");
    return luaL_error(L, "Script attempted to access nonexistent global variable '%s'", name);
}

bool script_look_behind(lua_State *L, int index)
{
    if (LIKELY(!lua_istable(L, index) || !lua_getmetatable(L, index))) return false;
    lua_rawgeti(L, -1, 1);
    bool is_view = lua_touserdata(L, -1) == &view_mark;
    lua_pop(L, 1);
    if (is_view) {
        lua_getfield(L, -1, "__index");
        lua_replace(L, index);
    }
    lua_pop(L, 1);
    return is_view;
}

/* Replaces the table on top by a view; below it lies what getmetatable() shall say of that, which goes. */
static void make_view(lua_State *L)
{
    int behind = lua_gettop(L), shown = behind - 1;
    lua_newtable(L);
    lua_createtable(L, 1, 3);
    lua_pushlightuserdata(L, (void *)(uintptr_t)&view_mark);
    lua_rawseti(L, -2, 1);
    lua_pushvalue(L, behind);
    lua_setfield(L, -2, "__index");
    lua_pushcfunction(L, refuse_assignment);
    lua_setfield(L, -2, "__newindex");
    lua_pushvalue(L, shown);
    lua_setfield(L, -2, "__metatable");
    lua_setmetatable(L, -2);
    lua_replace(L, shown);
    lua_settop(L, shown);
}

/* The table on top becomes a view that seems to have no metatable. */
void script_make_view(lua_State *L)
{
    lua_pushboolean(L, 0);
    lua_insert(L, -2);
    make_view(L);
}

static void push_refusing_metatable(lua_State *L)
{
    lua_newtable(L);
    lua_pushcfunction(L, refuse_unknown);
    lua_setfield(L, -2, "__index");
}

void script_refuse_unknown_fields(lua_State *L)
{
    push_refusing_metatable(L);
    lua_setmetatable(L, -2);
}

void script_swap_globals(lua_State *L, int index)
{
    lua_getmetatable(L, LUA_GLOBALSINDEX);
    lua_getfield(L, -1, "__index");
    lua_pushvalue(L, index);
    lua_setfield(L, -3, "__index");
    lua_replace(L, index);
    lua_pop(L, 1);
}

static int are_equal(lua_State *L)
{
    lua_pushboolean(L, 1);
    return 1;
}

/* In Valkey they are one table. Lua calls __eq only for two tables that have the same one. */
void script_equate_api_views(lua_State *L)
{
    static const char *const names[] = {"redis", "server"};
    const int globals = lua_gettop(L);
    lua_pushcfunction(L, are_equal);
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        lua_getfield(L, globals, names[i]);
        lua_getmetatable(L, -1);
        lua_pushvalue(L, globals + 1);
        lua_setfield(L, -2, "__eq");
        lua_pop(L, 2);
    }
    lua_pop(L, 1);
}

/* Strings find their methods in the table `string`; what getmetatable('') returns is a view of a copy. */
static void protect_strings(lua_State *L, int globals)
{
    lua_pushliteral(L, "");
    lua_getmetatable(L, -1);
    lua_newtable(L);
    lua_getfield(L, globals, LUA_STRLIBNAME);
    lua_setfield(L, -2, "__index");
    script_make_view(L);
    lua_setfield(L, -2, "__metatable");
    lua_pop(L, 2);
}

void script_close_sandbox(lua_State *L)
{
    int globals = lua_gettop(L);
    lua_pushnil(L);
    lua_setfield(L, globals, "_G"); /* it would be a view of itself */
    for (lua_pushnil(L); lua_next(L, globals);) {
        if (!lua_istable(L, -1)) {
            lua_pop(L, 1);
            continue;
        }
        script_make_view(L);
        lua_pushvalue(L, -2);
        lua_insert(L, -2);
        lua_rawset(L, globals);
    }
    script_equate_api_views(L);
    protect_strings(L, globals);
    push_refusing_metatable(L);
    lua_pushvalue(L, -1);
    script_make_view(L);
    lua_pushvalue(L, globals);
    make_view(L); /* stack: globals, their metatable, their view */
    lua_pushvalue(L, -1);
    lua_setfield(L, globals, "_G");
    lua_insert(L, -2);
    lua_setmetatable(L, globals);
    lua_replace(L, LUA_GLOBALSINDEX);
    lua_pop(L, 1);
}
