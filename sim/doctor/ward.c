/* Nodes and their time; see ward.h. */
#include "sim/doctor/ward.h"

#include <stdio.h>
#include <stdlib.h>

#include "shard/node.h"
#include "shard/shard.h"

#define TURN_US 5

/* ---- chance ---- */

int ward_draw(struct ward *ward, int least, int most)
{
    return least + (int)prng_below(&ward->prng, (uint64_t)(most - least + 1));
}

int ward_draw_scale(struct ward *ward, int least, int most)
{
    int doublings = 0;
    while ((int64_t)least << (doublings + 1) < most) doublings++;
    int64_t from = (int64_t)least << ward_draw(ward, 0, doublings);
    return ward_draw(ward, (int)from, from * 2 < most ? (int)from * 2 : most);
}

int ward_times(struct ward *ward, double rate)
{
    return (int)(rate * (double)ward->tick_us / 1e6 + prng_unit(&ward->prng));
}

/* ---- the host ---- */

static int64_t stolen_us(const struct ward_node *node, int64_t at_us)
{
    int64_t left_us = node->stolen_percent * WARD_CPU_PERIOD_US / 100 - at_us % WARD_CPU_PERIOD_US;
    return left_us > 0 ? left_us : 0;
}

/* A command takes its time, and may lose its CPU in the middle. */
static void host_ran(void *context, struct shard *shard, const struct command_context *ctx)
{
    const struct process *process = context;
    const struct ward *ward = process->run->options.context;
    const struct ward_node *node = &ward->nodes[process->index];
    struct io *io = shard_io(shard);
    int64_t us = ward->plan.command_us;
    if (!ward->charges) return;
    for (size_t i = 0; i < ARRAY_LEN(ward->prices); i++)
        if (ward->prices[i].command && !strcmp(ward->prices[i].command, ctx->command->name))
            us = ward->prices[i].us;
    io_sim_spend(io, us, 0);
    if (node->stolen_percent) io_sim_spend(io, 0, stolen_us(node, io_monotonic_us(io)));
}

static bool before_step(struct process *process, int shard)
{
    const struct ward *ward = process->run->options.context;
    struct io *io = shard_io(process->node->shards[shard]);
    const int64_t wait_us = stolen_us(&ward->nodes[process->index], ward_now_us(ward));
    if (!wait_us) return true;
    io_sim_spend(io, 0, wait_us);
    process->free_at_us[shard] = ward_now_us(ward) + io_sim_turn_cost(io);
    return false;
}

static void on_step(struct process *process, int actor)
{
    if (actor < RUN_SHARDS_MAX) io_sim_spend(shard_io(process->node->shards[actor]), TURN_US, 0);
}

/* ---- starting ---- */

static bool all_serve(const struct ward *ward)
{
    for (int i = 0; i < ward->plan.nodes; i++)
        if (!process_serves(ward->nodes[i].process)) return false;
    return true;
}

void ward_start(struct ward *ward, uint64_t seed)
{
    static const struct checker processors = {.before_step = before_step, .on_step = on_step};
    static const char *const logs[] = {"saves", "everysec", "always"};
    const struct ward_plan *plan = &ward->plan;
    char directives[192];
    struct run_options options = {.plan = {.seed = seed, .preset = preset_find("plain"), .directives = directives},
                                  .verbose = ward->is_verbose,
                                  .context = ward};
    snprintf(directives, sizeof directives,
             "--http-port 0 --save 3600_1000000 --archive-lease 10s --archive-interval %ds %s",
             plan->archive_s ? plan->archive_s : 1,
             plan->nodes > 1 ? "--cluster-name ward --cluster-start-wait-ms 100" : "");
    snprintf(options.plan.settings, sizeof options.plan.settings, "cluster=%s nodes=%d shards=%d log=%s archive=%s",
             plan->nodes > 1 ? "yes" : "no", plan->nodes > 1 ? plan->nodes : 3, plan->shards, logs[plan->log],
             plan->archive_s ? "yes" : "no");
    struct run *run = ward->run = run_start(&options);
    run->checkers[0] = &processors;
    run->checkers[1] = NULL;
    run->plan.backlog = 0; /* as configured */
    ward->world = run->world;
    ward->store = run->store;
    ward->store_world = io_sim_node(run->world, "store");
    FOR_PROCESSES(process, run) {
        ward->nodes[process->index] = (struct ward_node){.world = process->world, .process = process};
        process->node->host.ran = host_ran;
        process->node->host.executed = NULL;
    }
    ward->io = io_create(io_sim_node(ward->world, "application"), &(int){0});
    CHECK(ward->io);
    do ward_run(ward, ward_now_us(ward) + SECOND_US / 10);
    while (!all_serve(ward) && ward_now_us(ward) < 60 * SECOND_US);
    CHECK(all_serve(ward));
}

int64_t ward_used_bytes(const struct ward *ward)
{
    return atomic_load(&ward->nodes[0].process->node->budget.used_bytes);
}

/* ---- connections ---- */

struct caller *caller_open(struct ward *ward, int node)
{
    return caller_connect(ward->io, node, 6379);
}

void caller_visit(struct ward *ward)
{
    struct caller *caller = caller_open(ward, 0);
    caller->leaves = true;
    caller_say(caller, "GET key:%d", ward_draw(ward, 0, ward->plan.keys - 1));
}

/* ---- time ---- */

void ward_run(struct ward *ward, int64_t until_us)
{
    while (ward_now_us(ward) < until_us) {
        if (io_sim_ready(ward->io))
            callers_turn(ward->io);
        else
            schedule_step(ward->run, until_us);
        CHECK(!ward->run->result.finding.found);
    }
}
