/* REPLCONF, PSYNC, SYNC: a client says who it is, and becomes a follower; ROLE. See followers.h. */
#include <stdlib.h>

#include "replication/primary/followers_internal.h"
#include "replication/replica/replica.h"

/* NULL: no memory, which its client is told. */
static struct follower_wish *wish_of(struct command_context *ctx)
{
    struct session *session = ctx->session;
    if (!session->wish) session->wish = calloc(1, sizeof *session->wish);
    if (!session->wish) command_out_of_memory(ctx);
    return session->wish;
}

/* ---- REPLCONF ---- */

/* Never answered. Nobody can have what was not sent to it. */
static void take_ack(struct command_context *ctx, struct slice text)
{
    struct follower *follower = ctx->session->wish ? ctx->session->wish->follower : NULL;
    uint64_t offset;
    if (!follower || !follower_is(follower, FOLLOWER_ONLINE)) return;
    if (!number_parse_u64(text.ptr, text.len, &offset) || offset > follower->sent) return;
    if (offset > atomic_load(&follower->acked)) atomic_store(&follower->acked, offset);
    atomic_store(&follower->heard_us, shard_monotonic_us(ctx->shard));
    ctx->session->wish->has_acked = true;
    uint64_t synced;
    if (ctx->argc > 4 && command_arg_is(ctx, 3, "fack") &&
        number_parse_u64(ctx->argv[4].ptr, ctx->argv[4].len, &synced) && synced <= offset)
        ctx->session->wish->synced_below = synced + 1;
}

/* It stands in lines of INFO and of the log. */
static bool take_host(struct command_context *ctx, struct follower_wish *wish, struct slice host)
{
    if (host.len >= FOLLOWER_HOST_MAX) {
        reply_errorf(ctx->reply,
                     "ERR REPLCONF ip-address provided by replica instance is too long: %zu bytes", host.len);
        return false;
    }
    for (size_t i = 0; i < host.len; i++)
        wish->host[i] = host.ptr[i] > ' ' && host.ptr[i] <= '~' && host.ptr[i] != ',' ? host.ptr[i] : '_';
    wish->host[host.len] = 0;
    return true;
}

/* Only Valkey says it. */
static void take_version(struct follower_wish *wish, struct slice version)
{
    const char *dot = memchr(version.ptr, '.', version.len);
    uint64_t major;
    if (dot && number_parse_u64(version.ptr, (size_t)(dot - version.ptr), &major))
        wish->kind = major >= 9 ? FOLLOWER_VALKEY_9 : FOLLOWER_VALKEY_8;
}

static void take_loader(struct follower_wish *wish, struct slice capability)
{
    const struct slice head = SLICE(PRIMARY_LOADER);
    uint64_t loader;
    if (capability.len > head.len && memcmp(capability.ptr, head.ptr, head.len) == 0 &&
        number_parse_u64(capability.ptr + head.len, capability.len - head.len, &loader))
        wish->loader = loader;
}

/* False: the error was replied. */
static bool take_option(struct command_context *ctx, struct follower_wish *wish, int at)
{
    struct slice name = ctx->argv[at], value = ctx->argv[at + 1];
    int64_t number;
    if (slice_is_word(name, "listening-port")) {
        if (!command_arg_int(ctx, at + 1, &number)) return false;
        wish->port = (uint16_t)number;
    } else if (slice_is_word(name, "ip-address")) {
        return take_host(ctx, wish, value);
    } else if (slice_is_word(name, "capa")) {
        if (slice_is_word(value, "rdb-channel-repl")) wish->kind = FOLLOWER_REDIS_8;
        wish->is_weft |= slice_is_word(value, "weft");
        take_loader(wish, value);
    } else if (slice_is_word(name, "version")) {
        take_version(wish, value);
    } else if (slice_is_word(name, "rdb-only")) {
        if (!command_arg_range(ctx, at + 1, 0, 1, &number, NULL)) return false;
        wish->only_snapshot = number;
    } else if (slice_is_word(name, "rdb-filter-only")) {
        reply_error(ctx->reply,
                    "ERR rdb-filter-only is not supported by weft: a snapshot always contains all data");
        return false;
    } else {
        reply_errorf(ctx->reply, "ERR Unrecognized REPLCONF option: %.*s",
                     (int)(name.len < COMMAND_WORD_SHOWN ? name.len : COMMAND_WORD_SHOWN), name.ptr);
        return false;
    }
    return true;
}

/* REPLCONF option value [option value ...] */
void cmd_replconf(struct command_context *ctx)
{
    if (ctx->argc % 2 == 0) {
        command_error_syntax(ctx);
        return;
    }
    bool acks = ctx->argc > 1 && command_arg_is(ctx, 1, "ack");
    if (acks) take_ack(ctx, ctx->argv[2]);
    if (acks || (ctx->argc > 1 && command_arg_is(ctx, 1, "getack"))) {
        if (ctx->in_multi) reply_ok(ctx->reply); /* EXEC has an answer for each */
        return;
    }
    struct follower_wish *wish = ctx->session->flags & SESSION_FOLLOWER ? NULL : wish_of(ctx);
    if (!wish) return;
    for (int i = 1; i < ctx->argc; i += 2)
        if (!take_option(ctx, wish, i)) return;
    reply_ok(ctx->reply);
}

/* ---- PSYNC, SYNC ---- */

/* Shard 0 answers, when the session is there. NULL: it has been answered. */
static struct follower_wish *follow(struct command_context *ctx)
{
    struct session *session = ctx->session;
    struct shard *shard = ctx->shard;
    if (!shard_node(shard)->host.thread_start) {
        reply_error(ctx->reply, "ERR this node cannot create a snapshot: it runs without background threads");
        return NULL;
    }
    if (replica_role(shard) & REPLICA_DOWN) {
        reply_error(ctx->reply, "NOMASTERLINK Can't SYNC while not connected with my master");
        return NULL;
    }
    if (!wish_of(ctx)) return NULL;
    /* A replica names its port, and tries SYNC when PSYNC is refused. Anybody else wants a backup. */
    if (followers_lack_partitions(shard) && (session->wish->port || ctx->argc > 1)) {
        reply_error(ctx->reply, "ERR " FOLLOWER_ONLY_A_PART);
        return NULL;
    }
    session->wish->only_snapshot |= followers_lack_partitions(shard);
    session->flags |= SESSION_FOLLOWER | SESSION_REPLY_OFF;
    if (shard_index(shard) != 0 || session->flags & SESSION_MOVING)
        clients_move(shard, session, 0);
    else
        followers_expect(shard);
    return session->wish;
}

bool followers_is_replica(const struct session *session)
{
    return session->flags & SESSION_FOLLOWER && !session->wish->only_snapshot;
}

void cmd_sync(struct command_context *ctx)
{
    follow(ctx);
}

/* PSYNC id offset: that of the first byte that it lacks, counted from 1. */
void cmd_psync(struct command_context *ctx)
{
    int64_t offset;
    if (ctx->argc > 3 && command_arg_is(ctx, 3, "FAILOVER")) {
        reply_error(ctx->reply, "ERR PSYNC FAILOVER is not supported by weft");
        return;
    }
    struct follower_wish *wish = command_arg_int(ctx, 2, &offset) ? follow(ctx) : NULL;
    if (!wish) return;
    wish->counts = true;
    wish->offset = offset > 0 ? offset - 1 : -1;
    if (ctx->argv[1].len == NODE_ID_LEN) memcpy(wish->id, ctx->argv[1].ptr, NODE_ID_LEN);
}

/* ---- ROLE ---- */

void followers_reply_role(struct command_context *ctx)
{
    struct followers_report report;
    unsigned online = 0;
    followers_report(shard_node(ctx->shard), &report);
    for (unsigned i = 0; i < report.count; i++) online += report.of[i].is_online;
    reply_array(ctx->reply, 3);
    reply_bulk_text(ctx->reply, "master");
    reply_integer(ctx->reply, (int64_t)followers_offset(shard_node(ctx->shard)));
    reply_array(ctx->reply, online);
    for (unsigned i = 0; i < report.count; i++) {
        if (!report.of[i].is_online) continue;
        reply_array(ctx->reply, 3);
        reply_bulk_text(ctx->reply, report.of[i].host);
        reply_bulk_i64(ctx->reply, report.of[i].port);
        reply_bulk_i64(ctx->reply, (int64_t)report.of[i].offset);
    }
}
