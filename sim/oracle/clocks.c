/* See clocks.h. */
#include "sim/oracle/clocks.h"

#include <inttypes.h>
#include <stdio.h>

#include "cluster/inspect.h"
#include "shard/node.h"

#define SECOND_US INT64_C(1000000)
#define HOUR_US   (3600 * SECOND_US)
#define SLACK_US  (60 * SECOND_US) /* a round trip under faults, */
#define NEAR_US   (2 * SECOND_US)  /* and without, with cluster-max-skew-ms */

int clocks_faulty_node(const struct run *run)
{
    return (int)(run->plan.seed % (uint64_t)run->plan.nodes);
}

void clocks_set_error(struct process *process, int64_t error_us)
{
    io_sim_clock_step(process->world, error_us - process->clock_error_us);
    process->clock_error_us = error_us;
}

void clocks_break(struct process *process)
{
    struct run *run = process->run;
    if (process->index != clocks_faulty_node(run)) return;
    static const int signs[] = {1, 1, -1, 0};
    int64_t error_us = HOUR_US << prng_below(&run->faults, 14);
    clocks_set_error(process, error_us * signs[prng_below(&run->faults, ARRAY_LEN(signs))]);
}

/* Has it read the clock of a node that was serving all the time since this one's start? */
static bool has_met_cluster(const struct process *process)
{
    const struct run *run = process->run;
    for (const struct process *peer = run->processes; peer < run->processes + run->plan.nodes; peer++) {
        if (peer->up && peer->served_us && peer->served_us < process->started_us &&
            cluster_inspect_has_read_clock(process->node->cluster, cluster_origin(peer->node->cluster)))
            return true;
    }
    return false;
}

static void follow_start(struct process *process)
{
    struct run *run = process->run;
    if (process->served_us) return;
    process->has_met_cluster |= has_met_cluster(process);
    /* From here on it keeps its time, although a causal node may still answer -LOADING. */
    if (cluster_inspect(process->node->cluster).status->state != MEMBERSHIP_SERVING) return;
    process->served_us = run_now_us(run);
    run->has_wrong_time |= process->met_wrong_clock && !process->has_met_cluster;
}

int64_t clocks_time_ms(const struct process *process)
{
    struct cluster *cluster = process->node->cluster;
    const int64_t floor_ms = atomic_load(&cluster->floor_ms);
    const int64_t time_ms = cluster_time_us(cluster, io_sim_realtime_us(process->world), run_now_us(process->run)) / 1000;
    return time_ms > floor_ms ? time_ms : floor_ms;
}

static bool are_all_correct(const struct run *run)
{
    for (const struct process *process = run->processes; process < run->processes + run->plan.nodes; process++)
        if (!process->up || !process->served_us || process->clock_error_us ||
            clocks_time_ms(process) * 1000 > run_now_us(run) + run->clock_lead_us + NEAR_US)
            return false;
    return !run->twins;
}

void clocks_look_at(struct process *process)
{
    struct run *run = process->run;
    process->met_wrong_clock |= process->clock_error_us != 0;
    if (run->has_wrong_time && are_all_correct(run)) run->has_wrong_time = false;
    follow_start(process);
    bool knows_others = false;
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        knows_others |= node != process->node->cluster->node && cluster_inspect(process->node->cluster).status->table.entries[node].version;
    run->has_wrong_time |= process->served_us && process->clock_error_us && !knows_others; /* at first its table is empty */
    int64_t now_us = run_now_us(run);
    for (int i = 0; i < run->plan.nodes; i++) {
        const struct process *other = &run->processes[i];
        int64_t lead_us = io_sim_realtime_us(other->world) - other->clock_error_us - now_us;
        if (lead_us > run->clock_lead_us) run->clock_lead_us = lead_us;
    }
    int64_t ahead_us = atomic_load(&process->node->cluster->floor_ms) * 1000 - now_us - run->clock_lead_us;
    if (ahead_us > SLACK_US && !run_exempts(run, EXEMPT_WRONG_TIME, run->has_wrong_time))
        run_fail(run, ORACLE_PEERS, NULL, "node %d follows a wrong clock: it is %" PRId64 " s ahead of all others",
                 process->index, ahead_us / SECOND_US);
}

bool clocks_agree(struct run *run, char *what, size_t size)
{
    for (int i = 0; i < run->plan.nodes; i++) {
        const struct process *process = &run->processes[i];
        if (!process->up) return false;
        int64_t time_us = cluster_time_us(process->node->cluster, io_sim_realtime_us(process->world), run_now_us(run));
        int ahead = 0, behind = 0;
        for (int k = 0; k < run->plan.nodes; k++) {
            int64_t wall_us = io_sim_realtime_us(run->processes[k].world);
            ahead += wall_us > time_us + NEAR_US;
            behind += wall_us < time_us - NEAR_US;
        }
        if (2 * ahead <= run->plan.nodes && 2 * behind <= run->plan.nodes) continue;
        snprintf(what, size, "node %d goes by a time that %d clocks are ahead of, and %d behind", i, ahead, behind);
        return false;
    }
    return true;
}
