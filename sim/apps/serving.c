/* The oracle `serves` for causal nodes: while all nodes stay in contact, none stops serving.
 *
 * docs/consistency.md allows it for a repair that cannot be staged. The node is then exempt until it serves again,
 * if the run has the cause that the node names. */
#include "sim/apps/placement/placement.h"

#define PERIOD_US           100000
#define AMPLE_BACKLOG_BYTES (64 << 20) /* no repair of a run needs more */

struct serving {
    int64_t next_us;
};

static bool lacks_evicted_keys(struct run *run)
{
    FOR_RUNNING(process, run) {
        for (int tag = 0; tag < apps_tag_count(run); tag++)
            if (crdt_has_missing(process_crdt(process, apps_partition(run, tag)))) return true;
    }
    return false;
}

static bool is_exempt(struct run *run, enum causal_reason reason)
{
    const bool is_large = reason == CAUSAL_MANY_KEYS || reason == CAUSAL_MANY_FRAMES;
    return run_exempts(run, EXEMPT_CAUSAL_BACKLOG, is_large && run->plan.backlog < AMPLE_BACKLOG_BYTES) ||
           run_exempts(run, EXEMPT_CAUSAL_EVICTED, reason == CAUSAL_LACKS_MEMORY && lacks_evicted_keys(run));
}

static void on_tick(struct run *run)
{
    struct serving *serving = run->states[CHECKER_SERVING];
    if (!run->has_load || run_now_us(run) < serving->next_us) return;
    serving->next_us = run_now_us(run) + PERIOD_US;
    if (!nemesis_is_in_contact(run, LONG_AGO_US)) return;
    FOR_RUNNING(process, run) {
        const enum causal_reason reason = cluster_inspect(process->node->cluster).causal->reason;
        if (!process_has_served(process) || (!process_serves(process) && is_exempt(run, reason))) continue;
        run->result.counts.checked[ORACLE_SERVES]++;
        if (!process_serves(process))
            run_fail(run, ORACLE_SERVES, NULL,
                     "node %d has stopped serving for reason %d, though all nodes have stayed in contact",
                     process->id, reason);
    }
}

static bool applies(const struct plan *plan)
{
    return plan->has_apps && plan->is_causal;
}

const struct checker serving_checker = {
    .applies = applies, .state_bytes = sizeof(struct serving), .on_tick = on_tick};
