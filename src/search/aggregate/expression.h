/* The expressions of APPLY and FILTER. An operand of the wrong type gives null, not an error. */
#ifndef WEFT_SEARCH_AGGREGATE_EXPRESSION_H
#define WEFT_SEARCH_AGGREGATE_EXPRESSION_H

#include "search/aggregate/columns.h"
#include "search/aggregate/run.h"
#include "search/base/parameters.h"

#define EXPRESSION_ARGUMENTS_MAX 32U

enum expression_kind {
    EXPRESSION_CONSTANT,
    EXPRESSION_PROPERTY,
    EXPRESSION_CHAIN,
    EXPRESSION_CALL,
    EXPRESSION_NOT,
    EXPRESSION_NEGATE
};

enum expression_operator {
    OPERATOR_OR,
    OPERATOR_AND,
    OPERATOR_EQUAL,
    OPERATOR_UNEQUAL,
    OPERATOR_AT_MOST,
    OPERATOR_AT_LEAST,
    OPERATOR_LESS,
    OPERATOR_GREATER,
    OPERATOR_ADD,
    OPERATOR_SUBTRACT,
    OPERATOR_MULTIPLY,
    OPERATOR_DIVIDE,
    OPERATOR_MODULO,
    OPERATOR_POWER,
};

/* A chain folds its operands from left to right, so a long sum needs no deep recursion. */
struct expression {
    uint8_t kind;
    uint8_t joined_by; /* in a chain, the operator before this operand */
    uint32_t slot;
    struct search_value constant;
    const struct search_function *function;
    struct expression *first, *next; /* its first operand, and its parent's next one */
};

/* NULL: see `error`. */
const struct expression *expression_parse(struct slice text, struct columns *columns,
                                          struct search_parameters *parameters, struct search_error *error);

/* Functions make their strings and lists in [kept, at), which is reused unless the result needs it. */
struct evaluator {
    struct aggregate_run *run;
    char *kept, *at, *end;
    size_t row_bytes;
};

/* A failure sets run->has_failed. */
struct search_value expression_compute(const struct expression *expression, const struct table_cell *row,
                                       struct evaluator *evaluator);
bool expression_holds(const struct expression *expression, const struct table_cell *row,
                      struct evaluator *evaluator);

#endif
