/* The faults that a plan gives a rate (enum process_fault). See run.h. */
#include "sim/run/run.h"

#include <inttypes.h>
#include <string.h>

#include "persist/shard/load.h"
#include "shard/inspect.h"
#include "sim/nemesis/nemesis.h"
#include "sim/nemesis/sites.h"
#include "sim/oracle/clocks.h"
#include "sim/oracle/peers.h"
#include "sim/oracle/promises.h"
#include "sim/plan/tuning.h"
#include "sim/run/depot.h"
#include "sim/trace/story.h"

#define MINUTE_US INT64_C(60000000)
#define STOP_US   INT64_C(20000000)

int64_t run_draw_us(struct run *run, int64_t most)
{
    /* Log-uniform from 1 ms: short ones are as interesting as long ones. */
    int64_t length = most;
    while (length > 1000 && prng_below(&run->faults, 3) != 0) length /= 2;
    return 1 + (int64_t)prng_below(&run->faults, (uint64_t)length);
}

void process_heal_allocation(struct process *process)
{
    if (process->failing) slab_inject_failure(&process->failing->slab, 0, false);
    process->failing = NULL;
}

static struct process *any_process(struct run *run)
{
    return &run->processes[prng_below(&run->faults, (uint64_t)run->plan.nodes)];
}

static struct client *any_client(struct run *run)
{
    return &run->clients[prng_below(&run->faults, (uint64_t)run->client_count)];
}

struct client *process_operator(const struct process *process)
{
    return &process->run->clients[process->index];
}

static void fault_traced(struct run *run, enum process_fault fault, const struct process *process, int shard,
                         int client, int64_t duration_us)
{
    run->result.process_fired[fault]++;
    int64_t backlog_us = duration_us < MINUTE_US / 60 ? 0 : MINUTE_US / 60; /* what has queued meanwhile */
    if (run_now_us(run) + duration_us + backlog_us > run->hindered_until_us)
        run->hindered_until_us = run_now_us(run) + duration_us + backlog_us;
    io_sim_trace_note(run->world, (uint64_t)fault);
    if (run->options.follow && process) story_sentence(process, process_fault_kinds[fault].name);
    TRACE(run->trace, fault, run_now_us(run) - run->start_us, process_fault_kinds[fault].name,
          process ? process->index : -1, shard, client, duration_us, "");
}

static bool tell_operator(struct run *run, enum process_fault fault, const struct process *process,
                          const char *line)
{
    struct client *client = process_operator(process);
    if (!client_say(client, line)) return false;
    fault_traced(run, fault, process, -1, client->index, 0);
    return true;
}

static void make_allocation_fail(struct run *run, struct process *process)
{
    process_heal_allocation(process);
    if (load_is_under_way(process->node)) return; /* that would be its end */
    unsigned partition = (unsigned)prng_below(&run->faults, PARTITION_COUNT);
    if (run->plan.is_cluster) partition = peers_starve(run, partition);
    process->failing = process->node->partitions[partition];
    process->memory_faults = true;
    bool forever = prng_below(&run->faults, 2);
    slab_inject_failure(&process->failing->slab, 1 + prng_below(&run->faults, 20), forever);
    process->failing_until_us = run_now_us(run) + run_draw_us(run, 5000000);
    fault_traced(run, FAULT_ALLOCATION, process, -1, -1, process->failing_until_us - run_now_us(run));
}

static void set_memory_edge(struct run *run, struct process *process)
{
    char line[64];
    int64_t used = atomic_load(&process->node->budget.used_bytes);
    int64_t data = process_partition_bytes(process) - process->empty_bytes; /* what can go */
    int64_t limit = used + (int64_t)prng_below(&run->faults, 200000) - 50000;
    uint64_t kind = prng_below(&run->faults, 5);
    if (kind == 4 && data > 0) limit = used - (int64_t)prng_below(&run->faults, (uint64_t)data);
    process->memory_faults = true;
    snprintf(line, sizeof line, "CONFIG SET maxmemory %" PRId64, kind < 2 ? 0 : limit);
    tell_operator(run, FAULT_MEMORY_EDGE, process, line);
}

static void set_config(struct run *run, struct process *process)
{
    static const char *const lines[] = {
        "CONFIG SET hz 1",
        "CONFIG SET hz 100",
        "CONFIG SET slowlog-log-slower-than 0",
        "CONFIG SET tcp-keepalive 100",
        "CONFIG SET tcp-keepalive 300",
        "CONFIG SET lazyfree-lazy-user-del yes",
        "CONFIG SET lazyfree-lazy-user-del no",
        "DEBUG SET-ACTIVE-EXPIRE 0",
        "DEBUG SET-ACTIVE-EXPIRE 0",
        "DEBUG SET-ACTIVE-EXPIRE 0",
        "DEBUG SET-ACTIVE-EXPIRE 1",
        "DEBUG SET-ACTIVE-EXPIRE 1",
        "MEMORY PURGE",
        "CONFIG SET latency-monitor-threshold 1",
    };
    static const char *const of_telemetry[] = {
        "TOP HOTKEYS LAST 900",
        "TOP BIGKEYS",
        "TOP PREFIXES",
        "TOP CLIENTS BY BUFFER COUNT 3",
        "HOTKEYS START METRICS 2 CPU NET",
        "HOTKEYS START METRICS 1 NET SAMPLE 9 DURATION 3",
        "HOTKEYS GET",
        "HOTKEYS STOP",
        "HOTKEYS RESET",
        "COMMANDLOG GET -1 delayed WITHTIMES",
        "COMMANDLOG RESET delayed",
        "CONFIG SET commandlog-waiting-longer-than 0 commandlog-reply-larger-than 100",
        "CONFIG SET track-hot-keys no track-big-keys no",
        "CONFIG SET track-hot-keys yes track-big-keys yes",
        "CONFIG SET track-hot-keys yes track-big-keys yes",
    };
    if (run->plan.has_telemetry && prng_below(&run->faults, 3))
        tell_operator(run, FAULT_CONFIG, process,
                      of_telemetry[prng_below(&run->faults, ARRAY_LEN(of_telemetry))]);
    else
        tell_operator(run, FAULT_CONFIG, process, lines[prng_below(&run->faults, ARRAY_LEN(lines))]);
}

static void save(struct run *run, struct process *process)
{
    static const char *const lines[] = {"BGSAVE", "BGSAVE SCHEDULE", "BGREWRITEAOF", "SAVE",
                                        "WAITAOF 0 0 10"};
    tell_operator(run, FAULT_SAVE, process, lines[prng_below(&run->faults, ARRAY_LEN(lines))]);
}

/* A node is forgotten, though it lives or will return. */
static void forget(struct run *run, struct process *process)
{
    const struct process *other = any_process(run);
    char line[32];
    if (other == process) return;
    snprintf(line, sizeof line, "CLUSTER FORGET %d", other->index + 1);
    tell_operator(run, FAULT_FORGET, process, line);
}

static void clog_link(struct run *run, struct process *process)
{
    const struct process *other = any_process(run);
    int64_t length = run_draw_us(run, 600000);
    if (other == process) return;
    process->clogged_until_us[other->index] = run_now_us(run) + length;
    io_sim_clog(process->world, other->world, true);
    fault_traced(run, FAULT_CLOG, process, -1, -1, length);
}

static void end_clogs(struct process *process, int64_t now)
{
    for (int i = 0; i < process->run->plan.nodes; i++) {
        if (!process->clogged_until_us[i] || process->clogged_until_us[i] > now) continue;
        process->clogged_until_us[i] = 0;
        io_sim_clog(process->world, process->run->processes[i].world, false);
    }
}

static int64_t draw_downtime_us(struct run *run)
{
    return run_draw_us(run, run->plan.is_churn ? 400000 : 5000000);
}

static void limit_clients(struct run *run, struct process *process)
{
    char line[128];
    const char *said = limits_draw(run, process, line, sizeof line);
    if (said) tell_operator(run, FAULT_CLIENT_LIMIT, process, said);
}

/* Others who have something to do with all shards just when their number changes: a configuration, and
 * clients who watch. A shard that stands still meanwhile finds all that in its mail at once. */
static void company(struct run *run, struct process *process)
{
    static const char *const names[] = {"slowlog-max-len", "latency-monitor-threshold",
                                        "slowlog-log-slower-than"};
    char line[64];
    int count = (int)prng_below(&run->faults, 4);
    bool watch = run->plan.workload.families & FAMILY_CONNECTION;
    if (prng_below(&run->faults, 2)) {
        int shards = atomic_load(&process->node->shard_count);
        int shard = prng_below(&run->faults, 2) ? 0 : (int)prng_below(&run->faults, (uint64_t)shards);
        int64_t until_us = run_now_us(run) + 1 + (int64_t)prng_below(&run->faults, 3000);
        process->starved_until_us[shard] = until_us;
        if (until_us > run->hindered_until_us) run->hindered_until_us = until_us;
    }
    for (int i = 0; i < count; i++) {
        struct client *client = any_client(run);
        const char *name = names[prng_below(&run->faults, ARRAY_LEN(names))];
        snprintf(line, sizeof line, "CONFIG SET %s %d", name, 1000 + (int)prng_below(&run->faults, 1000));
        if (client->process != process || client->is_operator || client->is_cut || client->finished ||
            client->is_watching || !client->conn)
            continue;
        if (watch && i) {
            client->is_watching = client_say(client, "MONITOR");
        } else if (run->plan.workload.families & FAMILY_NODE) {
            client_say(client, line);
        }
    }
}

void process_kill(struct process *process)
{
    struct run *run = process->run;
    fault_traced(run, FAULT_CRASH, process, -1, -1, 0);
    if (process->dies_now)
        process_crash_as(process, IO_SIM_KILL, false);
    else
        process_crash(process);
    process->dies_now = process->dies_after_write = false;
    process->restart_at_us = run_now_us(run) + draw_downtime_us(run);
    process->next_shards = 1 + (int)prng_below(&run->faults, PLAN_SHARDS_MAX);
}

static void fire(struct run *run, enum process_fault fault)
{
    struct process *process = any_process(run);
    int64_t now = run_now_us(run);
    bool ends_or_clogs = fault == FAULT_CRASH || fault == FAULT_STOP || fault == FAULT_FORGET ||
                         fault == FAULT_CLOG || fault == FAULT_DISK_SWAP;
    if (!process->up || process->stop_asked_us || (run->plot.script && ends_or_clogs)) return;
    int shard = (int)prng_below(&run->faults, atomic_load(&process->node->shard_count));
    char line[IO_ADDRESS_MAX + 32];
    switch (fault) {
    case FAULT_CRASH:
        if (run->plan.process_rate[FAULT_PREEMPT] && prng_below(&run->faults, 2))
            ambush_lay(run, AMBUSH_CRASH);
        else if (run->plan.log > PLAN_SAVES && !process->dies_after_write && !prng_below(&run->faults, 3))
            ambush_next_write(process);
        else
            process_kill(process);
        break;
    case FAULT_PAUSE:
    case FAULT_PAUSE_LONG: {
        int64_t length = run_draw_us(run, fault == FAULT_PAUSE ? 2000000 : 2 * MINUTE_US);
        process->paused_until_us = now + length;
        fault_traced(run, fault, process, -1, -1, length);
        break;
    }
    case FAULT_SLOW_CORE:
        process->slow_factor[shard] = 2 << prng_below(&run->faults, 10);
        process->slow_until_us[shard] = now + run_draw_us(run, 3000000);
        fault_traced(run, fault, process, shard, -1, process->slow_until_us[shard] - now);
        break;
    case FAULT_STARVE:
        if (run->plan.workload.families & FAMILY_NODE && prng_below(&run->faults, 2)) {
            ambush_lay(run, prng_below(&run->faults, 2) ? AMBUSH_HOLD : AMBUSH_GATHER);
            break;
        }
        process->starved_until_us[shard] = now + run_draw_us(run, 1000000);
        fault_traced(run, fault, process, shard, -1, process->starved_until_us[shard] - now);
        break;
    case FAULT_CLOCK_STEP: {
        int64_t step = run_draw_us(run, 20000000);
        if (prng_below(&run->faults, 2)) step = -step;
        io_sim_clock_step(process->world, step);
        if (run->plan.is_cluster) clocks_break(process);
        fault_traced(run, fault, process, -1, -1, 0);
        break;
    }
    case FAULT_RESHARD: {
        int changes = run->plan.rally_us ? 1 + (int)prng_below(&run->faults, 4) : 1;
        for (int i = 0; i < changes; i++) {
            snprintf(line, sizeof line, "CONFIG SET shards %d",
                     1 + (int)prng_below(&run->faults, run->plan.is_crowd ? 3 : PLAN_SHARDS_MAX));
            tell_operator(run, fault, process, line);
        }
        company(run, process);
        if (prng_below(&run->faults, 2)) ambush_lay(run, AMBUSH_LEAVE);
        break;
    }
    case FAULT_STOP:
        if (run->plan.process_rate[FAULT_RESHARD] && prng_below(&run->faults, 2)) {
            ambush_lay(run, AMBUSH_STOP);
            break;
        }
        fault_traced(run, fault, process, -1, -1, 0);
        process->next_shards = 1 + (int)prng_below(&run->faults, PLAN_SHARDS_MAX);
        process->restart_at_us = now + draw_downtime_us(run);
        process_stop(process);
        break;
    case FAULT_ALLOCATION: make_allocation_fail(run, process); break;
    case FAULT_MEMORY_EDGE:
        set_memory_edge(run, process);
        if (run->plan.process_rate[FAULT_CLIENT_CUT] && prng_below(&run->faults, 3) == 0)
            ambush_lay(run, AMBUSH_LARGE);
        break;
    case FAULT_CONFIG: set_config(run, process); break;
    case FAULT_CLIENT_LIMIT: limit_clients(run, process); break;
    case FAULT_SAVE: save(run, process); break;
    case FAULT_CLOG: clog_link(run, process); break;
    case FAULT_PLOT: plot_lay(run); break;
    case FAULT_FORGET: forget(run, process); break;
    case FAULT_CUT:
    case FAULT_DISK_SWAP: {
        int64_t length = fault == FAULT_CUT ? sites_cut(process) : sites_change_disk(process);
        if (length >= 0) fault_traced(run, fault, process, -1, -1, length);
        break;
    }
    case FAULT_DISK_LOST:
    case FAULT_OUTAGE:
    case FAULT_RIVAL: {
        int64_t length = fault == FAULT_OUTAGE  ? depot_cut_off(run)
                         : fault == FAULT_RIVAL ? depot_call_rival(process)
                                                : depot_lose_disk(process);
        if (length >= 0) fault_traced(run, fault, process, -1, -1, length);
        break;
    }
    case FAULT_CLIENT_PAUSE: {
        int most_ms = prng_below(&run->faults, 2) ? 1000 : 5000;
        snprintf(line, sizeof line, "CLIENT PAUSE %d ", (int)prng_below(&run->faults, (uint64_t)most_ms));
        snprintf(line + strlen(line), sizeof line - strlen(line), "%s",
                 prng_below(&run->faults, 3) == 0 ? "ALL" : "WRITE");
        if (!tell_operator(run, fault, process, line)) break;
        int64_t since_us = run->hindered_until_us > now ? run->hindered_until_us : now;
        run->hindered_until_us = since_us + most_ms * 1000 + 1000000;
        break;
    }
    case FAULT_CLIENT_KILL: {
        struct client *victim = any_client(run);
        if (run->plan.process_rate[FAULT_RESHARD] && prng_below(&run->faults, 2)) {
            ambush_lay(run, AMBUSH_KILL);
            break;
        }
        if (victim->process != process || !victim->link || victim->state != CLIENT_OPEN ||
            victim->is_operator)
            break;
        snprintf(line, sizeof line, "CLIENT KILL %s", victim->link->address);
        if (tell_operator(run, fault, process, line)) victim->is_cut = true;
        break;
    }
    case FAULT_CLIENT_CUT:
    case FAULT_CLIENT_HOSTILE:
    case FAULT_CLIENT_SLOW:
    case FAULT_CLIENT_FLOOD: {
        struct client *client = any_client(run);
        bool may_hold = run->plan.workload.families & FAMILY_NODE;
        if (fault == FAULT_CLIENT_CUT && may_hold && prng_below(&run->faults, 2)) {
            ambush_lay(run, AMBUSH_CUT);
            break;
        }
        if (client->state != CLIENT_OPEN || !client->conn || client->is_operator || client->is_cut) break;
        if ((client->unit_at || client->litmus.in_multi) &&
            (fault == FAULT_CLIENT_FLOOD || fault == FAULT_CLIENT_HOSTILE))
            break;
        int64_t slow_us = 0;
        if (fault == FAULT_CLIENT_SLOW) slow_us = run_draw_us(run, 3000000);
        if (fault == FAULT_CLIENT_FLOOD) slow_us = run_draw_us(run, 8000000);
        fault_traced(run, fault, NULL, -1, client->index, slow_us);
        if (fault == FAULT_CLIENT_CUT) client_cut(client);
        if (fault == FAULT_CLIENT_HOSTILE) client_hostile(client);
        if (fault == FAULT_CLIENT_FLOOD) {
            bool query = prng_below(&run->faults, 4) == 0;
            client_flood(client, query, now + slow_us);
            if (query && run->plan.process_rate[FAULT_CLIENT_CUT]) ambush_lay(run, AMBUSH_DEAF);
        }
        if (fault == FAULT_CLIENT_SLOW) {
            client->slow_until_us = now + slow_us;
            io_wake(client->io); /* it looks at that time */
            io_recv_pause(client->conn);
            client->link->was_slow = true;
        }
        break;
    }
    case FAULT_MAIL_LATE: /* drawn when a ring is looked at */
    case FAULT_PREEMPT:   /* ... when a shard comes to a point (turn.c) */
    case PROCESS_FAULTS: break;
    }
}

/* Some client tries to end a script that keeps others out, once; who writes cannot be ended. */
static void kill_script(struct process *process)
{
    struct run *run = process->run;
    uint32_t state = process->up ? atomic_load(&process->node->script) : 0;
    if (!(state & NODE_SCRIPT_BUSY)) process->kill_was_tried = false;
    if (!(state & NODE_SCRIPT_BUSY) || process->kill_was_tried) return;
    process->kill_was_tried = true;
    struct client *client = any_client(run);
    if (client->process == process && client->state == CLIENT_OPEN && client->conn && !client->is_cut &&
        !client->finished && !link_outstanding(client->link))
        client_say(client, state & NODE_SCRIPT_FUNCTION ? "FUNCTION KILL" : "SCRIPT KILL");
}

/* Who is done, and only waits for the others, may sleep until they are. */
static void hold_stopped(struct process *process)
{
    struct run *run = process->run;
    for (int i = 0; i < process->shards_end; i++) {
        if (!process->running[i] || !shard_inspect(process->node->shards[i]).has_stopped ||
            process->stop_held >> i & 1)
            continue;
        process->stop_held |= UINT64_C(1) << i;
        if (prng_below(&run->faults, 2))
            process->starved_until_us[i] = run_now_us(run) + run_draw_us(run, 40000);
    }
}

/* An orderly stop that was asked for in the middle of the run. */
static void follow_stop(struct process *process)
{
    struct run *run = process->run;
    if (run->stopping) return;
    if (run->plan.process_rate[FAULT_RESHARD]) hold_stopped(process);
    if (process_reap(process)) return;
    int64_t since = process->stop_asked_us;
    if (process->paused_until_us > since) since = process->paused_until_us;
    if (run->hindered_until_us > since) since = run->hindered_until_us;
    if (run_now_us(run) > since + STOP_US)
        run_fail(run, ORACLE_LIVENESS, NULL, "node %d does not stop within %d s", process->index,
                 (int)(STOP_US / 1000000));
}

/* When the clients come together, or, if there are to be more than one of its kind at such a time, soon after
 * this one. */
static int64_t together(struct run *run, int64_t now_us, int64_t next_us, uint32_t rate)
{
    int64_t rally = run->plan.rally_us, since = (now_us - run->start_us) % rally;
    uint64_t most = UINT64_C(10) << prng_below(&run->faults, 10);
    if (since < rally / 2 && since < 30000 && MINUTE_US / rate < rally && prng_below(&run->faults, 5))
        return now_us + (int64_t)prng_below(&run->faults, most);
    return run_rally_us(run, next_us, &run->faults);
}

void process_faults(struct run *run)
{
    int64_t now = run_now_us(run);
    for (int i = 0; i < run->plan.nodes; i++) {
        struct process *process = &run->processes[i];
        if (run->plan.is_churn) end_clogs(process, now);
        if (process->stop_asked_us) follow_stop(process);
        if (!process->up && process->restart_at_us <= now) process_start(process, process->next_shards);
        if (process->failing && process->failing_until_us <= now) process_heal_allocation(process);
        if (run->plan.process_rate[FAULT_CLIENT_LIMIT]) limits_look(process);
        if (process->is_restored && process->up) process->is_restored = !check_restored(process);
        if (!run->healing && run->client_count) kill_script(process);
    }
    if (run->healing || run->night || !run->client_count) return;
    for (enum ambush ambush = 0; ambush < AMBUSHES; ambush++)
        if (run->ambush_until_us[ambush] > now) ambush_strike(run, ambush);
    ambush_rush(run);
    ambush_keepers(run);
    ambush_logs(run);
    plot_go_on(run);
    if (run->plan.process_rate[FAULT_CUT]) nemesis_poll(run);
    if (run->promises && run->plan.nodes > 1) promises_ask(run);
    char line[TUNING_LINE_MAX];
    struct process *tuned = run->plan.tuning_seed ? tuning_next(run, line) : NULL;
    if (tuned) tell_operator(run, FAULT_CONFIG, tuned, line);
    for (int fault = 0; fault < PROCESS_FAULTS; fault++) {
        uint32_t rate = run->plan.process_rate[fault];
        if (!rate || fault == FAULT_MAIL_LATE || fault == FAULT_PREEMPT) continue;
        if (!run->next_fault_us[fault]) run->next_fault_us[fault] = now + MINUTE_US / (2 * rate);
        if (now < run->next_fault_us[fault]) continue;
        int64_t next = now + (int64_t)prng_below(&run->faults, (uint64_t)(2 * MINUTE_US / rate));
        if (run->plan.rally_us) next = together(run, now, next, rate);
        run->next_fault_us[fault] = next;
        fire(run, (enum process_fault)fault);
    }
}

void process_faults_end(struct run *run)
{
    plot_end(run);
    io_sim_faults_freeze(run->world);
    for (int i = 0; i < run->plan.nodes; i++) {
        struct process *process = &run->processes[i];
        process->paused_until_us = 0;
        if (!process_is_gone(process)) process->restart_at_us = 0;
        process_heal_allocation(process);
        for (int s = 0; s < SHARDS_MAX; s++) {
            int64_t left_us = process->free_at_us[s] - run_now_us(run); /* of its turn */
            if (left_us > 0 && process->slow_factor[s] > 1)
                process->free_at_us[s] -= left_us - left_us / process->slow_factor[s];
            process->starved_until_us[s] = 0;
            process->slow_factor[s] = 1;
        }
    }
    for (int i = 0; i < run->client_count; i++)
        if (run->clients[i].slow_until_us) run->clients[i].slow_until_us = 1;
}
