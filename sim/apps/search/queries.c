/* Draws queries, and sends them. See search.h. */
#include <inttypes.h>

#include "command/command.h"
#include "sim/apps/search/search.h"
#include "sim/format.h"

#define DEFAULT_LIMIT 10

const struct search_word search_words[SEARCH_WORDS] = {
    {"tea", "tea"},     {"teas", "tea"},    {"team", "team"},      {"teams", "team"},
    {"green", "green"}, {"greet", "greet"}, {"greeting", "greet"}, {"kettle", "kettl"}};

/* On both sides of the 180th meridian, and up to 320 km apart. */
const char *const search_places[SEARCH_PLACES] = {"-178,60", "-179,60", "-179,61",    "178,61",
                                                  "179,59",  "179,60",  "179.5,60.5", "180,60"};

void search_append(struct buffer *out, const char *format, ...)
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
    struct search_condition condition = {.kind = draw_between(prng, 0, CONDITION_KINDS - 1)};
    condition.is_negated = draw_one_in(prng, 3);
    condition.excludes_low = draw_one_in(prng, 3);
    condition.tags = (unsigned)draw_between(prng, 1, (1 << SEARCH_TAGS) - 1);
    condition.low = draw_between(prng, 0, SEARCH_NUMBERS - 1);
    condition.high = draw_between(prng, condition.low, SEARCH_NUMBERS);
    condition.place = draw_between(prng, 0, SEARCH_PLACES - 1);
    condition.radius_km = draw_between(prng, 1, 250);
    condition.text = draw_between(prng, 0, SEARCH_TEXTS);
    const int words = condition.kind == CONDITION_PHRASE ? 2 + draw_one_in(prng, 4) : 1;
    for (int i = 0; i < words; i++)
        condition.words[i] = (char)('a' + draw_between(prng, 0, SEARCH_WORDS - 1));
    condition.prefix_len = draw_between(prng, 1, (int)strlen(search_words[condition.words[0] - 'a'].text));
    return condition;
}

static bool is_ranked(const struct search_query *query)
{
    bool has_text = false;
    for (int i = 0; i < query->condition_count; i++) has_text |= query->conditions[i].kind >= CONDITION_WORD;
    return has_text && !query->neighbours && !query->direction;
}

static void draw_order(struct prng *prng, struct search_query *query)
{
    if (draw_one_in(prng, 3)) {
        query->form = draw_one_in(prng, 2) ? FORM_BY_NUMBER : FORM_BY_PLACE;
        query->direction = draw_one_in(prng, 2) ? 1 : -1;
    } else {
        query->direction = draw_between(prng, 0, 2) - 1;
        query->form = is_ranked(query) ? FORM_RANKED : FORM_SEARCH;
    }
    query->has_content = query->form == FORM_SEARCH && draw_one_in(prng, 2);
    query->has_limit = query->form == FORM_RANKED || !draw_one_in(prng, 4);
    query->limit = query->has_limit ? SEARCH_KEYS_MAX : DEFAULT_LIMIT;
    if (query->form == FORM_RANKED || !query->has_limit) return;
    query->offset = draw_one_in(prng, 4) ? draw_between(prng, 1, 4) : 0;
    if (draw_one_in(prng, 2)) query->limit = draw_between(prng, query->offset > 0, 5);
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
    query.condition_count = draw_between(&prng, 0, ARRAY_LEN(query.conditions));
    for (int i = 0; i < query.condition_count; i++) query.conditions[i] = draw_condition(&prng);
    query.neighbours = draw_one_in(&prng, 3) ? draw_between(&prng, 1, 8) : 0;
    search_draw_vector(&prng, query.vector);
    draw_order(&prng, &query);
    return query;
}

/* ---- the command. caller_split() turns "_" into a blank ---- */

static void write_text(struct buffer *line, const struct search_condition *condition)
{
    const char *first = search_words[condition->words[0] - 'a'].text;
    if (condition->text != SEARCH_TEXTS) search_append(line, "@%c:", "wu"[condition->text]);
    if (condition->kind == CONDITION_WORD) {
        search_append(line, "%s", first);
    } else if (condition->kind == CONDITION_PREFIX) {
        search_append(line, "%.*s*", condition->prefix_len, first);
    } else {
        search_append(line, "\"%s", first);
        for (const char *at = condition->words + 1; *at; at++)
            search_append(line, "_%s", search_words[*at - 'a'].text);
        search_append(line, "\"");
    }
}

static void write_condition(struct buffer *line, const struct search_condition *condition)
{
    search_append(line, "(%s", condition->is_negated ? "-" : "");
    if (condition->kind == CONDITION_TAGS) {
        search_append(line, "@t:{");
        for (unsigned left = condition->tags; left; left &= left - 1)
            search_append(line, "%c%c", 'a' + __builtin_ctz(left), left & (left - 1) ? '|' : '}');
    } else if (condition->kind == CONDITION_RANGE) {
        search_append(line, "@n:[%s%d_%d]", condition->excludes_low ? "(" : "", condition->low,
                      condition->high);
    } else if (condition->kind == CONDITION_CIRCLE) {
        const char *place = search_places[condition->place];
        const int comma = (int)strcspn(place, ",");
        search_append(line, "@g:[%.*s_%s_%d_km]", comma, place, place + comma + 1, condition->radius_km);
    } else {
        write_text(line, condition);
    }
    search_append(line, ")");
}

static void write_options(struct buffer *line, const struct search_query *query)
{
    const char *direction = query->direction > 0 ? "ASC" : "DESC";
    const char group = query->form == FORM_BY_PLACE ? 'g' : 'n';
    const char value = query->neighbours ? 'd' : 'n';
    if (search_aggregates(query)) {
        search_append(line, " GROUPBY 1 @%c REDUCE COUNT 0 AS count REDUCE SUM 1 @%c AS sum SORTBY 2 @%c %s",
                      group, value, group, direction);
    } else {
        if (query->direction) search_append(line, " SORTBY n %s", direction);
        if (query->has_content)
            search_append(line, " RETURN 1 %c", value);
        else
            search_append(line, " NOCONTENT");
    }
    if (query->has_limit) search_append(line, " LIMIT %d %d", query->offset, query->limit);
}

void search_send_query(struct app *app, uint64_t serial)
{
    const struct search_query query = search_draw_query(app->process->run, serial);
    struct slice argv[CALLER_WORDS_MAX];
    struct buffer line = {0};
    search_append(&line, "FT.%s %s %s", search_aggregates(&query) ? "AGGREGATE" : "SEARCH",
                  search_index_name(query.is_json), query.condition_count ? "(" : "*");
    for (int i = 0; i < query.condition_count; i++) {
        write_condition(&line, &query.conditions[i]);
        search_append(&line, "%s", i + 1 == query.condition_count ? ")" : query.is_union ? "|" : "_");
    }
    if (query.neighbours) search_append(&line, "=>[KNN_%d_@v_$q_AS_d]", query.neighbours);
    write_options(&line, &query);
    search_append(&line, " DIALECT 2 PARAMS 4 serial %" PRIu64 " q", serial);
    buffer_append(&line, "", 1);
    const int argc = caller_split(line.begin, argv);
    argv[argc] = (struct slice){(const char *)query.vector, sizeof query.vector};
    app_send(app, argv, argc + 1);
    buffer_free(&line);
}

bool search_read_serial(const struct slice *argv, int argc, uint64_t *serial)
{
    if (argc < 5 || !(slice_is_word(argv[0], "FT.SEARCH") || slice_is_word(argv[0], "FT.AGGREGATE")) ||
        !slice_equal(argv[argc - 4], SLICE("serial")))
        return false;
    *serial = answer_number(argv[argc - 3]);
    return true;
}
