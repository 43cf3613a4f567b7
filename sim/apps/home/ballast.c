/* Home keys that are written once, and make a full copy take time.
 *
 * The oracle `survival`: they are all there after each round, unless a majority was destroyed (home.h). */
#include "sim/apps/home/home.h"

#define VALUE_KB 20

struct ballast {
    bool is_lost;
};

static struct ballast *ballast_of(const struct run *run)
{
    return run->states[CHECKER_BALLAST];
}

static int key_count(const struct run *run)
{
    return run->plan.settings.ballast_kb / VALUE_KB;
}

/* Returns whether the key was missing. */
static bool put(struct run *run, const char *key)
{
    if (app_demand(home_latest(run), "STRLEN %s", key)->numbers[0] == VALUE_KB * 1000) return false;
    app_demand(home_latest(run), "SET %s !%d", key, VALUE_KB * 1000);
    return true;
}

static void set_up(struct run *run)
{
    for (int i = 0; i < key_count(run); i++)
        app_demand(home_latest(run), "SET h:{%s}ballast%d !%d", apps_shared_tag(run, i), i, VALUE_KB * 1000);
    home_await(run);
}

static void on_process(struct process *process, enum process_event event)
{
    ballast_of(process->run)->is_lost |= home_is_lost(process->run);
}

static void at_rest(struct run *run)
{
    int missing = 0;
    for (int i = 0; i < key_count(run); i++) {
        char key[40];
        const int len = snprintf(key, sizeof key, "h:{%s}ballast%d", apps_shared_tag(run, i), i);
        const bool was_missing = put(run, key);
        const bool was_evicted = was_missing && run->plan.settings.home == HOME_ALL &&
                                 apps_evictors(run, (struct slice){key, (size_t)len});
        if (run_exempts(run, EXEMPT_BALLAST_LOST, ballast_of(run)->is_lost)) continue;
        run->result.counts.checked[ORACLE_SURVIVAL]++;
        missing += was_missing && !run_exempts(run, EXEMPT_SURVIVAL_EVICTED, was_evicted);
    }
    ballast_of(run)->is_lost = false;
    if (missing)
        run_fail(run, ORACLE_SURVIVAL, NULL,
                 "%d of %d home keys are gone, though only a minority of the nodes was destroyed", missing,
                 key_count(run));
}

static bool applies(const struct plan *plan)
{
    return plan->settings.ballast_kb;
}

const struct checker ballast_checker = {.applies = applies,
                                        .state_bytes = sizeof(struct ballast),
                                        .on_process = on_process,
                                        .set_up = set_up,
                                        .at_rest = at_rest};
