/* See request.h. The options come in any order, and some can only be read once the query is known. So the
 * arguments are read twice. */
#include "search/run/request.h"

#include "search/text/stem.h"

#define DEFAULT_LIMIT  10
#define CURSOR_ROWS    1000
#define CURSOR_IDLE_MS 300000

struct parser {
    struct search_request *request;
    struct search_args args;
    struct search_arena *arena;
    struct query_options options;
    struct search_args returned; /* `at` NULL: there is no RETURN */
    struct slice sort_key;       /* `ptr` NULL: there is no SORTBY */
    struct search_args *steps;   /* of the pipeline */
    size_t step_count;
    unsigned scans, checks;
};

static bool lack_memory(const struct parser *parser)
{
    return search_lack_memory(parser->args.error);
}

/* ---- options of both commands ---- */

static bool parse_parameters(struct parser *parser)
{
    struct search_args list;
    if (!args_list(&parser->args, "PARAMS", &list)) return false;
    if ((list.end - list.at) % 2)
        return search_fail(list.error, "Parameters must be specified in PARAM VALUE pairs");
    parser->options.parameters = list.at;
    parser->options.parameter_count = (size_t)(list.end - list.at) / 2;
    return true;
}

/* From 3 on, dialects differ only in how they return JSON. */
static bool parse_dialect(struct parser *parser)
{
    int64_t dialect;
    if (!args_integer(&parser->args, "DIALECT", 1, 4, &dialect)) return false;
    parser->options.dialect = dialect == 1 ? 1 : 2;
    return dialect <= 2 || !parser->request->schema->is_json ||
           search_refuse(parser->args.error, "DIALECT 3 and 4 on JSON");
}

static bool parse_scorer(struct parser *parser)
{
    static const char *const names[] = {"BM25STD", "BM25",     "TFIDF", "TFIDF.DOCNORM",
                                        "DISMAX",  "DOCSCORE", NULL};
    static const uint8_t scorers[] = {SCORER_BM25,  SCORER_BM25,   SCORER_TFIDF,
                                      SCORER_TFIDF, SCORER_DISMAX, SCORER_DOCSCORE};
    struct slice name;
    const int found = args_take_any(&parser->args, names);
    if (found >= 0) parser->request->scorer = scorers[found];
    return found >= 0 || (args_text(&parser->args, "SCORER", &name) &&
                          search_fail(parser->args.error, "No such scorer %.*s", SEARCH_SHOWN(name)));
}

static bool parse_text_fields(struct parser *parser)
{
    const struct schema *schema = parser->request->schema;
    struct search_args list;
    if (!args_list(&parser->args, "INFIELDS", &list)) return false;
    if (!args_remain(&list)) return true;
    uint16_t *fields = search_alloc(parser->arena, schema->field_count, sizeof *fields);
    if (!fields) return lack_memory(parser);
    parser->options.text_fields = fields;
    parser->options.text_field_count = 0;
    for (uint16_t i = 0; i < schema->field_count; i++) {
        const struct slice *name = list.at;
        while (name < list.end && !slice_equal(*name, schema->fields[i].name)) name++;
        if (name < list.end && schema->fields[i].kind == FIELD_TEXT)
            fields[parser->options.text_field_count++] = i;
    }
    return true;
}

static bool parse_common_option(struct parser *parser)
{
    static const char *const refused[] = {"SUMMARIZE", "HIGHLIGHT",    "EXPANDER", "EXPLAINSCORE",
                                          "PAYLOAD",   "WITHPAYLOADS", "INKEYS",   "FILTER",
                                          "GEOFILTER", "FORMAT",       NULL};
    struct search_args *args = &parser->args;
    struct slice text;
    int64_t ignored;
    if (args_take(args, "PARAMS")) return parse_parameters(parser);
    if (args_take(args, "DIALECT")) return parse_dialect(parser);
    if (args_take(args, "SCORER")) return parse_scorer(parser);
    if (args_take(args, "INFIELDS")) return parse_text_fields(parser);
    if (args_take(args, "SLOP")) return args_integer(args, "SLOP", -1, INT32_MAX, &parser->options.slop);
    if (args_take(args, "TIMEOUT")) return args_integer(args, "TIMEOUT", 0, INT64_MAX, &ignored);
    if (args_take(args, "LANGUAGE"))
        return args_text(args, "LANGUAGE", &text) &&
               (stem_find_language(text, &parser->request->language) ||
                search_fail(args->error, "No such language `%.*s`", SEARCH_SHOWN(text)));
    if (args_take(args, "VERBATIM")) return (parser->options.is_verbatim = true);
    if (args_take(args, "NOSTOPWORDS")) return (parser->options.keeps_stop_words = true);
    if (args_take(args, "INORDER")) return (parser->options.is_in_order = true);
    if (args_take(args, "WITHCOUNT") || args_take(args, "WITHOUTCOUNT")) return true;
    const int found = args_take_any(args, refused);
    return found >= 0 ? search_refuse(args->error, refused[found]) : args_reject(args);
}

/* ---- options of one ---- */

static bool parse_search_option(struct parser *parser)
{
    struct search_request *request = parser->request;
    struct search_args *args = &parser->args;
    if (args_take(args, "RETURN")) return args_list(args, "RETURN", &parser->returned);
    if (args_take(args, "WITHSCORES")) return (request->shows_scores = true);
    if (args_take(args, "WITHSORTKEYS")) return (request->shows_sort_keys = true);
    if (args_take(args, "NOCONTENT")) {
        request->has_content = false;
        return true;
    }
    if (args_take(args, "LIMIT"))
        return args_integer(args, "LIMIT", 0, SEARCH_RESULTS_MAX, &request->offset) &&
               args_integer(args, "LIMIT", 0, SEARCH_RESULTS_MAX - request->offset, &request->limit);
    if (!args_take(args, "SORTBY")) return parse_common_option(parser);
    if (!args_text(args, "SORTBY", &parser->sort_key)) return false;
    request->is_descending = !args_take(args, "ASC") && args_take(args, "DESC");
    return true;
}

static bool parse_aggregate_option(struct parser *parser)
{
    struct search_request *request = parser->request;
    struct search_args *args = &parser->args;
    const struct slice *start = args->at;
    if (pipeline_skip_step(args)) {
        if (!search_grow(parser->arena, (void *)&parser->steps, parser->step_count, sizeof *parser->steps))
            return lack_memory(parser);
        parser->steps[parser->step_count++] = (struct search_args){start, args->at, args->error};
        return true;
    }
    if (args_take(args, "ADDSCORES")) return (request->needs_scores = true);
    if (args_take(args, "WITHCURSOR")) {
        request->cursor_rows = CURSOR_ROWS;
        return true;
    }
    if (request->cursor_rows && args_take(args, "COUNT"))
        return args_integer(args, "COUNT", 1, INT32_MAX, &request->cursor_rows);
    if (request->cursor_rows && args_take(args, "MAXIDLE")) {
        if (!args_integer(args, "MAXIDLE", 0, INT64_MAX, &request->cursor_idle_ms)) return false;
        if (!request->cursor_idle_ms || request->cursor_idle_ms > CURSOR_IDLE_MS)
            request->cursor_idle_ms = CURSOR_IDLE_MS;
        return true;
    }
    return parse_common_option(parser);
}

/* ---- columns ---- */

static bool add_column(const struct parser *parser, struct columns *columns, struct column column)
{
    if (!search_grow(parser->arena, (void *)&columns->items, columns->count, sizeof column))
        return lack_memory(parser);
    columns->items[columns->count++] = column;
    return true;
}

static struct slice without_at(struct slice name)
{
    return name.len > 1 && name.ptr[0] == '@' ? (struct slice){name.ptr + 1, name.len - 1} : name;
}

/* `is_typed`: a NUMERIC field is wanted as a number, and not as it was written. */
static struct column find_column(const struct search_request *request, struct slice name, bool is_typed)
{
    struct column column = {.kind = COLUMN_STORED, .identifier = name, .label = name};
    for (size_t i = 0; i < request->distances.count; i++)
        if (slice_equal(request->distances.items[i].label, name)) return request->distances.items[i];
    const int field = schema_find(request->schema, name);
    if (field >= 0) {
        column.field = (uint16_t)field;
        column.identifier = request->schema->fields[field].identifier;
        if (is_typed && request->schema->fields[field].kind == FIELD_NUMERIC) column.kind = COLUMN_NUMBER;
    } else if (slice_equal(name, SLICE("__key"))) {
        column.kind = COLUMN_KEY;
    } else if (slice_equal(name, SLICE("__score")) && request->needs_scores) {
        column.kind = COLUMN_SCORE;
    }
    return column;
}

/* Collects the distances, and counts the conditions that cost something for each term or document. */
static bool survey(struct parser *parser, const struct query_node *node) /* NOLINT(misc-no-recursion) */
{
    if (node->kind == QUERY_NEAR || (node->kind == QUERY_TERM && node->term.match >= MATCH_PATTERN))
        parser->scans++;
    else
        parser->checks += node->kind > QUERY_TERM;
    if (parser->scans > SEARCH_SCANS_MAX)
        return search_fail(parser->args.error,
                           "ERR The query has more than %u patterns, fuzzy words and vector conditions",
                           SEARCH_SCANS_MAX);
    if (parser->checks > SEARCH_CHECKS_MAX)
        return search_fail(parser->args.error, "ERR The query has more than %u phrases, ranges and places",
                           SEARCH_CHECKS_MAX);
    if (node->kind == QUERY_NEAR && node->near.alias.len &&
        !add_column(parser, &parser->request->distances,
                    (struct column){.kind = COLUMN_DISTANCE, .near = node, .label = node->near.alias}))
        return false;
    for (const struct query_node *child = node->first; child; child = child->next)
        if (!survey(parser, child)) return false;
    return true;
}

static bool find_shown(struct parser *parser)
{
    struct search_request *request = parser->request;
    struct search_args *list = &parser->returned;
    if (!list->at) {
        request->shown = request->distances;
        request->shown.has_all = true;
    } else if (!args_remain(list)) {
        request->has_content = false;
    }
    while (list->at && args_remain(list)) {
        struct column column = find_column(request, without_at(*list->at++), false);
        if ((args_take(list, "AS") && !args_text(list, "RETURN", &column.label)) ||
            !add_column(parser, &request->shown, column))
            return false;
    }
    return true;
}

static bool finish_search(struct parser *parser)
{
    struct search_request *request = parser->request;
    const bool is_ranked = !parser->sort_key.ptr && !request->query.knn;
    request->needs_scores = request->limit && (request->shows_scores || is_ranked);
    if (!find_shown(parser)) return false;
    if (!parser->sort_key.ptr) return true;
    const struct slice name = without_at(parser->sort_key);
    const int field = schema_find(request->schema, name);
    request->needs_scores |= field < 0 && slice_equal(name, SLICE("__score"));
    struct column column = find_column(request, name, true);
    if (column.kind == COLUMN_STORED && field < 0)
        return search_fail(parser->args.error, "Property `%.*s` not loaded nor in schema",
                           SEARCH_SHOWN(name));
    /* UNF is implied on JSON, where it is no choice of the user's. */
    const unsigned keeps_case =
        request->schema->is_json ? FIELD_CASESENSITIVE : FIELD_CASESENSITIVE | FIELD_UNF;
    column.folds_case = column.kind == COLUMN_STORED && !(request->schema->fields[field].flags & keeps_case);
    return add_column(parser, &request->copied, column);
}

static bool finish_aggregate(struct parser *parser)
{
    struct search_request *request = parser->request;
    struct slice *given = search_alloc(parser->arena, request->distances.count + 1, sizeof *given);
    if (!given) return lack_memory(parser);
    struct pipeline_setup setup = {request->schema, given, 0, parser->options.parameters,
                                   parser->options.parameter_count};
    for (; setup.given_count < request->distances.count; setup.given_count++)
        given[setup.given_count] = request->distances.items[setup.given_count].label;
    if (request->needs_scores) given[setup.given_count++] = SLICE("__score");
    request->pipeline = pipeline_create(parser->arena, &setup);
    if (!request->pipeline) return lack_memory(parser);
    for (size_t i = 0; i < parser->step_count; i++)
        if (!pipeline_parse_step(request->pipeline, &parser->steps[i])) return false;
    const struct pipeline_inputs inputs = pipeline_inputs(request->pipeline);
    request->copied.has_all = inputs.wants_all;
    for (size_t i = 0; i < inputs.count; i++)
        if (!add_column(parser, &request->copied, find_column(request, inputs.names[i], true))) return false;
    return true;
}

bool request_parse(struct search_request *request, enum request_verb verb, const struct schema *schema,
                   struct search_args args, struct search_arena *arena)
{
    struct parser parser = {request, args, arena, .options = {.dialect = 1, .slop = -1}};
    struct slice text;
    *request = (struct search_request){.verb = (uint8_t)verb,
                                       .language = schema->language,
                                       .schema = schema,
                                       .has_content = true,
                                       .limit = DEFAULT_LIMIT,
                                       .cursor_idle_ms = CURSOR_IDLE_MS};
    if (verb == VERB_INFO) return true;
    if (!args_text(&parser.args, "the query", &text)) return false;
    while (args_remain(&parser.args))
        if (!(verb == VERB_SEARCH ? parse_search_option(&parser) : parse_aggregate_option(&parser)))
            return false;
    struct query *query = &request->query;
    if (!query_parse(query, text, schema, &parser.options, arena, args.error) ||
        (query->knn && !survey(&parser, query->knn)) || !survey(&parser, query->root))
        return false;
    if (query->knn && query->k > SEARCH_RESULTS_MAX)
        return search_fail(args.error, "ERR KNN is limited to %d neighbours", SEARCH_RESULTS_MAX);
    return verb == VERB_SEARCH ? finish_search(&parser) : finish_aggregate(&parser);
}
