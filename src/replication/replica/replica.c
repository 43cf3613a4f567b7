/* The role of a node that follows a master, and what clients notice of it. See replica.h.
 *
 * node->role is written by shard 0 alone. Each change of it has a number, and every shard notes at its door
 * the word that it acts by: so shard 0 knows when nobody lets a command in any more by an older one. */
#include "replication/replica/replica_internal.h"

#include "session/waiter.h"

#include <stdarg.h>
#include <stdio.h>

#define ROLE_BITS 0xffu /* above them: the change's number */

/* ---- the role ---- */

void replica_set_role(struct shard *shard, unsigned bits, bool on)
{
    struct node *node = shard->node;
    uint32_t word = atomic_load(&node->role), next = on ? word | bits : word & ~bits;
    if (next == word) return;
    atomic_store(&node->role, next + ROLE_BITS + 1);
    node_knock(node, UINT64_MAX >> (SHARDS_MAX - shard->actors));
    replica_look(shard);
}

bool replica_is_heard(const struct shard *shard)
{
    const struct node *node = shard->node;
    if (atomic_load(&node->resharding)) return false;
    for (uint16_t i = 0; i < shard->actors; i++)
        if (atomic_load(&node->doors[i].role) != atomic_load(&node->role)) return false;
    return true;
}

/* They would take away what the master's next command counts on. */
static void unblock_writers(struct shard *shard)
{
    for (struct session *s = shard->sessions; s; s = s->all_next)
        if (s->block == SESSION_WAITS_KEYS && s->waiter->command->flags & COMMAND_WRITE)
            wait_answer_now(shard, s->waiter,
                            "-UNBLOCKED force unblock from blocking operation, instance state changed "
                            "(master -> replica?)\r\n");
}

void replica_look(struct shard *shard)
{
    _Atomic uint32_t *heard = &shard->node->doors[shard->index].role;
    uint32_t word = atomic_load_explicit(&shard->node->role, memory_order_acquire);
    if (LIKELY(word == 0)) return;
    uint8_t role = word & ROLE_BITS;
    if (role & ~shard->role & REPLICA_FOLLOWS) unblock_writers(shard);
    if (role || shard->role) shard->env.expired_stay = role != 0; /* R3 */
    shard->active_expire_off |= role != 0;
    shard->role = role;
    if (atomic_load_explicit(heard, memory_order_relaxed) != word) atomic_store(heard, word);
}

void replica_configure(struct shard *shard)
{
    if (shard->index == 0 && !shard->config.export_file.len) replica_begin(shard);
    replica_look(shard);
}

bool session_is_on_replica(const struct session *session)
{
    return session->shard->role & REPLICA_FOLLOWS;
}

void replica_say(const struct replica *r, enum config_log level, const char *format, ...)
{
    const struct node_host *host = &r->shard->node->host;
    char line[2 * REPLICA_WHY_MAX + CONFIG_HOST_MAX];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    if (host->log) host->log(host->context, level, line);
}

/* ---- refusals ---- */

const char *replica_refuse_flags(const struct shard *shard, uint32_t flags)
{
    const struct config *config = &shard->config;
    if (flags & COMMAND_WRITE && shard->role & REPLICA_FOLLOWS && config->replica_read_only)
        return "READONLY You can't write against a read only replica.";
    if (!(flags & COMMAND_STALE) && shard->role & REPLICA_DOWN && !config->replica_serve_stale_data)
        return "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.";
    return NULL;
}

const char *replica_refuse(const struct shard *shard, const struct session *session,
                           const struct command *command)
{
    uint32_t flags = command->flags;
    if (flags & COMMAND_RUNS_QUEUE)
        flags = (session->multi.any_flags & COMMAND_WRITE) | (flags & ~session->multi.lacked_flags);
    const char *reason = replica_refuse_flags(shard, flags);
    /* Redis refuses REPLICAOF, too; but who has named the wrong master should not wait for its data. */
    if (!reason && shard->role & REPLICA_LOADS && !(flags & COMMAND_LOADING) &&
        command->handler != cmd_replicaof)
        return "LOADING Redis is loading the dataset in memory";
    return reason;
}

/* ---- commands ---- */

static void ask_to_follow(struct command_context *ctx)
{
    const struct config *config = ctx->config;
    struct slice host = ctx->argv[1];
    bool ends = command_arg_is(ctx, 1, "no") && command_arg_is(ctx, 2, "one");
    char text[CONFIG_HOST_MAX + NUMBER_I64_MAX + 2] = "no one";
    int64_t port = 0;
    if (!ends && !command_arg_range(ctx, 2, 0, UINT16_MAX, &port, "ERR Invalid master port")) return;
    if (ends && !config->master_host[0]) {
        reply_ok(ctx->reply);
    } else if (ctx->shard->node->cluster) {
        reply_error(ctx->reply,
                    "ERR REPLICAOF not allowed in cluster mode: follow with a node that is alone, "
                    "and make it the first of a cluster afterwards");
    } else if (!config_is_host(host)) {
        reply_error(ctx->reply, "ERR Invalid master host");
    } else if (slice_is_word(host, config->master_host) && port == config->master_port &&
               atomic_load(&ctx->shard->node->master_state) != REPLICA_HALTED) {
        reply_status(ctx->reply, "OK Already connected to specified master");
    } else {
        if (!ends) snprintf(text, sizeof text, "%.*s %d", (int)host.len, host.ptr, (int)port);
        config_tell(ctx, "replicaof", text);
    }
}

void cmd_replicaof(struct command_context *ctx)
{
    uint16_t count;
    if (scatter_parts(ctx, &count))
        reply_ok(ctx->reply);
    else
        ask_to_follow(ctx);
}

bool replica_reply_role(struct command_context *ctx)
{
    static const char *const names[] = {
        [REPLICA_RESTS] = "connect",    [REPLICA_CONNECTS] = "connecting", [REPLICA_GREETS] = "handshake",
        [REPLICA_AWAITS_COPY] = "sync", [REPLICA_COPIES] = "sync",         [REPLICA_PLAYS] = "sync",
        [REPLICA_HALTED] = "none"};
    const struct node *node = ctx->shard->node;
    bool is_up = !(ctx->shard->role & REPLICA_DOWN);
    if (!(ctx->shard->role & REPLICA_FOLLOWS)) return false;
    reply_array(ctx->reply, 5);
    reply_bulk_text(ctx->reply, "slave");
    reply_bulk_text(ctx->reply, ctx->config->master_host);
    reply_integer(ctx->reply, ctx->config->master_port);
    reply_bulk_text(ctx->reply, is_up ? "connected" : names[atomic_load(&node->master_state)]);
    reply_integer(ctx->reply, is_up ? atomic_load(&node->master_offset) : -1);
    return true;
}
