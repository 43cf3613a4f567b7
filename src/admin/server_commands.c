/* Commands about the process: TIME, ROLE, LOLWUT, SHUTDOWN, CONFIG RESETSTAT, MEMORY PURGE. Tests:
 * test/blackbox/commands/server_commands_test.py. */
#include "cluster/sentinel/sentinel.h"
#include "replication/primary/followers.h"
#include "cluster/shard/peers.h"
#include "persist/shard/persist.h"
#include "replication/replica/replica.h"
#include "shard/take.h"

#include <stdio.h>

#define CLOCK_SET_BACK_US 1000000

/* Never the same twice, as if one thread had asked: people make names of it that have to be unique. */
static int64_t new_time_us(struct shard *shard)
{
    int64_t now_us = node_time_us(shard_node(shard), shard_io(shard)),
            last_us = atomic_load(&shard_node(shard)->time_told_us), told_us;
    do {
        bool is_new = now_us > last_us || last_us - now_us > CLOCK_SET_BACK_US;
        told_us = is_new ? now_us : last_us + 1;
    } while (!atomic_compare_exchange_weak(&shard_node(shard)->time_told_us, &last_us, told_us));
    return told_us;
}

/* A transaction and a script see one time. */
static int64_t *unit_time_us(struct command_context *ctx)
{
    if (ctx->session->multi.running) return &ctx->session->multi.told_us;
    return ctx->in_script ? eval_frozen_time_us(ctx->shard) : NULL;
}

void cmd_time(struct command_context *ctx)
{
    int64_t *unit_us = unit_time_us(ctx), now_us = unit_us && *unit_us ? *unit_us : new_time_us(ctx->shard);
    if (unit_us) *unit_us = now_us;
    reply_array(ctx->reply, 2);
    reply_bulk_i64(ctx->reply, now_us / 1000000);
    reply_bulk_i64(ctx->reply, now_us % 1000000);
}

void cmd_role(struct command_context *ctx)
{
    if (ctx->session->role != SESSION_OF_SERVER)
        sentinel_reply_role(ctx);
    else if (!replica_reply_role(ctx))
        followers_reply_role(ctx);
}

/* ---- LOLWUT ---- */

#define CLOTH_COLUMNS 64
#define CLOTH_ROWS    16
#define CLOTH_MAX     200

/* [columns] [rows] behind `first`. Only for a VERSION that draws by them words that are no numbers are
 * errors. */
static bool parse_cloth(struct command_context *ctx, int first, bool strict, int64_t size[2])
{
    for (int i = 0; i < 2 && first + i < ctx->argc; i++) {
        struct slice word = ctx->argv[first + i];
        if (strict && !command_arg_int(ctx, first + i, &size[i])) return false;
        if (!strict && !number_parse_i64(word.ptr, word.len, &size[i])) return true;
        size[i] = size[i] < 1 ? 1 : size[i] > CLOTH_MAX ? CLOTH_MAX : size[i];
    }
    return true;
}

/* A cloth: warp threads run down, the weft runs across and goes over or under each by a random pattern
 * (the "draft"), which is mirrored so that the motif repeats. LOLWUT [VERSION n] [columns] [rows]. The
 * versions that Redis has a picture for have one here; any other says only who we are. */
void cmd_lolwut(struct command_context *ctx)
{
    int64_t size[2] = {CLOTH_COLUMNS, CLOTH_ROWS}, version = 8;
    bool named = ctx->argc >= 3 && command_arg_is(ctx, 1, "VERSION");
    if (named && !command_arg_int(ctx, 2, &version)) return;
    if (version != 5 && version != 6 && version != 8) {
        static const char who[] = "Redis ver. " COMMAND_REDIS_VERSION "\n";
        reply_verbatim(ctx->reply, "txt", who, sizeof who - 1);
        return;
    }
    if (!parse_cloth(ctx, named ? 3 : 1, version != 8, size)) return;
    char text[CLOTH_MAX * (CLOTH_MAX + 1) + 128];
    size_t n = 0;
    uint64_t draft[8];
    for (int i = 0; i < 8; i++) draft[i] = prng_next(shard_prng(ctx->shard));
    for (int64_t row = 0; row < size[1]; row++) {
        int64_t fold = row % 16 < 8 ? row % 16 : 15 - row % 16;
        for (int64_t column = 0; column < size[0]; column++) {
            int64_t at = column % 32 < 16 ? column % 32 : 31 - column % 32;
            text[n++] = draft[fold] >> at & 1 ? '=' : draft[fold] >> (at + 16) & 1 ? '|' : '+';
        }
        text[n++] = '\n';
    }
    n += (size_t)snprintf(text + n, sizeof text - n, "\nWarp and weft. Redis ver. %s, weft %s\n",
                          COMMAND_REDIS_VERSION, WEFT_VERSION);
    reply_verbatim(ctx->reply, "txt", text, n);
}

/* ---- SHUTDOWN ---- */

/* As in Valkey, the reason goes to the server log, also if FORCE overrules it. */
static bool check_safe_stop(struct shard *shard)
{
    const struct node_host *host = &shard_node(shard)->host;
    const struct cluster *cluster = shard_node(shard)->cluster;
    if (!cluster) return true;
    const struct departure_facts facts = departure_read_facts(cluster);
    char reason[DEPARTURE_REASON_MAX], line[DEPARTURE_REASON_MAX + 64];
    if (departure_may_go(&facts, DEPARTURE_STOP, reason)) return true;
    snprintf(line, sizeof line, "It is not safe to shut this node down: %s", reason);
    if (host->log) host->log(host->context, CONFIG_LOG_WARNING, line);
    return false;
}

void cmd_shutdown(struct command_context *ctx)
{
    bool save = false, nosave = false, now = false, force = false, safe = false, abort = false;
    for (int i = 1; i < ctx->argc; i++) {
        bool known = false;
        known |= command_arg_is(ctx, i, "SAVE") && (save = true);
        known |= command_arg_is(ctx, i, "NOSAVE") && (nosave = true);
        known |= command_arg_is(ctx, i, "NOW") && (now = true);
        known |= command_arg_is(ctx, i, "FORCE") && (force = true);
        known |= command_arg_is(ctx, i, "SAFE") && (safe = true);
        known |= command_arg_is(ctx, i, "ABORT") && (abort = true);
        if (!known) {
            command_error_syntax(ctx);
            return;
        }
    }
    if ((abort && (save || nosave || now || force || safe)) || (save && nosave)) {
        command_error_syntax(ctx);
        return;
    }
    struct node *node = shard_node(ctx->shard);
    if (abort) {
        if (persist_take_back_stop(node))
            reply_ok(ctx->reply);
        else
            reply_error(ctx->reply, "ERR No shutdown in progress.");
        return;
    }
    if (safe && !check_safe_stop(ctx->shard) && !force) {
        reply_error(ctx->reply, PERSIST_NO_STOP);
        return;
    }
    if (save && !force && !node->log) {
        reply_error(ctx->reply, "ERR this node has no data directory to save to: use SHUTDOWN NOSAVE");
        return;
    }
    if (node->host.log) node->host.log(node->host.context, CONFIG_LOG_WARNING, "User requested shutdown...");
    persist_ask_stop(ctx->shard, (save ? CONFIG_SHUTDOWN_SAVE : 0) | (nosave ? CONFIG_SHUTDOWN_NOSAVE : 0) |
                                     (now ? CONFIG_SHUTDOWN_NOW : 0) | (force ? CONFIG_SHUTDOWN_FORCE : 0));
    persist_await_stop(ctx);
}

/* ---- CONFIG RESETSTAT ---- */

static void reset_here(struct shard *shard, void *argument, struct scatter_part *part)
{
    meter_reset(shard);
}

void cmd_config_resetstat(struct command_context *ctx)
{
    uint16_t count;
    if (scatter_parts(ctx, &count))
        reply_ok(ctx->reply);
    else
        scatter_ask(ctx, reset_here, NULL);
}

/* ---- MEMORY PURGE ---- */

static void purge_here(struct shard *shard, void *argument, struct scatter_part *part)
{
    unsigned first, end;
    shard_share(shard, &first, &end);
    KEYSPACE_EACH_IN(partition, shard_node(shard)->partitions, first, end) {
        if (!take_try(shard, partition) && !take_insist(shard, partition)) continue;
        slab_trim(&partition->slab);
        take_leave(shard, partition);
    }
}

void cmd_memory_purge(struct command_context *ctx)
{
    uint16_t count;
    if (scatter_parts(ctx, &count))
        reply_ok(ctx->reply);
    else
        scatter_ask(ctx, purge_here, NULL);
}
