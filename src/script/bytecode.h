/* Functions as Lua 5.1 compiles them. Lua does not publish its structures, so they are read from what
 * lua_dump() writes. Tests: test/unit/script/script_confined_test.c. */
#ifndef WEFT_SCRIPT_BYTECODE_H
#define WEFT_SCRIPT_BYTECODE_H

#include "base/buffer.h"
#include "base/slice.h"

/* In Lua's order. */
/* clang-format off */
enum opcode {
    OP_MOVE, OP_LOADK, OP_LOADBOOL, OP_LOADNIL, OP_GETUPVAL, OP_GETGLOBAL, OP_GETTABLE, OP_SETGLOBAL,
    OP_SETUPVAL, OP_SETTABLE, OP_NEWTABLE, OP_SELF, OP_ADD, OP_SUB, OP_MUL, OP_DIV, OP_MOD, OP_POW, OP_UNM,
    OP_NOT, OP_LEN, OP_CONCAT, OP_JMP, OP_EQ, OP_LT, OP_LE, OP_TEST, OP_TESTSET, OP_CALL, OP_TAILCALL,
    OP_RETURN, OP_FORLOOP, OP_FORPREP, OP_TFORLOOP, OP_SETLIST, OP_CLOSE, OP_CLOSURE, OP_VARARG,
};
/* clang-format on */

#define BYTECODE_CONSTANT 256U /* added to the index of a constant, where `b` or `c` may also be a register */

struct instruction {
    enum opcode op;
    unsigned a, b, c;
    unsigned wide; /* `b` and `c` as one number */
    int jump;      /* the same with a sign */
};

#define BYTECODE_UPVALUES_MAX 60

struct prototype {
    const char *code;
    struct slice *constants; /* empty if it is no string */
    struct slice *upvalue_names;
    struct prototype *children;
    unsigned count, child_count, upvalue_count, parameter_count, register_count;
    bool is_variadic;
    bool has_arg_table; /* the register after the parameters is Lua 5.0's `arg` */
};

struct lua_State;

/* These append to `dump`: the Lua function on top, or a text, which needs a stack that is large enough for
 * Lua. False: a syntax error, or no memory. */
bool bytecode_dump(struct lua_State *L, struct buffer *dump);
bool bytecode_compile(struct slice text, struct buffer *dump);

/* The prototype points into `dump`. False: no memory, or the header names another format, and then the
 * caller assumes nothing about the function. It has to be freed either way. */
bool bytecode_parse(struct slice dump, struct prototype *prototype);
void bytecode_free(struct prototype *prototype);
struct instruction bytecode_at(const struct prototype *prototype, unsigned index);

#endif
