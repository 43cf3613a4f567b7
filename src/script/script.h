/* script: Lua scripts as Redis 8.0 runs them. An engine is one Lua state with what it has compiled; each
 * shard has one, which comes to life with its first script. One more serves all functions (function.h).
 *
 *     EVAL ──▶ cache.h: which script? ──▶ script_run ──▶ Lua ──▶ redis.call ──▶ host->call ──▶ commands
 *                                             │            └──▶ after some instructions: host->look
 *                                             └──▶ one reply
 *
 * This layer knows no sockets, threads and clocks: its host (shard/script/) runs the commands, and may let
 * the stack on which script_run() works stand still in `call` and `look`, to go on or be dropped later.
 *
 * Invariants
 *  L1 A script reaches only tables that are its own or read-only (sandbox.c): nothing that it does is seen
 *     by the next one. Only functions share something: their library's local variables, and cjson's settings.
 *  L2 Whatever a script does, the process lives: memory is bounded (limit_bytes, room_bytes), so is the stack
 *     (SCRIPT_STACK_BYTES, script_need_stack), and the functions of Lua 5.1 that extreme arguments break are
 *     replaced (library.c, bits.c).
 *  L3 The collector stands still while Lua compiles: the parser holds strings that nothing refers to.
 *
 * One thread at a time per engine. Tests: test/scripts/eval*.script,
 * test/unit/script/script_engine_test.c.
 */
#ifndef WEFT_SCRIPT_SCRIPT_H
#define WEFT_SCRIPT_SCRIPT_H

#include "resp/reply.h"
#include "script/cache.h"

struct script_engine;

enum script_may { SCRIPT_MAY, SCRIPT_MAY_NOT, SCRIPT_NO_COMMAND, SCRIPT_WRONG_ARITY };

#define SCRIPT_STACK_BYTES (8u << 20) /* that script_run() may use; only what it touches takes memory */

struct script_host {
    void *context;
    /* Runs a command, or refuses it: writes one reply in the form that `reply->resp` names. The arguments
     * stay until it returns. */
    void (*call)(void *context, const struct slice *argv, int argc, struct reply *reply);
    /* May the script's client run this command line? */
    enum script_may (*may)(void *context, const struct slice *argv, int argc);
    void (*look)(void *context);
    void (*log)(void *context, int level, const char *text); /* 0 debug … 3 warning */
    int64_t (*clock_us)(void *context);                      /* for os.clock() */
    size_t (*room_bytes)(void *context); /* by which a script that begins now may grow; may be NULL */
    uint64_t *random; /* of math.random(), 48 bits: all engines go on with the same numbers */
};

#define SCRIPT_RANDOM_FIRST 0x1234abcd330e /* as the C library's generators begin */

struct script_engine *script_engine_create(const struct script_host *host, size_t limit_bytes);
/* For function.h only. It keeps its Lua state for as long as it can. */
struct script_engine *script_engine_create_for_functions(const struct script_host *host, size_t limit_bytes);
void script_engine_set_context(struct script_engine *engine, void *context); /* replaces the host's */
uint64_t script_engine_generation(const struct script_engine *engine);   /* rises when a state is given up */
bool script_engine_has_default_json(const struct script_engine *engine); /* cjson was not configured */
void script_engine_destroy(struct script_engine *engine);
size_t script_engine_bytes(const struct script_engine *engine); /* that it takes now */

/* Compiles, which is kept for script_run. False: replied what is wrong with it. */
bool script_compile(struct script_engine *engine, const struct script *script, struct reply *reply);
/* Runs it with KEYS = argv[0 … key_count) and ARGV = what follows, and writes one reply. `argv` is not
 * looked at any more when the host is called for the first time. */
void script_run(struct script_engine *engine, const struct script *script, const struct slice *argv,
                int key_count, int argc, struct reply *reply);

/* While script_run() stands still: the error reply of a script that is ended there. */
void script_reply_killed(struct script_engine *engine, const char *name, struct reply *reply);
/* Forgets everything, also a script that stands still (whose stack must never go on). */
void script_engine_reset(struct script_engine *engine);

#endif
