/* Plots: faults of a cluster that follow each other in the order in which they hurt. Each is common by itself; that a
 * change reaches only one member, who builds upon it and dies with its maker, is left to chance once in thousands of runs.
 *
 * A plot is a list of steps. Its parts are drawn: A and B are a node each, REST are the others. It begins when all nodes
 * serve; until it ends no member is ended otherwise, while all other faults go on, and may spoil it. Whatever happens,
 * at its end all ways are open and all nodes are started. */
#include "sim/oracle/peers.h"
#include "sim/run/run.h"

#include <stdio.h>

#include "cluster/cluster.h"
#include "shard/node.h"
#include "sim/trace/story.h"

#pragma GCC diagnostic ignored "-Wmissing-field-initializers" /* a step names what it needs */

#define LOOK_US     1000
#define RUSH_US     200
#define PATIENCE_US 8000000 /* for what a step waits for */
#define STEPS_MAX   20

enum part { A = 1, B = 2, REST = 4, NOT_A = B | REST, NOT_B = A | REST, ALL = A | B | REST };

enum act {
    END,
    WAIT,    /* for so many ms, or up to twice as long */
    AGAIN,   /* from the first step, so many times */
    CLOG,    /* what `who` sends to `whom` waits, */
    PART,    /* ... and the other way, too */
    OPEN,    /* both ways */
    BREAK,   /* their links are reset: what is on its way is lost */
    COUNT,   /* a notch in the tally (sim/oracle/peers.h) */
    FORGET,  /* `whom` */
    KILL,    /* it stays away */
    STOP,    /* the same in an orderly way */
    REPLACE, /* its disk is empty */
    START,
    STALL, /* its log, for so many ms */
    /* These wait: */
    JOINS,
    COPIES,
    SERVES, /* meanwhile its source gets the line again and again, with a number for %d */
};

static const struct plot_script {
    const char *name;
    int nodes; /* at least */
    bool needs_log;
    struct step {
        enum act act;
        uint8_t who, whom; /* sets of enum part */
        int number;
        const char *line;
    } steps[STEPS_MAX];
} scripts[] = {
    {"a change is lost with the only one who has built upon it", 3, false,
     {{CLOG, A, REST}, {COUNT, A}, {WAIT, .number = 20}, {COUNT, B}, {WAIT, .number = 20}, {KILL, A | B}, {BREAK, A, REST},
      {OPEN, A, REST}, {PART, REST, REST}, {START, A | B}, {WAIT, .number = 300}}},
    {"a node's next life overtakes its last one", 3, false,
     {{CLOG, A, REST}, {COUNT, A}, {WAIT, .number = 20}, {CLOG, B, REST}, {KILL, A}, {BREAK, A, REST}, {OPEN, A, REST}, {START, A},
      {SERVES, A}, {COUNT, A}, {WAIT, .number = 20}}},
    {"who has a node's last changes is away when it returns", 3, true,
     {{CLOG, A, B}, {COUNT, A}, {WAIT, .number = 20}, {PART, REST, A | B}, {KILL, A}, {BREAK, A, NOT_A}, {OPEN, A, B}, {START, A},
      {SERVES, A}, {WAIT, .number = 50}}},
    {"a return does not reach the log", 2, true,
     {{CLOG, A, NOT_A}, {COUNT, A}, {WAIT, .number = 50}, {KILL, A}, {BREAK, A, NOT_A}, {OPEN, A, NOT_A}, {START, A}, {SERVES, A},
      {STALL, A, .number = 400}, {WAIT, .number = 150}, {KILL, A}}},
    {"a node is forgotten while it writes alone", 2, false,
     {{PART, A, NOT_A}, {BREAK, A, NOT_A}, {COUNT, A}, {WAIT, .number = 20}, {FORGET, B, A}, {WAIT, .number = 150},
      {OPEN, A, NOT_A}, {JOINS, A}, {SERVES, A}}},
    {"a member does not hear that another one begins a new life", 3, false,
     {{CLOG, ALL, REST}, {FORGET, B, A}, {JOINS, A}, {COUNT, REST}, {WAIT, .number = 20}}},
    {"two parts give each other up", 2, false,
     {{PART, A, NOT_A}, {COUNT, A | B}, {FORGET, A, NOT_A}, {FORGET, B, A}, {WAIT, .number = 50}, {BREAK, A, NOT_A},
      {OPEN, A, NOT_A}, {WAIT, .number = 300}}},
    {"a counter is hot while it is copied", 2, false,
     {{KILL, A}, {START, A}, {SERVES, A, .line = "INCR {hot}"}}},
    {"keys die while they are copied", 2, false,
     {{STOP, A}, {START, A}, {SERVES, A, .line = "SET mayfly%d 1 PX 1"}}},
    {"a copy has what its newcomer does not hear", 3, false,
     {{KILL, A}, {START, A}, {COPIES, A}, {CLOG, B, A}, {COUNT, B}, {WAIT, .number = 100}}},
    {"a machine is replaced", 2, true, {{KILL, A}, {REPLACE, A}, {WAIT, .number = 100}}},
    {"a node lives until its numbers come again", 2, false,
     {{COUNT, A}, {KILL, A}, {START, A}, {SERVES, A}, {WAIT, .number = 300}, {AGAIN, .number = MEMBER_LIVES}}},
};

static bool plays(const struct run *run, int node, uint8_t parts)
{
    const struct plot *plot = &run->plot;
    return parts & (node == plot->a ? A : node == plot->b ? B : REST);
}

/* ---- steps ---- */

static void set_way(struct process *from, struct process *to, bool is_clogged)
{
    from->clogged_until_us[to->index] = is_clogged ? INT64_MAX : 0;
    io_sim_clog(from->world, to->world, is_clogged);
}

/* False: it has to be tried again. */
static bool act_between(const struct step *step, struct process *who, struct process *whom)
{
    char line[32];
    if (step->act == BREAK) io_sim_break(who->world, whom->world);
    if (step->act == CLOG || step->act == PART || step->act == OPEN) set_way(who, whom, step->act != OPEN);
    if (step->act == PART || step->act == OPEN) set_way(whom, who, step->act != OPEN);
    if (step->act != FORGET) return true;
    snprintf(line, sizeof line, "CLUSTER FORGET %d", whom->index + 1);
    return peers_can_spare(whom) && client_say(process_operator(who), line);
}

static void rush(struct run *run, const struct cluster *newcomer, const char *format)
{
    char line[64];
    if (!format || !newcomer->source) return;
    snprintf(line, sizeof line, format, (int)prng_below(&run->faults, 1000));
    client_say(process_operator(&run->processes[member_node(newcomer->source) - 1]), line);
}

/* False: not yet. */
static bool act(const struct step *step, struct process *who)
{
    struct run *run = who->run;
    const struct cluster *cluster = who->up ? who->node->cluster : NULL;
    bool serves = cluster && atomic_load(&cluster->serves);
    switch (step->act) {
    case COUNT: return serves && peers_notch(process_operator(who));
    case KILL:
    case STOP:
        if (cluster && !who->stop_asked_us && step->act == KILL) process_kill(who);
        if (cluster && !who->stop_asked_us && step->act == STOP && peers_can_spare(who)) process_stop(who);
        who->next_shards = 1 + (int)prng_below(&run->faults, PLAN_SHARDS_MAX);
        who->restart_at_us = INT64_MAX;
        return !who->up;
    case REPLACE:
        io_sim_disk_wipe(who->world);
        who->wiped_life = who->life;
        return true;
    case START: who->restart_at_us = 0; return who->up;
    case STALL:
        who->starved_until_us[RUN_LOG] = run_now_us(run) + step->number * 1000;
        if (who->starved_until_us[RUN_LOG] > run->hindered_until_us) run->hindered_until_us = who->starved_until_us[RUN_LOG];
        return true;
    case JOINS: return cluster && cluster->life == CLUSTER_JOINS;
    case COPIES: return cluster && (cluster->source || serves);
    case SERVES:
        if (cluster && !serves) rush(run, cluster, step->line);
        return serves;
    default: break;
    }
    for (int i = 0; i < run->plan.nodes; i++)
        if (i != who->index && plays(run, i, step->whom) && !act_between(step, who, &run->processes[i])) return false;
    return true;
}

/* False: it is not over. */
static bool take_step(struct run *run, const struct step *step)
{
    struct plot *plot = &run->plot;
    for (; plot->node < run->plan.nodes; plot->node++)
        if (plays(run, plot->node, step->who) && !act(step, &run->processes[plot->node])) return false;
    plot->node = 0;
    plot->step++;
    plot->since_us = plot->next_us = run_now_us(run);
    if (step->act == WAIT) plot->next_us += step->number * (1000 + (int64_t)prng_below(&run->faults, 1000));
    if (step->act == AGAIN && ++plot->round < step->number) plot->step = 0;
    return true;
}

/* ---- plots ---- */

void plot_lay(struct run *run)
{
    struct plot *plot = &run->plot;
    int nodes = run->plan.nodes;
    while (!plot->script && nodes > 1) {
        const struct plot_script *script = &scripts[prng_below(&run->faults, ARRAY_LEN(scripts))];
        if (nodes < script->nodes || (script->needs_log && !run->plan.log)) continue;
        *plot = (struct plot){.script = script, .step = -1, .since_us = run_now_us(run)};
        plot->a = (int)prng_below(&run->faults, (uint64_t)nodes);
        plot->b = (plot->a + 1 + (int)prng_below(&run->faults, (uint64_t)nodes - 1)) % nodes;
    }
}

static bool begin(struct run *run)
{
    struct plot *plot = &run->plot;
    char text[200];
    if (!peers_serve(run, text, sizeof text)) return false;
    for (int i = 0; i < run->plan.nodes; i++)
        if (run->processes[i].stop_asked_us) return false;
    plot->step = 0;
    plot->since_us = run_now_us(run);
    run->result.process_fired[FAULT_PLOT]++;
    snprintf(text, sizeof text, "%s (with node %d)", plot->script->name, plot->b);
    if (run->options.follow) story_sentence(&run->processes[plot->a], text);
    TRACE(run->trace, fault, run_now_us(run) - run->start_us, process_fault_kinds[FAULT_PLOT].name, plot->a, -1, -1, 0, text);
    return true;
}

void plot_end(struct run *run)
{
    for (int i = 0; i < run->plan.nodes && run->plot.script; i++) {
        struct process *process = &run->processes[i];
        if (process->restart_at_us == INT64_MAX) process->restart_at_us = 0;
        for (int k = 0; k < run->plan.nodes; k++)
            if (process->clogged_until_us[k] == INT64_MAX) set_way(process, &run->processes[k], false);
    }
    run->plot = (struct plot){0};
}

void plot_go_on(struct run *run)
{
    struct plot *plot = &run->plot;
    int64_t now_us = run_now_us(run);
    while (plot->script && now_us >= plot->next_us) {
        const struct step *step = plot->step < 0 ? NULL : &plot->script->steps[plot->step];
        if ((step && step->act == END) || now_us > plot->since_us + PATIENCE_US)
            plot_end(run);
        else if (!(step ? take_step(run, step) : begin(run)))
            plot->next_us = now_us + (step && step->line ? RUSH_US : LOOK_US);
    }
}
