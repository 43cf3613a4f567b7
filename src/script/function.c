/* Loading a library: its first line, its restricted environment, redis.register_function. See function.h. */
#include "script/function.h"

#include <ctype.h>
#include <stdlib.h>

#include "command/command.h"
#include "resp/parser.h"
#include "script/internal.h"
#include "types/limits.h"

#define TIMEOUT_INSTRUCTIONS_MIN 100000 /* a shorter load succeeds even if the machine stalls during it */

/* Fields of Lua's registry. */
#define LOAD_GLOBALS "load_globals"
#define LOAD_NAMES   "load_names" /* the set of names that the loading library has registered */

struct script_loading {
    struct slice code;
    struct script_function *first, **last;
    size_t bytes; /* of the list */
    int64_t timeout_at_us;
    uint64_t instructions;
    bool lacks_memory;
    enum script_load_result result;
    struct reply *error;
};

/* Redis words it like this for the names of functions, too. */
static const char bad_name[] = "ERR Library names can only contain letters, numbers, or underscores(_) and "
                               "must be at least one character long";

static bool is_valid_name(struct slice name)
{
    for (size_t i = 0; i < name.len; i++)
        if (!isalnum((unsigned char)name.ptr[i]) && name.ptr[i] != '_') return false;
    return name.len > 0;
}

/* ---- the first line ---- */

static int shown(struct slice word)
{
    return word.len < COMMAND_WORD_SHOWN ? (int)word.len : COMMAND_WORD_SHOWN;
}

/* False: replied what is wrong. */
static bool find_name(const struct resp_args *words, struct slice *name, struct reply *error)
{
    const struct slice engine = {words->items[0].ptr + 2, words->items[0].len - 2};
    const struct slice option = SLICE("name=");
    for (uint32_t i = 1; i < words->count; i++) {
        const struct slice word = words->items[i];
        if (word.len < option.len || strncasecmp(word.ptr, option.ptr, option.len) != 0) {
            reply_errorf(error, "ERR Invalid metadata value given: %.*s", shown(word), word.ptr);
            return false;
        }
        if (name->ptr) {
            reply_error(error, "ERR Invalid metadata value, name argument was given multiple times");
            return false;
        }
        *name = (struct slice){word.ptr + option.len, word.len - option.len};
    }
    if (!name->ptr)
        reply_error(error, "ERR Library name was not given");
    else if (!is_valid_name(*name))
        reply_error(error, bad_name);
    else if (!slice_is_word(engine, "lua"))
        reply_errorf(error, "ERR Engine '%.*s' not found", shown(engine), engine.ptr);
    else
        return true;
    return false;
}

enum script_load_result script_read_library_name(struct slice code, struct buffer *name, struct reply *error)
{
    if (code.len < 2 || memcmp(code.ptr, "#!", 2) != 0) {
        reply_error(error, "ERR Missing library metadata");
        return SCRIPT_LOAD_REFUSED;
    }
    const char *end = memchr(code.ptr, '\n', strnlen(code.ptr, code.len));
    struct resp_args words = {0};
    struct slice found = {0};
    const int status = end ? resp_split_words(code.ptr, (size_t)(end - code.ptr), &words) : RESP_ERROR;
    enum script_load_result result = SCRIPT_LOAD_REFUSED;
    if (status == RESP_NO_MEMORY) {
        result = SCRIPT_LOAD_NO_MEMORY;
    } else if (status != RESP_COMMAND) {
        reply_error(error, "ERR Invalid library metadata");
    } else if (find_name(&words, &found, error)) {
        buffer_append(name, found.ptr, found.len);
        result = name->failed ? SCRIPT_LOAD_NO_MEMORY : SCRIPT_LOAD_OK;
    }
    resp_args_free(&words);
    return result;
}

/* ---- redis.register_function ---- */

/* Where the arguments stand on Lua's stack, in both forms of the call. */
enum { AT_NAME = 1, AT_CALLBACK, AT_DESCRIPTION, AT_TABLE };

static struct slice string_at(lua_State *L, int index)
{
    struct slice text = {0};
    text.ptr = lua_tolstring(L, index, &text.len);
    return text;
}

static uint32_t read_flags(lua_State *L)
{
    uint32_t flags = 0;
    if (!lua_istable(L, -1))
        script_raise_named(L,
                           "ERR flags argument to %s.register_function must be a table representing function "
                           "flags");
    for (int i = 1; lua_rawgeti(L, -1, i), !lua_isnil(L, -1); i++) {
        const struct slice name = string_at(L, -1);
        int bit = 0;
        while (bit < SCRIPT_NAMED_FLAGS && !slice_is_word(name, script_flag_name(bit))) bit++;
        if (bit == SCRIPT_NAMED_FLAGS) script_raise(L, "ERR unknown flag given");
        flags |= 1U << bit;
        lua_pop(L, 1);
    }
    lua_pop(L, 1);
    return flags;
}

/* Takes the value on top, whose key is below it. Returns the flags, if that is what it is. */
static uint32_t read_named_argument(lua_State *L)
{
    if (!lua_isstring(L, -2))
        script_raise_named(L, "ERR named argument key given to %s.register_function is not a string");
    const struct slice key = lua_type(L, -2) == LUA_TSTRING ? string_at(L, -2) : SLICE("");
    uint32_t flags = 0;
    if (slice_is_word(key, "function_name")) {
        if (!lua_isstring(L, -1))
            script_raise_named(L,
                               "ERR function_name argument given to %s.register_function must be a string");
        lua_replace(L, AT_NAME);
    } else if (slice_is_word(key, "description")) {
        if (!lua_isstring(L, -1))
            script_raise_named(L, "ERR description argument given to %s.register_function must be a string");
        lua_replace(L, AT_DESCRIPTION);
    } else if (slice_is_word(key, "callback")) {
        if (!lua_isfunction(L, -1))
            script_raise_named(L, "ERR callback argument given to %s.register_function must be a function");
        lua_replace(L, AT_CALLBACK);
    } else if (slice_is_word(key, "flags")) {
        flags = read_flags(L);
        lua_pop(L, 1);
    } else {
        script_raise_named(L, "ERR unknown argument given to %s.register_function");
    }
    return flags;
}

static uint32_t read_named_arguments(lua_State *L)
{
    uint32_t flags = 0;
    if (!lua_istable(L, 1))
        script_raise_named(
            L, "ERR calling %s.register_function with a single argument is only applicable to Lua "
               "table (representing named arguments).");
    lua_settop(L, AT_TABLE);
    lua_pushvalue(L, 1);
    lua_replace(L, AT_TABLE);
    lua_pushnil(L);
    lua_replace(L, AT_NAME);
    for (lua_pushnil(L); lua_next(L, AT_TABLE);) flags |= read_named_argument(L);
    if (lua_isnil(L, AT_NAME))
        script_raise_named(L, "ERR %s.register_function must get a function name argument");
    if (lua_isnil(L, AT_CALLBACK))
        script_raise_named(L, "ERR %s.register_function must get a callback argument");
    return flags;
}

static void read_positional_arguments(lua_State *L)
{
    if (!lua_isstring(L, AT_NAME))
        script_raise_named(L, "ERR first argument to %s.register_function must be a string");
    if (!lua_isfunction(L, AT_CALLBACK))
        script_raise_named(L, "ERR second argument to %s.register_function must be a function");
    lua_settop(L, AT_DESCRIPTION);
}

static void claim_name(lua_State *L)
{
    if (!is_valid_name(string_at(L, AT_NAME))) script_raise(L, bad_name);
    lua_getfield(L, LUA_REGISTRYINDEX, LOAD_NAMES);
    lua_pushvalue(L, AT_NAME);
    lua_rawget(L, -2);
    if (!lua_isnil(L, -1)) script_raise(L, "ERR Function already exists in the library");
    lua_pushvalue(L, AT_NAME);
    lua_pushboolean(L, 1);
    lua_rawset(L, -4);
    lua_pop(L, 2);
}

static int add_function(lua_State *L, struct script_engine *engine, uint32_t flags)
{
    struct script_loading *loading = engine->loading;
    const struct script_function head = {.name = string_at(L, AT_NAME),
                                         .description = string_at(L, AT_DESCRIPTION),
                                         .flags = flags | SCRIPT_HAS_FLAGS,
                                         .callback = LUA_NOREF,
                                         .generation = engine->generation};
    loading->bytes += script_function_bytes(&head);
    if (loading->bytes > engine->limit_bytes) return luaL_error(L, "not enough memory");
    struct script_function *function = malloc(script_function_bytes(&head));
    loading->lacks_memory = !function;
    if (!function) return luaL_error(L, "not enough memory");
    *function = head;
    function->name.ptr = memcpy(function->text, head.name.ptr, head.name.len + 1);
    if (head.description.ptr)
        function->description.ptr =
            memcpy(function->text + head.name.len + 1, head.description.ptr, head.description.len);
    *loading->last = function; /* before anything else can raise an error */
    loading->last = &function->next;
    lua_pushvalue(L, AT_CALLBACK);
    function->callback = luaL_ref(L, LUA_REGISTRYINDEX);
    return 0;
}

static int register_function(lua_State *L)
{
    struct script_engine *engine = script_engine_of(L);
    uint32_t flags = 0;
    if (!engine->loading)
        return script_raise_named(L, "ERR %s.register_function can only be called on FUNCTION LOAD command");
    if (lua_gettop(L) == 1)
        flags = read_named_arguments(L);
    else if (lua_gettop(L) == 2)
        read_positional_arguments(L);
    else
        return script_raise_named(L, "ERR wrong number of arguments to %s.register_function");
    claim_name(L);
    return add_function(L, engine, flags);
}

/* ---- the environment ---- */

static void add_load_api(lua_State *L, const char *table)
{
    script_open_log_and_version(L, table);
    script_set_named(L, table, "register_function", register_function);
    script_refuse_unknown_fields(L);
    script_make_view(L);
    lua_setfield(L, -2, table);
}

void script_open_load_globals(lua_State *L)
{
    lua_newtable(L);
    script_refuse_unknown_fields(L);
    add_load_api(L, "redis");
    add_load_api(L, "server");
    script_equate_api_views(L);
    lua_setfield(L, LUA_REGISTRYINDEX, LOAD_GLOBALS);
}

void script_check_load_time(lua_State *L)
{
    const struct script_engine *engine = script_engine_of(L);
    struct script_loading *loading = engine->loading;
    loading->instructions += (uint64_t)LIMIT(script_look);
    if (loading->instructions < TIMEOUT_INSTRUCTIONS_MIN) return;
    if (loading->instructions > SCRIPT_LOAD_INSTRUCTIONS_MAX ||
        engine->host.clock_us(engine->host.context) > loading->timeout_at_us)
        script_raise(L, "ERR FUNCTION LOAD timeout");
}

/* ---- loading ---- */

/* The error is on top. Reaching the state's own limit is the library's fault; a failed allocation is not. */
static void fail(lua_State *L, int status, const char *prefix)
{
    const struct script_engine *engine = script_engine_of(L);
    struct script_loading *loading = engine->loading;
    if (loading->lacks_memory || (status == LUA_ERRMEM && !engine->met_limit)) return;
    const bool has_code = lua_istable(L, -1);
    if (has_code) lua_getfield(L, -1, "err");
    reply_errorf(loading->error, "%s%s%s", prefix, has_code || status == LUA_ERRSYNTAX ? "" : "ERR ",
                 lua_isstring(L, -1) ? lua_tostring(L, -1) : "unknown error");
    loading->result = SCRIPT_LOAD_REFUSED;
}

struct slice script_library_body(struct slice code)
{
    const char *end = memchr(code.ptr, '\n', code.len);
    return end ? (struct slice){end, code.len - (size_t)(end - code.ptr)} : code;
}

/* Protected: raises when memory runs out. */
static int load(lua_State *L)
{
    struct script_loading *loading = script_engine_of(L)->loading;
    const struct slice body = script_library_body(loading->code);
    lua_newtable(L);
    lua_setfield(L, LUA_REGISTRYINDEX, LOAD_NAMES);
    lua_getfield(L, LUA_REGISTRYINDEX, LOAD_GLOBALS);
    const int globals = lua_gettop(L);
    int status = script_load(L, body.ptr, body.len, "@user_function");
    if (status) {
        fail(L, status, "ERR Error compiling function: ");
        return 0;
    }
    script_swap_globals(L, globals);
    status = lua_pcall(L, 0, 0, 0);
    script_swap_globals(L, globals);
    lua_pushboolean(L, 0);
    lua_setfield(L, LUA_REGISTRYINDEX, LOAD_NAMES);
    if (status) {
        fail(L, status, "ERR Error registering functions: ");
    } else if (!loading->first) {
        reply_error(loading->error, "ERR No functions registered");
        loading->result = SCRIPT_LOAD_REFUSED;
    } else {
        loading->result = SCRIPT_LOAD_OK;
    }
    return 0;
}

enum script_load_result script_load_functions(struct script_engine *engine, struct slice code,
                                              bool has_timeout, struct script_function **functions,
                                              struct reply *error)
{
    struct script_loading loading = {
        .code = code, .timeout_at_us = INT64_MAX, .result = SCRIPT_LOAD_NO_MEMORY, .error = error};
    loading.last = &loading.first;
    if (has_timeout)
        loading.timeout_at_us =
            engine->host.clock_us(engine->host.context) + INT64_C(1000) * SCRIPT_LOAD_TIMEOUT_MS;
    engine->loading = &loading;
    script_engine_protect(engine, load);
    engine->loading = NULL;
    if (loading.result == SCRIPT_LOAD_OK)
        *functions = loading.first;
    else
        script_free_functions(engine, loading.first);
    script_engine_tidy(engine);
    return loading.result;
}

void script_free_functions(struct script_engine *engine, struct script_function *functions)
{
    while (functions) {
        struct script_function *next = functions->next;
        if (functions->generation == engine->generation)
            luaL_unref(engine->L, LUA_REGISTRYINDEX, functions->callback);
        free(functions->copy);
        free(functions);
        functions = next;
    }
}
