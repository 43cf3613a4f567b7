/* Draws queries, sends them, and answers them by brute force. See search.h. */
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>

#include "command/command.h"
#include "sim/apps/search/search.h"
#include "sim/format.h"

struct result {
    const struct search_document *document;
    long distance;
    long rank; /* the lowest comes first */
};

static void __attribute__((format(printf, 2, 3))) append(struct buffer *out, const char *format, ...)
{
    char text[128];
    const size_t len = FORMAT_ARGS(text, sizeof text, format);
    CHECK(len < sizeof text);
    buffer_append(out, text, len);
}

/* ---- drawing ---- */

/* Small integers make distances exact and ties common. A large one makes the index's 8-bit copy coarse. */
void search_draw_vector(struct prng *prng, float vector[SEARCH_DIMENSIONS])
{
    for (int i = 0; i < SEARCH_DIMENSIONS; i++)
        vector[i] =
            (float)(draw_one_in(prng, 8) ? draw_between(prng, 0, 1000) : draw_between(prng, 0, 6) - 3);
}

static struct search_condition draw_condition(struct prng *prng)
{
    struct search_condition condition = {.kind = draw_one_in(prng, 2) ? CONDITION_TAGS : CONDITION_RANGE};
    condition.is_negated = draw_one_in(prng, 3);
    condition.excludes_low = draw_one_in(prng, 3);
    condition.tags = (unsigned)draw_between(prng, 1, (1 << SEARCH_TAGS) - 1);
    condition.low = draw_between(prng, 0, SEARCH_NUMBERS - 1);
    condition.high = draw_between(prng, condition.low, SEARCH_NUMBERS);
    return condition;
}

struct search_query search_draw_query(const struct run *run, uint64_t serial)
{
    struct search_query query = {0};
    struct prng prng;
    char stream[32];
    snprintf(stream, sizeof stream, "query %" PRIu64, serial);
    plan_stream(&prng, &run->plan, stream);
    query.is_json = draw_one_in(&prng, 2);
    query.is_union = draw_one_in(&prng, 2);
    query.has_content = draw_one_in(&prng, 2);
    query.condition_count = draw_between(&prng, 0, ARRAY_LEN(query.conditions));
    for (int i = 0; i < query.condition_count; i++) query.conditions[i] = draw_condition(&prng);
    query.neighbours = draw_one_in(&prng, 3) ? draw_between(&prng, 1, 8) : 0;
    search_draw_vector(&prng, query.vector);
    query.direction = draw_between(&prng, 0, 2) - 1;
    query.offset = draw_one_in(&prng, 4) ? draw_between(&prng, 1, 4) : 0;
    query.limit = draw_one_in(&prng, 2) ? SEARCH_KEYS : draw_between(&prng, query.offset > 0, 5);
    return query;
}

/* ---- the command. caller_split() turns "_" into a blank ---- */

static void write_condition(struct buffer *line, const struct search_condition *condition)
{
    append(line, "(%s", condition->is_negated ? "-" : "");
    if (condition->kind == CONDITION_RANGE) {
        append(line, "@n:[%s%d_%d])", condition->excludes_low ? "(" : "", condition->low, condition->high);
        return;
    }
    append(line, "@t:{");
    for (unsigned left = condition->tags; left; left &= left - 1)
        append(line, "%c%s", 'a' + __builtin_ctz(left), left & (left - 1) ? "|" : "})");
}

void search_send_query(struct app *app, uint64_t serial)
{
    const struct search_query query = search_draw_query(app->process->run, serial);
    struct slice argv[CALLER_WORDS_MAX];
    struct buffer line = {0};
    append(&line, "FT.SEARCH %s %s", search_index_name(query.is_json), query.condition_count ? "(" : "*");
    for (int i = 0; i < query.condition_count; i++) {
        write_condition(&line, &query.conditions[i]);
        append(&line, "%s", i + 1 == query.condition_count ? ")" : query.is_union ? "|" : "_");
    }
    if (query.neighbours) append(&line, "=>[KNN_%d_@v_$q_AS_d]", query.neighbours);
    if (query.direction) append(&line, " SORTBY n %s", query.direction > 0 ? "ASC" : "DESC");
    append(&line, " %s", !query.has_content ? "NOCONTENT" : query.neighbours ? "RETURN 1 d" : "RETURN 1 n");
    append(&line, " LIMIT %d %d DIALECT 2 PARAMS 4 serial %" PRIu64 " q", query.offset, query.limit, serial);
    buffer_append(&line, "", 1);
    const int argc = caller_split(line.begin, argv);
    argv[argc] = (struct slice){(const char *)query.vector, sizeof query.vector};
    app_send(app, argv, argc + 1);
    buffer_free(&line);
}

bool search_read_serial(const struct executed *executed, uint64_t *serial)
{
    if (executed->argc < 5 || !slice_is_word(executed->argv[0], "FT.SEARCH") ||
        !slice_equal(executed->argv[executed->argc - 4], SLICE("serial")))
        return false;
    *serial = answer_number(executed->argv[executed->argc - 3]);
    return true;
}

/* ---- brute force ---- */

static bool meets(const struct search_document *document, const struct search_condition *condition)
{
    if (condition->kind == CONDITION_TAGS) return document->tags & condition->tags;
    return document->has_number && document->number >= condition->low + condition->excludes_low &&
           document->number <= condition->high;
}

static bool matches(const struct search_document *document, const struct search_query *query)
{
    int met = 0;
    if (!document->is_indexed || (query->neighbours && !document->has_vector)) return false;
    for (int i = 0; i < query->condition_count; i++)
        met += meets(document, &query->conditions[i]) != query->conditions[i].is_negated;
    return met == query->condition_count || (query->is_union && met);
}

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

static int find_results(const struct search_query *query, const struct search_document *documents,
                        struct result results[SEARCH_KEYS])
{
    int count = 0;
    for (const struct search_document *document = documents; document < documents + SEARCH_KEYS; document++) {
        const long distance = query->neighbours ? squared_distance(document->vector, query->vector) : 0;
        if (matches(document, query)) results[count++] = (struct result){document, distance, distance};
    }
    qsort(results, (size_t)count, sizeof *results, compare_results);
    if (query->neighbours && count > query->neighbours) count = query->neighbours;
    if (!query->direction) return count;
    for (struct result *result = results; result < results + count; result++)
        result->rank = result->document->has_number ? query->direction * result->document->number : LONG_MAX;
    qsort(results, (size_t)count, sizeof *results, compare_results);
    return count;
}

static void write_content(struct buffer *reply, const struct search_query *query, const struct result *result)
{
    char text[24];
    const int len =
        snprintf(text, sizeof text, "%ld", query->neighbours ? result->distance : result->document->number);
    if (query->neighbours || result->document->has_number)
        append(reply, "*2\r\n$1\r\n%c\r\n$%d\r\n%s\r\n", query->neighbours ? 'd' : 'n', len, text);
    else
        append(reply, "*0\r\n");
}

void search_answer(const struct search_query *query, const struct search_document documents[SEARCH_KEYS],
                   struct buffer *reply)
{
    struct result results[SEARCH_KEYS];
    const int count = find_results(query, documents, results);
    const int first = query->offset < count ? query->offset : count;
    const int end = first + query->limit < count ? first + query->limit : count;
    append(reply, "*%d\r\n:%d\r\n", 1 + (end - first) * (1 + query->has_content), count);
    for (const struct result *result = results + first; result < results + end; result++) {
        append(reply, "$%zu\r\n%s\r\n", strlen(result->document->key), result->document->key);
        if (query->has_content) write_content(reply, query, result);
    }
}
