/* Words, tags and phrases. See match.h. */
#include "search/run/match.h"

#include <stdlib.h>

#define LOOKUP_WORK 4
#define NO_PLACE    INT64_MIN

static const uint32_t *ids_of(const struct matcher *matcher, struct term_ids ids)
{
    return (const uint32_t *)(const void *)matcher->ids.begin + ids.first;
}

static int compare_ids(const void *a, const void *b)
{
    const uint32_t x = *(const uint32_t *)a;
    const uint32_t y = *(const uint32_t *)b;
    return (x > y) - (x < y);
}

static bool is_in_fields(const struct query_node *node, const struct term *term)
{
    for (uint16_t i = 0; i < node->field_count; i++)
        if (node->fields[i] == term->field) return true;
    return false;
}

static void look_up(struct matcher *matcher, const struct query_node *node)
{
    const struct dictionary *dictionary = &matcher->segment->dictionary;
    const struct node_plan *plan = &matcher->plans[node->id];
    const struct term *term = NULL;
    for (uint32_t id = dictionary_chain(dictionary, plan->hash, false); id; id = term->next) {
        term = dictionary_term(dictionary, id);
        const bool is_found_by_stem = plan->stem_hash && term->stem_hash == plan->stem_hash;
        if (term->hash == plan->hash && !is_found_by_stem && is_in_fields(node, term) &&
            slice_equal(term_text(term), node->term.text))
            buffer_append(&matcher->ids, &id, sizeof id);
    }
    for (uint32_t id = plan->stem_hash ? dictionary_chain(dictionary, (uint32_t)plan->stem_hash, true) : 0;
         id; id = term->next_stem) {
        term = dictionary_term(dictionary, id);
        if (term->stem_hash == plan->stem_hash && is_in_fields(node, term))
            buffer_append(&matcher->ids, &id, sizeof id);
    }
    matcher->step->work -= LOOKUP_WORK;
}

static void scan_dictionary(struct matcher *matcher, const struct query_node *node)
{
    const struct dictionary *dictionary = &matcher->segment->dictionary;
    for (uint32_t id = 1; id <= dictionary->top; id++) {
        const struct term *term = dictionary_term(dictionary, id);
        if (!term || !is_in_fields(node, term)) continue;
        if (node->term.match == MATCH_PATTERN
                ? text_matches_pattern(node->term.text, term_text(term))
                : text_is_within_edits(node->term.text, term_text(term), node->term.edits))
            buffer_append(&matcher->ids, &id, sizeof id);
    }
    matcher->step->work -= (int64_t)dictionary->top * LOOKUP_WORK;
}

struct term_ids terms_find(struct matcher *matcher, const struct query_node *node)
{
    struct term_ids ids = {buffer_len(&matcher->ids) / sizeof(uint32_t), 0};
    const bool scans = node->term.match >= MATCH_PATTERN;
    if (scans)
        scan_dictionary(matcher, node);
    else
        look_up(matcher, node);
    matcher->has_failed |= matcher->ids.failed;
    ids.count = buffer_len(&matcher->ids) / sizeof(uint32_t) - ids.first;
    if (ids.count > 1 && !scans)
        qsort(matcher->ids.begin + ids.first * sizeof(uint32_t), ids.count, sizeof(uint32_t), compare_ids);
    return ids;
}

bool terms_have(const struct matcher *matcher, struct term_ids ids, uint32_t id)
{
    if (ids.count <= 1) return ids.count && *ids_of(matcher, ids) == id;
    return bsearch(&id, ids_of(matcher, ids), ids.count, sizeof id, compare_ids) != NULL;
}

static const struct term *terms_at(const struct matcher *matcher, struct term_ids ids, size_t index)
{
    return dictionary_term(&matcher->segment->dictionary, ids_of(matcher, ids)[index]);
}

void terms_add_docs(const struct matcher *matcher, struct term_ids ids, struct docs *out, bool *has_any)
{
    if (ids.count && !*has_any) memset(out->words, 0, matcher->words * sizeof(uint64_t));
    *has_any |= ids.count != 0;
    for (size_t i = 0; i < ids.count; i++) {
        const struct term *term = terms_at(matcher, ids, i);
        for (uint16_t k = 0; k < term->count; k++) docs_add(out, term->docs[k]);
        matcher->step->work -= 1 + term->count / 4;
    }
}

/* ---- phrases ---- */

struct phrase_word {
    struct term_ids ids;
    /* In order: where the latest run of the words up to this one begins. Otherwise: where it last stood. */
    int64_t place;
};

/* These two return where the shortest run of all words begins that ends at `place`; or NO_PLACE. */

static int64_t advance_in_order(const struct matcher *matcher, struct phrase_word *words, size_t count,
                                uint32_t id, int64_t place)
{
    for (size_t i = count; i-- > 0;)
        if (terms_have(matcher, words[i].ids, id)) words[i].place = i ? words[i - 1].place : place;
    return words[count - 1].place;
}

static int64_t advance_in_any_order(const struct matcher *matcher, struct phrase_word *words, size_t count,
                                    uint32_t id, int64_t place)
{
    struct phrase_word *oldest = NULL;
    int64_t start = place;
    for (size_t i = 0; i < count; i++)
        if (terms_have(matcher, words[i].ids, id) && (!oldest || words[i].place < oldest->place))
            oldest = &words[i];
    if (oldest) oldest->place = place;
    for (size_t i = 0; i < count; i++)
        if (words[i].place < start) start = words[i].place;
    return start;
}

static bool has_phrase(const struct matcher *matcher, const struct query_node *phrase,
                       struct phrase_word *words, size_t count, const struct doc_record *record)
{
    for (uint16_t field = 0; field < phrase->field_count; field++) {
        size_t len;
        const uint32_t *ids = record_terms(record, phrase->fields[field], &len);
        matcher->step->work -= (int64_t)(1 + len * count / 4);
        for (size_t place = 0; place < len; place++) {
            for (size_t i = 0; (!place || !ids[place]) && i < count; i++) words[i].place = NO_PLACE;
            const int64_t start =
                phrase->phrase.is_in_order
                    ? advance_in_order(matcher, words, count, ids[place], (int64_t)place)
                    : advance_in_any_order(matcher, words, count, ids[place], (int64_t)place);
            if (start != NO_PLACE && (int64_t)place - start + 1 <= (int64_t)count + phrase->phrase.slop)
                return true;
        }
    }
    return false;
}

bool terms_check_phrase(struct matcher *matcher, const struct query_node *phrase, struct docs *docs)
{
    bool has_any = false;
    buffer_truncate(&matcher->ids, 0);
    buffer_truncate(&matcher->places, 0);
    for (const struct query_node *child = phrase->first; child; child = child->next) {
        const struct phrase_word word = {terms_find(matcher, child), NO_PLACE};
        buffer_append(&matcher->places, &word, sizeof word);
    }
    matcher->has_failed |= matcher->places.failed;
    if (matcher->has_failed) return false;
    struct phrase_word *words = (struct phrase_word *)(void *)matcher->places.begin;
    const size_t count = docs_list(matcher, docs);
    memset(docs->words, 0, matcher->words * sizeof(uint64_t));
    for (size_t i = 0; i < count; i++) {
        if (!has_phrase(matcher, phrase, words, buffer_len(&matcher->places) / sizeof *words,
                        matcher_listed(matcher, i, count)))
            continue;
        docs_add(docs, matcher->list[i]);
        has_any = true;
    }
    return has_any;
}
