/* Draws plans: see plan.h. Streams: one per group of draws, so that an option or a new draw in one group
 * leaves the others as they were. */
#include "sim/plan/plan.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "shard/node.h"
#include "sim/oracle/litmus.h"
#include "sim/verify/limits.h"

#define SECOND_US    INT64_C(1000000)
#define NIGHT_MIN_US (360 * SECOND_US)

const char *const schedule_policy_names[SCHEDULE_POLICIES] = {"uniform",  "priority", "starve", "newest",
                                                              "lockstep", "burst",    "hold"};
const char *const theme_names[THEMES] = {"none", "reshard", "crowd", "memory", "litmus", "calm"};
const char *const plan_log_names[PLAN_LOGS] = {"none", "saves", "everysec", "always", "no"};
const struct process_fault_kind process_fault_kinds[PROCESS_FAULTS] = {
    [FAULT_CRASH] = {"process.crash", "process"},
    [FAULT_PAUSE] = {"process.pause", "process"},
    [FAULT_PAUSE_LONG] = {"process.pause_long", "process"},
    [FAULT_SLOW_CORE] = {"process.slow_core", "process"},
    [FAULT_STARVE] = {"process.starve", "process"},
    [FAULT_MAIL_LATE] = {"process.mail_late", "process"},
    [FAULT_CLOCK_STEP] = {"clock.step", "clock"},
    [FAULT_RESHARD] = {"process.reshard", "process"},
    [FAULT_ALLOCATION] = {"memory.allocation", "memory"},
    [FAULT_MEMORY_EDGE] = {"memory.edge", "memory"},
    [FAULT_CLIENT_CUT] = {"client.cut", "client"},
    [FAULT_CLIENT_HOSTILE] = {"client.hostile", "client"},
    [FAULT_CLIENT_SLOW] = {"client.slow", "client"},
    [FAULT_CLIENT_KILL] = {"client.kill", "client"},
    [FAULT_CLIENT_PAUSE] = {"client.pause", "client"},
    [FAULT_CONFIG] = {"process.config", "process"},
    [FAULT_CLIENT_LIMIT] = {"client.limit", "client"},
    [FAULT_CLIENT_FLOOD] = {"client.flood", "client"},
    [FAULT_STOP] = {"process.stop", "process"},
    [FAULT_PREEMPT] = {"process.preempt", "process"},
    [FAULT_SAVE] = {"process.save", "process"},
    [FAULT_FORGET] = {"cluster.forget", "cluster"},
    [FAULT_CLOG] = {"cluster.clog", "cluster"},
    [FAULT_PLOT] = {"cluster.plot", "cluster"},
    [FAULT_DISK_LOST] = {"archive.disk_lost", "archive"},
    [FAULT_OUTAGE] = {"archive.outage", "archive"},
    [FAULT_RIVAL] = {"archive.rival", "archive"},
    [FAULT_CUT] = {"cluster.cut", "cluster"},
    [FAULT_DISK_SWAP] = {"cluster.disk", "cluster"},
};
/* Events per virtual minute, when a seed has the fault. */
static const uint32_t process_rates[PROCESS_FAULTS] = {
    [FAULT_CRASH] = 2,        [FAULT_PAUSE] = 20,        [FAULT_PAUSE_LONG] = 1,
    [FAULT_SLOW_CORE] = 10,   [FAULT_STARVE] = 15,       [FAULT_MAIL_LATE] = 1,
    [FAULT_CLOCK_STEP] = 4,   [FAULT_RESHARD] = 15,      [FAULT_ALLOCATION] = 20,
    [FAULT_MEMORY_EDGE] = 8,  [FAULT_CLIENT_CUT] = 30,   [FAULT_CLIENT_HOSTILE] = 10,
    [FAULT_CLIENT_SLOW] = 10, [FAULT_CLIENT_KILL] = 10,  [FAULT_CLIENT_PAUSE] = 8,
    [FAULT_CONFIG] = 10,      [FAULT_CLIENT_LIMIT] = 15, [FAULT_CLIENT_FLOOD] = 12,
    [FAULT_STOP] = 2};

void plan_stream(struct prng *prng, const struct plan *plan, const char *name)
{
    prng_seed(prng, hash_bytes(name, strlen(name), plan->seed));
}

static bool is_named(const char *name, const char *group, const char *wanted)
{
    return strcmp(name, wanted) == 0 || strcmp(group, wanted) == 0 || strcmp(wanted, "all") == 0;
}

int plan_allows(const struct plan_options *options, const char *name, const char *group)
{
    for (int i = 0; i < options->without_count; i++)
        if (is_named(name, group, options->without[i])) return 0;
    if (!options->only_count) return 1;
    for (int i = 0; i < options->only_count; i++)
        if (is_named(name, group, options->only[i])) return 2;
    return 0;
}

/* ---- faults ---- */

/* Rates at which a run of a minute meets a fault some times without drowning in it. */
uint32_t plan_draw_rate(enum io_sim_fault fault, struct prng *prng)
{
    const char *unit = io_sim_fault_row(fault)->unit;
    uint32_t most = 2000;
    if (strcmp(unit, "SEGMENT") == 0) most = 3000;
    if (strcmp(unit, "RECEIVE") == 0) most = 200000;
    if (strcmp(unit, "LISTEN") == 0) most = 900000; /* at each start but the first */
    if (strcmp(unit, "CONNECT") == 0 || strcmp(unit, "ACCEPT") == 0 || strcmp(unit, "ATTACH") == 0)
        most = 200000;
    if (strcmp(unit, "NODE_TICK") == 0 || strcmp(unit, "TICK") == 0) most = 4000;
    if (strcmp(unit, "NODE") == 0) most = 1000000;
    if (fault == IO_SIM_NET_RESET || fault == IO_SIM_NET_FIN_CUT || fault == IO_SIM_NET_HALF_OPEN) most = 600;
    if (fault == IO_SIM_NET_ONE_BYTE) most = 50000;
    return 1 + (uint32_t)prng_below(prng, most);
}

static bool concerns_us(enum io_sim_fault fault)
{
    enum io_sim_group group = io_sim_fault_row(fault)->group;
    return group == IO_SIM_CLOCK || group == IO_SIM_NETWORK;
}

/* A wall clock that goes back brings keys to life again that had expired but were not removed yet, here as in
 * Redis. The model cannot know which, so in a seed with such clocks deadlines are far away. */
static bool goes_back(const struct plan *plan)
{
    return plan->process_rate[FAULT_CLOCK_STEP] || plan->world_rate[IO_SIM_CLOCK_STEP_BACK];
}

static void draw_faults(struct plan *plan, const struct plan_options *options)
{
    struct prng prng;
    plan_stream(&prng, plan, "faults");
    int percent = (int)prng_below(&prng, 60); /* some seeds have few kinds, some many */
    for (int i = 0; i < FAULT_CLIENT_LIMIT; i++) {
        const struct process_fault_kind *kind = &process_fault_kinds[i];
        bool drawn = (int)prng_below(&prng, 100) < percent;
        uint32_t rate = 1 + (uint32_t)prng_below(&prng, 2 * process_rates[i]);
        /* Some seeds are storms. */
        static const uint32_t storms[] = {1, 1, 1, 1, 5, 30};
        uint32_t storm = storms[prng_below(&prng, ARRAY_LEN(storms))];
        if (i != FAULT_CRASH && i != FAULT_PAUSE_LONG && i != FAULT_CLIENT_PAUSE) rate *= storm;
        int may = plan_allows(options, kind->name, kind->group);
        if (may == 2 || (may && drawn)) plan->process_rate[i] = rate;
    }
    for (int i = 0; i < IO_SIM_FAULT_COUNT; i++) {
        const struct io_sim_fault_row *row = io_sim_fault_row((enum io_sim_fault)i);
        bool drawn = (int)prng_below(&prng, 100) < percent;
        uint32_t rate = plan_draw_rate((enum io_sim_fault)i, &prng);
        int may = concerns_us((enum io_sim_fault)i)
                      ? plan_allows(options, row->name, io_sim_group_name(row->group))
                      : 0;
        if (may == 2 || (may && drawn)) plan->world_rate[i] = rate;
    }
    /* Limits and what breaks them come together; they have draws of their own, as they came later. */
    plan_stream(&prng, plan, "faults, limits");
    bool drawn = prng_below(&prng, 100) < 50;
    for (int i = FAULT_CLIENT_LIMIT; i <= FAULT_CLIENT_FLOOD; i++) {
        uint32_t rate = 1 + (uint32_t)prng_below(&prng, 2 * process_rates[i]);
        int may = plan_allows(options, process_fault_kinds[i].name, process_fault_kinds[i].group);
        if (may == 2 || (may && drawn)) plan->process_rate[i] = rate;
    }
    if (plan->is_crowd && plan_allows(options, "process.reshard", "process") == 1 &&
        !plan->process_rate[FAULT_RESHARD])
        plan->process_rate[FAULT_RESHARD] = process_rates[FAULT_RESHARD];
    plan_stream(&prng, plan, "faults, stops");
    drawn = prng_below(&prng, 100) < 25;
    uint32_t stops = 1 + (uint32_t)prng_below(&prng, 2 * process_rates[FAULT_STOP]);
    int may = plan_allows(options, "process.stop", "process");
    if (may == 2 || (may && drawn)) plan->process_rate[FAULT_STOP] = stops;
    plan_stream(&prng, plan, "faults, deadlines and memory");
    const struct process_fault_kind *reshard = &process_fault_kinds[FAULT_RESHARD];
    plan->drill_reshards = prng_below(&prng, 2) && plan_allows(options, reshard->name, reshard->group);
    const struct process_fault_kind *edge = &process_fault_kinds[FAULT_MEMORY_EDGE];
    if (strcmp(plan->policy_name, "noeviction") != 0 && plan_allows(options, edge->name, edge->group) &&
        !plan->process_rate[FAULT_MEMORY_EDGE])
        plan->process_rate[FAULT_MEMORY_EDGE] = 1 + (uint32_t)prng_below(&prng, 40);
    plan->workload.far_deadlines = goes_back(plan);
    int most = IO_SIM_NODES_MAX / plan->nodes -
               2; /* a client is a node of the network; each server has an operator */
    if (plan->clients > most) plan->clients = most;
}

/* ---- workload and shape ---- */

static void draw_workload(struct plan *plan, const struct plan_options *options)
{
    struct prng prng;
    plan_stream(&prng, plan, "workload");
    struct workload *w = &plan->workload;
    w->seed = prng_next(&prng);
    w->families = 0;
    for (uint32_t bit = 1; bit < FAMILY_NODE; bit <<= 1)
        if (prng_below(&prng, 100) < 65) w->families |= bit;
    if (!(w->families & (FAMILY_STRING | FAMILY_HASH | FAMILY_LIST | FAMILY_SET | FAMILY_ZSET)))
        w->families |= FAMILY_STRING;
    struct prng later; /* families that came later: the draws of the others stay as they were */
    plan_stream(&later, plan, "workload, connections");
    if (prng_below(&later, 100) < 40) w->families |= FAMILY_NODE;
    if (prng_below(&later, 100) < 40) w->families |= FAMILY_CONNECTION;
    if (options->families) w->families = options->families;
    if (w->families & (FAMILY_REGISTER | FAMILY_APPEND)) w->families &= ~(uint32_t)FAMILY_FLUSH;
    w->skew = options->skew ? (enum workload_skew)(options->skew - 1)
                            : (enum workload_skew)prng_below(&prng, SKEW_COUNT);
    static const int keys[] = {2, 5, 12, 40, 150, 3000};
    w->keys_per_type = keys[prng_below(&prng, ARRAY_LEN(keys))];
    static const int lens[] = {100, 100, 3000, 40000, 300000};
    w->value_len_max = lens[prng_below(&prng, ARRAY_LEN(lens))];
    w->transaction_percent = (int)prng_below(&prng, 25);
    w->short_ttl_percent = (int)prng_below(&prng, 101);
    static const int tags[] = {0, 0, 0, 0, 0, 1, 2, 12};
    w->tags = tags[prng_below(&prng, ARRAY_LEN(tags))];
    static const int units[] = {1, 1, 1000, 10000, 30000};
    w->deadline_round_ms = units[prng_below(&prng, ARRAY_LEN(units))];
    w->has_readers = prng_below(&prng, 2);
    static const int depths[] = {1, 3, 10, 64, 300};
    plan->depth_max = depths[prng_below(&prng, ARRAY_LEN(depths))];
    plan->resp3_percent = (int)prng_below(&prng, 101);
}

static void draw_shape(struct plan *plan, const struct plan_options *options)
{
    struct prng prng;
    plan_stream(&prng, plan, "shape");
    static const int nodes[] = {1, 1, 1, 2, 3};
    plan->nodes = nodes[prng_below(&prng, ARRAY_LEN(nodes))];
    if (options->nodes) plan->nodes = options->nodes;
    for (int i = 0; i < PLAN_NODES_MAX; i++) {
        static const int shards[] = {1, 2, 2, 3, 4, 4, 7, 8};
        plan->shards[i] = i < 7 ? shards[prng_below(&prng, ARRAY_LEN(shards))] : i - 6; /* kept seeds had seven draws */
        if (options->shards) plan->shards[i] = options->shards;
    }
    plan->clients = 1 + (int)prng_below(&prng, plan->nodes > 1 ? 5 : 10);
    struct prng crowds;
    plan_stream(&crowds, plan, "shape, crowds");
    if (prng_below(&crowds, 100) < 10 && plan->nodes == 1) {
        plan->is_crowd = true;
        plan->clients = 20 + (int)prng_below(&crowds, 30);
        if (!options->families) plan->workload.families |= FAMILY_NODE;
        plan->shards[0] = 1 + (int)prng_below(&crowds, 3);
    }
    if (options->clients) plan->clients = options->clients;
    if (options->shards) plan->shards[0] = options->shards;
    plan->duration_us = options->duration_us ? options->duration_us : 150 * SECOND_US;
    plan->commands = options->commands ? options->commands : 10000;
    plan->partition_limit = 64u << 20;
    plan->segment_bytes = 4096u << (plan->seed % 8);
    static const int limits[] = {0, 0, 0, 2, 4, 16, 50};
    static const int ints[] = {0, 0, 130, 200}; /* not below set-max-listpack-entries */
    plan->set_ints_max = ints[prng_below(&prng, ARRAY_LEN(ints))];
    plan->list_entries_max = limits[prng_below(&prng, ARRAY_LEN(limits))];
    plan->workload.set_ints_max = plan->set_ints_max;
    plan->workload.list_entries_max = plan->list_entries_max;
    plan->policy_name = "noeviction";
    if (prng_below(&prng, 4) == 0 && !(options->families & (FAMILY_REGISTER | FAMILY_APPEND))) {
        plan->workload.families &= ~(uint32_t)(FAMILY_REGISTER | FAMILY_APPEND); /* they must not lose keys */
        if (!plan->workload.families) plan->workload.families = FAMILY_STRING;
        static const char *const policies[] = {"allkeys-lru",  "volatile-lru", "allkeys-random",
                                               "volatile-ttl", "allkeys-lfu",  "volatile-random"};
        plan->policy_name = policies[prng_below(&prng, ARRAY_LEN(policies))];
    }
}

static void draw_schedule(struct plan *plan)
{
    struct prng prng;
    plan_stream(&prng, plan, "schedule");
    plan->policy = (enum schedule_policy)prng_below(&prng, SCHEDULE_HOLD);
    plan->turn_cost_us = 1 + (int)prng_below(&prng, 50);
    plan->command_cost_ns = 200 + (int)prng_below(&prng, 20000);
    plan->schedule_seed = prng_next(&prng);
    plan->client_seed = prng_next(&prng);
    plan->process_seed = prng_next(&prng);
    plan_stream(&prng, plan, "schedule, hold"); /* came later: the other draws stay as they were */
    if (prng_below(&prng, 7) == 0) plan->policy = SCHEDULE_HOLD;
    plan_stream(&prng, plan, "schedule, looks");
    static const int looks[] = {0, 0, 0, 1, 10, 40, 80}; /* a slice is 200 us */
    plan->look_cost_us = looks[prng_below(&prng, ARRAY_LEN(looks))];
}

/* Where shards stand still, and how often: each seed has places of its own. */
static void draw_points(struct plan *plan, const struct plan_options *options)
{
    static const uint16_t rates[] = {0, 0, 2, 10, 50, 300};
    static const int lengths[] = {20, 100, 500, 2000};
    struct prng prng;
    plan_stream(&prng, plan, "points");
    plan->points_seed = prng_next(&prng);
    for (int i = 0; i < NODE_LOOKED; i++) plan->preempt[i] = rates[prng_below(&prng, ARRAY_LEN(rates))];
    plan->preempt_us = lengths[prng_below(&prng, ARRAY_LEN(lengths))];
    /* Who takes all partitions comes by these points 256 times: some milliseconds in all, or nothing dead
     * would be removed in time meanwhile. */
    static const int often[] = {NODE_TAKEN, NODE_LEAVES, NODE_LEFT};
    for (size_t i = 0; i < ARRAY_LEN(often); i++)
        while (plan->preempt[often[i]] * plan->preempt_us > 40000) plan->preempt[often[i]] /= 2;
    const struct process_fault_kind *kind = &process_fault_kinds[FAULT_PREEMPT];
    int may = plan_allows(options, kind->name, kind->group);
    if (may == 2 || (may && prng_below(&prng, 4))) plan->process_rate[FAULT_PREEMPT] = 1;
    plan->preempt[NODE_LOOKED] = rates[prng_below(&prng, ARRAY_LEN(rates))]; /* came later */
    plan->preempt[NODE_MARKS] = rates[prng_below(&prng, ARRAY_LEN(rates))];
}

/* From NIGHT_MIN_US on, shorter ones more often. Not where the clock goes back: see far_deadlines. */
static void draw_night(struct plan *plan)
{
    struct prng prng;
    plan_stream(&prng, plan, "night");
    struct prng early;
    plan_stream(&early, plan, "prelude");
    plan->prelude = prng_below(&early, 4) == 0;
    if (prng_below(&prng, 2) != 0 || plan->workload.far_deadlines) return;
    plan->night_us = NIGHT_MIN_US << prng_below(&prng, 5);
    plan->night_us += (int64_t)prng_below(&prng, (uint64_t)plan->night_us);
    plan->workload.night_ms = plan->night_us / 1000;
}

static void draw_limits(struct plan *plan, const struct plan_options *options)
{
    struct prng prng;
    plan_stream(&prng, plan, "limits of types");
    type_limits_draw(&plan->limits, &prng);
#define AS_SHIPPED(name, most, least, what) .name = most,
    /* A loop of some thousand steps is long then. */
    if (plan->limits.script_look > 1000) plan->limits.script_look = 1000;
    if (plan->limits.script_looks > 4) plan->limits.script_looks = 4;
    if (options->usual_limits) plan->limits = (struct type_limits){LIMITS(AS_SHIPPED)};
#undef AS_SHIPPED
    plan->limits.operation_bytes = options->has_pieces ? 256U << prng_below(&prng, 6) : LIMIT_MOST(operation_bytes);
}

/* ---- themes ---- */

/* A storm of one fault, unless the command line is against it. */
static void storm(struct plan *plan, const struct plan_options *options, enum process_fault fault,
                  uint32_t rate)
{
    const struct process_fault_kind *kind = &process_fault_kinds[fault];
    if (plan_allows(options, kind->name, kind->group)) plan->process_rate[fault] = rate;
}

static void calm_world(struct plan *plan, const struct plan_options *options)
{
    for (int i = 0; i < IO_SIM_FAULT_COUNT; i++) {
        const struct io_sim_fault_row *row = io_sim_fault_row((enum io_sim_fault)i);
        if (plan_allows(options, row->name, io_sim_group_name(row->group)) != 2) plan->world_rate[i] = 0;
    }
}

static void shape_crowd(struct plan *plan, const struct plan_options *options, struct prng *prng)
{
    static const int depths[] = {3, 10, 30, 100}, keys[] = {2, 5, 12, 40};
    plan->is_crowd = false;
    plan->nodes = options->nodes ? options->nodes : 1;
    plan->clients = options->clients ? options->clients : 6 + (int)prng_below(prng, 15);
    plan->dribbles = prng_below(prng, 3) != 0;
    plan->depth_max = depths[prng_below(prng, ARRAY_LEN(depths))];
    plan->workload.keys_per_type = keys[prng_below(prng, ARRAY_LEN(keys))];
    plan->workload.transaction_percent = (int)prng_below(prng, 60);
    if (!options->families) plan->workload.families |= FAMILY_STRING | FAMILY_KEY;
    if (prng_below(prng, 2)) plan->policy = SCHEDULE_HOLD;
}

static void shape_memory(struct plan *plan, const struct plan_options *options, struct prng *prng)
{
    static const char *const policies[] = {"allkeys-lru",  "allkeys-random",  "allkeys-lfu", "volatile-lru",
                                           "volatile-ttl", "volatile-random", "noeviction"};
    static const int lens[] = {100, 3000, 40000};
    plan->policy_name = policies[prng_below(prng, ARRAY_LEN(policies))];
    plan->workload.value_len_max = lens[prng_below(prng, ARRAY_LEN(lens))];
    plan->workload.families &= ~(uint32_t)(FAMILY_REGISTER | FAMILY_APPEND);
    if (!options->families) plan->workload.families |= FAMILY_STRING;
    if (prng_below(prng, 2)) plan->process_rate[FAULT_ALLOCATION] = 0;
    if (prng_below(prng, 2)) plan->workload.families &= ~(uint32_t)FAMILY_FLUSH;
    if (!options->shards && plan->shards[0] == 1) plan->shards[0] = 3;
}

/* Four players, perhaps others in between. */
static void shape_litmus(struct plan *plan, const struct plan_options *options, struct prng *prng)
{
    static const int depths[] = {1, 3, 10};
    plan->is_crowd = false;
    plan->nodes = options->nodes ? options->nodes : 1;
    plan->clients = options->clients ? options->clients : LITMUS_PLAYERS + (int)prng_below(prng, 6);
    plan->depth_max = depths[prng_below(prng, ARRAY_LEN(depths))];
    if (!options->shards) plan->shards[0] = 2 + (int)prng_below(prng, 7);
    plan->workload.families &= ~(uint32_t)FAMILY_FLUSH;
    plan->workload.families |= FAMILY_LITMUS;
    plan->policy_name = "noeviction";
    plan->process_rate[FAULT_ALLOCATION] = plan->process_rate[FAULT_MEMORY_EDGE] = 0;
    if (prng_below(prng, 4)) plan->policy = SCHEDULE_HOLD;
}

static void draw_theme(struct plan *plan, const struct plan_options *options)
{
    struct prng prng;
    plan_stream(&prng, plan, "theme");
    static const uint8_t percent[THEMES] = {
        [THEME_RESHARD] = 18, [THEME_CROWD] = 14, [THEME_MEMORY] = 8, [THEME_LITMUS] = 8, [THEME_CALM] = 5};
    int at = (int)prng_below(&prng, 100);
    for (int i = 1; i < THEMES; i++) {
        if (at >= 0 && at < percent[i]) plan->theme = (enum theme)i;
        at -= percent[i];
    }
    if (plan->is_crowd || options->has_archive) plan->theme = THEME_NONE; /* it has a shape already */
    if (options->theme) plan->theme = (enum theme)(options->theme - 1);
    if (options->families & FAMILY_LITMUS) plan->theme = THEME_LITMUS; /* its players meet in rounds */
    bool rally = prng_below(&prng, 3) == 0 || plan->theme;
    bool calm = prng_below(&prng, 2);
    uint32_t rate = (uint32_t)prng_below(&prng, 1000), stops = (uint32_t)prng_below(&prng, 6);
    switch (plan->theme) {
    case THEME_RESHARD:
        shape_crowd(plan, options, &prng);
        storm(plan, options, FAULT_RESHARD, 60 + rate);
        if (stops) storm(plan, options, FAULT_STOP, stops);
        storm(plan, options, FAULT_STARVE, rate % 200);
        storm(plan, options, FAULT_MAIL_LATE, 3 + rate % 30);
        break;
    case THEME_CROWD:
        shape_crowd(plan, options, &prng);
        if (!options->shards) plan->shards[0] = 2 + (int)(rate % 3);
        storm(plan, options, FAULT_STARVE, 30 + rate % 500);
        break;
    case THEME_MEMORY:
        shape_memory(plan, options, &prng);
        storm(plan, options, FAULT_MEMORY_EDGE, 60 + rate);
        break;
    case THEME_LITMUS:
        shape_litmus(plan, options, &prng);
        if (rate % 2) storm(plan, options, FAULT_RESHARD, 60 + rate);
        if (rate % 4) storm(plan, options, FAULT_STARVE, 300 + 2 * rate);
        break;
    case THEME_CALM:
        calm = true;
        for (int i = 0; i < PROCESS_FAULTS; i++)
            if (plan_allows(options, process_fault_kinds[i].name, process_fault_kinds[i].group) != 2)
                plan->process_rate[i] = 0;
        break;
    default: calm = false; break;
    }
    if (calm) calm_world(plan, options);
    if (rally) plan->rally_us = 1;
}

/* In RESP2 who listens may do nothing else. What a client is served like does not change then. */
static void draw_listeners(struct plan *plan, const struct plan_options *options)
{
    struct prng prng;
    plan_stream(&prng, plan, "listeners");
    uint32_t *families = &plan->workload.families;
    if (!options->families && prng_below(&prng, 100) < 25 && plan->theme != THEME_LITMUS)
        *families |= FAMILY_PUBSUB;
    if (!(*families & FAMILY_PUBSUB)) return;
    *families &= ~(uint32_t)(FAMILY_SERVER | FAMILY_CONNECTION);
    plan->resp3_percent = 101;
}

/* Scripts of a few slices, which some find too long. */
static void draw_scripts(struct plan *plan, const struct plan_options *options)
{
    static const int texts[] = {1, 5, 40, 3000}, busy[] = {1, 1, 3, 5000};
    struct prng prng;
    plan_stream(&prng, plan, "scripts");
    struct workload *w = &plan->workload;
    bool has_scripts = prng_below(&prng, 100) < 30, has_bank = prng_below(&prng, 100) < 20,
         has_jobs = prng_below(&prng, 100) < 20;
    w->texts = texts[prng_below(&prng, ARRAY_LEN(texts))];
    plan->busy_ms = busy[prng_below(&prng, ARRAY_LEN(busy))];
    bool may_lose = strcmp(plan->policy_name, "noeviction") != 0,
         is_free = !options->families && plan->theme != THEME_LITMUS;
    if (is_free && has_scripts) w->families |= FAMILY_SCRIPT;
    if (is_free && has_bank && !may_lose && !plan->process_rate[FAULT_ALLOCATION]) w->families |= FAMILY_BANK;
    if (is_free && has_jobs && !may_lose && !(w->families & FAMILY_FLUSH)) w->families |= FAMILY_JOBS;
    if (!(w->families & (FAMILY_BANK | FAMILY_JOBS))) return;
    /* As in Redis half of a transfer may find no memory, and what is evicted is gone. */
    plan->policy_name = "noeviction";
    plan->process_rate[FAULT_ALLOCATION] = 0;
    if (w->families & FAMILY_JOBS) w->families &= ~(uint32_t)FAMILY_FLUSH;
}

static void draw_tls(struct plan *plan)
{
    struct prng prng;
    plan_stream(&prng, plan, "tls");
    if (prng_below(&prng, 4) == 0) plan->tls_percent = 1 + (int)prng_below(&prng, 100);
}

/* What does not go together. */
static void reconcile(struct plan *plan)
{
    plan->workload.far_deadlines = goes_back(plan);
    int most = IO_SIM_NODES_MAX / plan->nodes -
               2; /* a client is a node of the network; each server has an operator */
    if (plan->clients > most) plan->clients = most;
    plan->demands_room = strncmp(plan->policy_name, "allkeys", 7) == 0 &&
                         !plan->process_rate[FAULT_ALLOCATION] &&
                         !(plan->workload.families & FAMILY_FLUSH);
}

/* A client sends a burst of depth_max / 2 units on average, then thinks, so that the commands fill the time.
 * A transaction is about five commands. */
static void pace(struct plan *plan)
{
    int64_t burst = (plan->depth_max + 1) * (100 + 5 * plan->workload.transaction_percent) / 200;
    int64_t bursts = plan->commands * 11 / 10 / (plan->nodes * plan->clients) / (burst > 0 ? burst : 1) + 1;
    plan->think_us = plan->duration_us / bursts;
    if (plan->rally_us) plan->rally_us = plan->think_us / 2 + 1000;
    if (plan->theme == THEME_LITMUS) plan->rally_us = LITMUS_ROUND_US;
}

/* Faults of disks that a log has to live with: what lies about its data is found by checksums, and stops a start. */
static const enum io_sim_fault disk_faults[] = {IO_SIM_DISK_CRASH_LOST,
                                                IO_SIM_DISK_CRASH_REORDERED,
                                                IO_SIM_DISK_CRASH_TORN_4096,
                                                IO_SIM_DISK_CRASH_TORN_512,
                                                IO_SIM_DISK_CRASH_TRUNCATED,
                                                IO_SIM_DISK_CRASH_ZERO_TAIL,
                                                IO_SIM_DISK_CRASH_GARBAGE_TAIL,
                                                IO_SIM_DISK_CREATE_LOST,
                                                IO_SIM_DISK_RENAME_LOST,
                                                IO_SIM_DISK_UNLINK_LOST,
                                                IO_SIM_DISK_WRITE_ERROR,
                                                IO_SIM_DISK_SHORT_WRITE,
                                                IO_SIM_DISK_NO_SPACE,
                                                IO_SIM_DISK_NAME_ERROR,
                                                IO_SIM_DISK_SYNC_ERROR,
                                                IO_SIM_DISK_LATENCY,
                                                IO_SIM_DISK_STALL};

static void draw_disk_faults(struct plan *plan, const struct plan_options *options, struct prng *prng)
{
    /* Writes are refused then, in the middle of scripts, too, and of litmus tests. */
    bool fails = prng_below(prng, 2) && plan->theme != THEME_LITMUS;
    for (size_t i = 0; i < ARRAY_LEN(disk_faults); i++) {
        const struct io_sim_fault_row *row = io_sim_fault_row(disk_faults[i]);
        bool is_crash = strncmp(row->unit, "CRASH", 5) == 0, drawn = prng_below(prng, is_crash ? 2 : 4) == 0;
        uint32_t rate = 1 + (uint32_t)prng_below(prng, is_crash ? 500000 : 3000);
        int may = plan_allows(options, row->name, io_sim_group_name(row->group));
        if (may == 2 || (may && drawn && (is_crash || fails))) plan->world_rate[disk_faults[i]] = rate;
        plan->log_fails |= !is_crash && plan->world_rate[disk_faults[i]];
    }
    if (fails || plan->log_fails) plan->workload.families &= ~(uint32_t)(FAMILY_SCRIPT | FAMILY_BANK);
    const struct process_fault_kind *crash = &process_fault_kinds[FAULT_CRASH],
                                    *save = &process_fault_kinds[FAULT_SAVE];
    uint32_t crashes = 1 + (uint32_t)prng_below(prng, 6), saves = 1 + (uint32_t)prng_below(prng, 20);
    if (plan_allows(options, crash->name, crash->group)) plan->process_rate[FAULT_CRASH] = crashes;
    if (plan_allows(options, save->name, save->group) && prng_below(prng, 2))
        plan->process_rate[FAULT_SAVE] = saves;
}

/* Some seeds have nodes that keep their data. */
static void draw_log(struct plan *plan, const struct plan_options *options)
{
    struct prng prng;
    plan_stream(&prng, plan, "log");
    bool drawn = prng_below(&prng, 100) < 25;
    enum plan_log log = (enum plan_log)(1 + prng_below(&prng, PLAN_LOGS - 1));
    plan->saves = prng_below(&prng, 2) || log == PLAN_SAVES;
    if (options->log) plan->log = (enum plan_log)(options->log - 1);
    if ((drawn && !options->log) || (options->has_archive && !plan->log)) plan->log = log;
    if (!plan->log) return;
    struct workload *w = &plan->workload;
    w->families &=
        ~(uint32_t)(FAMILY_REGISTER | FAMILY_APPEND | FAMILY_JOBS); /* their histories begin with nothing */
    if (w->value_len_max > 40000) w->value_len_max = 40000;
    if (plan->theme != THEME_CALM) draw_disk_faults(plan, options, &prng);
    if (!w->families) w->families = FAMILY_STRING;
}

#define CLUSTER_FAULTS                                                                                       \
    (1u << FAULT_PAUSE | 1u << FAULT_SLOW_CORE | 1u << FAULT_STARVE | 1u << FAULT_MAIL_LATE | 1u << FAULT_CLIENT_CUT | \
     1u << FAULT_CLIENT_SLOW | 1u << FAULT_PREEMPT | 1u << FAULT_RESHARD | 1u << FAULT_CLOCK_STEP | 1u << FAULT_CRASH | 1u << FAULT_STOP | 1u << FAULT_SAVE)

/* A join takes 50 ms, and what a member has sent last is on its way for less: only where changes and faults are dense do
 * they meet. */
static void draw_churn(struct plan *plan, const struct plan_options *options)
{
    static const struct {
        enum process_fault fault;
        uint32_t rate;
    } most[] = {{FAULT_CRASH, 80}, {FAULT_STOP, 30}, {FAULT_FORGET, 30}, {FAULT_CLOG, 1000}, {FAULT_SAVE, 200}};
    struct prng prng;
    plan_stream(&prng, plan, "cluster, churn");
    plan->is_churn = prng_below(&prng, 2);
    if (options->theme) plan->is_churn = options->theme - 1 == THEME_CROWD;
    if (!plan->is_churn) return;
    if (!options->duration_us) plan->duration_us = 8 * SECOND_US;
    if (!options->commands) plan->commands = 6000;
    plan->depth_max = 1 + (int)prng_below(&prng, 6);
    plan->rally_us = 0;
    plan->workload.keys_per_type = 2 + (int)prng_below(&prng, 10);
    if (plan->workload.value_len_max > 100) plan->workload.value_len_max = 100;
    if (prng_below(&prng, 2)) calm_world(plan, options);
    for (size_t i = 0; i < ARRAY_LEN(most); i++) {
        const struct process_fault_kind *kind = &process_fault_kinds[most[i].fault];
        uint32_t rate = 1 + (uint32_t)prng_below(&prng, most[i].rate);
        bool is_left_out = most[i].fault == FAULT_SAVE ? !plan->log : most[i].fault == FAULT_FORGET && prng_below(&prng, 3);
        if (plan_allows(options, kind->name, kind->group) > is_left_out)
            plan->process_rate[most[i].fault] = rate;
    }
    plan->process_rate[FAULT_MEMORY_EDGE] *= 10;
}

#define PICK(prng, ...) ((const int[]){__VA_ARGS__})[prng_below(prng, ARRAY_LEN(((const int[]){__VA_ARGS__})))]

/* A few cuts and changed disks in a run of any length. The workload's megabytes are kilobytes, and so is the backlog. */
static void draw_sites(struct plan *plan, const struct plan_options *options)
{
    static const enum process_fault faults[] = {FAULT_CUT, FAULT_DISK_SWAP};
    struct prng prng;
    plan_stream(&prng, plan, "cluster, sites");
    plan->start_wait_ms = PICK(&prng, 0, 200, 1000, 5000);
    plan->backlog = PICK(&prng, 4 << 10, 32 << 10, 256 << 10, 256 << 20, 256 << 20);
    int may = plan_allows(options, "cluster.backlog", "cluster");
    if (may != 1) plan->backlog = may ? 4 << 10 : 256 << 20;
    for (size_t i = 0; i < ARRAY_LEN(faults); i++) {
        const struct process_fault_kind *kind = &process_fault_kinds[faults[i]];
        int64_t times = 1 + (int64_t)prng_below(&prng, 8);
        bool is_drawn = prng_below(&prng, 2);
        if (faults[i] == FAULT_DISK_SWAP && (!plan->log || options->has_archive)) continue;
        if (plan_allows(options, kind->name, kind->group) > !is_drawn)
            plan->process_rate[faults[i]] = 1 + (uint32_t)(times * 60 * SECOND_US / plan->duration_us);
    }
}

static void draw_plots(struct plan *plan, const struct plan_options *options)
{
    const struct process_fault_kind *kind = &process_fault_kinds[FAULT_PLOT];
    struct prng prng;
    plan_stream(&prng, plan, "cluster, plots");
    int may = plan_allows(options, kind->name, kind->group);
    if (may == 2 || options->plot || (may && prng_below(&prng, 3))) plan->process_rate[FAULT_PLOT] = plan->is_churn ? 40 : 4;
}

/* Nodes that hear of each other's changes. What one of them answers depends on what has arrived, so the model has no say;
 * what does not merge is refused. */
static void draw_cluster(struct plan *plan, const struct plan_options *options)
{
    static const int sizes[] = {2, 2, 2, 2, 2, 2, 3, 3, 3, 3, 3, 3, 3, 4, 4, 0}; /* 0: 5 to 9 */
    struct prng prng;
    plan_stream(&prng, plan, "cluster");
    plan->is_cluster = options->is_cluster;
    if (!plan->is_cluster) return;
    struct workload *w = &plan->workload;
    plan->theme = THEME_NONE;
    plan->is_crowd = plan->prelude = false;
    plan->nodes = options->nodes ? options->nodes : sizes[prng_below(&prng, ARRAY_LEN(sizes))];
    if (!plan->nodes) plan->nodes = 5 + (int)prng_below(&prng, 5);
    plan->clients = options->clients ? options->clients : 1 + (int)prng_below(&prng, 4);
    plan->policy_name = "noeviction";
    plan->night_us = w->night_ms = 0;
    w->families = FAMILY_COUNT;
    for (uint32_t bit = 1; bit < FAMILY_FLUSH; bit <<= 1)
        if (prng_below(&prng, 100) < 65) w->families |= bit;
    if (prng_below(&prng, 4) == 0) w->families = (w->families & ~(uint32_t)FAMILY_COUNT) | FAMILY_FLUSH;
    struct prng merge;
    plan_stream(&merge, plan, "cluster, merge");
    if (prng_below(&merge, 100) < 65) w->families |= FAMILY_MERGE;
    if (options->families) w->families = options->families;
    w->families &= FAMILY_COUNT | FAMILY_MERGE | FAMILY_STRING | FAMILY_KEY | FAMILY_HASH | FAMILY_LIST | FAMILY_SET | FAMILY_ZSET |
                   FAMILY_EXPIRE | FAMILY_FLUSH | FAMILY_BIT | FAMILY_STREAM | FAMILY_NEWER | FAMILY_REFERENCES |
                   FAMILY_JSON | FAMILY_BLOOM;
    struct prng memory;
    plan_stream(&memory, plan, "cluster, memory");
    const struct process_fault_kind *edge = &process_fault_kinds[FAULT_MEMORY_EDGE];
    int may_evict = plan_allows(options, edge->name, edge->group);
    bool evicts = (may_evict == 2 || (may_evict && prng_below(&memory, 6) == 0)) && w->families != FAMILY_COUNT;
    if (evicts) w->families &= ~(uint32_t)FAMILY_COUNT;
    if (evicts) plan->policy_name = "allkeys-lru";
    struct prng compression;
    plan_stream(&compression, plan, "compression");
    for (int i = 0; i < plan->nodes; i++) plan->compression[i] = (uint8_t)prng_below(&compression, 3);
    struct prng causal;
    plan_stream(&causal, plan, "causal");
    plan->is_causal = prng_below(&causal, 2);
    if (plan->is_causal && w->families & FAMILY_COUNT) w->families |= FAMILY_CAUSE;
    if (w->value_len_max > 40000) w->value_len_max = 40000;
    plan->world_rate[IO_SIM_NET_LISTEN_ERROR] = 0; /* a node without its cluster-port does not start */
    for (int i = 0; i < PROCESS_FAULTS; i++)
        if (!(CLUSTER_FAULTS >> i & 1)) plan->process_rate[i] = 0;
    if (prng_below(&prng, 4) == 0) calm_world(plan, options);
    static const enum process_fault ends[] = {FAULT_CRASH, FAULT_STOP, FAULT_FORGET};
    for (size_t i = 0; i < ARRAY_LEN(ends); i++) {
        const struct process_fault_kind *kind = &process_fault_kinds[ends[i]];
        uint32_t rate = prng_below(&prng, 2) ? 1 + (uint32_t)prng_below(&prng, 4) : 0;
        int may = plan_allows(options, kind->name, kind->group);
        plan->process_rate[ends[i]] = may == 2 && !rate ? 1 : may ? rate : 0;
    }
    if (evicts) plan->process_rate[FAULT_MEMORY_EDGE] = process_rates[FAULT_MEMORY_EDGE]; /* each node has its own limit */
    const struct process_fault_kind *allocation = &process_fault_kinds[FAULT_ALLOCATION];
    if (evicts && plan_allows(options, allocation->name, allocation->group) > (int)prng_below(&memory, 2))
        plan->process_rate[FAULT_ALLOCATION] = 60; /* a key that there is no memory for counts as evicted */
    draw_churn(plan, options);
    int64_t share = plan->commands / (plan->nodes * plan->clients); /* a short run is more than one burst of each client */
    if (plan->depth_max > share / 3) plan->depth_max = (int)(share / 3) + 1;
    draw_sites(plan, options);
    draw_plots(plan, options);
    if (options->plot) plot_configure(plan, options->plot);
    plan->rots = !evicts && prng_below(&merge, 8) == 0;
    reconcile(plan);
    pace(plan);
}

/* Per million. Some faults last for seconds, and four flipped answers in a row are damage. */
static uint32_t store_rate_max(enum io_sim_fault fault)
{
    if (fault == IO_SIM_STORE_ERROR_429 || fault == IO_SIM_STORE_EXPIRED_CREDENTIALS || fault == IO_SIM_STORE_BUCKET_GONE)
        return 5000;
    if (fault == IO_SIM_STORE_FLIPPED_BODY) return 10000;
    return fault == IO_SIM_STORE_STALE_LIST || fault == IO_SIM_STORE_LIST_GAP || fault == IO_SIM_STORE_RACE_500 ? 500000 : 80000;
}

/* Hours of an archive's life in seconds, and its megabytes in kilobytes. */
static void draw_archive(struct plan *plan, const struct plan_options *options)
{
    struct plan_archive *a = &plan->archive;
    struct prng prng;
    if (!options->has_archive) return;
    plan_stream(&prng, plan, "archive");
    a->seed = prng_next(&prng);
    a->interval_ms = PICK(&prng, 50, 100, 300, 1000);
    a->grace_ms = PICK(&prng, 2000, 3000, 6000);
    a->lease_ms = a->interval_ms * PICK(&prng, 3, 5);
    a->keep_ms = PICK(&prng, 2000, 10000, 1000000);
    a->keep_images = PICK(&prng, 1, 2, 100);
    a->image_after = PICK(&prng, 0, 50000, 1 << 30);
    a->backlog_bytes = PICK(&prng, 0, 0, 10000);
    a->object_bytes = PICK(&prng, 1024, 4096, 65536, 1 << 20);
    a->page_max = (size_t)PICK(&prng, 3, 20, 0);
    a->keys_life_us = PICK(&prng, 0, 3, 20) * SECOND_US;
    if (plan->workload.value_len_max > a->object_bytes) plan->workload.value_len_max = a->object_bytes;
    int percent = PICK(&prng, 0, 30, 60, 100);
    for (enum io_sim_fault fault = 0; fault < IO_SIM_FAULT_COUNT; fault++) {
        const struct io_sim_fault_row *row = io_sim_fault_row(fault);
        if (row->group != IO_SIM_STORE) continue;
        bool drawn = (int)prng_below(&prng, 100) < percent;
        uint32_t rate = 1 + (uint32_t)prng_below(&prng, store_rate_max(fault));
        int may = plan_allows(options, row->name, io_sim_group_name(row->group));
        if (may == 2 || (may && drawn)) plan->world_rate[fault] = rate;
    }
    for (enum process_fault fault = FAULT_DISK_LOST; fault <= FAULT_RIVAL; fault++) {
        bool drawn = prng_below(&prng, 3) != 0;
        uint32_t rate = 1 + (uint32_t)prng_below(&prng, fault == FAULT_OUTAGE ? 8 : 20);
        int may = plan_allows(options, process_fault_kinds[fault].name, process_fault_kinds[fault].group);
        if ((may == 2 || (may && drawn)) && (!plan->is_cluster || fault == FAULT_OUTAGE)) plan->process_rate[fault] = rate;
    }
    if (!plan->is_cluster) { /* few clients, who write all the time */
        plan->nodes = 1;
        if (!options->clients && !options->theme && plan->clients > 4) plan->clients = 4;
        if (plan->depth_max > 10) plan->depth_max = 3;
        if (!options->theme) plan->rally_us = 0;
    }
    if (!options->duration_us && !plan->is_churn) plan->duration_us = 15 * SECOND_US;
    if (!options->commands) plan->commands = plan->is_cluster ? 1500 : 600;
    plan->prelude = false;
    plan->night_us = plan->workload.night_ms = 0;
    if (plan->clients > IO_SIM_NODES_MAX / plan->nodes - 4) plan->clients = IO_SIM_NODES_MAX / plan->nodes - 4;
    pace(plan);
    if (!options->commands) plan->commands = 0; /* a node that waits for its bucket answers few */
}

static void draw_tuning(struct plan *plan, const struct plan_options *options)
{
    struct prng prng;
    plan_stream(&prng, plan, "tuning");
    if (options->is_tuned) plan->tuning_seed = prng_next(&prng) | 1;
}

int64_t plan_burst(const struct plan *plan)
{
    return (int64_t)plan->depth_max * (100 + 5 * plan->workload.transaction_percent) / 100;
}

/* With the newer commands, LRM takes the place of LRU. That needs no draw, so other runs stay as they are. */
static void choose_newer_policy(struct plan *plan)
{
    if (!(plan->workload.families & FAMILY_NEWER)) return;
    if (strcmp(plan->policy_name, "allkeys-lru") == 0) plan->policy_name = "allkeys-lrm";
    if (strcmp(plan->policy_name, "volatile-lru") == 0) plan->policy_name = "volatile-lrm";
}

void plan_draw(struct plan *plan, const struct plan_options *options)
{
    *plan = (struct plan){.seed = options->seed, .has_telemetry = options->has_telemetry};
    if (options->preset) {
        draw_schedule(plan);
        draw_limits(plan, &(struct plan_options){.usual_limits = true, .has_pieces = options->has_pieces});
        settings_draw(plan, options);
        if (plan->settings.renames == RENAMES_LARGE) plan->limits.operation_bytes = 8 << 10;
        return;
    }
    plan->checks_internals = true;
    plan->has_spans = options->has_spans;
    draw_workload(plan, options);
    draw_shape(plan, options);
    draw_schedule(plan);
    draw_faults(plan, options);
    draw_points(plan, options);
    draw_theme(plan, options);
    draw_listeners(plan, options);
    draw_scripts(plan, options);
    draw_tls(plan);
    reconcile(plan);
    pace(plan);
    draw_night(plan);
    draw_limits(plan, options);
    draw_log(plan, options);
    draw_cluster(plan, options);
    draw_archive(plan, options);
    draw_tuning(plan, options);
    choose_newer_policy(plan);
}

/* ---- in words ---- */

void plan_describe(const struct plan *plan, void (*line)(void *context, const char *name, const char *value),
                   void *context)
{
    static const char *const skews[SKEW_COUNT] = {"uniform", "zipf", "sequential", "hot-set"};
    static const char *const points[PLAN_POINTS] = {"taken", "busy",   "leaves", "left", "publishes",
                                                    "wakes", "sleeps", "looked", "marks"};
    char text[SETTINGS_TEXT_MAX];
    int n = 0;
    if (plan->has_apps) {
        settings_describe(&plan->settings, text);
        line(context, "set", text);
        return;
    }
    for (int i = 0; i < plan->nodes; i++)
        n += snprintf(text + n, sizeof text - (size_t)n, "%s%d", i ? " + " : "", plan->shards[i]);
    line(context, "shards", text);
    if (plan->is_cluster)
        line(context, "cluster", plan->is_causal ? "all nodes take writes to the same data, in causal order"
                                                 : "all nodes take writes to the same data");
    snprintf(text, sizeof text, "%lld bytes, start wait %d ms", (long long)plan->backlog, plan->start_wait_ms);
    if (plan->is_cluster) line(context, "backlog", text);
    if (plan->has_spans) line(context, "spans", "of a quarter of the commands, for a receiver that is not there");
    if (plan->has_telemetry) line(context, "telemetry", "a snapshot each second");
    if (plan->tuning_seed) line(context, "tuned", "directives that change speed only are drawn, and changed");
    if (plan->rots) line(context, "rot", "in the end one node loses keys");
    if (plan->theme) line(context, "theme", theme_names[plan->theme]);
    snprintf(text, sizeof text, "%d per node, up to %d commands at once, every %lld us%s", plan->clients,
             plan->depth_max, (long long)plan->think_us, plan->rally_us ? ", together" : "");
    line(context, "clients", text);
    if (plan->night_us) {
        snprintf(text, sizeof text, "%lld s", (long long)(plan->night_us / SECOND_US));
        line(context, "night", text);
    }
    if (plan->log) line(context, "log", plan_log_names[plan->log]);
    const struct plan_archive *a = &plan->archive;
    snprintf(text, sizeof text, "each %d ms, in objects of %d bytes, for %d ms and %d images, grace %d ms", a->interval_ms,
             a->object_bytes, a->keep_ms, a->keep_images, a->grace_ms);
    if (a->interval_ms) line(context, "archive", text);
    n = 0;
    for (int i = 0; workload_family_names[i]; i++)
        if (plan->workload.families & 1u << i)
            n += snprintf(text + n, sizeof text - (size_t)n, "%s ", workload_family_names[i]);
    n += snprintf(text + n, sizeof text - (size_t)n,
                  "| %d keys of a type, %s, values to %d bytes, %d%% transactions",
                  plan->workload.keys_per_type, skews[plan->workload.skew], plan->workload.value_len_max,
                  plan->workload.transaction_percent);
    line(context, "workload", text);
    snprintf(text, sizeof text, "%s, %d us + %d us per look + %d ns per command, %s",
             schedule_policy_names[plan->policy], plan->turn_cost_us, plan->look_cost_us,
             plan->command_cost_ns, plan->policy_name);
    line(context, "schedule", text);
    type_limits_describe(&plan->limits, text, sizeof text);
    if (text[0]) line(context, "limits", text);
    if (plan->process_rate[FAULT_PREEMPT]) {
        n = snprintf(text, sizeof text, "for up to %d us, of 1000 times at", plan->preempt_us);
        for (int i = 0; i < PLAN_POINTS; i++)
            n += snprintf(text + n, sizeof text - (size_t)n, " %s %d", points[i], plan->preempt[i]);
        line(context, "preempted", text);
    }
    n = 0;
    text[0] = 0;
    for (int i = 0; i < PROCESS_FAULTS; i++)
        if (plan->process_rate[i] && i != FAULT_PREEMPT)
            n += snprintf(text + n, sizeof text - (size_t)n, "%s %u/min  ", process_fault_kinds[i].name,
                          plan->process_rate[i]);
    for (int i = 0; i < IO_SIM_FAULT_COUNT; i++)
        if (plan->world_rate[i])
            n += snprintf(text + n, sizeof text - (size_t)n, "%s %u ppm  ",
                          io_sim_fault_name((enum io_sim_fault)i), plan->world_rate[i]);
    line(context, "faults", text);
}

bool plan_clock_is_true(const struct plan *plan)
{
    if (plan->process_rate[FAULT_CLOCK_STEP]) return false;
    for (int i = 0; i < IO_SIM_FAULT_COUNT; i++)
        if (plan->world_rate[i] && io_sim_fault_row((enum io_sim_fault)i)->group == IO_SIM_CLOCK)
            return false;
    return true;
}
