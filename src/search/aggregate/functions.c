/* See functions.h. The functions of numbers and places are here too. */
#include "search/aggregate/functions.h"

#include <math.h>

#include "base/number.h"
#include "types/geohash.h"

#define BLOCK_BYTES      4096U
#define RESULT_BYTES_MAX (1U << 20)

void *function_alloc(const struct function_call *call, size_t bytes)
{
    struct evaluator *evaluator = call->evaluator;
    bytes = (bytes + 7) & ~(size_t)7;
    evaluator->row_bytes += bytes;
    if (!evaluator->at || bytes > (size_t)(evaluator->end - evaluator->at)) {
        /* A block that holds all that this row has needed can be reused for the next row. */
        const size_t len = evaluator->row_bytes + BLOCK_BYTES;
        char *block = search_alloc(evaluator->run->arena, len, 1);
        if (!block) {
            run_lack_memory(evaluator->run);
            return NULL;
        }
        evaluator->kept = evaluator->at = block;
        evaluator->end = block + len;
    }
    evaluator->at += bytes;
    return evaluator->at - bytes;
}

bool function_check_size(const struct function_call *call, size_t bytes)
{
    if (bytes <= RESULT_BYTES_MAX) return true;
    call->evaluator->run->has_failed = true;
    return search_fail(call->evaluator->run->error, "The result of %s() is too large: the limit is %u bytes",
                       call->function->name, RESULT_BYTES_MAX);
}

static struct search_value call_math(const struct function_call *call)
{
    double number;
    return value_of_number(value_to_number(call->values[0], &number) ? call->function->math(number) : NAN);
}

static struct search_value call_exists(const struct function_call *call)
{
    return value_of_number(call->values[0].kind != SEARCH_NULL);
}

static struct search_value call_to_number(const struct function_call *call)
{
    double number;
    return value_to_number(call->values[0], &number) ? value_of_number(number) : value_null();
}

static bool parse_point(struct slice text, struct geo_point *point)
{
    size_t end = 0;
    while (end < text.len && text.ptr[end] != ',' && text.ptr[end] != ' ') end++;
    size_t start = end + 1;
    while (start < text.len && text.ptr[start] == ' ') start++;
    return start < text.len && number_parse_double(text.ptr, end, &point->longitude) &&
           number_parse_double(text.ptr + start, text.len - start, &point->latitude);
}

/* A point is the string "longitude,latitude", or two numbers. */
static bool take_point(const struct function_call *call, size_t *at, struct geo_point *point)
{
    if (*at == call->count) return false;
    const struct search_value first = call->values[(*at)++];
    if (first.kind == SEARCH_STRING && parse_point(first.string, point)) return true;
    return *at < call->count && value_to_number(first, &point->longitude) &&
           value_to_number(call->values[(*at)++], &point->latitude);
}

static struct search_value call_geodistance(const struct function_call *call)
{
    struct geo_point a, b;
    size_t at = 0;
    call->evaluator->run->work -= 15;
    if (!take_point(call, &at, &a) || !take_point(call, &at, &b) || at < call->count)
        return value_of_number(NAN);
    return value_of_number(round(geo_distance(a, b) * 100) / 100);
}

static const struct search_function number_functions[] = {
    {"abs", 1, 1, .call = call_math, .math = fabs},
    {"ceil", 1, 1, .call = call_math, .math = ceil},
    {"floor", 1, 1, .call = call_math, .math = floor},
    {"log", 1, 1, .call = call_math, .math = log},
    {"log2", 1, 1, .call = call_math, .math = log2},
    {"exp", 1, 1, .call = call_math, .math = exp},
    {"sqrt", 1, 1, .call = call_math, .math = sqrt},
    {"exists", 1, 1, .call = call_exists},
    {"to_number", 1, 1, .call = call_to_number},
    {"geodistance", 2, 4, .call = call_geodistance},
    {"case", 3, 3, .call = NULL},
    {0},
};

const struct search_function *function_find(struct slice name)
{
    const struct search_function *const lists[] = {number_functions, search_string_functions,
                                                   search_time_functions};
    for (size_t i = 0; i < ARRAY_LEN(lists); i++)
        for (const struct search_function *function = lists[i]; function->name; function++)
            if (search_is_word(name, function->name)) return function;
    return NULL;
}
