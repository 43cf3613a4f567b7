/* KNN and VECTOR_RANGE. See parser.h. */
#include <math.h>

#include "base/number.h"
#include "search/query/parser.h"

#define VECTOR_ERROR "Error parsing vector similarity query: "

/* These tune an approximate search, so an exact one ignores them. */
bool parser_is_vector_hint(struct slice name)
{
    static const char *const hints[] = {"EF_RUNTIME",         "EPSILON",
                                        "HYBRID_POLICY",      "BATCH_SIZE",
                                        "SHARD_K_RATIO",      "SEARCH_WINDOW_SIZE",
                                        "USE_SEARCH_HISTORY", "SEARCH_BUFFER_CAPACITY"};
    for (size_t i = 0; i < ARRAY_LEN(hints); i++)
        if (search_is_word(name, hints[i])) return true;
    return false;
}

static bool read_blob(struct parser *parser, const struct schema_field *field, struct slice *blob)
{
    if (field->kind != FIELD_VECTOR)
        return search_fail(parser->error, "Syntax error at offset %td near %.*s: expected a VECTOR field",
                           parser->at - parser->begin, SEARCH_SHOWN(field->name));
    if (!parser_take(parser, "$")) return parser_fail(parser, "expected a $parameter with the vector");
    if (!parser_look_up(parser, parser_word(parser), blob)) return false;
    const size_t expected = vector_blob_bytes(field->shape);
    if (blob->len != expected)
        return search_fail(parser->error,
                           VECTOR_ERROR
                           "query vector blob size (%zu) does not match index's expected size (%zu).",
                           blob->len, expected);
    return vector_is_finite(field->shape, blob->ptr) ||
           search_fail(parser->error, VECTOR_ERROR "an element of the query vector is infinite or NaN");
}

static struct query_node *near(struct parser *parser, int field, double radius)
{
    struct slice blob = {0};
    if (!read_blob(parser, &parser->schema->fields[field], &blob)) return NULL;
    struct query_node *node = parser_leaf(parser, QUERY_NEAR, field);
    if (!node) return NULL;
    node->near.blob = blob;
    node->near.radius = radius;
    node->near.alias = SLICE("");
    return node;
}

struct query_node *parser_vector_range(struct parser *parser, int field)
{
    double radius;
    if (!parser_number(parser, &radius)) return NULL;
    struct query_node *node = near(parser, field, radius);
    return node && parser_expect(parser, "]") ? node : NULL;
}

static bool read_k(struct parser *parser)
{
    parser_skip_spaces(parser);
    const char *start = parser->at;
    struct slice text;
    if (!parser_value(parser, &text)) return false;
    if (number_parse_u64(text.ptr, text.len, &parser->query->k)) return true;
    parser->at = start;
    return parser_fail(parser, "KNN needs a whole number of results, from 0");
}

static bool read_options(struct parser *parser, struct query_node *node)
{
    while (!parser_take(parser, "]")) {
        const char *start = parser->at;
        const struct slice name = parser_word(parser);
        if (search_is_word(name, "AS") || search_is_word(name, "YIELD_DISTANCE_AS")) {
            if (!parser_value(parser, &node->near.alias)) return false;
        } else if (!parser_is_vector_hint(name)) {
            parser->at = start;
            return parser_fail(parser, "expected `]`, AS or an option of KNN");
        } else if (parser_argument(parser).len == 0) {
            return parser_fail(parser, "expected a value");
        }
    }
    return true;
}

static bool set_default_alias(struct parser *parser, struct query_node *node, struct slice name)
{
    struct buffer *alias = &parser->scratch;
    buffer_clear(alias);
    BUFFER_APPEND_LITERAL(alias, "__");
    buffer_append(alias, name.ptr, name.len);
    BUFFER_APPEND_LITERAL(alias, "_score");
    node->near.alias = (struct slice){alias->begin, buffer_len(alias)};
    return (!alias->failed && search_copy(parser->arena, &node->near.alias)) ||
           search_lack_memory(parser->error);
}

bool parser_knn(struct parser *parser)
{
    if (!parser_take_keyword(parser, "KNN")) return parser_fail(parser, "expected KNN");
    if (!read_k(parser) || !parser_expect(parser, "@")) return false;
    const int field = parser_find_field(parser, parser_argument(parser));
    struct query_node *node = field < 0 ? NULL : near(parser, field, INFINITY);
    if (!node || !set_default_alias(parser, node, parser->schema->fields[field].name) ||
        !read_options(parser, node) || !parser_attributes(parser, node))
        return false;
    *(node->kind == QUERY_NEAR ? &parser->query->knn : &parser->query->root) = node;
    return true;
}
