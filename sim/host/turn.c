/* Turns: a shard's turn runs on a stack of its own, so that it can stand still in the middle of it, where threads
 * may lose their core at the worst moment: at the points that src/shard/node.h names (NODE_POINT).
 *
 * Whether it stops there, and for how long, is drawn from a stream of its own by the seed's rates; where it waits
 * for another shard (a partition that is held, a thread that has to end) it always stops. A turn is settled in
 * *parts*: what a part did has its price in virtual time as a whole turn has. What oracles look at between turns, they
 * see between parts, too: a shard in the middle of a turn is neither lying nor done, and whom it has not woken yet it
 * may still wake.
 *
 * A crash leaves its stack as it is: each place where a turn stands still is a place to die, and AMBUSH_CRASH waits
 * for one. */
#include "sim/run/run.h"

#include <assert.h>
#include <string.h>

#include "persist/archive/archive.h"
#include "telemetry/telemetry.h"
#include "cluster/cluster.h"
#include "persist/wal/log.h"
#include "shard/inspect.h"
#include "sim/oracle/units.h"
#include "io/fiber.h"
#include "sim/trace/mail.h"

#define LONG_ONE_IN  200 /* stops that are so long that others notice */
#define LONG_US      20000
#define JOIN_LOOK_US 500 /* between two looks whether a thread has ended */

static_assert(NODE_MARKS + 1 == PLAN_POINTS, "a rate for each point");

/* After its turn a shard lies down at once; who comes between finds it awake (NODE_SLEEPS), and what comes
 * just before it lies down is the fault "mail late". */
static void lie_down(struct process *process, int s)
{
    struct shard *shard = process->node->shards[s];
    int64_t until_us = shard_lie_down(shard, 1000000);
    /* Its clock is ahead by what looking at it has cost. */
    io_sim_sleep(shard_io(shard), until_us <= shard_monotonic_us(shard) ? run_now_us(process->run) : until_us);
    process->lying[s] = true;
}

static void first_turn(void *argument)
{
    struct turn *turn = argument;
    lie_down(turn->process, turn->shard);
}

static void whole_turn(void *argument)
{
    struct turn *turn = argument;
    struct process *process = turn->process;
    struct shard *shard = process->node->shards[turn->shard];
    uint32_t crons = process->run->plan.checks_internals ? shard_inspect(shard).crons : 0;
    int64_t pause = atomic_load(&process->node->pause);
    process->lying[turn->shard] = false;
    if (!shard_get_up(shard, INT64_MAX)) {
        units_check_ended(process, shard);
        process->running[turn->shard] = false;
        return;
    }
    if (!process->run->plan.checks_internals) {
        lie_down(process, turn->shard);
        return;
    }
    if (pause == atomic_load(&process->node->pause)) units_check_paused(process, shard, pause);
    units_check_advance(process, shard);
    if (shard_inspect(shard).crons != crons && !process->run->plan.has_apps) process_check_memory(process);
    if (shard_inspect(shard).crons != crons) units_check_pending(process, shard);
    if (shard_inspect(shard).crons != crons) process_check_partition(process, (int)(shard_inspect(shard).crons % PARTITION_COUNT));
    lie_down(process, turn->shard);
}

/* ---- standing still ---- */

static void stand_still(struct turn *turn, int64_t length_us)
{
    turn->stop_us = length_us;
    turn->may_evict = process_may_evict(turn->process);
    fiber_stop(turn->fiber);
}

/* Until somebody else has done something. A try takes less than the microsecond that it costs here, and those who try
 * count their tries: longer waits would make them stand still for seconds. */
static void wait_for_others(struct turn *turn, int64_t most_us)
{
    stand_still(turn, 1 + (int64_t)prng_below(&turn->process->run->points, (uint64_t)most_us));
}

static void preempt(struct turn *turn, int point, int64_t length_us)
{
    struct process *process = turn->process;
    turn->point = point;
    turn->preempted_us += length_us;
    if (turn->preempted_us > LONG_US) /* it keeps house when it ends */
        process->quiet_since_ms = (io_sim_realtime_us(process->world) + length_us) / 1000;
    stand_still(turn, length_us);
}

void turn_point(struct process *process, int shard, int point)
{
    struct run *run = process->run;
    struct turn *turn = run->turn;
    if (point == NODE_BUSY) {
        CHECK(turn && turn->process == process && turn->shard == shard);
        wait_for_others(turn, 2);
        return;
    }
    if (!turn || turn->process != process || turn->shard != shard) return; /* a node that starts */
    if (point == NODE_TAKEN) units_check_taken(process, process->node->shards[shard]);
    if (point == NODE_TAKEN && plot_freezes(process)) {
        preempt(turn, point, run->plot.frozen_until_us - run_now_us(run));
        return;
    }
    uint32_t rate = run->plan.process_rate[FAULT_PREEMPT] ? run->plan.preempt[point] : 0;
    if (!rate || prng_below(&run->points, 1000) >= rate) return;
    int64_t length_us = (int64_t)prng_below(&run->points, (uint64_t)run->plan.preempt_us);
    if (!run->healing && prng_below(&run->points, LONG_ONE_IN) == 0) {
        length_us = (int64_t)prng_below(&run->points, LONG_US);
        if (run_now_us(run) + length_us > run->hindered_until_us)
            run->hindered_until_us = run_now_us(run) + length_us;
    }
    if (point == NODE_MARKS) run->held_us += length_us; /* one command may come here for each partition */
    run->result.process_fired[FAULT_PREEMPT]++;
    preempt(turn, point, length_us);
}

void turn_await_end(struct process *process, int shard)
{
    struct turn *turn = process->run->turn;
    CHECK(turn);
    while (process->running[shard]) wait_for_others(turn, JOIN_LOOK_US);
}

/* ---- parts ---- */

bool turn_is_open(const struct process *process, int shard)
{
    return process->turn[shard].fiber != NULL;
}

void turns_drop(struct process *process)
{
    for (int s = 0; s < RUN_SHARDS_MAX; s++)
        if (process->turn[s].fiber) fiber_drop(process->turn[s].fiber);
    memset(process->turn, 0, sizeof process->turn);
}

static void begin(struct process *process, int shard)
{
    struct turn *turn = &process->turn[shard];
    bool is_first = !process->lying[shard]; /* its life begins: it only lies down */
    *turn = (struct turn){.process = process, .shard = shard, .is_first = is_first};
    turn->fiber = fiber_begin(process->run->fibers, is_first ? first_turn : whole_turn, turn);
    CHECK(turn->fiber);
    if (is_first) return;
    process->run->result.turns++;
    process->turns[shard]++;
}

/* What it has done takes time, and so does what it waits for. */
static void settle(struct run *run, struct turn *turn, int64_t now)
{
    struct process *process = turn->process;
    int s = turn->shard;
    if (process->slow_until_us[s] <= now) process->slow_factor[s] = 1;
    int64_t cost = (turn->is_charged ? 0 : run->plan.turn_cost_us) +
                   (int64_t)run->turn_executed * run->plan.command_cost_ns / 1000 +
                   io_sim_turn_cost(shard_io(process->node->shards[s]));
    turn->is_charged = true;
    cost *= process->slow_factor[s];
    if (process->slow_factor[s] > 1 && now + cost > run->hindered_until_us)
        run->hindered_until_us = now + cost;
    process->free_at_us[s] = now + cost + turn->stop_us;
    TRACE(run->trace, turn, now - run->start_us, process->index, s, cost, (int)run->turn_executed, 0);
    TRACE(run->trace, mail, now - run->start_us, process->index, process->node, s);
}

void turn_go_on(struct process *process, int shard)
{
    struct run *run = process->run;
    struct turn *turn = &process->turn[shard];
    int64_t now = run_now_us(run);
    for (const struct checker *const *each = run->checkers; *each; each++)
        if ((*each)->before_step && !(*each)->before_step(process, shard)) return;
    if (!turn->fiber) begin(process, shard);
    if (!turn->is_first) {
        run->turn_executed = 0;
        process_look_at_memory(process);
        units_check_script(process);
        io_sim_trace_note(run->world, (uint64_t)process->index << 32 | (uint64_t)shard);
    }
    turn->stop_us = 0;
    run->turn = turn;
    struct heap *heap = heap_use(&process->heap);
    bool ended = fiber_go_on(turn->fiber);
    heap_use(heap);
    run->turn = NULL;
    if (ended) turn->fiber = NULL;
    if (ended && turn->is_first) return;
    process_look_at_memory(process);
    units_check_script(process);
    if (ended && run->plan.checks_internals) process_check_mail(process, shard);
    if (!process->has_served) process->has_served = process_serves(process);
    if (run->plan.has_apps && !process->stop_asked_us && atomic_load(&process->node->stop)) process->stop_asked_us = now;
    CHECKERS_CALL(run, on_step, process, shard);
    settle(run, turn, now);
}

static bool actor_get_up(const struct node *node, int actor)
{
    if (actor == RUN_TELEMETRY) return telemetry_get_up(node->telemetry, INT64_MAX);
    if (actor == RUN_ARCHIVE) return archive_get_up(node->archive, INT64_MAX);
    return actor == RUN_LOG ? log_get_up(node->log, INT64_MAX) : cluster_get_up(node->cluster, INT64_MAX);
}

static int64_t actor_lie_down(const struct node *node, int actor)
{
    if (actor == RUN_TELEMETRY) return telemetry_lie_down(node->telemetry);
    if (actor == RUN_ARCHIVE) return archive_lie_down(node->archive);
    return actor == RUN_LOG ? log_lie_down(node->log) : cluster_lie_down(node->cluster);
}

/* Of an actor that stands still between its turns only. */
void turn_whole(struct process *process, int actor, struct io *io)
{
    struct run *run = process->run;
    const struct node *node = process->node;
    int64_t now = run_now_us(run);
    struct heap *heap = heap_use(&process->heap);
    io_sim_trace_note(run->world, (uint64_t)process->index << 32 | (uint64_t)actor);
    if (actor == RUN_CLUSTER && run->plan.backlog) atomic_store(&node->cluster->backlog_limit, run->plan.backlog); /* CONFIG SET puts it back */
    if (node->cluster && run->plan.backlog) atomic_store(&node->cluster->crdt.queue_limit, 1 + run->plan.backlog / 4);
    if (process->lying[actor] && !actor_get_up(node, actor))
        process->running[actor] = false;
    else
        io_sim_sleep(io, actor_lie_down(node, actor));
    process->lying[actor] = true;
    process->free_at_us[actor] = now + run->plan.turn_cost_us + io_sim_turn_cost(io);
    heap_use(heap);
    CHECKERS_CALL(run, on_step, process, actor);
}
