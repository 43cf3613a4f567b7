/* Evaluates an expression for one row. */
#include "search/aggregate/expression.h"

#include <math.h>

#include "search/aggregate/functions.h"

static struct search_value evaluate(const struct expression *node, const struct table_cell *row,
                                    struct evaluator *evaluator);

static bool is_true(struct search_value value)
{
    switch (value.kind) {
    case SEARCH_NUMBER: return value.number != 0;
    case SEARCH_STRING: return value.string.len > 0;
    case SEARCH_LIST: return value.list.count > 0;
    default: return false;
    }
}

/* A string beside a number is compared as a number if it is one. Otherwise both are compared as text. */
static int compare_mixed(struct search_value a, struct search_value b)
{
    if (a.kind == SEARCH_STRING && b.kind == SEARCH_NUMBER) return -compare_mixed(b, a);
    char text[SEARCH_NUMBER_MAX];
    double number;
    if (a.kind == SEARCH_NUMBER && b.kind == SEARCH_STRING) {
        if (value_to_number(b, &number))
            b = value_of_number(number);
        else
            a = value_of_string((struct slice){text, search_format_number(a.number, text)});
    }
    const int order = search_value_compare(&a, &b);
    return (order > 0) - (order < 0);
}

static bool is_unordered(struct search_value value)
{
    return value.kind == SEARCH_NULL || (value.kind == SEARCH_NUMBER && isnan(value.number));
}

static bool compare(enum expression_operator how, struct search_value a, struct search_value b)
{
    const int order = compare_mixed(a, b);
    if (how == OPERATOR_EQUAL || how == OPERATOR_UNEQUAL) return (order == 0) == (how == OPERATOR_EQUAL);
    if (is_unordered(a) || is_unordered(b)) return false;
    if (order == 0) return how == OPERATOR_AT_MOST || how == OPERATOR_AT_LEAST;
    return (order < 0) == (how == OPERATOR_AT_MOST || how == OPERATOR_LESS);
}

static struct search_value calculate(enum expression_operator how, struct search_value a,
                                     struct search_value b)
{
    double x, y;
    if (!value_to_number(a, &x) || !value_to_number(b, &y)) return value_null();
    switch (how) {
    case OPERATOR_ADD: return value_of_number(x + y);
    case OPERATOR_SUBTRACT: return value_of_number(x - y);
    case OPERATOR_MULTIPLY: return value_of_number(x * y);
    case OPERATOR_DIVIDE: return value_of_number(y == 0 ? NAN : x / y);
    case OPERATOR_MODULO: return value_of_number(fmod(x, y));
    default: DCHECK(how == OPERATOR_POWER); return value_of_number(pow(x, y));
    }
}

static struct search_value evaluate_chain(const struct expression *node, const struct table_cell *row,
                                          struct evaluator *evaluator)
{
    struct search_value value = evaluate(node, row, evaluator);
    for (node = node->next; node; node = node->next) {
        const enum expression_operator how = node->joined_by;
        if (how == OPERATOR_OR)
            value = value_of_number(is_true(value) || is_true(evaluate(node, row, evaluator)));
        else if (how == OPERATOR_AND)
            value = value_of_number(is_true(value) && is_true(evaluate(node, row, evaluator)));
        else if (how < OPERATOR_ADD)
            value = value_of_number(compare(how, value, evaluate(node, row, evaluator)));
        else
            value = calculate(how, value, evaluate(node, row, evaluator));
    }
    return value;
}

static struct search_value evaluate_call(const struct expression *node, const struct table_cell *row,
                                         struct evaluator *evaluator)
{
    const struct expression *argument = node->first;
    if (!node->function->call) {
        const bool holds = is_true(evaluate(argument, row, evaluator));
        return evaluate(holds ? argument->next : argument->next->next, row, evaluator);
    }
    struct search_value values[EXPRESSION_ARGUMENTS_MAX];
    struct function_call call = {node->function, values, 0, evaluator};
    for (; argument; argument = argument->next) values[call.count++] = evaluate(argument, row, evaluator);
    evaluator->run->work -= 5;
    return evaluator->run->has_failed ? value_null() : node->function->call(&call);
}

static struct search_value evaluate_node(const struct expression *node, const struct table_cell *row,
                                         struct evaluator *evaluator)
{
    switch (node->kind) {
    case EXPRESSION_CONSTANT: return node->constant;
    case EXPRESSION_PROPERTY: return table_unpack(row[node->slot]);
    case EXPRESSION_CHAIN: return evaluate_chain(node->first, row, evaluator);
    case EXPRESSION_CALL: return evaluate_call(node, row, evaluator);
    case EXPRESSION_NOT: return value_of_number(!is_true(evaluate(node->first, row, evaluator)));
    default: return calculate(OPERATOR_SUBTRACT, value_of_number(0), evaluate(node->first, row, evaluator));
    }
}

static struct search_value evaluate(const struct expression *node, const struct table_cell *row,
                                    struct evaluator *evaluator)
{
    const struct search_value value = evaluate_node(node, row, evaluator);
    evaluator->run->work -= value_work(value);
    return value;
}

static void end_row(struct evaluator *evaluator, bool keeps_memory)
{
    if (keeps_memory) evaluator->kept = evaluator->at;
    evaluator->at = evaluator->kept;
    evaluator->row_bytes = 0;
}

struct search_value expression_compute(const struct expression *expression, const struct table_cell *row,
                                       struct evaluator *evaluator)
{
    const struct search_value value = evaluate(expression, row, evaluator);
    end_row(evaluator, value.kind == SEARCH_STRING || value.kind == SEARCH_LIST);
    return value;
}

bool expression_holds(const struct expression *expression, const struct table_cell *row,
                      struct evaluator *evaluator)
{
    const bool holds = is_true(evaluate(expression, row, evaluator));
    end_row(evaluator, false);
    return holds;
}
