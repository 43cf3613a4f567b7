/* Redis Functions in Lua: a library's code runs once and registers functions, which FCALL then calls.
 *
 *     #!lua name=lib        ──▶ script_read_library_name
 *     redis.register_...    ──▶ script_load_functions ──▶ a list of struct script_function
 *                                                          └──▶ script_call_function
 *
 * The closures live in an engine from script_engine_create_for_functions(), and keep their upvalues between
 * calls. They are lost when that engine's generation changes; the libraries must then be loaded again.
 *
 * While a library loads, its only globals are `redis` and `server`, with register_function, log and
 * constants. So it cannot read data, clocks or random numbers, and registers the same functions everywhere.
 *
 * Loading and calling need a stack of SCRIPT_STACK_BYTES. Tests: test/scripts/function*.script. */
#ifndef WEFT_SCRIPT_FUNCTION_H
#define WEFT_SCRIPT_FUNCTION_H

#include "base/buffer.h"
#include "base/chain.h"
#include "script/script.h"

#define SCRIPT_LOAD_TIMEOUT_MS       500       /* as in Redis */
#define SCRIPT_LOAD_INSTRUCTIONS_MAX 500000000 /* several times what fits into the timeout */

struct script_function {
    struct chain_node link;         /* registry.h */
    struct script_library *library; /* the same */
    struct script_function *next;   /* of the same library, in the order of registration */
    struct slice name, description; /* in `text`; description.ptr is NULL if there is none */
    uint32_t flags;                 /* enum script_flag, always with SCRIPT_HAS_FLAGS */
    int callback;                   /* a reference in Lua's registry */
    uint64_t generation;            /* of the engine when it was registered */
    struct function_copy *copy;     /* owned; NULL unless it is confined */
    enum script_reach reach;
    char text[]; /* begins with the name and a NUL */
};

static inline size_t script_function_bytes(const struct script_function *function)
{
    return sizeof *function + function->name.len + 1 + function->description.len;
}

enum script_load_result {
    SCRIPT_LOAD_OK,
    SCRIPT_LOAD_REFUSED,   /* the library is at fault, and an error reply says why */
    SCRIPT_LOAD_NO_MEMORY, /* nothing was replied; another try may succeed */
};

/* Appends the name from the first line, "#!lua name=NAME", to `name`. */
enum script_load_result script_read_library_name(struct slice code, struct buffer *name, struct reply *error);

/* Runs a library whose first line has been checked. On success *functions is a list of at least one, which
 * the caller owns. `has_timeout` is for new code from clients. Without it only the number of instructions is
 * bounded, so that the result does not depend on the machine's load. */
enum script_load_result script_load_functions(struct script_engine *engine, struct slice code,
                                              bool has_timeout, struct script_function **functions,
                                              struct reply *error);
void script_free_functions(struct script_engine *engine, struct script_function *functions);

/* Like script_run(). The function must be of the engine's current generation. An engine for scripts runs its
 * copy. */
void script_call_function(struct script_engine *engine, const struct script_function *function,
                          const struct slice *argv, int key_count, int argc, struct reply *reply);

#endif
