/* Processes: the production node on the simulated world, and what can happen to a process. */
#include "base/crc.h"
#include "sim/oracle/evals.h"
#include "sim/oracle/reply_text.h"
#include "sim/oracle/listen.h"
#include "sim/oracle/clocks.h"
#include "sim/oracle/peers.h"
#include "sim/oracle/promises.h"
#include "sim/oracle/writes.h"
#include "sim/run/depot.h"
#include "sim/run/run.h"
#include "sim/nemesis/sites.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "persist/archive/archive.h"
#include "persist/archive/coverage.h"
#include "base/span.h"
#include "cluster/cluster.h"
#include "persist/wal/recover.h"
#include "server/start.h"
#include "session/session.h"
#include "shard/inspect.h"
#include "shard/take.h"
#include "persist/shard/load.h"
#include "cluster/shard/peers.h"
#include "persist/shard/persist.h"
#include "sim/oracle/figures.h"
#include "sim/oracle/statistics.h"
#include "sim/oracle/units.h"
#include "sim/host/heap.h"
#include "sim/plan/tuning.h"
#include "sim/trace/story.h"
#include "telemetry/recorder.h"
#include "telemetry/telemetry.h"

/* Of heap, when there are no keys, and what clients take is left out: the fixed structures, and room for the rest. */
#define HEAP_NODE  (135312 + PARTITION_COUNT * 16 * (int64_t)sizeof(struct keyspace))
#define HEAP_SHARD 20156 /* and shard_inspect_size() */
#define HEAP_ARCHIVE (700000 + 4 * (int64_t)sizeof(struct coverage)) /* three manifests and its own; without its objects */
#define HEAP_REQUESTS  (3 << 20) /* that wait for a receiver */
#define HEAP_TELEMETRY 200000 /* and the recorder */
#define HEAP_SAMPLES   20000  /* of each shard */

#define MINUTE_US      INT64_C(60000000)
#define STOP_US        INT64_C(20000000)
#define STORY_PAUSE_US 100000 /* and a little */
#define FEW_KEYS       3      /* what partitions that others hold may have at the moment */

static int64_t partition_bytes(const struct process *process)
{
    int64_t sum = 0;
    for (int i = 0; i < PARTITION_COUNT; i++) sum += (int64_t)partition_memory(process->node->partitions[i]);
    return sum;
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
    (void)context;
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
static void recover(struct process *process);

static bool host_log_start(void *context, struct log *log)
{
    struct process *process = context;
    log->now_us = io_monotonic_us(log->io);
    process->running[RUN_LOG] = true;
    process->lying[RUN_LOG] = false;
    struct heap *heap = heap_use(NULL);
    if (process->node->archive && process->kept) recover(process); /* only now it knows what it has */
    heap_use(heap);
    return true;
}
/* process_has_stopped() sees whether it has ended. */
static void host_log_join(void *context, struct log *log)
{
    (void)context;
    (void)log;
}
static bool host_cluster_start(void *context, struct cluster *cluster)
{
    struct process *process = context;
    (void)cluster;
    process->running[RUN_CLUSTER] = true;
    process->lying[RUN_CLUSTER] = false;
    return true;
}
static void host_cluster_join(void *context, struct cluster *cluster) /* the same */
{
    (void)context;
    (void)cluster;
}
static bool host_archive_start(void *context, struct archive *archive)
{
    struct process *process = context;
    process->running[RUN_ARCHIVE] = true;
    process->lying[RUN_ARCHIVE] = false;
    return true;
}
static void host_archive_join(void *context, struct archive *archive) {} /* the same */
static bool host_telemetry_start(void *context, struct telemetry *telemetry)
{
    struct process *process = context;
    process->running[RUN_TELEMETRY] = true;
    process->lying[RUN_TELEMETRY] = false;
    return true;
}
static void host_telemetry_join(void *context, struct telemetry *telemetry) {} /* the same */
static void host_ended(void *context, const struct session *session)
{
    struct process *process = context;
    struct heap *heap = heap_use(NULL);
    listen_ended(process, session->id);
    if (session->flags & SESSION_PEER_END && !process->stop_asked_us && !process->run->stopping)
        link_ended(context, session->id, session->address, session->bytes_in);
    heap_use(heap);
}
/* A hundredth above the limit it is room, too, and so is what others are evicting (memory.c). */
static void note_room(struct process *process)
{
    int64_t limit = process->memory_limit, used = atomic_load(&process->node->budget.used_bytes);
    if (used <= limit + limit / 100 || process_reclaims(process)) process->room_tick = ++process->run->tick;
}

static void host_point(void *context, const struct shard *shard, enum node_point point)
{
    struct process *process = context;
    struct heap *heap = heap_use(NULL);
    if (process->memory_faults) note_room(process); /* another shard may end the backlog before this one runs on */
    turn_point(context, shard_index(shard), point);
    heap_use(heap);
}
static void has_loaded(struct process *process)
{
    process->reloaded_ms = io_sim_realtime_us(process->world) / 1000;
    process->loads_until_us = run_now_us(process->run);
    process->is_restored = process->kept != NULL;
}

static void host_log(void *context, enum config_log level, const char *sentence)
{
    struct process *process = context;
    struct heap *heap = heap_use(NULL);
    if (process->run->options.follow) story_sentence(process, sentence);
    if (strncmp(sentence, "DB loaded from disk", 19) == 0) /* what was dead has been left out */
        has_loaded(process);
    if (strncmp(sentence, "Slow script detected", 20) == 0) process->busy_tick = ++process->run->tick;
    TRACE(process->run->trace, log, run_now_us(process->run) - process->run->start_us, process->index,
          (int)level, sentence);
    heap_use(heap);
}

/* CONFIG SET has run on all shards, and nobody else asks them anything now: all have the same values. */
static void check_config_set(struct process *process, const struct session *session,
                             const struct command_context *ctx)
{
    struct node *node = process->node;
    int shards = atomic_load(&node->shard_count);
    if (atomic_load(&node->resharding)) return; /* new shards get theirs when nobody asks without them */
    for (int i = 0; i < SHARDS_MAX; i++)        /* also those that leave */
        for (const struct session *s = process->running[i] ? shard_sessions(node->shards[i]) : NULL; s;
             s = s->all_next)
            if (s->scatter && s != session) return;
    for (int word = 2; word + 1 < ctx->argc; word += 2) {
        struct config_text first = {0}, other = {0};
        if (!config_get_one(shard_config(node->shards[0]), ctx->argv[word], &first)) continue;
        for (int i = 1; i < shards; i++) {
            config_get_one(shard_config(node->shards[i]), ctx->argv[word], &other);
            if (strcmp(first.ptr, other.ptr) != 0)
                run_fail(process->run, ORACLE_CONFIG, NULL,
                         "node %d: after CONFIG SET shard 0 has %.*s at '%s', shard %d at '%s'",
                         process->index, (int)ctx->argv[word].len, ctx->argv[word].ptr, first.ptr, i,
                         other.ptr);
            config_text_set(&other, SLICE(""));
        }
        config_text_set(&first, SLICE(""));
    }
}

/* What a command's answer tells of: the first key's partition. WATCH tells nothing. */
static struct kept_change shown_by(const struct process *process, const struct command_context *ctx)
{
    int key = ctx->command->key_first;
    if (!process->kept || key <= 0 || key >= ctx->argc || ctx->command->handler == cmd_watch) return (struct kept_change){0};
    return kept_newest(process->kept, PARTITION_OF_SLOT(key_slot(ctx->argv[key].ptr, ctx->argv[key].len)));
}

static void host_executed(void *context, const struct shard *shard, const struct session *session,
                          const struct command_context *ctx, size_t reply_start)
{
    struct process *process = context;
    struct heap *heap = heap_use(NULL);
    char *copy;
    struct slice reply = reply_text(ctx->reply, reply_start, &copy);
    process->executed_us = run_now_us(process->run);
    statistics_count(process->statistics, ctx, reply_start);
    units_executed(process, shard, session, ctx, reply_start);
    if (process->run->promises) promises_executed(process, ctx->argv, ctx->argc);
    char complaint[300];
    if (strcmp(ctx->command->full_name, "client|pause") ==
        0) { /* of a story, or the fault's, which has told */
        int64_t until_us = run_now_us(process->run) + STORY_PAUSE_US;
        if (until_us > process->run->hindered_until_us) process->run->hindered_until_us = until_us;
    }
    if (process->run->quiet && strcmp(ctx->command->full_name, "info") == 0 &&
        !statistics_agree(process->statistics, reply, complaint, sizeof complaint))
        run_fail(process->run, ORACLE_AUDIT, NULL, "node %d: %s", process->index, complaint);
    link_executed(process, &(struct execution){.session_id = session->id,
                                               .address = session->address,
                                               .argv = ctx->argv,
                                               .argc = ctx->argc,
                                               .db = ctx->db,
                                               .resp = ctx->reply->resp,
                                               .shard = shard_index(shard),
                                               .in_multi = ctx->in_script ? session->multi.running : ctx->in_multi,
                                               .in_script = ctx->in_script,
                                               .is_cut = ctx->reply->failed,
                                               .takes_memory = ctx->command->flags & COMMAND_DENYOOM,
                                               .used_bytes = atomic_load(&process->node->budget.used_bytes),
                                               .now_ms = ctx->now_ms,
                                               .made = process->made[shard_index(shard)],
                                               .shown = shown_by(process, ctx),
                                               .reply = reply});
    process->made[shard_index(shard)] = (struct kept_change){0};
    if (process->memory_faults) note_room(process); /* what clients hold may come and go within a turn */
    if (ctx->command->handler == cmd_config_set && session->scatter) check_config_set(process, session, ctx);
    free(copy);
    heap_use(heap);
}

static int db_of(const struct process *process, const struct record *record)
{
    const struct partition *partition = process->node->partitions[record->partition];
    for (int db = 0; db < partition->databases; db++)
        if (partition->keyspace_of_db[db] == record->keyspace) return db;
    return 0;
}

static uint64_t process_keys(const struct process *process)
{
    uint64_t keys = 0;
    for (int i = 0; i < PARTITION_COUNT; i++) {
        const struct partition *partition = process->node->partitions[i];
        for (uint8_t db = 0; db < partition->databases; db++) keys += partition_keys(partition, db);
    }
    return keys;
}

/* Follows whether there are few keys: only what deletes makes them few, and then anything makes them more. */
static void note_keys(struct process *process, const struct record *record)
{
    if (!process->few_keys && record->op != RECORD_KEY_DELETE) return;
    bool few = process_keys(process) <= FEW_KEYS;
    if (few || process->few_keys) process->few_keys_us = run_now_us(process->run);
    process->few_keys = few;
}

/* Has there been a moment since then at which there was nothing to evict? */
bool process_may_refuse(const struct process *process, int64_t since_us)
{
    return process->few_keys || process->few_keys_us >= since_us || process_keys(process) <= FEW_KEYS;
}

static int64_t uncounted_bytes(const struct process *process);

static int64_t least_limit(const struct process *process)
{
    int64_t limit = INT64_MAX;
    for (int i = 0; i < process->shards_end; i++) {
        if (!process->running[i]) continue;
        int64_t bytes = (int64_t)shard_config(process->node->shards[i])->maxmemory_bytes;
        if (bytes && bytes < limit) limit = bytes;
    }
    return limit;
}

bool process_may_evict(const struct process *process)
{
    int64_t used = atomic_load(&process->node->budget.used_bytes), limit = least_limit(process);
    int64_t unknown = process->shards_end *
                      MEMORY_UNCOUNTED_MAX; /* what those who have no limit yet may keep to themselves */
    return used + uncounted_bytes(process) + unknown > limit;
}

/* Evicted: is there need for it, or was there when the shard that does it stopped last? What is accounted
 * changes when the key has gone. */
static void judge_eviction(struct process *process, struct slice key)
{
    struct turn *turn = process->run->turn;
    bool had_need = turn && turn->may_evict;
    if (turn) turn->may_evict = false;
    if (had_need || process_may_evict(process)) return;
    if (process->run->plan.is_cluster && process->failing) return; /* a member drops a key that it cannot keep whole */
    struct trace_place place = {.client = -1, .node = process->index, .shard = -1, .key = key};
    run_fail(process->run, ORACLE_MEMORY, &place,
             "node %d evicts a key, but of %" PRId64 " bytes only %" PRId64 " are in use", process->index,
             least_limit(process), (int64_t)atomic_load(&process->node->budget.used_bytes));
}

/* Below which all shards know that memory has to stay; INT64_MAX when one does not. */
int64_t process_memory_limit(const struct process *process)
{
    int64_t limit = 0;
    for (int i = 0; i < process->shards_end; i++) {
        if (!process->running[i]) continue;
        int64_t bytes = (int64_t)shard_config(process->node->shards[i])->maxmemory_bytes;
        if (!bytes) return INT64_MAX;
        if (bytes > limit) limit = bytes;
    }
    return limit;
}

/* Twice per turn: since when is the limit what it is, and when was there room last? */
void process_look_at_memory(struct process *process)
{
    if (!process->memory_faults) return;
    int64_t limit = process_memory_limit(process);
    if (limit != process->memory_limit) process->limit_tick = ++process->run->tick;
    process->memory_limit = limit;
    note_room(process);
}

/* What units have changed that have not ended: it will get its epoch. */
static struct bitmap256 open_changes(const struct process *process)
{
    struct bitmap256 all = {0};
    for (int i = 0; i < process->shards_end; i++) {
        const struct shard *shard = process->running[i] ? process->node->shards[i] : NULL;
        if (!shard) continue;
        all = bitmap_or(all, persist_uncommitted(shard));
        for (const struct session *s = shard_sessions(shard); s; s = s->all_next)
            all = bitmap_or(all, s->multi.unit.changed);
    }
    return all;
}

/* What was changed before a run of the log began, and told to nobody, is in the run's image. */
void process_look_at_log(struct process *process)
{
    const struct log *log = process->node->log;
    if (!process->kept || log->state != LOG_ON || log->segment.name.run == process->log_run) return;
    if (!process->log_begins) process->log_begins = log->written;
    if (atomic_load(&process->node->script)) return; /* it may have changed anything, and has not ended */
    process->log_run = log->segment.name.run;
    const struct bitmap256 open = open_changes(process);
    for (uint16_t p = 0; p < PARTITION_COUNT; p++)
        if (!bitmap_has(&open, p))
            kept_ended(process->kept, p, process->log_begins, run_now_us(process->run));
    process->log_begins = 0;
}

static void host_logged(void *context, uint16_t partition, uint64_t epoch)
{
    struct process *process = context;
    if (epoch == UINT64_MAX) return; /* a unit that was given up: it is lost */
    struct heap *heap = heap_use(NULL);
    if (process->kept) kept_ended(process->kept, partition, epoch, run_now_us(process->run));
    if (process->run->promises) promises_logged(process, partition, epoch);
    heap_use(heap);
}

/* Commands are judged by what they answer; records tell what goes without one. */
static void host_record(void *context, const struct record *record)
{
    struct process *process = context;
    if (process->run->options.follow) story_record(process, record);
    if (load_is_under_way(process->node)) return;
    struct heap *heap = heap_use(NULL);
    if (process->run->peers) peers_changed(process, record, (uint8_t)db_of(process, record));
    int64_t reason = RECORD_DELETED, now_ms = process->node->partitions[record->partition]->env->now_ms;
    struct kept_change change = {0}, *made = &process->made[process->run->turn->shard], before = *made;
    if (process->kept) change = *made = kept_change(process->kept, record->partition);
    if (process->run->plan.demands_room) note_keys(process, record);
    if (record->op == RECORD_KEY_DELETE && record->args[0].len == sizeof reason) {
        memcpy(&reason, record->args[0].ptr, sizeof reason);
        process->statistics->expired_keys += reason == RECORD_EXPIRED;
        process->statistics->evicted_keys += reason == RECORD_EVICTED;
        const struct shard *shard = process->node->shards[process->run->turn->shard];
        bool is_replicated = process->run->rotten || (process->node->cluster && peers_state(shard)->is_visiting);
        if (reason == RECORD_EVICTED && !is_replicated) judge_eviction(process, record->key);
        if (reason == RECORD_EXPIRED || reason == RECORD_EVICTED)
            link_removed(process, now_ms, db_of(process, record), record->key, NULL, reason == RECORD_EVICTED, change);
    } else if (record->op == RECORD_HASH_REMOVE && record->args[1].len == sizeof reason) {
        memcpy(&reason, record->args[1].ptr, sizeof reason);
        process->statistics->expired_fields += reason == RECORD_EXPIRED;
        if (reason == RECORD_EXPIRED)
            link_removed(process, now_ms, db_of(process, record), record->key, &record->args[0], false, change);
    }
    /* No command's change. What has run empty belongs to the one before: that may be a field that has expired. */
    if (reason == RECORD_EXPIRED || reason == RECORD_EVICTED || reason == RECORD_EMPTIED) *made = before;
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

/* The process that this one knows by the name of a node: twins know each other. */
static int seed_for(const struct process *process, int node)
{
    const struct run *run = process->run;
    for (int i = run->plan.nodes; process->twin_of && i < run->plan.nodes + run->twins; i++)
        if (run->processes[i].twin_of->index == node) return i;
    return node;
}

static bool load_config(struct process *process, struct io *io, int shards)
{
    const struct plan *plan = &process->run->plan;
    char shards_text[16], memory_text[32], ints_text[16], entries_text[16], busy_text[16];
    snprintf(busy_text, sizeof busy_text, "%d", plan->busy_ms);
    snprintf(ints_text, sizeof ints_text, "%d", plan->set_ints_max ? plan->set_ints_max : 512);
    snprintf(entries_text, sizeof entries_text, "%d", plan->list_entries_max ? plan->list_entries_max : -2);
    snprintf(shards_text, sizeof shards_text, "%d", shards);
    snprintf(memory_text, sizeof memory_text, "%" PRId64, plan->maxmemory);
    char id_text[16] = "0", seeds_text[PLAN_NODES_MAX * 16] = "", name[16], wait_text[16];
    snprintf(wait_text, sizeof wait_text, "%d", plan->start_wait_ms);
    if (plan->is_cluster) {
        snprintf(id_text, sizeof id_text, "%d", (process->twin_of ? process->twin_of : process)->index + 1);
        io_sim_net_peer_port(process->world, 7000);
    }
    for (int i = 0, n = 0; i < plan->nodes; i++)
        n += snprintf(seeds_text + n, sizeof seeds_text - (size_t)n, "%snode-%d:7000", i ? "," : "", seed_for(process, i));
    snprintf(name, sizeof name, "node-%d", process->index);
    static char *const compressions[] = {"no", "yes", "auto"};
    char *argv[] = {"weft-server",
                    "--port",
                    "6379",
                    "--tls-port",
                    plan->tls_percent ? "6380" : "0",
                    "--bind",
                    "0.0.0.0",
                    "--protected-mode",
                    "no",
                    "--shards",
                    shards_text,
                    "--maxmemory",
                    memory_text,
                    "--maxmemory-policy",
                    (char *)plan->policy_name,
                    "--set-max-intset-entries",
                    ints_text,
                    "--list-max-listpack-size",
                    entries_text,
                    "--busy-reply-threshold",
                    busy_text,
                    "--acllog-max-len", /* what it holds is no leak */
                    "8",
                    "--commandlog-large-request-max-len",
                    "1",
                    "--commandlog-large-reply-max-len",
                    "1",
                    "--enable-debug-command",
                    "yes",
                    "--appendonly",
                    plan->log > PLAN_SAVES ? "yes" : "no",
                    "--appendfsync",
                    plan->log > PLAN_SAVES ? (char *)plan_log_names[plan->log] : "everysec",
                    "--save",
                    plan->saves ? "20 1" : "",
                    "--cluster-node-id",
                    id_text,
                    "--cluster-port",
                    "7000",
                    "--cluster-seeds",
                    seeds_text,
                    "--cluster-announce-ip",
                    name,
                    "--cluster-start-wait-ms",
                    wait_text,
                    "--consistency",
                    plan->is_causal ? "causal" : "eventual",
                    "--cluster-compression",
                    compressions[plan->compression[process->index]],
                    "--track-hot-keys",
                    plan->has_telemetry ? "yes" : "no",
                    "--track-big-keys",
                    plan->has_telemetry ? "yes" : "no",
                    "--statsd-address",
                    plan->has_spans ? "localhost" : "",
                    "--otlp-endpoint",
                    plan->has_spans ? "http://localhost:4318" : "",
                    "--trace-sample",
                    plan->has_spans ? "0.25" : "0",
                    "--telemetry-keys",
                    process->index % 2 ? "no" : "yes",
                    "--cluster-secret",
                    "of this simulation"};
    struct config_arguments arguments;
    char fatal[CONFIG_FATAL_MAX];
    char *words[ARRAY_LEN(argv) + DEPOT_WORDS_MAX];
    int count = ARRAY_LEN(argv);
    memcpy(words, argv, sizeof argv);
    if (process->run->depot && !process->twin_of) count += depot_words(process, words + count);
    config_arguments_parse(&arguments, count, words);
    bool loaded = start_load_config(&process->config, io, &arguments, NULL, fatal);
    config_arguments_free(&arguments);
    if (!loaded) run_fail(process->run, ORACLE_LIVENESS, NULL, "the configuration is refused: %s", fatal);
    if (loaded && plan->tuning_seed) tuning_draw(process->run, &process->config);
    return loaded;
}

static int64_t draw_us(struct run *run, int64_t most)
{
    /* Log-uniform from 1 ms: short ones are as interesting as long ones. */
    int64_t length = most;
    while (length > 1000 && prng_below(&run->faults, 3) != 0) length /= 2;
    return 1 + (int64_t)prng_below(&run->faults, (uint64_t)length);
}

/* False: `sentence` says why, unless the configuration is refused. */
static bool serve(struct process *process, const struct node_host *host, int shards, char *sentence,
                  size_t size)
{
    int error = 0;
    struct io *first = io_create(process->world, &error);
    CHECK(first);
    if (!load_config(process, first, shards)) return false;
    process->node = start_node(host, &process->config, first, process->run->plan.partition_limit);
    if (process->node && process->node->log)
        process->node->log->segment_bytes = process->run->plan.segment_bytes;
    if (process->node && process->node->cluster) peers_process_starts(process);
    return process->node && start_serving(process->node, sentence, size) == 0 &&
           start_loading(process->node, &process->config, sentence, size);
}

/* What was durable has to be there. */
static void recover(struct process *process)
{
    const struct log_place *place = &process->node->found->place;
    uint64_t epoch = place->epoch;
    int64_t at_us;
    if (process->run->depot) depot_recovered(process, epoch);
    if (kept_next(process->kept, epoch, &at_us) <= process->durable)
        run_fail(process->run, ORACLE_DURABILITY, NULL,
                 "node %d: epoch %" PRIu64 " was durable, but the restart has found %" PRIu64 " as the last one",
                 process->index, process->durable, epoch);
    if (process->durable > epoch) process->durable = epoch; /* the numbers of empty epochs come again */
    process->log_run = place->segment.run;
    process->log_begins = 0;
    process->loads_until_us = load_is_under_way(process->node) ? INT64_MAX : 0;
    memset(process->made, 0, sizeof process->made);
    link_process_recovered(process, epoch);
}

#define LOSS_US 1500000 /* a second, and what actors need to see that it has passed */

/* After a failure nothing is promised, and writes are refused. */
bool process_told_early(const struct process *process, const struct op *op)
{
    const struct log *log = process->kept && process->up ? process->node->log : NULL;
    int64_t since_us;
    if (!log || atomic_load(&log->error)) return false;
    uint64_t durable = atomic_load(&log->durable);
    if (kept_epoch(process->kept, op->shown) <= durable) return false; /* of what it shows nothing can be lost */
    if (process->run->plan.log == PLAN_LOG_ALWAYS) return true;
    if (durable < process->durable) durable = process->durable; /* the log has not gone on from what it has found yet */
    return process->run->plan.log == PLAN_LOG_EVERYSEC && kept_next(process->kept, durable, &since_us) != UINT64_MAX &&
           process->run->hindered_until_us < since_us && op->executed_us > since_us + LOSS_US;
}

/* It is about to end, in whatever way. */
static void note_durable(struct process *process, bool keeps_all)
{
    const struct log *log = process->node->log;
    uint64_t durable = log ? atomic_load(&log->durable) : 0;
    if (durable > process->durable) process->durable = durable;
    if (!process->node->cluster) return;
    writes_process_ends(process);
    promises_process_ends(process, keeps_all ? UINT64_MAX : durable);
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
                                           .point = host_point,
                                           .ended = host_ended};
    free(process->statistics);
    evals_free(process->evals);
    process->evals = evals_begin();
    process->statistics = calloc(1, sizeof *process->statistics);
    CHECK(process->statistics);
    struct node_host host = hooks;
    host.context = process;
    if (run->plan.log) {
        host.log_start = host_log_start;
        host.log_join = host_log_join;
        host.logged = host_logged;
    }
    if (run->plan.is_cluster) {
        host.cluster_start = host_cluster_start;
        host.cluster_join = host_cluster_join;
    }
    if (run->depot) {
        host.archive_start = host_archive_start;
        host.archive_join = host_archive_join;
        host.environment = depot_environment(run);
    }
    if (run->plan.has_telemetry) {
        host.telemetry_start = host_telemetry_start;
        host.telemetry_join = host_telemetry_join;
        figures_begin(process);
    }
    char sentence[256] = "";
    struct heap *heap = heap_use(&process->heap);
    process->heap_before = process->heap;
    bool serves = serve(process, &host, shards, sentence, sizeof sentence);
    heap_use(heap);
    if (!serves) {
        if (process->node && ((run->plan.world_rate[IO_SIM_NET_LISTEN_ERROR] && strstr(sentence, "listen")) ||
                              (run->plan.log_fails && strstr(sentence, "Cannot use the data directory")))) {
            process_crash(process);
            process->restart_at_us = run_now_us(run) + draw_us(run, 2000000);
            if (!process->next_shards) process->next_shards = shards;
            return false;
        }
        run_fail(run, ORACLE_LIVENESS, NULL, "node %d does not start: %s", process->index, sentence);
        return false;
    }
    if (process->kept && !run->depot) recover(process);
    if (process->kept && run->depot) process->loads_until_us = INT64_MAX;
    process->node->io_name = "simulated";
    process->up = true;
    process->life++;
    process->started_us = run_now_us(run);
    process->served_us = 0;
    process->has_met_cluster = process->met_wrong_clock = false;
    memset(process->free_at_us, 0, sizeof process->free_at_us);
    process->paused_until_us = 0;
    process->failing = NULL;
    limits_begin(process);
    process->few_keys = true;
    process->empty_bytes = partition_bytes(process);
    process->memory_faults |= run->plan.maxmemory > 0;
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

static void heal_allocation(struct process *process)
{
    if (process->failing) slab_inject_failure(&process->failing->slab, 0, false);
    process->failing = NULL;
}

/* As after a kill: nothing of the program runs any more. Its memory stays, as there is nobody who could take
 * its half-done work apart; a run is a process of its own. */
void process_crash(struct process *process)
{
    struct run *run = process->run;
    TRACE(run->trace, node, run_now_us(run) - run->start_us, TRACE_NODE_CRASH, process->index, 0, "killed");
    bool vanish = prng_below(&run->faults, run->plan.is_churn ? 20 : 4) == 0, power = prng_below(&run->faults, 2);
    heal_allocation(process);
    turns_drop(process);
    note_durable(process, false);
    io_sim_node_crash(process->world, power ? IO_SIM_POWER_LOSS : IO_SIM_KILL, vanish);
    for (int i = 0; i < SHARDS_MAX; i++)
        if (process->node->shards[i]) io_destroy(shard_io(process->node->shards[i]));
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
    process->up = false;
    process->stop_asked_us = 0;
    if (!process->twin_of) link_process_crashed(process);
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
    if (process->running[RUN_CLUSTER] && !atomic_load(&process->node->cluster->stop)) peers_stop(process->node);
    if (process->running[RUN_CLUSTER]) return false;
    bool persists = process->running[RUN_LOG] || process->running[RUN_ARCHIVE];
    if (persists && !atomic_load(&process->node->log->stop)) persist_stop(process->node);
    if (!persists) telemetry_stop(process->node);
    return !persists && !process->running[RUN_TELEMETRY];
}

void process_end(struct process *process)
{
    struct run *run = process->run;
    struct io *first = shard_io(process->node->shards[0]);
    TRACE(run->trace, node, run_now_us(run) - run->start_us, TRACE_NODE_STOP, process->index, 0, "");
    heal_allocation(process);
    /* This stop is SHUTDOWN NOSAVE: unlike SIGTERM it does not wait for the log's first image. */
    bool logs = run->depot ? !atomic_load(&process->node->loading.is_held) && atomic_load(&process->node->log->durable)
                           : run->plan.log > PLAN_SAVES;
    note_durable(process, logs && !atomic_load(&process->node->log->error) && atomic_load(&process->node->log->has_base));
    if (run->depot) depot_stopped(process);
    if (process->kept && logs && !atomic_load(&process->node->log->error)) /* an orderly stop loses nothing */
        process->durable = kept_last(process->kept);
    start_undo(process->node);
    io_destroy(first);
    config_free(&process->config);
    process->up = false;
    process->stop_asked_us = 0;
}

/* ---- faults ---- */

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
    heal_allocation(process);
    if (load_is_under_way(process->node)) return; /* that would be its end */
    unsigned partition = (unsigned)prng_below(&run->faults, PARTITION_COUNT);
    if (run->plan.is_cluster) partition = peers_starve(run, partition);
    process->failing = process->node->partitions[partition];
    process->memory_faults = true;
    bool forever = prng_below(&run->faults, 2);
    slab_inject_failure(&process->failing->slab, 1 + prng_below(&run->faults, 20), forever);
    process->failing_until_us = run_now_us(run) + draw_us(run, 5000000);
    fault_traced(run, FAULT_ALLOCATION, process, -1, -1, process->failing_until_us - run_now_us(run));
}

static void set_memory_edge(struct run *run, struct process *process)
{
    char line[64];
    int64_t used = atomic_load(&process->node->budget.used_bytes);
    int64_t data = partition_bytes(process) - process->empty_bytes; /* what can go */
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
        tell_operator(run, FAULT_CONFIG, process, of_telemetry[prng_below(&run->faults, ARRAY_LEN(of_telemetry))]);
    else
        tell_operator(run, FAULT_CONFIG, process, lines[prng_below(&run->faults, ARRAY_LEN(lines))]);
}

static void save(struct run *run, struct process *process)
{
    static const char *const lines[] = {"BGSAVE", "BGSAVE SCHEDULE", "BGREWRITEAOF", "SAVE", "WAITAOF 0 0 10"};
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
    int64_t length = draw_us(run, 600000);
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
    return draw_us(run, run->plan.is_churn ? 400000 : 5000000);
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
    process_crash(process);
    process->restart_at_us = run_now_us(run) + draw_downtime_us(run);
    process->next_shards = 1 + (int)prng_below(&run->faults, PLAN_SHARDS_MAX);
}

static void fire(struct run *run, enum process_fault fault)
{
    struct process *process = any_process(run);
    int64_t now = run_now_us(run);
    bool ends_or_clogs = fault == FAULT_CRASH || fault == FAULT_STOP || fault == FAULT_FORGET || fault == FAULT_CLOG ||
                         fault == FAULT_DISK_SWAP;
    if (!process->up || process->stop_asked_us || (run->plot.script && ends_or_clogs)) return;
    int shard = (int)prng_below(&run->faults, atomic_load(&process->node->shard_count));
    char line[IO_ADDRESS_MAX + 32];
    switch (fault) {
    case FAULT_CRASH:
        if (run->plan.process_rate[FAULT_PREEMPT] && prng_below(&run->faults, 2))
            ambush_lay(run, AMBUSH_CRASH);
        else
            process_kill(process);
        break;
    case FAULT_PAUSE:
    case FAULT_PAUSE_LONG: {
        int64_t length = draw_us(run, fault == FAULT_PAUSE ? 2000000 : 2 * MINUTE_US);
        process->paused_until_us = now + length;
        fault_traced(run, fault, process, -1, -1, length);
        break;
    }
    case FAULT_SLOW_CORE:
        process->slow_factor[shard] = 2 << prng_below(&run->faults, 10);
        process->slow_until_us[shard] = now + draw_us(run, 3000000);
        fault_traced(run, fault, process, shard, -1, process->slow_until_us[shard] - now);
        break;
    case FAULT_STARVE:
        if (run->plan.workload.families & FAMILY_NODE && prng_below(&run->faults, 2)) {
            ambush_lay(run, prng_below(&run->faults, 2) ? AMBUSH_HOLD : AMBUSH_GATHER);
            break;
        }
        process->starved_until_us[shard] = now + draw_us(run, 1000000);
        fault_traced(run, fault, process, shard, -1, process->starved_until_us[shard] - now);
        break;
    case FAULT_CLOCK_STEP: {
        int64_t step = draw_us(run, 20000000);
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
        strcat(line, prng_below(&run->faults, 3) == 0 ? "ALL" : "WRITE");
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
        if ((client->unit_at || client->litmus.in_multi) && (fault == FAULT_CLIENT_FLOOD || fault == FAULT_CLIENT_HOSTILE)) break;
        int64_t slow_us = 0;
        if (fault == FAULT_CLIENT_SLOW) slow_us = draw_us(run, 3000000);
        if (fault == FAULT_CLIENT_FLOOD) slow_us = draw_us(run, 8000000);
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
        if (!process->running[i] || !shard_inspect(process->node->shards[i]).has_stopped || process->stop_held >> i & 1)
            continue;
        process->stop_held |= UINT64_C(1) << i;
        if (prng_below(&run->faults, 2)) process->starved_until_us[i] = run_now_us(run) + draw_us(run, 40000);
    }
}

/* An orderly stop that was asked for in the middle of the run. */
static void follow_stop(struct process *process)
{
    struct run *run = process->run;
    if (run->stopping) return;
    if (run->plan.process_rate[FAULT_RESHARD]) hold_stopped(process);
    if (process_has_stopped(process)) {
        process_end(process);
        link_process_crashed(process);
        return;
    }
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
        if (process->failing && process->failing_until_us <= now) heal_allocation(process);
        if (run->plan.process_rate[FAULT_CLIENT_LIMIT]) limits_look(process);
        if (process->is_restored && process->up) process->is_restored = !check_restored(process);
        if (!run->healing) kill_script(process);
    }
    if (run->healing || run->night) return;
    for (enum ambush ambush = 0; ambush < AMBUSHES; ambush++)
        if (run->ambush_until_us[ambush] > now) ambush_strike(run, ambush);
    ambush_rush(run);
    ambush_keepers(run);
    ambush_logs(run);
    plot_go_on(run);
    if (run->plan.process_rate[FAULT_CUT]) sites_end_cuts(run);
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
        process->restart_at_us = 0;
        heal_allocation(process);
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

/* ---- looking at it ---- */

int process_shards(const struct process *process)
{
    return atomic_load(&process->node->shard_count);
}

bool process_reshards(const struct process *process)
{
    return process->up && atomic_load(&process->node->resharding);
}

static bool mail_waits(const struct node *node, int from, int to)
{
    const struct ring *ring = node->rings[from][to];
    return ring && !ring_is_empty(ring);
}

bool process_has_mail(const struct process *process, int shard)
{
    if (shard >= RUN_SHARDS_MAX) return false;
    const struct shard *s = process->node->shards[shard];
    for (int from = 0; from < shard_count_running(s); from++)
        if (from != shard && mail_waits(process->node, from, shard)) return true;
    return false;
}

static void check_pair(struct process *process, int from, int to)
{
    const struct shard *shard = process->node->shards[to];
    if (!process->running[to] || !process->lying[to] || from >= shard_count_running(shard) ||
        turn_is_open(process, from) || (shard_inspect(shard).is_new && from != 0) || !mail_waits(process->node, from, to) ||
        io_sim_ready(shard_io(shard)))
        return;
    run_fail(process->run, ORACLE_LIVENESS, NULL,
             "node %d: shard %d sleeps and nobody wakes it, while mail from shard %d waits", process->index,
             to, from);
}

/* After a turn of `shard`, which has perhaps got mail and has perhaps sent some. Who stands still in the
 * middle of a turn may still wake others. */
void process_check_mail(struct process *process, int shard)
{
    const struct node *node = process->node;
    for (int other = 0; other < SHARDS_MAX && (node->shards[other] || process->running[other]); other++) {
        if (other == shard) continue;
        check_pair(process, other, shard);
        check_pair(process, shard, other);
    }
    units_check_sleep(process);
}

/* What shards have not told the budget yet. */
static int64_t uncounted_bytes(const struct process *process)
{
    int64_t sum = 0;
    for (int i = 0; i < process->shards_end; i++)
        if (process->node->shards[i]) sum += shard_inspect(process->node->shards[i]).uncounted_bytes;
    return sum;
}

#define CATCHES_UP_US 40000

bool process_is_paused(const struct process *process)
{
    int64_t until_us = atomic_load(&process->node->pause) >> 1;
    return until_us && shard_monotonic_us(process->node->shards[0]) <= until_us + CATCHES_UP_US;
}

/* Is there more above the limit than could be evicted yet? */
bool process_reclaims(const struct process *process)
{
    return atomic_load(&process->node->budget.backlog_bytes) != 0;
}

/* Of Lua, and of the texts that it knows. */
static int64_t script_bytes(const struct process *process)
{
    const struct node_functions *functions = &process->node->functions;
    int64_t sum = (int64_t)(atomic_load(&process->node->script_bytes) + atomic_load(&functions->library_bytes) +
                            atomic_load(&functions->engine_bytes));
    for (int i = 0; i < process->shards_end; i++)
        if (process->node->shards[i]) sum += (int64_t)eval_bytes(process->node->shards[i]);
    return sum;
}

/* The budget and what shards keep to themselves are together what the node, its partitions and its clients take. */
void process_check_memory(struct process *process)
{
    const struct node *node = process->node;
    int64_t sum = atomic_load(&node->startup_bytes) + atomic_load(&node->listening_bytes) + script_bytes(process);
    int64_t used = atomic_load(&node->budget.used_bytes) + uncounted_bytes(process);
    for (int i = 0; i < PARTITION_COUNT; i++) {
        const struct partition *partition = node->partitions[i];
        sum += (int64_t)partition->counted_bytes;
        if (take_word(node, partition) == 0 && partition->counted_bytes != partition_memory(partition))
            run_fail(process->run, ORACLE_MEMORY, NULL,
                     "node %d: partition %d takes %zu bytes, but %zu are accounted", process->index, i,
                     (size_t)partition_memory(partition), (size_t)partition->counted_bytes);
    }
    for (int i = 0; i < process->shards_end; i++)
        if (node->shards[i]) sum += (int64_t)(shard_inspect(node->shards[i]).client_bytes + shard_inspect(node->shards[i]).pool_bytes);
    if (used != sum)
        run_fail(process->run, ORACLE_MEMORY, NULL,
                 "node %d: partitions, clients and the node take %" PRId64 " bytes, but %" PRId64
                 " are accounted",
                 process->index, sum, used);
}

void process_check_partition(struct process *process, int number)
{
    struct partition *partition = process->node->partitions[number];
    struct store_env *env = partition->env;
    char complaint[300];
    if (take_word(process->node, partition)) return; /* perhaps in the middle of a change */
    for (int i = 0; process->node->cluster && i < process->shards_end; i++) /* filed by a clock that may be wrong */
        if (process->running[i] && !peers_state(process->node->shards[i])->has_served) return;
    if (process->node->cluster && shared_has(&process->node->cluster->work, (unsigned)number)) return;
    struct store_env latest = *shard_env(process->node->shards[0]); /* it knows how keys are hashed */
    for (int i = 0; i < process->shards_end; i++)
        if (process->running[i] && shard_env(process->node->shards[i])->now_ms > latest.now_ms)
            latest.now_ms = shard_env(process->node->shards[i])->now_ms;
    partition_hold(partition, &latest);
    const struct cluster *cluster = process->node->cluster;
    if (!partition_verify(partition, complaint, sizeof complaint) ||
        (cluster && !crdt_verify(cluster->partitions[number].crdt, complaint, sizeof complaint)))
        run_fail(process->run, ORACLE_MEMORY, NULL, "node %d, %s", process->index, complaint);
    partition_hold(partition, env);
}

void process_check_partitions(struct process *process)
{
    for (int i = 0; i < PARTITION_COUNT; i++) process_check_partition(process, i);
}

void process_check_counts(struct process *process)
{
    for (uint8_t db = 0; db < 16; db++) {
        uint64_t keys = 0, timed = 0, least, most, timed_wanted;
        for (int i = 0; i < PARTITION_COUNT; i++) {
            keys += partition_keys(process->node->partitions[i], db);
            timed += partition_expires(process->node->partitions[i], db);
        }
        link_model_counts(process, db, &least, &most, &timed_wanted);
        if (keys < least || keys > most || (least == most && timed != timed_wanted))
            run_fail(process->run, ORACLE_TTL, NULL,
                     "node %d, database %d: %" PRIu64 " keys, %" PRIu64 " with a deadline; wanted %" PRIu64
                     " to %" PRIu64 " and %" PRIu64 ", %d s after the last command",
                     process->index, db, keys, timed, least, most, timed_wanted, 5);
    }
}

/* Each shard has a copy of the configuration; whoever sets what, they come to the same. */
void process_check_config(struct process *process)
{
    static const struct slice all = SLICE("*");
    struct config_matches first, other;
    config_get(shard_config(process->node->shards[0]), &all, 1, &first);
    for (int s = 1; s < SHARDS_MAX; s++) {
        if (!process->running[s] || !process->node->shards[s]) continue;
        config_get(shard_config(process->node->shards[s]), &all, 1, &other);
        for (size_t i = 0; i < first.count && first.count == other.count; i++)
            if (strcmp(first.items[i].value.ptr, other.items[i].value.ptr) != 0)
                run_fail(process->run, ORACLE_CONFIG, NULL,
                         "node %d: shard 0 has the directive %s at '%s', shard %d at '%s'", process->index,
                         first.items[i].name.ptr, first.items[i].value.ptr, s, other.items[i].value.ptr);
        config_matches_free(&other);
    }
    config_matches_free(&first);
}

void process_check_empty(struct process *process, const char *after)
{
    int64_t sum = partition_bytes(process);
    for (int i = 0; i < PARTITION_COUNT; i++) /* a wheel stays where it was once needed, until FLUSHALL */
        if (process->node->partitions[i]->wheel.slots)
            sum -= (int64_t)slab_rounded(WHEEL_SLOTS * sizeof(slab_handle));
    if (sum > process->empty_bytes)
        run_fail(process->run, ORACLE_MEMORY, NULL,
                 "node %d: %" PRId64 " bytes are accounted for partitions after %s, %" PRId64 " at start",
                 process->index, sum, after, process->empty_bytes);
}

void process_check_heap(struct process *process)
{
    int64_t clients = 0, shards = 0;
    for (int i = 0; i < process->shards_end; i++) {
        const struct shard *shard = process->running[i] ? process->node->shards[i] : NULL;
        if (!shard) continue;
        shards++;
        clients += (int64_t)(shard_inspect(shard).client_bytes + shard_inspect(shard).pool_bytes + io_tls_memory(shard_io(shard)));
        clients += (int64_t)(hotkeys_bytes(shard) + census_bytes(shard));
        clients += (int64_t)shard_inspect(shard).argument_bytes;
    }
    int64_t taken = process->heap.bytes - process->heap_before.bytes - clients - script_bytes(process);
    if (process->node->log) taken -= atomic_load(&process->node->log->epochs.bytes);
    if (process->node->archive) taken -= HEAP_ARCHIVE + 8 * (int64_t)process->run->plan.archive.object_bytes;
    if (process->node->spans) taken -= (int64_t)process->node->spans->bytes + HEAP_REQUESTS;
    if (process->node->telemetry) taken -= recorder_bytes() + HEAP_TELEMETRY + shards * HEAP_SAMPLES;
    int64_t allowed = HEAP_NODE + shards * (HEAP_SHARD + (int64_t)shard_inspect_size(process->node));
    if (taken > allowed)
        run_fail(process->run, ORACLE_MEMORY, NULL,
                 "node %d: %" PRId64
                 " bytes of heap are in use on %d shards when nothing is left that needs them; %" PRId64 " are allowed",
                 process->index, taken, (int)shards, allowed);
}
