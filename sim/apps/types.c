/* Random commands on all types (sim/workload/table.c), through any node.
 *
 * On ordinary keys, the holders must end equal (placement/rest.c). On home keys, the oracle `model` checks each
 * reply against the model of Redis. A new home may lack the last entries of the old one, so the model is kept
 * for each operation, with its entry of the home log, and each term goes on from the entry before its first.
 *
 * The model's keys are in one partition, so that their operations end in the order in which they run. Further
 * home keys are spread over all partitions. Those only have to end equal on all nodes (home/home.c). */
#include "sim/apps/home/home.h"

#include <limits.h>
#include <stdlib.h>

#include "base/buffer.h"
#include "command/table.h"
#include "sim/model/model.h"

#define DRAWN_TAG "{tag0}" /* with which workload_draw() begins each key */
#define KEY_BYTES 64
#define UNDER_WAY (UINT64_MAX - 1) /* the index of an operation that has not ended */
#define FAMILIES                                                                                             \
    (FAMILY_STRING | FAMILY_BIT | FAMILY_KEY | FAMILY_HASH | FAMILY_LIST | FAMILY_SET | FAMILY_ZSET |        \
     FAMILY_STREAM | FAMILY_EXPIRE)

struct model_version {
    uint64_t term, index;
    struct model *model;
};

struct types {
    struct app clients[RUN_NODES_MAX][2]; /* of ordinary keys, and of home keys */
    struct workload workload;
    struct unit unit;
    uint64_t units;
    struct buffer versions; /* of struct model_version */
    int generation;
    struct value_arena arena;
};

static struct types *types_of(const struct run *run)
{
    return run->states[CHECKER_TYPES];
}

/* ---- commands ---- */

static bool is_one_of(struct slice word, const char *const *words)
{
    while (*words && !slice_equal(word, (struct slice){*words, strlen(*words)})) words++;
    return *words;
}

/* In a malformed command an option or a value may stand in a key's place. The model does not follow such a key. */
static bool has_foreign_key(const struct unit_command *command)
{
    const struct command *container;
    const struct command *known = command_resolve(command->argv, (size_t)command->argc, &container);
    struct command_keys keys = {0};
    if (known) command_keys(known, command->argv, (size_t)command->argc, &keys);
    for (const struct command_key_range *range = keys.range; range < keys.range + keys.range_count; range++)
        for (uint32_t k = 0; k < range->count; k++)
            if (!slice_begins(command->argv[range->first + k * range->step], DRAWN_TAG)) return true;
    return false;
}

/* It names keys, and neither other keys nor another database. */
static bool is_confined(const struct unit_command *command)
{
    static const char *const beyond[] = {"MOVE", "DB",    "BY",   "SORT", "SORT_RO", "KEYS",
                                         "SCAN", "WATCH", "jobs", "more", NULL};
    bool has_key = false;
    for (int i = 0; i < command->argc; i++) {
        if (is_one_of(command->argv[i], beyond) || command->argv[i].len > 20000) return false;
        has_key |= slice_begins(command->argv[i], DRAWN_TAG);
    }
    if (has_key) return !has_foreign_key(command);
    return is_one_of(command->argv[0], (const char *const[]){"MULTI", "EXEC", "DISCARD", NULL});
}

static void send_command(struct app *app, const struct unit_command *command, const char *prefix)
{
    struct run *run = app->process->run;
    struct value_arena *arena = &types_of(run)->arena;
    struct slice *script = value_alloc(arena, (3 + 2 * (size_t)command->argc) * sizeof *script);
    char *key_count = value_alloc(arena, KEY_BYTES);
    int keys = 0;
    for (struct slice *word = command->argv; word < command->argv + command->argc; word++) {
        if (!slice_begins(*word, DRAWN_TAG)) continue;
        char *key = value_alloc(arena, KEY_BYTES);
        word->len = (size_t)snprintf(key, KEY_BYTES, "%s%.*s", prefix,
                                     (int)(word->len - strlen(DRAWN_TAG)), word->ptr + strlen(DRAWN_TAG));
        word->ptr = key;
        script[3 + keys++] = *word;
    }
    script[0] = (struct slice)SLICE("EVAL");
    script[1] = (struct slice)SLICE("return redis.call(unpack(ARGV))");
    script[2] = (struct slice){key_count, (size_t)snprintf(key_count, KEY_BYTES, "%d", keys)};
    memcpy(script + 3 + keys, command->argv, (size_t)command->argc * sizeof *script);
    if (keys && run->plan.settings.scripts && draw_one_in(&run->workload, 4))
        app_send(app, script, 3 + keys + command->argc);
    else
        app_send(app, command->argv, command->argc);
    value_arena_reset(arena);
}

static void send_batch(struct run *run, uint32_t families)
{
    struct types *types = types_of(run);
    types->workload.families = families;
    const int home = run->plan.settings.home;
    const bool is_home = home == HOME_ALL || (home && !draw_one_in(&run->workload, 3));
    struct process *process = apps_draw_node(run);
    struct app *app = &types->clients[process->index][is_home];
    /* With `large`, no command may visit many elements, and each SET of a key repeats up to 128 removals. */
    const int most_words = run->plan.settings.large ? 64 : INT_MAX;
    char prefix[48];
    if (!app_open(app, process, NULL)) return;
    if (!is_home)
        snprintf(prefix, sizeof prefix, "{%s}types:", apps_shared_tag(run, 1));
    else if (draw_one_in(&run->workload, 3))
        snprintf(prefix, sizeof prefix, "%sspread:", home_prefix(run));
    else
        snprintf(prefix, sizeof prefix, "%stypes:{%s}", home_prefix(run), apps_shared_tag(run, 0));
    for (int count = draw_between(&run->workload, 1, 8); count; count--) {
        workload_draw(&types->workload, 0, types->units++, io_sim_realtime_us(process->world) / 1000,
                      &types->unit);
        for (int i = 0; i < types->unit.count; i++)
            if (is_confined(&types->unit.commands[i]) && types->unit.commands[i].argc <= most_words)
                send_command(app, &types->unit.commands[i], prefix);
    }
}

static void on_tick(struct run *run)
{
    const struct settings *s = &run->plan.settings;
    const uint32_t added = (s->json ? FAMILY_JSON : 0) | (s->bloom ? FAMILY_BLOOM : 0);
    if (!run->has_load) return;
    if (s->types && draw_one_in(&run->workload, 8)) send_batch(run, FAMILIES);
    if (!added || !draw_one_in(&run->workload, 12)) return;
    for (int i = 0; i < 3; i++) send_batch(run, added); /* at once, so that they conflict without a fault */
}

/* ---- the model ---- */

/* The newest of a term up to an index, or NULL. */
static struct model_version *find_version(const struct types *types, uint64_t term, uint64_t index)
{
    struct model_version *all = (void *)types->versions.begin;
    for (size_t i = buffer_len(&types->versions) / sizeof *all; i-- > 0;)
        if (all[i].term == term && all[i].index <= index) return &all[i];
    return NULL;
}

static struct model *add_version(struct types *types, uint64_t term, uint64_t index,
                                 const struct model_version *from)
{
    static const struct model_options options = {
        .may_evict = true, .may_oom = true, .drops_born_dead = true, .fields_may_linger = true};
    const struct model_version version = {term, index,
                                          from ? model_clone(from->model) : model_create(&options)};
    buffer_append(&types->versions, &version, sizeof version);
    return version.model;
}

static void follow_term(const struct process *process, const struct home_place *place)
{
    struct types *types = types_of(process->run);
    if (types->generation != home_generation(process->run)) buffer_clear(&types->versions);
    types->generation = home_generation(process->run);
    if (!find_version(types, place->term, UINT64_MAX))
        model_loaded(
            add_version(types, place->term, 0, find_version(types, place->base_term, place->base_index)));
}

/* NULL: the key is none that the model follows. */
static struct model *model_for(const struct process *process, struct slice key)
{
    struct run *run = process->run;
    struct home_place place;
    if (!run->plan.settings.home || !slice_begins(key, home_prefix(run)) ||
        !memmem(key.ptr, key.len, "types:", 6) || !home_place_of(process, &place))
        return NULL;
    follow_term(process, &place);
    const struct model_version *newest = find_version(types_of(run), place.term, UINT64_MAX);
    return newest->index == UNDER_WAY ? newest->model
                                      : add_version(types_of(run), place.term, UNDER_WAY, newest);
}

void types_end_operation(const struct process *process, uint64_t index)
{
    struct home_place place;
    if (!types_of(process->run) || !home_place_of(process, &place)) return;
    struct model_version *newest = find_version(types_of(process->run), place.term, UINT64_MAX);
    if (newest && newest->index == UNDER_WAY && index < UNDER_WAY) newest->index = index;
}

static void judge(const struct process *process, const char *complaint)
{
    struct run *run = process->run;
    if (run_exempts(run, EXEMPT_MODEL_LOST, home_is_lost(run))) return;
    run->result.counts.checked[ORACLE_MODEL]++;
    if (complaint)
        run_fail(run, ORACLE_MODEL, NULL, "on node %d, the home: %s", process->id, complaint);
}

static void on_command(struct process *process, const struct executed *x)
{
    struct value_arena *arena = &types_of(process->run)->arena;
    struct model *model = NULL;
    for (int i = 1; i < x->argc && !model && !slice_begins(x->argv[0], "EVAL"); i++)
        model = model_for(process, x->argv[i]);
    if (!model) return;
    const struct value_parsed parsed = value_parse(arena, x->reply.ptr, x->reply.len);
    judge(process, model_check(model, &(struct model_call){.argc = (size_t)x->argc,
                                                           .argv = x->argv,
                                                           .resp = x->resp,
                                                           .in_multi = x->is_nested,
                                                           .now_ms = x->now_ms,
                                                           .reply = parsed.value}));
    value_arena_reset(arena);
}

static void on_removal(struct process *process, const struct removal *r)
{
    struct model *model = model_for(process, r->key);
    if (model && r->field) judge(process, model_remove_field(model, 0, r->key, *r->field, r->now_ms));
    if (model && !r->field)
        judge(process,
              model_remove(model, 0, r->key, r->is_eviction ? MODEL_EVICTED : MODEL_EXPIRED, r->now_ms));
}

/* A term in which no command runs is a link of the chain, too. A shard that was stalled can begin and end it
 * within one step. */
static void on_step(struct process *process, int actor)
{
    struct home_place place;
    if (actor == RUN_CLUSTER && process->run->plan.settings.home && home_ordered_place_of(process, &place))
        follow_term(process, &place);
}

static void set_up(struct run *run)
{
    types_of(run)->workload = (struct workload){.seed = prng_next(&run->workload),
                                                .keys_per_type = 2,
                                                .value_len_max = 200,
                                                .transaction_percent = 10,
                                                .short_ttl_percent = 30,
                                                .deadline_round_ms = 1,
                                                .has_narrow_json = run->plan.settings.large,
                                                .tags = 1};
}

static bool applies(const struct plan *plan)
{
    return plan->settings.types || plan->settings.json || plan->settings.bloom;
}

const struct checker types_checker = {.applies = applies,
                                      .state_bytes = sizeof(struct types),
                                      .on_command = on_command,
                                      .on_removal = on_removal,
                                      .on_step = on_step,
                                      .on_tick = on_tick,
                                      .set_up = set_up};
