/* Nodes as processes: their start, their threads' iterations, and their end. See fleet.h.
 *
 * A shard runs on a fiber, so that it can lose its CPU in the middle of an iteration while the cluster thread
 * goes on. The other threads run whole iterations. */
#include "sim/spread/fleet.h"

#include <stdarg.h>
#include <stdio.h>

#include "cluster/inspect.h"
#include "cluster/shard/peers.h"
#include "io/fiber.h"
#include "persist/shard/persist.h"
#include "persist/wal/log.h"
#include "sim/oracle/reply_text.h"
#include "server/start.h"
#include "sim/spread/caching.h"
#include "sim/spread/home.h"

#define ITERATION_US    5
#define PREEMPT_MAX_US  40000
#define JOIN_LOOK_US    500
#define PARTITION_BYTES (16U << 20)

/* ---- the host ---- */

static struct io *host_io_create(void *context, int *error)
{
    struct io *io = io_create(((struct machine *)context)->world, error);
    if (io) io_sim_look_cost(io, 1);
    return io;
}

static void host_io_destroy(void *context, struct io *io)
{
    io_destroy(io);
}

static bool add_thread(struct machine *m, int index, enum actor_kind kind, void *self, struct io *io)
{
    m->threads[index] = (struct fleet_thread){.machine = m, .kind = kind, .self = self, .io = io};
    return true;
}

static bool host_shard_start(void *context, struct shard *shard)
{
    CHECK(shard_index(shard) < FLEET_SHARDS_MAX);
    return add_thread(context, shard_index(shard), ACTOR_SHARD, shard, shard_io(shard));
}

static bool host_log_start(void *context, struct log *log)
{
    log->now_us = io_monotonic_us(log->io);
    return add_thread(context, THREAD_LOG, ACTOR_LOG, log, log->io);
}

static bool host_cluster_start(void *context, struct cluster *cluster)
{
    return add_thread(context, THREAD_CLUSTER, ACTOR_CLUSTER, cluster, cluster->io);
}

/* These have ended by the time that they are joined: see follow_stop(). */
static void host_log_join(void *context, struct log *log) {}
static void host_cluster_join(void *context, struct cluster *cluster) {}

static void suspend_shard(struct fleet *fleet, int us)
{
    fleet->running->free_at_us = fleet_now_us(fleet) + us;
    fiber_stop(fleet->running->fiber);
}

static void host_shard_join(void *context, struct shard *shard)
{
    const struct machine *m = context;
    while (m->threads[shard_index(shard)].self) suspend_shard(m->fleet, JOIN_LOOK_US);
}

static void host_point(void *context, const struct shard *shard, enum node_point point)
{
    struct fleet *fleet = ((struct machine *)context)->fleet;
    if (!fleet->running || fleet->running->self != shard) return;
    if (point == NODE_BUSY)
        suspend_shard(fleet, 20);
    else if (draw_between(&fleet->schedule, 1, 1000) <= fleet->plan.preempt_permille)
        suspend_shard(
            fleet, draw_length(&fleet->schedule, draw_one_in(&fleet->schedule, 20) ? PREEMPT_MAX_US : 200));
}

static void host_log(void *context, enum config_log level, const char *sentence)
{
    const struct machine *m = context;
    fleet_note(m->fleet, "    node %d: %s", m->id, sentence);
}

static void host_executed(void *context, const struct shard *shard, const struct session *session,
                          const struct command_context *ctx, size_t reply_start)
{
    char *copy;
    const struct slice reply = reply_text(ctx->reply, reply_start, &copy);
    (((struct machine *)context)->fleet->home ? home_clients_executed : ledger_executed)(context, ctx, reply);
    free(copy);
}

/* ---- the start ---- */

static void configure(const struct machine *m, struct io *io)
{
    static char *const syncs[] = {"no", "no", "no", "everysec", "always"};
    const struct fleet_plan *plan = &m->fleet->plan;
    const enum fleet_storage storage = plan->storage[m->id];
    char line[2048];
    char fatal[CONFIG_FATAL_MAX];
    char *words[48] = {"weft-server", "--save", storage == STORES_SNAPSHOTS ? "3600 1000000" : ""};
    int count = 3;
    int len = snprintf(line, sizeof line,
                       "--bind 0.0.0.0 --protected-mode no --databases 2 --shards %d --appendonly %s "
                       "--appendfsync %s",
                       plan->shards, storage > STORES_SNAPSHOTS ? "yes" : "no", syncs[storage]);
    if (!plan->is_standalone)
        len += snprintf(line + len, sizeof line - (size_t)len,
                        " --cluster-node-id %d --cluster-port 7000 --cluster-announce-ip node-%d "
                        "--cluster-secret the-secret-of-this-fleet --cluster-grace-ms %d "
                        "--cluster-start-wait-ms %d --cluster-seeds node-%d:7000",
                        m->id, m->id, plan->grace_ms, plan->start_wait_ms, m->id);
    FOR_MACHINES(seed, m->fleet) {
        if (!seed->is_gone && seed != m)
            len += snprintf(line + len, sizeof line - (size_t)len, ",node-%d:7000", seed->id);
    }
    if (m->fleet->home) len += snprintf(line + len, sizeof line - (size_t)len, " --cluster-home-keys h:*");
    if (plan->factor)
        len +=
            snprintf(line + len, sizeof line - (size_t)len, " --cluster-replication-factor %d", plan->factor);
    if (plan->zones)
        snprintf(line + len, sizeof line - (size_t)len, " --cluster-zone z%d", m->id % plan->zones);
    for (char *word = strtok(line, " "); word; word = strtok(NULL, " ")) words[count++] = word;
    struct config_arguments arguments;
    config_arguments_parse(&arguments, count, words);
    if (!start_load_config(m->config, io, &arguments, NULL, fatal))
        fleet_fail(m->fleet, "start", "%s", fatal);
}

void machine_start(struct machine *m)
{
    struct fleet *fleet = m->fleet;
    const struct node_host host = {.context = m,
                                   .io_create = host_io_create,
                                   .io_destroy = host_io_destroy,
                                   .actor_start = host_shard_start,
                                   .actor_join = host_shard_join,
                                   .log_start = host_log_start,
                                   .log_join = host_log_join,
                                   .cluster_start = host_cluster_start,
                                   .cluster_join = host_cluster_join,
                                   .log = host_log,
                                   .executed = m->caching ? NULL : host_executed,
                                   .point = host_point};
    char error[256] = "";
    int code;
    CHECK(!m->node && fleet->start_count < FLEET_STARTS_MAX);
    fleet_note(fleet, "start %d", m->id);
    struct io *first = host_io_create(m, &code);
    m->io = io_create(m->world, &code);
    m->config = malloc(sizeof *m->config);
    CHECK(first && m->io && m->config);
    m->is_gone = m->retires = m->has_loaded = false;
    m->restarts_at_us = m->paused_until_us = 0;
    configure(m, first);
    m->node = start_node(&host, m->config, first, PARTITION_BYTES);
    if (!m->node || start_serving(m->node, error, sizeof error) ||
        !start_loading(m->node, m->config, error, sizeof error))
        fleet_fail(fleet, "start", "node %d does not start: %s", m->id, error);
    m->node->io_name = "simulated";
    m->node->log->segment_bytes = 64 << 10;
    for (int i = 0; i < fleet->plan.shards; i++) host_shard_start(m, m->node->shards[i]);
    m->start = fleet->start_count++;
    fleet->starts[m->start].node = m->id;
    if (!fleet->plan.is_standalone) fleet->starts[m->start].origin = cluster_origin(m->node->cluster);
}

/* ---- the end ---- */

static void forget_process(struct machine *m)
{
    io_destroy(m->io);
    memset(m->threads, 0, sizeof m->threads);
    m->node = NULL;
    m->admin = NULL;
    m->client = (struct fleet_client){0};
    if (m->caching) *m->caching = (struct caching_node){0};
    if (m->fleet->home) home_process_ended(m);
}

void machine_crash(struct machine *m, enum io_sim_crash how, bool vanishes)
{
    fleet_note(m->fleet, "%s %d%s", how == IO_SIM_KILL ? "kill" : "power off", m->id,
               vanishes ? ", silently" : "");
    copies_process_ends(m);
    io_sim_node_crash(m->world, how, vanishes);
    for (int i = 0; i < FLEET_SHARDS_MAX; i++) {
        if (m->threads[i].fiber) fiber_drop(m->threads[i].fiber);
        if (m->node->shards[i]) io_destroy(shard_io(m->node->shards[i]));
    }
    io_destroy(m->node->log->io);
    io_destroy(m->node->cluster->io);
    forget_process(m);
}

void machine_wipe(struct machine *m)
{
    CHECK(!m->node);
    fleet_note(m->fleet, "wipe %d", m->id);
    io_sim_disk_wipe(m->world);
    copies_disk_is_wiped(m);
}

/* As the server's main(): first the shards end, then the cluster thread, then the WAL's. */
static void follow_stop(struct machine *m)
{
    struct node *node = m->node;
    for (int i = 0; i < FLEET_SHARDS_MAX; i++)
        if (m->threads[i].self) return;
    if (m->threads[THREAD_CLUSTER].self) {
        peers_stop(node);
    } else if (m->threads[THREAD_LOG].self) {
        persist_stop(node);
    } else {
        struct io *first = shard_io(node->shards[0]);
        fleet_note(m->fleet, "node %d has stopped", m->id);
        copies_process_ends(m);
        start_undo(node);
        io_destroy(first);
        forget_process(m);
    }
}

/* ---- looking at it ---- */

void machine_command(struct machine *m, const char *format, ...)
{
    char line[128];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    fleet_note(m->fleet, "on %d: %s", m->id, line);
    if (!m->admin || !m->admin->conn) m->admin = caller_connect(m->io, m->id);
    caller_say(m->admin, "%s", line);
    caller_flush(m->admin);
    io_wake(m->io);
}

bool machine_serves(const struct machine *m)
{
    if (m->fleet->plan.is_standalone) return true;
    return m->node && atomic_load(&m->node->cluster->serves) && !atomic_load(&m->node->stop);
}

const struct placement_map *machine_map(const struct machine *m)
{
    return cluster_inspect(m->node->cluster).spread->map;
}

/* ---- time ---- */

static void iterate(void *argument)
{
    struct fleet_thread *thread = argument;
    if (thread->has_begun && !actor_work(thread->kind, thread->self)) {
        thread->self = NULL;
        return;
    }
    const int64_t until_us = actor_rest(thread->kind, thread->self);
    const int64_t now_us = fleet_now_us(thread->machine->fleet);
    const int64_t cost_us = io_sim_turn_cost(thread->io); /* by so much its clock is ahead */
    io_sim_sleep(thread->io, until_us <= now_us + cost_us ? now_us : until_us);
    thread->free_at_us = now_us + cost_us + ITERATION_US;
    thread->has_begun = true;
}

static void run_shard(struct fleet_thread *thread)
{
    struct fleet *fleet = thread->machine->fleet;
    if (!thread->fiber) thread->fiber = fiber_begin(fleet->fibers, iterate, thread);
    CHECK(thread->fiber);
    fleet->running = thread;
    if (fiber_go_on(thread->fiber)) thread->fiber = NULL;
    fleet->running = NULL;
    if (!fleet->plan.is_standalone) copies_look_at_shards(thread->machine);
}

static void run_thread(struct fleet_thread *thread)
{
    struct machine *m = thread->machine;
    if (thread->kind == ACTOR_SHARD) {
        run_shard(thread);
    } else if (thread->kind == ACTOR_LOG) {
        iterate(thread);
        copies_look_at_log(m);
    } else {
        /* The directive allows nothing this small, and CONFIG SET restores its value. */
        if (m->fleet->plan.backlog_bytes)
            atomic_store(&m->node->cluster->backlog_limit, m->fleet->plan.backlog_bytes);
        iterate(thread);
        copies_look_at_placement(m);
    }
    if (m->fleet->home) home_look(m);
    if (!thread->self) follow_stop(m);
}

/* False: none of its threads can run before *next_us, unless an event wakes one. */
static bool run_machine(struct machine *m, int64_t now_us, int64_t *next_us)
{
    bool has_run = io_sim_ready(m->io);
    if (has_run) {
        callers_turn(m->io);
        (m->fleet->home ? home_clients_hear : m->caching ? caching_hear : clients_hear)(m);
    }
    for (struct fleet_thread *thread = m->threads; thread < m->threads + THREAD_COUNT; thread++) {
        if (!thread->self || (thread->has_begun && !thread->fiber && !io_sim_ready(thread->io))) continue;
        const int64_t at_us =
            thread->free_at_us > m->paused_until_us ? thread->free_at_us : m->paused_until_us;
        if (at_us > now_us && at_us < *next_us) *next_us = at_us;
        if (at_us > now_us || m->fleet->has_met_awaited) continue;
        run_thread(thread);
        has_run = true;
    }
    return has_run;
}

void machines_run(struct fleet *fleet, int64_t until_us)
{
    for (int64_t now_us; (now_us = fleet_now_us(fleet)) < until_us && !fleet->has_met_awaited;) {
        int64_t next_us = until_us;
        bool has_run = false;
        FOR_MACHINES(m, fleet) has_run |= m->node && run_machine(m, now_us, &next_us);
        if (!has_run) io_sim_step(fleet->world, next_us);
    }
}
