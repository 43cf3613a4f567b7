/* The values of a query's $parameters. See parser.h. */
#include <stdlib.h>

#include "search/query/parser.h"

/* Without a limit, a short query could multiply a long value by naming it many times. */
#define REPEATED_BYTES_MAX (16U << 20)

static int compare_names(const void *left, const void *right)
{
    const struct slice *a = *(const struct slice *const *)left, *b = *(const struct slice *const *)right;
    const int order = slice_compare(*a, *b);
    return order ? order : (a > b) - (a < b);
}

bool parser_index_parameters(struct parser *parser)
{
    const size_t count = parser->options->parameter_count;
    parser->parameter_bytes_left = REPEATED_BYTES_MAX;
    if (count == 0) return true;
    parser->parameters = (const struct slice **)parser_alloc(parser, count, sizeof *parser->parameters);
    if (!parser->parameters) return false;
    for (size_t i = 0; i < count; i++) {
        parser->parameters[i] = &parser->options->parameters[2 * i];
        parser->parameter_bytes_left += parser->parameters[i][1].len;
    }
    qsort((void *)parser->parameters, count, sizeof *parser->parameters, compare_names);
    return true;
}

/* Of several with this name, the last one counts. */
bool parser_look_up(struct parser *parser, struct slice name, struct slice *value)
{
    size_t low = 0, high = parser->options->parameter_count;
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (slice_compare(*parser->parameters[middle], name) <= 0)
            low = middle + 1;
        else
            high = middle;
    }
    if (low == 0 || !slice_equal(*parser->parameters[low - 1], name))
        return search_fail(parser->error, "No such parameter `%.*s`", SEARCH_SHOWN(name));
    *value = parser->parameters[low - 1][1];
    if (value->len > parser->parameter_bytes_left)
        return search_fail(parser->error, "The query repeats more than %u bytes of parameters",
                           REPEATED_BYTES_MAX);
    parser->parameter_bytes_left -= value->len;
    return true;
}

bool parser_value(struct parser *parser, struct slice *value)
{
    if (parser_take(parser, "$")) return parser_look_up(parser, parser_word(parser), value);
    if (parser_take_quoted(parser, value)) return parser_unescape(parser, value);
    *value = parser_argument(parser);
    return value->len ? parser_unescape(parser, value) : parser_fail(parser, "expected a value");
}
