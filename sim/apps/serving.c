/* The oracle `serves` for causal nodes: a node that has served goes on serving, whatever happens to its
 * links.
 *
 * docs/reference/causal-limits.md makes an exception for a large repair on a node whose disk fails. */
#include "sim/apps/placement/placement.h"

#define PERIOD_US 100000

struct serving {
    int64_t next_us;
};

static struct serving *serving_of(const struct run *run)
{
    return run->states[CHECKER_SERVING];
}

static bool may_refuse(const struct process *process, enum causal_reason reason)
{
    struct run *run = process->run;
    const bool has_had_fault = condition_of(process)->until_us[AILS_DISK] > LONG_AGO_US ||
                               nemesis_of(run)->noise_until_us > LONG_AGO_US;
    return run_exempts(run, EXEMPT_CAUSAL_DISK, reason == CAUSAL_LACKS_DISK && has_had_fault);
}

static void on_tick(struct run *run)
{
    struct serving *serving = serving_of(run);
    if (!run->has_load || run_now_us(run) < serving->next_us) return;
    serving->next_us = run_now_us(run) + PERIOD_US;
    FOR_RUNNING(process, run) {
        const enum causal_reason reason = cluster_inspect(process->node->cluster).causal->reason;
        if (!process_has_served(process) || (!process_serves(process) && may_refuse(process, reason)))
            continue;
        run->result.counts.checked[ORACLE_SERVES]++;
        if (!process_serves(process))
            run_fail(run, ORACLE_SERVES, NULL, "node %d has stopped serving for reason %d", process->id,
                     reason);
    }
}

static bool applies(const struct plan *plan)
{
    return plan->has_apps && plan->is_causal;
}

const struct checker serving_checker = {
    .applies = applies, .state_bytes = sizeof(struct serving), .on_tick = on_tick};
