/* A large key with small changes. The oracle `cost`: none of these costs in proportion to the key.
 *
 *  - A command visits at most COMMAND_ELEMENTS, and an iteration of a serving shard ITERATION_ELEMENTS
 *    beyond those that LRANGE returns.
 *  - Without faults, a node sends each peer at most SECOND_BYTES in a second with one command, or with none.
 *
 * The server counts the elements that it visits by marks whose names begin with "work." (base/mark.h).
 * Searches in a document visit some too, which only an iteration is excused for (exemptions.def). */
#include "sim/workload/app.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/mark.h"
#include "cluster/internal.h"
#include "shard/node.h"
#include "sim/apps/reset.h"

#define ELEMENTS           10000
#define FIRST_MEMBERS      300
#define BATCH              100
#define COMMAND_ELEMENTS   1000
#define ITERATION_ELEMENTS 5000
#define REBUILD_MEMBERS    (UINT64_C(256) * 256) /* scanned while one object grows until it has an index */
#define SPREAD_MS          1500
#define SECOND_BYTES       40000
#define COMPARED_MS        15000
#define CALM_SECONDS       7 /* anti-entropy runs every five */

/* By the setting `large`. An element's name stands between `before` and `after`. */
static const struct large_kind {
    const char *add, *before, *after;
    const char *remove, *remove_before, *remove_after;
} kinds[] = {{0},
             {"HSET", "", " 1", "HDEL", "", ""},
             {"SADD", "", "", "SREM", "", ""},
             {"ZADD", "1 ", "", "ZREM", "", ""},
             {"ZINCRBY", "1 ", "", "ZREM", "", ""},
             {"RPUSH", "", "", "LSET", "0 ", ""},
             {"HSET", "", " 1", "HDEL", "", ""},
             {"JSON.SET", "$.m", " 1", "JSON.DEL", "$.m", ""},
             {"JSON.ARRAPPEND", "$ \"", "\"", "JSON.SET", "$[5000] \"", "\""},
             {"BF.INSERT", "CAPACITY 100000 ITEMS ", "", "BF.EXISTS", "", ""}};
enum { LARGE_EXPIRING = 6, LARGE_OBJECT, LARGE_ARRAY };
enum { UNLINK_ON_SOURCE = 2, UNLINK_WHEN_CHOSEN };

/* The last two are a part of the first. set_up() finds their marks. */
enum work { WORK_ALL, WORK_FIRST_ROWS, WORK_MEMBER_SCANS, WORK_KINDS };

struct cost {
    struct app app;
    char key[24];
    struct work_counter {
        enum work kind;
        const uint64_t *count;
    } counters[16];
    int counter_count;
    uint64_t at_step[WORK_KINDS], at_command; /* the work done at the start of this step; of this command */
    uint64_t of_iteration[RUN_NODES_MAX][PLAN_SHARDS_MAX][WORK_KINDS];
    void (*host_point)(void *context, const struct shard *shard, enum node_point point);
};

static struct cost *cost_of(const struct run *run)
{
    return run->states[CHECKER_COST];
}

/* ---- work ---- */

static uint64_t work_done(const struct cost *cost, enum work kind)
{
    uint64_t sum = 0;
    for (int i = 0; i < cost->counter_count; i++)
        if (cost->counters[i].kind == kind) sum += *cost->counters[i].count;
    return sum;
}

static bool before_step(struct process *process, int shard)
{
    struct cost *cost = cost_of(process->run);
    for (enum work kind = 0; kind < WORK_KINDS; kind++) cost->at_step[kind] = work_done(cost, kind);
    cost->at_command = cost->at_step[WORK_ALL];
    return true;
}

/* A command begins when it has its partition. */
static void on_point(void *context, const struct shard *shard, enum node_point point)
{
    struct cost *cost = cost_of(((struct process *)context)->run);
    cost->host_point(context, shard, point);
    if (point == NODE_TAKEN) cost->at_command = work_done(cost, WORK_ALL);
}

static void on_launch(struct process *process, struct node_host *host)
{
    cost_of(process->run)->host_point = host->point;
    host->point = on_point;
}

/* A client that reads a whole list has asked for each element of the reply. */
static uint64_t requested_elements(const struct executed *x)
{
    const bool is_range = slice_equal(x->argv[0], SLICE("LRANGE")) && slice_begins(x->reply, "*");
    return is_range ? strtoull(x->reply.ptr + 1, NULL, 10) : 0;
}

static void on_command(struct process *process, const struct executed *x)
{
    struct run *run = process->run;
    struct cost *cost = cost_of(run);
    const uint64_t visited = work_done(cost, WORK_ALL) - cost->at_command;
    const uint64_t requested = requested_elements(x);
    cost->at_command += visited;
    cost->at_step[WORK_ALL] += requested < visited ? requested : visited;
    if (reset_is_under_way(run)) return; /* replacing the whole key is no small change */
    if (x->argc < 2 || !slice_equal(x->argv[1], (struct slice){cost->key, strlen(cost->key)})) return;
    run->result.counts.checked[ORACLE_COST]++;
    if (visited > COMMAND_ELEMENTS)
        run_fail(run, ORACLE_COST, NULL, "%.*s on node %d visits %" PRIu64 " elements", (int)x->argv[0].len,
                 x->argv[0].ptr, process->id, visited);
}

static bool is_too_much(struct run *run, const uint64_t work[WORK_KINDS])
{
    uint64_t allowed = ITERATION_ELEMENTS;
    if (work[WORK_ALL] <= allowed) return false;
    allowed += work[WORK_FIRST_ROWS];
    if (run_exempts(run, EXEMPT_COST_FIRST_ROWS, work[WORK_ALL] <= allowed)) return false;
    allowed += work[WORK_MEMBER_SCANS] < REBUILD_MEMBERS ? work[WORK_MEMBER_SCANS] : REBUILD_MEMBERS;
    const bool is_copied = run->plan.settings.large == LARGE_OBJECT && run->plan.settings.home == HOME_ALL;
    return !run_exempts(run, EXEMPT_COST_MEMBER_SCANS, is_copied && work[WORK_ALL] <= allowed);
}

static void on_step(struct process *process, int actor)
{
    struct run *run = process->run;
    if (actor >= PLAN_SHARDS_MAX || reset_is_under_way(run)) return;
    uint64_t *work = cost_of(run)->of_iteration[process->index][actor];
    for (enum work kind = 0; kind < WORK_KINDS; kind++)
        work[kind] += work_done(cost_of(run), kind) - cost_of(run)->at_step[kind];
    if (turn_is_open(process, actor)) return;
    const bool is_bounded = process_serves(process);
    run->result.counts.checked[ORACLE_COST] += work[WORK_ALL] && is_bounded;
    if (is_bounded && is_too_much(run, work))
        run_fail(run, ORACLE_COST, NULL, "one iteration of node %d visits %" PRIu64 " elements", process->id,
                 work[WORK_ALL]);
    memset(work, 0, WORK_KINDS * sizeof *work);
}

/* ---- commands ---- */

static uint64_t element_name(int number)
{
    return prng_mix(&(uint64_t){(uint64_t)number});
}

/* A small object has no index, and each command scans it. So this one is never small. */
static void create_document(struct run *run)
{
    struct cost *cost = cost_of(run);
    char members[FIRST_MEMBERS * 16];
    if (run->plan.settings.large == LARGE_ARRAY) app_say(&cost->app, "JSON.SET %s $ []", cost->key);
    if (run->plan.settings.large != LARGE_OBJECT) return;
    for (size_t i = 0, len = 0; i < FIRST_MEMBERS; i++)
        len += (size_t)snprintf(members + len, sizeof members - len, ",\"%zu\":1", i);
    app_say(&cost->app, "JSON.SET %s $ {%s}", cost->key, members + 1);
}

static void build(struct run *run)
{
    struct cost *cost = cost_of(run);
    const struct large_kind *kind = &kinds[run->plan.settings.large];
    struct process *process = apps_draw_node(run);
    for (int first = 0; first < ELEMENTS && app_open(&cost->app, process, NULL); first += BATCH) {
        if (!first) create_document(run);
        for (int i = first; i < first + BATCH; i++)
            app_say(&cost->app, "%s %s %s%" PRIx64 "%s", kind->add, cost->key, kind->before, element_name(i),
                    kind->after);
        app_await(&cost->app);
    }
}

static void change(struct run *run)
{
    struct cost *cost = cost_of(run);
    const struct large_kind *kind = &kinds[run->plan.settings.large];
    const uint64_t name = element_name(draw_between(&run->workload, 0, ELEMENTS));
    if (!app_open(&cost->app, apps_draw_node(run), NULL)) return;
    if (draw_one_in(&run->workload, 3))
        app_call(&cost->app, "%s %s %s%" PRIx64 "%s", kind->remove, cost->key, kind->remove_before, name,
                 kind->remove_after);
    else
        app_call(&cost->app, "%s %s %s%" PRIx64 "%s", kind->add, cost->key, kind->before, name, kind->after);
}

static void on_tick(struct run *run)
{
    if (run->has_load && draw_one_in(&run->workload, 100)) change(run);
}

/* ---- bytes ---- */

static uint64_t sent_bytes(const struct process *process)
{
    return process->node->cluster ? atomic_load(&process->node->cluster->sent_bytes) : 0;
}

static void watch_second(struct run *run, const char *when)
{
    uint64_t before[RUN_NODES_MAX] = {0}, peers = 0;
    FOR_RUNNING(process, run) before[process->index] = sent_bytes(process);
    FOR_RUNNING(process, run) peers++;
    run_wait(run, 1000);
    FOR_RUNNING(process, run) {
        const uint64_t sent = sent_bytes(process) - before[process->index];
        run->result.counts.checked[ORACLE_COST]++;
        if (sent > SECOND_BYTES * (peers - 1))
            run_fail(run, ORACLE_COST, NULL, "node %d sends %" PRIu64 " bytes in a second %s", process->id,
                     sent, when);
    }
}

static void watch_expiry(struct run *run)
{
    struct cost *cost = cost_of(run);
    if (!app_open(&cost->app, cost->app.process, NULL)) return;
    for (int i = 0; i < 50 * CALM_SECONDS; i++)
        app_say(&cost->app, "HPEXPIRE %s %d FIELDS 1 %" PRIx64, cost->key, 500 + 20 * i, element_name(i));
    run_wait(run, 500);
    for (int i = 0; i < CALM_SECONDS; i++) watch_second(run, "in which 50 fields expire");
}

/* Nor is one about to begin, for a report that names more of the key than the node has. */
static bool has_no_repair(const struct run *run)
{
    const char *key = cost_of(run)->key;
    const unsigned p = partition_of_key((struct slice){key, strlen(key)});
    FOR_RUNNING(process, run) {
        const struct cluster *cluster = process->node->cluster;
        if (cluster && atomic_load(&cluster->partitions_lacking)) return false;
        for (unsigned node = 1; cluster && node < ORIGIN_NODES; node++)
            if (shared_has(&cluster->checks[node].todo, p)) return false;
    }
    return true;
}

static bool is_compared(const void *context)
{
    const struct run *run = context;
    const struct cost *cost = cost_of(run);
    const unsigned p = partition_of_key((struct slice){cost->key, strlen(cost->key)});
    const struct cluster *cluster = cost->app.process->node->cluster;
    const struct cluster_partition *part = &cluster->partitions[p];
    if (run->plan.settings.unlink == UNLINK_WHEN_CHOSEN) return bitmap_has(&cluster->thread->repair.todo, p);
    return run->plan.settings.unlink == UNLINK_ON_SOURCE ? part->sources : part->receiver;
}

/* Before the faults, since a repair may send what they have kept from a node. */
static void set_up(struct run *run)
{
    struct cost *cost = cost_of(run);
#ifdef WEFT_SIM
    static const char *const prefixes[WORK_KINDS] = {"work.", "json.search_step", "json.search_member"};
    for (struct mark *const *at = mark_next(NULL); at; at = mark_next(at)) {
        CHECK(cost->counter_count < (int)ARRAY_LEN(cost->counters));
        for (enum work kind = 0; kind < WORK_KINDS; kind++)
            if (!strncmp((*at)->name, prefixes[kind], strlen(prefixes[kind])))
                cost->counters[cost->counter_count++] = (struct work_counter){kind, &(*at)->count};
    }
#endif
    CHECK(cost->counter_count);
    snprintf(cost->key, sizeof cost->key, "{%s}large", apps_shared_tag(run, 2));
    build(run);
    run_wait(run, SPREAD_MS);
    /* A backlog that is smaller than the key leaves the rest of the build to repairs. */
    for (int tries = 0; tries < 10 && !has_no_repair(run); tries++) run_wait(run, SPREAD_MS);
    change(run);
    watch_second(run, "with a change of one element");
    if (run->plan.settings.large == LARGE_EXPIRING) watch_expiry(run);
    const bool is_aimed = run->plan.settings.unlink && run->plan.is_cluster;
    if ((!is_aimed && draw_one_in(&run->workload, 2)) || !app_open(&cost->app, cost->app.process, NULL))
        return;
    if (is_aimed) run_await(run, COMPARED_MS, is_compared, run);
    app_say(&cost->app, "UNLINK %s", cost->key);
    watch_second(run, "with an UNLINK");
}

static bool applies(const struct plan *plan)
{
    return plan->settings.large;
}

const struct checker cost_checker = {.applies = applies,
                                     .state_bytes = sizeof(struct cost),
                                     .on_launch = on_launch,
                                     .on_command = on_command,
                                     .before_step = before_step,
                                     .on_step = on_step,
                                     .on_tick = on_tick,
                                     .set_up = set_up};
