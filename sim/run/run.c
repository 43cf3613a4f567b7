/* The loop of a run: start, work under faults, heal, audit, stop. */
#include "sim/oracle/figures.h"
#include "sim/oracle/bank.h"
#include "sim/oracle/evals.h"
#include "sim/oracle/listen.h"
#include "sim/oracle/clocks.h"
#include "sim/oracle/digests.h"
#include "sim/oracle/peers.h"
#include "sim/run/depot.h"
#include "sim/run/run.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "io/fiber.h"
#include "sim/format.h"
#include "sim/model/model.h"
#include "sim/model/tape.h"
#include "sim/model/value.h"
#include "sim/oracle/units.h"
#include "sim/s3/server.h"
#include "sim/trace/story.h"

#define SECOND_US INT64_C(1000000)
#define LIMIT_US  (600 * SECOND_US) /* for the commands of a run, whatever the faults */
#define HEAL_US   (90 * SECOND_US)  /* within which all must be answered when faults have ended */
#define GRACE_US  (10 * SECOND_US)  /* for what faults have left behind */
#define IDLE_US   (5 * SECOND_US)
#define STOP_US   (10 * SECOND_US)
#define DRILL_US  (4 * SECOND_US)
#define LOOK_US   (SECOND_US / 10)

#define STACK_BYTES (256 * 1024) /* of a shard */

void run_fail(struct run *run, enum oracle oracle, const struct trace_place *place, const char *format, ...)
{
    struct finding *finding = &run->result.finding;
    if (finding->found || run->options.oracle_off[oracle]) return;
    finding->found = true;
    finding->oracle = oracle;
    finding->at_us = run_now_us(run) - run->start_us;
    finding->step = run->result.steps;
    if (place) finding->op = place->op;
    FORMAT_ARGS(finding->complaint, sizeof finding->complaint, format);
    TRACE(run->trace, verdict, finding->at_us, oracle_names[oracle], false, 0, finding->complaint, place);
    for (int i = 0; run->options.follow && run->peers && i < run->plan.nodes; i++)
        story_members(&run->processes[i]);
}

/* ---- begin and end ---- */

/* Where no fault delays anything behind the simulator's back, a command is answered as soon as those before
 * it are: what all clients may have sent at once, three times over, and half a second. */
static int64_t prompt_us(const struct plan *plan)
{
    if (plan->log) return 0; /* disks have their own time */
    for (int i = 0; i < IO_SIM_FAULT_COUNT; i++)
        if (plan->world_rate[i] && i != IO_SIM_NET_SPLIT && i != IO_SIM_NET_ONE_BYTE &&
            i != IO_SIM_NET_SHORT_WRITE)
            return 0;
    const uint32_t *rate = plan->process_rate;
    if (rate[FAULT_CLIENT_PAUSE] && (rate[FAULT_CLOCK_STEP] || rate[FAULT_PAUSE] || rate[FAULT_PAUSE_LONG] ||
                                     rate[FAULT_SLOW_CORE] || rate[FAULT_RESHARD]))
        return 0; /* when does it begin? An operator waits for what he has said before */
    int64_t commands = plan->clients * plan_burst(plan);
    if (plan->workload.families & (FAMILY_SCRIPT | FAMILY_BANK | FAMILY_JOBS))
        commands *= 3;   /* what scripts call */
    int64_t stop_us = 0; /* per command, if it comes to each point */
    for (int i = 0; i < PLAN_POINTS && rate[FAULT_PREEMPT]; i++)
        stop_us += (int64_t)plan->preempt[i] * plan->preempt_us / 2000;
    if (plan->is_cluster)
        stop_us *= 80; /* its few clients have commands that come to each of 256 partitions */
    return SECOND_US / 2 +
           3 * commands *
               (plan->command_cost_ns / 1000 + plan->turn_cost_us + 6 * plan->look_cost_us + stop_us);
}

/* Who reads the tape has to know the limits that a node is started with. */
static void tape_limit(struct run *run, const char *name, int value)
{
    char number[16];
    snprintf(number, sizeof number, "%d", value);
    struct slice argv[] = {SLICE("CONFIG"), SLICE("SET"), {name, strlen(name)}, {number, strlen(number)}};
    tape_write(run->options.tape, &(struct tape_record){.kind = TAPE_COMMAND,
                                                        .resp = 2,
                                                        .now_ms = run->start_us / 1000,
                                                        .argc = ARRAY_LEN(argv),
                                                        .argv = argv,
                                                        .reply = SLICE("+OK\r\n")});
}

static void tape_limits(struct run *run)
{
    if (run->plan.set_ints_max) tape_limit(run, "set-max-intset-entries", run->plan.set_ints_max);
    if (run->plan.list_entries_max) tape_limit(run, "list-max-listpack-size", run->plan.list_entries_max);
}

void run_lay_lines(struct run *run, int delay_ms, int kb_per_s)
{
    const struct settings *s = &run->plan.settings;
    for (int from = 1; from <= s->sites; from++)
        for (int to = 1; to <= s->sites; to++)
            if (from != to)
                io_sim_line(run->world, from, to, delay_ms * INT64_C(1000), kb_per_s * INT64_C(1000));
}

static void begin(struct run *run)
{
    plan_draw(&run->plan, &run->options.plan);
    const struct plan *plan = &run->plan;
    type_limits_choose(&plan->limits);
    run->trace = run->options.trace;
    if (run->options.tape) tape_begin(run->options.tape);
    run->arena = calloc(1, sizeof *run->arena);
    CHECK(run->arena);
    run->world = io_sim_world_create(plan->seed);
    run_lay_lines(run, plan->settings.line_ms, plan->settings.line_kb);
    run->start_us = run_now_us(run);
    run->prompt_us = prompt_us(plan);
    prng_seed(&run->schedule, plan->schedule_seed);
    prng_seed(&run->faults, plan->process_seed);
    prng_seed(&run->points, plan->points_seed);
    prng_seed(&run->workload, plan->client_seed);
    prng_seed(&run->tuning, plan->tuning_seed);
    run->fibers = fibers_create(STACK_BYTES);
    CHECK(run->fibers);
    for (int i = 0; i < IO_SIM_FAULT_COUNT; i++)
        if (plan->world_rate[i] && i != IO_SIM_NET_LISTEN_ERROR)
            io_sim_fault_set(run->world, (enum io_sim_fault)i, plan->world_rate[i]);
    for (int i = 0; i < plan->nodes; i++) {
        struct process *process = &run->processes[i];
        char name[32];
        snprintf(name, sizeof name, "node-%d", i);
        *process =
            (struct process){.run = run, .index = i, .id = i + 1, .world = io_sim_node(run->world, name)};
        if (plan->settings.sites) io_sim_place(process->world, 1 + process->id % plan->settings.sites);
        struct model_options options = {.may_evict = strcmp(plan->policy_name, "noeviction") != 0,
                                        .evicts_volatile = strncmp(plan->policy_name, "volatile", 8) == 0,
                                        .set_ints_max = (size_t)plan->set_ints_max,
                                        .list_entries_max = (size_t)plan->list_entries_max,
                                        .may_oom = true,
                                        .drops_born_dead = true,
                                        .fields_may_linger = true};
        process->model = model_create(&options);
        if (plan->log && !plan->is_cluster) process->kept = kept_create();
        if (i == 0 && run->options.tape) tape_limits(run);
    }
    checkers_begin(run);
}

static void start_for_apps(struct run *run)
{
    static const struct object_store_config store = {.bucket = "bucket", .access_key = "KEY", .port = 9000};
    if (run->plan.settings.archive)
        run->store = object_store_create(io_sim_node(run->world, "store"), &store);
    FOR_PROCESSES(process, run) {
        process->next_shards = run->plan.shards[process->index];
        if (process->id > run->plan.settings.nodes) process->restart_at_us = PROCESS_GONE;
    }
    process_faults(run);
}

static void start_with_clients(struct run *run)
{
    const struct plan *plan = &run->plan;
    if (plan->is_cluster) peers_remember(run);
    if (plan->archive.interval_ms) depot_begin(run);
    run->client_count = plan->nodes * (plan->clients + 1);
    run->clients = calloc((size_t)run->client_count, sizeof *run->clients);
    CHECK(run->clients);
    for (int i = 0; i < plan->nodes && process_start(&run->processes[i], plan->shards[i]); i++) {
    }
    io_sim_fault_set(run->world, IO_SIM_NET_LISTEN_ERROR, plan->world_rate[IO_SIM_NET_LISTEN_ERROR]);
    for (int i = 0; i < run->client_count; i++) {
        CHECK(client_init(&run->clients[i], run, i, &run->processes[i % plan->nodes]));
        run->clients[i].is_operator = i < plan->nodes;
    }
}

/* What held, and on how many things it was tried. */
static void trace_what_held(struct run *run)
{
    for (int i = 0; i < ORACLES; i++)
        if (!run->options.oracle_off[i] && run->result.counts.checked[i])
            TRACE(run->trace, verdict, run_now_us(run) - run->start_us, oracle_names[i], true,
                  run->result.counts.checked[i], "", NULL);
}

/* These oracles look at every command, or at every reply. */
static void count_checks(struct run *run)
{
    uint64_t *checked = run->result.counts.checked;
    for (int i = 0; i < RUN_SHARDS_MAX; i++) checked[ORACLE_ORDER] += run->result.executed[i];
    checked[ORACLE_WIRE] = checked[ORACLE_LIVENESS] = run->result.commands + run->result.errors;
}

static void finish(struct run *run)
{
    run->result.end_us = run_now_us(run) - run->start_us;
    if (!run->result.virtual_us) run->result.virtual_us = run->result.end_us - run->result.night_us;
    if (run->plan.has_apps)
        checkers_end(run); /* the nodes just crash, which is no fault */
    else
        count_checks(run);
    if (!run->result.finding.found) trace_what_held(run);
    for (int i = 0; i < IO_SIM_FAULT_COUNT; i++)
        run->result.world_fired[i] = io_sim_fault_fired(run->world, (enum io_sim_fault)i);
    run->result.hash = io_sim_trace_hash(run->world);
    plot_end(run);
    for (int i = 0; i < run->client_count; i++) client_free(&run->clients[i]);
    for (int i = 0; i < run->plan.nodes; i++) {
        struct process *process = &run->processes[i];
        if (process->up && process_has_stopped(process)) process_end(process);
        if (process->up) process_crash(process); /* after a finding */
        model_destroy(process->model);
        kept_free(process->kept);
        free(process->statistics);
        free(process->figures);
        evals_free(process->evals);
    }
    if (run->depot) depot_end(run);
    if (run->store) object_store_destroy(run->store);
    checkers_end(run);
    peers_forget(run);
    links_free(run);
    fibers_destroy(run->fibers);
    free(run->clients);
    value_arena_free(run->arena);
    free(run->arena);
    io_world_destroy(run->world);
}

/* ---- phases ---- */

static bool goes_on(const struct run *run)
{
    return !run->result.finding.found;
}

static void demand_idleness(struct run *run, uint64_t turns_before, int64_t time_us)
{
    int shards = 0;
    for (int i = 0; i < run->plan.nodes; i++) shards += process_shards(&run->processes[i]);
    uint64_t turns = run->result.turns - turns_before,
             limit = (uint64_t)shards * 250 * (uint64_t)(time_us / SECOND_US);
    if (goes_on(run) && turns > limit)
        run_fail(run, ORACLE_LIVENESS, NULL, "idle shards spin: %llu turns in %lld s on %d shards",
                 (unsigned long long)turns, (long long)(time_us / SECOND_US), shards);
}

/* Long, so that deadlines come that are far, and what is done rarely is done. */
static void night(struct run *run)
{
    run->night = true;
    TRACE(run->trace, note, run_now_us(run) - run->start_us, -1, -1, -1, "night begins");
    int64_t begin = run_now_us(run), end = begin + run->plan.night_us;
    while (goes_on(run) && run_now_us(run) < end && !limits_lift(run)) /* an idle client may stay */
        for (int64_t next = run_now_us(run) + SECOND_US; goes_on(run) && run_now_us(run) < next;)
            schedule_step(run, next);
    uint64_t before = run->result.turns;
    while (goes_on(run) && run_now_us(run) < end) schedule_step(run, end);
    demand_idleness(run, before, run_now_us(run) - begin);
    TRACE(run->trace, note, run_now_us(run) - run->start_us, -1, -1, -1, "night ends");
    memset(run->next_fault_us, 0, sizeof run->next_fault_us);
    run->result.night_us += run_now_us(run) - begin;
    run->night = false;
}

/* Before the clients come: whoever has only far deadlines to wait for sleeps. Faults rest, as at night. */
static void prelude(struct run *run)
{
    int64_t begin = run_now_us(run);
    run->night = true;
    for (int64_t end = begin + SECOND_US; goes_on(run) && run_now_us(run) < end;) schedule_step(run, end);
    check_prelude_begin(run);
    for (int64_t end = begin + 2 * SECOND_US; goes_on(run) && run_now_us(run) < end;) schedule_step(run, end);
    uint64_t before = run->result.turns;
    for (int64_t end = begin + 4 * SECOND_US; goes_on(run) && run_now_us(run) < end;) schedule_step(run, end);
    demand_idleness(run, before, 2 * SECOND_US);
    run->result.night_us += run_now_us(run) - begin;
    run->night = false;
}

static void work(struct run *run)
{
    int64_t end = run->start_us + (run->options.end_us ? run->options.end_us : run->plan.duration_us);
    int64_t limit = run->start_us + LIMIT_US;
    int64_t night_at = run->plan.night_us ? run->start_us + run->plan.duration_us / 2 : INT64_MAX;
    while (goes_on(run)) {
        int64_t now = run_now_us(run);
        if (now >= night_at) {
            night(run);
            night_at = INT64_MAX;
            if (!run->options.end_us) end += run->plan.night_us;
            limit += run->plan.night_us;
            continue;
        }
        bool enough =
            run->options.end_us || (int64_t)(run->result.commands + run->result.errors) >= run->plan.commands;
        if ((now >= end && enough && !plot_is_unfinished(run)) || now >= limit) break;
        int64_t next = now < end ? end : now + SECOND_US;
        schedule_step(run, next < night_at ? next : night_at);
    }
}

int64_t run_rally_us(const struct run *run, int64_t at_us, struct prng *prng)
{
    int64_t rally = run->plan.rally_us, since = at_us - run->start_us;
    int64_t late = 10 << prng_below(prng, 10);
    return run->start_us + (since / rally + 1) * rally + (int64_t)prng_below(prng, (uint64_t)late);
}

static size_t unanswered(const struct run *run, const struct client **who)
{
    size_t sum = 0;
    for (int i = 0; i < run->client_count; i++) {
        const struct client *client = &run->clients[i];
        if (client->state != CLIENT_OPEN || client->is_cut || !client->link) continue;
        if (link_outstanding(client->link)) *who = client;
        sum += link_outstanding(client->link);
    }
    return sum;
}

static bool all_connected(const struct run *run)
{
    for (int i = 0; i < run->client_count; i++)
        if (run->clients[i].state != CLIENT_OPEN || run->clients[i].is_cut) return false;
    return true;
}

/* Until all is answered; a finding if it takes too long. */
static void settle(struct run *run, const char *what)
{
    int64_t end = run_now_us(run) + HEAL_US;
    const struct client *who = NULL;
    int64_t next = run_now_us(run);
    while (goes_on(run) && (unanswered(run, &who) || !all_connected(run)) && run_now_us(run) < end) {
        if (run_now_us(run) >= next) {
            limits_lift(run); /* who says so may have had to wait */
            next += SECOND_US;
        }
        schedule_step(run, next < end ? next : end);
    }
    size_t left = unanswered(run, &who);
    if (!goes_on(run) || (!left && all_connected(run))) return;
    char text[300] = "";
    struct trace_place place = {.client = -1, .node = -1, .shard = -1};
    for (int i = 0; i < run->client_count && !left; i++) {
        const struct client *client = &run->clients[i];
        static const char *const states[] = {"is away", "is connecting", "is to be closed"};
        if (client->state != CLIENT_OPEN || client->is_cut)
            snprintf(text, sizeof text, "client %d is not connected: it %s", client->index,
                     states[client->state]);
    }
    if (left) {
        const struct op *op = who->link->ops[who->link->next_answer];
        int n = snprintf(
            text, sizeof text,
            "%zu commands are not answered, the first is operation %llu of client %d (%s):", left,
            (unsigned long long)op->number, who->index, op->executed ? "it was executed" : "it never ran");
        for (int i = 0; i < op->argc && n < 250; i++)
            n += snprintf(text + n, sizeof text - (size_t)n, " %.*s",
                          (int)(op->argv[i].len < 20 ? op->argv[i].len : 20), op->argv[i].ptr);
        place.op = op->number;
        place.client = who->index;
    }
    run_fail(run, ORACLE_LIVENESS, &place, "%s: %s, %lld s after the last fault", what, text,
             (long long)(HEAL_US / SECOND_US));
}

/* One line to each node, answered. */
static void tell_all(struct run *run, const char *line)
{
    for (int i = 0; i < run->client_count; i++)
        if (run->clients[i].is_operator) client_say(&run->clients[i], line);
    settle(run, line);
}

/* An operator's CLIENT PAUSE may have had to wait, and hold up everybody when faults are over. */
static bool is_anybody_paused(const struct run *run)
{
    for (int i = 0; i < run->plan.nodes; i++)
        if (run->processes[i].up && process_is_paused(&run->processes[i])) return true;
    return false;
}

/* A slow node may still be running pipelines that were sent earlier, also those of clients that have left.
 * A CLIENT PAUSE among them only interrupts that. */
static bool has_backlog(struct run *run)
{
    for (int i = 0; i < run->plan.nodes; i++)
        if (run->processes[i].up && process_is_paused(&run->processes[i]))
            run->processes[i].executed_us = run_now_us(run);
    for (int i = 0; i < run->plan.nodes; i++)
        if (run->processes[i].executed_us > run_now_us(run) - GRACE_US / 2) return true;
    return false;
}

static void heal(struct run *run)
{
    run->healing = true;
    run->result.virtual_us = run_now_us(run) - run->start_us - run->result.night_us;
    TRACE(run->trace, note, run_now_us(run) - run->start_us, -1, -1, -1, "healing begins");
    process_faults_end(run);
    if (run->depot) depot_judge(run);
    /* A connection that a fault has broken without telling is given up by its client. */
    int64_t grace = run_now_us(run) + GRACE_US;
    for (int64_t next = run_now_us(run); goes_on(run) && run_now_us(run) < grace; next += SECOND_US) {
        limits_lift(run);
        while (goes_on(run) && run_now_us(run) < next) schedule_step(run, next);
        if (is_anybody_paused(run)) grace = run_now_us(run) + GRACE_US;
    }
    for (int i = 0; i < run->client_count; i++) {
        struct client *client = &run->clients[i];
        bool broken =
            run->plan.world_rate[IO_SIM_NET_HALF_OPEN] && client->link && link_outstanding(client->link);
        if (client->state == CLIENT_OPEN && client->link && client->link->quits &&
            !client_may_be_broken(client)) {
            run_fail(run, ORACLE_LIVENESS, NULL, "client %d has sent QUIT, but its connection is still open",
                     client->index);
            return;
        }
        if (client->state == CLIENT_OPEN && (broken || client->finished || client->is_cut))
            client_cut(client);
    }
    const int64_t backlog_end = run_now_us(run) + HEAL_US;
    const bool had_backlog = has_backlog(run);
    settle(run, "after healing");
    while (had_backlog && goes_on(run) && has_backlog(run) && run_now_us(run) < backlog_end)
        schedule_step(run, run_now_us(run) + SECOND_US);
    if (goes_on(run)) tell_all(run, "CONFIG SET maxmemory 0");
    if (goes_on(run)) tell_all(run, "DEBUG SET-ACTIVE-EXPIRE 1");
    bool reloads = goes_on(run) && run->plan.seed % 4 == 0 && !run->plan.is_cluster;
    if (reloads) tell_all(run, "DEBUG RELOAD"); /* the audit sees no difference */
    for (int i = 0; i < run->plan.nodes; i++) {
        struct process *process = &run->processes[i];
        process->quiet_since_ms = io_sim_realtime_us(process->world) / 1000;
        if (reloads) process->reloaded_ms = process->quiet_since_ms;
    }
}

/* Lets time pass. Nothing hinders a node: what dies has to go. */
static void rest(struct run *run, int64_t length_us)
{
    int64_t end = run_now_us(run) + length_us, look = run_now_us(run) + LOOK_US;
    while (goes_on(run) && run_now_us(run) < end) {
        schedule_step(run, look);
        if (run_now_us(run) < look) continue;
        look += LOOK_US;
        for (int i = 0; i < run->plan.nodes && goes_on(run); i++) check_overdue(&run->processes[i]);
    }
}

/* Keys and fields die, perhaps while partitions change hands. */
static void drill(struct run *run)
{
    check_drill_begin(run);
    settle(run, "when keys were given deadlines");
    rest(run, DRILL_US);
}

static void idle(struct run *run)
{
    uint64_t before = run->result.turns;
    rest(run, IDLE_US);
    demand_idleness(run, before, IDLE_US);
    for (int i = 0; i < run->plan.nodes && goes_on(run); i++) figures_check(&run->processes[i]);
    for (int i = 0; i < run->plan.nodes && goes_on(run); i++)
        if (process_reshards(&run->processes[i]))
            run_fail(run, ORACLE_LIVENESS, NULL, "node %d: a change of the number of shards does not end", i);
}

/* INFO is put together from what shards say one after the other: a key may die in between, but not always. */
static void check_info(struct run *run)
{
    bool right = false;
    for (int tries = 3; tries-- > 0 && !right && goes_on(run);) {
        tell_all(run, "INFO keyspace");
        right = true;
        for (int i = 0; i < run->plan.nodes && goes_on(run); i++)
            right &= check_keyspace(&run->processes[i], tries == 0);
        if (!right) rest(run, LOOK_US);
    }
}

/* Nodes alone: what is dead goes, and nothing stays behind. */
static void empty(struct run *run)
{
    for (int i = 0; i < run->plan.nodes && goes_on(run); i++) {
        process_check_memory(&run->processes[i]);
        process_check_partitions(&run->processes[i]);
        process_check_counts(&run->processes[i]);
        units_check_rest(&run->processes[i]);
        process_check_config(&run->processes[i]);
    }
    const char *how = run->plan.seed % 3 ? "the last key was deleted" : "FLUSHALL";
    if (goes_on(run) && run->plan.seed % 3) {
        check_removal_begin(run);
        settle(run, "when all keys were deleted");
    } else if (goes_on(run)) {
        tell_all(run, "FLUSHALL");
    }
    static const char *const forget[] = {"CONFIG SET slowlog-max-len 0", "LATENCY RESET", "CONFIG RESETSTAT"};
    for (size_t i = 0; i < ARRAY_LEN(forget) && goes_on(run); i++) tell_all(run, forget[i]);
    int64_t end = run_now_us(run) + IDLE_US;
    while (goes_on(run) && run_now_us(run) < end) schedule_step(run, end);
    for (int i = 0; i < run->plan.nodes && goes_on(run); i++) {
        process_check_empty(&run->processes[i], how);
        process_check_heap(&run->processes[i]);
        figures_check_census(&run->processes[i], true);
    }
}

static void stop(struct run *run)
{
    /* In the middle of a change, if the seed has such. */
    if (run->plan.process_rate[FAULT_RESHARD]) {
        char line[32];
        snprintf(line, sizeof line, "CONFIG SET shards %d",
                 1 + (int)prng_below(&run->faults, PLAN_SHARDS_MAX));
        for (int i = 0; i < run->client_count; i++)
            if (run->clients[i].is_operator) client_say(&run->clients[i], line);
        int64_t then = run_now_us(run) + (int64_t)prng_below(&run->faults, 3000);
        while (goes_on(run) && run_now_us(run) < then) schedule_step(run, then);
    }
    int64_t end = run_now_us(run) + STOP_US;
    run->stopping = true;
    for (int i = 0; i < run->plan.nodes; i++) process_stop(&run->processes[i]);
    for (;;) {
        bool all = true;
        for (int i = 0; i < run->plan.nodes; i++) all &= process_has_stopped(&run->processes[i]);
        if (all || !goes_on(run)) return;
        if (run_now_us(run) >= end) break;
        schedule_step(run, end);
    }
    run_fail(run, ORACLE_LIVENESS, NULL, "a node does not stop within %lld s",
             (long long)(STOP_US / SECOND_US));
}

/* Lets time pass until the oracle finds nothing left to wait for. Faults that keep a new node from its bucket
 * or its seeds all that time end, and it gets as long again. */
static void await_peers(struct run *run, bool (*are_done)(struct run *run, char *what, size_t size),
                        const char *when)
{
    char what[1200] = "";
    const bool is_slow = are_done == peers_agree && peers_compare_slowly(run);
    const int64_t wait_us = HEAL_US * (is_slow ? run->plan.nodes : 1);
    int64_t end = run_now_us(run) + wait_us;
    bool done = false, may_calm = !run->healing;
    while (goes_on(run) && !done && run_now_us(run) < end) {
        for (int64_t next = run_now_us(run) + LOOK_US; goes_on(run) && run_now_us(run) < next;)
            schedule_step(run, next);
        done = are_done(run, what, sizeof what);
        if (done || !may_calm || run_now_us(run) < end || !peers_await_network(run)) continue;
        io_sim_faults_freeze(run->world);
        may_calm = false;
        end += HEAL_US;
    }
    if (!done)
        run_fail(run, ORACLE_PEERS, NULL, "%s: %s after %lld s", when, what,
                 (long long)(wait_us / SECOND_US));
}

/* Before the clients come all nodes are one cluster. */
static void gather(struct run *run)
{
    int64_t begin = run_now_us(run);
    run->night = true;
    await_peers(run, peers_serve, "at the start");
    run->result.night_us += run_now_us(run) - begin;
    run->night = false;
}

/* One node loses keys, as by a bug. */
static void rot(struct run *run)
{
    struct process *process = &run->processes[prng_below(&run->faults, (uint64_t)run->plan.nodes)];
    digests_prepare(process);
    settle(run, "when keys were made that shall be lost");
    await_peers(run, peers_are_settled, "when keys were made that shall be lost");
    if (!goes_on(run)) return;
    digests_damage(process);
    settle(run, "when keys were lost");
    await_peers(run, digests_are_repaired, "when keys were lost");
}

/* A key that has just expired is freed in steps, and the first look may fall between two of them. */
static void check_compaction(struct run *run)
{
    char what[300];
    if (peers_have_compacted(run, what, sizeof what)) return;
    rest(run, 2 * SECOND_US);
    if (goes_on(run) && !peers_have_compacted(run, what, sizeof what))
        run_fail(run, ORACLE_PEERS, NULL, "%s", what);
}

/* What is left of one writer's oracles when there are many. */
static void judge_peers(struct run *run)
{
    await_peers(run, peers_serve, "when faults have ended");
    await_peers(run, clocks_agree, "when faults have ended");
    await_peers(run, peers_are_settled, "when nothing is written any more");
    await_peers(run, peers_agree, "when all have the same writes");
    if (goes_on(run)) peers_compare(run);
    if (goes_on(run)) counts_check_sums(run);
    if (goes_on(run)) counts_check_causes(run);
    for (int i = 0; i < run->plan.nodes && goes_on(run); i++) {
        process_check_memory(&run->processes[i]);
        process_check_partitions(&run->processes[i]);
        units_check_rest(&run->processes[i]);
        process_check_config(&run->processes[i]);
    }
    if (goes_on(run) && run->plan.rots && run->plan.nodes > 1) rot(run);
    if (goes_on(run)) idle(run);
    if (goes_on(run)) check_compaction(run);
    if (goes_on(run) && run->depot) depot_judge_cluster(run);
    if (goes_on(run)) stop(run);
}

static void judge(struct run *run)
{
    if (goes_on(run)) check_histories(run);
    if (goes_on(run)) check_audit_begin(run);
    if (goes_on(run)) settle(run, "during the audit");
    if (goes_on(run)) bank_check_jobs(run);
    if (goes_on(run)) drill(run);
    if (goes_on(run)) idle(run);
    if (goes_on(run)) listen_check(run);
    if (goes_on(run)) check_info(run);
    run->quiet = true;
    if (goes_on(run)) tell_all(run, "INFO everything");
    if (goes_on(run)) empty(run);
    if (goes_on(run)) stop(run);
}

static void play(struct run *run)
{
    if (run->plan.has_apps) {
        rounds_play(run);
        return;
    }
    if (run->plan.prelude) prelude(run);
    if (run->plan.is_cluster) gather(run);
    if (run->options.script) rounds_play_script(run);
    work(run);
    if (goes_on(run)) heal(run);
    (run->plan.is_cluster ? judge_peers : judge)(run);
}

struct run *run_start(const struct run_options *options)
{
    struct run *run = calloc(1, sizeof *run);
    CHECK(run);
    run->options = *options;
    begin(run);
    (run->plan.has_apps ? start_for_apps : start_with_clients)(run);
    return run;
}

void run_simulation(const struct run_options *options, struct run_result *result)
{
    struct run *volatile run = run_start(options);
    if (!setjmp(run->on_finding)) play(run);
    finish(run);
    *result = run->result;
    free(run);
}
