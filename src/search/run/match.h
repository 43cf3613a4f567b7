/* Evaluates a query on one segment of an index, whose partition is held. */
#ifndef WEFT_SEARCH_RUN_MATCH_H
#define WEFT_SEARCH_RUN_MATCH_H

#include "search/index/upkeep.h"
#include "search/run/request.h"

/* A set of a segment's documents. Only the words up to the segment's top are valid. */
struct docs {
    uint64_t words[SEGMENT_WORDS];
};

static inline bool docs_has(const struct docs *docs, uint32_t doc)
{
    return docs->words[doc / 64] >> doc % 64 & 1;
}

static inline void docs_add(struct docs *docs, uint32_t doc)
{
    docs->words[doc / 64] |= UINT64_C(1) << doc % 64;
}

/* What is computed once for each node of the query. */
struct node_plan {
    bool reads_records; /* it costs something for each document in its scope, so it runs last */
    uint32_t hash;
    uint64_t stem_hash;
    struct vector_query *vector;
    double weight;              /* with that of its ancestors */
    uint64_t documents, tokens; /* in the whole index: those with the term, and the words in its fields */
};

struct matcher {
    const struct search_request *request;
    struct search_arena *arena;
    struct node_plan *plans;          /* by node ID */
    const struct query_node **scored; /* the words that add to the score */
    size_t scored_count;
    uint64_t text_fields; /* those that have to be indexed */
    uint64_t documents;   /* of the index, when its statistics were taken */
    struct docs *stack;   /* two for each level of the tree */
    struct buffer ids, places;
    bool has_failed; /* no memory */
    /* The segment at hand. */
    struct partition *partition;
    const struct segment *segment;
    struct upkeep_step *step;
    uint32_t words;
    uint16_t *list; /* for docs_list(), of one user at a time */
};

/* False: no memory. */
bool matcher_init(struct matcher *matcher, const struct search_request *request,
                  const struct definition *index, const struct store_env *env, struct index_tools *tools);
void matcher_free(struct matcher *matcher);
void matcher_enter(struct matcher *matcher, struct partition *partition, const struct segment *segment,
                   struct upkeep_step *step);

/* The documents of `scope` that match. False: there is none, and `out` is void. */
bool matcher_run(struct matcher *matcher, const struct docs *scope, struct docs *out);
size_t docs_list(const struct matcher *matcher, const struct docs *docs); /* into matcher->list */

static inline const struct doc_record *matcher_record(const struct matcher *matcher, uint32_t doc)
{
    return matcher->segment->slots[doc].record;
}

/* The record of matcher->list[i]. It prefetches a later one. */
static inline const struct doc_record *matcher_listed(const struct matcher *matcher, size_t i, size_t count)
{
    enum { AHEAD = 24 };
    if (i + AHEAD < count) __builtin_prefetch(matcher_record(matcher, matcher->list[i + AHEAD]));
    return matcher_record(matcher, matcher->list[i]);
}

/* ---- terms.c ---- */

/* The IDs of the segment's terms that a QUERY_TERM matches, in ascending order, in matcher->ids. */
struct term_ids {
    size_t first, count;
};
struct term_ids terms_find(struct matcher *matcher, const struct query_node *node); /* appends them */
bool terms_have(const struct matcher *matcher, struct term_ids ids, uint32_t id);
/* Adds their documents to `out`, which it clears first unless *has_any. */
void terms_add_docs(const struct matcher *matcher, struct term_ids ids, struct docs *out, bool *has_any);
/* Removes the documents in which the words are not near enough. False: none is left. */
bool terms_check_phrase(struct matcher *matcher, const struct query_node *phrase, struct docs *docs);

/* ---- score.c ---- */

void score_take_statistics(struct matcher *matcher);                                    /* of the segment */
void score_documents(struct matcher *matcher, const struct docs *docs, double *scores); /* by number */

/* ---- near.c ---- */

/* To the nearest of the document's vectors. False: it has none. */
bool near_distance(const struct matcher *matcher, const struct query_node *near, uint32_t doc,
                   double *distance);
/* Visits the documents of `scope` whose distance is at most *limit, which `visit` may lower. */
typedef void near_visit(void *context, uint32_t doc, double distance);
void near_scan(struct matcher *matcher, const struct query_node *near, const struct docs *scope,
               const double *limit, near_visit *visit, void *context);

#endif
