/* See persist.h. */
#include "persist/shard/persist.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "persist/archive/archive.h"
#include "base/mark.h"
#include "base/mutant.h"
#include "config/config_text.h"
#include "persist/wal/save.h"
#include "session/waiter.h"
#include "persist/shard/backup.h"
#include "persist/shard/load.h"
#include "replication/primary/followers.h"
#include "cluster/shard/peers.h"
#include "shard/take.h"

#define QUEUE_BYTES  (16u << 20)  /* on their way to the log: images wait above that */
#define TURN_SLICES  16           /* of an image */
#define TURN_US      250          /* ... for so long */
#define BEHIND_BYTES (256u << 20) /* ... and writes above that */

/* ---- records ---- */

static void take_record(void *context, const struct record *record)
{
    struct shard *shard = context;
    struct node *node = shard->node;
    struct record stamped;
    if (UNLIKELY(shard->feeds)) followers_tell(shard, record);
    if (UNLIKELY(node->cluster != NULL)) {
        stamped = *record;
        record = &stamped;
        peers_tell(shard, &stamped);
    }
    if (node->host.record) node->host.record(node->host.context, record);
    if (!shard->follows) return;
    log_lane_add(&node->log->epochs, &node->log->lanes[shard->index], record);
    bitmap_add(&shard->changed, record->partition);
    shard->unlogged = true;
    shard->wakes_log |= log_save_follow(node->log, node->saves, record);
}

static void end_record_unit(void *context)
{
    const struct node_host *host = &((struct shard *)context)->node->host;
    host->record_unit_end(host->context);
}

void persist_unit_ends(struct shard *shard)
{
    struct node *node = shard->node;
    struct log_lane *lane = &node->log->lanes[shard->index];
    uint64_t epoch = UINT64_MAX;
    if (UNLIKELY(atomic_load_explicit(&node->units_are_void, memory_order_relaxed))) {
        log_chunks_free(&node->log->epochs, &lane->open);
        lane->is_open = false;
    } else {
        epoch = log_lane_end(&node->log->epochs, lane);
    }
    for (unsigned word = 0; word < 4; word++) {
        for (uint64_t bits = shard->changed.words[word]; bits; bits &= bits - 1) {
            unsigned p = word * 64 + (unsigned)__builtin_ctzll(bits);
            node->partitions[p]->epoch = epoch;
            if (UNLIKELY(node->host.logged != NULL))
                node->host.logged(node->host.context, (uint16_t)p, epoch);
        }
        shard->changed.words[word] = 0;
    }
    shard->unlogged = false;
}

void persist_suspend(struct shard *shard, struct session_unit *unit)
{
    if (shard->untold) peers_suspend(shard, &unit->untold);
    if (shard->unfed) followers_suspend(shard, unit);
    if (!shard->unlogged) return;
    if (MUTANT(exec_logged_in_parts)) persist_unit_ends(shard);
    struct log_lane *lane = &shard->node->log->lanes[shard->index];
    *unit =
        (struct session_unit){lane->open.first, lane->open.last, shard->changed, unit->untold, unit->unfed};
    lane->open = (struct log_chunks){0};
    lane->is_open = shard->unlogged = false;
    shard->changed = (struct bitmap256){0};
}

void persist_resume(struct shard *shard, struct session_unit *unit)
{
    if (unit->untold.first) peers_resume(shard, &unit->untold);
    if (unit->unfed) followers_resume(shard, unit);
    if (!unit->first) return;
    struct log_lane *lane = &shard->node->log->lanes[shard->index];
    CHECK(!shard->unlogged);
    log_chunks_free(&shard->node->log->epochs, &lane->open); /* empty: kept for the next unit */
    lane->open = (struct log_chunks){unit->first, unit->last};
    lane->is_open = shard->unlogged = true;
    shard->changed = unit->changed;
    *unit = (struct session_unit){0};
}

void persist_drop_unit(struct shard *shard)
{
    if (shard->unlogged || shard->unfed) atomic_store(&shard->node->units_are_void, true);
}

/* ---- answers ---- */

void persist_show_all(struct shard *shard, struct session *session)
{
    if (UNLIKELY(shard->gates)) session->shown = atomic_load(&shard->node->log->epochs.now);
}

bool persist_holds_back(struct shard *shard, const struct session *session)
{
    struct log *log = shard->node->log;
    if (session->shown <= atomic_load_explicit(&log->durable, memory_order_acquire) ||
        MUTANT(answers_at_once))
        return false;
    atomic_fetch_or(&shard->node->log_waiters, UINT64_C(1) << shard->index);
    shard->wakes_log = true;
    return session->shown > atomic_load(&log->durable); /* it has not heard of us before that, perhaps */
}

void persist_await_snapshot(struct session *session, uint32_t snapshot, bool is_needed)
{
    session->awaited_snapshot = snapshot;
    session->needs_snapshot |= is_needed;
}

enum persist_output persist_check_snapshot(struct shard *shard, struct session *session)
{
    struct log *log = shard->node->log;
    atomic_fetch_or(&shard->node->log_waiters, UINT64_C(1)
                                                   << shard->index); /* first, or news could be missed */
    if ((int32_t)(atomic_load(&log->image_done) - session->awaited_snapshot) < 0) return PERSIST_OUTPUT_WAITS;
    bool is_lost = session->needs_snapshot && atomic_load(&log->report.image_failed);
    session->awaited_snapshot = 0;
    session->needs_snapshot = false;
    return is_lost ? PERSIST_OUTPUT_IS_LOST : PERSIST_OUTPUT_GOES;
}

uint64_t persist_await(struct shard *shard)
{
    shard->wakes_log = true;
    return log_await(shard->node->log);
}

void persist_count_changes(struct shard *shard)
{
    uint64_t dirty = shard->env.stats.dirty;
    atomic_fetch_add(&shard->node->log->report.changes, dirty - shard->dirty_told);
    shard->dirty_told = dirty;
}

int64_t persist_saved_s(const struct node *node)
{
    int64_t saved_s = node->log ? atomic_load(&node->log->report.image_ended_s) : 0;
    return saved_s ? saved_s : node->started_us / 1000000;
}

/* ---- following ---- */

static uint64_t bit(const struct shard *shard)
{
    return UINT64_C(1) << shard->index;
}

void persist_choose_sink(struct shard *shard)
{
    bool is_heard = shard->follows || shard->feeds || shard->node->host.record || shard->node->cluster;
    shard->env.record_sink = is_heard ? take_record : NULL;
}

static void follow(struct shard *shard, bool follows)
{
    struct log *log = shard->node->log;
    shard->follows = follows;
    persist_choose_sink(shard);
    if (follows)
        atomic_fetch_or(&log->followers, bit(shard));
    else
        atomic_fetch_and(&log->followers, ~bit(shard));
    shard->wakes_log = true;
}

void persist_begin(struct shard *shard)
{
    struct log *log = shard->node->log;
    const struct node_host *host = &shard->node->host;
    persist_choose_sink(shard);
    shard->env.record_sink_context = shard;
    shard->env.record_unit_end = host->record_unit_end ? end_record_unit : NULL;
    if (!log) return;
    atomic_fetch_or(&log->lanes_used, bit(shard));
    atomic_fetch_or(&log->alive, bit(shard));
}

void persist_end(struct shard *shard)
{
    struct log *log = shard->node->log;
    if (!log) return;
    DCHECK(!shard->unlogged);
    atomic_fetch_and(&log->followers, ~bit(shard));
    atomic_fetch_and(&log->alive, ~bit(shard));
}

/* The client of a SHUTDOWN is closed with all others, unless the stop has failed or was aborted. */
static void answer_shutdown(struct shard *shard, struct waiter *waiter)
{
    if (atomic_load(&shard->node->last_image) == waiter->wants.image || atomic_load(&shard->node->stop))
        shard->awaits_log = shard->awaits_log_anew = true;
    else
        wait_answer_now(shard, waiter, "-" PERSIST_NO_STOP "\r\n");
}

/* Commands that wait for it: WAITAOF, SAVE, SHUTDOWN. */
static void answer_waiters(struct shard *shard)
{
    struct log *log = shard->node->log;
    uint64_t durable = atomic_load(&log->durable);
    uint32_t done = atomic_load(&log->image_done);
    bool is_news = shard->awaits_log_anew || durable != shard->answered_durable ||
                   done != shard->answered_images || !shard->config.appendonly;
    if (!is_news) return;
    shard->answered_durable = durable;
    shard->answered_images = done;
    shard->awaits_log = shard->awaits_log_anew = false;
    for (struct session *s = shard->sessions; s; s = s->all_next) {
        if (s->block != SESSION_WAITS_KEYS) continue;
        const struct command_wait *wants = &s->waiter->wants;
        if (s->waiter->command->handler == cmd_shutdown)
            answer_shutdown(shard, s->waiter);
        else if (wants->epoch && !shard->config.appendonly)
            wait_answer_now(shard, s->waiter, "-" PERSIST_NO_LOG "\r\n");
        else if (wants->epoch && wants->epoch <= durable)
            wait_answer_now(shard, s->waiter, "*2\r\n:1\r\n:0\r\n");
        else if (wants->image && (int32_t)(done - wants->image) >= 0)
            wait_answer_now(shard, s->waiter,
                            atomic_load(&log->report.image_failed) ? "-ERR\r\n" : "+OK\r\n");
        else
            shard->awaits_log |= wants->epoch || wants->image;
    }
}

static const char log_has_failed[] =
    "MISCONF Errors writing to the AOF file: the disk is full or has failed. "
    "Please check the log of the server for details.";
static const char image_has_failed[] =
    "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. "
    "Commands "
    "that may modify the data set are disabled, because this instance is configured to report errors during "
    "writes if RDB snapshotting fails (stop-writes-on-bgsave-error option). Please check the Redis logs for "
    "details about the RDB error.";

static void look_at_limits(struct shard *shard)
{
    struct log *log = shard->node->log;
    const struct config *config = &shard->config;
    shard->misconf = NULL;
    if (UNLIKELY(atomic_load_explicit(&log->error, memory_order_acquire) != 0) && config->appendonly)
        shard->misconf = log_has_failed;
    else if (UNLIKELY(atomic_load_explicit(&log->report.image_failed, memory_order_relaxed)) &&
             config->save_count && config->stop_writes_on_bgsave_error)
        shard->misconf = image_has_failed;
    else if (UNLIKELY(config->min_replicas_to_write != 0) && config->min_replicas_max_lag_s && !shard->role &&
             followers_count_good(shard->node, config, shard->now_monotonic_us) <
                 config->min_replicas_to_write)
        shard->misconf = "NOREPLICAS Not enough good replicas to write.";
    shard->log_is_full = atomic_load_explicit(&log->epochs.bytes, memory_order_relaxed) > BEHIND_BYTES;
    if (UNLIKELY(shard->log_waiters != NULL) && !shard->log_is_full)
        shard_wake_list(shard, &shard->log_waiters);
}

/* A full sync has ended, and the WAL's thread has not noticed yet: writes must wait for it all the same. */
static bool is_about_to_resume(struct log *log)
{
    uint32_t asked = atomic_load(&log->rest_asked);
    return asked % 2 == 0 && atomic_load(&log->rest_begun) != asked && atomic_load(&log->wanted);
}

void persist_rest(struct shard *shard, bool rests)
{
    struct log *log = shard->node->log;
    if (!log) return;
    log_rest(log, rests);
    if (rests || !atomic_load(&log->wanted)) return;
    follow(shard, true); /* for the rest of this turn; other shards look before they serve again */
    shard->gates = true;
}

void persist_look(struct shard *shard)
{
    struct log *log = shard->node->log;
    if (!log) return;
    bool resumes = is_about_to_resume(log);
    bool follows = (resumes || atomic_load_explicit(&log->follows, memory_order_relaxed)) && !shard->loader;
    if (UNLIKELY(follows != shard->follows)) follow(shard, follows);
    look_at_limits(shard); /* first: when writes are accepted again, answers wait already */
    shard->gates = (resumes || atomic_load_explicit(&log->gates, memory_order_relaxed)) && !shard->loader;
    shard->shown = 0;
    /* Before it looks: what comes after that is told. */
    if (UNLIKELY(shard->awaits_log || shard->log_waiters || shard->held_back))
        atomic_fetch_or(&shard->node->log_waiters, bit(shard));
    if (UNLIKELY(shard->awaits_log)) answer_waiters(shard);
    if (UNLIKELY(atomic_load_explicit(&shard->node->last_image, memory_order_relaxed) != 0) &&
        shard->index == 0)
        persist_look_at_stop(shard);
    if (LIKELY(!shard->held_back)) return;
    uint64_t durable = atomic_load(&log->durable);
    uint32_t snapshots_done = atomic_load(&log->image_done);
    bool is_news = durable != shard->durable || snapshots_done != shard->snapshots_done;
    if (!is_news && shard->gates && !atomic_load(&shard->node->stop)) return;
    shard->durable = durable;
    shard->snapshots_done = snapshots_done;
    clients_try_output(shard);
}

void persist_wake(struct shard *shard)
{
    struct log *log = shard->node->log;
    if (!log) return;
    struct log_lane *lane = &log->lanes[shard->index];
    if (LIKELY(!lane->wakes && !shard->wakes_log)) return;
    lane->wakes = shard->wakes_log = false;
    log_wake(log);
}

/* ---- images ---- */

/* A partition of its share. False: somebody holds it, or the log has enough to write. */
static bool save(struct shard *shard, struct partition *partition, uint32_t round, int64_t until_us,
                 int *slices)
{
    struct log *log = shard->node->log;
    struct log_saves *saves = shard->node->saves;
    if (atomic_load(&log->epochs.bytes) > QUEUE_BYTES || !take_try(shard, partition)) return false;
    /* While the number of shards changes, another one may have done it by now. */
    while (atomic_load(&saves->done[partition->id]) != round && *slices > 0 && !partition_is_cut(partition)) {
        bool done = log_save_some(log, saves, partition, round);
        *slices = io_monotonic_us(shard->io) < until_us ? *slices - 1 : 0;
        if (done) break;
    }
    take_leave(shard, partition);
    shard->wakes_log = true;
    return true;
}

void persist_step(struct shard *shard)
{
    struct log *log = shard->node->log;
    shard->saves = shard->saves_soon = false;
    if (LIKELY(!log || atomic_load_explicit(&log->image_state, memory_order_relaxed) != LOG_IMAGE_GATHERS))
        return;
    uint32_t round = atomic_load(&log->image_round);
    unsigned first, end;
    int slices = TURN_SLICES;
    int64_t until_us = io_monotonic_us(shard->io) + TURN_US;
    shard_share(shard, &first, &end);
    for (unsigned p = first; p < end && slices > 0; p++) {
        if (atomic_load(&shard->node->saves->done[p]) == round) continue;
        if (save(shard, shard->node->partitions[p], round, until_us, &slices))
            shard->saves = true;
        else
            shard->saves_soon = true;
    }
}

/* ---- the node ---- */

static void changed(void *context)
{
    struct node *node = context;
    atomic_store(&node->log_knocks, true); /* no shard is destroyed meanwhile: reshard.c */
    uint64_t waiting = atomic_exchange(&node->log_waiters, 0);
    if (waiting) node_knock(node, waiting);
    atomic_store(&node->log_knocks, false);
    if (node->archive) archive_hear(node->archive);
}

static void say(void *context, enum config_log level, const char *sentence)
{
    const struct node *node = context;
    if (node->host.log) node->host.log(node->host.context, level, sentence);
}

/* Another process has the folder; 0: nobody. */
static int64_t owner(void *context, const char *path, int64_t *self)
{
    const struct node *node = context;
    *self = node->process_id;
    return node->host.process_of(node->host.context, path);
}

static bool back_up(void *context)
{
    return backup_begin(context);
}

bool persist_prepare_move(struct shard *shard, const struct config *next, char reason[CONFIG_ERROR_MAX])
{
    struct log *log = shard->node->log;
    bool moves = next->dir.len && strcmp(next->dir.ptr, shard->config.dir.ptr) != 0;
    int error = log && moves && persist_is_on(next) ? log_claim_dir(log, shard->io, next->dir.ptr) : 0;
    if (error == -EBUSY)
        snprintf(reason, CONFIG_ERROR_MAX, "another running server keeps its data there");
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
    atomic_store(&log->wanted, persist_logs(config));
    bool is_spool = persist_logs(config) && !config->appendonly;
    atomic_store(&log->fsync, is_spool ? CONFIG_FSYNC_NO : (int)config->appendfsync);
    atomic_store(&log->backs_up, config->save_rdb);
    /* Who asked for it is answered when all shards have been here: from then on answers wait. */
    if (config->appendonly && config->appendfsync == CONFIG_FSYNC_ALWAYS && atomic_load(&log->has_base))
        atomic_store(&log->gates, true);
    uint32_t snapshot = moves ? move(node, config) : 0;
    log_wake(log);
    return snapshot;
}

static void decided(void *context)
{
    node_knock_at(context, 0);
}

static struct archive_standing standing(void *context)
{
    const struct node *node = context;
    const struct cluster *cluster = node->cluster;
    bool serves = atomic_load(&cluster->serves); /* first: a new life has its replica before it serves */
    bool has_founded = serves && !atomic_load(&cluster->copies_taken);
    return (struct archive_standing){.life = serves ? atomic_load(&cluster->replica) : 0,
                                     .is_aside = atomic_load(&cluster->aside_ms) != 0,
                                     .lineage = cluster_lineage(atomic_load(&cluster->id)),
                                     .founded_ms = has_founded ? atomic_load(&node->loading.newest_ms) : 0};
}

static bool open_archive(struct node *node, const struct config *config, char reason[LOG_REASON_MAX])
{
    const struct archive_host host = {.context = node,
                                      .spans = node->spans,
                                      .environment = node->host.environment,
                                      .say = say,
                                      .decided = decided,
                                      .standing = config->cluster_node_id ? standing : NULL};
    bool has_data = node->found->count || config->import_file.len;
    int error = 0;
    snprintf(reason, LOG_REASON_MAX, "This node can have no archive, or has no descriptors for it");
    struct io *io = node->host.archive_start ? node->host.io_create(node->host.context, &error) : NULL;
    if (!io) return false;
    node->archive =
        archive_create(&host, io, config, node->log, has_data ? &node->found->place : NULL, reason);
    if (!node->archive) node->host.io_destroy(node->host.context, io);
    return node->archive != NULL;
}

bool persist_find_restored(struct node *node, const struct config *config, char reason[LOG_REASON_MAX])
{
    if (!log_find(shard_io(node->shards[0]), config->dir.ptr, false, node->found, reason)) return false;
    log_go_on_from(node->log, &node->found->place);
    snprintf(reason, LOG_REASON_MAX, "What was restored is gone from %.900s", node->log->folder);
    return node->found->count > 0;
}

bool persist_open(struct node *node, const struct config *config, struct io *io, char reason[LOG_REASON_MAX])
{
    struct log_found *found = node->found = calloc(1, sizeof *found);
    const struct log_host host = {.context = node,
                                  .spans = node->spans,
                                  .changed = changed,
                                  .say = say,
                                  .owner = node->host.process_of ? owner : NULL,
                                  .back_up = node->host.thread_start ? back_up : NULL};
    int error = 0;
    if (config->restore_at.len && !config->archive_url.len) {
        snprintf(reason, LOG_REASON_MAX, "restore-at needs archive-url");
        return false;
    }
    if (!found || !log_find(io, config->dir.ptr, config->repair, found, reason)) return false;
    if (found->cut_bytes || found->dropped) {
        char line[200];
        snprintf(line, sizeof line, "The log's last %llu bytes%s are left out: %s",
                 (unsigned long long)found->cut_bytes, found->dropped ? " and the files behind them" : "",
                 config->repair ? "they stand behind a damage" : "a crash has torn them off");
        say(node, CONFIG_LOG_WARNING, line);
    }
    if (config->export_file.len) { /* nothing is written here */
        snprintf(reason, LOG_REASON_MAX,
                 "export does not restore: start once with `--archive-read-only yes`");
        return found->count || config->import_file.len || !config->archive_url.len;
    }
    if (config->import_file.len) { /* in place of what is here, which stays until there is an image */
        log_found_free(found);
        found->place.bytes = 0;
    }
    node->saves = calloc(1, sizeof *node->saves);
    struct io *own = node->saves ? node->host.io_create(node->host.context, &error) : NULL;
    node->log = own ? log_create(&host, own, config->dir.ptr, &found->place, persist_logs(config)) : NULL;
    if (!node->log) {
        free(node->saves);
        snprintf(reason, LOG_REASON_MAX, "no memory or descriptors for the log");
        if (own) node->host.io_destroy(node->host.context, own);
        return false;
    }
    persist_configure(node, config, false);
    return !config->archive_url.len || open_archive(node, config, reason);
}

void persist_stop(struct node *node)
{
    if (!node->log) return;
    if (node->archive) archive_stop(node->archive, !load_is_under_way(node));
    atomic_store(&node->log->stop, true);
    log_wake(node->log);
    node->host.log_join(node->host.context, node->log);
    if (node->archive) node->host.archive_join(node->host.context, node->archive);
}

void persist_close(struct node *node)
{
    if (node->found) log_found_free(node->found);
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
