/* See nemesis.h. */
#include "sim/nemesis/nemesis.h"

#include <inttypes.h>

#include "sim/apps/placement/placement.h"
#include "sim/format.h"
#include "sim/nemesis/sites.h"

#define REPEAT_US  500000  /* an operator's command may get lost */
#define RESTART_US 1000000 /* after a node has ended by itself */
#define POLL_US    1000
#define DISK_BYTES (INT64_C(1) << 40)
#define FILL_KEYS  500

/* ---- faults that last ---- */

void nemesis_prolong(struct run *run, int64_t *until_us, int ms, bool hinders)
{
    const int64_t end_us = run_now_us(run) + (int64_t)ms * 1000 + 1;
    if (end_us > *until_us) *until_us = end_us;
    if (hinders && end_us > run->hindered_until_us) run->hindered_until_us = end_us;
}

void nemesis_cut_until(struct process *from, const struct process *to, int64_t until_us)
{
    int64_t *cut_until_us = &condition_of(from)->cut_until_us[to->index];
    if (*cut_until_us <= run_now_us(from->run))
        condition_of(from)->cut_at_us = condition_of(to)->cut_at_us = run_now_us(from->run);
    if (until_us > *cut_until_us) *cut_until_us = until_us;
    io_sim_cut(from->world, to->world, true);
}

void nemesis_cut(struct process *from, struct process *to, int ms)
{
    int64_t until_us = 0;
    nemesis_prolong(from->run, &until_us, ms, !from->run->plan.has_apps);
    nemesis_cut_until(from, to, until_us);
}

/* True once: when the fault's time is over, or the run heals. */
static bool ends(struct run *run, int64_t *until_us)
{
    if (*until_us <= nemesis_of(run)->looked_us || (*until_us > run_now_us(run) && !run->healing))
        return false;
    *until_us = run_now_us(run);
    return true;
}

static void end_faults(struct run *run)
{
    FOR_PROCESSES(process, run) {
        struct condition *c = condition_of(process);
        ends(run, &c->until_us[AILS_PAUSE]);
        ends(run, &c->until_us[AILS_STALL]);
        if (ends(run, &c->until_us[AILS_DISK])) io_sim_disk_resize(process->world, DISK_BYTES);
        if (ends(run, &c->until_us[AILS_STORE]))
            io_sim_partition(process->world, io_sim_node(run->world, "store"), false);
        FOR_PROCESSES(to, run) {
            if (ends(run, &c->cut_until_us[to->index])) io_sim_cut(process->world, to->world, false);
            if (ends(run, &c->slow_until_us[to->index])) io_sim_throttle(process->world, to->world, 0);
        }
    }
    ends(run, &nemesis_of(run)->noise_until_us);
    ends(run, &nemesis_of(run)->fill.until_us);
    nemesis_of(run)->looked_us = run_now_us(run);
}

void nemesis_poll(struct run *run)
{
    if (run_now_us(run) >= nemesis_of(run)->looked_us + POLL_US) end_faults(run);
}

static void go_on_filling(struct run *run)
{
    typeof(nemesis_of(run)->fill) *fill = &nemesis_of(run)->fill;
    const int64_t now_us = run_now_us(run);
    if (now_us >= fill->until_us || now_us < fill->next_us) return;
    const bool is_full_cache = run->plan.settings.full && !strncmp(run->plan.policy_name, "allkeys", 7);
    for (int side = 0; side <= is_full_cache; side++) {
        struct app *app = &fill->apps[side];
        if (!app_open(app, &run->processes[(fill->process->index + side) % run->plan.nodes], NULL)) continue;
        fill->next_us = now_us + (fill->every_us << is_full_cache);
        nemesis_of(run)->ordinary_kb += SHARED_TAGS * 8;
        for (int i = 0; i < SHARED_TAGS; i++)
            app_say(app, "SET fill:{%s}%d !8000 EX %d", apps_shared_tag(run, i), fill->count++ % FILL_KEYS,
                    run->plan.settings.full && !is_full_cache ? 2 : 3600);
    }
}

/* Faults that damage synced data are left out: a node refuses to start from such files. */
static bool is_noise(enum io_sim_fault fault)
{
    const struct io_sim_fault_row *row = io_sim_fault_row(fault);
    switch (fault) {
    case IO_SIM_NET_LISTEN_ERROR: return false;
    case IO_SIM_DISK_WRITE_ERROR:
    case IO_SIM_DISK_SHORT_WRITE:
    case IO_SIM_DISK_NO_SPACE:
    case IO_SIM_DISK_SYNC_ERROR:
    case IO_SIM_DISK_LATENCY:
    case IO_SIM_DISK_STALL: return true;
    default: return row->group == IO_SIM_NETWORK || row->group == IO_SIM_CLOCK;
    }
}

static void make_noise(struct run *run)
{
    for (enum io_sim_fault fault = 0; fault < IO_SIM_FAULT_COUNT; fault++) {
        const struct io_sim_fault_row *row = io_sim_fault_row(fault);
        const int allowed = plan_allows(&run->options.plan, row->name, io_sim_group_name(row->group));
        struct prng prng;
        plan_stream(&prng, &run->plan, row->name);
        if (!strncmp(row->unit, "CRASH", 5) && draw_one_in(&prng, 2))
            io_sim_fault_set(run->world, fault, (uint32_t)draw_between(&prng, 1, 1000000));
        if (!is_noise(fault) || allowed < (draw_between(&prng, 1, 100) <= run->plan.settings.noise ? 1 : 2))
            continue;
        io_sim_fault_set(run->world, fault,
                         fault == IO_SIM_DISK_LATENCY ? 500000 : plan_draw_rate(fault, &prng));
        nemesis_of(run)->noise_until_us = run->hindered_until_us = INT64_MAX / 2;
    }
}

void nemesis_begin_round(struct run *run)
{
    nemesis_of(run)->large_kb = nemesis_of(run)->ordinary_kb = nemesis_of(run)->slowest_kbs = 0;
    nemesis_of(run)->noise_until_us = nemesis_of(run)->changed_us = LONG_AGO_US;
    FOR_PROCESSES(process, run) {
        struct condition *c = condition_of(process);
        for (int i = 0; i < AILMENTS; i++) c->until_us[i] = LONG_AGO_US;
        for (int i = 0; i < run->plan.nodes; i++) c->cut_until_us[i] = c->slow_until_us[i] = LONG_AGO_US;
    }
    run->healing = false;
    make_noise(run);
}

void nemesis_heal(struct run *run)
{
    run_note(run, "heal");
    run->healing = true;
    end_faults(run);
    process_faults_end(run);
    if (run->hindered_until_us > run_now_us(run)) run->hindered_until_us = run_now_us(run);
    if (run->plan.maxmemory && !run->plan.settings.bulk_mb) nemesis_limit_memory(run, PLAN_AMPLE_BYTES);
    run_wait(run, 200); /* for operators' commands */
}

/* ---- the operator ---- */

void nemesis_command(struct process *process, const char *format, ...)
{
    struct app *admin = &condition_of(process)->admin;
    char line[1024];
    FORMAT_ARGS(line, sizeof line, format);
    admin->may_wait = true;
    admin->redirect = NULL;
    if (!admin->caller && !app_open(admin, process, NULL)) return;
    run_note(process->run, "  on %d: %s", process->id, line);
    app_say(admin, "%s", line);
}

void nemesis_crash(struct process *process, enum io_sim_crash how, bool vanishes, int down_ms)
{
    run_note(process->run, "  node %d %s", process->id, how == IO_SIM_KILL ? "is killed" : "loses power");
    condition_of(process)->duty = DUTY_RUNS;
    process_crash_as(process, how, vanishes);
    process->restart_at_us = run_now_us(process->run) + (int64_t)down_ms * 1000;
    process->next_shards = process->run->plan.shards[process->index];
}

void nemesis_stop(struct process *process, int down_ms)
{
    condition_of(process)->duty = DUTY_STOPS;
    condition_of(process)->commands_at_us = run_now_us(process->run) + REPEAT_US;
    process->restart_at_us = run_now_us(process->run) + (int64_t)down_ms * 1000;
    nemesis_command(process, "SHUTDOWN");
}

void nemesis_forget(struct process *process, const struct process *other)
{
    if (process == other) return;
    const uint64_t awaited = process_map(process)->members | atomic_load(&process->node->cluster->presumed);
    if (!(awaited & process_bit(other))) return;
    nemesis_of(process->run)->changed_us = run_now_us(process->run);
    ledger_note_forgetting(other);
    nemesis_command(process, "CLUSTER FORGET %d", other->id);
}

bool nemesis_is_stranded(const struct process *process)
{
    return process->up && process->node->cluster &&
           atomic_load(&process->node->cluster->wholeness.is_stranded);
}

void nemesis_limit_memory(struct run *run, int64_t bytes)
{
    run->plan.maxmemory = bytes;
    FOR_PROCESSES(process, run) condition_of(process)->commands_at_us = 0;
}

/* As docs/operate/placement.md says: drain it, wait until it holds nothing, and stop it. */
static void go_on_retiring(struct process *process)
{
    const struct cluster *cluster = process->node->cluster;
    if (atomic_load(&cluster->departure.mode) == DRAIN_NONE)
        nemesis_command(process, "CLUSTER DRAIN%s", cluster->is_causal ? " KEEP" : "");
    else if (condition_of(process)->decides_alone)
        nemesis_command(process, "SHUTDOWN SAFE");
    else if (!departure_count_held(cluster))
        nemesis_command(process, "SHUTDOWN");
}

/* Does the other node have to wait until this one cancels its drain? */
static bool delays_retirement(const struct process *process, const struct process *other)
{
    const struct placement_map *map = process_map(process);
    if (condition_of(other)->duty != DUTY_RETIRES || !other->up) return false;
    if (!(map->members & ~map->draining & ~process_bit(other))) return true;
    const struct departure_facts facts = departure_read_facts(other->node->cluster);
    const enum departure_obstacle obstacle = departure_judge(&facts, DEPARTURE_LEAVE).obstacle;
    return map->draining & process_bit(process) &&
           (obstacle == OBSTACLE_EARLIER_DRAIN || obstacle == OBSTACLE_NO_TAKER);
}

static bool asks_for_creation(const struct process *process)
{
    const struct identity_wait wait = atomic_load(&process->node->cluster->identity.wait);
    const bool is_cut_off = !process->run->healing && wait.reason == FOUNDING_SEED_IS_SILENT;
    return wait.may_force && wait.reason >= FOUNDING_HAS_NO_SEED && wait.reason != FOUNDING_LACKS_SOURCE &&
           !is_cut_off;
}

/* As docs/operate/starting.md says: on one node, and only if no cluster exists and its seeds cannot found one. */
static bool has_to_create(const struct process *process)
{
    if (!asks_for_creation(process)) return false;
    FOR_PROCESSES(other, process->run) {
        if (process_is_gone(other)) continue;
        if (!other->up) return false;
        const struct identity_shared *identity = &other->node->cluster->identity;
        const enum founding_stage stage = atomic_load(&identity->stage);
        if (stage == FOUNDING_LOADING || stage == FOUNDING_MEMBER) return false;
        if (other != process && atomic_load(&identity->wants_creation)) return false;
        if (other < process && asks_for_creation(other)) return false;
    }
    return true;
}

static void repeat_commands(struct process *process)
{
    struct run *run = process->run;
    struct condition *c = condition_of(process);
    c->commands_at_us = run_now_us(run) + REPEAT_US;
    const bool is_store = process_is_store(process);
    const int64_t limit = is_store ? PLAN_AMPLE_BYTES : run->plan.maxmemory;
    if (process_changes_policy(process))
        nemesis_command(process, "CONFIG SET maxmemory %" PRId64 " maxmemory-policy %s", limit,
                        is_store ? "noeviction" : run->plan.policy_name);
    else if (limit && process_memory_limit(process) != limit)
        nemesis_command(process, "CONFIG SET maxmemory %" PRId64, limit);
    if (c->duty == DUTY_STOPS) nemesis_command(process, "SHUTDOWN");
    if (c->duty == DUTY_RETIRES) go_on_retiring(process);
    if (!run->plan.is_cluster) return;
    FOR_PROCESSES(other, run) {
        if (c->duty == DUTY_RUNS && delays_retirement(process, other))
            nemesis_command(process, "CLUSTER DRAIN CANCEL");
        if (run->healing && process_is_gone(other)) nemesis_forget(process, other);
    }
}

bool nemesis_poll_health(struct process *process, enum health_route route)
{
    struct health_check *check = &condition_of(process)->health[route];
    char request[80];
    if (!process->up) return false;
    if (!check->caller || !check->caller->conn)
        *check =
            (struct health_check){.caller = caller_connect(process->app_io, process->index, RUN_HTTP_PORT)};
    struct reply *in = &check->caller->in;
    check->caller->keeps = true;
    if (check->is_pending && (!reply_len(in) || !memmem(in->begin, reply_len(in), "\r\n\r\n", 4)))
        return false;
    const bool is_ok = check->is_pending && memmem(in->begin, reply_len(in), "HTTP/1.1 200", 12);
    const int len = snprintf(request, sizeof request, "GET /health/%s HTTP/1.1\r\nHost: localhost\r\n\r\n",
                             route == HEALTH_READY ? "ready" : "cluster");
    reply_clear(in);
    reply_raw(&check->caller->out, request, (size_t)len);
    caller_flush(check->caller);
    io_wake(process->app_io);
    check->is_pending = true;
    return is_ok;
}

/* ---- what has held ---- */

bool nemesis_is_sound(const struct process *process, int64_t since_us)
{
    const struct condition *c = condition_of(process);
    for (int i = 0; i < AILMENTS; i++)
        if (c->until_us[i] > since_us) return false;
    return process->up && c->duty == DUTY_RUNS && nemesis_of(process->run)->noise_until_us <= since_us;
}

bool nemesis_are_linked(const struct process *a, const struct process *b, int64_t since_us)
{
    return condition_of(a)->cut_until_us[b->index] <= since_us &&
           condition_of(b)->cut_until_us[a->index] <= since_us;
}

bool nemesis_was_slow(const struct run *run, int64_t since_us)
{
    for (int pair = 0, nodes = run->plan.nodes; pair < nodes * nodes; pair++)
        if (nemesis_of(run)->nodes[pair / nodes].slow_until_us[pair % nodes] > since_us) return true;
    return false;
}

bool nemesis_was_cut(const struct run *run, int64_t since_us)
{
    for (int pair = 0, nodes = run->plan.nodes; pair < nodes * nodes; pair++)
        if (nemesis_of(run)->nodes[pair / nodes].cut_until_us[pair % nodes] > since_us) return true;
    return false;
}

bool nemesis_has_ailed(const struct run *run, enum ailment ailment, int64_t since_us)
{
    for (int i = 0; i < run->plan.nodes; i++)
        if (nemesis_of(run)->nodes[i].until_us[ailment] > since_us) return true;
    return false;
}

static bool has_path(const struct process *a, const struct process *b, int64_t since_us)
{
    FOR_RUNNING(relay, a->run) {
        if (nemesis_are_linked(a, relay, since_us) && nemesis_are_linked(relay, b, since_us)) return true;
    }
    return false;
}

bool nemesis_had_only_cuts(const struct run *run, int64_t since_us)
{
    FOR_PROCESSES(process, run) {
        if (!process_is_gone(process) && !nemesis_is_sound(process, since_us)) return false;
    }
    return nemesis_of(run)->changed_us <= since_us && !nemesis_was_slow(run, since_us);
}

bool nemesis_is_in_contact(const struct run *run, int64_t since_us)
{
    FOR_PROCESSES(a, run) {
        if (process_is_gone(a)) continue;
        FOR_RUNNING(b, run) {
            if (!has_path(a, b, since_us)) return false;
        }
    }
    return nemesis_had_only_cuts(run, since_us);
}

/* ---- the checker ---- */

/* A node may give up if it cannot use its disk or its archive. */
static void note_stop(struct process *process)
{
    struct run *run = process->run;
    const struct condition *c = condition_of(process);
    run_note(run, "  node %d has stopped", process->id);
    if (c->duty != DUTY_RUNS) return;
    process->restart_at_us = run_now_us(run) + RESTART_US;
    if (c->until_us[AILS_DISK] < process->started_us && c->until_us[AILS_STORE] < process->started_us &&
        nemesis_of(run)->noise_until_us < process->started_us)
        run_fail(run, ORACLE_LIVENESS, NULL, "node %d has stopped by itself", process->id);
}

static void on_process(struct process *process, enum process_event event)
{
    struct run *run = process->run;
    struct condition *c = condition_of(process);
    if (!run->plan.has_apps) return;
    if (event == PROCESS_STARTED) {
        run_note(run, "  node %d starts", process->id);
        nemesis_of(run)->starts++;
        c->until_us[AILS_START] = run_now_us(run);
        memset(c->health, 0, sizeof c->health);
        memset(process->starved_until_us, 0, sizeof process->starved_until_us);
    }
    if (event == PROCESS_STOPS) note_stop(process);
    if (event != PROCESS_ENDED) return;
    nemesis_of(run)->changed_us = run_now_us(run);
    if (c->duty == DUTY_RETIRES) {
        process->restart_at_us = PROCESS_GONE;
        sites_wipe(process);
    }
    c->duty = DUTY_RUNS;
}

static void on_tick(struct run *run)
{
    end_faults(run);
    if (!run->plan.has_apps) return;
    go_on_filling(run);
    FOR_RUNNING(process, run) {
        struct condition *c = condition_of(process);
        if (c->admin.pending || run_now_us(run) < c->commands_at_us) continue;
        if (process_has_served(process) || (run->healing && nemesis_is_stranded(process))) {
            repeat_commands(process);
        } else if (run->plan.is_cluster && has_to_create(process)) {
            c->commands_at_us = run_now_us(run) + REPEAT_US;
            /* Apps connect only to nodes that have served. */
            run_note(run, "  on %d: CLUSTER CREATE", process->id);
            atomic_store(&process->node->cluster->identity.wants_creation, true);
        }
    }
}

static bool applies(const struct plan *plan)
{
    return true;
}

const struct checker nemesis_checker = {
    .applies = applies, .state_bytes = sizeof(struct nemesis), .on_process = on_process, .on_tick = on_tick};
