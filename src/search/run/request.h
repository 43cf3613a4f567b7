/* The arguments of FT.SEARCH, FT.AGGREGATE and FT.INFO, checked against their index. Pure. */
#ifndef WEFT_SEARCH_RUN_REQUEST_H
#define WEFT_SEARCH_RUN_REQUEST_H

#include "search/aggregate/pipeline.h"
#include "search/query/query.h"

#define SEARCH_RESULTS_MAX 1000000 /* of LIMIT's offset and count together, and of KNN */
#define SEARCH_SCANS_MAX   256U    /* patterns, fuzzy words and vector ranges in a query */
#define SEARCH_CHECKS_MAX  1024U   /* its other conditions that look at each document */

enum request_verb { VERB_SEARCH, VERB_AGGREGATE, VERB_INFO };
enum scorer { SCORER_BM25, SCORER_TFIDF, SCORER_DISMAX, SCORER_DOCSCORE };
enum column_kind { COLUMN_KEY, COLUMN_SCORE, COLUMN_DISTANCE, COLUMN_NUMBER, COLUMN_STORED };

/* A value that is wanted of each result. */
struct column {
    uint8_t kind;
    bool folds_case;
    uint16_t field;                /* COLUMN_NUMBER */
    const struct query_node *near; /* COLUMN_DISTANCE */
    struct slice identifier;       /* COLUMN_STORED */
    struct slice label;
};

struct columns {
    struct column *items;
    size_t count;
    bool has_all; /* the whole document follows */
};

struct search_request {
    uint8_t verb, language, scorer;
    const struct schema *schema;
    struct query query;
    struct columns distances;
    bool needs_scores;
    /* Copied from each document that may become a result: the sort key, or the pipeline's inputs. */
    struct columns copied;

    /* FT.SEARCH */
    struct columns shown;
    bool has_content, shows_scores, shows_sort_keys, is_descending;
    int64_t offset, limit;

    /* FT.AGGREGATE */
    struct pipeline *pipeline;
    int64_t cursor_rows; /* 0: it has no cursor */
    int64_t cursor_idle_ms;
};

/* `args` begins after the index's name. The request points into them, and into the arena. */
bool request_parse(struct search_request *request, enum request_verb verb, const struct schema *schema,
                   struct search_args args, struct search_arena *arena);

#endif
