/* On each node, a client that changes documents and one that searches them. See search.h. */
#include "sim/apps/search/search.h"

#define PERIOD_US   40000
#define WRITES_MAX  6  /* in a batch */
#define FILL_WRITES 16 /* more in a batch, until each key has been written */
#define FEW_KEYS    48
#define TTL_MAX_MS  600
#define TEXT_BYTES  32 /* for three words */
/* Keys whose numbers differ by this have the same hash tag, and are both home keys or both not. */
#define KEY_STRIDE (3 * SHARED_TAGS)

struct searcher {
    struct app app;
    bool lacks_index;
};

struct searchers {
    struct app writers[RUN_NODES_MAX];
    struct searcher searchers[RUN_NODES_MAX];
    uint64_t serial;
    int filled; /* keys of both indexes, since they were last created */
    int64_t next_us;
};

/* Not in all seeds, since every query asks the home while an index covers a home key. */
static bool uses_home_keys(const struct run *run)
{
    return run->plan.settings.home && run->plan.seed % 3;
}

/* The queries of such an index run at the home. */
static bool has_only_home_keys(const struct run *run, bool is_json)
{
    return uses_home_keys(run) && is_json && run->plan.seed % 3 == 2;
}

/* Few keys meet more conflicts. Many make queries and builds take more steps. They are left out beside a
 * large key, whose oracle cannot tell their fields from its elements. */
static int key_count(const struct run *run)
{
    return run->plan.seed % 4 || run->plan.settings.large ? FEW_KEYS : SEARCH_KEYS_MAX;
}

static void name_key(const struct run *run, bool is_json, int number, char key[SEARCH_KEY_MAX])
{
    const bool is_home = has_only_home_keys(run, is_json) || (uses_home_keys(run) && number % 3 == 0);
    snprintf(key, SEARCH_KEY_MAX, "%s%s{%s}%d", is_home ? "h:" : "", search_prefix(is_json),
             apps_shared_tag(run, number), number);
}

/* ---- writes ---- */

struct values {
    char tags[2];
    int number, ttl_ms;
    float vector[SEARCH_DIMENSIONS];
    const char *place;
    char texts[3][TEXT_BYTES];
    char field;
};

static void draw_text(struct prng *prng, char text[TEXT_BYTES])
{
    int len = 0;
    for (int left = draw_between(prng, 1, 3); left; left--) {
        const int word = draw_between(prng, 0, SEARCH_WORDS);
        const int start = len;
        len += snprintf(text + len, (size_t)(TEXT_BYTES - len), "%s",
                        word < SEARCH_WORDS ? search_words[word].text : SEARCH_STOP_WORD);
        if (draw_one_in(prng, 4)) text[start] = (char)(text[start] - 'a' + 'A');
        if (left > 1) text[len++] = "_,-"[draw_between(prng, 0, 2)];
    }
}

static struct values draw_values(struct prng *prng)
{
    struct values values;
    for (size_t i = 0; i < sizeof values.tags; i++)
        values.tags[i] = (char)('a' + draw_between(prng, 0, SEARCH_TAGS - 1));
    values.number = draw_between(prng, 0, SEARCH_NUMBERS - 1);
    values.ttl_ms = draw_between(prng, 1, TTL_MAX_MS);
    values.field = "tnvgwu"[draw_between(prng, 0, 5)];
    values.place = search_places[draw_between(prng, 0, SEARCH_PLACES - 1)];
    for (size_t i = 0; i < ARRAY_LEN(values.texts); i++) draw_text(prng, values.texts[i]);
    search_draw_vector(prng, values.vector);
    return values;
}

static void set_hash(struct app *app, const char *key, const struct values *values)
{
    struct slice argv[CALLER_WORDS_MAX];
    char line[192];
    snprintf(line, sizeof line, "HSET %s t %c,%c n %d g %s w %s u %s v", key, values->tags[0],
             values->tags[1], values->number, values->place, values->texts[0], values->texts[1]);
    const int argc = caller_split(line, argv);
    argv[argc] = (struct slice){(const char *)values->vector, sizeof values->vector};
    app_send(app, argv, argc + 1);
}

static void write_hash(struct app *app, const char *key, const struct values *values)
{
    switch (draw_between(&app->process->run->workload, 0, 14)) {
    case 0: app_call(app, "HSET %s t %c", key, values->tags[0]); break;
    case 1: app_call(app, "HSET %s n %d", key, values->number); break;
    case 2: app_call(app, "HINCRBY %s n 1", key); break;
    case 3: app_call(app, "HDEL %s %c", key, values->field); break;
    case 4: app_call(app, "HPEXPIRE %s %d FIELDS 1 %c", key, values->ttl_ms, values->field); break;
    case 5: app_call(app, "HPEXPIRE %s %d FIELDS 6 t n v g w u", key, values->ttl_ms); break;
    case 6: app_call(app, "HSET %s %c x", key, values->field); break; /* it fits only tags and text */
    case 7: app_call(app, "HSET %s w %s", key, values->texts[0]); break;
    case 8: app_call(app, "HSET %s g %s", key, values->place); break;
    default: set_hash(app, key, values);
    }
}

static void set_json(struct app *app, const char *key, const struct values *values)
{
    const float *vector = values->vector;
    app_call(app,
             "JSON.SET %s $ {\"t\":[\"%c\",\"%c\"],\"n\":%d,\"v\":[%d,%d,%d],"
             "\"g\":\"%s\",\"w\":[\"%s\",\"%s\"],\"u\":\"%s\"}",
             key, values->tags[0], values->tags[1], values->number, (int)vector[0], (int)vector[1],
             (int)vector[2], values->place, values->texts[0], values->texts[1], values->texts[2]);
}

static void write_json(struct app *app, const char *key, const struct values *values)
{
    switch (draw_between(&app->process->run->workload, 0, 16)) {
    case 0: app_call(app, "JSON.ARRAPPEND %s $.t \"%c\"", key, values->tags[0]); break;
    case 1: app_call(app, "JSON.ARRPOP %s $.%c", key, values->field); break;
    case 2: app_call(app, "JSON.SET %s $.n %d", key, values->number); break;
    case 3: app_call(app, "JSON.NUMINCRBY %s $.n 1", key); break;
    case 4: app_call(app, "JSON.DEL %s $.%c", key, values->field); break;
    case 5: app_call(app, "JSON.SET %s $.v[1] %d", key, (int)values->vector[1]); break;
    case 6: app_call(app, "JSON.SET %s $.n \"x\"", key); break;
    case 7: app_call(app, "JSON.MERGE %s $ {\"t\":[\"%c\"]}", key, values->tags[0]); break;
    case 8: app_call(app, "JSON.NUMINCRBY %s $.v[0] 1", key); break;
    case 9: app_call(app, "JSON.SET %s $.w[0] \"%s\"", key, values->texts[0]); break;
    case 10: app_call(app, "JSON.SET %s $.g \"%s\"", key, values->place); break;
    default: set_json(app, key, values);
    }
}

static void write_document(struct app *app)
{
    struct run *run = app->process->run;
    const bool is_json = draw_one_in(&run->workload, 2);
    const int number = draw_between(&run->workload, 0, key_count(run) - 1);
    const struct values values = draw_values(&run->workload);
    char key[SEARCH_KEY_MAX];
    char other[SEARCH_KEY_MAX];
    name_key(run, is_json, number, key);
    name_key(run, is_json, (number + KEY_STRIDE) % key_count(run), other);
    switch (draw_between(&run->workload, 0, 23)) {
    case 0: app_call(app, "DEL %s", key); break;
    case 1:
    case 2: app_call(app, "PEXPIRE %s %d", key, values.ttl_ms); break;
    case 3: app_call(app, "PERSIST %s", key); break;
    case 4: app_call(app, "SET %s string PX %d", key, values.ttl_ms); break;
    case 5: app_say(app, "RENAME %s %s", key, other); break;
    case 6: app_say(app, "COPY %s %s REPLACE", key, other); break;
    default: (is_json ? write_json : write_hash)(app, key, &values);
    }
}

static void fill(struct searchers *all, struct app *app)
{
    struct run *run = app->process->run;
    for (int left = FILL_WRITES; left && all->filled < 2 * key_count(run); left--, all->filled++) {
        const bool is_json = all->filled % 2;
        const struct values values = draw_values(&run->workload);
        char key[SEARCH_KEY_MAX];
        name_key(run, is_json, all->filled / 2, key);
        (is_json ? set_json : set_hash)(app, key, &values);
    }
}

/* ---- indexes and queries ---- */

static void create_index(struct app *app, bool is_json)
{
    const char *prefix = search_prefix(is_json);
    char prefixes[32];
    if (has_only_home_keys(app->process->run, is_json))
        snprintf(prefixes, sizeof prefixes, "1 h:%s", prefix);
    else if (uses_home_keys(app->process->run))
        snprintf(prefixes, sizeof prefixes, "2 %s h:%s", prefix, prefix);
    else
        snprintf(prefixes, sizeof prefixes, "1 %s", prefix);
    const char *fields =
        is_json ? "$.t[*] AS t TAG $.n AS n NUMERIC $.g AS g GEO $.w AS w TEXT $.u AS u TEXT NOSTEM $.v AS v"
                : "t TAG n NUMERIC g GEO w TEXT u TEXT NOSTEM v";
    char line[256];
    struct slice argv[CALLER_WORDS_MAX];
    snprintf(line, sizeof line, "FT.CREATE %s ON %s PREFIX %s SCHEMA %s VECTOR FLAT 6 TYPE FLOAT32 DIM %d",
             search_index_name(is_json), is_json ? "JSON" : "HASH", prefixes, fields, SEARCH_DIMENSIONS);
    int argc = caller_split(line, argv);
    argv[argc++] = SLICE("DISTANCE_METRIC"); /* caller_split() would replace its "_" */
    argv[argc++] = SLICE("L2");
    app_send(app, argv, argc);
}

static void hear(struct app *app, const struct answer *answer)
{
    if (answer && memmem(answer->text.ptr, answer->text.len, "no such index", strlen("no such index")))
        OWNER_OF(app, struct searcher, app)->lacks_index = true;
}

static void search(struct searchers *all, struct searcher *searcher)
{
    struct app *app = &searcher->app;
    struct prng *prng = &app->process->run->workload;
    if (searcher->lacks_index) {
        create_index(app, false);
        create_index(app, true);
        searcher->lacks_index = false;
        all->filled = 0;
    } else if (draw_one_in(prng, 200)) {
        const bool is_json = draw_one_in(prng, 2);
        app_say(app, "FT.DROPINDEX %s%s", search_index_name(is_json), draw_one_in(prng, 4) ? " DD" : "");
    }
    const bool is_transaction = draw_one_in(prng, 6);
    if (is_transaction) app_say(app, "MULTI");
    if (is_transaction || draw_one_in(prng, 3)) write_document(app);
    search_send_query(app, ++all->serial);
    if (is_transaction) app_say(app, "EXEC");
}

static void on_tick(struct run *run)
{
    struct searchers *all = run->states[CHECKER_SEARCHERS];
    if (!run->has_load || run_now_us(run) < all->next_us) return;
    all->next_us = run_now_us(run) + PERIOD_US;
    struct process *process = apps_draw_node(run);
    struct app *writer = &all->writers[process->index];
    writer->redirect = NULL;
    if (app_open(writer, process, NULL)) {
        fill(all, writer);
        for (int left = draw_between(&run->workload, 1, WRITES_MAX); left; left--) write_document(writer);
    }
    process = apps_draw_node(run);
    struct searcher *searcher = &all->searchers[process->index];
    searcher->app.redirect = NULL;
    if (app_open(&searcher->app, process, hear)) search(all, searcher);
}

static bool applies(const struct plan *plan)
{
    return plan->settings.search;
}

const struct checker searchers_checker = {
    .applies = applies, .state_bytes = sizeof(struct searchers), .on_tick = on_tick};
