/* See foundings.h. */
#include "sim/apps/lifecycle/foundings.h"

#include <inttypes.h>
#include <stdio.h>

#include "sim/apps/home/home.h"
#include "sim/apps/placement/placement.h"
#include "sim/nemesis/nemesis.h"
#include "sim/nemesis/sites.h"

#define OUTAGE_MS  14000 /* longer than any wait of a starting node */
#define FOUNDS_MS  120000
#define SPREADS_MS 20000
#define LOOK_MS    100
#define FAULTS_MAX 6
#define FILE_NAME  "dump.rdb"
#define ELEMENTS   3

/* The list `jobs`. */
static const char standalone_file[] = "REDIS0009\xfe\0\1\4jobs\3\1x\1y\1z\xff\0\0\0\0\0\0\0\0";

struct foundings {
    struct prng prng;
    const char *options; /* of all nodes; or NULL */
    char lone_options[64];
    bool is_checking, restores;
    struct process *keeper; /* it keeps its disk, and has the keys if there are any */
    bool has_keys, has_added_keys;
    uint64_t founders, started, served; /* node IDs */
    uint64_t id;                        /* of the first node that has served */
    int steps[RUN_NODES_MAX];
    struct process *mover; /* it has just taken a step */
    struct process *stranded, *lone;
};

static struct foundings *foundings_of(const struct run *run)
{
    return run->states[CHECKER_FOUNDINGS];
}

const char *foundings_options(const struct process *process)
{
    const struct foundings *own = foundings_of(process->run);
    if (!own) return "";
    return own->lone == process ? own->lone_options : own->options ? own->options : "";
}

/* ---- the oracle ---- */

static void check_serving(struct process *process)
{
    struct run *run = process->run;
    struct foundings *own = foundings_of(run);
    const uint64_t id = atomic_load(&process->node->cluster->timeline);
    if (!own->served) own->id = id;
    own->served |= process_bit(process);
    run->result.counts.checked[ORACLE_FOUNDING]++;
    if (process == own->stranded || (own->started != own->founders && !own->restores))
        run_fail(run, ORACLE_FOUNDING, NULL, "node %d serves, and cannot have reached its seeds",
                 process->id);
    else if (id != own->id)
        run_fail(run, ORACLE_FOUNDING, NULL, "node %d serves the cluster %" PRIx64 ", not %" PRIx64,
                 process->id, id, own->id);
    else if (own->has_keys && !own->has_added_keys)
        run_fail(run, ORACLE_FOUNDING, NULL, "node %d serves before node %d has added its keys", process->id,
                 own->keeper->id);
}

static void on_step(struct process *process, int actor)
{
    struct foundings *own = foundings_of(process->run);
    if (!own->is_checking || actor != RUN_CLUSTER || process == own->lone) return;
    const struct cluster *cluster = process->node->cluster;
    const enum adoption_phase phase = atomic_load(&cluster->adoption.phase);
    const int step = atomic_load(&cluster->identity.stage) + (int)phase + process_serves(process);
    own->started |= process_bit(process);
    own->has_added_keys |= process == own->keeper && phase == ADOPTION_DONE;
    if (step > own->steps[process->index]) own->mover = process;
    own->steps[process->index] = step;
    if (process_serves(process)) check_serving(process);
}

static void check_keys(struct run *run)
{
    rounds_await_nodes(run);
    if (run->plan.settings.home) home_await(run);
    if (!foundings_of(run)->has_keys) return;
    FOR_RUNNING(process, run) {
        for (int ms = 0; app_demand(process, "LLEN jobs")->numbers[0] != ELEMENTS; ms += LOOK_MS) {
            if (ms > SPREADS_MS)
                run_abort(run, ORACLE_FOUNDING, "the standalone server's list is wrong on node %d",
                          process->id);
            run_wait(run, LOOK_MS);
        }
    }
}

/* ---- faults ---- */

static struct process *draw_founder(struct run *run)
{
    struct foundings *own = foundings_of(run);
    for (;;) {
        struct process *process = &run->processes[draw_between(&own->prng, 0, run->plan.nodes - 1)];
        if (own->founders & process_bit(process)) return process;
    }
}

static void isolate(struct process *process, int ms)
{
    run_note(process->run, "  node %d is cut off for %d ms", process->id, ms);
    FOR_PROCESSES(other, process->run) {
        if (other == process) continue;
        nemesis_cut(process, other, ms);
        nemesis_cut(other, process, ms);
    }
}

static void replace_disk(struct process *process, int down_ms)
{
    nemesis_crash(process, IO_SIM_POWER_LOSS, false, down_ms);
    run_note(process->run, "  and its disk");
    sites_wipe(process);
}

static void strike(struct process *victim)
{
    struct foundings *own = foundings_of(victim->run);
    const int ms = draw_length(&own->prng, OUTAGE_MS);
    const int kind = draw_between(&own->prng, 0, 3);
    if (kind == 0 || !victim->up || (victim == own->keeper && !process_stores(victim)))
        isolate(victim, ms);
    else if (kind == 1 && victim != own->keeper && !own->restores)
        replace_disk(victim, ms);
    else
        nemesis_crash(victim, kind == 2 ? IO_SIM_KILL : IO_SIM_POWER_LOSS, false, ms);
}

static bool has_mover(const void *run)
{
    return foundings_of(run)->mover != NULL;
}

/* Once two nodes serve, faults are those of a running cluster, which may lose keys. */
static void strike_at_steps(struct run *run)
{
    struct foundings *own = foundings_of(run);
    const int odds = draw_between(&own->prng, 2, 12);
    for (int faults = 0;; own->mover = NULL) {
        if (!run_await(run, FOUNDS_MS, has_mover, run))
            run_abort(run, ORACLE_FOUNDING, "the founding is stuck");
        if (__builtin_popcountll(own->served) > 1) return;
        if (draw_one_in(&own->prng, odds) && faults++ < FAULTS_MAX)
            strike(draw_one_in(&own->prng, 2) ? own->mover : draw_founder(run));
    }
}

/* ---- the course ---- */

static void set_standalone_file(const struct process *process, bool exists)
{
    struct io *io = io_create(process->world, &(int){0});
    CHECK(io);
    if (exists)
        CHECK(io_file_store_atomic(io, FILE_NAME, standalone_file, sizeof standalone_file - 1) == 0);
    else
        io_file_remove(io, FILE_NAME);
    io_destroy(io);
}

static void begin(struct run *run)
{
    struct foundings *own = foundings_of(run);
    const struct settings *s = &run->plan.settings;
    const struct process *late = draw_one_in(&own->prng, 2) ? draw_founder(run) : NULL;
    own->restores = s->archive && draw_one_in(&own->prng, 3);
    if (s->archive && !own->restores)
        own->options = "--archive-url s3://bucket/founded?endpoint=http://store:9000";
    own->keeper = draw_founder(run);
    own->has_keys = !own->restores && !s->witness && !draw_one_in(&own->prng, 3);
    run_note(run, "founding; node %d keeps its disk, %s keys", own->keeper->id,
             own->has_keys ? "with" : "without");
    FOR_RUNNING(process, run)
        replace_disk(process, process == late ? OUTAGE_MS : draw_length(&own->prng, 1000));
    set_standalone_file(own->keeper, own->has_keys);
    own->is_checking = true;
}

static void strand_new_disk(struct run *run)
{
    struct foundings *own = foundings_of(run);
    own->stranded = draw_founder(run);
    replace_disk(own->stranded, 0);
    isolate(own->stranded, OUTAGE_MS + LOOK_MS);
    run_wait(run, OUTAGE_MS);
    own->stranded = NULL;
    check_keys(run);
}

static bool is_serving(const void *process)
{
    return process_serves(process);
}

static bool serves_the_cluster(const void *context)
{
    const struct process *process = context;
    return process_serves(process) &&
           atomic_load(&process->node->cluster->timeline) == foundings_of(process->run)->id;
}

static void let_new_disk_found_alone(struct run *run)
{
    struct foundings *own = foundings_of(run);
    struct process *lone = own->lone = draw_founder(run);
    snprintf(own->lone_options, sizeof own->lone_options, "--cluster-name - --cluster-seeds node-%d:7000",
             lone->index);
    replace_disk(lone, 0);
    isolate(lone, OUTAGE_MS);
    if (!run_await(run, OUTAGE_MS, is_serving, lone) || !run_await(run, FOUNDS_MS, serves_the_cluster, lone))
        run_abort(run, ORACLE_FOUNDING, "node %d does not found a cluster alone, and give it up", lone->id);
    if (own->has_keys && app_demand(lone, "LLEN jobs")->numbers[0] != ELEMENTS)
        run_abort(run, ORACLE_FOUNDING, "node %d serves its new cluster without the keys", lone->id);
    own->lone = nullptr;
    check_keys(run);
}

void foundings_play(struct run *run)
{
    struct foundings *own = foundings_of(run);
    const struct settings *s = &run->plan.settings;
    FOR_RUNNING(process, run) own->founders |= process_bit(process);
    if (!s->cluster || s->seeds || s->patterns || __builtin_popcountll(own->founders) < 2) return;
    plan_stream(&own->prng, &run->plan, "steps of foundings");
    memcpy(run->checkers,
           (const struct checker *[]){&apps_checker, &foundings_checker, &nemesis_checker, NULL},
           4 * sizeof *run->checkers);
    run->healing = false;
    begin(run);
    strike_at_steps(run);
    check_keys(run);
    set_standalone_file(own->keeper, false);
    /* With an archive, a node that is cut off may restore the cluster's data. */
    if (!s->archive && s->factor != 1 && __builtin_popcountll(own->founders) > 2) {
        strand_new_disk(run);
        if (!s->home) let_new_disk_found_alone(run); /* with home keys it would be its own home */
    }
    own->is_checking = false;
    nemesis_heal(run);
}

static bool applies(const struct plan *plan)
{
    return plan->settings.foundings;
}

const struct checker foundings_checker = {
    .applies = applies, .state_bytes = sizeof(struct foundings), .on_step = on_step};
