/* The course of a run with applications, and how scripts and checkers let time pass. See run.h.
 *
 *     set up ─▶ load and faults ─▶ heal ─▶ recover ─▶ load ends ─▶ checks at rest ─▶ restore from the archive
 *                      ▲                                                 │
 *                      └──────────────────── rest ───────────────────────┘ */
#include "sim/run/run.h"

#include "sim/apps/home/home.h"
#include "sim/apps/lifecycle/foundings.h"
#include "sim/apps/lifecycle/roles.h"
#include "sim/apps/loads/loads.h"
#include "sim/apps/placement/placement.h"
#include "sim/apps/repeats.h"
#include "sim/apps/restore.h"
#include "sim/format.h"
#include "sim/nemesis/nemesis.h"

#define SERVES_MS 60000
#define CALM_MS   300 /* of load after the recovery */

/* ---- time and findings ---- */

bool run_await(struct run *run, int most_ms, bool (*is_met)(const void *context), const void *context)
{
    const int64_t until_us = run_now_us(run) + (int64_t)most_ms * 1000;
    for (;;) {
        const int64_t now_us = run_now_us(run);
        if (run->result.finding.found) longjmp(run->on_finding, 1);
        if (is_met && is_met(context)) return true;
        if (now_us >= until_us) return false;
        schedule_step(run, until_us);
    }
}

void run_wait(struct run *run, int ms)
{
    run_await(run, ms, NULL, NULL);
}

void run_note(const struct run *run, const char *format, ...)
{
    char text[1000];
    if (!run->options.verbose) return;
    FORMAT_ARGS(text, sizeof text, format);
    printf("%10.6f %s\n", (double)(run_now_us(run) - run->start_us) / 1e6, text);
}

void run_abort(struct run *run, enum oracle oracle, const char *format, ...)
{
    char text[sizeof run->result.finding.complaint];
    FORMAT_ARGS(text, sizeof text, format);
    run_fail(run, oracle, NULL, "%s", text);
    longjmp(run->on_finding, 1);
}

/* ---- rounds ---- */

static bool is_serving(const void *process)
{
    return process_serves(process) && condition_of(process)->duty == DUTY_RUNS;
}

void rounds_await_nodes(struct run *run)
{
    if (run->plan.is_cluster)
        rest_await(run, false);
    else if (!run_await(run, SERVES_MS, is_serving, run->processes))
        run_abort(run, ORACLE_SERVES, "the node does not serve after %d s", SERVES_MS / 1000);
}

void rounds_begin(struct run *run)
{
    nemesis_begin_round(run);
    home_begin_generation(run);
    run->has_load = true;
    if (!placement_of(run)) return;
    placement_of(run)->is_strict = run->plan.settings.theme == ONLY_MOVES;
    placement_of(run)->is_frozen = run->plan.settings.theme == ONLY_RESTARTS;
}

void rounds_end(struct run *run)
{
    run->result.virtual_us = run_now_us(run) - run->start_us;
    home_recall_voters(run);
    nemesis_heal(run);
    rounds_await_nodes(run);
    CHECKERS_CALL(run, recover, run);
    run_wait(run, CALM_MS);
    run->has_load = false;
    while (!apps_are_idle(run)) run_wait(run, 10);
    CHECKERS_CALL(run, at_rest, run);
}

void rounds_play_script(struct run *run)
{
    struct fault_script *drawn = run->options.script ? NULL : malloc(sizeof *drawn);
    const struct fault_script *script = drawn ? drawn : run->options.script;
    CHECK(script);
    if (drawn) fault_script_draw(drawn, &run->plan, &run->options.plan);
    for (int i = 0; i < script->count; i++) faults_play(run, script->lines[i]);
    free(drawn);
}

void rounds_play(struct run *run)
{
    const struct settings *s = &run->plan.settings;
    if (!s->cold || s->home || s->types || s->json || s->bloom || s->tracking || s->large) {
        rounds_await_nodes(run);
        CHECKERS_CALL(run, set_up, run);
    }
    if (run->options.play) {
        run->options.play(run);
        return;
    }
    rounds_begin(run);
    if (run->options.plan.plot)
        placement_play_plot(run, run->options.plan.plot);
    else
        rounds_play_script(run);
    rounds_end(run);
    if (run->plan.settings.topologies) roles_play(run);
    if (run->plan.settings.foundings) foundings_play(run);
    if (run->plan.settings.repeats) repeats_play(run);
    if (run->plan.settings.loads) loads_play(run);
    if (run->plan.settings.archive) restore_check(run);
}
