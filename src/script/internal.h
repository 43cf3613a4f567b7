/* What the files of script/ share. Nobody else includes it. */
#ifndef WEFT_SCRIPT_INTERNAL_H
#define WEFT_SCRIPT_INTERNAL_H

#include <lauxlib.h>
#include <lua.h>
#include <lualib.h>

#include "base/buffer.h"
#include "script/pool.h"
#include "script/script.h"

/* Functions of Lua that are called by ours, after a look at their arguments or the stack (library.c). */
enum script_stock {
    STOCK_FIND,
    STOCK_MATCH,
    STOCK_GMATCH,
    STOCK_GSUB,
    STOCK_INSERT,
    STOCK_SETMETATABLE,
    STOCK_RAWSET,
    STOCK_RESUME,
    STOCK_WRAP,
    STOCK_WRAPPED, /* what a function made by coroutine.wrap does */
    STOCK_COUNT
};

#define SCRIPT_CACHED_COPIES 128

struct script_compiled {
    uint64_t id;  /* 0: none */
    int function; /* in the registry */
};

/* What a run needs of Lua at once: upvalues of the function that runs scripts. KEYS and ARGV are the last
 * one's tables; strings that name fields of replies follow. */
enum script_upvalue {
    UPVALUE_GLOBALS = 1,
    UPVALUE_KEYS,
    UPVALUE_ARGV,
    UPVALUE_ERR,
    UPVALUE_OK,
    UPVALUE_DOUBLE,
    UPVALUE_BIG_NUMBER,
    UPVALUE_VERBATIM_STRING,
    UPVALUE_MAP,
    UPVALUE_SET,
    UPVALUE_COUNT = UPVALUE_SET
};

struct script_engine {
    lua_State *L; /* NULL: no script has run yet */
    struct script_host host;
    struct pool pool;
    size_t bytes, limit_bytes, collect_at; /* taken from the system */
    size_t most_bytes;                     /* limit_bytes, unless the host's room lowers that during a run */
    size_t hurry_at;                       /* beyond so many bytes the collector hardly pauses */
    size_t reply_start;                    /* of the value that is being replied */
    struct script_compiled *compiled;      /* by the script's slot */
    uint32_t compiled_count;
    lua_CFunction stock[STOCK_COUNT];
    struct script_json *json; /* cjson's settings; Lua has them */
    bool json_changed;        /* … by the last script */
    bool is_for_functions;
    size_t live_bytes; /* of functions: what Lua used after the last full collection */
    bool met_limit;    /* limit_bytes has refused an allocation since the last script_engine_tidy() */
    uint64_t generation;
    struct script_loading *loading; /* NULL: no library is being loaded (function.c) */
    /* of the script that runs */
    const char *stack_end; /* the lowest address that it may use */
    lua_State *running;    /* the coroutine that was interrupted, or calls a command */
    uint8_t resp;          /* redis.setresp */
    struct reply reply;    /* of its commands */
    struct buffer text;    /* what libraries write, one at a time */
    struct slice *argv;    /* of the command that it calls */
    char (*numbers)[32];   /* … those that are numbers */
    int argv_capacity;
    uint32_t resumes; /* of coroutines */

    struct script_compiled copies[SCRIPT_CACHED_COPIES]; /* of functions, by their id */
};

struct script_engine *script_engine_of(lua_State *L);
/* Lets the host look, perhaps for long: what the hook does after some instructions (LIMIT(script_look)). */
void script_look(lua_State *L);
/* Calls `function` in protected mode, with a fresh count of instructions. If memory runs out, it is cut short
 * or not called. */
void script_engine_protect(struct script_engine *engine, lua_CFunction function);
int script_raise_no_memory(lua_State *L);              /* for limit_bytes; never returns */
void script_engine_tidy(struct script_engine *engine); /* after any Lua has run: frees what it has left */

/* ---- function.c ---- */
void script_open_load_globals(lua_State *L); /* keeps them in the registry */
void script_check_load_time(lua_State *L);   /* instead of the host's look(); may raise an error */
/* Its Lua code: all but the text of the first line, so that lines keep their numbers. */
struct slice script_library_body(struct slice code);

/* ---- function_copy.c ---- */
struct function_copy;
void script_push_copy(lua_State *L, const struct function_copy *copy); /* raises when memory runs out */

/* ---- library.c ---- */
/* Raises "stack overflow" when less than `bytes` is left of the C stack. */
void script_need_stack(lua_State *L, size_t bytes);
#define SCRIPT_DEEP_STACK (3u << 20)  /* enough for whatever Lua does in one coroutine */
#define SCRIPT_NEAR_STACK (64u << 10) /* ... for a function without callbacks */
/* Compiles with the collector at rest. 0, or Lua's error with a message on its stack. */
int script_load(lua_State *L, const char *text, size_t len, const char *name);
void script_open_library(lua_State *L); /* the functions of Lua itself, as globals */

/* ---- sandbox.c ---- */
/* The globals table is on top: replaces each table in it, and itself, by a read-only view, and pops it. */
void script_close_sandbox(lua_State *L);
/* If there is a read-only view at `index`, puts the table behind it there. */
bool script_look_behind(lua_State *L, int index);
int script_refuse_change(lua_State *L);          /* raises the error */
void script_make_view(lua_State *L);             /* replaces the table on top by a read-only view */
void script_refuse_unknown_fields(lua_State *L); /* the table on top then raises an error for them */
/* Exchanges the table behind the view of the globals with the one at `index`. Allocates nothing. */
void script_swap_globals(lua_State *L, int index);
/* Makes the views `redis` and `server` of the table on top compare equal. */
void script_equate_api_views(lua_State *L);

/* ---- redis.c, convert.c, error.c ---- */
void script_open_redis(lua_State *L);  /* pushes the table `redis` */
void script_open_server(lua_State *L); /* ... or the same under Valkey's name, `server` */
/* ... or the part of either that a loading library sees. */
void script_open_log_and_version(lua_State *L, const char *table);
/* Adds a function that may call script_raise_named() to the table on top, whose name is `table`. */
void script_set_named(lua_State *L, const char *table, const char *name, lua_CFunction function);
/* Pushes what a command has replied. */
void script_push_reply(lua_State *L, const struct reply *reply);
/* Replies the value on top, and pops it. For the function that runs scripts. */
void script_reply_value(lua_State *L, struct reply *reply);
/* Pushes {err = text}; a text without a code gets "ERR". */
void script_push_error(lua_State *L, const char *text, size_t len);
int script_raise(lua_State *L, const char *text); /* raises that; never returns */
/* The same, with the name of the running function's table in place of the format's one %s. */
int script_raise_named(lua_State *L, const char *format);
int script_on_error(lua_State *L);
/* Replies the error, which is alone on the stack, as the end of a script. */
void script_reply_error(lua_State *L, const char *name, struct reply *reply);

/* ---- libraries: each pushes its table ---- */
void script_open_json(lua_State *L);
void script_reset_json(struct script_engine *engine);
void script_open_msgpack(lua_State *L);
void script_open_struct(lua_State *L);
void script_open_bits(lua_State *L);

/* An empty buffer that outlives errors. Until somebody asks for it again. */
struct buffer *script_text(lua_State *L);
/* Pushes what was written to it, or raises that memory ran out. */
void script_push_text(lua_State *L, struct buffer *text);

#endif
