/* With all keys at home, a client on each node adds fields to one index, and loads function libraries.
 *
 * The oracle `survival`: at rest, every node has each field and library whose change was answered. The index
 * is replaced as a whole, so a change that is made on an outdated copy loses the fields of others. */
#include "sim/apps/home/home.h"

#include "shard/node.h"

constexpr int CHANGES_MAX = 400; /* in a generation */
constexpr int PERIOD_US = 80'000;
constexpr int SPREAD_MS = 3000;
constexpr int NAME_BYTES = 32;

struct definer {
    struct app app;
    int generation, change; /* of the batch that is under way */
    bool is_transaction;
};

/* A batch has two changes: an even one adds a field, and the next one a library. */
struct definitions {
    struct definer definers[RUN_NODES_MAX];
    int generation, count;
    bool is_answered[CHANGES_MAX];
    int64_t next_us;
};

static struct definitions *definitions_of(const struct run *run)
{
    struct definitions *all = run->states[CHECKER_DEFINITIONS];
    if (all->generation != home_generation(run)) {
        all->generation = home_generation(run);
        all->count = 0;
    }
    return all;
}

/* ---- the clients ---- */

static void hear(struct app *app, const struct answer *answer)
{
    const struct definer *definer = OWNER_OF(app, struct definer, app);
    struct definitions *all = definitions_of(app->process->run);
    if (!answer || answer->is_error || definer->generation != all->generation) return;
    if (app->pending == !definer->is_transaction) all->is_answered[definer->change] = true;
    if (!app->pending) all->is_answered[definer->change + 1] = true;
}

static void send_changes(struct definer *definer)
{
    struct app *app = &definer->app;
    char name[NAME_BYTES];
    char code[128];
    snprintf(name, sizeof name, "d%d_%d", definer->generation, definer->change + 1);
    const int len = snprintf(code, sizeof code,
                             "#!lua name=%s\nredis.register_function('%s', function() end)", name, name);
    if (definer->is_transaction) app_say(app, "MULTI");
    app_say(app, "FT._CREATEIFNX d%d PREFIX 1 none: SCHEMA first NUMERIC", definer->generation);
    app_say(app, "FT.ALTER d%d SCHEMA ADD f%df NUMERIC", definer->generation, definer->change);
    app_send(app, (struct slice[]){SLICE("FUNCTION"), SLICE("LOAD"), {code, (size_t)len}}, 3);
    if (definer->is_transaction) app_say(app, "EXEC");
}

static void on_tick(struct run *run)
{
    struct definitions *all = definitions_of(run);
    if (!run->has_load || run_now_us(run) < all->next_us || all->count == CHANGES_MAX) return;
    all->next_us = run_now_us(run) + PERIOD_US;
    struct process *process = apps_draw_node(run);
    struct definer *definer = &all->definers[process->index];
    if (!app_open(&definer->app, process, hear)) return;
    definer->generation = all->generation;
    definer->change = all->count;
    definer->is_transaction = draw_one_in(&run->workload, 4);
    all->is_answered[all->count++] = false;
    all->is_answered[all->count++] = false;
    send_changes(definer);
}

/* ---- the oracle ---- */

static bool has_change(const struct process *process, int generation, int change)
{
    char name[NAME_BYTES];
    char field[NAME_BYTES];
    const int len = change % 2 ? snprintf(name, sizeof name, "d%d_%d", generation, change)
                               : snprintf(name, sizeof name, SOURCE_INDEX_PREFIX "d%d", generation);
    const struct script_source *source =
        script_sources_find(&process->node->functions.sources, (struct slice){name, (size_t)len});
    snprintf(field, sizeof field, "f%df", change);
    return source && (change % 2 || memmem(source->code.ptr, source->code.len, field, strlen(field)));
}

static void check_change(struct process *process, int generation, int change)
{
    struct run *run = process->run;
    run->result.counts.checked[ORACLE_SURVIVAL]++;
    for (int ms = 0; process->up && !has_change(process, generation, change); ms += 5) {
        if (ms > SPREAD_MS)
            run_abort(run, ORACLE_SURVIVAL, "node %d lacks the %s of change %d, which was answered",
                      process->id, change % 2 ? "library" : "field", change);
        run_wait(run, 5);
    }
}

/* Once a majority is destroyed, the next generation has begun by now. */
static void at_rest(struct run *run)
{
    const struct definitions *all = definitions_of(run);
    FOR_RUNNING(process, run) {
        for (int change = 0; change < all->count; change++)
            if (all->is_answered[change]) check_change(process, all->generation, change);
    }
}

static bool applies(const struct plan *plan)
{
    return plan->settings.definitions;
}

const struct checker definitions_checker = {
    .applies = applies, .state_bytes = sizeof(struct definitions), .on_tick = on_tick, .at_rest = at_rest};
