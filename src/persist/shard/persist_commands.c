/* SAVE, BGSAVE, BGREWRITEAOF, LASTSAVE; `save` rules and what makes a log be written anew; saving
 * before a stop. An image serves them all: persist/wal/log.h.
 * Tests: test/blackbox/persistence/persistence_test.py. */
#include "persist/shard/load.h"
#include "persist/shard/persist.h"
#include "persist/wal/cancel.h"
#include "shard/control.h"
#include "shard/load_state.h"

#include <stdio.h>

#define USUAL_REWRITE_BYTES (64U << 20)
#define LEAST_REWRITE_BYTES (8U << 20) /* however small maxmemory is */
#define RETRY_S             5          /* between two tries of a rule */

static struct log *log_of(struct command_context *ctx)
{
    struct log *log = shard_node(ctx->shard)->log;
    if (!log) reply_error(ctx->reply, "ERR persistence is not available: this node has no data directory");
    return log;
}

static bool owes_image(struct log *log)
{
    return atomic_load(&log->image_asked) != atomic_load(&log->image_done);
}

/* Also the image that a log begins with, which nobody has asked for. */
static bool is_saving(struct log *log)
{
    return owes_image(log) || atomic_load(&log->image_state) != LOG_IMAGE_NONE;
}

void cmd_save(struct command_context *ctx)
{
    struct log *log = log_of(ctx);
    if (!log) return;
    if (owes_image(log)) {
        reply_error(ctx->reply, "ERR Background save already in progress");
        return;
    }
    persist_count_changes(ctx->shard);
    struct command_wait wait = {.image = log_ask_image(log)};
    if (!command_wait(ctx, &wait))
        reply_error(ctx->reply, "ERR SAVE cannot block here. Run it outside transactions and scripts");
}

static void cancel_saving(struct reply *reply, struct log *log)
{
    switch (log_cancel_images(log)) {
    case LOG_CANCELS_RUNNING: reply_status(reply, "Background saving cancelled"); break;
    case LOG_CANCELS_SCHEDULED: reply_status(reply, "Scheduled background saving cancelled"); break;
    case LOG_CANCEL_IS_LATE:
        reply_error(reply, "ERR Background saving cannot be cancelled: the snapshot is almost complete");
        break;
    case LOG_CANCELS_NOTHING:
        reply_error(reply, is_saving(log)
                               ? "ERR Background saving cannot be cancelled: the WAL, the cluster or another "
                                 "command needs the snapshot"
                               : "ERR Background saving is currently not in progress or scheduled");
    }
}

void cmd_bgsave(struct command_context *ctx)
{
    struct log *log = log_of(ctx);
    bool schedules = ctx->argc == 2 && command_arg_is(ctx, 1, "SCHEDULE");
    if (!log) return;
    if (ctx->argc == 2 && command_arg_is(ctx, 1, "CANCEL")) {
        cancel_saving(ctx->reply, log);
        return;
    }
    if (ctx->argc > 1 && !schedules) {
        command_error_syntax(ctx);
        return;
    }
    bool saves = is_saving(log);
    if (saves && !schedules) {
        reply_error(ctx->reply, "ERR Background save already in progress");
        return;
    }
    persist_count_changes(ctx->shard);
    log_ask_optional_image(log);
    reply_status(ctx->reply, saves ? "Background saving scheduled" : "Background saving started");
}

void cmd_bgrewriteaof(struct command_context *ctx)
{
    struct log *log = log_of(ctx);
    if (!log) return;
    if (owes_image(log)) {
        reply_error(ctx->reply, "ERR Background append only file rewriting already in progress");
        return;
    }
    /* The WAL's initial snapshot is no reason to refuse: Redis has written its own before it serves. */
    const bool waits = is_saving(log);
    log_ask_image(log);
    reply_status(ctx->reply, waits ? "Background append only file rewriting scheduled"
                                   : "Background append only file rewriting started");
}

void persist_save_before_reply(struct command_context *ctx)
{
    struct shard *shard = ctx->shard;
    if (!shard || !shard_node(shard)->log || shard_has_mode(shard, SHARD_LOADING) ||
        !ctx->config->save_count || ctx->config->appendonly)
        return;
    persist_count_changes(shard);
    uint32_t snapshot = log_ask_image(shard_node(shard)->log);
    if (ctx->session && !ctx->obeys) holds_add(&ctx->session->holds, HOLD_SNAPSHOT)->index = snapshot;
}

bool persist_has_files(const struct node *node)
{
    struct log *log = node->log;
    return log && (node->loading.plan || is_saving(log) || atomic_load(&log->report.image_bytes));
}

/* Before the first one: when the node started, as in Redis. */
void cmd_lastsave(struct command_context *ctx)
{
    reply_integer(ctx->reply, persist_saved_s(shard_node(ctx->shard)));
}

/* ---- rules ---- */

static bool is_due(const struct config *config, uint64_t changes, int64_t since_s)
{
    for (int i = 0; i < config->save_count; i++)
        if (changes >= (uint64_t)config->save[i].changes && since_s > config->save[i].seconds) return true;
    return false;
}

/* The usual minimum would make the WAL of a small node several times the size of its data. */
static uint64_t least_rewritten_bytes(const struct config *config)
{
    const uint64_t least = (uint64_t)config->auto_aof_rewrite_min_size, maxmemory = config->maxmemory_bytes;
    const uint64_t fitting = maxmemory > LEAST_REWRITE_BYTES ? maxmemory : LEAST_REWRITE_BYTES;
    return maxmemory && fitting < least && least <= USUAL_REWRITE_BYTES ? fitting : least;
}

/* The log has grown by so much over its image. */
static bool is_bloated(const struct config *config, struct log *log)
{
    uint64_t image = atomic_load(&log->report.image_bytes), bytes = atomic_load(&log->report.log_bytes);
    return persist_logs(config) && config->auto_aof_rewrite_percentage &&
           bytes >= least_rewritten_bytes(config) &&
           bytes >= image / 100 * (uint64_t)config->auto_aof_rewrite_percentage;
}

void persist_cron(struct shard *shard)
{
    struct log *log = shard_node(shard)->log;
    if (!log) return;
    persist_count_changes(shard);
    if (shard_index(shard) != 0) return;
    meter_spike(shard, LATENCY_AOF_FSYNC, atomic_exchange(&log->report.slowest_sync_us, 0));
    if (is_saving(log)) return;
    int64_t now_s = io_realtime_us(shard_io(shard)) / 1000000,
            began_s = atomic_load(&log->report.image_began_s);
    const struct config *config = shard_config(shard);
    const bool has_failed = atomic_load(&log->report.image_failed);
    if (has_failed && now_s - began_s < RETRY_S) return;
    /* While writes are refused, no rule may ever come due. */
    const bool blocks_writes = has_failed && config->save_count && config->stop_writes_on_bgsave_error;
    uint64_t changes = atomic_load(&log->report.changes) - atomic_load(&log->report.saved_changes);
    /* A load writes each key once, so a snapshot in its middle would only have to be repeated. */
    if (blocks_writes || (is_bloated(config, log) && !load_state_is_closed(shard_node(shard))))
        log_ask_image(log);
    else if (is_due(config, changes, now_s - persist_saved_s(shard_node(shard))))
        log_ask_optional_image(log);
}

static bool awaits_first_image(struct log *log)
{
    return atomic_load(&log->wanted) && !atomic_load(&log->has_base) && !atomic_load(&log->error) &&
           atomic_load(&log->rest_asked) % 2 == 0;
}

void persist_report(const struct node *node, struct persist_report *out)
{
    *out = (struct persist_report){.took_s = -1, .runs_s = -1};
    struct log *log = node->log;
    if (!log) return;
    struct log_report *report = &log->report;
    out->has_log = true;
    out->saved_changes = atomic_load(&report->saved_changes);
    out->images = atomic_load(&report->images);
    out->image_bytes = atomic_load(&report->image_bytes);
    out->log_bytes = atomic_load(&report->log_bytes);
    out->buffered_bytes = (uint64_t)atomic_load(&log->epochs.bytes);
    out->late = atomic_load(&report->late);
    out->took_s = atomic_load(&report->image_took_s);
    out->failed = atomic_load(&report->image_failed);
    out->error = atomic_load(&log->error) != 0;
    out->backup_failed = atomic_load(&report->backup_failed);
    /* It runs as soon as it is asked for, or a client that polls for its end would not wait. */
    out->runs = is_saving(log) || awaits_first_image(log);
    const bool has_begun = atomic_load(&log->image_state) != LOG_IMAGE_NONE;
    out->waits = out->runs && !has_begun;
    if (has_begun)
        out->runs_s =
            io_realtime_us(shard_io(node->shards[0])) / 1000000 - atomic_load(&report->image_began_s);
}

/* ---- before a stop ---- */

/* A restart would find everything without an image. */
static bool is_kept(const struct log *log, const struct config *config)
{
    return persist_logs(config) && atomic_load(&log->has_base) && !atomic_load(&log->error);
}

void persist_ask_stop(struct shard *shard, int flags)
{
    struct node *node = shard_node(shard);
    struct log *log = node->log;
    const struct config *config = shard_config(shard);
    bool saves = flags & CONFIG_SHUTDOWN_SAVE || (!(flags & CONFIG_SHUTDOWN_NOSAVE) && persist_is_on(config));
    atomic_store(&node->stops_anyway, (flags & CONFIG_SHUTDOWN_FORCE) != 0);
    atomic_store(&node->stops_now, (flags & CONFIG_SHUTDOWN_NOW) != 0);
    bool loads = load_is_under_way(node) || atomic_load(&node->replaces_data) ||
                 (log && atomic_load(&log->rest_asked) % 2);
    if (!log || !saves || is_kept(log, config) || loads) {
        node_stop(node, 0);
        return;
    }
    if (atomic_load(&node->last_image)) return; /* it is about to */
    if (node->host.log) node->host.log(node->host.context, CONFIG_LOG_NOTICE, "Saving before exiting.");
    atomic_store(&log->lasts,
                 true); /* what is changed meanwhile, and until the last client is gone, is kept, too */
    atomic_store(&node->last_image, log_ask_image(log));
    node_knock_at(node, 0);
}

void persist_await_stop(struct command_context *ctx)
{
    const struct node *node = shard_node(ctx->shard);
    struct command_wait wait = {.image = atomic_load(&node->last_image),
                                .too_late = "-" PERSIST_NO_STOP "\r\n"};
    if (atomic_load(&node->stop)) return;
    if (!wait.image || !command_wait(ctx, &wait)) reply_error(ctx->reply, PERSIST_NO_STOP);
}

bool persist_take_back_stop(struct node *node)
{
    if (!atomic_exchange(&node->last_image, 0)) return false;
    atomic_store(&node->log->lasts, false);
    node_knock(node, atomic_exchange(&node->log_waiters, 0)); /* the client of a SHUTDOWN may wait there */
    return true;
}

void persist_look_at_stop(struct shard *shard)
{
    struct node *node = shard_node(shard);
    uint32_t last = atomic_load(&node->last_image);
    atomic_fetch_or(&node->log_waiters, 1); /* before it looks: what comes after that is told */
    if (!last || (int32_t)(atomic_load(&node->log->image_done) - last) < 0) return;
    if (!atomic_load(&node->log->report.image_failed) || atomic_load(&node->stops_anyway)) {
        node_stop(node, 0);
    } else {
        persist_take_back_stop(node);
        if (node->host.log)
            node->host.log(node->host.context, CONFIG_LOG_WARNING,
                           "Error trying to save the DB, can't exit.");
    }
}
