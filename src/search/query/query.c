/* The operators of a query, and how tightly they bind. See query.h.
 *
 *   query          dialect 1       dialect 2
 *   a b | c d      (a b) | (c d)   (a b) | (c d)
 *   a* b | c       a* (b | c)      (a* b) | c
 *   -a b           -(a b)          (-a) b
 *   @f:a b | c     @f:(a b | c)    ((@f:a) b) | c
 *
 * In dialect 1 a run of plain words binds tightest, then `|`, then a field, then a space. */
#include "search/query/parser.h"

static struct query_node *operand(struct parser *parser);

static bool is_dialect_1(const struct parser *parser)
{
    return parser->options->dialect == 1;
}

static bool take_bar(struct parser *parser)
{
    return !parser_has_failed(parser) && parser_next(parser) == '|' && parser_take_here(parser, '|');
}

/* Whether another operand follows, which does not begin with one of `stops`. */
static bool continues(struct parser *parser, const char *stops)
{
    if (parser_has_failed(parser)) return false;
    const int next = parser_next(parser);
    return next != PARSER_END && !strchr(")|=", next) && !strchr(stops, next);
}

static struct query_node *union_of_operands(struct parser *parser)
{
    struct parser_list list = {0};
    do parser_append(&list, operand(parser));
    while (take_bar(parser));
    return parser_join(parser, QUERY_OR, list);
}

static struct query_node *intersection(struct parser *parser, const char *stops)
{
    struct parser_list list = {0};
    do parser_append(&list, is_dialect_1(parser) ? union_of_operands(parser) : operand(parser));
    while (continues(parser, stops));
    return parser_join(parser, QUERY_AND, list);
}

static struct query_node *expression(struct parser *parser)
{
    struct parser_list list = {0};
    do parser_append(&list, intersection(parser, ""));
    while (take_bar(parser));
    return parser_join(parser, QUERY_OR, list);
}

static struct query_node *run_of_words(struct parser *parser)
{
    struct parser_list list = {0};
    do parser_append(&list, parser_text(parser));
    while (continues(parser, "") && parser_at_plain_word(parser));
    return parser_join(parser, QUERY_AND, list);
}

static bool add_to_scope(struct parser *parser, uint16_t **fields, uint16_t *count, int field)
{
    if (!parser->is_searched[field]) return true;
    for (size_t i = 0; i < *count; i++)
        if ((*fields)[i] == field) return true;
    if (!search_grow(parser->arena, (void *)fields, *count, sizeof **fields))
        return search_lack_memory(parser->error);
    (*fields)[(*count)++] = (uint16_t)field;
    return true;
}

/* After the name of the first field, and after its ":" if that is the only one. */
static struct query_node *scoped_text(struct parser *parser, int field, bool has_more_fields)
{
    uint16_t *fields = NULL, count = 0;
    if (!add_to_scope(parser, &fields, &count, field)) return NULL;
    while (has_more_fields) {
        parser_take(parser, "@");
        field = parser_find_field(parser, parser_word(parser));
        if (field < 0 || !add_to_scope(parser, &fields, &count, field)) return NULL;
        has_more_fields = parser_take(parser, "|");
        if (!has_more_fields && !parser_expect(parser, ":")) return NULL;
    }
    const struct parser_scope outer = parser->scope;
    parser->scope = (struct parser_scope){fields, count};
    struct query_node *node = is_dialect_1(parser) ? union_of_operands(parser) : operand(parser);
    parser->scope = outer;
    return node;
}

static struct query_node *field_clause(struct parser *parser)
{
    const int field = parser_find_field(parser, parser_word(parser));
    if (field < 0) return NULL;
    if (parser_take(parser, "|")) return scoped_text(parser, field, true);
    if (!parser_take(parser, ":")) return parser_comparison(parser, field);
    parser_skip_spaces(parser);
    if (parser_peek(parser) == '{' || parser_peek(parser) == '[') return parser_condition(parser, field);
    return scoped_text(parser, field, false);
}

/* In dialect 1, `-` and `~` reach up to the next of `stops`. */
static struct query_node *prefixed(struct parser *parser, enum query_kind kind, const char *stops)
{
    return parser_wrap(parser, kind, is_dialect_1(parser) ? intersection(parser, stops) : operand(parser));
}

static bool take_ismissing(struct parser *parser)
{
    const char *start = parser->at;
    if (parser_take_keyword(parser, "ismissing") && parser_take(parser, "(")) return true;
    parser->at = start;
    return false;
}

static struct query_node *bare_operand(struct parser *parser)
{
    parser_next(parser);
    if (parser_take_here(parser, '(')) {
        struct query_node *node = expression(parser);
        return parser_expect(parser, ")") ? node : NULL;
    }
    if (parser_take_here(parser, '-')) return prefixed(parser, QUERY_NOT, "-~\"");
    if (parser_take_here(parser, '~')) return prefixed(parser, QUERY_OPTIONAL, "~");
    if (parser_take_here(parser, '@')) return field_clause(parser);
    if (take_ismissing(parser)) return parser_missing(parser);
    return is_dialect_1(parser) && parser_at_plain_word(parser) ? run_of_words(parser) : parser_text(parser);
}

/* All recursion passes through here. */
static struct query_node *operand(struct parser *parser)
{
    if (parser->depth == QUERY_DEPTH_MAX) parser_fail_by_depth(parser);
    if (parser_has_failed(parser)) return NULL;
    parser->depth++;
    struct query_node *node = bare_operand(parser);
    parser->depth--;
    return parser_attributes(parser, node) ? node : NULL;
}

static bool set_default_scope(struct parser *parser)
{
    const struct schema *schema = parser->schema;
    const struct query_options *options = parser->options;
    const size_t count = options->text_fields ? options->text_field_count : schema->field_count;
    uint16_t *fields = parser_alloc(parser, count, sizeof *fields);
    if (!fields) return false;
    parser->scope.fields = fields;
    for (size_t i = 0; i < count; i++) {
        const uint16_t place = options->text_fields ? options->text_fields[i] : (uint16_t)i;
        CHECK(place < schema->field_count);
        const struct schema_field *field = &schema->fields[place];
        if (field->kind != FIELD_TEXT || field->flags & FIELD_NOINDEX || parser->is_searched[place]) continue;
        parser->is_searched[place] = true;
        fields[parser->scope.count++] = place;
    }
    return true;
}

static bool parse_whole(struct parser *parser)
{
    struct query *query = parser->query;
    const struct query_options *options = parser->options;
    if (!parameters_init(&parser->parameters, options->parameters, options->parameter_count, parser->arena))
        return search_lack_memory(parser->error);
    if (!set_default_scope(parser)) return false;
    if (parser_next(parser) != PARSER_END) query->root = expression(parser);
    if (!query->root) query->root = parser_node(parser, QUERY_NOTHING);
    if (parser_has_failed(parser) || (parser_take_arrow(parser, "[") && !parser_knn(parser))) return false;
    if (parser_next(parser) != PARSER_END) return parser_fail(parser, "expected the end of the query");
    return parser_finish(parser, query->root, 1);
}

bool query_parse(struct query *query, struct slice text, const struct schema *schema,
                 const struct query_options *options, struct search_arena *arena, struct search_error *error)
{
    CHECK(options->dialect == 1 || options->dialect == 2);
    CHECK(schema->field_count <= SCHEMA_FIELDS_MAX);
    if (text.len == 0) text = SLICE("");
    *query = (struct query){0};
    struct parser parser = {.begin = text.ptr,
                            .at = text.ptr,
                            .end = text.ptr + text.len,
                            .schema = schema,
                            .options = options,
                            .arena = arena,
                            .error = error,
                            .query = query};
    const bool is_parsed = parse_whole(&parser);
    buffer_free(&parser.scratch);
    CHECK(is_parsed != parser_has_failed(&parser));
    return is_parsed;
}
