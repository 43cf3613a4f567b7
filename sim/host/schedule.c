/* The scheduler: of the actors that could run, one is chosen by the seed's policy and gets a turn, which
 * occupies it for some virtual time (turn.c); when none can, time goes on. Clients cost nothing and come first: what
 * they do is drawn by the network's delays anyway. */
#include "sim/run/depot.h"
#include "sim/run/run.h"

#include "persist/archive/archive.h"
#include "cluster/cluster.h"
#include "persist/wal/log.h"
#include "shard/inspect.h"
#include "sim/s3/server.h"
#include "sim/trace/world.h"
#include "sim/workload/app.h"
#include "telemetry/telemetry.h"

#define TICK_US 20000

struct candidate {
    struct process *process;
    int shard;
};

static struct io *io_of(const struct process *process, int actor)
{
    if (actor >= RUN_HELPER) return process->helpers[actor - RUN_HELPER].io;
    if (actor == RUN_LOG) return process->node->log->io;
    if (actor == RUN_CLUSTER) return process->node->cluster->io;
    if (actor == RUN_ARCHIVE) return archive_io(process->node->archive);
    if (actor == RUN_TELEMETRY) return process->node->telemetry->io;
    return shard_io(process->node->shards[actor]);
}

/* The actors that are ready and free now. `*next_us`: when another one becomes free. */
static int collect(struct run *run, struct candidate *out, int64_t *next_us)
{
    int64_t now = run_now_us(run);
    int count = 0;
    for (int p = 0; p < run->plan.nodes + run->twins; p++) {
        struct process *process = &run->processes[p];
        if (!process->up) {
            if (process->restart_at_us < *next_us) *next_us = process->restart_at_us;
            continue;
        }
        if (process->paused_until_us > now) {
            if (process->paused_until_us < *next_us) *next_us = process->paused_until_us;
            continue;
        }
        for (int i = 0; i < process->shards_end + RUN_ACTORS_MAX - RUN_SHARDS_MAX; i++) {
            int s = i < process->shards_end ? i : RUN_SHARDS_MAX + i - process->shards_end;
            if (!process->running[s] || (process->lying[s] && !io_sim_ready(io_of(process, s)))) {
                process->ready_since_us[s] = 0;
                continue;
            }
            int64_t free_at = process->free_at_us[s];
            if (process->starved_until_us[s] > free_at) free_at = process->starved_until_us[s];
            if (free_at > now) {
                if (free_at < *next_us) *next_us = free_at;
                continue;
            }
            if (!process->ready_since_us[s]) process->ready_since_us[s] = now;
            out[count++] = (struct candidate){process, s};
        }
    }
    return count;
}

static int hold(struct run *run, const struct candidate *c, int count)
{
    int best = (int)prng_below(&run->schedule, (uint64_t)count);
    if (!process_has_mail(c[best].process, c[best].shard)) return best;
    if (prng_below(&run->schedule, 40) == 0) {
        int64_t length = 100 << prng_below(&run->schedule, 9);
        c[best].process->starved_until_us[c[best].shard] = run_now_us(run) + length;
        run->held_us += length;
    }
    for (int i = 0; i < count; i++) /* somebody without, if there is one */
        if (!process_has_mail(c[i].process, c[i].shard)) return i;
    return best;
}

static int choose(struct run *run, const struct candidate *c, int count)
{
    int best = 0;
    switch (run->plan.policy) {
    case SCHEDULE_PRIORITY:
        if (prng_below(&run->schedule, 2000) == 0) { /* a change point */
            const struct candidate *who = &c[prng_below(&run->schedule, (uint64_t)count)];
            who->process->priority[who->shard] = (uint32_t)prng_next(&run->schedule);
        }
        for (int i = 1; i < count; i++)
            if (c[i].process->priority[c[i].shard] > c[best].process->priority[c[best].shard]) best = i;
        return best;
    case SCHEDULE_STARVE:
        if (prng_below(&run->schedule, 500) == 0) {
            run->starved_process = c[0].process->index;
            run->starved_shard = c[prng_below(&run->schedule, (uint64_t)count)].shard;
        }
        best = (int)prng_below(&run->schedule, (uint64_t)count);
        if (c[best].process->index == run->starved_process && c[best].shard == run->starved_shard)
            best = (best + 1) % count;
        return best;
    case SCHEDULE_NEWEST:
        for (int i = 1; i < count; i++)
            if (c[i].process->ready_since_us[c[i].shard] > c[best].process->ready_since_us[c[best].shard])
                best = i;
        return best;
    case SCHEDULE_LOCKSTEP: return run->round_robin++ % count;
    case SCHEDULE_BURST:
        for (int i = 0; i < count && run->burst_left > 0; i++)
            if (c[i].process->index == run->burst_process && c[i].shard == run->burst_shard) {
                run->burst_left--;
                return i;
            }
        best = (int)prng_below(&run->schedule, (uint64_t)count);
        run->burst_process = c[best].process->index;
        run->burst_shard = c[best].shard;
        run->burst_left = (int)prng_below(&run->schedule, 30);
        return best;
    case SCHEDULE_HOLD: return hold(run, c, count);
    default: return (int)prng_below(&run->schedule, (uint64_t)count);
    }
}

static bool turn_clients(struct run *run)
{
    bool any = false;
    for (int i = 0; i < run->client_count; i++) {
        if (!io_sim_ready(run->clients[i].io)) continue;
        client_turn(&run->clients[i]);
        any = true;
    }
    return any;
}

bool schedule_step(struct run *run, int64_t not_after_us)
{
    struct candidate candidates[RUN_NODES_MAX * RUN_ACTORS_MAX];
    int64_t now = run_now_us(run), next_us = not_after_us;
    run->result.steps++;
    TRACE(run->trace, world_faults, now - run->start_us, run->world);
    process_faults(run);
    if (run->plan.has_apps || run->options.script) {
        if (now >= run->next_tick_us) {
            run->next_tick_us = now + TICK_US;
            CHECKERS_CALL(run, on_tick, run);
        }
        if (run->next_tick_us < next_us) next_us = run->next_tick_us;
    }
    if (run->store && io_sim_ready(object_store_io(run->store))) {
        object_store_turn(run->store);
        return true;
    }
    if (run->plan.has_apps && apps_turn(run)) return true;
    if (turn_clients(run) || (run->depot && depot_turn(run))) return true;
    int count = collect(run, candidates, &next_us);
    if (count > 0) {
        const struct candidate *who = &candidates[choose(run, candidates, count)];
        if (who->shard >= RUN_HELPER)
            helper_go_on(who->process, who->shard);
        else if (who->shard >= RUN_SHARDS_MAX)
            turn_whole(who->process, who->shard, io_of(who->process, who->shard));
        else
            turn_go_on(who->process, who->shard);
        return true;
    }
    for (int fault = 0; fault < PROCESS_FAULTS && !run->healing && !run->night && run->client_count; fault++)
        if (run->next_fault_us[fault] > now && run->next_fault_us[fault] < next_us)
            next_us = run->next_fault_us[fault];
    if (run->plot.script && run->plot.next_us < next_us) next_us = run->plot.next_us;
    if (next_us <= now) next_us = now + 1;
    return io_sim_step(run->world, next_us) || next_us != INT64_MAX;
}
