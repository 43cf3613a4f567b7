/* Answers a query by brute force. See search.h. */
#include <limits.h>
#include <math.h>
#include <stdlib.h>

#include "sim/apps/search/search.h"

#define EARTH_RADIUS_KM 6372.797560856 /* as in Redis */

struct result {
    const struct search_document *document;
    long distance;
    long rank; /* the lowest comes first */
};

/* ---- conditions ---- */

static void locate(int place, double point[3])
{
    char *comma;
    const double longitude = strtod(search_places[place], &comma) * M_PI / 180;
    const double latitude = strtod(comma + 1, NULL) * M_PI / 180;
    point[0] = cos(latitude) * cos(longitude);
    point[1] = cos(latitude) * sin(longitude);
    point[2] = sin(latitude);
}

/* By the chord between them. */
static double distance_km(int from, int to)
{
    double a[3];
    double b[3];
    locate(from, a);
    locate(to, b);
    return 2 * EARTH_RADIUS_KM * asin(hypot(hypot(a[0] - b[0], a[1] - b[1]), a[2] - b[2]) / 2);
}

static bool has_text(const struct search_document *document, enum search_text field,
                     const struct search_condition *condition)
{
    const struct search_word *wanted = &search_words[condition->words[0] - 'a'];
    if (condition->text != SEARCH_TEXTS && condition->text != field) return false;
    if (strstr(document->texts[field], condition->words)) return true;
    for (int i = 0; i < SEARCH_WORDS; i++) {
        const struct search_word *word = &search_words[i];
        if (!strchr(document->texts[field], 'a' + i)) continue;
        if (condition->kind == CONDITION_WORD && field == TEXT_W && strcmp(word->stem, wanted->stem) == 0)
            return true;
        if (condition->kind == CONDITION_PREFIX &&
            strncmp(word->text, wanted->text, (size_t)condition->prefix_len) == 0)
            return true;
    }
    return false;
}

static bool meets(const struct search_document *document, const struct search_condition *condition)
{
    switch (condition->kind) {
    case CONDITION_TAGS: return document->tags & condition->tags;
    case CONDITION_RANGE:
        return document->has_number && document->number >= condition->low + condition->excludes_low &&
               document->number <= condition->high;
    case CONDITION_CIRCLE:
        return document->has_place && distance_km(document->place, condition->place) <= condition->radius_km;
    default: return has_text(document, TEXT_W, condition) || has_text(document, TEXT_U, condition);
    }
}

static bool matches(const struct search_document *document, const struct search_query *query)
{
    int met = 0;
    if (!document->is_indexed || (query->neighbours && !document->has_vector)) return false;
    for (int i = 0; i < query->condition_count; i++)
        met += meets(document, &query->conditions[i]) != query->conditions[i].is_negated;
    return met == query->condition_count || (query->is_union && met);
}

/* ---- results ---- */

static long squared_distance(const float *a, const float *b)
{
    long sum = 0;
    for (int i = 0; i < SEARCH_DIMENSIONS; i++) sum += (long)(a[i] - b[i]) * (long)(a[i] - b[i]);
    return sum;
}

static int compare_results(const void *first, const void *second)
{
    const struct result *a = first;
    const struct result *b = second;
    if (a->rank != b->rank) return a->rank < b->rank ? -1 : 1;
    return strcmp(a->document->key, b->document->key);
}

/* A document without the value comes last in both directions. */
static long rank_of(const struct search_document *document, const struct search_query *query)
{
    if (query->form == FORM_BY_PLACE)
        return document->has_place ? query->direction * document->place : LONG_MAX;
    return document->has_number ? query->direction * document->number : LONG_MAX;
}

static int find_results(const struct search_query *query, const struct search_document *documents,
                        struct result results[SEARCH_KEYS_MAX])
{
    int count = 0;
    for (const struct search_document *document = documents; document < documents + SEARCH_KEYS_MAX;
         document++) {
        const long distance = query->neighbours ? squared_distance(document->vector, query->vector) : 0;
        if (matches(document, query)) results[count++] = (struct result){document, distance, distance};
    }
    qsort(results, (size_t)count, sizeof *results, compare_results);
    if (query->neighbours && count > query->neighbours) count = query->neighbours;
    if (!query->direction) return count;
    for (struct result *result = results; result < results + count; result++)
        result->rank = rank_of(result->document, query);
    qsort(results, (size_t)count, sizeof *results, compare_results);
    return count;
}

/* ---- replies ---- */

static void write_text(struct buffer *reply, const char *text)
{
    search_append(reply, "$%zu\r\n%s\r\n", strlen(text), text);
}

static void write_number(struct buffer *reply, const char *name, long number)
{
    char text[24];
    snprintf(text, sizeof text, "%ld", number);
    write_text(reply, name);
    write_text(reply, text);
}

static void write_result(struct buffer *reply, const struct search_query *query, const struct result *result)
{
    write_text(reply, result->document->key);
    if (!query->has_content) return;
    search_append(reply, "*%d\r\n", query->neighbours || result->document->has_number ? 2 : 0);
    if (query->neighbours)
        write_number(reply, "d", result->distance);
    else if (result->document->has_number)
        write_number(reply, "n", result->document->number);
}

static void write_group(struct buffer *reply, const struct search_query *query, const struct result *first,
                        const struct result *end)
{
    long sum = 0;
    for (const struct result *result = first; result < end; result++)
        sum += query->neighbours ? result->distance : result->document->number;
    search_append(reply, "*6\r\n");
    if (first->rank == LONG_MAX) {
        write_text(reply, query->form == FORM_BY_PLACE ? "g" : "n");
        search_append(reply, "$-1\r\n");
    } else if (query->form == FORM_BY_PLACE) {
        write_text(reply, "g");
        write_text(reply, search_places[first->document->place]);
    } else {
        write_number(reply, "n", first->document->number);
    }
    write_number(reply, "count", end - first);
    write_number(reply, "sum", sum);
}

void search_answer(const struct search_query *query, const struct search_document documents[SEARCH_KEYS_MAX],
                   struct buffer *reply)
{
    struct result results[SEARCH_KEYS_MAX];
    const struct result *rows[SEARCH_KEYS_MAX + 1]; /* where each begins: a result, or a group of them */
    const int found = find_results(query, documents, results);
    int count = 0;
    for (int i = 0; i < found; i++)
        if (!search_aggregates(query) || i == 0 || results[i].rank != results[i - 1].rank)
            rows[count++] = &results[i];
    rows[count] = results + found;
    const int first = query->offset < count ? query->offset : count;
    const int end = first + query->limit < count ? first + query->limit : count;
    search_append(reply, "*%d\r\n:%d\r\n", 1 + (end - first) * (1 + query->has_content), count);
    for (int i = first; i < end; i++) {
        if (search_aggregates(query))
            write_group(reply, query, rows[i], rows[i + 1]);
        else
            write_result(reply, query, rows[i]);
    }
}
