/* See settings.h. */
#include "sim/plan/settings.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "sim/plan/draw.h"
#include "sim/plan/plan.h"

static const struct setting {
    const char *name, *values, *choices, *meaning;
    size_t offset;
} table[] = {
#define X(name, values, choices, meaning) {#name, values, choices, meaning, offsetof(struct settings, name)},
#include "sim/plan/settings.def"
#undef X
};

#define UNDER_FAULTS                                                                                         \
    "theme=faults,faults,faults,faults,faults,faults,faults,faults,moves,moves,restarts zones=0,2-4 "        \
    "log=none,saves,everysec,always,no,mixed grace_ms=0-2000 start_wait_ms=100-2000 longest_ms=9000 "        \
    "backlog_kb=262144,262144,262144,262144,4-32,32-256 noise=0,1-40 preempt=0,1-10 shards=1-3 "             \
    "factor=0,1-3,1-3,1-3,1-3,1-3 reckless=no,no,no,no,no,yes "

static const struct preset presets[] = {
    {"mixed", NULL, "rounds=3 round_ms=20000 nodes=3,3,3,2,4,5,7 spares=0-2"},
    {"plain", "", ""},
    {"spread",
     UNDER_FAULTS "nodes=3,3-5,3-5,3-5,3-9 spares=0-3 shards=1-2 ledger=3-8 hot=no,yes round_ms=8000 "
                  "gap_ms=500-4000 cold=no,no,no,yes named=no,yes",
     "nodes=3-9 ledger=3-12 round_ms=60000"},
    {"home",
     UNDER_FAULTS "home=some locks=yes scripts=yes nodes=1,2,3,3,3,3,3,4,5,5 spares=0,0,0,1-2 round_ms=6000 "
                  "gap_ms=300-3000 log=none,saves,everysec,always,always,always,no,mixed "
                  "reads=no,no,yes,replicas "
                  "scans=no,yes leavers=no,yes",
     "rounds=4 round_ms=15000"},
    {"sites",
     UNDER_FAULTS
     "sites=2,2,3 site_names=site,site,zone zones=0 line_ms=3-25 line_kb=0,1000-10000 nodes=3-6 "
     "spares=0,0,1 shards=1-2 factor=0,0,0,1,2 causal=no,no,no,yes home=none,none,some locks=yes "
     "witness=no,no,no,yes topologies=no,no,yes "
     "eviction=noeviction,noeviction,allkeys-lru priorities=no,yes ledger=3-6 pubsub=no,yes round_ms=8000 "
     "gap_ms=500-4000 line_check=none,near,stream,repair,slow,resets line_load=keys,value,home",
     "rounds=3 round_ms=20000"},
    {"caching",
     UNDER_FAULTS "tracking=yes flushes=yes scripts=yes cluster=yes,yes,no factor=0-2 rounds=4 reckless=no "
                  "round_ms=20-300,20-1500 gap_ms=50-500 preempt=0,5-50",
     "rounds=16"},
    {"memory",
     "bulk_mb=64 backlog_kb=1024 nodes=3,3,3,1,2,4 spares=0,1 shards=1-2 factor=0,0,2 "
     "home=none,none,some,all bulk_type=none,string,hash,list,set,zset,stream,json,bloom "
     "causal=no,no,no,yes log=none,saves,everysec,always archive=no,no,no,yes backups=no,yes,save-rdb "
     "repeats=none,none,import,move pubsub=no,yes grace_ms=0-2000 round_ms=8000 faults=2-5 gap_ms=500-4000",
     "rounds=3"},
    {"renames",
     "renames=steady,steady,steady,restart,rejoin,rejoin,endless,third,large nodes=2,2,3 shards=1-3 "
     "backlog_kb=32-256 log=everysec,always causal=no,no,yes "
     "witness=no,no,no,yes preempt=0,1-10 round_ms=0",
     "nodes=2,3,3,4 factor=0,0,2,2,3 home=none,some eviction=noeviction,volatile-lru"},
    {"lifecycle",
     "loads=0,2-4,2-4 named=no,yes "
     "cluster=yes,yes,yes,yes,yes,no nodes=3,3,3,3,2,4 spares=0,0,1 shards=1-2 factor=0,0,2 "
     "home=none,none,some,all,all causal=no,no,no,yes log=none,saves,everysec,everysec,always,always "
     "repeats=none,none,restore,import "
     "removals=no,yes "
     "foundings=no,yes "
     "archive=no,no,yes grace_ms=60000,0-4000 preempt=0,1-10 "
     "ledger=2 locks=yes round_ms=0,2000 faults=0-2 gap_ms=300-2000 longest_ms=4000",
     "rounds=2 round_ms=8000"},
};

/* A feature is a setting that is not plain, or one that has a certain value. */
static const char *const features[] = {
    "cluster=no", "nodes=2",  "nodes=5",  "factor",   "zones",        "home=some",  "home=all",
    "witness",    "causal",   "eviction", "log=none", "log=everysec", "log=always", "archive",
    "slots",      "tracking", "scripts",  "pubsub",   "types",        "large",      "origins",
    "users",      "json",     "bloom",    "sites",    "full"};
static_assert(ARRAY_LEN(features) <= FEATURES_MAX, "a bit for each");

/* The pairs that the server does not support. The second gives way, unless the command line names it. */
static const struct {
    const char *first, *second;
} refused[] = {{"cluster=no", "nodes"},  {"cluster=no", "spares"},  {"cluster=no", "factor"},
               {"cluster=no", "zones"},  {"cluster=no", "home"},    {"cluster=no", "witness"},
               {"cluster=no", "causal"}, {"factor", "causal"},      {"witness", "causal"},
               {"nodes=1", "witness"},   {"cluster=no", "origins"}, {"cluster=no", "users"},
               {"cluster=no", "sites"},  {"cluster=no", "policies"}};

const struct preset *preset_find(const char *name)
{
    for (size_t i = 0; i < ARRAY_LEN(presets); i++)
        if (!strcmp(presets[i].name, name)) return &presets[i];
    return NULL;
}

/* ---- text: a word is NAME=ITEM,ITEM,... ---- */

static bool is_same_item(const char *a, const char *b)
{
    const size_t len = strcspn(a, "=, ");
    return len == strcspn(b, "=, ") && !memcmp(a, b, len);
}

/* NULL: the list has no such item. */
static const char *item_at(const char *list, int index)
{
    for (; index; index--) {
        list += strcspn(list, ", ");
        if (*list++ != ',') return NULL;
    }
    return list;
}

static const char *next_word(const char *word)
{
    word += strcspn(word, " ");
    return word + strspn(word, " ");
}

static const struct setting *find_setting(const char *word)
{
    for (size_t i = 0; i < ARRAY_LEN(table); i++)
        if (is_same_item(table[i].name, word)) return &table[i];
    return NULL;
}

/* The items of the last word about a setting, or else `otherwise`. */
static const char *choices_in(const char *text, const struct setting *setting, const char *otherwise)
{
    for (const char *word = text; *word; word = next_word(word))
        if (is_same_item(word, setting->name)) otherwise = word + strlen(setting->name) + 1;
    return otherwise;
}

static bool parse_range(const char *item, long range[2])
{
    char *end;
    range[0] = range[1] = strtol(item, &end, 10);
    if (*end == '-') range[1] = strtol(end + 1, &end, 10);
    return end != item && strchr(", ", *end) && range[0] <= range[1];
}

static bool parse_item(const struct setting *setting, const char *item, long range[2])
{
    long bounds[2];
    if (parse_range(setting->values, bounds))
        return parse_range(item, range) && range[0] >= bounds[0] && range[1] <= bounds[1];
    for (int i = 0; item_at(setting->values, i); i++) {
        range[0] = range[1] = i;
        if (is_same_item(item_at(setting->values, i), item)) return true;
    }
    return false;
}

static int first_value(const struct setting *setting, const char *items)
{
    long range[2];
    CHECK(items && parse_item(setting, items, range));
    return (int)range[0];
}

static int *value_in(const struct settings *settings, const struct setting *setting)
{
    return (int *)(void *)((char *)settings + setting->offset);
}

static bool has_feature(const struct settings *settings, const char *feature)
{
    const struct setting *setting = find_setting(feature);
    const char *wanted = strchr(feature, '=');
    if (wanted) return *value_in(settings, setting) == first_value(setting, wanted + 1);
    return *value_in(settings, setting) != first_value(setting, setting->choices);
}

const char *settings_check(const char *text, char *problem, size_t size)
{
    struct settings named = {};
    for (const char *word = text + strspn(text, " "); *word; word = next_word(word)) {
        const struct setting *setting = find_setting(word);
        const char *items = word + strcspn(word, "= ");
        snprintf(problem, size, "%.*s is not NAME=VALUE with a known name", (int)strcspn(word, " "), word);
        if (!setting || *items != '=') return problem;
        snprintf(problem, size, "the values of %s are %s", setting->name, setting->values);
        for (int i = 0; item_at(items + 1, i); i++)
            if (!parse_item(setting, item_at(items + 1, i), (long[2]){0})) return problem;
    }
    for (const struct setting *s = table; s < table + ARRAY_LEN(table); s++)
        *value_in(&named, s) = first_value(s, choices_in(text, s, s->choices));
    for (size_t i = 0; i < ARRAY_LEN(refused); i++) {
        snprintf(problem, size, "the server does not support %s with %s", refused[i].second,
                 refused[i].first);
        if (has_feature(&named, refused[i].first) && has_feature(&named, refused[i].second)) return problem;
    }
    return NULL;
}

void settings_describe(const struct settings *settings, char text[SETTINGS_TEXT_MAX])
{
    size_t len = 0;
    text[0] = 0;
    for (const struct setting *s = table; s < table + ARRAY_LEN(table); s++) {
        char number[16];
        if (!has_feature(settings, s->name)) continue;
        snprintf(number, sizeof number, "%d", *value_in(settings, s));
        const char *item = strchr(s->values, ',') ? item_at(s->values, *value_in(settings, s)) : number;
        len += (size_t)snprintf(text + len, SETTINGS_TEXT_MAX - len, "%s%s=%.*s", len ? " " : "", s->name,
                                (int)strcspn(item, ","), item);
    }
}

void settings_print_help(void)
{
    for (const struct setting *s = table; s < table + ARRAY_LEN(table); s++)
        printf("  %s=%s (plain: %.*s)\n      %s\n", s->name, s->values, (int)strcspn(s->choices, ","),
               s->choices, s->meaning);
}

/* ---- drawing ---- */

static int draw_setting(const struct plan *plan, const struct plan_options *options,
                        const struct setting *setting)
{
    const struct preset *preset = options->preset;
    const char *items = preset->choices ? choices_in(preset->choices, setting, NULL) : setting->choices;
    struct prng prng;
    long range[2];
    int count = 1;
    if (options->is_full) items = choices_in(preset->full, setting, items);
    items = choices_in(options->settings, setting, items);
    if (!items) return first_value(setting, setting->choices);
    while (item_at(items, count)) count++;
    plan_stream(&prng, plan, setting->name);
    CHECK(parse_item(setting, item_at(items, draw_between(&prng, 0, count - 1)), range));
    return draw_between(&prng, (int)range[0], (int)range[1]);
}

static void drop_refused(struct settings *settings, const struct plan_options *options)
{
    for (int is_named = 1; is_named >= 0; is_named--) {
        for (size_t i = 0; i < ARRAY_LEN(refused); i++) {
            if (!has_feature(settings, refused[i].first) || !has_feature(settings, refused[i].second))
                continue;
            if (is_named && !choices_in(options->settings, find_setting(refused[i].second), NULL)) continue;
            const struct setting *loser = find_setting(is_named ? refused[i].first : refused[i].second);
            *value_in(settings, loser) = first_value(loser, loser->choices);
        }
    }
}

/* Turns off what has nothing to work on, so that a plan shows only what it does. */
static void drop_idle(struct settings *s)
{
    if (!s->home) s->patterns = s->locks = s->reads = s->ballast_kb = 0;
    if (s->home != HOME_ALL) s->definitions = 0;
    if (!s->cluster || s->home == HOME_ALL) s->ledger = s->settled = 0;
    if (s->flushes || s->cold) s->settled = 0;
    if (!s->ledger) s->hot = 0;
    if (!s->sites) s->line_ms = 0;
    if (!s->eviction || s->full || s->bulk_mb || s->users || s->large) s->policies = 0;
    if (s->policies) s->sessions = 0; /* a store does not share evictions */
    s->named = s->cluster && (s->named || s->seeds);
    if (!s->users || s->cold) s->edits = 0;
    if (s->large) s->backups = 0; /* `cost` counts elements, and a backup's slices are measured in time */
    if (s->large) s->scans = 0;   /* it would also count those that a scan visits */
    if (s->repeats == REPEATS_MOVE && s->home != HOME_SOME) s->repeats = REPEATS_NONE;
    if (s->repeats == REPEATS_IMPORT && (!s->cluster || s->archive)) s->repeats = REPEATS_NONE;
    if (s->repeats == REPEATS_RESTORE && (!s->cluster || s->archive || s->patterns))
        s->repeats = REPEATS_NONE;
    if (s->repeats) s->loads = 0; /* their nodes would import at each start */
    if (!s->cluster || s->repeats || s->foundings || s->loads || s->cold) s->topologies = 0;
    if (s->loads) s->grace_ms = 60000; /* after a shorter one, a node that is cut off serves without keys */
    if (s->renames == RENAMES_THIRD && (s->nodes - s->witness < 3 || s->factor)) s->renames = RENAMES_LARGE;
    if (s->nodes + s->spares > RUN_NODES_MAX) s->spares = 0;
    if (s->theme == ONLY_FAULTS) return;
    s->noise = s->cold = s->reckless = 0;
    s->grace_ms = 60000;
    s->start_wait_ms = 5000;
    if (s->theme == ONLY_RESTARTS && (s->log == PLAN_KEEPS_NOTHING || s->log == PLAN_LOGS))
        s->log = PLAN_SAVES;
}

/* Only the ledger expects -OOM, so a full cluster has plain values for all settings but these. */
static bool suits_full_cluster(const struct setting *setting)
{
    static const char suited[] =
        "cluster nodes spares shards factor zones sites line_ms seeds named witness causal eviction full log "
        "grace_ms start_wait_ms backlog_kb origins ledger hot rounds round_ms faults "
        "aftershocks in_flight gap_ms longest_ms variety noise preempt internals";
    for (const char *word = suited; *word; word = next_word(word))
        if (is_same_item(word, setting->name)) return true;
    return false;
}

static bool is_named(const struct plan_options *options, const char *name)
{
    return choices_in(options->settings, find_setting(name), NULL);
}

/* A drawn `full` gives way to the settings that the command line names, and the drawn ones give way to it. */
static void fit_full_cluster(struct settings *settings, const struct plan_options *options)
{
    const bool evicts_any_key = settings->eviction && !has_feature(settings, "eviction=volatile-lru");
    if (evicts_any_key) return;
    if (!settings->cluster || !settings->ledger) settings->full = 0;
    for (const struct setting *s = table; s < table + ARRAY_LEN(table) && !is_named(options, "full"); s++)
        if (!suits_full_cluster(s) && is_named(options, s->name)) settings->full = 0;
    if (!settings->full) return;
    for (const struct setting *s = table; s < table + ARRAY_LEN(table); s++)
        if (!suits_full_cluster(s) && !is_named(options, s->name))
            *value_in(settings, s) = first_value(s, s->choices);
}

/* Most full clusters soon compact without a member that is away. */
static void draw_full_backlog(struct plan *plan, const struct plan_options *options)
{
    struct prng prng;
    if (!plan->settings.full || is_named(options, "backlog_kb")) return;
    plan_stream(&prng, plan, "backlog when full");
    if (!draw_one_in(&prng, 4)) plan->settings.backlog_kb = draw_between(&prng, 4, 16);
}

void settings_draw(struct plan *plan, const struct plan_options *options)
{
    struct settings *s = &plan->settings;
    struct prng prng;
    for (size_t i = 0; i < ARRAY_LEN(table); i++)
        *value_in(s, &table[i]) = draw_setting(plan, options, &table[i]);
    drop_refused(s, options);
    fit_full_cluster(s, options);
    draw_full_backlog(plan, options);
    drop_idle(s);
    plan->has_apps = plan->has_telemetry = plan->log_fails = true;
    plan->is_cluster = s->cluster;
    plan->is_causal = s->causal;
    plan->nodes = s->cluster ? s->nodes + s->spares : 1;
    plan->start_wait_ms = s->start_wait_ms;
    plan->backlog = (int64_t)s->backlog_kb << 10;
    plan->maxmemory = s->eviction || s->full ? PLAN_AMPLE_BYTES : 0;
    if (s->bulk_mb) plan->maxmemory = ((int64_t)s->bulk_mb + 7) << 20;
    plan->policy_name =
        (const char *[]){"noeviction", "allkeys-lru", "volatile-lru", "allkeys-lfu"}[s->eviction];
    plan->checks_internals = s->internals && !s->large; /* they would count as work */
    plan_stream(&prng, plan, "logs");
    for (int i = 0; i < plan->nodes; i++) {
        plan->shards[i] = s->shards;
        plan->logs[i] = (enum plan_log)(s->log == PLAN_LOGS ? draw_between(&prng, 0, PLAN_LOGS - 1) : s->log);
    }
    plan->partition_limit = (s->bulk_mb ? 1024U : 128U)
                            << 20; /* a write reserves addresses for the worst case */
    plan->segment_bytes = 64U << 10;
    if (plan->policy == SCHEDULE_HOLD) plan->policy = SCHEDULE_UNIFORM;
    plan->turn_cost_us = 5;
    plan->command_cost_ns = 0;
    plan->look_cost_us =
        s->large ? 40 : 1; /* work that is sliced by the clock must meet the end of a slice */
    plan->process_rate[FAULT_PREEMPT] = s->preempt != 0;
    plan->preempt_us = 200;
    plan->points_seed = prng_next(&prng);
    for (int i = 0; i < PLAN_POINTS; i++) plan->preempt[i] = (uint16_t)s->preempt;
}

/* ---- pairs ---- */

void feature_pairs_add(struct feature_pairs *pairs, const struct settings *settings)
{
    uint32_t all = 0;
    for (size_t i = 0; i < ARRAY_LEN(features); i++) all |= (uint32_t)has_feature(settings, features[i]) << i;
    for (size_t i = 0; i < ARRAY_LEN(features); i++) pairs->with[i] |= all >> i & 1 ? all : 0;
}

static bool excludes(const char *first, const char *second)
{
    for (size_t i = 0; i < ARRAY_LEN(refused); i++)
        if (!strcmp(refused[i].first, first) && is_same_item(refused[i].second, second)) return true;
    return is_same_item(first, second);
}

void feature_pairs_print(const struct feature_pairs *pairs)
{
    int allowed = 0, reached = 0;
    printf("pairs of features (x: reached, o: not reached, blank: impossible), columns in the same order:\n");
    for (size_t i = 0; i < ARRAY_LEN(features); i++) {
        printf("  %-13s", features[i]);
        for (size_t k = 0; k < i; k++) {
            const bool is_allowed =
                !excludes(features[i], features[k]) && !excludes(features[k], features[i]);
            const bool is_reached = pairs->with[i] >> k & 1;
            CHECK(is_allowed || !is_reached);
            allowed += is_allowed;
            reached += is_reached;
            printf(" %c", is_reached ? 'x' : is_allowed ? 'o' : ' ');
        }
        printf("\n");
    }
    printf("%d of %d pairs reached\n", reached, allowed);
}
