/* Meter: what is counted and timed around the commands of a shard (how: stats.h), and what follows when one
 * took long or is sampled: the command logs, the latency series, hot keys. */
#include "shard/internal.h"
#include "shard/hooks.h"
#include "shard/meter/trace.h"
#include "shard/meter/sample.h"

#include <stdio.h>

/* A slow log that wants times as short as this: every command is timed alone. */
#define ALONE_BELOW_US 1000
/* A command that takes this long is counted for its keys, sampled or not. */
#define HEAVY_US 20

static void set_watch(struct shard *shard, bool for_round)
{
    shard->span.watches = for_round || shard->logs[SLOWLOG_LARGE_REPLY].least <= METER_MUCH_BYTES;
    stats_span_aim(&shard->span);
}

void meter_watch(struct shard *shard)
{
    set_watch(shard, true);
}

void meter_configure(struct shard *shard)
{
    const struct config *config = &shard->config;
    struct slowlog *logs = shard->logs;
    slowlog_configure(&logs[SLOWLOG_SLOW], config->slowlog_log_slower_than_us, config->slowlog_max_len);
    slowlog_configure(&logs[SLOWLOG_LARGE_REQUEST], config->commandlog_request_bytes,
                      config->commandlog_request_max_len);
    slowlog_configure(&logs[SLOWLOG_LARGE_REPLY], config->commandlog_reply_bytes,
                      config->commandlog_reply_max_len);
    slowlog_configure(&logs[SLOWLOG_DELAYED], config->commandlog_waiting_us, config->slowlog_max_len);
    int64_t spike_us = config->latency_monitor_threshold_ms * 1000;
    shard->notable_us = logs[SLOWLOG_SLOW].least;
    if (spike_us > 0 && spike_us < shard->notable_us) shard->notable_us = spike_us;
    shard->time_alone = shard->notable_us < ALONE_BELOW_US;
    for (uint16_t id = 0; id < command_count(); id++) {
        const struct command *command = command_at(id);
        shard->command_stats[id].is_fast =
            !shard->time_alone && (command->flags & COMMAND_FAST || command->handler == cmd_set);
    }
    trace_configure(shard);
    shard->config_is_new = true;
    hotkeys_configure(shard);
    census_configure(shard);
    meter_watch(shard); /* what follows in this round was let in by other limits */
}

void meter_free(struct shard *shard)
{
    for (int kind = 0; kind < SLOWLOG_KINDS; kind++) slowlog_clear(&shard->logs[kind]);
    hotkeys_free(shard);
    census_free(shard);
}

/* ---- the turn ---- */

void meter_turn_begin(struct shard *shard)
{
    shard->span.start_us = shard->now_monotonic_us;
    shard->span.fresh = false;
    shard->turn_commands = shard->stats.commands;
}

void meter_turn_end(struct shard *shard)
{
    uint64_t busy_us = (uint64_t)(shard->span.start_us - shard->turn_start_us);
    uint64_t commands = shard->stats.commands - shard->turn_commands;
    shard->stats.turns++;
    shard->stats.busy_us += busy_us;
    if (busy_us > shard->turn_most_us) shard->turn_most_us = busy_us;
    if (commands > shard->turn_most_commands && commands <= shard->stats.commands)
        shard->turn_most_commands = commands;
}

void meter_cron(struct shard *shard)
{
    const struct shard_stats *stats = &shard->stats;
    uint64_t now[STATS_RATE_COUNT] = {
        [STATS_RATE_COMMANDS] = stats->commands,   [STATS_RATE_BYTES_IN] = stats->bytes_in,
        [STATS_RATE_BYTES_OUT] = stats->bytes_out, [STATS_RATE_TURNS] = stats->turns,
        [STATS_RATE_BUSY_US] = stats->busy_us,
    };
    stats_rates_sample(&shard->rates, now, shard->now_monotonic_us);
    hotkeys_cron(shard);
    census_cron(shard);
    if (!shard->node->samples || shard->now_monotonic_us < shard->next_sample_us) return;
    shard->next_sample_us = (shard->now_monotonic_us / SAMPLE_US + 1) * SAMPLE_US;
    sample_post(shard, SAMPLE_TIMES_MAX);
}

/* ---- one command that took long ---- */

/* It ran until `ran_us`. */
static void log_command(struct shard *shard, enum slowlog_kind kind, const struct command_context *ctx,
                        int64_t amount, int64_t ran_us, int64_t took_us)
{
    if (amount < shard->logs[kind].least || ctx->command->flags & COMMAND_SKIP_SLOWLOG) return;
    uint64_t id = atomic_fetch_add_explicit(&shard->node->slowlog_next_ids[kind], 1, memory_order_relaxed);
    struct slowlog_entry *entry = slowlog_add(&shard->logs[kind], ctx, amount);
    if (!entry) return; /* without memory it is not kept: the command itself has succeeded */
    entry->id = id;
    entry->time_s = shard->now_us / 1000000;
    way_follow(shard, ctx->session, &entry->way, ran_us - took_us, ran_us);
}

/* Of commands that came together, the first one that has waited too long speaks for all. */
static void log_delay(struct shard *shard, const struct command_context *ctx, int64_t took_us)
{
    struct session_way *way = &ctx->session->way;
    int64_t waited_us = shard->span.start_us - took_us - way->received_us;
    if (waited_us < shard->logs[SLOWLOG_DELAYED].least || way->logged_us == way->received_us) return;
    way->logged_us = way->received_us;
    log_command(shard, SLOWLOG_DELAYED, ctx, waited_us, shard->span.start_us, took_us);
}

/* Its arguments are gone by now. */
void meter_held_back(struct shard *shard, struct session *session)
{
    const struct command *command = session->last_command;
    if (!command) return;
    struct slice name = {command->full_name, command->full_name_len};
    struct command_context ctx = {
        .command = command, .argv = &name, .argc = 1, .db = session->db, .session = session};
    log_command(shard, SLOWLOG_DELAYED, &ctx, shard->span.start_us - session->way.held_us,
                session->way.held_us, 0);
}

void meter_spike(struct shard *shard, enum latency_event event, int64_t took_us)
{
    int64_t threshold_ms = shard->config.latency_monitor_threshold_ms;
    if (threshold_ms && took_us / 1000 >= threshold_ms)
        latency_add(&shard->latency[event], shard->now_us / 1000000, took_us / 1000);
}

static uint64_t reply_bytes(const struct command_context *ctx, size_t reply_start)
{
    return reply_len(ctx->reply) > reply_start ? reply_size_since(ctx->reply, reply_start) : 0;
}

void meter_notable(struct shard *shard, const struct command_context *ctx, size_t reply_start,
                   int64_t took_us)
{
    int64_t ran_us = shard->span.start_us, replied = (int64_t)reply_bytes(ctx, reply_start);
    if (LIKELY(took_us < shard->notable_us && replied <= METER_MUCH_BYTES && !shard->span.watches) ||
        ctx->waits)
        return;
    meter_spike(shard, ctx->command->flags & COMMAND_FAST ? LATENCY_FAST_COMMAND : LATENCY_COMMAND, took_us);
    log_command(shard, SLOWLOG_SLOW, ctx, took_us, ran_us, took_us);
    if (ctx->in_script) return; /* no client has sent it */
    log_command(shard, SLOWLOG_LARGE_REPLY, ctx, replied, ran_us, took_us);
    log_command(shard, SLOWLOG_LARGE_REQUEST, ctx, (int64_t)meter_request_bytes(ctx), ran_us, took_us);
    log_delay(shard, ctx, took_us);
}

/* ---- spans and single commands ---- */

void meter_renew_time(struct shard *shard)
{
    shard->now_monotonic_us = shard->span.start_us;
    if (shard->logs[SLOWLOG_DELAYED].least != INT64_MAX)
        meter_watch(shard); /* the round's others have waited */
    shard_set_time(shard, hooks_wall_clock_us(shard));
}

static int64_t end_span(struct shard *shard, bool last_is_big, int64_t *own_us)
{
    int64_t now_us = io_monotonic_us(shard->io);
    int64_t took_us = stats_span_end(&shard->span, shard->command_stats, now_us,
                                     shard->config.latency_tracking, last_is_big, own_us);
    shard->stats.command_us += (uint64_t)took_us;
    return took_us;
}

void meter_refresh_time(struct shard *shard)
{
    meter_check_time(shard);
}

void meter_round_end(struct shard *shard)
{
    int64_t unused;
    if (shard->span.count) end_span(shard, false, &unused);
    shard->span.fresh = false;
    if (UNLIKELY(shard->span.watches)) set_watch(shard, false);
}

void meter_look(struct shard *shard, const struct command_context *ctx, size_t reply_start, bool is_big)
{
    struct stats_span *span = &shard->span;
    uint32_t stands_for = span->count >= span->sample_at ? hotkeys_draw(shard) : 0;
    int64_t own_us = 0;
    if (is_big || span->count == STATS_SPAN_MAX) {
        end_span(shard, is_big, &own_us);
        span->fresh = true;
    }
    /* A sample's own time is not known: that of its like is, unless the thread had lost its CPU. */
    uint64_t usual_ns = span->share_ns < HEAVY_US * 1000 ? span->share_ns : HEAVY_US * 1000;
    if (is_big || stands_for)
        hotkeys_count(shard, ctx, is_big ? 0 : stands_for, is_big ? (uint64_t)own_us * 1000 : usual_ns,
                      reply_bytes(ctx, reply_start));
    if (is_big || span->watches) meter_notable(shard, ctx, reply_start, own_us);
}

/* A command has run outside of any span. */
static uint32_t count_alone(struct shard *shard)
{
    struct stats_span *span = &shard->span;
    if (--span->sample_at <= span->count) return hotkeys_draw(shard);
    stats_span_aim(span);
    return 0;
}

int64_t meter_start(struct shard *shard)
{
    int64_t unused;
    if (shard->span.count || !shard->span.fresh) end_span(shard, false, &unused);
    return shard->span.start_us;
}

int64_t meter_stop(struct shard *shard, struct command_stats *stats)
{
    int64_t start_us = shard->span.start_us, now_us = io_monotonic_us(shard->io);
    int64_t took_us = now_us > start_us ? now_us - start_us : 0;
    shard->span.start_us = now_us;
    shard->span.fresh = true;
    shard->stats.command_us += (uint64_t)took_us;
    command_stats_add(stats, (uint64_t)took_us * 1000, 1, shard->config.latency_tracking);
    return took_us;
}

void meter_call_alone(struct shard *shard, struct command_context *ctx)
{
    size_t reply_start = reply_len(ctx->reply);
    meter_start(shard);
    ctx->command->handler(ctx);
    NODE_RAN(shard, ctx);
    int64_t took_us = meter_stop(shard, &shard->command_stats[ctx->command->id]);
    if (UNLIKELY(ctx->waits)) /* like its call, this counts only when it is answered */
        shard->command_stats[ctx->command->id].ns -= (uint64_t)took_us * 1000;
    uint64_t replied = reply_bytes(ctx, reply_start);
    uint32_t times = count_alone(shard);
    bool is_heavy = took_us >= HEAVY_US || replied > METER_MUCH_BYTES;
    if (is_heavy || times) hotkeys_count(shard, ctx, is_heavy ? 0 : times, (uint64_t)took_us * 1000, replied);
    meter_notable(shard, ctx, reply_start, took_us);
}

void meter_script(struct shard *shard, const struct command_context *ctx, size_t reply_start,
                  int64_t began_us, bool took_long)
{
    struct command_stats *stats = &shard->command_stats[ctx->command->id];
    struct stats_span *span = &shard->span;
    shard->stats.commands++;
    stats->calls++;
    if (LIKELY(!took_long && !shard->time_alone && span->start_us - began_us < ALONE_BELOW_US)) {
        span->commands[span->count++] = ctx->command->id;
        if (UNLIKELY(reply_bytes(ctx, reply_start) > METER_MUCH_BYTES)) meter_watch(shard);
        if (UNLIKELY(span->count >= span->look_at)) meter_look(shard, ctx, reply_start, false);
        return;
    }
    meter_start(shard);
    int64_t took_us = span->start_us - began_us;
    command_stats_add(stats, (uint64_t)took_us * 1000, 1, shard->config.latency_tracking);
    meter_notable(shard, ctx, reply_start, took_us);
}

/* ---- errors ---- */

void meter_error(struct shard *shard, const struct reply *reply)
{
    shard->stats.errors++;
    struct slice code = reply_error_code(reply);
    if (error_stats_add(&shard->errors, code, 1) || !shard->node->host.log) return;
    char line[256];
    snprintf(line, sizeof line,
             "Errorstats stopped adding new errors because the number of errors reached the limit (%d). "
             "First error not tracked: %.*s. Run CONFIG RESETSTAT to resume.",
             STATS_ERRORS_MAX, (int)code.len, code.ptr);
    shard->node->host.log(shard->node->host.context, CONFIG_LOG_WARNING, line);
}

/* ---- RESETSTAT, and what a shard that ends leaves behind ---- */

void meter_reset(struct shard *shard)
{
    uint64_t dirty = shard->env.stats.dirty;
    shard->stats = (struct shard_stats){0};
    shard->turn_commands = shard->turn_most_commands = shard->turn_most_us = 0;
    shard->env.stats = (struct store_stats){.dirty = dirty};
    shard->errors = (struct error_stats){0};
    atomic_store(&shard->node->evicted_scripts, 0);
    command_stats_reset(shard->command_stats);
}

static void add_words(void *into, const void *from, size_t size)
{
    uint64_t *a = into;
    const uint64_t *b = from;
    for (size_t i = 0; i < size / sizeof *a; i++) a[i] += b[i];
}

void meter_absorb(struct shard *shard, struct shard *ended)
{
    add_words(&shard->stats, &ended->stats, sizeof shard->stats);
    add_words(&shard->env.stats, &ended->env.stats, sizeof shard->env.stats);
    HOOKS_CALL_ALL(shard->node, absorb, shard, ended);
    for (uint32_t i = 0; i < ended->errors.kinds; i++) {
        const struct error_count *item = &ended->errors.items[i];
        error_stats_add(&shard->errors, (struct slice){item->code, strlen(item->code)}, item->count);
    }
    for (uint16_t id = 0; id < COMMAND_COUNT_MAX; id++)
        command_stats_merge(&shard->command_stats[id], &ended->command_stats[id]);
    for (int event = 0; event < LATENCY_EVENTS; event++)
        latency_merge(&shard->latency[event], &ended->latency[event]);
    for (int kind = 0; kind < SLOWLOG_KINDS; kind++) slowlog_absorb(&shard->logs[kind], &ended->logs[kind]);
    hotkeys_absorb(shard, ended);
    acl_log_absorb(&shard->acl_log, &ended->acl_log);
    acl_log_trim(&shard->acl_log, (uint64_t)shard->config.acllog_max_len);
}
