/* The functions that an expression can call. */
#ifndef WEFT_SEARCH_AGGREGATE_FUNCTIONS_H
#define WEFT_SEARCH_AGGREGATE_FUNCTIONS_H

#include "search/aggregate/expression.h"

struct function_call {
    const struct search_function *function;
    const struct search_value *values;
    size_t count;
    struct evaluator *evaluator;
};

struct search_function {
    const char *name;
    uint8_t min_arguments, max_arguments;
    struct search_value (*call)(const struct function_call *call); /* NULL: case(), which is lazy */
    double (*math)(double number);
    int variant; /* for functions that share `call` */
};

/* Each ends with an entry that has no name. */
extern const struct search_function search_string_functions[], search_time_functions[];

const struct search_function *function_find(struct slice name); /* in any letter case; or NULL */

/* These set run->has_failed if they fail. The memory is not zeroed. */
void *function_alloc(const struct function_call *call, size_t bytes);
bool function_check_size(const struct function_call *call, size_t bytes); /* of a result that may grow */

#endif
