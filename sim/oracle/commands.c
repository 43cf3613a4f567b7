/* The checker of runs with random commands (sim/workload/client.c). It feeds the oracles that follow every
 * command and every change of a node: the model, durability and the reference merge. */
#include "sim/run/run.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/crc.h"
#include "cluster/shard/peers.h"
#include "persist/shard/load.h"
#include "persist/shard/persist.h"
#include "persist/wal/recover.h"
#include "session/session.h"
#include "shard/inspect.h"
#include "sim/oracle/clocks.h"
#include "sim/oracle/evals.h"
#include "sim/oracle/figures.h"
#include "sim/oracle/listen.h"
#include "sim/oracle/peers.h"
#include "sim/oracle/promises.h"
#include "sim/oracle/statistics.h"
#include "sim/oracle/units.h"
#include "sim/oracle/writes.h"
#include "sim/run/depot.h"

#define STORY_PAUSE_US 100000 /* and a little */
#define FEW_KEYS       3      /* what partitions that others hold may have at the moment */

/* The server has ended it, and a pause has fallen into its life. sim/apps/leavers.c checks such commands. */
static bool has_left_in_pause(const struct process *process, const struct session *session)
{
    const int64_t until_us = atomic_load(&process->node->pause) >> 1;
    return session->flags & SESSION_CLOSE_AFTER_REPLY && until_us && until_us >= session->created_us;
}

static void host_ended(void *context, const struct session *session)
{
    struct process *process = context;
    struct heap *heap = heap_use(NULL);
    listen_ended(process, session->id);
    if (session->flags & SESSION_PEER_END && !process->stop_asked_us && !process->run->stopping &&
        !run_exempts(process->run, EXEMPT_LEFT_IN_PAUSE, has_left_in_pause(process, session)))
        link_ended(context, session->id, session->address, session->bytes_in);
    heap_use(heap);
}

static void has_loaded(struct process *process)
{
    process->reloaded_ms = io_sim_realtime_us(process->world) / 1000;
    process->loads_until_us = run_now_us(process->run);
    process->is_restored = process->kept != NULL;
}

static void on_log(struct process *process, const char *sentence)
{
    if (strncmp(sentence, "DB loaded from disk", 19) == 0) /* what was dead has been left out */
        has_loaded(process);
    if (strncmp(sentence, "Slow script detected", 20) == 0) process->busy_tick = ++process->run->tick;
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

static struct kept_change shown_by_read(const struct process *process, const struct command_context *ctx,
                                        const struct command_keys *keys)
{
    const uint64_t durable = atomic_load(&process->node->log->durable);
    struct kept_change newest = {0};
    for (const struct command_key_range *range = keys->range; range < keys->range + keys->range_count;
         range++) {
        for (uint32_t k = 0; k < range->count; k++) {
            const struct slice key = ctx->argv[range->first + k * range->step];
            const struct kept_change change =
                kept_newest_of_key(process->kept, partition_of_key(key), key, durable);
            if (kept_epoch(process->kept, change) > kept_epoch(process->kept, newest)) newest = change;
        }
    }
    return newest;
}

/* What a command's answer tells of: all keys of a plain read, or else the first key's partition. WATCH tells
 * nothing. */
static struct kept_change shown_by(const struct process *process, const struct command_context *ctx)
{
    int key = ctx->command->key_first;
    if (!process->kept || key <= 0 || key >= ctx->argc || ctx->command->handler == cmd_watch)
        return (struct kept_change){0};
    struct command_keys keys;
    command_keys(ctx->command, ctx->argv, (size_t)ctx->argc, &keys);
    if (ctx->command->flags & COMMAND_READONLY && !ctx->in_multi && !keys.unnamed && process->node->log)
        return shown_by_read(process, ctx, &keys);
    return kept_newest(process->kept, PARTITION_OF_SLOT(key_slot(ctx->argv[key].ptr, ctx->argv[key].len)));
}

static void on_command(struct process *process, const struct executed *executed)
{
    const struct shard *shard = executed->shard;
    const struct session *session = executed->session;
    const struct command_context *ctx = executed->ctx;
    const size_t reply_start = executed->reply_start;
    const struct slice reply = executed->reply;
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
    const bool has_timed_out = ctx->command->flags & COMMAND_BLOCKING && !process->made[shard_index(shard)].number;
    link_executed(process,
                  &(struct execution){.session_id = session->id,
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
                                      .is_write = ctx->command->flags & COMMAND_WRITE && !has_timed_out,
                                      .used_bytes = atomic_load(&process->node->budget.used_bytes),
                                      .now_ms = ctx->now_ms,
                                      .made = process->made[shard_index(shard)],
                                      .shown = shown_by(process, ctx),
                                      .reply = reply});
    process->made[shard_index(shard)] = (struct kept_change){0};
    if (process->memory_faults)
        process_note_room(process); /* what clients hold may come and go within a turn */
    if (ctx->command->handler == cmd_config_set && session->scatter) check_config_set(process, session, ctx);
}

static uint64_t process_keys(const struct process *process)
{
    uint64_t keys = 0;
    for (int i = 0; i < PARTITION_COUNT; i++) {
        const struct partition *partition = process->node->partitions[i];
        for (unsigned db = 0; db < partition->databases; db++) keys += partition_keys(partition, (uint8_t)db);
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
static void look_at_log(struct process *process)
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

/* Only a power loss just after a sync would show otherwise that it has counted the writes beside it. */
static void check_synced_bytes(struct process *process)
{
    const struct log *log = process->node->log;
    if (!process->kept || process->run->plan.log != PLAN_LOG_EVERYSEC || log->state != LOG_ON ||
        log->synced_us != log->now_us || process->run->rotten)
        return;
    char path[LOG_PATH_MAX];
    size_t len = 0;
    log_name_write(&log->place.segment, log->folder, path);
    free(io_sim_disk_peek(process->world, path, true, &len));
    if (len && len < log->place.bytes)
        run_fail(process->run, ORACLE_DURABILITY, NULL, "node %d counts %" PRIu64 " bytes of %s as synced, not %zu",
                 process->index, log->place.bytes, path, len);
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
static void on_record(struct process *process, const struct record *record)
{
    if (process->run->peers) peers_changed(process, record, (uint8_t)process_db_of(process, record));
    int64_t reason = RECORD_DELETED, now_ms = process->node->partitions[record->partition]->env->now_ms;
    struct kept_change change = {0}, *made = &process->made[process->run->turn->shard], before = *made;
    const struct slice *key = record->op == RECORD_FLUSH || record->op == RECORD_SWAP ? NULL : &record->key;
    if (process->kept) change = *made = kept_change(process->kept, record->partition, key);
    if (process->run->plan.demands_room) note_keys(process, record);
    if (record->op == RECORD_KEY_DELETE && record->args[0].len == sizeof reason) {
        memcpy(&reason, record->args[0].ptr, sizeof reason);
        process->statistics->expired_keys += reason == RECORD_EXPIRED;
        process->statistics->evicted_keys += reason == RECORD_EVICTED;
        const struct shard *shard = process->node->shards[process->run->turn->shard];
        bool is_replicated =
            process->run->rotten || (process->node->cluster && peers_state(shard)->is_visiting);
        if (reason == RECORD_EVICTED && !is_replicated) process_check_eviction(process, record->key);
        if (reason == RECORD_EXPIRED || reason == RECORD_EVICTED)
            link_removed(process, now_ms, process_db_of(process, record), record->key, NULL,
                         reason == RECORD_EVICTED, change);
    } else if (record->op == RECORD_HASH_REMOVE && record->args[1].len == sizeof reason) {
        memcpy(&reason, record->args[1].ptr, sizeof reason);
        process->statistics->expired_fields += reason == RECORD_EXPIRED;
        if (reason == RECORD_EXPIRED)
            link_removed(process, now_ms, process_db_of(process, record), record->key, &record->args[0],
                         false, change);
    }
    /* No command's change. What has run empty belongs to the one before: that may be a field that has expired. */
    if (reason == RECORD_EXPIRED || reason == RECORD_EVICTED || reason == RECORD_EMPTIED) *made = before;
}

/* What was durable has to be there. */
static void recover(struct process *process)
{
    const struct log_place *place = &process->node->found->place;
    uint64_t epoch = place->epoch;
    int64_t at_us;
    process->run->result.counts.checked[ORACLE_DURABILITY]++;
    if (process->run->depot) depot_recovered(process, epoch);
    if (kept_next(process->kept, epoch, &at_us) <= process->durable)
        run_fail(process->run, ORACLE_DURABILITY, NULL,
                 "node %d: epoch %" PRIu64 " was durable, but the restart has found %" PRIu64
                 " as the last one",
                 process->index, process->durable, epoch);
    if (kept_next(process->kept, epoch, &at_us) <= process->flushed)
        run_fail(process->run, ORACLE_DURABILITY, NULL,
                 "node %d: epoch %" PRIu64 " was written before a kill, but the restart has found %" PRIu64
                 " as the last one",
                 process->index, process->flushed, epoch);
    process->flushed = 0;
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
    if (process->run->plan.log > PLAN_SAVES && kept_epoch(process->kept, op->write.change) > atomic_load(&log->flushed))
        return true;
    uint64_t durable = atomic_load(&log->durable);
    if (kept_epoch(process->kept, op->shown) <= durable)
        return false; /* of what it shows nothing can be lost */
    if (process->run->plan.log == PLAN_LOG_ALWAYS) return true;
    if (durable < process->durable)
        durable = process->durable; /* the log has not gone on from what it has found yet */
    return process->run->plan.log == PLAN_LOG_EVERYSEC &&
           kept_next(process->kept, durable, &since_us) != UINT64_MAX &&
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

/* A sync that fails may drop pages that were written. */
static void note_crash(struct process *process)
{
    const struct log *log = process->node->log;
    if (process->loses_power || process->run->plan.world_rate[IO_SIM_DISK_SYNC_ERROR])
        process->flushed = 0;
    else if (log && atomic_load(&log->flushed) > process->flushed)
        process->flushed = atomic_load(&log->flushed);
    note_durable(process, false);
}

static void note_stop(struct process *process)
{
    const struct run *run = process->run;
    /* This stop is SHUTDOWN NOSAVE: unlike SIGTERM it does not wait for the log's first image. */
    bool logs = run->depot ? !atomic_load(&process->node->loading.is_held) &&
                                 atomic_load(&process->node->log->durable)
                           : run->plan.log > PLAN_SAVES;
    note_durable(process, logs && !atomic_load(&process->node->log->error) &&
                              atomic_load(&process->node->log->has_base));
    if (run->depot) depot_stopped(process);
    if (process->kept && logs && !atomic_load(&process->node->log->error)) /* an orderly stop loses nothing */
        process->durable = kept_last(process->kept);
}

static void on_launch(struct process *process, struct node_host *host)
{
    free(process->statistics);
    evals_free(process->evals);
    process->evals = evals_begin();
    process->statistics = calloc(1, sizeof *process->statistics);
    CHECK(process->statistics);
    host->ended = host_ended;
    if (process->run->plan.log) host->logged = host_logged;
    if (process->run->plan.has_telemetry) figures_begin(process);
}

static void note_start(struct process *process)
{
    const struct run *run = process->run;
    if (process->kept && !run->depot) recover(process);
    if (process->kept && run->depot) process->loads_until_us = INT64_MAX;
    process->served_us = 0;
    process->has_met_cluster = process->met_wrong_clock = false;
    limits_begin(process);
    process->few_keys = true;
    process->empty_bytes = process_partition_bytes(process);
    process->memory_faults |= run->plan.maxmemory > 0;
}

static void on_process(struct process *process, enum process_event event)
{
    switch (event) {
    case PROCESS_CREATED:
        if (process->node->cluster) peers_process_starts(process);
        break;
    case PROCESS_WAL_STARTS:
        if (process->node->archive && process->kept) recover(process); /* only now it knows what it has */
        break;
    case PROCESS_STARTED: note_start(process); break;
    case PROCESS_CRASHES: note_crash(process); break;
    case PROCESS_STOPS: note_stop(process); break;
    case PROCESS_ENDED:
        if (!process->twin_of) link_process_crashed(process);
        break;
    case PROCESS_WIPED:
        process->flushed = 0;
        if (process->run->promises) promises_wipe(process);
        break;
    }
}

static void on_step(struct process *process, int actor)
{
    if (actor == RUN_LOG) look_at_log(process);
    if (actor == RUN_LOG) check_synced_bytes(process);
    if (actor == RUN_TELEMETRY) figures_look_at(process);
    if (actor == RUN_ARCHIVE) depot_look_at(process);
    if (actor != RUN_CLUSTER || process->twin_of) return;
    clocks_look_at(process);
    peers_look_at(process);
}

static bool applies(const struct plan *plan)
{
    return plan->clients > 0;
}

const struct checker commands_checker = {.applies = applies,
                                         .on_launch = on_launch,
                                         .on_process = on_process,
                                         .on_log = on_log,
                                         .on_command = on_command,
                                         .on_record = on_record,
                                         .on_eviction = writes_take_eviction,
                                         .on_step = on_step};
