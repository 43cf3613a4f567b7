/* The query language of FT.SEARCH and FT.AGGREGATE, parsed into a tree whose fields and parameters are
 * resolved. Pure. Tests: test/unit/search/search_query_test.c, test/fuzz/search_query_fuzz.c. */
#ifndef WEFT_SEARCH_QUERY_QUERY_H
#define WEFT_SEARCH_QUERY_QUERY_H

#include "search/schema/schema.h"

#define QUERY_DEPTH_MAX 128U   /* of the tree */
#define QUERY_NODES_MAX 32768U /* a list of tags takes one for each */

enum query_kind {
    QUERY_ALL,
    QUERY_NOTHING,
    QUERY_AND,
    QUERY_OR,
    QUERY_NOT,      /* of one child */
    QUERY_OPTIONAL, /* matches all documents; its one child only adds to the score */
    QUERY_TERM,     /* a word in any of `fields`, or a tag */
    QUERY_PHRASE,   /* two or more QUERY_TERMs with the same `fields`, near each other in one value */
    QUERY_MISSING,
    QUERY_RANGE,
    QUERY_CIRCLE,
    QUERY_NEAR, /* VECTOR_RANGE, or KNN */
};

enum query_match {
    MATCH_EXACT,
    MATCH_STEM,    /* also words with the same stem, except in a field with NOSTEM */
    MATCH_PATTERN, /* text_matches_pattern() */
    MATCH_FUZZY,
};

struct query_node {
    uint8_t kind;
    uint16_t field_count;   /* of leaves and phrases: 1, or more for text */
    const uint16_t *fields; /* places in the schema; none has FIELD_NOINDEX */
    uint32_t id;            /* below query.node_count */
    double weight;
    struct query_node *first, *next; /* its children; its parent's next one */
    union {
        struct {
            struct slice text; /* in lower case, except for a CASESENSITIVE tag. Empty: the empty value */
            uint8_t match, edits;
        } term;
        struct {
            uint32_t slop; /* other words between the first and the last, in all. Stop words do not count */
            bool is_in_order;
        } phrase;
        struct {
            double min, max; /* both are included */
        } range;
        struct {
            double longitude, latitude, radius_m;
        } circle;
        struct {
            struct slice blob;  /* it has the field's size, and is finite */
            double radius;      /* infinite for KNN */
            struct slice alias; /* under which results have the distance; empty: they do not */
        } near;
    };
};

struct query {
    struct query_node *root; /* with KNN, its filter */
    struct query_node *knn;  /* a QUERY_NEAR outside the tree; or NULL */
    uint64_t k;
    uint32_t node_count;
};

struct query_options {
    unsigned dialect; /* 1 or 2 */
    bool is_verbatim, keeps_stop_words, is_in_order;
    int64_t slop;                   /* -1: none */
    const struct slice *parameters; /* names and values in turn */
    size_t parameter_count;         /* of pairs */
    const uint16_t *text_fields;    /* INFIELDS; NULL: all */
    uint16_t text_field_count;
};

/* The tree points into the arena, `text` and the parameters. */
bool query_parse(struct query *query, struct slice text, const struct schema *schema,
                 const struct query_options *options, struct search_arena *arena, struct search_error *error);

#endif
