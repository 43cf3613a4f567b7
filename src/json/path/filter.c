/* Evaluates the terms of a filter. A node without text stands for no value. The matches of a query are never
 * stored: a relation visits them until it finds a pair that satisfies it. See internal.h. */
#include "base/number.h"
#include "json/path/internal.h"
#include "json/text/number.h"
#include "json/text/parse.h"

#define NO_VALUE ((struct json_node){0})

struct slice path_unquote(struct path_run *run, struct slice string, unsigned slot)
{
    const struct slice bytes = json_unquote(string, &run->strings[slot]);
    if (run->strings[slot].failed) path_fail_memory(run->path);
    path_spend(run, 1 + string.len / PATH_DECODED_BYTES);
    return bytes;
}

/* On a cluster member, a number or string can consist of several rows. */
static struct slice text_of(struct path_run *run, struct json_node scalar, unsigned slot)
{
    if (!scalar.group) return scalar.text;
    const struct slice text = json_node_text(scalar, &run->texts[slot]);
    if (run->texts[slot].failed) path_fail_memory(run->path);
    path_spend(run, text.len);
    return text;
}

static bool is_kind(struct json_node node, enum json_kind kind)
{
    return node.text.ptr && json_node_kind(node) == kind;
}

/* ---- comparing ---- */

#define ORDER_OF(a, b) ((a) < (b) ? ORDER_LESS : (a) > (b) ? ORDER_MORE : ORDER_SAME)

unsigned path_compare(struct path_run *run, struct json_node a, struct json_node b)
{
    const enum json_kind kind = json_node_kind(a);
    if (kind != json_node_kind(b) || json_kind_is_container(kind)) return 0;
    a.text = text_of(run, a, 0);
    b.text = text_of(run, b, 1);
    if (kind == JSON_NUMBER) {
        const struct json_number x = json_number_read(a.text), y = json_number_read(b.text);
        path_spend(run, (a.text.len + b.text.len) / PATH_DECODED_BYTES);
        return x.is_integer && y.is_integer ? ORDER_OF(x.integer, y.integer) : ORDER_OF(x.real, y.real);
    }
    if (kind != JSON_STRING) return ORDER_OF(a.text.ptr[0], b.text.ptr[0]); /* false is less than true */
    const struct slice x = path_unquote(run, a.text, 0), y = path_unquote(run, b.text, 1);
    const int order = slice_compare(x, y);
    return ORDER_OF(order, 0);
}

static bool are_equal(struct path_run *run, struct json_node a, struct json_node b)
{
    const enum json_kind kind = json_node_kind(a);
    if (kind != json_node_kind(b)) return false;
    if (kind == JSON_NUMBER) return path_compare(run, a, b) == ORDER_SAME;
    if (!json_kind_is_container(kind)) {
        const struct slice x = text_of(run, a, 0), y = text_of(run, b, 1);
        return x.len == y.len && path_spend(run, x.len / PATH_SKIPPED_BYTES) && slice_equal(x, y);
    }
    if (path_count(run, a) != path_count(run, b)) return false;
    struct json_iter in_a, in_b;
    struct json_child x, y;
    json_iter_begin(&in_a, a, 0);
    json_iter_begin(&in_b, b, 0);
    while (path_next(run, &in_a, &x) && path_next(run, &in_b, &y)) {
        if (kind == JSON_OBJECT && !slice_equal(x.name, y.name) && !path_member(run, b, x.name, &y))
            return false;
        if (!are_equal(run, x.node, y.node)) return false;
    }
    return true;
}

static bool contains(struct path_run *run, struct json_node array, struct json_node value)
{
    if (!is_kind(array, JSON_ARRAY)) return false;
    struct json_iter iter;
    struct json_child child;
    for (json_iter_begin(&iter, array, 0); path_next(run, &iter, &child);)
        if (are_equal(run, child.node, value)) return true;
    return false;
}

static bool matches(struct path_run *run, const struct path_term *term, struct json_node subject,
                    struct json_node pattern)
{
    return is_kind(subject, JSON_STRING) && is_kind(pattern, JSON_STRING) &&
           path_regex_prepare(run, term, text_of(run, pattern, 0)) &&
           path_regex_matches(run, term, text_of(run, subject, 0));
}

/* ---- values ---- */

struct tally {
    uint64_t count, limit;
    struct json_node only; /* if `count` is 1 */
};

static bool add_to_tally(void *context, struct json_node node, struct json_location location)
{
    struct tally *tally = context;
    tally->only = tally->count ? NO_VALUE : node;
    return ++tally->count < tally->limit;
}

static bool visit_values(struct path_run *run, const struct path_term *term, struct json_node current,
                         json_path_visit *visit, void *context);

static uint64_t count_values(struct path_run *run, const struct path_term *term, struct json_node current,
                             uint64_t limit)
{
    struct tally tally = {.limit = limit};
    visit_values(run, term, current, add_to_tally, &tally);
    return tally.count;
}

static struct json_node only_match(struct path_run *run, const struct path_term *query,
                                   struct json_node current)
{
    if (!query->steps && !query->is_from_root) return current;
    for (size_t i = 0; query->is_from_root && i < ARRAY_LEN(run->known); i++)
        if (run->known[i].query == query) return run->known[i].node;
    struct tally tally = {.limit = 2};
    path_query(run, query, current, add_to_tally, &tally);
    if (query->is_from_root && run->known_count < ARRAY_LEN(run->known))
        run->known[run->known_count++] = (struct path_known){query, tally.only};
    return tally.only;
}

/* The term's value, if it has exactly one. That of a computed number is in `digits`. */
static struct json_node value_of(struct path_run *run, const struct path_term *term, struct json_node current,
                                 char digits[NUMBER_I64_MAX])
{
    if (term->op == TERM_LITERAL) return json_node_of_text(term->literal);
    if (term->op == TERM_QUERY) return only_match(run, term, current);
    if (term->op >= TERM_OR)
        return json_node_of_text(path_test(run, term, current) ? SLICE("true") : SLICE("false"));
    if (!path_spend(run, 1)) return NO_VALUE;
    uint64_t count = 0;
    if (term->op == TERM_COUNT) {
        count = count_values(run, term->operands, current, UINT64_MAX);
    } else {
        const struct json_node value = value_of(run, term->operands, current, digits);
        if (term->op == TERM_VALUE || !value.text.ptr) return value;
        if (json_node_kind(value) == JSON_STRING) {
            const struct slice bytes = path_unquote(run, text_of(run, value, 0), 0);
            for (size_t i = 0; i < bytes.len; i++) count += (bytes.ptr[i] & 0xc0) != 0x80;
        } else if (json_kind_is_container(json_node_kind(value))) {
            count = path_count(run, value);
        } else {
            return NO_VALUE;
        }
    }
    return json_node_of_text((struct slice){digits, number_format_u64(digits, count)});
}

static bool may_have_several(const struct path_term *term)
{
    return term->op == TERM_QUERY && !term->is_static;
}

/* False: the visitor has stopped it. */
static bool visit_values(struct path_run *run, const struct path_term *term, struct json_node current,
                         json_path_visit *visit, void *context)
{
    if (may_have_several(term)) return path_query(run, term, current, visit, context);
    char digits[NUMBER_I64_MAX];
    const struct json_node value = value_of(run, term, current, digits);
    return !value.text.ptr || visit(context, value, (struct json_location){0});
}

/* ---- conditions ---- */

struct relation {
    struct path_run *run;
    const struct path_term *term;
    enum path_op op;
    struct json_node current, left;
};

static bool fails_for_right(void *context, struct json_node right, struct json_location location)
{
    const struct relation *r = context;
    if (r->op == TERM_ORDER) return !(path_compare(r->run, r->left, right) & r->term->orders);
    if (r->op == TERM_EQUAL) return !are_equal(r->run, r->left, right);
    if (r->op == TERM_IN) return !contains(r->run, right, r->left);
    return !matches(r->run, r->term, r->left, right);
}

static bool fails_for_left(void *context, struct json_node left, struct json_location location)
{
    struct relation *r = context;
    r->left = left;
    return visit_values(r->run, r->term->operands->next, r->current, fails_for_right, r);
}

static bool holds(struct path_run *run, const struct path_term *term, struct json_node current)
{
    const struct path_term *operand = term->operands;
    if (term->op == TERM_LITERAL) return term->literal.ptr[0] != 'f';
    if (term->op < TERM_OR) return count_values(run, term, current, 1) > 0;
    if (term->op == TERM_NOT) return !path_test(run, operand, current);
    if (term->op == TERM_OR || term->op == TERM_AND) {
        const bool decisive = term->op == TERM_OR;
        for (; operand; operand = operand->next)
            if (path_test(run, operand, current) == decisive) return decisive;
        return !decisive;
    }
    if (term->op == TERM_MATCH || term->op == TERM_SEARCH) {
        char digits[2][NUMBER_I64_MAX];
        const struct json_node subject = value_of(run, operand, current, digits[0]);
        return matches(run, term, subject, value_of(run, operand->next, current, digits[1]));
    }
    struct relation relation = {run, term, term->op, current, NO_VALUE};
    /* Several matches on the right of `in` are themselves the list. */
    if (term->op == TERM_IN && may_have_several(operand->next) &&
        count_values(run, operand->next, current, 2) > 1)
        relation.op = TERM_EQUAL;
    return !visit_values(run, operand, current, fails_for_left, &relation);
}

bool path_test(struct path_run *run, const struct path_term *term, struct json_node current)
{
    if (!path_enter(run)) return false;
    const bool result = holds(run, term, current);
    run->nesting--;
    return result;
}
