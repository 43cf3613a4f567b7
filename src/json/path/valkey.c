/* Paths in the commands that a Valkey server has run. valkey-json has a smaller language than RedisJSON, and
 * differs in these points:
 *
 *  - A filter tests the elements of an array, but any other value itself (walk.c).
 *  - A comparison needs two values of one type, even for `!=`. Nulls are only ever equal.
 *  - An index before the start of an array matches nothing (walk.c).
 *
 * A path outside the forms below is refused, so that the replay halts instead of guessing.
 * Tests: test/blackbox/migration/module_streams_test.py. */
#include "json/path/internal.h"

/* ---- the known forms ---- */

static bool is_one_name(const struct path_step *step)
{
    return !step->next && !step->descends && !step->first.next && step->first.kind == SELECT_NAME;
}

/* `@` or `@.name`. */
static bool is_subject(const struct path_term *term)
{
    return term->op == TERM_QUERY && !term->is_from_root && (!term->steps || is_one_name(term->steps));
}

static bool is_scalar(const struct path_term *term)
{
    return term->op == TERM_LITERAL && !json_kind_is_container(json_text_kind(term->literal));
}

static bool is_known_condition(const struct path_term *term)
{
    const struct path_term *first = term->operands;
    switch (term->op) {
    case TERM_OR:
    case TERM_AND:
        while (first && is_known_condition(first)) first = first->next;
        return !first;
    case TERM_NOT: return first->op == TERM_EQUAL && is_known_condition(first);
    case TERM_EQUAL:
    case TERM_ORDER:
        return (is_subject(first) && is_scalar(first->next)) || (is_scalar(first) && is_subject(first->next));
    default: return is_subject(term) && term->steps;
    }
}

static bool is_known_step(const struct path_step *step)
{
    const struct path_selector *selector = &step->first;
    const struct path_selector *next = step->next ? &step->next->first : NULL;
    /* There a filter after a wildcard takes its place, and a union ends at its first failing index. */
    if (selector->kind == SELECT_ALL && !selector->filter && next && next->kind == SELECT_ALL && next->filter)
        return false;
    if (selector->next) {
        while (selector && selector->kind == step->first.kind) selector = selector->next;
        return !selector && !step->descends &&
               (step->first.kind == SELECT_NAME || (step->first.kind == SELECT_INDEX && !next));
    }
    if (selector->kind == SELECT_SLICE) return selector->stride > 0;
    return selector->kind != SELECT_ALL || !selector->filter || is_known_condition(selector->filter);
}

bool json_path_adapt_to_valkey(struct json_path *path, struct slice text)
{
    bool is_known = !path->is_legacy || text.ptr[0] != '$';
    for (const struct path_step *step = path->steps; step; step = step->next) {
        is_known &= is_known_step(step);
        if (step->descends) path->last_name = SLICE(""); /* it adds no members there */
    }
    path->is_of_valkey = true;
    return is_known || path_fail(path, "weft cannot tell what this path means to valkey-json");
}

/* ---- conditions ---- */

/* False: the operand has no value. */
static bool find_operand(struct path_run *run, const struct path_term *term, struct json_node current,
                         struct json_node *value)
{
    struct json_child child = {.node = current};
    if (term->op == TERM_LITERAL)
        child.node = json_node_of_text(term->literal);
    else if (term->steps && !path_member(run, current, term->steps->first.name, &child))
        return false;
    *value = child.node;
    return true;
}

static bool compares(struct path_run *run, const struct path_term *term, struct json_node current,
                     unsigned orders)
{
    struct json_node left, right;
    if (!find_operand(run, term->operands, current, &left) ||
        !find_operand(run, term->operands->next, current, &right))
        return false;
    return path_compare(run, left, right) & orders &&
           (json_node_kind(left) != JSON_NULL || orders == ORDER_SAME);
}

bool path_test_as_valkey(struct path_run *run, const struct path_term *term, struct json_node current)
{
    const struct path_term *operand = term->operands;
    struct json_node found;
    switch (term->op) {
    case TERM_OR:
    case TERM_AND:
        while (operand && path_test_as_valkey(run, operand, current) == (term->op == TERM_AND))
            operand = operand->next;
        return !operand == (term->op == TERM_AND);
    case TERM_NOT: return compares(run, operand, current, ORDER_LESS | ORDER_MORE);
    case TERM_EQUAL: return compares(run, term, current, ORDER_SAME);
    case TERM_ORDER: return compares(run, term, current, term->orders);
    default: return find_operand(run, term, current, &found);
    }
}
