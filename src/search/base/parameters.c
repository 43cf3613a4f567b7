/* See parameters.h. */
#include "search/base/parameters.h"

#include <stdlib.h>

/* Without a limit, a short query could multiply a long value by naming it many times. */
#define REPEATED_BYTES_MAX (16U << 20)

static int compare_names(const void *left, const void *right)
{
    const struct slice *a = *(const struct slice *const *)left, *b = *(const struct slice *const *)right;
    const int order = slice_compare(*a, *b);
    return order ? order : (a > b) - (a < b);
}

bool parameters_init(struct search_parameters *parameters, const struct slice *pairs, size_t pair_count,
                     struct search_arena *arena)
{
    *parameters = (struct search_parameters){.count = pair_count, .bytes_left = REPEATED_BYTES_MAX};
    if (pair_count == 0) return true;
    parameters->names = (const struct slice **)search_alloc(arena, pair_count, sizeof *parameters->names);
    if (!parameters->names) return false;
    for (size_t i = 0; i < pair_count; i++) {
        parameters->names[i] = &pairs[2 * i];
        parameters->bytes_left += pairs[2 * i + 1].len;
    }
    qsort((void *)parameters->names, pair_count, sizeof *parameters->names, compare_names);
    return true;
}

bool parameters_look_up(struct search_parameters *parameters, struct slice name, struct slice *value,
                        struct search_error *error)
{
    size_t low = 0, high = parameters->count;
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (slice_compare(*parameters->names[middle], name) <= 0)
            low = middle + 1;
        else
            high = middle;
    }
    if (low == 0 || !slice_equal(*parameters->names[low - 1], name))
        return search_fail(error, "No such parameter `%.*s`", SEARCH_SHOWN(name));
    *value = parameters->names[low - 1][1];
    if (value->len > parameters->bytes_left)
        return search_fail(error, "The query repeats more than %u bytes of parameters", REPEATED_BYTES_MAX);
    parameters->bytes_left -= value->len;
    return true;
}
