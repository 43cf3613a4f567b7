/* See persist.h. */
#include "persist/shard/persist.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "persist/archive/archive.h"
#include "base/mark.h"
#include "base/mutant.h"
#include "base/shares.h"
#include "crdt/partition/durable.h"
#include "persist/wal/failure.h"
#include "persist/wal/save.h"
#include "record/spilled.h"
#include "script/source_record.h"
#include "session/waiter.h"
#include "persist/shard/backup.h"
#include "persist/shard/load.h"
#include "persist/shard/redis_files.h"
#include "shard/backpressure.h"
#include "shard/execute.h"
#include "shard/load_state.h"
#include "shard/pool.h"
#include "shard/sink.h"
#include "shard/take.h"
#include "store/last_changes.h"
#include "types/limits.h"

#define QUEUE_BYTES  (8u << 20) /* on their way to the log: images wait above that */
#define TURN_SLICES  16         /* of an image */
#define DOTTED_SLICE 4          /* a full slice of a member counts as so many: its cells cost more */
#define TURN_US      250        /* ... for so long */
#define RETRY_US     1000       /* ... or after this time, if it had to wait */

/* The service's state on one shard. */
struct persist_shard {
    struct node *node;
    struct log_lane *lane;     /* NULL: the node keeps nothing */
    struct bitmap256 changed;  /* partitions, by the unit that runs */
    int64_t wait_bytes;        /* writes wait above this: queue_limit(), or less if the pool has no room */
    uint64_t last_epoch;       /* of the operation that it committed last */
    uint64_t answered_durable; /* at the last look at the clients that wait */
    uint64_t dirty_told;       /* of env.stats.dirty */
    uint64_t dirty_journaled;  /* the same, at the last record of a cluster member */
    const char *misconf;       /* why it refuses writes; NULL: it does not */
    uint32_t answered_images;
    uint32_t news;                    /* of the WAL, at the start of this iteration */
    bool follows;                     /* its sink is open */
    bool gates;                       /* SHARD_HOLDS_REPLIES */
    bool holds_replies;               /* some are held back now */
    bool saves, saves_soon;           /* it writes a snapshot, and goes on at once, or in a moment */
    bool ends_loaded_run;             /* persist_may_end_load() has asked the WAL to rest */
    bool is_held;                     /* see persist_release() */
    bool wakes_log;                   /* at the end of the iteration */
    bool awaits_log, awaits_log_anew; /* clients wait: WAITAOF, SAVE, SHUTDOWN */
};

static struct persist_shard *own_state(const struct shard *shard)
{
    return service_state(shard, &persist_service);
}

static void say(void *context, enum config_log level, const char *sentence)
{
    const struct node *node = context;
    if (node->host.log) node->host.log(node->host.context, level, sentence);
}

/* ---- records ---- */

static int64_t queue_limit(const struct shard *shard)
{
    return (int64_t)share_bytes(SHARE_WAL_QUEUE, shard_config(shard)->maxmemory_bytes);
}

/* The chunks that lanes and snapshots are still filling do not count: waiting would not free them. */
static bool queue_exceeds(const struct shard *shard, int64_t bytes)
{
    const struct node *node = shard_node(shard);
    const int64_t all = atomic_load_explicit(&node->log->epochs.bytes, memory_order_relaxed);
    if (LIKELY(all <= bytes)) return false;
    const int64_t open_chunks = atomic_load(&node->saves->under_way_count) +
                                __builtin_popcountll(atomic_load(&node->log->lanes_used));
    return all - open_chunks * (int64_t)(sizeof(struct log_chunk) + LOG_CHUNK_BYTES) > bytes;
}

/* The WAL takes only whole operations, so what one adds beyond that limit goes to a temporary file. */
static __attribute__((noinline)) void keep_bound(struct shard *shard, struct persist_shard *own)
{
    char directory[LOG_PATH_MAX];
    struct log_chunks *operation = &own->lane->open;
    const uint64_t bytes = operation->last->offset;
    if (operation->last->previous->spilled) return;
    if (bytes <= (uint64_t)queue_limit(shard) && bytes <= LIMIT(operation_bytes)) return;
    MARK("log.spills");
    if (persist_scratch_directory(shard, directory))
        spilled_add(&own->node->log->epochs, operation, shard_io(shard), directory);
}

/* Before a change is added to `changed`: has it to be noted? Shards begin and cease to hold replies at
 * different times, so each writer decides whether the partition has a table. */
static inline bool prepare_last_changes(const struct persist_shard *own, struct partition *partition)
{
    if (LIKELY(!own->gates && !partition->last_changes)) return false;
    if (!own->gates)
        last_changes_stop(partition);
    else if (!partition->last_changes && !bitmap_has(&own->changed, partition->id))
        last_changes_start(partition, partition->epoch);
    return partition->last_changes != NULL;
}

static bool take_record(struct shard *shard, void *state, const struct record *record)
{
    struct persist_shard *own = state;
    struct node *node = own->node;
    log_lane_add(&node->log->epochs, own->lane, record);
    if (UNLIKELY(own->lane->open.first != own->lane->open.last)) keep_bound(shard, own);
    struct partition *partition = node->partitions[record->partition];
    if (prepare_last_changes(own, partition)) last_changes_note_record(partition, record);
    bitmap_add(&own->changed, record->partition);
    if (log_save_follow(node->log, node->saves, record)) own->wakes_log = true;
    return true;
}

static void note_dotted(struct partition *partition, const struct dotted_record *record)
{
    struct slice key;
    const enum durable_scope scope = durable_find_scope(record->op, record->head, record->body, &key);
    if (scope == DURABLE_ONE_KEY) last_changes_note_key(partition, key);
    if (scope == DURABLE_ANY_KEY) last_changes_note_all(partition);
}

/* What peers send may change only metadata, and `save` rules have to see that as a change, too. */
static void count_dotted(struct persist_shard *own, struct store_env *env, enum dotted_op op)
{
    if (op == DOTTED_PEER_CHANGE || op == DOTTED_REPAIR_END)
        env->stats.dirty += env->stats.dirty == own->dirty_journaled;
    if (op != DOTTED_REPAIR_KEY) own->dirty_journaled = env->stats.dirty;
}

/* crdt_node.journal: what take_record() is for a node alone. */
static void take_dotted(void *context, struct partition *partition, unsigned op, struct slice head,
                        struct slice body)
{
    struct node *node = context;
    struct shard *shard = shard_of_env(partition->env);
    struct persist_shard *own = own_state(shard);
    struct log_journal *journal = &node->saves->journals[partition->id];
    if (op == DOTTED_REPAIR_BEGIN || op == DOTTED_REPAIR_END)
        journal->is_repairing = op == DOTTED_REPAIR_BEGIN;
    count_dotted(own, partition->env, op);
    if (UNLIKELY(node->saves->under_way[partition->id] != NULL))
        log_save_drop_if_over(node->log, node->saves, partition->id);
    if (!own->follows) return;
    const struct journal_output output = {&node->crdt->origins, &node->log->epochs, &own->lane->open};
    struct dotted_record record = {.head = head, .body = body, .partition = partition->id, .op = (uint8_t)op};
    if (prepare_last_changes(own, partition)) note_dotted(partition, &record);
    /* After a repair that broke off, the state is unfit to be kept, and nothing may be written upon it. */
    const bool is_torn = journal->is_repairing && (op == DOTTED_OWN_CHANGE || op == DOTTED_PEER_CHANGE);
    if (!body.ptr || is_torn || !journal_write(&journal->wal, &output, &record)) own->lane->lost = true;
    if (UNLIKELY(own->lane->open.first != own->lane->open.last)) keep_bound(shard, own);
    own->lane->is_open = true;
    bitmap_add(&own->changed, partition->id);
    sink_set_dirty(shard, &persist_service);
}

void persist_write_dotted(struct shard *shard, uint16_t partition, enum dotted_op op, struct slice payload)
{
    struct node *node = shard_node(shard);
    if (node->log) take_dotted(node, node->partitions[partition], op, SLICE(""), payload);
}

void persist_follow_images(struct shard *shard)
{
    struct node *node = shard_node(shard);
    if (node->log) own_state(shard)->wakes_log |= log_save_home_changes(node->log, node->saves);
}

/* After a record that belongs to no partition. */
static void note_common_record(struct shard *shard, struct persist_shard *own, bool is_written)
{
    if (!is_written) own->lane->lost = true;
    own->lane->is_open = true;
    bitmap_add(&own->changed, LOG_LIBRARY_PARTITION);
    sink_set_dirty(shard, &persist_service);
}

static void take_sources(struct shard *shard, enum source_kind kind, uint64_t id)
{
    struct persist_shard *own = own_state(shard);
    if (kind != SOURCE_LIBRARY || !own->follows) return;
    struct node *node = own->node;
    note_common_record(
        shard, own, source_records_write(&node->functions.sources, id, &node->log->epochs, &own->lane->open));
}

void persist_write_load(struct shard *shard, struct load_record *record)
{
    struct persist_shard *own = own_state(shard);
    struct node *node = own->node;
    record->revision = node->load.own.revision + 1;
    node->load.own = *record;
    shard_env(shard)->stats.dirty++;
    if (own->follows)
        note_common_record(shard, own, load_record_write(record, &node->log->epochs, &own->lane->open));
    load_state_publish(shard);
}

static void commit(struct shard *shard, void *state)
{
    struct persist_shard *own = state;
    struct node *node = own->node;
    struct log_lane *lane = own->lane;
    uint64_t epoch = UINT64_MAX;
    if (UNLIKELY(atomic_load_explicit(&node->units_are_void, memory_order_relaxed))) {
        log_chunks_free(&node->log->epochs, &lane->open);
        lane->is_open = false;
    } else {
        epoch = log_lane_end(&node->log->epochs, lane);
    }
    struct session *session = dispatch_current_session(shard);
    if (session) session->logged = epoch;
    own->last_epoch = epoch;
#pragma GCC unroll 4
    for (unsigned word = 0; word < 4; word++) {
        for (uint64_t bits = own->changed.words[word]; bits; bits &= bits - 1) {
            unsigned p = word * 64 + (unsigned)__builtin_ctzll(bits);
            struct partition *partition = node->partitions[p];
            partition->epoch = epoch;
            if (UNLIKELY(partition->last_changes != NULL)) last_changes_stamp(partition, epoch);
            if (UNLIKELY(node->host.logged != NULL))
                node->host.logged(node->host.context, (uint16_t)p, epoch);
        }
    }
    own->changed = (struct bitmap256){0};
    if (UNLIKELY(queue_exceeds(shard, own->wait_bytes))) backpressure_raise(shard, QUEUE_WAL);
}

static void suspend(struct shard *shard, void *state, struct session_unit *unit)
{
    struct persist_shard *own = state;
    if (MUTANT(exec_logged_in_parts)) commit(shard, own);
    unit->first = own->lane->open.first;
    unit->last = own->lane->open.last;
    unit->changed = own->changed;
    own->lane->open = (struct log_chunks){0};
    own->lane->is_open = false;
    own->changed = (struct bitmap256){0};
}

static bool resume(struct shard *shard, void *state, struct session_unit *unit)
{
    struct persist_shard *own = state;
    if (!unit->first) return false;
    log_chunks_free(&own->node->log->epochs, &own->lane->open); /* empty: kept for the next unit */
    own->lane->open = (struct log_chunks){unit->first, unit->last};
    own->lane->is_open = true;
    own->changed = unit->changed;
    unit->first = unit->last = NULL;
    unit->changed = (struct bitmap256){0};
    return true;
}

static bool is_behind(void *state)
{
    const struct persist_shard *own = state;
    return spilled_is_behind(&own->node->log->epochs, &own->lane->open);
}

struct bitmap256 persist_uncommitted(const struct shard *shard)
{
    return own_state(shard)->changed;
}

/* ---- answers ---- */

static uint64_t newest_epoch(const struct shard *shard)
{
    return atomic_load(&shard_node(shard)->log->epochs.now);
}

static enum hold_verdict await_news(struct shard *shard)
{
    own_state(shard)->holds_replies = true;
    persist_wake_after_sync(shard); /* due_us() then sees the news that it has missed */
    return HOLD_WAITS;
}

/* After a failure nobody knows what a restart would find, so no reply would be true. */
static enum hold_verdict judge_flush(struct shard *shard, struct session *session, struct watermark epoch)
{
    struct log *log = shard_node(shard)->log;
    if (atomic_load(&shard_node(shard)->units_are_void)) return HOLD_FAILS;
    if (epoch.index <= atomic_load(&log->flushed) || MUTANT(answers_before_flush)) return HOLD_PASSES;
    const bool promises = atomic_load(&log->promises); /* first: a failure ends it */
    if (atomic_load(&log->error)) return HOLD_FAILS;
    if (!promises) return HOLD_PASSES;
    if (!atomic_load(&log->has_base)) return await_news(shard);
    if (log_flush(log, shard_io(shard), epoch.index)) return HOLD_PASSES;
    own_state(shard)->wakes_log = true;
    return await_news(shard);
}

static enum hold_verdict judge_sync(struct shard *shard, struct session *session, struct watermark epoch)
{
    struct log *log = shard_node(shard)->log;
    if (epoch.index <= atomic_load(&log->durable) || MUTANT(answers_at_once)) return HOLD_PASSES;
    if (atomic_load(&log->error)) return HOLD_FAILS;
    if (!own_state(shard)->gates) return judge_flush(shard, session, epoch);
    own_state(shard)->wakes_log = true;
    return await_news(shard);
}

static enum hold_verdict judge_snapshot(struct shard *shard, struct session *session,
                                        struct watermark snapshot)
{
    const uint32_t done = atomic_load(&shard_node(shard)->log->image_done);
    return (int32_t)(done - (uint32_t)snapshot.index) < 0 ? await_news(shard) : HOLD_PASSES;
}

static enum hold_verdict judge_needed_snapshot(struct shard *shard, struct session *session,
                                               struct watermark snapshot)
{
    if (judge_snapshot(shard, session, snapshot) == HOLD_WAITS) return HOLD_WAITS;
    return atomic_load(&shard_node(shard)->log->report.image_failed) ? HOLD_FAILS : HOLD_PASSES;
}

uint64_t persist_await(struct shard *shard)
{
    own_state(shard)->wakes_log = true;
    return log_await(shard_node(shard)->log);
}

bool persist_is_durable(const struct shard *shard, uint64_t epoch)
{
    struct log *log = shard_node(shard)->log;
    return log && shard_config(shard)->appendonly && own_state(shard)->follows &&
           atomic_load(&log->durable) >= epoch && atomic_load(&log->has_base);
}

uint64_t persist_last_epoch(const struct shard *shard)
{
    return own_state(shard)->last_epoch;
}

void persist_wake_after_sync(struct shard *shard)
{
    atomic_fetch_or(&shard_node(shard)->log_waiters, UINT64_C(1) << shard_index(shard));
}

void persist_count_changes(struct shard *shard)
{
    uint64_t dirty = shard_env(shard)->stats.dirty;
    atomic_fetch_add(&shard_node(shard)->log->report.changes, dirty - own_state(shard)->dirty_told);
    own_state(shard)->dirty_told = dirty;
}

static void absorb(struct shard *shard, const struct shard *ended)
{
    own_state(shard)->dirty_told += own_state(ended)->dirty_told;
}

int64_t persist_buffered_bytes(const struct node *node)
{
    return node->log ? atomic_load_explicit(&node->log->epochs.bytes, memory_order_relaxed) : 0;
}

int64_t persist_saved_s(const struct node *node)
{
    int64_t saved_s = node->log ? atomic_load(&node->log->report.image_ended_s) : 0;
    return saved_s ? saved_s : node->started_us / 1000000;
}

/* ---- following ---- */

static uint64_t bit(const struct shard *shard)
{
    return UINT64_C(1) << shard_index(shard);
}

static void follow(struct shard *shard, bool follows)
{
    struct log *log = shard_node(shard)->log;
    own_state(shard)->follows = follows;
    sink_set_open(shard, &persist_service, follows && !shard_node(shard)->crdt);
    if (follows)
        atomic_fetch_or(&log->followers, bit(shard));
    else
        atomic_fetch_and(&log->followers, ~bit(shard));
    own_state(shard)->wakes_log = true;
}

bool persist_follows(const struct shard *shard)
{
    return own_state(shard)->follows;
}

/* Under `always` a write has HOLD_SYNC for its own epoch, and a later one would cost it another sync. */
static void choose_holds(struct shard *shard)
{
    const struct config *config = shard_config(shard);
    const bool awaits_sync = own_state(shard)->gates && config->appendfsync == CONFIG_FSYNC_ALWAYS;
    shard_set_mode(shard, SHARD_HOLDS_WRITES, shard_node(shard)->log && config->appendonly && !awaits_sync);
}

static void hold_replies(struct shard *shard, bool holds)
{
    own_state(shard)->gates = holds;
    shard_set_mode(shard, SHARD_HOLDS_REPLIES, holds);
    choose_holds(shard);
}

static void start(struct shard *shard)
{
    struct log *log = shard_node(shard)->log;
    struct persist_shard *own = own_state(shard);
    own->node = shard_node(shard);
    if (!log) return;
    own->lane = &log->lanes[shard_index(shard)];
    if (own->node->crdt && shard_index(shard) == 0) { /* before any shard runs */
        own->node->saves->crdt = own->node->crdt;
        own->node->crdt->journal = take_dotted;
        own->node->crdt->journal_context = own->node;
    }
    service_set_active(shard, &persist_service, true);
    shard_set_mode(shard, SHARD_IS_WOKEN, true);
    choose_holds(shard);
    atomic_fetch_or(&log->lanes_used, bit(shard));
    atomic_fetch_or(&log->alive, bit(shard));
}

static void stop(struct shard *shard)
{
    struct log *log = shard_node(shard)->log;
    if (!log) return;
    atomic_fetch_and(&log->followers, ~bit(shard));
    atomic_fetch_and(&log->alive, ~bit(shard));
}

static void client_waits(struct shard *shard, const struct command_wait *wants)
{
    struct persist_shard *own = own_state(shard);
    if (wants->needs_wal || wants->image) own->awaits_log = own->awaits_log_anew = true;
}

/* The client of a SHUTDOWN is closed with all others, unless the stop has failed or was aborted. */
static void answer_shutdown(struct shard *shard, struct waiter *waiter)
{
    if (atomic_load(&shard_node(shard)->last_image) == waiter->wants.image ||
        atomic_load(&shard_node(shard)->stop))
        client_waits(shard, &waiter->wants);
    else
        wait_answer_now(shard, waiter, "-" PERSIST_NO_STOP "\r\n");
}

static const char *reply_to_save(struct log *log)
{
    if (atomic_load(&log->report.image_failed)) return "-ERR\r\n";
    if (!atomic_load(&log->backs_up) || !atomic_load(&log->report.backup_failed)) return "+OK\r\n";
    return "-ERR The snapshot is saved, but " BACKUP_FILE " of save-rdb is not. See the server log\r\n";
}

/* Commands that wait for it: WAITAOF, SAVE, SHUTDOWN. */
static void answer_waiters(struct shard *shard, struct persist_shard *own)
{
    struct log *log = shard_node(shard)->log;
    uint64_t durable = atomic_load(&log->durable);
    uint32_t done = atomic_load(&log->image_done);
    bool is_news = own->awaits_log_anew || durable != own->answered_durable || done != own->answered_images ||
                   !shard_config(shard)->appendonly;
    if (!is_news) return;
    own->answered_durable = durable;
    own->answered_images = done;
    own->awaits_log = own->awaits_log_anew = false;
    for (struct session *s = shard_sessions(shard); s; s = s->all_next) {
        if (s->block != SESSION_WAITS_KEYS) continue;
        const struct command_wait *wants = &s->waiter->wants;
        if (s->waiter->command->handler == cmd_shutdown)
            answer_shutdown(shard, s->waiter);
        else if (wants->needs_wal && !shard_config(shard)->appendonly)
            wait_answer_now(shard, s->waiter, "-" PERSIST_NO_LOG "\r\n");
        else if (wants->needs_wal)
            own->awaits_log |= !copies_answer_if_enough(shard, s);
        else if (wants->image && (int32_t)(done - wants->image) >= 0)
            wait_answer_now(shard, s->waiter, reply_to_save(log));
        else
            own->awaits_log |= wants->image != 0;
    }
}

static const char image_has_failed[] =
    "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. "
    "Commands "
    "that may modify the data set are disabled, because this instance is configured to report errors during "
    "writes if RDB snapshotting fails (stop-writes-on-bgsave-error option). Please check the Redis logs for "
    "details about the RDB error.";

static const char *write_error(const struct shard *shard)
{
    return own_state(shard)->misconf;
}

bool persist_is_behind(const struct shard *shard)
{
    return shard_node(shard)->log && !own_state(shard)->misconf && queue_exceeds(shard, queue_limit(shard));
}

bool persist_is_operation_large(const struct shard *shard)
{
    if (!shard_node(shard)->log || !shard_config(shard)->maxmemory_bytes) return false;
    return (int64_t)log_chunks_bytes(&own_state(shard)->lane->open) > queue_limit(shard) / 2;
}

bool persist_scratch_directory(const struct shard *shard, char path[LOG_PATH_MAX])
{
    const struct config_text *dir = &shard_config(shard)->dir;
    return shard_node(shard)->host.log_start &&
           snprintf(path, LOG_PATH_MAX, "%s/" LOG_FOLDER, dir->len ? dir->ptr : ".") < LOG_PATH_MAX;
}

static void look_at_limits(struct shard *shard, struct persist_shard *own, struct log *log)
{
    const char *misconf = NULL;
    int error = atomic_load_explicit(&log->error, memory_order_acquire);
    if (UNLIKELY(error != 0) && shard_config(shard)->appendonly)
        misconf = log_failure_of(error).misconf;
    else if (UNLIKELY(atomic_load_explicit(&log->report.image_failed, memory_order_relaxed)) &&
             shard_config(shard)->save_count && shard_config(shard)->stop_writes_on_bgsave_error)
        misconf = image_has_failed;
    if (UNLIKELY(misconf != own->misconf)) {
        own->misconf = misconf;
        service_review_writes(shard);
    }
    const int64_t limit = own->wait_bytes = (int64_t)pool_share_bytes(shard, SHARE_WAL_QUEUE);
    enum queue_level level = QUEUE_HAS_ROOM;
    /* Replicated writes get half as much again, so that clients cannot starve them. */
    if (UNLIKELY(queue_exceeds(shard, limit)))
        level = queue_exceeds(shard, limit + limit / 2) ? QUEUE_STOPS_ALL : QUEUE_STOPS_CLIENTS;
    backpressure_set(shard, QUEUE_WAL, level);
}

/* A full sync has ended, and the WAL's thread has not noticed yet: writes must wait for it all the same. */
static bool is_about_to_resume(struct log *log)
{
    uint32_t asked = atomic_load(&log->rest_asked);
    return asked % 2 == 0 && atomic_load(&log->rest_begun) != asked && atomic_load(&log->wanted);
}

void persist_rest(struct shard *shard, bool rests)
{
    struct log *log = shard_node(shard)->log;
    if (!log || own_state(shard)->is_held) return;
    log_rest(log, rests);
    if (rests || !atomic_load(&log->wanted)) return;
    follow(shard, true); /* for the rest of this turn; other shards look before they serve again */
    hold_replies(shard, true);
}

/* True once the WAL rests. */
static bool hold_wal(struct shard *shard)
{
    struct log *log = shard_node(shard)->log;
    persist_rest(shard, true);
    own_state(shard)->is_held = true;
    return !log || log_rests(log);
}

void persist_release(struct shard *shard)
{
    if (!own_state(shard)->is_held) return;
    own_state(shard)->is_held = false;
    persist_rest(shard, false);
}

bool persist_may_end_load(struct shard *shard)
{
    struct persist_shard *own = own_state(shard);
    struct node *node = own->node;
    if (shard_index(shard) == 0 && node->crdt && node->loading.total_bytes &&
        !atomic_load(&node->loading.has_dots))
        return hold_wal(shard);
    if (shard_index(shard) != 0 || !node->log) return true;
    const bool drops_dots = !node->crdt && atomic_load(&node->loading.has_dots);
    const bool differs_from_wal = node->found->count && node->loading.evicted_keys;
    if (!drops_dots && !differs_from_wal) return true;
    if (!own->ends_loaded_run) log_rest(node->log, true);
    own->ends_loaded_run = true;
    if (!log_rests(node->log)) return false;
    log_rest(node->log, false);
    if (!drops_dots) return true;
    say(node, CONFIG_LOG_NOTICE,
        "The data was saved by a cluster member, and cluster-node-id is not set. All keys are kept, and the "
        "next "
        "snapshot drops their replication metadata");
    return true;
}

void persist_look(struct shard *shard)
{
    struct persist_shard *own = own_state(shard);
    struct node *node = own->node;
    struct log *log = node->log;
    if (!log) return;
    const uint32_t news = atomic_load(&log->news);
    bool resumes = is_about_to_resume(log);
    bool follows = (resumes || atomic_load_explicit(&log->follows, memory_order_relaxed)) &&
                   !shard_has_mode(shard, SHARD_LOADING);
    if (UNLIKELY(follows != own->follows)) follow(shard, follows);
    look_at_limits(shard, own, log); /* first: when writes are accepted again, answers wait already */
    bool gates = (resumes || atomic_load_explicit(&log->gates, memory_order_relaxed)) &&
                 !shard_has_mode(shard, SHARD_LOADING);
    const bool has_news = news != own->news || gates != own->gates;
    own->news = news;
    if (UNLIKELY(gates != own->gates)) hold_replies(shard, gates);
    /* Before it looks: what comes after that is told. */
    if (UNLIKELY(own->awaits_log || own->holds_replies || backpressure_has_waiters(shard)))
        atomic_fetch_or(&node->log_waiters, bit(shard));
    if (UNLIKELY(own->awaits_log)) answer_waiters(shard, own);
    if (UNLIKELY(atomic_load_explicit(&node->last_image, memory_order_relaxed) != 0) &&
        shard_index(shard) == 0)
        persist_look_at_stop(shard);
    if (LIKELY(!own->holds_replies) || !has_news) return;
    own->holds_replies = false;
    service_retry_replies(shard);
}

static void wake_log(struct shard *shard)
{
    struct persist_shard *own = own_state(shard);
    if (LIKELY(!own->lane->wakes && !own->wakes_log)) return;
    own->lane->wakes = own->wakes_log = false;
    log_wake(own->node->log);
}

/* ---- images ---- */

/* With HOME_PARTITION locked. False: somebody holds the other one. */
static bool save_sibling(struct shard *shard, unsigned id)
{
    const struct node *node = shard_node(shard);
    struct partition *partition = node->partitions[id];
    if (id != HOME_PARTITION && !take_try(shard, partition) && !take_insist(shard, partition)) return false;
    home_store_of(partition->sibling)->flush(shard_env(shard));
    log_save_sibling(node->log, node->saves, shard_env(shard));
    if (id != HOME_PARTITION) take_leave(shard, partition);
    return true;
}

/* A partition of its share. False: somebody holds it, or the log has enough to write. */
static bool save(struct shard *shard, struct partition *partition, uint32_t round, int64_t until_us,
                 int *slices)
{
    struct log *log = shard_node(shard)->log;
    struct log_saves *saves = shard_node(shard)->saves;
    if (queue_exceeds(shard, own_state(shard)->wait_bytes / 2)) return false; /* the rest is for writes */
    if (queue_exceeds(shard, QUEUE_BYTES) || !take_try(shard, partition)) return false;
    bool is_free = true;
    /* While the number of shards changes, another one may have done it by now. */
    while (atomic_load(&saves->done[partition->id]) != round && *slices > 0 &&
           log_save_can_go_on(saves, partition)) {
        const int sibling = partition->id == HOME_PARTITION ? log_save_next_sibling(saves) : -1;
        if (sibling >= 0) {
            is_free = save_sibling(shard, (unsigned)sibling);
            *slices = io_monotonic_us(shard_io(shard)) < until_us ? *slices - 1 : 0;
            /* What the flush has given to the WAL must be committed before the snapshot can end. */
            if (!is_free || sibling == HOME_PARTITION) break;
            continue;
        }
        bool done = log_save_some(log, saves, partition, round);
        const int cost = saves->crdt && !done ? DOTTED_SLICE : 1;
        *slices = io_monotonic_us(shard_io(shard)) < until_us ? *slices - cost : 0;
        if (done) break;
    }
    take_leave(shard, partition);
    own_state(shard)->wakes_log = true;
    return is_free;
}

static void save_some(struct shard *shard, struct persist_shard *own)
{
    struct log *log = own->node->log;
    uint32_t round = atomic_load(&log->image_round);
    unsigned first, end;
    int slices = TURN_SLICES;
    int64_t until_us = io_monotonic_us(shard_io(shard)) + TURN_US;
    shard_share(shard, &first, &end);
    for (unsigned p = first; p < end && slices > 0; p++) {
        if (atomic_load(&shard_node(shard)->saves->done[p]) == round) continue;
        if (save(shard, shard_node(shard)->partitions[p], round, until_us, &slices))
            own->saves = true;
        else
            own->saves_soon = true;
    }
}

static void background(struct shard *shard)
{
    struct persist_shard *own = own_state(shard);
    bool saved = own->saves;
    own->saves = own->saves_soon = false;
    if (UNLIKELY(atomic_load_explicit(&own->node->log->image_state, memory_order_relaxed) ==
                 LOG_IMAGE_GATHERS))
        save_some(shard, own);
    if (UNLIKELY(saved != own->saves)) shard_set_mode(shard, SHARD_SHARES_TIME, own->saves);
}

static int64_t due_us(const struct shard *shard)
{
    const struct persist_shard *own = own_state(shard);
    if (own->saves || own->awaits_log_anew) return SERVICE_AT_ONCE;
    if (UNLIKELY(own->holds_replies) && own->news != atomic_load(&own->node->log->news))
        return SERVICE_AT_ONCE;
    return own->saves_soon ? shard_monotonic_us(shard) + RETRY_US : INT64_MAX;
}

static const struct change_sink wal_sink = {
    .record = take_record, .commit = commit, .suspend = suspend, .resume = resume, .is_behind = is_behind};

const struct service persist_service = {
    .state_bytes = sizeof(struct persist_shard),
    .sink = &wal_sink,
    .judges = {[HOLD_SNAPSHOT] = judge_snapshot,
               [HOLD_NEEDED_SNAPSHOT] = judge_needed_snapshot,
               [HOLD_SYNC] = judge_sync,
               [HOLD_FLUSH] = judge_flush},
    .start = start,
    .stop = stop,
    .configure = choose_holds,
    .absorb = absorb,
    .client_waits = client_waits,
    .is_durable = persist_is_durable,
    .sources_changed = take_sources,
    .buffered_bytes = persist_buffered_bytes,
    .due_us = due_us,
    .begin = persist_look,
    .background = background,
    .tick = persist_cron,
    .end = wake_log,
    .newest_epoch = newest_epoch,
    .write_error = write_error,
};

/* ---- the node ---- */

static void changed(void *context)
{
    struct node *node = context;
    atomic_fetch_add(&node->log->news, 1);
    atomic_store(&node->outsider_knocks, true); /* no shard is destroyed meanwhile: reshard.c */
    uint64_t waiting = atomic_exchange(&node->log_waiters, 0);
    if (waiting) node_knock(node, waiting);
    atomic_store(&node->outsider_knocks, false);
    if (node->archive) archive_hear(node->archive);
}

/* Another process has the folder; 0: nobody. */
static int64_t owner(void *context, const char *path, int64_t *self)
{
    const struct node *node = context;
    *self = node->process_id;
    return node->host.process_of(node->host.context, path);
}

static void saved(void *context)
{
    redis_files_follow_snapshot(context);
}

static bool back_up(void *context)
{
    return backup_begin(context);
}

bool persist_prepare_move(struct shard *shard, const struct config *next, char reason[CONFIG_ERROR_MAX])
{
    struct log *log = shard_node(shard)->log;
    bool moves = next->dir.len && strcmp(next->dir.ptr, shard_config(shard)->dir.ptr) != 0;
    int error = log && moves && persist_is_on(next) ? log_claim_dir(log, shard_io(shard), next->dir.ptr) : 0;
    if (error == -EBUSY)
        snprintf(reason, CONFIG_ERROR_MAX, "the data directory is in use by another running server");
    else if (error)
        snprintf(reason, CONFIG_ERROR_MAX, "%s", strerror(-error));
    return error == 0;
}

static uint32_t move(struct node *node, const struct config *config)
{
    char line[1200];
    free(atomic_exchange(&node->log->moves_to, strdup(config->dir.ptr)));
    if (!persist_is_on(config)) return 0;
    snprintf(
        line, sizeof line,
        "Moving the data to %.900s. The old directory is no longer updated: set `dir` in the configuration "
        "before the next start, for example with CONFIG REWRITE",
        config->dir.ptr);
    say(node, CONFIG_LOG_WARNING, line);
    return log_ask_image(node->log); /* after moves_to, so it is not written in the old directory */
}

uint32_t persist_configure(struct node *node, const struct config *config, bool moves)
{
    struct log *log = node->log;
    if (!log) return 0;
    /* Asked first, or the WAL could begin a snapshot of its own, and this would be a second one. */
    const bool begins =
        config->appendonly && !atomic_load(&log->wanted) && atomic_load(&log->rest_asked) % 2 == 0;
    uint32_t snapshot = begins && !moves ? log_ask_image(log) : 0;
    atomic_store(&log->wanted, persist_logs(config));
    bool is_spool = persist_logs(config) && !config->appendonly;
    atomic_store(&log->fsync, is_spool ? CONFIG_FSYNC_NO : (int)config->appendfsync);
    atomic_store(&log->maxmemory_bytes, config->maxmemory_bytes);
    atomic_store(&log->backs_up, config->save_rdb);
    atomic_store(&log->backs_up_extended, config->stream_export_extended);
    atomic_store(&log->idmp_duration_s, config->stream_idmp_duration_s);
    atomic_store(&log->idmp_maxsize, config->stream_idmp_maxsize);
    /* Who asked for it is answered when all shards have been here: from then on answers wait. */
    if (config->appendonly && config->appendfsync == CONFIG_FSYNC_ALWAYS && atomic_load(&log->has_base))
        atomic_store(&log->gates, true);
    if (moves) snapshot = move(node, config);
    log_wake(log);
    return snapshot;
}

static void decided(void *context)
{
    node_knock_at(context, 0);
}

static void restored_more(void *context)
{
    struct node *node = context;
    node_knock(node, (UINT64_C(2) << (atomic_load(&node->shard_count) - 1)) - 1);
}

struct merge_options persist_merge_options(const struct node *node)
{
    const struct partition *partition = node->partitions[0];
    return (struct merge_options){node->memory, partition->limit_bytes, node->hash_seed,
                                  partition->databases};
}

static bool open_archive(struct node *node, const struct config *config, persist_standing *standing,
                         char reason[LOG_REASON_MAX])
{
    const struct archive_host host = {.context = node,
                                      .spans = node->spans,
                                      .environment = node->host.environment,
                                      .partitions = persist_merge_options(node),
                                      .say = say,
                                      .decided = decided,
                                      .restored_more = restored_more,
                                      .standing = config->cluster_node_id ? standing : NULL,
                                      .has_new_disk = !node->found->count && !node->found->is_replaced};
    bool has_data = node->found->count || config->import_file.len;
    int error = 0;
    snprintf(reason, LOG_REASON_MAX, "Cannot start the archive: out of memory or file descriptors");
    struct io *io = node->host.archive_start ? node->host.io_create(node->host.context, &error) : NULL;
    if (!io) return false;
    node->archive =
        archive_create(&host, io, config, node->log, has_data ? &node->found->place : NULL, reason);
    if (!node->archive) node->host.io_destroy(node->host.context, io);
    return node->archive != NULL;
}

/* Shards may have loaded all that the restore has listed, so the WAL has to go on from exactly there. */
static bool has_found_all_restored(const struct node *node)
{
    const struct log_found *found = node->found;
    struct restored_file last;
    if (!found->count) return false;
    const size_t count = restored_files_get(archive_restored_files(node->archive), found->count - 1, &last);
    return !count || (count == found->count && last.bytes == found->place.bytes);
}

bool persist_find_restored(struct node *node, const struct config *config, char reason[LOG_REASON_MAX])
{
    if (!log_find(shard_io(node->shards[0]), config->dir.ptr, false, node->found, reason)) return false;
    log_find_home_end(shard_io(node->shards[0]), node->found);
    /* The restore has just synced these files, so nothing has to be written again. */
    node->found->place.tail_bytes = 0;
    log_go_on_from(node->log, &node->found->place);
    snprintf(reason, LOG_REASON_MAX, "The files restored from the archive are missing from %.900s",
             node->log->folder);
    return has_found_all_restored(node);
}

/* Fills node->found with the files to load. */
static bool find_data(struct node *node, const struct config *config, struct io *io,
                      char reason[LOG_REASON_MAX])
{
    struct log_found *found = node->found;
    bool is_sound = log_find(io, config->dir.ptr, config->repair, found, reason);
    /* A founding stores its ID first, which the old data would then pass under. */
    if (config->import_file.len && config->cluster_node_id && !config->export_file.len &&
        (found->count || !is_sound)) {
        snprintf(reason, LOG_REASON_MAX,
                 "An import founds a new cluster, but this member has data. Move " LOG_FOLDER
                 " away on all members, or start without `--import` and use `weft-admin restore`");
        return false;
    }
    if (config->import_file.len) { /* in place of what is here, which stays until there is an image */
        const bool has_data = found->count || !is_sound;
        log_found_free(found);
        found->is_replaced = has_data;
        found->place.bytes = 0;
        found->has_orphans = false;
        return is_sound || found->trouble != LOG_UNLISTED;
    }
    /* A power failure during a restore can leave any of its segments, and the archive has the snapshot. */
    if (!is_sound) return found->trouble == LOG_NO_SNAPSHOT && config->archive_url.len;
    if (config->cluster_node_id) log_find_home_end(io, found);
    if (found->cut_bytes || found->dropped) {
        char line[200];
        snprintf(line, sizeof line, "Discarded the last %llu bytes of the WAL%s: %s",
                 (unsigned long long)found->cut_bytes, found->dropped ? " and the segments after them" : "",
                 config->repair ? "they are damaged or follow damaged data (`--repair yes`)"
                                : "a crash left the last write incomplete");
        say(node, CONFIG_LOG_WARNING, line);
    }
    return true;
}

bool persist_open(struct node *node, const struct config *config, struct io *io, persist_standing *standing,
                  char reason[LOG_REASON_MAX])
{
    struct log_found *found = node->found = calloc(1, sizeof *found);
    const struct log_host host = {.context = node,
                                  .spans = node->spans,
                                  .changed = changed,
                                  .saved = saved,
                                  .say = say,
                                  .owner = node->host.process_of ? owner : NULL,
                                  .back_up = node->host.thread_start ? back_up : NULL};
    int error = 0;
    if (config->restore_at.len && !config->archive_url.len) {
        snprintf(reason, LOG_REASON_MAX, "restore-at needs archive-url");
        return false;
    }
    if (!found || !find_data(node, config, io, reason)) return false;
    if (config->export_file.len) { /* nothing is written here */
        snprintf(reason, LOG_REASON_MAX,
                 "The data directory has no data, and export does not restore from the archive. First start "
                 "once with `--archive-read-only yes`");
        return found->count || config->import_file.len || !config->archive_url.len;
    }
    node->saves = calloc(1, sizeof *node->saves);
    struct io *own = node->saves ? node->host.io_create(node->host.context, &error) : NULL;
    node->log = own ? log_create(&host, own, config->dir.ptr, &found->place, persist_logs(config)) : NULL;
    if (!node->log) {
        free(node->saves);
        snprintf(reason, LOG_REASON_MAX, "Cannot open the WAL: out of memory or file descriptors");
        if (own) node->host.io_destroy(node->host.context, own);
        return false;
    }
    node->saves->libraries = &node->functions.sources;
    node->saves->load = &node->load.own;
    persist_configure(node, config, false);
    return !config->archive_url.len || open_archive(node, config, standing, reason);
}

void persist_stop(struct node *node)
{
    if (!node->log) return;
    if (node->archive) archive_stop(node->archive, !load_is_under_way(node));
    const bool had_failed = atomic_load(&node->log->error); /* then the stop has saved, or was told not to */
    atomic_store(&node->log->stop, true);
    log_wake(node->log);
    node->host.log_join(node->host.context, node->log);
    if (!had_failed && atomic_load(&node->log->error)) node->exit_status = 1;
    if (node->archive) node->host.archive_join(node->host.context, node->archive);
    if (node->archive && archive_has_left_changes(node->archive)) node->exit_status = 1;
}

void persist_close(struct node *node)
{
    if (node->found) log_found_free(node->found);
    if (node->found) free(atomic_load(&node->found->redis_files));
    free(node->found);
    if (node->archive) {
        node->host.io_destroy(node->host.context, archive_io(node->archive));
        archive_destroy(node->archive);
        node->archive = NULL;
    }
    struct log *log = node->log;
    if (!log) return;
    log_saves_free(log, node->saves);
    free(node->saves);
    struct io *io = log->io;
    log_destroy(log);
    node->log = NULL;
    node->host.io_destroy(node->host.context, io);
}
