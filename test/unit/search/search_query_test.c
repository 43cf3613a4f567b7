/* Queries, and their trees or errors as text. */
#include "search/query/query.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

#define TEXT(literal) {literal, sizeof(literal) - 1}

static struct schema_field fields[] = {
    {.name = TEXT("t"), .kind = FIELD_TEXT, .flags = FIELD_INDEXEMPTY},
    {.name = TEXT("u"), .kind = FIELD_TEXT},
    {.name = TEXT("g"), .kind = FIELD_TAG, .flags = FIELD_INDEXEMPTY | FIELD_INDEXMISSING},
    {.name = TEXT("c"), .kind = FIELD_TAG, .flags = FIELD_CASESENSITIVE},
    {.name = TEXT("n"), .kind = FIELD_NUMERIC},
    {.name = TEXT("p"), .kind = FIELD_GEO},
    {.name = TEXT("v"), .kind = FIELD_VECTOR, .shape = {1, VECTOR_FLOAT32, VECTOR_L2}},
    {.name = TEXT("x"), .kind = FIELD_TEXT, .flags = FIELD_NOINDEX},
    {.name = TEXT("$.y"), .kind = FIELD_TAG, .flags = FIELD_NOINDEX},
};
static const struct slice parameters[] = {
    TEXT("q"),   TEXT("\0\0\x80\x3f"), TEXT("k"),    TEXT("3"),  TEXT("w"), TEXT("Wo*rd"),
    TEXT("nan"), TEXT("\0\0\xc0\x7f"), TEXT("unit"), TEXT("KM"),
};

static void __attribute__((format(printf, 2, 3))) print(struct buffer *out, const char *format, ...)
{
    char text[300];
    va_list values;
    va_start(values, format);
    vsnprintf(text, sizeof text, format, values);
    va_end(values);
    buffer_append(out, text, strlen(text));
}

static void print_leaf(struct buffer *out, const struct query_node *node)
{
    for (size_t i = 0; i < node->field_count; i++) print(out, "%s", fields[node->fields[i]].name.ptr);
    if (node->kind == QUERY_TERM) {
        print(out, "%c%.*s", "=:/%"[node->term.match], SEARCH_SHOWN(node->term.text));
        if (node->term.edits) print(out, "%%%u", node->term.edits);
    } else if (node->kind == QUERY_RANGE) {
        print(out, "[%.17g %.17g]", node->range.min, node->range.max);
    } else if (node->kind == QUERY_CIRCLE) {
        print(out, "[%g %g %g]", node->circle.longitude, node->circle.latitude, node->circle.radius_m);
    } else if (node->kind == QUERY_NEAR) {
        print(out, "[%g as %.*s]", node->near.radius, SEARCH_SHOWN(node->near.alias));
    } else {
        print(out, "%s",
              node->kind == QUERY_ALL       ? "all"
              : node->kind == QUERY_NOTHING ? "nothing"
                                            : " missing");
    }
}

static void print_node(struct buffer *out, const struct query_node *node)
{
    static const char *const names[] = {[QUERY_AND] = "and",
                                        [QUERY_OR] = "or",
                                        [QUERY_NOT] = "not",
                                        [QUERY_OPTIONAL] = "maybe",
                                        [QUERY_PHRASE] = "phrase"};
    if (node->first) {
        print(out, "(%s", names[node->kind]);
        if (node->kind == QUERY_PHRASE)
            print(out, "%c%u", node->phrase.is_in_order ? '>' : '~', node->phrase.slop);
        for (const struct query_node *child = node->first; child; child = child->next) {
            print(out, " ");
            print_node(out, child);
        }
        print(out, ")");
    } else {
        print_leaf(out, node);
    }
    if (node->weight != 1) print(out, "^%g", node->weight);
}

/* An expected text that ends with "..." is a prefix. */
static void expect_with(struct query_options options, const char *text, const char *expected)
{
    const struct schema schema = {
        .fields = fields, .field_count = ARRAY_LEN(fields), .stop_words = text_default_stop_words()};
    struct search_arena arena = {0};
    struct search_error error = {0};
    struct buffer out = {0};
    struct query query;
    options.parameters = parameters;
    options.parameter_count = ARRAY_LEN(parameters) / 2;
    if (query_parse(&query, (struct slice){text, strlen(text)}, &schema, &options, &arena, &error)) {
        print_node(&out, query.root);
        if (query.knn) {
            print(&out, " knn %u ", (unsigned)query.k);
            print_node(&out, query.knn);
        }
    }
    print(&out, "%s", error.text);
    const char *dots = strstr(expected, "...");
    if (dots && buffer_len(&out) >= (size_t)(dots - expected)) {
        buffer_truncate(&out, (size_t)(dots - expected));
        print(&out, "...");
    }
    buffer_append(&out, "", 1);
    assert_string_equal(out.begin, expected);
    buffer_free(&out);
    search_arena_free(&arena);
}

static void expect_each(const char *text, const char *in_dialect_1, const char *in_dialect_2)
{
    expect_with((struct query_options){.dialect = 1, .slop = -1}, text, in_dialect_1);
    expect_with((struct query_options){.dialect = 2, .slop = -1}, text, in_dialect_2);
}

static void expect(const char *text, const char *expected)
{
    expect_each(text, expected, expected);
}

static void words_and_patterns(void **state)
{
    expect("", "nothing");
    expect("( * )", "all");
    expect("The AND -of", "nothing");
    expect("Don't, isn't?", "(and tu:don tu:t tu:isn tu:t)");
    expect("@t|u|t|x:a\\-B", "tu:a-b");
    expect("@t:(\"a\\.B\")", "t=a.b");
    expect("\"Cup of tea\"", "(phrase>0 tu=cup tu=tea)");
    expect("@t:(b* *c *d* w'E?\\*' $w* \"f g\"*)", "(and t/b* t/*c t/*d* t/e?\\* t/wo\\*rd* t/f g*)");
    expect("%B% %%%$k%%% $w", "(and tu%b%1 tu%3%3 tu:wo*rd)");
    expect("\"\"", "t=");
    expect("@x:b", "nothing");
    expect("@g:b", "nothing");
    expect_each("@t:'shoe'", "t:shoe", "t=shoe");
}

static void dialects_differ_in_precedence(void **state)
{
    expect("b c | d e", "(or (and tu:b tu:c) (and tu:d tu:e))");
    expect("-b -c", "(and (not tu:b) (not tu:c))");
    expect("@t:b @u:c", "(and t:b u:c)");
    expect("@t:(b|c) AND @g:{d}", "(and (or t:b t:c) g=d)");
    expect_each("b* c | d", "(and tu/b* (or tu:c tu:d))", "(or (and tu/b* tu:c) tu:d)");
    expect_each("-b c", "(not (and tu:b tu:c))", "(and (not tu:b) tu:c)");
    expect_each("~b c", "(maybe (and tu:b tu:c))", "(and (maybe tu:b) tu:c)");
    expect_each("@t:b c | d", "(or (and t:b t:c) t:d)", "(or (and t:b tu:c) tu:d)");
    expect_each("-@g:{b} @g:{c}", "(not (and g=b g=c))", "(and (not g=b) g=c)");
}

static void tags(void **state)
{
    expect("@g:{A\\-b}", "g=a-b");
    expect("@c:{ New York | a@b.c|the }", "(or c=New York c=a@b.c c=the)");
    expect("@g:{\"a|}*\" | \"\" | $w}", "(or g=a|}* g= g=wo*rd)");
    expect("@c:{A?*|*b|*$k*|w'c?'|d\\*}", "(or c/A\\?* c/*b c/*3* c/c? c=d*)");
    expect("@\\$\\.y:{a|b}", "nothing");
    expect("-ismissing(@g)", "(not g missing)");
}

static void numbers_and_places(void **state)
{
    expect("@n:[(1 +inf]", "n[1.0000000000000002 inf]");
    expect("@n:[-$k, (1e0]", "n[-3 0.99999999999999989]");
    expect("@n:[5] @n==5 @n != 5", "(and n[5 5] n[5 5] (not n[5 5]))");
    expect("(@n>=-1.5)|(@n<=$k)", "(or n[-1.5 inf] n[-inf 3])");
    expect("@n>1=>{$weight:2}", "n[1.0000000000000002 inf]^2");
    expect("@n:[(inf inf]", "nothing");
    expect("@p:[-122.4 37.7 $k $unit]", "p[-122.4 37.7 3000]");
}

static void vectors(void **state)
{
    expect("* => [KNN 4 @v $q]", "all knn 4 v[inf as __v_score]");
    expect("@t:a*=>[KNN 4 @v $q AS d]", "t/a* knn 4 v[inf as d]");
    expect("@t:(\"x\")=>[knn 0 @v $q]=>{$yield_distance_as: d}", "t=x knn 0 v[inf as d]");
    expect("(@g:{x})=>[KNN $k @v $q EF_RUNTIME 10 HYBRID_POLICY BATCHES BATCH_SIZE 5 AS d]",
           "g=x knn 3 v[inf as d]");
    expect("@v:[VECTOR_RANGE $k $q]=>{$YIELD_DISTANCE_AS: d; $epsilon: 0.1} b", "(and v[3 as d] tu:b)");
    expect("@v:[VECTOR_RANGE .5 $q]", "v[0.5 as ]");
}

static void options_and_attributes(void **state)
{
    const struct query_options near = {.dialect = 2, .slop = 1};
    expect("(b c) => { $slop: $k; $inorder: true; $weight: 0.5; }", "(phrase>3 tu:b tu:c)^0.5");
    expect("the=>{$weight:2} b", "tu:b");
    expect_with(near, "b c", "(phrase~1 tu:b tu:c)");
    expect_with(near, "b @g:{d} c", "(and (phrase~1 tu:b tu:c) g=d)");
    expect_with(near, "b (d|e) c", "(and tu:b (or tu:d tu:e) tu:c)");
    expect_with(near, "@t:b @u:c", "(and t:b u:c)");
    expect_with(near, "(b c)=>{$slop:-1}", "(and tu:b tu:c)");
    expect_with((struct query_options){.dialect = 2,
                                       .slop = -1,
                                       .is_verbatim = true,
                                       .keeps_stop_words = true,
                                       .text_fields = (const uint16_t[]){1},
                                       .text_field_count = 1},
                "the @t:b", "(and u=the nothing)");
}

static void errors_name_the_cause(void **state)
{
    expect("(b", "Syntax error at offset 2 near the end: expected `)`");
    expect("b) c", "Syntax error at offset 1 near ): expected the end of the query");
    expect("b |", "Syntax error at offset 3 near the end: expected a word");
    expect("\"b", "Syntax error at offset 0 near \"b: the quote is not closed");
    expect("@g:{}", "Syntax error at offset 4 near }: expected a tag");
    expect("@n:[1 b]", "Syntax error at offset 6 near b]: expected a number");
    expect("b @zz:c", "Unknown field at offset 2 near zz");
    expect_each("@n:{b}", "nothing", "Syntax error at offset 3 near n: expected a TAG field");
    expect("$zz", "No such parameter `zz`");
    expect("@c:{\"\"}", "Use `INDEXEMPTY`...");
    expect("@u:\"\"", "Use `INDEXEMPTY`...");
    expect("ismissing(@t)", "'ismissing' requires field 't' to be defined with 'INDEXMISSING'");
    expect("@p:[1 91 1 m]", "Invalid GeoFilter lat/lon...");
    expect("b=>{$weight:-1}", "Invalid value (-1) for `weight`");
    expect("b=>{$wait:1}", "Invalid attribute wait");
    expect("*=>[KNN -1 @v $q]", "Syntax error at offset 8 near -1...");
    expect("*=>[KNN 1 @v $k]", "Error parsing vector similarity query: query vector blob size (1) does not "
                               "match index's expected size (4).");
    expect("*=>[KNN 1 @v $nan]", "Error parsing vector similarity query: an element...");
    expect("@p:[WITHIN $w]", "ERR weft's search does not support GEOSHAPE predicates");
    expect("b=>{$phonetic:true}", "ERR weft's search does not support phonetic matching");
}

static void expect_repeated(const char *opening, const char *closing, size_t count, const char *expected)
{
    struct buffer text = {0};
    for (size_t i = 0; i < count; i++) print(&text, "%s", opening);
    print(&text, "b*");
    for (size_t i = 0; i < count; i++) print(&text, "%s", closing);
    buffer_append(&text, "", 1);
    expect(text.begin, expected);
    buffer_free(&text);
}

static void limits_are_stated(void **state)
{
    expect_repeated("(", ")", QUERY_DEPTH_MAX - 1, "tu/b*");
    expect_repeated("(", ")", QUERY_DEPTH_MAX, "The query is nested more than 128 levels deep");
    expect_repeated("(c|", " d*)", QUERY_DEPTH_MAX / 2, "The query is nested more than 128 levels deep");
    expect_repeated("c|", "", QUERY_NODES_MAX - 2, "(or tu:c...");
    expect_repeated("c|", "", QUERY_NODES_MAX - 1, "The query has more than 32768...");
    expect_repeated("c", "", 1000, "tu/ccc...");
    char text[300] = "*";
    memset(text + 1, 'c', 256);
    expect(text, "A pattern other than a prefix may have at most 256 bytes");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(words_and_patterns),
        cmocka_unit_test(dialects_differ_in_precedence),
        cmocka_unit_test(tags),
        cmocka_unit_test(numbers_and_places),
        cmocka_unit_test(vectors),
        cmocka_unit_test(options_and_attributes),
        cmocka_unit_test(errors_name_the_cause),
        cmocka_unit_test(limits_are_stated),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
