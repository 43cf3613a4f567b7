/* One fault, which strikes when a node has reached a certain step of a load, or shortly after. See
 * loads.h. */
#include "sim/apps/loads/loads.h"

#include "load/loader.h"
#include "sim/apps/placement/placement.h"
#include "sim/nemesis/nemesis.h"

#define FAULT_MS   9000 /* longer than an election, and than the time after which a link counts as dead */
#define DELAY_BITS 18   /* of the microseconds from the step to the fault */
#define SLICE_US   60000
#define TICK_MS    2
#define STEP_DONE  LOADER_STEPS

/* The values of the settings `load_step` and `load_fault`, after "any". */
static const int steps[] = {LOADER_STAGING,   LOADER_STAGED,   LOADER_CLOSING,
                            LOADER_BEGINNING, LOADER_FLUSHING, LOADER_APPLYING,
                            LOADER_SYNCING,   LOADER_ENDING,   STEP_DONE};
enum fault { NO_FAULT = 1, ISOLATE, CUT_LINK, BREAK_LINKS, PAUSE, KILL, POWER_LOSS, BLACKOUT };

void loads_lay_ambush(struct run *run)
{
    const struct settings *s = &run->plan.settings;
    struct loads *own = loads_of(run);
    const int step = s->load_step ? s->load_step : draw_between(&own->prng, 1, ARRAY_LEN(steps));
    if (s->load_fault != NO_FAULT)
        own->ambush = (struct loads_ambush){.state = AMBUSH_WAITS, .step = steps[step - 1]};
}

static void aim(struct process *process)
{
    struct run *run = process->run;
    struct loads *own = loads_of(run);
    own->ambush.state = AMBUSH_AIMS;
    own->ambush.loader = process;
    own->ambush.at_us = run_now_us(run);
    if (!run->plan.settings.load_step && draw_one_in(&own->prng, 2))
        own->ambush.at_us += draw_between(&own->prng, 1, 1 << draw_between(&own->prng, 6, DELAY_BITS));
}

/* As with a large file, a part of the keys reaches disks and peers before the rest is written. */
static void slow_down(struct process *process, const struct loader *loader)
{
    struct loads *own = loads_of(process->run);
    if (loader->applied_keys == own->applied_keys || turn_is_open(process, 0)) return;
    own->applied_keys = loader->applied_keys;
    if (own->paddings) process->starved_until_us[0] = run_now_us(process->run) + SLICE_US;
}

void loads_watch_step(struct process *process, int actor)
{
    struct loads *own = loads_of(process->run);
    if (!own->has_clients || actor != 0 || !process_has_served(process)) return;
    const struct loader *loader = loader_state(process->node->shards[0])->loader;
    if (!loader) return;
    const int step = (int)loader->machine.step;
    if (step == LOADER_APPLYING) slow_down(process, loader);
    if (step == LOADER_ENDING && own->hurry_until_us < run_now_us(process->run) - 10 * LOADS_HURRY_US)
        own->hurry_until_us = run_now_us(process->run) + LOADS_HURRY_US;
    if (own->ambush.state != AMBUSH_WAITS || step < own->ambush.step) return;
    if (step != LOADER_APPLYING || 2 * loader->applied_keys >= loader->facts.keys) aim(process);
}

void loads_note_done(struct process *process)
{
    if (loads_of(process->run)->ambush.state == AMBUSH_WAITS) aim(process);
}

static int count_nodes(struct run *run)
{
    int count = 0;
    FOR_RUNNING(process, run) count++;
    return count;
}

/* Only faults that the data outlives. */
static enum fault draw_fault(struct run *run)
{
    bool is_stored = true, is_redundant = count_nodes(run) >= 3;
    FOR_RUNNING(process, run) {
        is_stored &= process_stores(process);
        is_redundant = is_redundant && process_map(process)->factor != 1 && !process_map(process)->draining;
    }
    if (run->plan.settings.load_fault) return run->plan.settings.load_fault;
    return draw_between(&loads_of(run)->prng, count_nodes(run) > 1 ? ISOLATE : PAUSE,
                        is_stored      ? BLACKOUT
                        : is_redundant ? POWER_LOSS
                                       : PAUSE);
}

static void cut(struct process *victim, enum fault fault, int ms)
{
    struct prng *prng = &loads_of(victim->run)->prng;
    int chosen = draw_between(prng, 1, count_nodes(victim->run) > 1 ? count_nodes(victim->run) - 1 : 1);
    FOR_RUNNING(other, victim->run) {
        if (other == victim || (fault == CUT_LINK && --chosen)) continue;
        run_note(victim->run, "  the link from %d to %d %s", victim->id, other->id,
                 fault == BREAK_LINKS ? "breaks" : "is cut");
        if (fault == BREAK_LINKS) {
            io_sim_break(victim->world, other->world);
            continue;
        }
        nemesis_cut(victim, other, ms);
        if (fault == ISOLATE || draw_one_in(prng, 2)) nemesis_cut(other, victim, ms);
    }
}

static void crash(struct process *victim, enum fault fault, int ms)
{
    struct run *run = victim->run;
    if (fault != KILL || run->plan.settings.log <= PLAN_SAVES || run->plan.settings.log == PLAN_LOGS)
        loads_note_crash(run, fault == BLACKOUT || count_nodes(run) < 3);
    FOR_RUNNING(process, run) {
        if (process != victim && fault != BLACKOUT) continue;
        nemesis_crash(process, fault == KILL ? IO_SIM_KILL : IO_SIM_POWER_LOSS, false,
                      process == victim ? ms : draw_length(&loads_of(run)->prng, ms));
    }
}

static void strike(struct run *run)
{
    struct loads *own = loads_of(run);
    const enum fault fault = draw_fault(run);
    const bool hits_loader = run->plan.settings.load_fault || draw_one_in(&own->prng, 3);
    struct process *victim = hits_loader ? own->ambush.loader : apps_draw_node(run);
    const int ms = draw_length(&own->prng, FAULT_MS);
    run_note(run, "ambush at step %d of node %d, for %d ms", own->ambush.step, own->ambush.loader->id, ms);
    own->ambush.state = AMBUSH_NONE;
    nemesis_prolong(run, &own->healed_us, ms, true);
    if (fault < PAUSE) cut(victim, fault, ms);
    if (fault > PAUSE) crash(victim, fault, ms);
    if (fault != PAUSE) return;
    run_note(run, "  node %d is paused", victim->id);
    victim->paused_until_us = condition_of(victim)->until_us[AILS_PAUSE] = own->healed_us;
}

static bool is_due(const void *run)
{
    return loads_of(run)->ambush.state == AMBUSH_AIMS && run_now_us(run) >= loads_of(run)->ambush.at_us;
}

void loads_wait(struct run *run, int ms)
{
    const int64_t until_us = run_now_us(run) + (int64_t)ms * 1000;
    for (int left_ms = ms; left_ms > 0; left_ms = (int)((until_us - run_now_us(run)) / 1000)) {
        loads_clients_tick(run);
        if (run_await(run, left_ms < TICK_MS ? left_ms : TICK_MS, is_due, run)) strike(run);
    }
}
