/* A copy of a registered function that any engine can run: its bytecode and, recursively, its upvalues.
 *
 * A copy behaves like the original only if none of that can change. So each upvalue must be nil, a boolean, a
 * number, a string or another such function, and no function of the library may assign an upvalue of its
 * name.
 *
 * A copy is immutable, so any thread may read it. Tests: test/unit/script/script_confined_random_test.c,
 * test/blackbox/scripting/confined_scripts_test.py. */
#ifndef WEFT_SCRIPT_FUNCTION_COPY_H
#define WEFT_SCRIPT_FUNCTION_COPY_H

#include "script/bytecode.h"
#include "script/function.h"

#define FUNCTION_COPY_VALUES_MAX 128

struct copied_value {
    enum { COPIED_NIL, COPIED_BOOLEAN, COPIED_NUMBER, COPIED_STRING, COPIED_CLOSURE } type;
    double number;
    size_t at, len; /* of the string or the dump, in the bytes after the values */
    uint8_t upvalue_count;
    uint8_t upvalues[BYTECODE_UPVALUES_MAX]; /* indexes of earlier values */
};

struct function_copy {
    uint64_t id;
    size_t bytes; /* of the whole allocation */
    unsigned count;
    struct copied_value values[]; /* the last is the function */
};

static inline struct slice function_copy_bytes_of(const struct function_copy *copy,
                                                  const struct copied_value *value)
{
    return (struct slice){(const char *)&copy->values[copy->count] + value->at, value->len};
}

/* `library` is the code that registered it. `id` is not 0, and no other copy has ever had it. Needs a stack
 * for Lua. The result is for free(). NULL: the function has state, is too large, or there is no memory. */
struct function_copy *function_copy_create(struct script_engine *engine,
                                           const struct script_function *function, struct slice library,
                                           uint64_t id);

#endif
