/* See confined.h. This is an abstract interpreter over the values of holding.h. It repeats a function's
 * instructions until no register's value widens any more, and interprets a closure anew for each call.
 *
 * A closure records the values of the variables that it captures. They stay true because a captured variable
 * is either SHARED, and known only as HOLDS_OTHER, or FROZEN, and must not be assigned.
 *
 * Functions that return bool return false when the proof fails. */
#include "script/confined.h"

#include <stdlib.h>

#include "base/check.h"
#include "script/holding.h"

#define TEXT_MAX      65536
#define WORK_MAX      1000000 /* instructions times registers; bounds time and memory */
#define DEPTH_MAX     24      /* of calls */
#define REGISTERS_MAX 256

enum { SHARED = 1, FROZEN = 2 };

struct variable {
    holding value;
    uint8_t captured; /* SHARED, FROZEN, or both after paths have merged */
};

struct closure {
    const struct prototype *prototype;
    holding upvalues[BYTECODE_UPVALUES_MAX];
};

struct proof {
    bool is_function, needs_tags;
    size_t work;
    unsigned depth, closure_count;
    struct closure closures[HOLDING_CLOSURES_MAX];
};

enum progress { UNREACHED, PENDING, DONE };

/* One call of a closure. */
struct frame {
    struct proof *proof;
    const struct prototype *prototype;
    const holding *upvalues;
    struct variable *before; /* the registers before each instruction */
    uint8_t *progress;       /* of each instruction */
    unsigned next;           /* no instruction below this is pending */
    struct variable now[REGISTERS_MAX];
    struct holding_list open; /* the results that the previous instruction has left for this one */
    struct holding_list *results;
};

static const struct holding_list unknown_values = {.rest = HOLDS_OTHER};

/* NOLINTBEGIN(misc-no-recursion): bounded by DEPTH_MAX */

static bool interpret(struct proof *proof, const struct closure *closure,
                      const struct holding_list *arguments, struct holding_list *results);
static bool call(struct proof *proof, holding function, const struct holding_list *arguments,
                 struct holding_list *results);
static bool escape_from(struct proof *proof, const struct holding_list *list, unsigned first);

/* ---- calls ---- */

static bool is_closure(holding value)
{
    return value >= HOLDS_CLOSURE && value < HOLDS_COMMAND;
}

/* The value goes where the proof cannot follow it. A closure may, if any call of it is harmless. */
static bool escape(struct proof *proof, holding value)
{
    if (!is_closure(value)) return !holding_is_tracked(value);
    struct holding_list results;
    proof->depth++;
    const bool is_safe = call(proof, value, &unknown_values, &results) && escape_from(proof, &results, 0);
    proof->depth--;
    return is_safe;
}

static bool escape_from(struct proof *proof, const struct holding_list *list, unsigned first)
{
    for (; first < list->count; first++)
        if (!escape(proof, list->items[first])) return false;
    return escape(proof, list->rest);
}

static bool call_protected(struct proof *proof, const struct holding_list *arguments)
{
    struct holding_list inner = {.rest = arguments->rest};
    struct holding_list results;
    for (unsigned i = 1; i < arguments->count; i++) inner.items[inner.count++] = arguments->items[i];
    return call(proof, holding_at(arguments, 0), &inner, &results) && escape_from(proof, &results, 0);
}

static bool call_native(struct proof *proof, holding function, const struct holding_list *arguments,
                        struct holding_list *results)
{
    const bool gets_keys = holding_at(arguments, 0) == HOLDS_KEYS;
    *results = unknown_values;
    if (function == HOLDS_PCALL) return call_protected(proof, arguments);
    if (function == HOLDS_CALL) {
        const enum script_reach reach = holding_command_reach(arguments);
        proof->needs_tags |= reach == SCRIPT_IS_CONFINED_BY_TAGS;
        return reach != SCRIPT_MAY_STRAY;
    }
    if (gets_keys && function == HOLDS_PAIRS)
        *results = (struct holding_list){.count = 3, .items = {HOLDS_NEXT, HOLDS_KEYS, HOLDS_OTHER}};
    else if (gets_keys && function == HOLDS_NEXT)
        *results = (struct holding_list){.count = 2, .items = {HOLDS_OTHER, HOLDS_KEY}};
    else if (gets_keys && function == HOLDS_UNPACK)
        results->rest = HOLDS_KEY;
    else
        return !holding_is_tracked(function) && escape_from(proof, arguments, 0);
    return true;
}

static bool call(struct proof *proof, holding function, const struct holding_list *arguments,
                 struct holding_list *results)
{
    if (proof->depth >= DEPTH_MAX) return false;
    proof->depth++;
    const bool is_safe = is_closure(function) ? interpret(proof, &proof->closures[function - HOLDS_CLOSURE],
                                                          arguments, results)
                                              : call_native(proof, function, arguments, results);
    proof->depth--;
    return is_safe;
}

/* Equal closures get the same value, so that a loop that creates one comes to a fixed point. */
static holding intern_closure(struct proof *proof, const struct closure *closure)
{
    for (unsigned i = 0; i < proof->closure_count; i++)
        if (proof->closures[i].prototype == closure->prototype &&
            memcmp(proof->closures[i].upvalues, closure->upvalues, sizeof closure->upvalues) == 0)
            return (holding)(HOLDS_CLOSURE + i);
    if (proof->closure_count == HOLDING_CLOSURES_MAX) return HOLDS_UNSURE;
    proof->closures[proof->closure_count] = *closure;
    return (holding)(HOLDS_CLOSURE + proof->closure_count++);
}

/* ---- registers ---- */

static holding get(const struct frame *frame, unsigned operand)
{
    return operand >= BYTECODE_CONSTANT ? HOLDS_OTHER : frame->now[operand].value;
}

static bool set(struct frame *frame, unsigned at, holding value)
{
    struct variable *variable = &frame->now[at];
    variable->value = variable->captured ? HOLDS_OTHER : value;
    return !variable->captured || (variable->captured == SHARED && escape(frame->proof, value));
}

static bool set_known(struct frame *frame, unsigned at, holding value)
{
    return value != HOLDS_UNSURE && set(frame, at, value);
}

static bool set_range(struct frame *frame, unsigned first, unsigned last, holding value)
{
    for (; first <= last; first++)
        if (!set(frame, first, value)) return false;
    return true;
}

/* A call overwrites all registers from `first` on. The code reads only those that it wanted results in. */
static bool set_results(struct frame *frame, unsigned first, const struct holding_list *results)
{
    for (unsigned at = first; at < frame->prototype->register_count; at++)
        if (!set(frame, at, holding_at(results, at - first))) return false;
    return true;
}

/* The list of the instruction at `index`. A negative `count` means that it ends with the open results. */
static bool get_list(const struct frame *frame, unsigned index, unsigned first, int count,
                     struct holding_list *list)
{
    const unsigned end = count < 0 ? bytecode_at(frame->prototype, index - 1).a : first + (unsigned)count;
    *list = (struct holding_list){0};
    for (; first < end; first++) list->items[list->count++] = get(frame, first);
    if (count >= 0) return true;
    if (list->count + frame->open.count > HOLDING_LIST_MAX) return false;
    for (unsigned i = 0; i < frame->open.count; i++) list->items[list->count++] = frame->open.items[i];
    list->rest = frame->open.rest;
    return true;
}

static struct variable *registers_before(const struct frame *frame, unsigned index)
{
    return frame->before + (size_t)index * frame->prototype->register_count;
}

static void go_to(struct frame *frame, unsigned index)
{
    CHECK(index < frame->prototype->count);
    struct variable *before = registers_before(frame, index);
    bool is_wider = frame->progress[index] == UNREACHED;
    for (unsigned at = 0; at < frame->prototype->register_count; at++) {
        const struct variable joined = {holding_join(before[at].value, frame->now[at].value),
                                        before[at].captured | frame->now[at].captured};
        is_wider |= joined.value != before[at].value || joined.captured != before[at].captured;
        before[at] = joined;
    }
    if (!is_wider) return;
    frame->progress[index] = PENDING;
    if (index < frame->next) frame->next = index;
}

/* ---- instructions ---- */

/* One pseudo-instruction follows for each upvalue. A recursive function, which captures itself, fails. */
static bool create_closure(struct frame *frame, unsigned index, struct instruction in)
{
    struct closure closure = {.prototype = &frame->prototype->children[in.wide]};
    for (unsigned i = 0; i < closure.prototype->upvalue_count; i++) {
        const struct instruction source = bytecode_at(frame->prototype, index + 1 + i);
        if (source.op == OP_GETUPVAL) {
            closure.upvalues[i] = frame->upvalues[source.b];
            continue;
        }
        struct variable *variable = &frame->now[source.b];
        if (variable->value == HOLDS_NIL) variable->value = HOLDS_OTHER;
        variable->captured |= variable->value == HOLDS_OTHER ? SHARED : FROZEN;
        if (source.b == in.a || variable->captured == (SHARED | FROZEN)) return false;
        closure.upvalues[i] = variable->value;
    }
    return set_known(frame, in.a, intern_closure(frame->proof, &closure));
}

static bool get_field(struct frame *frame, struct instruction in)
{
    const struct slice name =
        in.c >= BYTECODE_CONSTANT ? frame->prototype->constants[in.c - BYTECODE_CONSTANT] : SLICE("");
    return set_known(frame, in.a, holding_of_field(get(frame, in.b), name, frame->proof->is_function));
}

/* It works in the registers of its operands. */
static bool concatenate(struct frame *frame, struct instruction in)
{
    const holding result = holding_join(get(frame, in.b), HOLDS_SUFFIXED_KEY);
    return set_range(frame, in.b, in.c, HOLDS_OTHER) && set(frame, in.a, result);
}

/* No jump leads to an instruction that uses open results, so it is always interpreted right after their
 * source. */
static bool leave_open(struct frame *frame, unsigned index, const struct holding_list *results)
{
    frame->open = *results;
    frame->progress[index + 1] = PENDING;
    return true;
}

static bool execute_with_list(struct frame *frame, unsigned index, struct instruction in)
{
    struct holding_list list;
    struct holding_list results;
    switch (in.op) {
    case OP_SETLIST: /* with `c` 0, a number would follow in place of an instruction */
        return in.c && get_list(frame, index, in.a + 1, in.b ? (int)in.b : -1, &list) &&
               escape_from(frame->proof, &list, 0);
    case OP_RETURN:
        if (!get_list(frame, index, in.a, (int)in.b - 1, &list)) return false;
        holding_join_lists(frame->results, &list);
        return true;
    case OP_TFORLOOP:
        return get_list(frame, index, in.a + 1, 2, &list) &&
               call(frame->proof, get(frame, in.a), &list, &results) &&
               set_results(frame, in.a + 3, &results) && set(frame, in.a + 2, holding_at(&results, 0));
    default:
        return get_list(frame, index, in.a + 1, (int)in.b - 1, &list) &&
               call(frame->proof, get(frame, in.a), &list, &results) && set_results(frame, in.a, &results) &&
               (in.c || leave_open(frame, index, &results));
    }
}

static bool execute(struct frame *frame, unsigned index, struct instruction in)
{
    struct proof *proof = frame->proof;
    const struct slice *constants = frame->prototype->constants;
    switch (in.op) {
    case OP_MOVE:
    case OP_TESTSET: return set(frame, in.a, get(frame, in.b));
    case OP_LOADK: return set(frame, in.a, holding_of_constant(constants[in.wide]));
    case OP_LOADNIL: return set_range(frame, in.a, in.b, HOLDS_NIL);
    case OP_GETUPVAL: return set(frame, in.a, frame->upvalues[in.b]);
    case OP_SETUPVAL: return frame->upvalues[in.b] == HOLDS_OTHER && escape(proof, get(frame, in.a));
    case OP_GETGLOBAL:
        return set_known(frame, in.a, holding_of_global(constants[in.wide], proof->is_function));
    case OP_SETGLOBAL: return false;
    case OP_GETTABLE: return get_field(frame, in);
    case OP_SETTABLE:
        return !holding_is_tracked(get(frame, in.a)) && escape(proof, get(frame, in.b)) &&
               escape(proof, get(frame, in.c));
    case OP_SELF:
        return !holding_is_tracked(get(frame, in.b)) && set_range(frame, in.a, in.a + 1, HOLDS_OTHER);
    case OP_CONCAT: return concatenate(frame, in);
    case OP_LOADBOOL:
    case OP_NEWTABLE:
    case OP_ADD ... OP_LEN: return set(frame, in.a, HOLDS_OTHER);
    case OP_JMP ... OP_TEST: return true;
    case OP_FORPREP:
    case OP_FORLOOP: return set_range(frame, in.a, in.a + 3, HOLDS_OTHER);
    case OP_CALL:
    case OP_TAILCALL:
    case OP_RETURN:
    case OP_TFORLOOP:
    case OP_SETLIST: return execute_with_list(frame, index, in);
    case OP_CLOSE:
        for (unsigned at = in.a; at < frame->prototype->register_count; at++) frame->now[at].captured = 0;
        return true;
    case OP_CLOSURE: return create_closure(frame, index, in);
    case OP_VARARG:
        if (in.b == 0) return leave_open(frame, index, &unknown_values);
        return in.b == 1 || set_range(frame, in.a, in.a + in.b - 2, HOLDS_OTHER);
    }
    return false;
}

static bool step(struct frame *frame, unsigned index)
{
    const struct instruction in = bytecode_at(frame->prototype, index);
    unsigned next = index + 1;
    frame->progress[index] = DONE;
    memcpy(frame->now, registers_before(frame, index), frame->prototype->register_count * sizeof *frame->now);
    if (in.op >= OP_EQ && in.op <= OP_TESTSET)
        go_to(frame, next + 1); /* OP_TESTSET skips without assigning */
    if (!execute(frame, index, in)) return false;
    if (in.op == OP_FORLOOP || in.op == OP_TFORLOOP) go_to(frame, next);
    if (in.op == OP_JMP || in.op == OP_FORPREP || in.op == OP_FORLOOP) next += (unsigned)in.jump;
    if (in.op == OP_TFORLOOP || (in.op == OP_LOADBOOL && in.c)) next++;
    if (in.op == OP_CLOSURE) next += frame->prototype->children[in.wide].upvalue_count;
    if (in.op != OP_RETURN) go_to(frame, next);
    return true;
}

/* ---- functions ---- */

static bool spend(struct proof *proof, size_t work)
{
    proof->work += work;
    return proof->work <= WORK_MAX;
}

static bool find_fixed_point(struct frame *frame)
{
    go_to(frame, 0);
    while (frame->next < frame->prototype->count) {
        const unsigned index = frame->next++;
        if (!spend(frame->proof, frame->prototype->register_count)) return false;
        if (frame->progress[index] == PENDING && !step(frame, index)) return false;
    }
    return true;
}

static bool interpret(struct proof *proof, const struct closure *closure,
                      const struct holding_list *arguments, struct holding_list *results)
{
    const struct prototype *prototype = closure->prototype;
    CHECK(prototype);
    const size_t variable_count = (size_t)prototype->count * prototype->register_count;
    struct frame frame = {
        .proof = proof, .prototype = prototype, .upvalues = closure->upvalues, .results = results};
    *results = (struct holding_list){0};
    for (unsigned at = 0; at < prototype->parameter_count; at++)
        frame.now[at].value = holding_at(arguments, at);
    if (prototype->has_arg_table) frame.now[prototype->parameter_count].value = HOLDS_OTHER;
    if (prototype->is_variadic && !escape_from(proof, arguments, prototype->parameter_count)) return false;
    if (!spend(proof, variable_count + REGISTERS_MAX)) return false;
    frame.before = calloc(variable_count, sizeof *frame.before);
    frame.progress = calloc(prototype->count, sizeof *frame.progress);
    const bool is_safe = frame.before && frame.progress && find_fixed_point(&frame);
    free(frame.before);
    free(frame.progress);
    return is_safe;
}

/* NOLINTEND(misc-no-recursion) */

static enum script_reach prove(struct proof *proof, holding entry, const struct holding_list *arguments)
{
    struct holding_list results;
    if (!call(proof, entry, arguments, &results)) return SCRIPT_MAY_STRAY;
    return proof->needs_tags ? SCRIPT_IS_CONFINED_BY_TAGS : SCRIPT_IS_CONFINED;
}

enum script_reach script_find_reach(struct slice code)
{
    struct proof proof = {0};
    struct buffer dump = {0};
    struct prototype chunk = {0};
    enum script_reach reach = SCRIPT_MAY_STRAY;
    if (code.len <= TEXT_MAX && bytecode_compile(code, &dump) &&
        bytecode_parse((struct slice){dump.begin, buffer_len(&dump)}, &chunk))
        reach =
            prove(&proof, intern_closure(&proof, &(struct closure){.prototype = &chunk}), &unknown_values);
    bytecode_free(&chunk);
    buffer_free(&dump);
    return reach;
}

enum script_reach script_find_function_reach(const struct function_copy *copy)
{
    static const struct holding_list arguments = {.count = 2, .items = {HOLDS_KEYS, HOLDS_OTHER}};
    struct proof proof = {.is_function = true};
    struct prototype prototypes[FUNCTION_COPY_VALUES_MAX] = {0};
    holding values[FUNCTION_COPY_VALUES_MAX] = {0};
    for (unsigned i = 0; i < copy->count; i++) {
        const struct copied_value *value = &copy->values[i];
        const struct slice bytes = function_copy_bytes_of(copy, value);
        struct closure closure = {.prototype = &prototypes[i]};
        for (unsigned u = 0; u < value->upvalue_count; u++) closure.upvalues[u] = values[value->upvalues[u]];
        if (value->type == COPIED_CLOSURE)
            values[i] =
                bytecode_parse(bytes, &prototypes[i]) ? intern_closure(&proof, &closure) : HOLDS_UNSURE;
        else
            values[i] = holding_of_constant(bytes);
    }
    const enum script_reach reach = prove(&proof, values[copy->count - 1], &arguments);
    for (unsigned i = 0; i < copy->count; i++) bytecode_free(&prototypes[i]);
    return reach;
}
