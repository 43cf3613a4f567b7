/* Processes: the production node in the simulated world, from its start to its end. See run.h. */
#include "sim/run/run.h"

#include <stdlib.h>
#include <string.h>

#include "cluster/shard/peers.h"
#include "persist/archive/archive.h"
#include "persist/shard/load.h"
#include "persist/shard/persist.h"
#include "server/start.h"
#include "shard/inspect.h"
#include "sim/apps/lifecycle/roles.h"
#include "sim/oracle/reply_text.h"
#include "sim/run/depot.h"
#include "sim/trace/story.h"
#include "telemetry/telemetry.h"

void process_announce(struct process *process, enum process_event event)
{
    struct heap *heap = heap_use(NULL);
    CHECKERS_CALL(process->run, on_process, process, event);
    heap_use(heap);
}

/* ---- the host ---- */

static struct io *host_io_create(void *context, int *error)
{
    const struct process *process = context;
    struct io *io = io_create(process->world, error);
    if (io) io_sim_look_cost(io, process->run->plan.look_cost_us);
    return io;
}
static void host_io_destroy(void *context, struct io *io)
{
    helpers_forget_io(context, io);
    io_destroy(io);
}
static bool host_start(void *context, struct shard *shard)
{
    struct process *process = context;
    process->running[shard_index(shard)] = true;
    if (shard_index(shard) >= process->shards_end) process->shards_end = shard_index(shard) + 1;
    process->lying[shard_index(shard)] = false;
    process->free_at_us[shard_index(shard)] = 0;
    return true;
}
static void host_join(void *context, struct shard *shard)
{
    struct process *process = context;
    turn_await_end(process, shard_index(shard));
}

static bool start_thread(struct process *process, int actor)
{
    process->running[actor] = true;
    process->lying[actor] = false;
    return true;
}
static bool host_log_start(void *context, struct log *log)
{
    log->now_us = io_monotonic_us(log->io);
    process_announce(context, PROCESS_WAL_STARTS);
    return start_thread(context, RUN_LOG);
}
static bool host_cluster_start(void *context, struct cluster *cluster)
{
    return start_thread(context, RUN_CLUSTER);
}
static bool host_archive_start(void *context, struct archive *archive)
{
    return start_thread(context, RUN_ARCHIVE);
}
static bool host_telemetry_start(void *context, struct telemetry *telemetry)
{
    return start_thread(context, RUN_TELEMETRY);
}

static int host_thread_start(void *context, enum node_helper helper, struct io *io, void (*run)(void *),
                             void *argument)
{
    return helper_start(context, (int)helper, io, run, argument);
}

/* process_has_stopped() sees whether these have ended. */
static void host_log_join(void *context, struct log *log) {}
static void host_cluster_join(void *context, struct cluster *cluster) {}
static void host_archive_join(void *context, struct archive *archive) {}
static void host_telemetry_join(void *context, struct telemetry *telemetry) {}

static void host_point(void *context, const struct shard *shard, enum node_point point)
{
    struct process *process = context;
    struct heap *heap = heap_use(NULL);
    if (process->memory_faults)
        process_note_room(process); /* another shard may end the backlog before this one runs on */
    turn_point(context, shard_index(shard), point);
    heap_use(heap);
}
static void host_log(void *context, enum config_log level, const char *sentence)
{
    struct process *process = context;
    struct heap *heap = heap_use(NULL);
    if (process->run->plan.has_apps)
        run_note(process->run, "    node %d: %s", process->id, sentence);
    else if (process->run->options.follow)
        story_sentence(process, sentence);
    CHECKERS_CALL(process->run, on_log, process, sentence);
    TRACE(process->run->trace, log, run_now_us(process->run) - process->run->start_us, process->index,
          (int)level, sentence);
    heap_use(heap);
}

int process_db_of(const struct process *process, const struct record *record)
{
    const struct partition *partition = process->node->partitions[record->partition];
    for (int db = 0; db < partition->databases; db++)
        if (partition->keyspace_of_db[db] == record->keyspace) return db;
    return 0;
}

static void host_executed(void *context, const struct shard *shard, const struct session *session,
                          const struct command_context *ctx, size_t reply_start)
{
    struct process *process = context;
    struct heap *heap = heap_use(NULL);
    char *copy;
    const struct executed executed = {.shard = shard,
                                      .session = session,
                                      .ctx = ctx,
                                      .reply_start = reply_start,
                                      .argv = ctx->argv,
                                      .argc = ctx->argc,
                                      .db = ctx->db,
                                      .resp = ctx->reply->resp,
                                      .is_nested = ctx->in_multi || ctx->in_script,
                                      .now_ms = ctx->now_ms,
                                      .reply = reply_text(ctx->reply, reply_start, &copy)};
    CHECKERS_CALL(process->run, on_command, process, &executed);
    free(copy);
    heap_use(heap);
}

static void announce_removal(struct process *process, const struct record *record)
{
    const bool is_field = record->op == RECORD_HASH_REMOVE;
    int64_t reason;
    if ((!is_field && record->op != RECORD_KEY_DELETE) || record->args[is_field].len != sizeof reason) return;
    memcpy(&reason, record->args[is_field].ptr, sizeof reason);
    if (reason != RECORD_EXPIRED && reason != RECORD_EVICTED) return;
    const struct entry *entry = process->node->partitions[record->partition]->env->changed;
    const struct removal removal = {.db = process_db_of(process, record),
                                    .key = record->key,
                                    .field = is_field ? &record->args[0] : NULL,
                                    .is_eviction = reason == RECORD_EVICTED,
                                    .was_hidden = reason == RECORD_EVICTED && item_is_hidden(entry->item),
                                    .now_ms = process->node->partitions[record->partition]->env->now_ms};
    CHECKERS_CALL(process->run, on_removal, process, &removal);
}

static void host_record(void *context, const struct record *record)
{
    struct process *process = context;
    if (process->run->options.follow) story_record(process, record);
    if (load_is_under_way(process->node)) return;
    struct heap *heap = heap_use(NULL);
    CHECKERS_CALL(process->run, on_record, process, record);
    announce_removal(process, record);
    heap_use(heap);
}

static bool host_mail_late(void *context, uint16_t from, uint16_t to)
{
    struct process *process = context;
    struct run *run = process->run;
    if (!run->plan.process_rate[FAULT_MAIL_LATE] || run->healing ||
        ring_is_empty(process->node->rings[from][to]) ||
        prng_below(&run->schedule, 30 / run->plan.process_rate[FAULT_MAIL_LATE] + 2) != 0)
        return false;
    run->result.process_fired[FAULT_MAIL_LATE]++;
    return true;
}

/* ---- life ---- */

/* False: `sentence` says why, unless the configuration is refused. */
static bool serve(struct process *process, const struct node_host *host, int shards, char *sentence,
                  size_t size)
{
    int error = 0;
    struct io *first = io_create(process->world, &error);
    CHECK(first);
    if (process->run->plan.has_apps) io_sim_look_cost(first, process->run->plan.look_cost_us);
    if (!process_configure(process, first, shards)) {
        io_destroy(first);
        return false;
    }
    process->node = start_node(host, &process->config, first, process->run->plan.partition_limit);
    if (!process->node) io_destroy(first);
    if (!process->node && roles_are_omitted(process)) config_free(&process->config);
    if (process->node && process->node->log)
        process->node->log->segment_bytes = process->run->plan.segment_bytes;
    if (process->node && process->node->cluster) process->node->cluster->crdt.context = process;
    if (process->node) process_announce(process, PROCESS_CREATED);
    return process->node && start_serving(process->node, sentence, size) == 0 &&
           start_loading(process->node, &process->config, sentence, size);
}

bool process_start(struct process *process, int shards)
{
    struct run *run = process->run;
    static const struct node_host hooks = {.io_create = host_io_create,
                                           .io_destroy = host_io_destroy,
                                           .actor_start = host_start,
                                           .actor_join = host_join,
                                           .log = host_log,
                                           .executed = host_executed,
                                           .record = host_record,
                                           .mail_late = host_mail_late,
                                           .point = host_point};
    struct node_host host = hooks;
    host.context = process;
    if (run->plan.log || run->plan.has_apps) {
        host.log_start = host_log_start;
        host.log_join = host_log_join;
    }
    if (run->plan.is_cluster) {
        host.cluster_start = host_cluster_start;
        host.cluster_join = host_cluster_join;
    }
    if (run->depot || run->store) {
        host.archive_start = host_archive_start;
        host.archive_join = host_archive_join;
        host.environment = depot_environment(run);
    }
    if (run->plan.has_apps) host.thread_start = host_thread_start;
    if (run->plan.has_telemetry) {
        host.telemetry_start = host_telemetry_start;
        host.telemetry_join = host_telemetry_join;
    }
    CHECKERS_CALL(run, on_launch, process, &host);
    char sentence[256] = "";
    struct heap *heap = heap_use(&process->heap);
    process->heap_before = process->heap;
    bool serves = serve(process, &host, shards, sentence, sizeof sentence);
    heap_use(heap);
    if (depot_expects_refusal(process) && !process->node) return process_start(process, shards);
    if (!process->node && roles_are_omitted(process)) { /* its operator restores the lines */
        process->restart_at_us = run_now_us(run) + run_draw_us(run, 1000000);
        return false;
    }
    if (!serves) {
        if (process->node && ((run->plan.world_rate[IO_SIM_NET_LISTEN_ERROR] && strstr(sentence, "listen")) ||
                              (run->plan.log_fails && strstr(sentence, "Cannot use the data directory")))) {
            process_crash(process);
            process->restart_at_us = run_now_us(run) + run_draw_us(run, 2000000);
            if (!process->next_shards) process->next_shards = shards;
            return false;
        }
        run_fail(run, ORACLE_LIVENESS, NULL, "node %d does not start: %s", process->index, sentence);
        return false;
    }
    process->node->io_name = "simulated";
    if (run->plan.has_apps) process->app_io = io_create(process->world, &(int){0});
    process->up = true;
    process->has_served = false;
    process->life++;
    process->started_us = run_now_us(run);
    memset(process->free_at_us, 0, sizeof process->free_at_us);
    process->paused_until_us = 0;
    process->failing = NULL;
    process_announce(process, PROCESS_STARTED);
    process->shards_end = shards;
    for (int i = 0; i < SHARDS_MAX; i++) {
        process->running[i] = i < shards;
        process->lying[i] = false;
        process->priority[i] = (uint32_t)prng_next(&run->schedule);
        process->slow_factor[i] = 1;
    }
    TRACE(run->trace, node, run_now_us(run) - run->start_us,
          process->life > 1 ? TRACE_NODE_RESTART : TRACE_NODE_START, process->index, shards, "");
    return true;
}

static void go_down(struct process *process)
{
    if (process->app_io) io_destroy(process->app_io);
    process->app_io = NULL;
    process->up = false;
    process->stop_asked_us = 0;
}

/* As after a kill: nothing of the program runs any more. Its memory stays, as there is nobody who could take
 * its half-done work apart; a run is a process of its own. */
void process_crash_as(struct process *process, enum io_sim_crash how, bool vanish)
{
    struct run *run = process->run;
    TRACE(run->trace, node, run_now_us(run) - run->start_us, TRACE_NODE_CRASH, process->index, 0, "killed");
    process_heal_allocation(process);
    turns_drop(process);
    process->loses_power = how == IO_SIM_POWER_LOSS;
    if (process->loses_power) process->unpowered_life = process->life;
    process_announce(process, PROCESS_CRASHES);
    io_sim_node_crash(process->world, how, vanish);
    for (int i = 0; i < SHARDS_MAX; i++)
        if (process->node->shards[i]) io_destroy(shard_io(process->node->shards[i]));
    helpers_drop(process);
    if (process->node->log) io_destroy(process->node->log->io);
    if (process->node->cluster) io_destroy(process->node->cluster->io);
    if (process->node->archive) { /* it has stacks */
        io_destroy(archive_io(process->node->archive));
        archive_destroy(process->node->archive);
        process->node->archive = NULL;
    }
    if (process->node->telemetry) io_destroy(process->node->telemetry->io);
    process->running[RUN_TELEMETRY] = false;
    process->running[RUN_LOG] = process->running[RUN_CLUSTER] = process->running[RUN_ARCHIVE] = false;
    go_down(process);
    process_announce(process, PROCESS_ENDED);
}

void process_crash(struct process *process)
{
    struct run *run = process->run;
    bool vanish = prng_below(&run->faults, run->plan.is_churn ? 20 : 4) == 0,
         power = prng_below(&run->faults, 2);
    process_crash_as(process, power ? IO_SIM_POWER_LOSS : IO_SIM_KILL, vanish);
}

void process_stop(struct process *process)
{
    process->stop_asked_us = run_now_us(process->run);
    process->stop_held = 0;
    node_stop(process->node, 0);
}

/* When all shards have ended the others are told to: what has been changed goes to the peers, and becomes durable. */
bool process_has_stopped(const struct process *process)
{
    for (int i = 0; i < SHARDS_MAX; i++)
        if (process->running[i]) return false;
    if (process->running[RUN_CLUSTER] && !atomic_load(&process->node->cluster->stop))
        peers_stop(process->node);
    if (process->running[RUN_CLUSTER]) return false;
    bool persists = process->running[RUN_LOG] || process->running[RUN_ARCHIVE];
    if (persists && !atomic_load(&process->node->log->stop)) persist_stop(process->node);
    if (!persists) telemetry_stop(process->node);
    return !persists && !process->running[RUN_TELEMETRY] && !helpers_run(process);
}

void process_end(struct process *process)
{
    struct run *run = process->run;
    struct io *first = shard_io(process->node->shards[0]);
    TRACE(run->trace, node, run_now_us(run) - run->start_us, TRACE_NODE_STOP, process->index, 0, "");
    process_heal_allocation(process);
    process_announce(process, PROCESS_STOPS);
    start_undo(process->node);
    io_destroy(first);
    config_free(&process->config);
    go_down(process);
}

bool process_reap(struct process *process)
{
    if (!process_has_stopped(process)) return false;
    process_end(process);
    process_announce(process, PROCESS_ENDED);
    return true;
}

int process_shards(const struct process *process)
{
    return atomic_load(&process->node->shard_count);
}

bool process_reshards(const struct process *process)
{
    return process->up && atomic_load(&process->node->resharding);
}

bool process_serves(const struct process *process)
{
    const struct node *node = process->node;
    if (!process->up || atomic_load(&node->stop)) return false;
    return node->cluster ? cluster_takes_clients(node->cluster) : !load_is_under_way(node);
}

bool process_has_served(const struct process *process)
{
    return process_serves(process) ||
           (process->up && process->has_served && !atomic_load(&process->node->stop));
}

bool process_stores(const struct process *process)
{
    return process->run->plan.logs[process->index] != PLAN_KEEPS_NOTHING || process->run->store;
}

bool process_is_preempted(const struct process *process)
{
    for (int i = 0; i < process->shards_end; i++)
        if (turn_is_open(process, i)) return true;
    return false;
}
