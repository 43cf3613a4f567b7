/* The role of a node that follows a master, and what clients notice of it. See replica.h.
 *
 * node->role is written by shard 0 alone. Each change of it has a number, and every shard notes at its door
 * the word that it acts by: so shard 0 knows when nobody lets a command in any more by an older one. */
#include "replication/replica/replica_internal.h"

#include "replication/replica/promotion.h"
#include "session/waiter.h"

#include <stdarg.h>
#include <stdio.h>

#define ROLE_BITS 0xffu /* above them: the change's number */

/* ---- the role ---- */

static void replica_look(struct shard *shard);

unsigned replica_role(const struct shard *shard)
{
    return replica_state(shard)->role;
}

void replica_set_role(struct shard *shard, unsigned bits, bool on)
{
    struct node *node = shard_node(shard);
    uint32_t word = atomic_load(&node->role), next = on ? word | bits : word & ~bits;
    if (next == word) return;
    atomic_store(&node->replaces_data, (next & REPLICA_LOADS) != 0);
    atomic_store(&node->role, next + ROLE_BITS + 1);
    node_knock(node, UINT64_MAX >> (SHARDS_MAX - shard_count_running(shard)));
    replica_look(shard);
}

bool replica_is_heard(const struct shard *shard)
{
    const struct node *node = shard_node(shard);
    if (atomic_load(&node->resharding)) return false;
    for (uint16_t i = 0; i < shard_count_running(shard); i++)
        if (atomic_load(&node->doors[i].role) != atomic_load(&node->role)) return false;
    return true;
}

/* They would take away what the master's next command counts on, or wait for replicas in vain. */
static void unblock_writers(struct shard *shard)
{
    for (struct session *s = shard_sessions(shard); s; s = s->all_next)
        if (s->block == SESSION_WAITS_KEYS &&
            (s->waiter->command->flags & COMMAND_WRITE || s->waiter->wants.peers))
            wait_answer_now(shard, s->waiter,
                            "-UNBLOCKED force unblock from blocking operation, instance state changed "
                            "(master -> replica?)\r\n");
}

static void adopt_role(struct shard *shard, uint8_t role)
{
    replica_state(shard)->role = role;
    service_set_gate(shard, &replica_service, role != 0);
    shard_set_mode(shard, SHARD_MIRRORS, role != 0);
    shard_set_mode(shard, SHARD_IS_REPLICA, role & REPLICA_FOLLOWS);
}

static void replica_look(struct shard *shard)
{
    _Atomic uint32_t *heard = &shard_node(shard)->doors[shard_index(shard)].role;
    uint32_t word = atomic_load_explicit(&shard_node(shard)->role, memory_order_acquire);
    if (LIKELY(word == 0)) return;
    uint8_t role = word & ROLE_BITS;
    if (role & ~replica_role(shard) & REPLICA_FOLLOWS) unblock_writers(shard);
    if (role || replica_role(shard)) shard_env(shard)->expired_stay = role != 0; /* R3 */
    if (role) shard_skip_expiry(shard);
    if (role != replica_role(shard)) adopt_role(shard, role);
    if (atomic_load_explicit(heard, memory_order_relaxed) != word) atomic_store(heard, word);
}

void replica_configure(struct shard *shard)
{
    if (shard_index(shard) == 0 && !shard_config(shard)->export_file.len) replica_begin(shard);
    replica_look(shard);
}

bool replica_has_halted(const struct node *node)
{
    return atomic_load(&node->master_state) == REPLICA_HALTED;
}

void replica_say(const struct replica *r, enum config_log level, const char *format, ...)
{
    const struct node_host *host = &shard_node(r->shard)->host;
    char line[2 * REPLICA_WHY_MAX + CONFIG_HOST_MAX];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    if (host->log) host->log(host->context, level, line);
}

/* ---- refusals ---- */

static const char *replica_refuse_flags(const struct shard *shard, uint64_t flags)
{
    const struct config *config = shard_config(shard);
    if (flags & COMMAND_WRITE && replica_role(shard) & REPLICA_FOLLOWS && config->replica_read_only)
        return "READONLY You can't write against a read only replica.";
    if (!(flags & COMMAND_STALE) && replica_role(shard) & REPLICA_DOWN && !config->replica_serve_stale_data)
        return "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.";
    return NULL;
}

/* Valkey's answer to a write on a replica, for clients that have sent CLIENT CAPA redirect. */
static const char *redirect_to_primary(const struct shard *shard)
{
    const struct config *config = shard_config(shard);
    struct replica_shard *own = replica_state(shard);
    snprintf(own->redirect, sizeof own->redirect, "REDIRECT %s:%d", config->master_host,
             (int)config->master_port);
    return own->redirect;
}

static const char *replica_refuse(const struct shard *shard, const struct session *session,
                                  const struct command *command)
{
    uint64_t flags = command->flags;
    if (flags & COMMAND_RUNS_QUEUE)
        flags = (session->multi.any_flags & COMMAND_WRITE) | (flags & ~session->multi.lacked_flags);
    if (session->follows_redirects && flags & COMMAND_WRITE && replica_role(shard) & REPLICA_FOLLOWS)
        return redirect_to_primary(shard);
    const char *reason = replica_refuse_flags(shard, flags);
    /* Redis refuses REPLICAOF, too; but who has named the wrong master should not wait for its data. */
    if (!reason && replica_role(shard) & REPLICA_LOADS && !(flags & COMMAND_LOADING) &&
        command->handler != cmd_replicaof)
        return "LOADING Redis is loading the dataset in memory";
    return reason;
}

/* ---- commands ---- */

bool replica_reply_role(struct command_context *ctx)
{
    static const char *const names[] = {
        [REPLICA_RESTS] = "connect",    [REPLICA_CONNECTS] = "connecting", [REPLICA_GREETS] = "handshake",
        [REPLICA_AWAITS_COPY] = "sync", [REPLICA_COPIES] = "sync",         [REPLICA_PLAYS] = "sync",
        [REPLICA_HALTED] = "none"};
    const struct node *node = shard_node(ctx->shard);
    bool is_up = !(replica_role(ctx->shard) & REPLICA_DOWN);
    if (!(replica_role(ctx->shard) & REPLICA_FOLLOWS)) return false;
    reply_array(ctx->reply, 5);
    reply_bulk_text(ctx->reply, "slave");
    reply_bulk_text(ctx->reply, ctx->config->master_host);
    reply_integer(ctx->reply, ctx->config->master_port);
    reply_bulk_text(ctx->reply, is_up ? "connected" : names[atomic_load(&node->master_state)]);
    reply_integer(ctx->reply, is_up ? atomic_load(&node->master_offset) : -1);
    return true;
}

/* ---- the service ---- */

static void start(struct shard *shard)
{
    promotion_start(shard);
    replica_configure(shard);
}

static bool delays_stop(const struct shard *shard)
{
    return replica_state(shard)->link != NULL;
}

const struct service replica_service = {
    .state_bytes = sizeof(struct replica_shard),
    .report_bytes = sizeof(struct replica_report),
    .start = start,
    .stop = replica_free,
    .delays_stop = delays_stop,
    .report = replica_report,
    .due_us = replica_due_us,
    .begin = replica_look,
    .complete = replica_take_completion,
    .after_commands = replica_step,
    .published = promotion_note_message,
    .refuse = replica_refuse,
    .refuse_flags = replica_refuse_flags,
};
