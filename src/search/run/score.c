/* The score of a document: the sum over the query's words that it has. See match.h. */
#include "search/run/match.h"

#include <math.h>

#define BM25_K1 1.2
#define BM25_B  0.75

static struct term_ids find_docs(struct matcher *matcher, const struct query_node *node, struct docs *docs,
                                 bool *has_any)
{
    buffer_truncate(&matcher->ids, 0);
    const struct term_ids ids = terms_find(matcher, node);
    terms_add_docs(matcher, ids, docs, has_any);
    return ids;
}

void score_take_statistics(struct matcher *matcher)
{
    for (size_t i = 0; i < matcher->scored_count; i++) {
        const struct query_node *node = matcher->scored[i];
        struct node_plan *plan = &matcher->plans[node->id];
        struct docs docs;
        bool has_any = false;
        find_docs(matcher, node, &docs, &has_any);
        for (uint32_t k = 0; has_any && k < matcher->words; k++)
            plan->documents += (unsigned)__builtin_popcountll(docs.words[k]);
        for (uint16_t k = 0; k < node->field_count; k++)
            plan->tokens += matcher->segment->tokens[node->fields[k]];
    }
}

static double score_word(const struct matcher *matcher, const struct query_node *node, struct term_ids ids,
                         const struct doc_record *record)
{
    const struct node_plan *plan = &matcher->plans[node->id];
    double frequency = 0;
    size_t tokens = 0;
    for (uint16_t k = 0; k < node->field_count; k++) {
        size_t len;
        size_t count = 0;
        const uint32_t *terms = record_terms(record, node->fields[k], &len);
        for (size_t i = 0; i < len; i++) count += terms_have(matcher, ids, terms[i]);
        frequency += (double)count * matcher->request->schema->fields[node->fields[k]].weight;
        tokens += len;
    }
    matcher->step->work -= 4 + (int64_t)tokens / 4;
    if (matcher->request->scorer == SCORER_DISMAX) return frequency;
    /* The document may be newer than the statistics. */
    const double with = fmax((double)plan->documents, 1);
    const double all = fmax((double)matcher->documents, with);
    if (matcher->request->scorer == SCORER_TFIDF) return frequency / (double)tokens * log2(1 + all / with);
    const double length = (double)tokens / fmax((double)plan->tokens / all, 1);
    return log(1 + (all - with + 0.5) / (with + 0.5)) * frequency * (BM25_K1 + 1) /
           (frequency + BM25_K1 * (1 - BM25_B + BM25_B * length));
}

void score_documents(struct matcher *matcher, const struct docs *docs, double *scores)
{
    for (size_t i = 0, count = docs_list(matcher, docs); i < count; i++) scores[matcher->list[i]] = 0;
    for (size_t k = 0; k < matcher->scored_count; k++) {
        const struct query_node *node = matcher->scored[k];
        const double weight = matcher->plans[node->id].weight * matcher->request->schema->default_score;
        struct docs with;
        bool has_any = false;
        const struct term_ids ids = find_docs(matcher, node, &with, &has_any);
        if (!has_any) continue;
        for (uint32_t i = 0; i < matcher->words; i++) with.words[i] &= docs->words[i];
        for (size_t i = 0, count = docs_list(matcher, &with); i < count; i++) {
            const double score = weight * score_word(matcher, node, ids, matcher_listed(matcher, i, count));
            if (!isnan(score)) scores[matcher->list[i]] += score; /* from an infinite weight */
        }
    }
}
