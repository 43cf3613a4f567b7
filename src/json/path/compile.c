/* Parses a path by recursive descent. A function returns false or NULL after an error. See path.h. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "json/path/internal.h"
#include "json/text/parse.h"

#define NESTING_MAX 128U
#define PARTS_MAX   100000U
#define BLOCK_BYTES 4096U
#define FAR_INDEX   (INT64_C(1) << 40) /* outside every array */

struct path_block {
    struct path_block *next;
    char bytes[];
};

struct compiler {
    struct json_path *path;
    const char *begin, *at, *end;
    unsigned nesting, parts, regexes;
    uint64_t work; /* of compiling regular expressions */
};

bool path_fail(struct json_path *path, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    if (!path->error[0]) vsnprintf(path->error, sizeof path->error, format, arguments);
    va_end(arguments);
    return false;
}

bool path_fail_memory(struct json_path *path)
{
    path->is_out_of_memory = true;
    return path_fail(path, "out of memory");
}

static void *refuse(struct compiler *c, const char *cause)
{
    path_fail(c->path, "invalid JSON path at position %td: %s", c->at - c->begin + 1, cause);
    return NULL;
}

/* Zeroed memory that lives as long as the path. */
static inline void *allocate(struct compiler *c, size_t bytes)
{
    struct json_path *path = c->path;
    const size_t aligned = (bytes + 7) & ~(size_t)7;
    if (++c->parts > PARTS_MAX) return refuse(c, "the path is too long");
    if (aligned > path->spare_bytes) {
        struct path_block *block = malloc(sizeof *block + aligned + BLOCK_BYTES);
        if (!block) {
            path_fail_memory(path);
            return NULL;
        }
        block->next = path->blocks;
        path->blocks = block;
        path->spare = block->bytes;
        path->spare_bytes = aligned + BLOCK_BYTES;
    }
    path->spare_bytes -= aligned;
    return memset(path->spare + path->spare_bytes, 0, bytes);
}

/* ---- tokens ---- */

static bool is_name_byte(char byte)
{
    const bool is_letter = ((byte | 32) >= 'a' && (byte | 32) <= 'z') || (uint8_t)byte >= 0x80;
    return is_letter || ascii_is_digit(byte) || (byte && strchr("_-+#$%/:^`~", byte));
}

/* Skips white space. */
static char peek(struct compiler *c)
{
    for (; c->at < c->end; c->at++)
        if (*c->at != ' ' && *c->at != '\t' && *c->at != '\n' && *c->at != '\r') return *c->at;
    return 0;
}

static inline bool consume(struct compiler *c, const char *token)
{
    const size_t len = strlen(token);
    if (peek(c) != token[0] || (size_t)(c->end - c->at) < len || memcmp(c->at, token, len) != 0) return false;
    c->at += len;
    return true;
}

/* Leaves `value` alone if there is none. */
static bool consume_integer(struct compiler *c, int64_t *value)
{
    const bool is_negative = peek(c) == '-';
    const char *at = c->at + is_negative;
    if (at == c->end || !ascii_is_digit(*at)) return false;
    int64_t size = *at++ - '0';
    for (; size && at < c->end && ascii_is_digit(*at); at++)
        size = size < FAR_INDEX ? size * 10 + *at - '0' : size;
    *value = is_negative ? -size : size;
    c->at = at;
    return true;
}

/* `text` is in the path's memory, before and after. */
static bool make_canonical(struct compiler *c, struct slice *text)
{
    struct buffer scratch = {0};
    struct json_parsed parsed;
    if (json_parse(*text, &scratch, &parsed)) {
        char *copy = scratch.begin ? allocate(c, parsed.text.len) : NULL;
        *text = parsed.text;
        if (copy) text->ptr = memcpy(copy, text->ptr, text->len);
    } else if (scratch.failed) {
        path_fail_memory(c->path);
    } else {
        char *position = strstr(parsed.error, " at line");
        if (position) *position = 0;
        refuse(c, parsed.error);
    }
    buffer_free(&scratch);
    return !c->path->error[0];
}

/* A literal is JSON whose strings may have single quotes and control characters. Writes it as JSON, or
 * without `out` only measures that. Returns the place behind it. */
static const char *translate_literal(const char *at, const char *end, char *out, size_t *len)
{
    char quote = 0, escape[8];
    *len = 0;
    for (int depth = 0; at < end; at++) {
        struct slice piece = {at, 1};
        if (quote ? *at == quote : *at == '"' || *at == '\'') {
            quote ^= *at;
            piece = SLICE("\"");
        } else if (!quote) {
            if (depth == 0 && !is_name_byte(*at) && *at != '.' && *at != '[' && *at != '{') break;
            depth += (*at == '[' || *at == '{') - (*at == ']' || *at == '}');
        } else if (*at == '\\' && at + 1 < end) {
            piece = *++at == '\'' ? SLICE("'") : (struct slice){piece.ptr, 2};
        } else if (*at == '"' || (uint8_t)*at < ' ') {
            piece = (struct slice){escape, (size_t)snprintf(escape, sizeof escape, "\\u%04x", (uint8_t)*at)};
        }
        if (out) memcpy(out + *len, piece.ptr, piece.len);
        *len += piece.len;
    }
    return at;
}

static bool parse_literal(struct compiler *c, struct slice *literal)
{
    const char *behind = translate_literal(c->at, c->end, NULL, &literal->len);
    char *text = literal->len ? allocate(c, literal->len) : refuse(c, "expected a value");
    if (!text) return false;
    translate_literal(c->at, c->end, text, &literal->len);
    literal->ptr = text;
    if (!make_canonical(c, literal)) return false;
    c->at = behind;
    return true;
}

/* ---- queries ---- */

static struct path_term *parse_logic(struct compiler *c, enum path_op op);

/* What follows a dot. */
static bool parse_shorthand(struct compiler *c, struct path_selector *selector)
{
    selector->kind = consume(c, "*") ? SELECT_ALL : SELECT_NAME;
    if (selector->kind == SELECT_ALL) return true;
    size_t len = 0;
    bool is_ascii = true;
    for (; c->at + len < c->end && is_name_byte(c->at[len]); len++) is_ascii &= (uint8_t)c->at[len] < 0x80;
    char *name = len ? allocate(c, len + 2) : refuse(c, "expected a name, `*` or `[`");
    if (!name) return false;
    name[0] = name[len + 1] = '"';
    memcpy(name + 1, c->at, len);
    c->at += len;
    selector->name = (struct slice){name, len + 2};
    return is_ascii || make_canonical(c, &selector->name);
}

static bool parse_selector(struct compiler *c, struct path_selector *selector)
{
    selector->kind = SELECT_NAME;
    if (peek(c) == '"' || peek(c) == '\'') return parse_literal(c, &selector->name);
    selector->kind = SELECT_ALL;
    if (consume(c, "*")) return true;
    if (consume(c, "?")) {
        selector->filter = parse_logic(c, TERM_OR);
        return selector->filter;
    }
    selector->kind = SELECT_INDEX;
    const bool has_start = consume_integer(c, &selector->start);
    if (!consume(c, ":"))
        return has_start || refuse(c, "expected a quoted name, an index, a slice, `*` or `?`");
    selector->kind = SELECT_SLICE;
    const bool has_end = consume_integer(c, &selector->end);
    if (!consume(c, ":") || !consume_integer(c, &selector->stride)) selector->stride = 1;
    if (!has_start) selector->start = selector->stride > 0 ? 0 : FAR_INDEX;
    if (!has_end) selector->end = selector->stride > 0 ? FAR_INDEX : -FAR_INDEX;
    return selector->stride != 0 || refuse(c, "the step of a slice cannot be 0");
}

/* The rest of Redis 8.10's expressions would otherwise look like typing errors. */
static void *refuse_token(struct compiler *c, const char *expectation)
{
    const char next = peek(c);
    return refuse(c, next && strchr("+-*/%(", next) ? "arithmetic and computed results are not supported"
                                                    : expectation);
}

static bool parse_brackets(struct compiler *c, struct path_selector *selector)
{
    for (; selector && parse_selector(c, selector); selector = selector->next) {
        if (!consume(c, ",")) return consume(c, "]") || refuse_token(c, "expected `]`");
        selector->next = allocate(c, sizeof *selector);
    }
    return false;
}

/* `is_bare`: the first step needs no dot. */
static bool parse_steps(struct compiler *c, struct path_term *query, bool is_bare)
{
    query->is_static = true;
    for (struct path_step **link = &query->steps;; link = &(*link)->next, is_bare = false) {
        const bool descends = consume(c, "..");
        if (!descends && !consume(c, ".") && peek(c) != '[' && !is_bare) return true;
        struct path_step *step = *link = allocate(c, sizeof *step);
        if (!step || !(consume(c, "[") ? parse_brackets : parse_shorthand)(c, &step->first)) return false;
        step->descends = descends;
        query->is_static &= !descends && !step->first.next && step->first.kind <= SELECT_INDEX;
    }
}

/* ---- filters ---- */

/* `first` is NULL if its parsing has failed. */
static struct path_term *combine(struct compiler *c, enum path_op op, struct path_term *first)
{
    struct path_term *term = first ? allocate(c, sizeof *term) : NULL;
    if (term) *term = (struct path_term){.op = op, .operands = first};
    return term;
}

static struct path_term *parse_operand(struct compiler *c);

static bool parse_second_operand(struct compiler *c, struct path_term *term)
{
    const struct path_term *second = term->operands->next = parse_operand(c);
    if (!second || (term->op != TERM_REGEX && term->op != TERM_MATCH && term->op != TERM_SEARCH))
        return second;
    if (c->regexes == PATH_REGEXES_MAX) return refuse(c, "too many regular expressions");
    term->regex = c->regexes++;
    if (second->op != TERM_LITERAL || json_text_kind(second->literal) != JSON_STRING) return true;
    struct path_run run = {.path = c->path, .root = json_node_of_text(SLICE("null")), .work = c->work};
    const bool is_valid = path_regex_prepare(&run, term, second->literal);
    buffer_free(&run.strings[0]);
    c->work = run.work;
    return is_valid;
}

static struct path_term *parse_call(struct compiler *c, enum path_op op)
{
    if (!consume(c, "(")) return refuse(c, "expected `(`");
    struct path_term *term = combine(c, op, parse_operand(c));
    if (term && (op == TERM_MATCH || op == TERM_SEARCH)) {
        if (!consume(c, ",")) return refuse(c, "expected a second argument");
        if (!parse_second_operand(c, term)) return NULL;
    }
    return consume(c, ")") ? term : refuse_token(c, "expected `)`");
}

static struct path_term *parse_primary(struct compiler *c)
{
    if (consume(c, "(")) {
        struct path_term *term = parse_logic(c, TERM_OR);
        return consume(c, ")") ? term : refuse_token(c, "expected `)`");
    }
    if (consume(c, "length")) return parse_call(c, TERM_LENGTH);
    if (consume(c, "count")) return parse_call(c, TERM_COUNT);
    if (consume(c, "value")) return parse_call(c, TERM_VALUE);
    if (consume(c, "match")) return parse_call(c, TERM_MATCH);
    if (consume(c, "search")) return parse_call(c, TERM_SEARCH);
    struct path_term *term = allocate(c, sizeof *term);
    if (!term) return NULL;
    if (consume(c, "@") || consume(c, "$")) {
        *term = (struct path_term){.op = TERM_QUERY, .is_from_root = c->at[-1] == '$'};
        return parse_steps(c, term, c->at < c->end && is_name_byte(*c->at)) ? term : NULL;
    }
    const char *behind = c->at;
    while (behind < c->end && is_name_byte(*behind)) behind++;
    if (behind < c->end && *behind == '(')
        return refuse(c, "the functions are length, count, value, match and search");
    term->op = TERM_LITERAL;
    return parse_literal(c, &term->literal) ? term : NULL;
}

/* Every recursion of the parser passes through here. */
static struct path_term *parse_operand(struct compiler *c)
{
    if (++c->nesting > NESTING_MAX) return refuse(c, "nesting is too deep");
    struct path_term *term = parse_primary(c);
    c->nesting--;
    return term;
}

static struct path_term *parse_relation(struct compiler *c)
{
    static const struct {
        char token[4];
        enum path_op op;
        unsigned orders;
        bool negates;
    } relations[] = {
        {"==", TERM_EQUAL, 0, false},
        {"!=", TERM_EQUAL, 0, true},
        {"<=", TERM_ORDER, ORDER_LESS | ORDER_SAME, false},
        {"<", TERM_ORDER, ORDER_LESS, false},
        {">=", TERM_ORDER, ORDER_MORE | ORDER_SAME, false},
        {">", TERM_ORDER, ORDER_MORE, false},
        {"in", TERM_IN, 0, false},
        {"nin", TERM_IN, 0, true},
        {"=~", TERM_REGEX, 0, false},
    };
    bool is_negated = false;
    while (consume(c, "!")) is_negated = !is_negated;
    struct path_term *term = parse_operand(c);
    for (size_t i = 0; i < ARRAY_LEN(relations); i++) {
        if (!consume(c, relations[i].token)) continue;
        term = combine(c, relations[i].op, term);
        if (!term) return NULL;
        term->orders = relations[i].orders;
        if (!parse_second_operand(c, term)) return NULL;
        is_negated ^= relations[i].negates;
        break;
    }
    return is_negated ? combine(c, TERM_NOT, term) : term;
}

/* A chain of `||` or of `&&` is one term, so that its length needs no stack. */
static struct path_term *parse_logic(struct compiler *c, enum path_op op)
{
    struct path_term *first = NULL;
    for (struct path_term **link = &first;; link = &(*link)->next) {
        *link = op == TERM_OR ? parse_logic(c, TERM_AND) : parse_relation(c);
        if (!*link) return NULL;
        if (!consume(c, op == TERM_OR ? "||" : "&&")) return first->next ? combine(c, op, first) : first;
    }
}

/* ---- paths ---- */

bool json_path_compile(struct json_path *path, struct slice text)
{
    memset(path, 0, offsetof(struct json_path, room));
    path->spare = path->room;
    path->spare_bytes = sizeof path->room;
    path->is_legacy =
        text.len == 0 || text.ptr[0] != '$' || (text.len > 1 && text.ptr[1] != '.' && text.ptr[1] != '[');
    path->is_static = path->is_root = text.len == 1 && (text.ptr[0] == '$' || text.ptr[0] == '.');
    if (path->is_root) return true;
    if (text.len == 0) return path_fail(path, "invalid JSON path: it is empty; the root is `$`");

    struct compiler c = {
        .path = path, .begin = text.ptr, .at = text.ptr + !path->is_legacy, .end = text.ptr + text.len};
    struct path_term query = {.op = TERM_QUERY};
    if (parse_steps(&c, &query, path->is_legacy) && c.at < c.end)
        refuse_token(&c, "expected `.` or `[`; write unusual names as ['name']");
    if (path->error[0]) {
        json_path_free(path);
        return false;
    }
    path->steps = query.steps;
    path->is_static = query.is_static;
    for (struct path_step *step = path->steps; step; step = step->next) {
        const bool may_overlap = step->descends || step->first.next;
        path->may_overlap |= may_overlap;
        path->last = step;
        if (!step->next && !may_overlap && step->first.kind == SELECT_NAME)
            path->last_name = step->first.name;
    }
    return true;
}

void json_path_free(struct json_path *path)
{
    if (path->regexes) path_regexes_free(path->regexes);
    path->regexes = NULL;
    while (path->blocks) {
        struct path_block *block = path->blocks;
        path->blocks = block->next;
        free(block);
    }
}
