/* The instructions and string constants of a script's main function, as Lua 5.1 compiles it. Lua does not
 * publish its structures, so they are read from what lua_dump() writes. Tests:
 * test/unit/script_confined_test.c. */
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

struct bytecode {
    struct buffer dump;
    const char *code;
    struct slice *constants; /* ptr NULL: it is no string */
    unsigned count, constant_count, register_count;
};

/* Needs a stack that is large enough for Lua. False: a syntax error, or no memory. It has to be freed either
 * way. */
bool bytecode_compile(struct bytecode *bytecode, struct slice text);
struct instruction bytecode_at(const struct bytecode *bytecode, unsigned index);
void bytecode_free(struct bytecode *bytecode);

#endif
