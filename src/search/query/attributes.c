/* The attributes of a part of a query, as in `=>{$weight: 2; $slop: 1}`. See parser.h. */
#include <math.h>

#include "base/number.h"
#include "search/query/parser.h"

static bool parse_flag(struct slice text, bool *flag)
{
    *flag = search_is_word(text, "true") || search_is_word(text, "1");
    return *flag || search_is_word(text, "false") || search_is_word(text, "0");
}

static bool set_weight(struct query_node *node, struct slice value)
{
    return number_parse_double(value.ptr, value.len, &node->weight) && node->weight >= 0 &&
           isfinite(node->weight);
}

/* As in Redis, a phrase in quotes stays exact. */
static bool set_slop(struct query_node *node, struct slice value)
{
    int64_t slop;
    if (!number_parse_i64(value.ptr, value.len, &slop) || slop < -1) return false;
    if (node->kind == QUERY_AND)
        node->phrase.slop = slop < 0 || slop > PARSER_ANY_SLOP ? PARSER_ANY_SLOP : (uint32_t)slop;
    return true;
}

static bool set_order(struct query_node *node, struct slice value)
{
    bool is_in_order;
    if (!parse_flag(value, &is_in_order)) return false;
    if (node->kind == QUERY_AND) node->phrase.is_in_order = is_in_order;
    return true;
}

static bool apply(struct parser *parser, struct query_node *node, struct slice name, struct slice value)
{
    bool is_valid = true;
    if (search_is_word(name, "weight")) {
        is_valid = set_weight(node, value);
    } else if (search_is_word(name, "slop")) {
        is_valid = set_slop(node, value);
    } else if (search_is_word(name, "inorder")) {
        is_valid = set_order(node, value);
    } else if (search_is_word(name, "phonetic")) {
        bool is_phonetic;
        is_valid = parse_flag(value, &is_phonetic);
        if (is_phonetic) return search_refuse(parser->error, "phonetic matching");
    } else if (search_is_word(name, "yield_distance_as")) {
        if (node->kind == QUERY_NEAR)
            node->near.alias = value;
        else if (node->kind != QUERY_NOTHING)
            return search_fail(parser->error, "Invalid attribute %.*s: it must follow KNN or VECTOR_RANGE",
                               SEARCH_SHOWN(name));
    } else if (!parser_is_vector_hint(name)) {
        return search_fail(parser->error, "Invalid attribute %.*s", SEARCH_SHOWN(name));
    }
    return is_valid || search_fail(parser->error, "Invalid value (%.*s) for `%.*s`", SEARCH_SHOWN(value),
                                   SEARCH_SHOWN(name));
}

static bool read_list(struct parser *parser, struct query_node *node)
{
    while (!parser_take(parser, "}")) {
        if (parser_take(parser, ";")) continue;
        if (!parser_take(parser, "$")) return parser_fail(parser, "expected `}` or an $attribute");
        const struct slice name = parser_word(parser);
        struct slice value;
        if (!parser_expect(parser, ":") || !parser_value(parser, &value) || !apply(parser, node, name, value))
            return false;
    }
    return true;
}

bool parser_attributes(struct parser *parser, struct query_node *node)
{
    struct query_node dropped = {.kind = QUERY_NOTHING};
    while (!parser_has_failed(parser) && parser_take_arrow(parser, "{"))
        read_list(parser, node ? node : &dropped);
    return !parser_has_failed(parser);
}
