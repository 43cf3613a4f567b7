/* libFuzzer target for search queries. The input is a query, which is parsed in both dialects. Each tree must
 * keep the promises of query.h, and each refusal must have a message of one line. */
#include "search/query/query.h"

#define TEXT(literal) {literal, sizeof(literal) - 1}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct schema_field fields[] = {
    {.name = TEXT("t"), .kind = FIELD_TEXT, .flags = FIELD_INDEXEMPTY},
    {.name = TEXT("u"), .kind = FIELD_TEXT},
    {.name = TEXT("g"), .kind = FIELD_TAG, .flags = FIELD_INDEXEMPTY | FIELD_INDEXMISSING},
    {.name = TEXT("c"), .kind = FIELD_TAG, .flags = FIELD_CASESENSITIVE},
    {.name = TEXT("n"), .kind = FIELD_NUMERIC},
    {.name = TEXT("p"), .kind = FIELD_GEO},
    {.name = TEXT("v"), .kind = FIELD_VECTOR, .shape = {1, VECTOR_FLOAT32, VECTOR_L2}},
    {.name = TEXT("w"),
     .kind = FIELD_VECTOR,
     .shape = {1, VECTOR_FLOAT32, VECTOR_L2},
     .flags = FIELD_NOINDEX},
    {.name = TEXT("x"), .kind = FIELD_TAG, .flags = FIELD_NOINDEX},
};

static void check_leaf(const struct query_node *node)
{
    if (node->kind == QUERY_ALL || node->kind == QUERY_NOTHING) return;
    CHECK(node->kind >= QUERY_TERM && node->kind != QUERY_PHRASE && node->field_count > 0);
    for (size_t i = 0; i < node->field_count; i++) CHECK(!(fields[node->fields[i]].flags & FIELD_NOINDEX));
    const struct schema_field *field = &fields[node->fields[0]];
    if (node->kind == QUERY_RANGE) CHECK(field->kind == FIELD_NUMERIC && node->range.min <= node->range.max);
    if (node->kind == QUERY_CIRCLE) CHECK(field->kind == FIELD_GEO && node->circle.radius_m >= 0);
    if (node->kind == QUERY_NEAR) CHECK(field->kind == FIELD_VECTOR && node->near.blob.len == 4);
    if (node->kind != QUERY_TERM) return;
    CHECK(field->kind == FIELD_TEXT || field->kind == FIELD_TAG);
    CHECK(node->term.text.len || field->flags & FIELD_INDEXEMPTY);
    CHECK(text_is_within_edits(node->term.text, node->term.text, node->term.edits));
    if (text_matches_pattern(node->term.text, SLICE("wörd\xff"))) CHECK(node->term.text.len > 0);
}

static void check_node(const struct query *query, const struct query_node *node, unsigned depth)
{
    CHECK(depth <= QUERY_DEPTH_MAX && node->id < query->node_count && node->weight >= 0);
    size_t count = 0;
    for (const struct query_node *child = node->first; child; child = child->next, count++) {
        if (node->kind == QUERY_PHRASE)
            CHECK(child->kind == QUERY_TERM && child->field_count == node->field_count);
        check_node(query, child, depth + 1);
    }
    if (count == 0) check_leaf(node);
    CHECK((count == 1) == (node->kind == QUERY_NOT || node->kind == QUERY_OPTIONAL));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct slice text = {(const char *)data, size};
    const struct slice parameters[] = {
        SLICE("q"), SLICE("\0\0\x80\x3f"), SLICE("k"), SLICE("3"), SLICE("e"), SLICE(""), SLICE("s"), text};
    const struct schema schema = {
        .fields = fields, .field_count = ARRAY_LEN(fields), .stop_words = text_default_stop_words()};
    for (unsigned dialect = 1; dialect <= 2; dialect++) {
        const struct query_options options = {.dialect = dialect,
                                              .slop = (int64_t)(size % 2) - 1,
                                              .parameters = parameters,
                                              .parameter_count = ARRAY_LEN(parameters) / 2};
        struct search_arena arena = {.limit = size % 5 ? 0 : 4096};
        struct search_error error = {0};
        struct query query;
        if (query_parse(&query, text, &schema, &options, &arena, &error)) {
            check_node(&query, query.root, 1);
            if (query.knn) check_node(&query, query.knn, 1);
        } else {
            CHECK(error.text[0]);
        }
        search_arena_free(&arena);
    }
    return 0;
}
