/* What scripts call and answer; see evals.h. */
#include "sim/oracle/evals.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "command/table.h"
#include "sim/model/model.h"
#include "sim/oracle/units.h"
#include "sim/run/run.h"
#include "sim/workload/program.h"

struct known {
    char name[41];
    struct program_shape shape;
    bool loaded, is_function;
    uint64_t used;
};

/* What a node has from before its start is learnt from its answers. */
enum presence { PRESENCE_UNKNOWN, PRESENCE_NO, PRESENCE_YES };

#define BANK_FUNCTION (2 * PROGRAM_LIBRARIES)

struct evals {
    enum presence functions[BANK_FUNCTION + 1]; /* the programs by version */
    struct known *known;
    size_t count, capacity;
    uint64_t uses;
    uint64_t killed; /* the session whose script SCRIPT KILL has ended, or 0 */
};

struct call {
    struct slice *argv; /* one malloc with its bytes and the reply */
    int argc, db;
    int64_t now_ms;
    struct slice reply;
    bool is_cut;
};

struct link_evals {
    struct call *calls; /* of the script that is under way */
    size_t count, capacity;
};

struct evals *evals_begin(void)
{
    struct evals *evals = calloc(1, sizeof *evals);
    CHECK(evals);
    return evals;
}

void evals_free(struct evals *evals)
{
    if (evals) free(evals->known);
    free(evals);
}

static bool is_word(struct slice s, const char *word)
{
    return s.len == strlen(word) && strncasecmp(s.ptr, word, s.len) == 0;
}

static bool runs_script(const struct op *op)
{
    static const char *const names[] = {"EVAL", "EVALSHA", "EVAL_RO", "EVALSHA_RO", "FCALL", "FCALL_RO"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (is_word(op->argv[0], names[i])) return true;
    return false;
}

bool evals_is_about(const struct op *op)
{
    return runs_script(op) || is_word(op->argv[0], "SCRIPT") || is_word(op->argv[0], "FUNCTION");
}

static bool runs_function(const struct op *op)
{
    return is_word(op->argv[0], "FCALL") || is_word(op->argv[0], "FCALL_RO");
}

/* The digit of a name like f3 or l1, if it is below `end`; else -1. */
static int digit_of(struct slice name, char letter, int end)
{
    bool fits = name.len == 2 && name.ptr[0] == letter && name.ptr[1] >= '0' && name.ptr[1] < '0' + end;
    return fits ? name.ptr[1] - '0' : -1;
}

/* Its shape is no program if the workload has no such function. */
static struct known function_named(struct slice name)
{
    char text[PROGRAM_TEXT_MAX];
    struct known function = {.is_function = true};
    int version = digit_of(name, 'f', 2 * PROGRAM_LIBRARIES);
    function.shape.has_flags = is_word(name, "transfer"); /* the bank's */
    if (version < 0) return function;
    function.shape = program_shape(program_library(version, text));
    memcpy(function.name, name.ptr, name.len);
    return function;
}

/* The flags of what it runs; the strictest if a SHA1 names it. */
static struct program_shape flags_of(const struct op *op)
{
    if (!runs_script(op) || op->argc < 3) return (struct program_shape){0};
    if (runs_function(op)) return function_named(op->argv[1]).shape;
    return op->argv[1].len == 40 ? (struct program_shape){.has_flags = true} : program_shape(op->argv[1]);
}

bool evals_counts_as_write(const struct op *op)
{
    struct program_shape shape = flags_of(op);
    return shape.has_flags && !shape.no_writes;
}

bool evals_takes_memory(const struct op *op)
{
    return evals_counts_as_write(op) && !flags_of(op).allow_oom;
}

/* ---- what a script has called ---- */

bool evals_is_open(const struct link *link)
{
    return link->evals && link->evals->count;
}

static void remember(struct link_evals *evals, const struct execution *x)
{
    if (evals->count == evals->capacity) {
        evals->capacity = evals->capacity ? 2 * evals->capacity : 8;
        evals->calls = realloc(evals->calls, evals->capacity * sizeof *evals->calls);
        CHECK(evals->calls);
    }
    size_t bytes = x->reply.len;
    for (int i = 0; i < x->argc; i++) bytes += x->argv[i].len;
    struct call *call = &evals->calls[evals->count++];
    *call = (struct call){.argc = x->argc, .db = x->db, .now_ms = x->now_ms, .is_cut = x->is_cut};
    call->argv = malloc((size_t)x->argc * sizeof *call->argv + bytes + 1);
    CHECK(call->argv);
    char *at = (char *)(call->argv + x->argc);
    for (int i = 0; i < x->argc; i++) {
        memcpy(at, x->argv[i].ptr, x->argv[i].len);
        call->argv[i] = (struct slice){at, x->argv[i].len};
        at += x->argv[i].len;
    }
    memcpy(at, x->reply.ptr, x->reply.len);
    call->reply = (struct slice){at, x->reply.len};
}

static bool writes(const struct slice *argv, int argc)
{
    const struct command *container, *command = command_resolve(argv, (size_t)argc, &container);
    return command && command->flags & COMMAND_WRITE;
}

const char *evals_called(struct link *link, const struct execution *x)
{
    struct evals *node = link->process->evals;
    if (!link->evals) link->evals = calloc(1, sizeof *link->evals);
    CHECK(link->evals);
    remember(link->evals, x);
    if (link->evals->calls[0].now_ms != x->now_ms) return "time has gone on in a script";
    if (!writes(x->argv, x->argc)) return NULL;
    return node->killed == link->session_id ? "a script has written after SCRIPT KILL had ended it" : NULL;
}

static bool has_written(const struct link *link)
{
    for (size_t i = 0; link->evals && i < link->evals->count; i++)
        if (writes(link->evals->calls[i].argv, link->evals->calls[i].argc)) return true;
    return false;
}

static void close_calls(struct link *link)
{
    for (size_t i = 0; link->evals && i < link->evals->count; i++) free(link->evals->calls[i].argv);
    if (link->evals) link->evals->count = 0;
}

void evals_forget(struct link *link)
{
    close_calls(link);
    if (link->evals) free(link->evals->calls);
    free(link->evals);
    link->evals = NULL;
}

/* ---- values in Lua ----
 * They are written as the replies that they came from; false is a boolean, and nil no value at all. */

static struct value *lua_value(struct value_arena *arena, const struct value *from)
{
    if (from->kind == VALUE_NULL) return NULL;
    struct value *value = value_alloc(arena, sizeof *value);
    *value = *from;
    if (from->kind == VALUE_NULL_BULK || from->kind == VALUE_NULL_ARRAY) value->kind = VALUE_BOOLEAN;
    if (from->kind == VALUE_INTEGER) { /* numbers are doubles */
        double number = (double)from->integer;
        value->integer = number < 0x1p63 ? (int64_t)number : INT64_MIN;
    }
    if (!from->count) return value;
    value->items = value_alloc(arena, from->count * sizeof *value->items);
    value->count = 0;
    for (size_t i = 0; i < from->count; i++) {
        const struct value *item = lua_value(arena, &from->items[i]);
        if (item) {
            value->items[value->count++] = *item;
        } else if (from->kind == VALUE_MAP) {
            value->count--; /* a key without a value is none */
        } else {
            break; /* a table ends before the first nil */
        }
    }
    return value;
}

/* What a client is answered for it; `lua_resp`: what the script has chosen last. */
static struct value *answer(struct value_arena *arena, const struct value *from, int lua_resp, int resp)
{
    struct value *value = value_alloc(arena, sizeof *value);
    *value = from ? *from : (struct value){.kind = VALUE_NULL};
    bool is_old = resp == 2;
    switch (value->kind) {
    case VALUE_BOOLEAN:
        if (lua_resp == 2) value->kind = value->integer ? VALUE_INTEGER : VALUE_NULL;
        if (lua_resp == 3 && is_old) value->kind = VALUE_INTEGER;
        break;
    case VALUE_DOUBLE:
        value->rule = VALUE_SCORE;
        if (is_old) value->kind = VALUE_BULK;
        break;
    case VALUE_VERBATIM:
    case VALUE_BIGNUM:
        if (is_old) value->kind = VALUE_BULK;
        break;
    case VALUE_MAP:
    case VALUE_SET:
        value->rule = value->kind == VALUE_MAP ? VALUE_UNORDERED_PAIRS : VALUE_UNORDERED;
        if (is_old) value->kind = VALUE_ARRAY;
        break;
    case VALUE_PUSH: value->kind = VALUE_ARRAY; break;
    default: break;
    }
    if (value->kind == VALUE_NULL && is_old) value->kind = VALUE_NULL_BULK;
    if (!value->count) return value;
    value->items = value_alloc(arena, value->count * sizeof *value->items);
    for (size_t i = 0; i < value->count; i++) value->items[i] = *answer(arena, &from->items[i], lua_resp, resp);
    return value;
}

/* ---- a program, step by step ---- */

struct course {
    const struct process *process;
    const struct known *script;
    const struct link_evals *did;
    struct value_arena *arena;
    bool reads_only, wrote;
    bool was_killed; /* it need not have come to its end */
    int db, resp;
    size_t done;         /* calls that the program has come to */
    struct value *items; /* results */
    size_t count;
    const struct value *result; /* NULL: nil */
    bool has_ended;
    char *out; /* what is wrong; empty: nothing */
    size_t size;
};

static struct value *new_text(struct course *c, enum value_kind kind, const char *text)
{
    struct value *value = value_alloc(c->arena, sizeof *value);
    *value = (struct value){.kind = kind, .text = value_bytes(c->arena, text, strlen(text))};
    return value;
}

/* Why it may not be called, whatever the node's state; NULL: it may. */
static const char *forbidden(const struct course *c, const struct command *command, int argc)
{
    if (!command) return "ERR Unknown Redis command called from script";
    if (!command_arity_fits(command, (size_t)argc))
        return "ERR Wrong number of args calling Redis command from script";
    if (command->flags & COMMAND_NOSCRIPT) return "ERR This Redis command is not allowed from script";
    if (!command->handler) return "ERR This command is not supported by weft";
    if (c->reads_only && command->flags & (COMMAND_WRITE | COMMAND_MAY_REPLICATE))
        return "ERR Write commands are not allowed from read-only scripts.";
    return NULL;
}

static bool may_lack_memory(const struct course *c, const struct command *command)
{
    return c->process->memory_faults && command->flags & COMMAND_DENYOOM && !c->wrote && !c->script->shape.allow_oom;
}

static void complain(struct course *c, const char *what, const struct slice *argv, int argc)
{
    char first[60], second[60];
    snprintf(c->out, c->size, "the script %s: %s %s", what, value_print_bytes(argv[0], 20, first, sizeof first),
             argc > 1 ? value_print_bytes(argv[1], 20, second, sizeof second) : "");
    c->has_ended = true;
}

static bool is_next(const struct course *c, const struct slice *argv, int argc)
{
    if (!c->did || c->done == c->did->count || c->did->calls[c->done].argc != argc) return false;
    const struct call *call = &c->did->calls[c->done];
    for (int i = 0; i < argc; i++)
        if (!slice_equal(call->argv[i], argv[i])) return false;
    return true;
}

static void follow_db(struct course *c, const struct slice *argv, const struct value *reply)
{
    if (!is_word(argv[0], "SELECT") || value_is_error(reply)) return;
    c->db = argv[1].ptr[0] - '0';
    if (argv[1].len == 2) c->db = 10 + argv[1].ptr[1] - '0';
}

/* The reply as a command's; NULL: the course has ended. */
static const struct value *call(struct course *c, const struct slice *argv, int argc)
{
    const struct command *container, *command = command_resolve(argv, (size_t)argc, &container);
    const char *why = forbidden(c, command, argc);
    if (!is_next(c, argv, argc)) {
        bool is_over = c->was_killed && (!c->did || c->done == c->did->count);
        if (!why && !is_over && may_lack_memory(c, command))
            why = "OOM command not allowed when used memory > 'maxmemory'.";
        if (why) return new_text(c, VALUE_ERROR, why);
        if (!is_over) complain(c, "has called what never ran", argv, argc);
        c->has_ended = true;
        return NULL;
    }
    const struct call *ran = &c->did->calls[c->done++];
    struct value_parsed parsed = value_parse(c->arena, ran->reply.ptr, ran->reply.len);
    if (why) complain(c, "has run what it may not", argv, argc);
    if (ran->db != c->db) complain(c, "has run this in another database than the selected one", argv, argc);
    if (parsed.status != VALUE_COMPLETE || ran->is_cut) complain(c, "was not answered for this", argv, argc);
    if (c->has_ended) return NULL;
    c->wrote |= writes(argv, argc);
    follow_db(c, argv, parsed.value);
    return parsed.value;
}

static void add(struct course *c, const struct value *value)
{
    if (value) c->items[c->count++] = *value;
}

/* As the client is told of it. */
static void raise(struct course *c, struct slice error, int line)
{
    size_t size = error.len + 100;
    char *text = value_alloc(c->arena, size);
    int len = snprintf(text, size, "%.*s script: %s, on @user_%s:%d.", (int)error.len, error.ptr,
                       c->script->name, c->script->is_function ? "function" : "script", line);
    struct value *value = value_alloc(c->arena, sizeof *value);
    *value = (struct value){.kind = VALUE_ERROR, .text = {text, (size_t)len}};
    c->result = value;
    c->has_ended = true;
}

static void take_step(struct course *c, struct slice what, const struct slice *words, int count)
{
    const struct program_shape *shape = &c->script->shape;
    bool raises = is_word(what, "call");
    if (raises || is_word(what, "pcall")) {
        const struct value *reply = call(c, words, count);
        if (reply && raises && value_is_error(reply))
            raise(c, reply->text, shape->call_line);
        else if (reply)
            add(c, lua_value(c->arena, reply));
    } else if (is_word(what, "resp")) {
        c->resp = words[0].ptr[0] - '0';
    } else if (is_word(what, "version")) {
        add(c, &(struct value){.kind = VALUE_INTEGER, .integer = shape->version});
    } else if (is_word(what, "raise")) {
        raise(c, words[0], shape->raise_line);
    } else if (is_word(what, "last")) {
        c->result = c->count ? &c->items[c->count - 1] : NULL;
        c->has_ended = true;
    }
}

static int number_of(struct slice word)
{
    int number = 0;
    for (size_t i = 0; i < word.len; i++) number = 10 * number + word.ptr[i] - '0';
    return number;
}

/* Follows the program of `op`. Its result is that of Lua. */
static void run_course(struct course *c, const struct op *op)
{
    const struct slice *words = op->argv + 3;
    int count = op->argc - 3;
    c->items = value_alloc(c->arena, ((size_t)count / 2 + 1) * sizeof *c->items);
    c->resp = 2;
    c->db = op->db;
    for (int at = 0; at + 1 < count && !c->has_ended;) {
        int length = number_of(words[at + 1]);
        take_step(c, words[at], words + at + 2, length);
        at += 2 + length;
    }
    if (!*c->out && c->did && c->done < c->did->count)
        complain(c, "has run what its program does not call", c->did->calls[c->done].argv,
                 c->did->calls[c->done].argc);
    if (c->has_ended) return;
    struct value *all = value_alloc(c->arena, sizeof *all);
    *all = (struct value){.kind = VALUE_ARRAY, .count = c->count, .items = c->items};
    c->result = all;
}

/* ---- the texts that a node knows ---- */

static struct known *find(const struct evals *node, const char *name)
{
    for (size_t i = 0; i < node->count; i++)
        if (strcmp(node->known[i].name, name) == 0) return &node->known[i];
    return NULL;
}

/* As in Redis, of those that came by EVAL, when there are too many. */
static void forget_oldest(struct evals *node, size_t most)
{
    struct known *oldest = NULL;
    size_t count = 0;
    for (size_t i = 0; i < node->count; i++) {
        struct known *known = &node->known[i];
        if (known->loaded) continue;
        count++;
        if (!oldest || known->used < oldest->used) oldest = known;
    }
    if (count >= most) *oldest = node->known[--node->count];
}

static struct known *learn(const struct run *run, struct evals *node, struct slice text, bool loaded)
{
    char name[41];
    program_name(text, name);
    struct known *known = find(node, name);
    if (!known) {
        if (!loaded) forget_oldest(node, run->plan.limits.script_texts);
        if (node->count == node->capacity) {
            node->capacity = node->capacity ? 2 * node->capacity : 16;
            node->known = realloc(node->known, node->capacity * sizeof *node->known);
            CHECK(node->known);
        }
        known = &node->known[node->count++];
        *known = (struct known){.shape = program_shape(text)};
        memcpy(known->name, name, sizeof name);
    }
    known->loaded |= loaded;
    known->used = ++node->uses;
    return known;
}

static struct known *find_word(const struct evals *node, struct slice word)
{
    char name[41];
    if (word.len != 40) return NULL;
    for (int i = 0; i < 40; i++) name[i] = (char)tolower((unsigned char)word.ptr[i]);
    name[40] = 0;
    return find(node, name);
}

/* Several confined scripts may be under way. KILL ends the one that is announced. */
static const char *judge_kill(const struct run *run, const struct process *process)
{
    process->evals->killed = units_announced_script(process);
    if (!process->evals->killed) return "KILL succeeded, but not for exactly one script";
    for (const struct link *link = run->links; link; link = link->next)
        if (link->process == process && link->life == process->life && link->session_id == process->evals->killed &&
            has_written(link))
            return "a script was killed that has written";
    return NULL;
}

/* SCRIPT LOAD, EXISTS, FLUSH, KILL */
static const char *judge_command(const struct run *run, const struct process *process, const struct op *op,
                                 const struct value *reply)
{
    struct evals *node = process->evals;
    if (value_is_error(reply) || op->argc < 2) return NULL;
    if (is_word(op->argv[1], "FLUSH")) node->count = 0;
    if (is_word(op->argv[1], "LOAD")) {
        const struct known *known = learn(run, node, op->argv[2], true);
        if (!slice_equal(reply->text, (struct slice){known->name, 40})) return "it is called otherwise";
    }
    for (int i = 2; i < op->argc && is_word(op->argv[1], "EXISTS"); i++)
        if (reply->items[i - 2].integer != (find_word(node, op->argv[i]) != NULL))
            return "which scripts the node knows is something else";
    return is_word(op->argv[1], "KILL") ? judge_kill(run, process) : NULL;
}

/* ---- the functions that a node has ---- */

static bool begins_with(const struct value *reply, const char *text)
{
    return value_is_error(reply) && reply->text.len >= strlen(text) &&
           memcmp(reply->text.ptr, text, strlen(text)) == 0;
}

/* A reply has said whether the library exists. */
static const char *judge_library(const struct evals *node, int library, bool exists)
{
    const enum presence *pair = &node->functions[2 * library];
    if (exists && pair[0] == PRESENCE_NO && pair[1] == PRESENCE_NO) return "there is no such library";
    if (!exists && (pair[0] == PRESENCE_YES || pair[1] == PRESENCE_YES)) return "the library exists";
    return NULL;
}

static const char *judge_load(struct evals *node, const struct op *op, const struct value *reply)
{
    struct program_shape shape = program_shape(op->argv[op->argc - 1]);
    if (op->family == FAMILY_BANK && !value_is_error(reply)) node->functions[BANK_FUNCTION] = PRESENCE_YES;
    if (!shape.is_program || op->argc > 4 || (op->argc == 4 && !is_word(op->argv[2], "REPLACE"))) return NULL;
    if (op->argc == 3 && begins_with(reply, "ERR Library")) return judge_library(node, shape.version / 2, true);
    if (value_is_error(reply)) return "a good library was refused";
    const char *wrong = op->argc == 3 ? judge_library(node, shape.version / 2, false) : NULL;
    node->functions[shape.version] = PRESENCE_YES;
    node->functions[shape.version ^ 1] = PRESENCE_NO;
    return wrong;
}

/* FUNCTION LOAD, DELETE, FLUSH */
static const char *judge_function_command(struct evals *node, const struct op *op, const struct value *reply)
{
    if (begins_with(reply, "OOM")) return NULL;
    if (is_word(op->argv[1], "LOAD")) return judge_load(node, op, reply);
    if (is_word(op->argv[1], "FLUSH") && !value_is_error(reply))
        for (size_t i = 0; i < ARRAY_LEN(node->functions); i++) node->functions[i] = PRESENCE_NO;
    int library = op->argc == 3 ? digit_of(op->argv[2], 'l', PROGRAM_LIBRARIES) : -1;
    if (!is_word(op->argv[1], "DELETE") || library < 0) return NULL;
    const char *wrong = judge_library(node, library, !value_is_error(reply));
    node->functions[2 * library] = node->functions[2 * library + 1] = PRESENCE_NO;
    return wrong;
}

static const char *judge_lookup(struct evals *node, const struct known *function, bool is_found)
{
    if (!function->shape.has_flags) return is_found ? "there is no such function" : NULL;
    enum presence *presence = &node->functions[function->shape.is_program ? function->shape.version : BANK_FUNCTION];
    if (*presence == (is_found ? PRESENCE_NO : PRESENCE_YES))
        return is_found ? "this function was replaced or deleted" : "this function was loaded";
    *presence = is_found ? PRESENCE_YES : PRESENCE_NO;
    return NULL;
}

/* ---- the whole ---- */

static struct course begin_course(struct run *run, const struct link *link, const struct op *op,
                                  const struct known *script, char *out, size_t size)
{
    *out = 0;
    return (struct course){.process = link->process,
                           .script = script,
                           .did = link->evals,
                           .arena = run->arena,
                           .reads_only = script->shape.no_writes || op->argv[0].ptr[op->argv[0].len - 1] == 'O',
                           .out = out,
                           .size = size};
}

static const struct value no_script = {.kind = VALUE_ERROR, .text = SLICE("NOSCRIPT No matching script. Please use EVAL.")};
static const struct value no_memory = {
    .kind = VALUE_ERROR, .text = SLICE("OOM command not allowed when used memory > 'maxmemory'.")};
static const struct value no_memory_in_exec = {
    .kind = VALUE_ERROR,
    .text = SLICE("OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'")};
static const struct value may_write = {
    .kind = VALUE_ERROR, .text = SLICE("ERR Can not execute a script with write flag using *_ro command.")};

/* What Redis says without running it; NULL: it runs. */
static const struct value *refusal(const struct course *c, const struct value *reply)
{
    const struct program_shape *shape = &c->script->shape;
    if (!shape->has_flags || shape->no_writes) return NULL;
    bool may_lack = !shape->allow_oom && c->process->memory_faults;
    if (may_lack && model_matches(&no_memory, reply)) return &no_memory;
    if (may_lack && model_matches(&no_memory_in_exec, reply)) return &no_memory_in_exec;
    return c->reads_only ? &may_write : NULL;
}

static const char *judge_script(struct run *run, struct link *link, const struct op *op, int resp,
                                const struct value *reply, char *out, size_t size)
{
    struct process *process = link->process;
    struct evals *node = process->evals;
    bool by_name = toupper((unsigned char)op->argv[0].ptr[4]) == 'S';
    struct known function = function_named(op->argv[1]), *script = &function;
    if (runs_function(op)) {
        bool is_found = !begins_with(reply, "ERR Function not found");
        const char *wrong = judge_lookup(node, &function, is_found);
        if (wrong || !is_found) return wrong;
    } else {
        script = by_name ? find_word(node, op->argv[1]) : learn(run, node, op->argv[1], false);
    }
    if (!script) return model_matches(&no_script, reply) ? NULL : "no script of this name is known";
    script->used = ++node->uses;
    bool is_killed = begins_with(reply, "ERR Script killed by user"), stops = process->stop_asked_us != 0;
    if (is_killed && node->killed != link->session_id && !stops) return "nobody has killed this script";
    if (is_killed && has_written(link) && !stops) return "a script was killed that has written";
    if (!script->shape.is_program) return NULL;
    struct course c = begin_course(run, link, op, script, out, size);
    c.was_killed = is_killed;
    const struct value *wanted = refusal(&c, reply);
    if (!wanted) {
        run_course(&c, op);
        wanted = answer(c.arena, c.result, c.resp, resp);
    }
    if (*out) return out;
    if (is_killed || model_matches(wanted, reply)) return NULL;
    char got[300], want[300];
    snprintf(out, size, "the script answers %s, wanted %s", value_print(reply, got, sizeof got),
             value_print(wanted, want, sizeof want));
    return out;
}

const char *evals_executed(struct run *run, struct link *link, const struct op *op, int resp,
                           const struct value *reply, char *out, size_t size)
{
    run->result.counts.checked[ORACLE_EVAL]++;
    struct evals *node = link->process->evals;
    if (is_word(op->argv[0], "FUNCTION") && op->argc > 1 && !is_word(op->argv[1], "KILL"))
        return judge_function_command(node, op, reply);
    if (!runs_script(op)) return judge_command(run, link->process, op, reply);
    const char *wrong = op->argc < 3 ? NULL : judge_script(run, link, op, resp, reply, out, size);
    close_calls(link);
    if (node->killed == link->session_id) node->killed = 0;
    return wrong;
}

bool evals_fits(struct run *run, const struct link *link, const struct op *op)
{
    char out[300];
    const struct evals *node = link->process->evals;
    if (op->argc < 3) return false;
    struct known script = {.shape = program_shape(op->argv[1])};
    const struct known *known = find_word(node, op->argv[1]);
    if (known) script = *known;
    if (runs_function(op)) script = function_named(op->argv[1]);
    if (op->argv[1].len == 40 && !known) return !evals_is_open(link);
    if (!script.shape.is_program) return true;
    struct course c = begin_course(run, link, op, &script, out, sizeof out);
    struct op begun = *op;
    if (evals_is_open(link)) begun.db = link->evals->calls[0].db; /* not known yet */
    c.was_killed = link->process->evals->killed == link->session_id || link->process->stop_asked_us;
    run_course(&c, &begun);
    return !*out;
}
