/* See roles.h. */
#include "sim/apps/lifecycle/roles.h"

#include <stdio.h>

#include "sim/apps/home/home.h"
#include "sim/apps/placement/placement.h"
#include "sim/nemesis/script.h"
#include "sim/plan/draw.h"

constexpr int NOTICES_MS = 2000; /* until the operator restarts a refused node with all its lines */
constexpr int MOVES_MS = 60000;
constexpr int KEY_COUNT = 8;

struct roles {
    uint64_t omit_next, omitting; /* node IDs */
    uint64_t lacking_values;      /* those whose latest start had no factor and no patterns */
    uint64_t changed;             /* those whose files say active-active in place of consistent */
    bool narrows;
    int64_t corrects_at_us;
};

static struct roles *roles_of(const struct run *run)
{
    return run->states[CHECKER_ROLES];
}

bool roles_imply_patterns(const struct run *run)
{
    const struct settings *s = &run->plan.settings;
    return s->topologies && s->home == HOME_ALL && !s->patterns && !s->seeds && s->nodes > 1;
}

const char *roles_topology(const struct process *process)
{
    const struct run *run = process->run;
    if (!run->plan.settings.topologies) return nullptr;
    if (roles_imply_patterns(run))
        return roles_of(run)->changed & process_bit(process) ? "active-active" : "consistent";
    return run->plan.settings.factor ? "partitioned" : "active-active";
}

/* ---- omitted lines ---- */

void roles_omit_next(struct process *process)
{
    if (roles_of(process->run)) roles_of(process->run)->omit_next |= process_bit(process);
}

bool roles_are_omitted(const struct process *process)
{
    return roles_of(process->run) && roles_of(process->run)->omitting & process_bit(process);
}

bool roles_omit_values(const struct process *process)
{
    return roles_of(process->run) && roles_of(process->run)->lacking_values & process_bit(process);
}

/* Whichever member it meets first has its role. */
static bool is_role_known(const struct process *process)
{
    int others = 0;
    FOR_PROCESSES(other, process->run) {
        if (other == process || process_is_gone(other)) continue;
        if (!process_serves(other)) return false;
        const struct member_table *table = &cluster_inspect(other->node->cluster).status->table;
        if (table->entries[process->id].version < MEMBER_VERSION_NOTES) return false;
        others++;
    }
    return others && !(process->run->plan.settings.seeds && process->id == 1);
}

static void on_launch(struct process *process, struct node_host *host)
{
    struct run *run = process->run;
    struct roles *own = roles_of(run);
    const int wait_ms = run->plan.settings.start_wait_ms / 2; /* then a node without seeds would be alone */
    const bool omits = own->omit_next & process_bit(process) && !run->healing && is_role_known(process);
    /* The start that corrects the role forgets the other lines. */
    const bool omits_values = roles_are_omitted(process) && !omits && is_role_known(process);
    own->lacking_values = (own->lacking_values & ~process_bit(process)) | (omits_values ? process_bit(process) : 0);
    own->omit_next &= ~process_bit(process);
    own->omitting = (own->omitting & ~process_bit(process)) | (omits ? process_bit(process) : 0);
    /* Any other start may be of a node that knows no roles. */
    own->corrects_at_us =
        run_now_us(run) + (omits ? 1000 * (wait_ms < NOTICES_MS ? wait_ms : NOTICES_MS) : 0);
    if (omits) run_note(run, "  node %d lacks the lines of its role", process->id);
    run->result.counts.checked[ORACLE_INTENT] += omits;
}

static void check_omission(const struct process *process)
{
    const struct membership_status *status = cluster_inspect(process->node->cluster).status;
    const struct member_entry *entry = &status->table.entries[process->id];
    if (status->state == MEMBERSHIP_SERVING ||
        (entry->origin == status->origin && entry->version >= MEMBER_VERSION_NOTES))
        run_fail(process->run, ORACLE_INTENT, nullptr, "node %d has dropped its role", process->id);
}

/* ---- changes of the topology ---- */

static bool has_patterns(const struct process *process, const char *text)
{
    struct home_text in_force;
    struct home_text next;
    const bool is_moving = home_patterns(&process->node->cluster->home, &in_force, &next);
    return !is_moving && home_text_is(&next, (struct slice){text, strlen(text)});
}

static bool have_keys_moved(const void *context)
{
    struct run *run = (struct run *)context;
    FOR_RUNNING(process, run) {
        if (!has_patterns(process, roles_of(run)->changed ? "" : "*")) return false;
    }
    return true;
}

static bool has_stopped(const void *process)
{
    return condition_of(process)->duty == DUTY_RUNS;
}

static void check_keys(struct run *run)
{
    FOR_RUNNING(process, run) {
        for (int key = 0; key < KEY_COUNT; key++)
            if (app_demand(process, "LLEN role:%d", key)->numbers[0] != 1)
                run_abort(run, ORACLE_INTENT, "node %d has another role:%d in the new topology", process->id,
                          key);
    }
}

static void change_topology(struct run *run, struct prng *prng, bool narrows)
{
    struct roles *own = roles_of(run);
    int left = 0;
    FOR_RUNNING(process, run) left++;
    FOR_PROCESSES(process, run) {
        if (process_is_gone(process)) continue;
        own->narrows = narrows && --left;
        own->changed ^= process_bit(process);
        nemesis_stop(process, draw_length(prng, 1000));
        if (!run_await(run, MOVES_MS, has_stopped, process))
            run_abort(run, ORACLE_LIVENESS, "node %d does not stop", process->id);
        char line[32];
        snprintf(line, sizeof line, "cut %d all %d", process->id, draw_length(prng, 8000));
        if (draw_one_in(prng, 3)) faults_play(run, line);
        rounds_await_nodes(run);
        run_wait(run, draw_length(prng, 3000));
    }
    if (!run_await(run, MOVES_MS, have_keys_moved, run))
        run_abort(run, ORACLE_INTENT, "the home patterns have not followed the new topology");
    run->result.counts.checked[ORACLE_INTENT]++;
    run_wait(run, 1000); /* ordinary keys reach the other nodes */
    check_keys(run);
}

void roles_play(struct run *run)
{
    struct prng prng;
    if (!roles_imply_patterns(run) || run->plan.settings.archive) return;
    FOR_RUNNING(process, run) {
        if (!process_stores(process)) return;
    }
    run_note(run, "changes of the topology");
    plan_stream(&prng, &run->plan, "changes of the topology");
    memcpy(run->checkers,
           (const struct checker *[]){&apps_checker, &roles_checker, &nemesis_checker, nullptr},
           4 * sizeof *run->checkers);
    run->healing = false;
    for (int key = 0; key < KEY_COUNT; key++) app_demand(apps_draw_node(run), "RPUSH role:%d 1", key);
    change_topology(run, &prng, true);
    change_topology(run, &prng, false);
    run->healing = true;
}

/* ---- the checker ---- */

static void on_step(struct process *process, int actor)
{
    if (actor == RUN_CLUSTER && roles_are_omitted(process)) check_omission(process);
}

static void on_tick(struct run *run)
{
    const struct roles *own = roles_of(run);
    FOR_RUNNING(process, run) {
        if (own->narrows && process_serves(process) && !has_patterns(process, "*"))
            run_fail(run, ORACLE_INTENT, nullptr,
                     "keys leave the home on node %d, beside a consistent member", process->id);
        if (roles_are_omitted(process) && run_now_us(run) >= own->corrects_at_us)
            nemesis_crash(process, IO_SIM_KILL, false, 0);
    }
}

static void at_rest(struct run *run)
{
    const struct settings *s = &run->plan.settings;
    if (!roles_of(run)->lacking_values || !s->home || s->patterns) return;
    FOR_RUNNING(process, run) {
        run->result.counts.checked[ORACLE_INTENT]++;
        const bool is_by_operator = s->home == HOME_SOME && has_patterns(process, "h:* mixed:*"); /* a fault */
        if (!has_patterns(process, s->home == HOME_ALL ? "*" : "h:*") && !is_by_operator)
            run_fail(run, ORACLE_INTENT, nullptr, "a missing line has changed the patterns of node %d", process->id);
    }
}

static bool applies(const struct plan *plan)
{
    return plan->has_apps && plan->settings.topologies;
}

const struct checker roles_checker = {.applies = applies,
                                      .state_bytes = sizeof(struct roles),
                                      .on_launch = on_launch,
                                      .on_step = on_step,
                                      .on_tick = on_tick,
                                      .at_rest = at_rest};
