/* Engines: a Lua state's life and memory, compiled scripts, one run. See script.h. */
#include "script/internal.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/mutant.h"
#include "resp/reply_move.h"
#include "script/function.h"
#include "types/limits.h"

#define KEPT_BYTES         65536      /* of buffers, from one script to the next */
#define COLLECT_BYTES      (4u << 20) /* of garbage, at least */
#define GC_PAUSE           400        /* percent of what lives: there is little of it, and much garbage */
#define GC_PAUSE_HURRIED   110 /* near the limit, since Lua 5.1 does not collect when an allocation fails */
#define GC_PAUSE_FUNCTIONS 150 /* libraries may be much */

struct script_engine *script_engine_of(lua_State *L)
{
    void *engine;
    lua_getallocf(L, &engine);
    return engine;
}

/* ---- memory ---- */

static bool is_small(size_t bytes)
{
    return bytes <= POOL_BLOCK_MAX;
}

static void release(struct script_engine *engine, void *old, size_t bytes)
{
    if (!old) return;
    if (LIKELY(is_small(bytes))) {
        pool_give(&engine->pool, old, bytes);
    } else {
        free(old);
        engine->bytes -= bytes;
    }
}

static bool may_grow(struct script_engine *engine, size_t bytes)
{
    bytes += engine->bytes;
    if (engine->hurry_at != SIZE_MAX) bytes += (size_t)(engine->text.end - engine->text.begin);
    if (UNLIKELY(bytes > engine->hurry_at)) lua_gc(engine->L, LUA_GCSETPAUSE, GC_PAUSE_HURRIED);
    if (LIKELY(bytes <= engine->limit_bytes)) return true;
    engine->met_limit = true;
    return false;
}

/* NULL: no memory, or too much. */
static void *take(struct script_engine *engine, size_t bytes)
{
    size_t more = bytes;
    if (LIKELY(is_small(bytes))) {
        if (LIKELY(!pool_is_dry(&engine->pool, bytes))) return pool_take(&engine->pool, bytes);
        more = POOL_CHUNK;
    }
    if (!may_grow(engine, more)) return NULL;
    void *block = is_small(bytes) ? pool_take(&engine->pool, bytes) : malloc(bytes);
    if (block) engine->bytes += more;
    return block;
}

static void *resize(struct script_engine *engine, void *old, size_t old_bytes, size_t bytes)
{
    if (bytes > old_bytes && !may_grow(engine, bytes - old_bytes)) return NULL;
    void *block = realloc(old, bytes);
    if (!block) return bytes <= old_bytes ? old : NULL;
    engine->bytes += bytes - old_bytes;
    return block;
}

/* Lua takes for granted that a block can shrink. One that cannot stays as large as it was, for good. */
static __attribute__((noinline)) void *change_size(struct script_engine *engine, void *old, size_t old_bytes,
                                                   size_t bytes)
{
    if (!is_small(old_bytes) && !is_small(bytes)) return resize(engine, old, old_bytes, bytes);
    if (is_small(old_bytes) && is_small(bytes) && pool_grains(old_bytes) == pool_grains(bytes)) return old;
    void *block = take(engine, bytes);
    if (!block) return bytes <= old_bytes ? old : NULL;
    memcpy(block, old, old_bytes < bytes ? old_bytes : bytes);
    release(engine, old, old_bytes);
    return block;
}

static void *allocate(void *context, void *old, size_t old_bytes, size_t bytes)
{
    if (bytes == 0) {
        release(context, old, old_bytes);
        return NULL;
    }
    return old ? change_size(context, old, old_bytes, bytes) : take(context, bytes);
}

int script_raise_no_memory(lua_State *L)
{
    script_engine_of(L)->met_limit = true;
    return luaL_error(L, "not enough memory");
}

/* Counts from now on, so the code and the arguments are free. */
static void limit_to_room(struct script_engine *engine)
{
    const size_t room = engine->host.room_bytes ? engine->host.room_bytes(engine->host.context) : SIZE_MAX;
    if (room >= engine->most_bytes || engine->bytes + room >= engine->most_bytes) return;
    engine->limit_bytes = engine->bytes + room;
    engine->hurry_at = engine->bytes + room / 8;
}

static void lift_limit(struct script_engine *engine)
{
    engine->limit_bytes = engine->most_bytes;
    engine->hurry_at = SIZE_MAX;
    const int pause = engine->is_for_functions ? GC_PAUSE_FUNCTIONS : GC_PAUSE;
    if (engine->L) lua_gc(engine->L, LUA_GCSETPAUSE, pause);
}

struct buffer *script_text(lua_State *L)
{
    struct script_engine *engine = script_engine_of(L);
    engine->text.limit = engine->limit_bytes;
    buffer_clear(&engine->text);
    return &engine->text;
}

void script_push_text(lua_State *L, struct buffer *text)
{
    if (text->failed) script_raise_no_memory(L);
    lua_pushlstring(L, text->begin ? text->begin : "", buffer_len(text));
}

/* A rare large one is not kept. */
static void trim(struct script_engine *engine)
{
    if ((size_t)(engine->reply.end - engine->reply.begin) > KEPT_BYTES) reply_free(&engine->reply);
    if ((size_t)(engine->text.end - engine->text.begin) > KEPT_BYTES) buffer_free(&engine->text);
}

/* ---- life ---- */

void script_look(lua_State *L)
{
    struct script_engine *engine = script_engine_of(L);
    engine->running = L;
    if (UNLIKELY(engine->loading != NULL))
        script_check_load_time(L);
    else
        engine->host.look(engine->host.context);
}

static void hook(lua_State *L, lua_Debug *ar)
{
    (void)ar;
    script_look(L);
}

static int run(lua_State *L);
static int reply_failure(lua_State *L);

/* What lies at the bottom of the state's stack, for all its life. */
enum { STACK_ON_ERROR = 1, STACK_RUN, STACK_FAILURE, STACK_COUNT = STACK_FAILURE };

static void push_runner(lua_State *L)
{
    static const char *const names[] = {[UPVALUE_ERR] = "err",
                                        [UPVALUE_OK] = "ok",
                                        [UPVALUE_DOUBLE] = "double",
                                        [UPVALUE_BIG_NUMBER] = "big_number",
                                        [UPVALUE_VERBATIM_STRING] = "verbatim_string",
                                        [UPVALUE_MAP] = "map",
                                        [UPVALUE_SET] = "set"};
    lua_pushvalue(L, LUA_GLOBALSINDEX);
    lua_pushnil(L); /* no KEYS yet */
    lua_pushnil(L);
    for (int i = UPVALUE_ERR; i <= UPVALUE_COUNT; i++) lua_pushstring(L, names[i]);
    lua_pushcclosure(L, run, UPVALUE_COUNT);
}

/* Protected: raises when memory runs out. Leaves what the stack begins with in the registry. */
static int open_state(lua_State *L)
{
    script_open_library(L);
    static const struct {
        const char *name;
        void (*open)(lua_State *L);
    } libraries[] = {{"redis", script_open_redis},   {"server", script_open_server},
                     {"cjson", script_open_json},    {"cmsgpack", script_open_msgpack},
                     {"struct", script_open_struct}, {"bit", script_open_bits}};
    for (size_t i = 0; i < sizeof libraries / sizeof libraries[0]; i++) {
        libraries[i].open(L);
        lua_setglobal(L, libraries[i].name);
    }
    if (script_engine_of(L)->is_for_functions) {
        script_open_load_globals(L);
        /* The head of luaL_ref's free list. Once it exists, luaL_unref allocates nothing. */
        lua_pushinteger(L, 0);
        lua_rawseti(L, LUA_REGISTRYINDEX, 0);
    } else {
        lua_pushcfunction(L, script_on_error);
        lua_setglobal(L, "__redis__err__handler");
    }
    lua_pushcfunction(L, script_on_error);
    lua_rawseti(L, LUA_REGISTRYINDEX, STACK_ON_ERROR);
    push_runner(L);
    lua_rawseti(L, LUA_REGISTRYINDEX, STACK_RUN);
    lua_pushcfunction(L, reply_failure);
    lua_rawseti(L, LUA_REGISTRYINDEX, STACK_FAILURE);
    lua_pushvalue(L, LUA_GLOBALSINDEX);
    script_close_sandbox(L);
    lift_limit(script_engine_of(L));
    return 0;
}

static void close_state(struct script_engine *engine)
{
    lift_limit(engine);
    if (engine->L) lua_close(engine->L);
    engine->generation++;
    engine->L = engine->running = NULL;
    engine->collect_at = COLLECT_BYTES;
    pool_free(&engine->pool);
    engine->bytes = engine->live_bytes = 0;
    free(engine->compiled);
    engine->compiled = NULL;
    engine->compiled_count = 0;
    memset(engine->copies, 0, sizeof engine->copies);
    engine->json_changed = false;
}

static bool come_to_life(struct script_engine *engine)
{
    if (engine->L) return true;
    engine->L = lua_newstate(allocate, engine);
    if (!engine->L) return false;
    if (lua_cpcall(engine->L, open_state, NULL)) {
        close_state(engine);
        return false;
    }
    for (int i = 1; i <= STACK_COUNT; i++) lua_rawgeti(engine->L, LUA_REGISTRYINDEX, i);
    lua_sethook(engine->L, hook, LUA_MASKCOUNT, (int)LIMIT(script_look));
    return true;
}

struct script_engine *script_engine_create(const struct script_host *host, size_t limit_bytes)
{
    struct script_engine *engine = calloc(1, sizeof *engine);
    if (!engine) return NULL;
    engine->host = *host;
    engine->most_bytes = limit_bytes;
    lift_limit(engine);
    engine->collect_at = COLLECT_BYTES;
    reply_init(&engine->reply, 2);
    buffer_init(&engine->text);
    return engine;
}

struct script_engine *script_engine_create_for_functions(const struct script_host *host, size_t limit_bytes)
{
    struct script_engine *engine = script_engine_create(host, limit_bytes);
    if (engine) engine->is_for_functions = true;
    return engine;
}

void script_engine_set_context(struct script_engine *engine, void *context)
{
    engine->host.context = context;
}

uint64_t script_engine_generation(const struct script_engine *engine)
{
    return engine->generation;
}

bool script_engine_has_default_json(const struct script_engine *engine)
{
    return !engine->json_changed;
}

void script_engine_reset(struct script_engine *engine)
{
    if (!engine) return;
    close_state(engine);
}

void script_engine_destroy(struct script_engine *engine)
{
    if (!engine) return;
    close_state(engine);
    reply_free(&engine->reply);
    buffer_free(&engine->text);
    free(engine->argv);
    free(engine->numbers);
    free(engine);
}

size_t script_engine_bytes(const struct script_engine *engine)
{
    if (!engine) return 0;
    size_t buffers =
        (size_t)(engine->reply.end - engine->reply.begin) + (size_t)(engine->text.end - engine->text.begin);
    size_t arguments = (size_t)engine->argv_capacity * (sizeof *engine->argv + sizeof *engine->numbers);
    return sizeof *engine + engine->bytes + engine->compiled_count * sizeof *engine->compiled + buffers +
           arguments;
}

static int collect_garbage(lua_State *L)
{
    lua_gc(L, LUA_GCCOLLECT, 0);
    return 0;
}

/* It takes memory: a smaller table of strings. So it is protected, and may take more than a script. */
static void collect_all(struct script_engine *engine)
{
    engine->limit_bytes = SIZE_MAX;
    if (lua_cpcall(engine->L, collect_garbage, NULL)) {
        lua_settop(engine->L, STACK_COUNT);
        if (!engine->is_for_functions) close_state(engine);
    }
    lift_limit(engine);
}

static size_t used_bytes(const struct script_engine *engine)
{
    return (size_t)lua_gc(engine->L, LUA_GCCOUNT, 0) * 1024;
}

/* What a script leaves behind is collected bit by bit while others run; much of it at once. If that leaves
 * little but free blocks, the state begins anew: nothing in it outlives a script (L1). */
static void collect(struct script_engine *engine)
{
    if (LIKELY(engine->bytes < engine->collect_at)) return;
    collect_all(engine);
    if (!engine->L) return;
    size_t used = used_bytes(engine);
    engine->collect_at = 2 * engine->bytes + COLLECT_BYTES;
    if (engine->bytes > 2 * used + COLLECT_BYTES) close_state(engine);
}

/* Functions keep their state, so the pool has to return its free blocks: after growth, and after libraries
 * have dropped most of what they kept. */
static void collect_for_functions(struct script_engine *engine)
{
    const bool has_shrunk = engine->live_bytes > COLLECT_BYTES && used_bytes(engine) < engine->live_bytes / 2;
    if (LIKELY(engine->bytes < engine->collect_at && !engine->met_limit && !has_shrunk)) return;
    collect_all(engine);
    engine->bytes -= pool_trim(&engine->pool);
    engine->live_bytes = used_bytes(engine);
    engine->collect_at = 2 * engine->bytes + COLLECT_BYTES;
}

void script_engine_tidy(struct script_engine *engine)
{
    if (engine->limit_bytes != engine->most_bytes) lift_limit(engine);
    if (engine->L && engine->is_for_functions)
        collect_for_functions(engine);
    else if (engine->L)
        collect(engine);
    engine->met_limit = false;
    trim(engine);
}

static void mark_stack_end(struct script_engine *engine)
{
    engine->stack_end = (const char *)__builtin_frame_address(0) - SCRIPT_STACK_BYTES + 65536;
}

void script_engine_protect(struct script_engine *engine, lua_CFunction function)
{
    mark_stack_end(engine);
    if (!come_to_life(engine)) return;
    lua_sethook(engine->L, hook, LUA_MASKCOUNT, (int)LIMIT(script_look));
    lua_cpcall(engine->L, function, NULL);
    lua_settop(engine->L, STACK_COUNT);
}

/* ---- compiled scripts ---- */

static bool reserve_slot(struct script_engine *engine, uint32_t slot)
{
    if (slot < engine->compiled_count) return true;
    uint32_t count = engine->compiled_count ? engine->compiled_count * 2 : 16;
    if (count <= slot) count = slot + 1;
    struct script_compiled *compiled = realloc(engine->compiled, count * sizeof *compiled);
    if (!compiled) return false;
    memset(compiled + engine->compiled_count, 0, (count - engine->compiled_count) * sizeof *compiled);
    engine->compiled = compiled;
    engine->compiled_count = count;
    return true;
}

/* Pushes the script's function; false: an error message. Raises when memory runs out. */
static bool push_compiled(lua_State *L, struct script_engine *engine, const struct script *script)
{
    if (!reserve_slot(engine, script->slot)) luaL_error(L, "not enough memory");
    struct script_compiled *compiled = &engine->compiled[script->slot];
    if (LIKELY(compiled->id == script->id) || (compiled->id && MUTANT(runs_forgotten_script))) {
        lua_rawgeti(L, LUA_REGISTRYINDEX, compiled->function);
        return true;
    }
    if (compiled->id) luaL_unref(L, LUA_REGISTRYINDEX, compiled->function); /* of one that is forgotten */
    compiled->id = 0;
    if (script_load(L, script->text + script->code_at, script->len - script->code_at, "@user_script"))
        return false;
    lua_pushvalue(L, -1);
    compiled->function = luaL_ref(L, LUA_REGISTRYINDEX);
    compiled->id = script->id;
    return true;
}

static void reply_no_memory(struct script_engine *engine, const char *name, struct reply *reply)
{
    const char *code = engine->limit_bytes < engine->most_bytes ? "OOM" : "ERR";
    reply_errorf(reply, "%s Error running script %s, not enough memory", code, name);
    if (engine->L) collect_all(engine);
}

/* ---- a run ---- */

struct run {
    const struct script *script; /* NULL: a function runs */
    const struct script_function *function;
    const char *name;
    const struct slice *argv;
    int key_count, argc;
    enum { PREPARES, RUNS, REPLIES } phase;
    struct reply *reply;
    size_t reply_start; /* what was there before may have been sent while the script stood still */
    uint32_t errors;
    bool compiles_only, is_refused;
};

static void note_reply(struct run *r)
{
    r->reply_start = reply_len(r->reply);
    r->errors = r->reply->errors;
}

/* Is the table on top still an array of so many? */
static bool is_array(lua_State *L, int count)
{
    int seen = 0;
    if (!lua_istable(L, -1)) return false;
    if (UNLIKELY(lua_getmetatable(L, -1))) {
        lua_pop(L, 1);
        return false;
    }
    for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1))
        if (++seen > count || lua_type(L, -2) != LUA_TNUMBER || lua_tonumber(L, -2) != seen) {
            lua_pop(L, 2);
            return false;
        }
    return seen == count;
}

static void fill_array(lua_State *L, const struct slice *items, int count)
{
    for (int i = 0; i < count; i++) {
        lua_pushlstring(L, items[i].ptr, items[i].len);
        lua_rawseti(L, -2, i + 1);
    }
}

/* A function may keep its arguments, so each call gets new tables. */
static void push_array(lua_State *L, const struct slice *items, int count)
{
    lua_createtable(L, count, 0);
    fill_array(L, items, count);
}

/* Sets the global whose table `at` keeps. A script seldom changes it: then it serves the next one, too. */
static void set_array(lua_State *L, enum script_upvalue at, const struct slice *items, int count)
{
    int index = lua_upvalueindex((int)at);
    lua_pushvalue(L, index);
    if (!is_array(L, count)) {
        lua_pop(L, 1);
        lua_pushstring(L, at == UPVALUE_KEYS ? "KEYS" : "ARGV");
        lua_createtable(L, count, 0);
        lua_pushvalue(L, -1);
        lua_replace(L, index);
        lua_rawset(L, lua_upvalueindex(UPVALUE_GLOBALS));
        lua_pushvalue(L, index);
    }
    fill_array(L, items, count);
    lua_pop(L, 1);
}

/* Protected: raises when memory runs out. Everything that a reply needs of Lua happens here. */
static int run(lua_State *L)
{
    struct run *r = lua_touserdata(L, 1);
    struct script_engine *engine = script_engine_of(L);
    if (engine->is_for_functions) {
        lua_rawgeti(L, LUA_REGISTRYINDEX, r->function->callback);
    } else if (r->function) {
        script_push_copy(L, r->function->copy);
    } else if (!push_compiled(L, engine, r->script)) {
        reply_errorf(r->reply, "ERR Error compiling script (new function): %s", lua_tostring(L, -1));
        r->is_refused = true;
        return 0;
    }
    if (r->compiles_only) return 0;
    if (UNLIKELY(engine->json_changed) && !engine->is_for_functions) script_reset_json(engine);
    if (r->function) {
        push_array(L, r->argv, r->key_count);
        push_array(L, r->argv + r->key_count, r->argc - r->key_count);
    } else {
        set_array(L, UPVALUE_KEYS, r->argv, r->key_count);
        set_array(L, UPVALUE_ARGV, r->argv + r->key_count, r->argc - r->key_count);
    }
    r->phase = RUNS;
    limit_to_room(engine);
    lua_call(L, r->function ? 2 : 0, 1);
    r->phase = REPLIES;
    note_reply(r);
    engine->reply_start = r->reply_start;
    script_reply_value(L, r->reply);
    return 0;
}

/* The script has raised an error. Protected, too. */
static int reply_failure(lua_State *L)
{
    struct run *r = lua_touserdata(L, 2);
    lua_settop(L, 1);
    script_reply_error(L, r->name, r->reply);
    return 0;
}

static bool run_protected(lua_State *L, struct run *r)
{
    lua_pushvalue(L, STACK_RUN);
    lua_pushlightuserdata(L, r);
    int status = lua_pcall(L, 1, 0, STACK_ON_ERROR);
    const struct script_engine *engine = script_engine_of(L);
    const bool lacks_room = engine->met_limit && engine->limit_bytes < engine->most_bytes;
    if (UNLIKELY(status && r->phase == RUNS)) note_reply(r);
    if (UNLIKELY(status && r->phase == RUNS && !lacks_room)) {
        lua_pushvalue(L, STACK_FAILURE);
        lua_insert(L, -2);
        lua_pushlightuserdata(L, r);
        status = lua_pcall(L, 2, 0, 0);
    }
    lua_settop(L, STACK_COUNT);
    return status == 0;
}

/* False: memory ran out, which is replied. */
static bool protect(struct script_engine *engine, struct run *r)
{
    bool had_failed = r->reply->failed;
    note_reply(r);
    mark_stack_end(engine);
    engine->resp = 2;
    if (LIKELY(come_to_life(engine) && run_protected(engine->L, r))) return true;
    reply_take_back(r->reply, r->reply_start);
    r->reply->errors = r->errors;
    r->reply->failed = had_failed;
    reply_no_memory(engine, r->name, r->reply);
    return false;
}

bool script_compile(struct script_engine *engine, const struct script *script, struct reply *reply)
{
    struct run r = {.script = script, .name = script->name, .reply = reply, .compiles_only = true};
    return protect(engine, &r) && !r.is_refused;
}

void script_run(struct script_engine *engine, const struct script *script, const struct slice *argv,
                int key_count, int argc, struct reply *reply)
{
    struct run r = {.script = script,
                    .name = script->name,
                    .argv = argv,
                    .key_count = key_count,
                    .argc = argc,
                    .reply = reply};
    protect(engine, &r);
    script_engine_tidy(engine);
}

void script_call_function(struct script_engine *engine, const struct script_function *function,
                          const struct slice *argv, int key_count, int argc, struct reply *reply)
{
    struct run r = {.function = function,
                    .name = function->text,
                    .argv = argv,
                    .key_count = key_count,
                    .argc = argc,
                    .reply = reply};
    DCHECK(engine->is_for_functions ? function->generation == engine->generation : function->copy != NULL);
    protect(engine, &r);
    script_engine_tidy(engine);
}
