/* See sites.h. */
#include "sim/nemesis/sites.h"

#include "sim/nemesis/nemesis.h"
#include "sim/oracle/promises.h"

#define CUT_MAX_US INT64_C(16000000) /* well above the time after which a link counts as dead */

enum cut { CUT_PAIR, CUT_NODE, CUT_HALF, CUTS };
enum way { WAY_OUT = 1, WAY_IN = 2, WAY_BOTH = 3 };

int64_t sites_cut(struct process *process)
{
    static const enum way ways[] = {WAY_OUT, WAY_IN, WAY_BOTH, WAY_BOTH};
    struct run *run = process->run;
    struct prng *prng = &run->faults;
    const int nodes = run->plan.nodes;
    if (nodes < 2) return -1;
    const enum cut cut = (enum cut)prng_below(prng, CUTS);
    const enum way way = ways[prng_below(prng, ARRAY_LEN(ways))];
    const int64_t length_us = 1 + (int64_t)prng_below(prng, (uint64_t)CUT_MAX_US >> prng_below(prng, 6));
    const bool breaks = prng_below(prng, 2);
    const uint64_t other = UINT64_C(1)
                           << (process->index + 1 + (int)prng_below(prng, (uint64_t)nodes - 1)) % nodes;
    const uint64_t here = UINT64_C(1) << process->index | (cut == CUT_HALF ? prng_next(prng) & ~other : 0);
    const uint64_t there = cut == CUT_PAIR ? other : ~here;
    for (int pair = 0; pair < nodes * nodes; pair++) {
        struct process *near = &run->processes[pair / nodes];
        struct process *far = &run->processes[pair % nodes];
        if (!(here >> near->index & 1) || !(there >> far->index & 1)) continue;
        if (way & WAY_OUT) nemesis_cut_until(near, far, run_now_us(run) + length_us);
        if (way & WAY_IN) nemesis_cut_until(far, near, run_now_us(run) + length_us);
        if (breaks) io_sim_break(near->world, far->world);
    }
    return length_us;
}

void sites_back_up(const struct process *process)
{
    struct run *run = process->run;
    if (!run->spare_disk) run->spare_disk = io_sim_node(run->world, "spare");
    io_sim_disk_copy(run->spare_disk, process->world);
    promises_back_up(process);
}

void sites_restore(struct process *process)
{
    io_sim_disk_copy(process->world, process->run->spare_disk);
    process->wiped_life = process->life;
    promises_restore(process);
}

void sites_wipe(struct process *process)
{
    io_sim_disk_wipe(process->world);
    process->wiped_life = process->life;
    process_announce(process, PROCESS_WIPED);
}

int64_t sites_change_disk(struct process *process)
{
    struct run *run = process->run;
    const uint64_t kind = prng_below(&run->faults, 6);
    if (kind < 2 || (kind < 5 && !run->spare_disk)) {
        sites_back_up(process);
        return 0;
    }
    process_kill(process);
    (kind < 5 ? sites_restore : sites_wipe)(process);
    return 0;
}
