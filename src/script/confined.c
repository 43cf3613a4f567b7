/* See confined.h. All jumps go forward, so one pass sees each instruction after all that can precede it. */
#include "script/confined.h"

#include <stdlib.h>

#include "base/check.h"
#include "command/table.h"
#include "script/bytecode.h"

#define TEXT_MAX         16384
#define INSTRUCTIONS_MAX 1024
#define REGISTERS_MAX    256

/* What a register may hold. */
enum {
    HOLDS_OTHER,
    HOLDS_KEY, /* an element of KEYS, or nil */
    /* From here to HOLDS_UNSURE, values must not get out of sight. */
    HOLDS_KEYS,
    HOLDS_REDIS,
    HOLDS_CALL,
    HOLDS_MATH,
    HOLDS_UNSURE, /* one of those four, or something else */
    HOLDS_STRING, /* plus the index of the constant */
};
typedef uint16_t holding;

struct proof {
    struct bytecode bytecode;
    holding *before; /* the registers before each instruction */
    bool is_reached[INSTRUCTIONS_MAX];
    holding now[REGISTERS_MAX];
};

/* ---- values ---- */

static bool is_tracked(holding value)
{
    return value >= HOLDS_KEYS && value <= HOLDS_UNSURE;
}

static holding either(holding a, holding b)
{
    if (a == b) return a;
    return is_tracked(a) || is_tracked(b) ? HOLDS_UNSURE : HOLDS_OTHER;
}

static holding constant(const struct proof *proof, unsigned index)
{
    return proof->bytecode.constants[index].ptr ? (holding)(HOLDS_STRING + index) : HOLDS_OTHER;
}

static holding operand(const struct proof *proof, unsigned at)
{
    return at >= BYTECODE_CONSTANT ? constant(proof, at - BYTECODE_CONSTANT) : proof->now[at];
}

/* Empty if it is not known. */
static struct slice text_of(const struct proof *proof, holding value)
{
    return value >= HOLDS_STRING ? proof->bytecode.constants[value - HOLDS_STRING] : SLICE("");
}

static bool is_one_of(struct slice name, const char *const *words)
{
    for (; *words; words++)
        if (slice_equal(name, (struct slice){*words, strlen(*words)})) return true;
    return false;
}
#define IS_ONE_OF(name, ...) is_one_of(name, (const char *const[]){__VA_ARGS__, NULL})

static bool any_is_tracked(const struct proof *proof, unsigned first, unsigned end)
{
    for (; first < end; first++)
        if (is_tracked(proof->now[first])) return true;
    return false;
}

/* ---- instructions; each returns false if it ends the proof ---- */

static bool get_global(struct slice name, holding *to)
{
    *to = HOLDS_OTHER;
    if (IS_ONE_OF(name, "KEYS")) *to = HOLDS_KEYS;
    if (IS_ONE_OF(name, "redis", "server")) *to = HOLDS_REDIS;
    if (IS_ONE_OF(name, "math")) *to = HOLDS_MATH;
    return *to != HOLDS_OTHER ||
           IS_ONE_OF(name, "ARGV", "assert", "bit", "cjson", "cmsgpack", "error", "next", "select", "string",
                     "struct", "table", "tonumber", "tostring", "type", "unpack");
}

static bool get_field(holding table, struct slice name, holding *to)
{
    *to = table == HOLDS_KEYS ? HOLDS_KEY : HOLDS_OTHER;
    if (table == HOLDS_REDIS && IS_ONE_OF(name, "call", "pcall")) *to = HOLDS_CALL;
    if (table == HOLDS_REDIS) return name.len > 0;
    if (table == HOLDS_MATH) return name.len && !IS_ONE_OF(name, "random", "randomseed");
    return table != HOLDS_UNSURE;
}

/* `is_open`: more arguments may follow. */
static bool calls_command(const struct proof *proof, const holding *argv, int argc, bool is_open)
{
    const struct slice name = argc ? text_of(proof, argv[0]) : SLICE("");
    const struct command *command = command_lookup(name.ptr, name.len);
    if (!command || command->subcommand_count || command->flags & COMMAND_MOVABLE_KEYS) return false;
    if (IS_ONE_OF(((struct slice){command->name, command->name_len}), "time")) return true;
    if ((command->route != COMMAND_ROUTE_KEY && command->route != COMMAND_ROUTE_KEYS) ||
        command->key_first < 1)
        return false;
    const int last = command->key_last < 0 ? argc + command->key_last : command->key_last;
    if ((is_open && command->key_last < 0) || last >= argc) return false;
    for (int at = command->key_first; at <= last; at += command->key_step)
        if (argv[at] != HOLDS_KEY) return false;
    return true;
}

/* Behind the last register that is certainly used. An open list ends with the results of the call before. */
static unsigned end_of_list(const struct proof *proof, unsigned index, unsigned first, unsigned count,
                            bool is_open)
{
    return is_open ? bytecode_at(&proof->bytecode, index - 1).a : first + count;
}

static bool call(struct proof *proof, unsigned index, struct instruction in)
{
    const unsigned first = in.a + 1;
    const unsigned end = end_of_list(proof, index, first, in.b - 1, in.b == 0);
    const holding function = proof->now[in.a];
    if (any_is_tracked(proof, first, end)) return false;
    const bool is_safe = function == HOLDS_CALL
                             ? calls_command(proof, &proof->now[first], (int)(end - first), in.b == 0)
                             : !is_tracked(function);
    for (unsigned at = in.a; at < proof->bytecode.register_count; at++) proof->now[at] = HOLDS_OTHER;
    return is_safe;
}

static bool change_registers(struct proof *proof, unsigned index, struct instruction in)
{
    holding *target = &proof->now[in.a];
    switch (in.op) {
    case OP_MOVE: *target = proof->now[in.b]; return true;
    case OP_LOADK: *target = constant(proof, in.wide); return true;
    case OP_LOADNIL:
        for (unsigned at = in.a; at <= in.b; at++) proof->now[at] = HOLDS_OTHER;
        return true;
    case OP_GETGLOBAL: return get_global(proof->bytecode.constants[in.wide], target);
    case OP_GETTABLE: return get_field(proof->now[in.b], text_of(proof, operand(proof, in.c)), target);
    case OP_SETTABLE:
        return !is_tracked(*target) && !is_tracked(operand(proof, in.b)) && !is_tracked(operand(proof, in.c));
    case OP_SETLIST: /* with `c` 0, a number would follow in place of an instruction */
        return in.c && !any_is_tracked(proof, in.a + 1, end_of_list(proof, index, in.a + 1, in.b, in.b == 0));
    case OP_SELF:
        if (is_tracked(proof->now[in.b])) return false;
        target[0] = target[1] = HOLDS_OTHER;
        return true;
    case OP_CONCAT: /* works in the registers of its operands */
        for (unsigned at = in.b; at <= in.c; at++) proof->now[at] = either(proof->now[at], HOLDS_OTHER);
        *target = HOLDS_OTHER;
        return true;
    case OP_TESTSET: *target = either(*target, proof->now[in.b]); return true;
    case OP_CALL:
    case OP_TAILCALL: return call(proof, index, in);
    case OP_JMP: return in.jump >= 0;
    case OP_EQ:
    case OP_LT:
    case OP_LE:
    case OP_TEST:
    case OP_RETURN: return true;
    default:
        *target = HOLDS_OTHER;
        return in.op == OP_LOADBOOL || in.op == OP_NEWTABLE || (in.op >= OP_ADD && in.op <= OP_LEN);
    }
}

/* ---- the pass ---- */

static holding *registers_before(const struct proof *proof, unsigned index)
{
    return proof->before + (size_t)index * proof->bytecode.register_count;
}

static void go_to(struct proof *proof, unsigned index)
{
    CHECK(index < proof->bytecode.count);
    holding *before = registers_before(proof, index);
    for (unsigned at = 0; at < proof->bytecode.register_count; at++)
        before[at] = proof->is_reached[index] ? either(before[at], proof->now[at]) : proof->now[at];
    proof->is_reached[index] = true;
}

static void go_on(struct proof *proof, unsigned index, struct instruction in)
{
    if (in.op == OP_RETURN) return;
    go_to(proof, index + 1 + (in.op == OP_JMP ? (unsigned)in.jump : 0));
    if ((in.op >= OP_EQ && in.op <= OP_TESTSET) || (in.op == OP_LOADBOOL && in.c)) go_to(proof, index + 2);
}

static bool prove(struct proof *proof)
{
    go_to(proof, 0);
    for (unsigned index = 0; index < proof->bytecode.count; index++) {
        if (!proof->is_reached[index]) continue;
        const struct instruction in = bytecode_at(&proof->bytecode, index);
        memcpy(proof->now, registers_before(proof, index), proof->bytecode.register_count * sizeof(holding));
        if (!change_registers(proof, index, in)) return false;
        go_on(proof, index, in);
    }
    return true;
}

bool script_is_confined(struct slice code)
{
    struct proof proof = {0};
    if (code.len > TEXT_MAX) return false;
    if (bytecode_compile(&proof.bytecode, code) && proof.bytecode.count <= INSTRUCTIONS_MAX)
        proof.before = calloc((size_t)proof.bytecode.count * proof.bytecode.register_count, sizeof(holding));
    const bool is_confined = proof.before && prove(&proof);
    free(proof.before);
    bytecode_free(&proof.bytecode);
    return is_confined;
}
