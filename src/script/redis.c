/* The table `redis`: commands, replies, the log. */
#include "script/internal.h"

#include <math.h>
#include <stdlib.h>

#include "base/number.h"
#include "command/command.h"

/* ---- calling commands ---- */

static bool reserve_arguments(struct script_engine *engine, int count)
{
    if (LIKELY(count <= engine->argv_capacity)) return true;
    int capacity = count < 16 ? 16 : count + count / 2;
    struct slice *argv = realloc(engine->argv, (size_t)capacity * sizeof *argv);
    if (argv) engine->argv = argv;
    char(*numbers)[32] = realloc(engine->numbers, (size_t)capacity * sizeof *numbers);
    if (numbers) engine->numbers = numbers;
    if (!argv || !numbers) return false;
    engine->argv_capacity = capacity;
    return true;
}

/* As Redis writes a number for a command: integers plain, the rest with the digits that it takes. */
static size_t write_number(char text[32], lua_Number number)
{
    int64_t integer;
    if (number_double_to_i64(number, &integer)) return number_format_i64(text, integer);
    if (UNLIKELY(isnan(number) && signbit(number))) {
        memcpy(text, "-nan", 4);
        return 4;
    }
    return number_format_shortest(text, number);
}

/* The arguments of the Lua function as a command's; they stay on its stack, which holds their bytes. NULL: an
 * error is on top. */
static const struct slice *read_arguments(lua_State *L, struct script_engine *engine, int count)
{
    static const char none[] = "ERR Please specify at least one argument for this redis lib call";
    static const char wrong[] = "ERR Lua redis lib command arguments must be strings or integers";
    if (UNLIKELY(count == 0)) {
        script_push_error(L, none, strlen(none));
        return NULL;
    }
    if (UNLIKELY(!reserve_arguments(engine, count))) luaL_error(L, "not enough memory");
    for (int i = 0; i < count; i++) {
        struct slice *word = &engine->argv[i];
        int type = lua_type(L, i + 1);
        if (LIKELY(type == LUA_TSTRING)) {
            word->ptr = lua_tolstring(L, i + 1, &word->len);
        } else if (type == LUA_TNUMBER) {
            word->ptr = engine->numbers[i];
            word->len = write_number(engine->numbers[i], lua_tonumber(L, i + 1));
        } else {
            script_push_error(L, wrong, strlen(wrong));
            return NULL;
        }
    }
    return engine->argv;
}

static int call_command(lua_State *L, bool raises)
{
    struct script_engine *engine = script_engine_of(L);
    int count = lua_gettop(L);
    const struct slice *argv = read_arguments(L, engine, count);
    if (UNLIKELY(!argv)) return raises ? lua_error(L) : 1;
    struct reply *reply = &engine->reply;
    reply_clear(reply);
    reply->resp = engine->resp;
    engine->running = L;
    engine->host.call(engine->host.context, argv, count, reply);
    if (UNLIKELY(reply->failed || !reply->begin)) return luaL_error(L, "not enough memory");
    lua_settop(L, 0); /* there may be thousands of arguments */
    script_push_reply(L, reply);
    if (UNLIKELY(raises && *reply->begin == '-')) return lua_error(L);
    return 1;
}

static int redis_call(lua_State *L)
{
    return call_command(L, true);
}
static int redis_pcall(lua_State *L)
{
    return call_command(L, false);
}

/* ---- the rest ---- */

static int redis_sha1hex(lua_State *L)
{
    char name[SCRIPT_NAME_LEN];
    size_t len;
    if (lua_gettop(L) != 1) return script_raise(L, "ERR wrong number of arguments");
    const char *data = lua_tolstring(L, 1, &len);
    script_name((struct slice){data, data ? len : 0}, name);
    lua_pushlstring(L, name, sizeof name);
    return 1;
}

static bool is_one_string(lua_State *L)
{
    static const char wrong[] = "ERR wrong number or type of arguments";
    if (lua_gettop(L) == 1 && lua_type(L, 1) == LUA_TSTRING) return true;
    script_push_error(L, wrong, strlen(wrong));
    return false;
}

static int redis_error_reply(lua_State *L)
{
    if (!is_one_string(L)) return 1;
    const char *text = lua_tostring(L, 1);
    if (*text == '-') text++;
    script_push_error(L, text, strlen(text));
    return 1;
}

static int redis_status_reply(lua_State *L)
{
    if (!is_one_string(L)) return 1;
    lua_createtable(L, 0, 1);
    lua_pushvalue(L, 1);
    lua_setfield(L, -2, "ok");
    return 1;
}

static int redis_log(lua_State *L)
{
    int count = lua_gettop(L);
    if (count < 2) return script_raise_named(L, "ERR %s.log() requires two arguments or more.");
    if (!lua_isnumber(L, 1)) return script_raise(L, "ERR First argument must be a number (log level).");
    int level = (int)lua_tointeger(L, 1);
    if (level < 0 || level > 3) return script_raise(L, "ERR Invalid log level.");
    struct script_engine *engine = script_engine_of(L);
    struct buffer *text = script_text(L);
    for (int i = 2; i <= count; i++) {
        size_t len;
        const char *word = lua_tolstring(L, i, &len);
        if (!word) continue;
        if (i > 2) buffer_append(text, " ", 1);
        buffer_append(text, word, len);
    }
    buffer_append(text, "", 1);
    if (!text->failed) engine->host.log(engine->host.context, level, text->begin);
    return 0;
}

static int redis_setresp(lua_State *L)
{
    if (lua_gettop(L) != 1) return script_raise_named(L, "ERR %s.setresp() requires one argument.");
    lua_Number version = lua_tonumber(L, 1);
    if ((int)version != 2 && (int)version != 3) return script_raise(L, "ERR RESP version must be 2 or 3.");
    script_engine_of(L)->resp = (uint8_t)version;
    return 0;
}

/* Changes travel as records of what they did (store/), whatever a script wishes. */
static int redis_set_repl(lua_State *L)
{
    if (lua_gettop(L) != 1) return script_raise_named(L, "ERR %s.set_repl() requires one argument.");
    if ((int)lua_tonumber(L, 1) & ~3)
        return script_raise(
            L, "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.");
    return 0;
}

static int redis_acl_check_cmd(lua_State *L)
{
    int count = lua_gettop(L);
    const struct script_host *host = &script_engine_of(L)->host;
    const struct slice *argv = read_arguments(L, script_engine_of(L), count);
    if (!argv) return lua_error(L);
    enum script_may may = host->may(host->context, argv, count);
    if (may == SCRIPT_NO_COMMAND)
        return script_raise_named(L, "ERR Invalid command passed to %s.acl_check_cmd()");
    if (may == SCRIPT_WRONG_ARITY)
        return script_raise_named(L, "ERR Wrong number of args for %s.acl_check_cmd()");
    lua_pushboolean(L, may == SCRIPT_MAY);
    return 1;
}

static int return_true(lua_State *L)
{
    lua_pushboolean(L, 1);
    return 1;
}
static int return_false(lua_State *L) /* no debugger listens */
{
    lua_pushboolean(L, 0);
    return 1;
}
static int return_nothing(lua_State *L)
{
    (void)L;
    return 0;
}

static void set_integer(lua_State *L, const char *name, int value)
{
    lua_pushinteger(L, value);
    lua_setfield(L, -2, name);
}

static void set_version(lua_State *L, const char *name, const char *number_name, const char *version)
{
    int major = 0, minor = 0, patch = 0;
    sscanf(version, "%d.%d.%d", &major, &minor, &patch);
    lua_pushstring(L, version);
    lua_setfield(L, -2, name);
    set_integer(L, number_name, major << 16 | minor << 8 | patch);
}

void script_open_log_and_version(lua_State *L, const char *table)
{
    static const char *const levels[] = {"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"};
    lua_newtable(L);
    script_set_named(L, table, "log", redis_log);
    for (int level = 0; level < (int)ARRAY_LEN(levels); level++) set_integer(L, levels[level], level);
    set_version(L, "REDIS_VERSION", "REDIS_VERSION_NUM", COMMAND_REDIS_VERSION);
    set_version(L, "WEFT_VERSION", "WEFT_VERSION_NUM", WEFT_VERSION);
    lua_pushliteral(L, "weft");
    lua_setfield(L, -2, "SERVER_NAME");
}

static void open_api(lua_State *L, const char *table)
{
    static const luaL_Reg functions[] = {{"call", redis_call},
                                         {"pcall", redis_pcall},
                                         {"sha1hex", redis_sha1hex},
                                         {"error_reply", redis_error_reply},
                                         {"status_reply", redis_status_reply},
                                         {NULL, NULL}};
    static const luaL_Reg only_in_eval[] = {{"replicate_commands", return_true},
                                            {"breakpoint", return_false},
                                            {"debug", return_nothing},
                                            {NULL, NULL}};
    static const struct {
        const char *name;
        int value;
    } constants[] = {
        {"REPL_NONE", 0}, {"REPL_AOF", 1}, {"REPL_SLAVE", 2}, {"REPL_REPLICA", 2}, {"REPL_ALL", 3}};
    script_open_log_and_version(L, table);
    luaL_register(L, NULL, functions);
    script_set_named(L, table, "setresp", redis_setresp);
    script_set_named(L, table, "set_repl", redis_set_repl);
    script_set_named(L, table, "acl_check_cmd", redis_acl_check_cmd);
    if (!script_engine_of(L)->is_for_functions) luaL_register(L, NULL, only_in_eval);
    for (size_t i = 0; i < ARRAY_LEN(constants); i++) set_integer(L, constants[i].name, constants[i].value);
}

void script_open_redis(lua_State *L)
{
    open_api(L, "redis");
}

void script_open_server(lua_State *L)
{
    open_api(L, "server");
}
