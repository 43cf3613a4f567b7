/* Errors: what raises one becomes a table {err = 'CODE text', source = '@user_script', line = 1}, and the
 * reply of the script's client names the place. */
#include "script/internal.h"

#include <stdio.h>

/* "-CODE text" keeps its code; without a blank the whole is text, and the code is ERR. */
void script_push_error(lua_State *L, const char *text, size_t len)
{
    while (len && (text[len - 1] == '\r' || text[len - 1] == '\n')) len--;
    lua_createtable(L, 0, 4);
    if (memchr(text, ' ', len)) {
        lua_pushlstring(L, text, len);
    } else {
        lua_pushliteral(L, "ERR ");
        lua_pushlstring(L, text, len);
        lua_concat(L, 2);
    }
    lua_setfield(L, -2, "err");
}

int script_raise(lua_State *L, const char *text)
{
    script_push_error(L, text, strlen(text));
    return lua_error(L);
}

void script_set_named(lua_State *L, const char *table, const char *name, lua_CFunction function)
{
    lua_pushstring(L, table);
    lua_pushcclosure(L, function, 1);
    lua_setfield(L, -2, name);
}

int script_raise_named(lua_State *L, const char *format)
{
    return script_raise(L, lua_pushfstring(L, format, lua_tostring(L, lua_upvalueindex(1))));
}

/* Where the script is: the function at `level`, or its caller if it is written in C. */
static bool find_place(lua_State *L, int level, lua_Debug *place)
{
    if (!lua_getstack(L, level, place)) return false;
    lua_getinfo(L, "Sl", place);
    if (*place->what != 'C') return true;
    if (!lua_getstack(L, level + 1, place)) return false;
    lua_getinfo(L, "Sl", place);
    return true;
}

/* The error's own text, with the code that each has. */
static void push_text(lua_State *L)
{
    lua_pushliteral(L, "ERR ");
    if (lua_isstring(L, 1))
        lua_pushvalue(L, 1);
    else if (lua_isboolean(L, 1))
        lua_pushstring(L, lua_toboolean(L, 1) ? "true" : "false");
    else
        lua_pushstring(L, luaL_typename(L, 1));
    lua_concat(L, 2);
}

/* The handler of a script's lua_pcall(), also known to scripts as __redis__err__handler. */
int script_on_error(lua_State *L)
{
    lua_Debug place;
    lua_settop(L, 1);
    if (!lua_istable(L, 1)) {
        lua_createtable(L, 0, 4);
        push_text(L);
        lua_setfield(L, 2, "err");
        lua_replace(L, 1);
    } else if (script_look_behind(L, 1)) {
        lua_newtable(L);
        lua_replace(L, 1);
    }
    if (!find_place(L, 1, &place)) return 1;
    lua_pushliteral(L, "source");
    lua_pushstring(L, place.source);
    lua_rawset(L, 1);
    lua_pushliteral(L, "line");
    lua_pushinteger(L, place.currentline);
    lua_rawset(L, 1);
    return 1;
}

static const char *field(lua_State *L, const char *name)
{
    lua_pushstring(L, name);
    lua_rawget(L, 1);
    return lua_tostring(L, -1);
}

void script_reply_error(lua_State *L, const char *name, struct reply *reply)
{
    if (!lua_istable(L, 1)) { /* memory ran out */
        const char *text = lua_isstring(L, 1) ? lua_tostring(L, 1) : "execution failure";
        reply_errorf(reply, "ERR Error running script %s, %.100s", name, text);
        return;
    }
    const char *text = field(L, "err"), *source = field(L, "source"), *line = field(L, "line");
    if (!text) text = "ERR unknown error";
    if (source && line)
        reply_errorf(reply, "%s script: %s, on %s:%s.", text, name, source, line);
    else
        reply_error(reply, text);
    lua_pushliteral(L, "ignore_error_stats_update");
    lua_rawget(L, 1);
    if (lua_toboolean(L, -1)) reply->errors--;
}

void script_reply_killed(struct script_engine *engine, const char *name, struct reply *reply)
{
    lua_Debug place;
    static const char text[] = "ERR Script killed by user with SCRIPT KILL...";
    if (engine->running && find_place(engine->running, 0, &place))
        reply_errorf(reply, "%s script: %s, on %s:%d.", text, name, place.source, place.currentline);
    else
        reply_error(reply, text);
}
