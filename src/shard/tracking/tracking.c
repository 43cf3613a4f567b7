/* Where client-side caching meets the store, the dispatcher and the event loop. See tracking.h. */
#include "shard/tracking/internal.h"

#include <stdlib.h>

#include "shard/home_access.h"
#include "shard/tracking/noloop.h"

#define TRIM_WORK 512 /* keys in one step */

/* ---- invalidations ---- */

/* Another node has flushed. If that is the home of all keys, BCAST clients hear of it when this node
 * follows, unless the flush has left nothing to follow. */
static void take_remote_flush(struct shard *shard, bool was_empty)
{
    const bool follows = home_has_everything(shard->ctx.home_keys) && !(shard->modes & SHARD_IS_HOME);
    queue_post_to_everyone(shard, follows && !was_empty ? TRACKING_BCAST : 0);
}

void tracking_invalidate(struct shard *shard, uint64_t reader, const struct slice *key)
{
    const unsigned node = (unsigned)(reader >> TRACKING_NODE_SHIFT);
    if (node)
        HOOKS_CALL_ALL(shard->node, invalidate_remote, shard, node, reader & TRACKING_ID_MAX, key);
    else if (reader == TRACKING_EVERYONE || reader == TRACKING_EVERYONE_AT_ONCE)
        take_remote_flush(shard, reader == TRACKING_EVERYONE_AT_ONCE);
    else
        queue_post(shard, reader, key ? INVALIDATE_KEY : INVALIDATE_ALL, key ? *key : SLICE(""));
}

static bool has_prefixes(const struct shard *shard)
{
    return atomic_load(&shard->node->tracking_counts.prefixes) != 0;
}

void tracking_invalidate_partition(struct shard *shard, unsigned partition)
{
    tracking_table_invalidate_all(shard, partition);
    if (has_prefixes(shard)) shard->tracking.has_changed_all = shard->tracking.is_due = true;
}

void tracking_begin_flush(struct shard *shard)
{
    if (shard) shard->tracking.is_flushing = true;
}

static void end_flush(struct shard *shard, bool was_empty)
{
    if (!shard) return;
    shard->tracking.is_flushing = false;
    /* With all keys at home, a client gets one invalidation as from one Redis, whichever nodes take part. */
    const bool is_one = home_has_everything(shard->ctx.home_keys);
    if (is_one && shard->executing && shard->executing->spares_home) return;
    tracking_table_discard(shard);
    queue_post_to_everyone(shard, 0);
    if (MUTANT(tracking_flush_stays_local)) return;
    const uint64_t others = ~(UINT64_C(1) | UINT64_C(1) << shard->config.cluster_node_id);
    const uint64_t nodes = is_one ? others : atomic_load(&shard->node->tracking->remote_nodes);
    const uint64_t everyone = is_one && was_empty ? TRACKING_EVERYONE_AT_ONCE : TRACKING_EVERYONE;
    for (uint64_t left = nodes; left; left &= left - 1)
        tracking_invalidate(shard, tracking_reader((unsigned)__builtin_ctzll(left), everyone), NULL);
}

void tracking_end_flush(struct shard *shard)
{
    end_flush(shard, false);
}

void tracking_end_empty_flush(struct shard *shard)
{
    end_flush(shard, true);
}

/* ---- changes ---- */

/* A subscriber raises the count and then sets the flag, so one of the two leaves it set. */
static void untrack_if_unused(const struct shard *shard, struct partition *partition)
{
    atomic_store(&partition->is_tracked, false);
    if (has_prefixes(shard)) atomic_store(&partition->is_tracked, true);
}

static void key_changed(struct partition *partition, const struct key *key, bool is_removal_by_server)
{
    struct shard *shard = OWNER_OF(partition->env, struct shard, env);
    const uint64_t silent_reader = is_removal_by_server ? 0 : shard->tracking.silent_reader;
    if (UNLIKELY(shard->tracking.is_flushing)) return;
    if (MUTANT(tracking_misses_expiry) && is_removal_by_server) return;
    if (MUTANT(tracking_misses_peers) && !shard->executing && !is_removal_by_server) return;
    if (!key) {
        tracking_invalidate_partition(shard, partition->id);
        return;
    }
    const bool has_readers =
        atomic_load_explicit(&shard->node->tracking->tables[partition->id].count, memory_order_relaxed);
    if (has_readers) tracking_table_invalidate(shard, partition->id, key->name, key->hash, silent_reader);
    if (has_prefixes(shard))
        broadcast_note(shard, key->name, silent_reader);
    else if (!has_readers)
        untrack_if_unused(shard, partition);
}

/* ---- commands ---- */

/* A transaction may go on reading a partition that the node has ceased to serve, and hears no more of. */
static void note_read(struct shard *shard, const struct session *session, struct slice name)
{
    const uint64_t reader = session->tracking.reader;
    struct partition *partition = command_find_partition(&shard->ctx, name);
    const unsigned p = partition->id;
    const bool is_served = partition_is_served(partition, shard->ctx.served);
    if (!atomic_load_explicit(&partition->is_tracked, memory_order_relaxed))
        atomic_store(&partition->is_tracked, true);
    if (!is_served || !tracking_table_add(shard, p, name, reader)) tracking_invalidate(shard, reader, &name);
}

static void invalidate_read(struct shard *shard, const struct session *session, struct slice name)
{
    if (session->tracking_mode & TRACKING_BCAST)
        broadcast_invalidate(shard, session, name);
    else
        tracking_invalidate(shard, session->tracking.reader, &name);
}

static void visit_keys(struct shard *shard, const struct session *session, const struct command *command,
                       const struct slice *argv, int argc,
                       void (*visit)(struct shard *shard, const struct session *session, struct slice name))
{
    struct command_keys keys;
    if (command->route != COMMAND_ROUTE_KEY && command->route != COMMAND_ROUTE_KEYS) return;
    command_keys(command, argv, (size_t)argc, &keys);
    for (uint32_t r = 0; r < keys.range_count; r++)
        for (uint32_t k = 0; k < keys.range[r].count; k++)
            visit(shard, session, argv[keys.range[r].first + k * keys.range[r].step]);
}

void tracking_before_handler(struct shard *shard, const struct session *session)
{
    if (session->tracking_mode & TRACKING_NOLOOP) shard->tracking.silent_reader = session->tracking.reader;
}

uint64_t tracking_silent_reader(const struct shard *shard)
{
    return shard->tracking.silent_reader;
}

void tracking_set_silent_reader(struct shard *shard, uint64_t client_id)
{
    DCHECK(client_id <= TRACKING_ID_MAX);
    shard->tracking.silent_reader = client_id;
}

void tracking_after_handler(struct shard *shard, const struct session *session,
                            const struct command_context *ctx)
{
    const uint64_t reader = session->tracking.reader;
    const uint64_t node_bit = UINT64_C(1) << (reader >> TRACKING_NODE_SHIFT) & ~UINT64_C(1);
    _Atomic uint64_t *remote_nodes = &shard->node->tracking->remote_nodes;
    shard->tracking.silent_reader = 0;
    if (!(ctx->command->flags & COMMAND_READONLY) || ctx->waits || !tracking_notes_reads(session)) return;
    if (node_bit & ~atomic_load_explicit(remote_nodes, memory_order_relaxed))
        atomic_fetch_or(remote_nodes, node_bit);
    visit_keys(shard, session, ctx->command, ctx->argv, ctx->argc, note_read);
}

/* As in Redis, CLIENT CACHING outlasts other subcommands of CLIENT, and a whole transaction. */
static bool keeps_caching(const struct session *session, const struct command *command)
{
    const struct command *container = command ? command->container : NULL;
    return session->in_multi || (container && strcmp(container->full_name, "client") == 0);
}

void tracking_after_command(struct shard *shard, struct session *session, const struct command *command,
                            const struct slice *argv, int argc, bool is_late)
{
    if (is_late && command && (tracking_notes_reads(session) || session->tracking_mode & TRACKING_BCAST)) {
        if (command->flags & COMMAND_RUNS_QUEUE || command->route == COMMAND_ROUTE_SCRIPT)
            tracking_invalidate(shard, session->tracking.reader, NULL);
        else if (command->flags & COMMAND_READONLY)
            visit_keys(shard, session, command, argv, argc, invalidate_read);
    }
    if (session->tracking.has_caching && !keeps_caching(session, command))
        session->tracking.has_caching = false;
    tracking_deliver(shard, session);
}

void tracking_turn_off(struct shard *shard, struct session *session)
{
    if (!session->tracking_mode) return;
    if (session->tracking_mode & TRACKING_BCAST) broadcast_unsubscribe(shard, session);
    queue_set_mode(shard, session, 0, 0, 0);
    session->tracking.has_caching = session->tracking.is_broken = false;
}

bool tracking_broadcasts_home_keys(const struct shard *shard, const struct session *session)
{
    const struct buffer *prefixes = &session->tracking.prefixes;
    for (size_t i = 0; i < broadcast_prefix_count(prefixes); i++)
        if (!home_spares_prefix(shard->ctx.home_keys, broadcast_prefixes(prefixes)[i]->name)) return true;
    return false;
}

/* ---- the event loop ---- */

void tracking_configure(struct shard *shard)
{
    if (tracking_table_trim(shard, TRIM_WORK)) shard->tracking.is_due = true;
}

void tracking_step(struct shard *shard)
{
    const bool has_more = tracking_table_trim(shard, TRIM_WORK);
    broadcast_send(shard);
    shard->tracking.is_due = has_more;
    queue_deliver_pending(shard);
    if (shard->posted) mail_wake_readers(shard);
}

/* ---- life ---- */

void tracking_start(struct shard *shard)
{
    shard->tracking.pending = &shard->node->tracking->pending[shard->index];
    shard->env.tracked_change = key_changed;
}

void tracking_stop(struct shard *shard)
{
    tracking_table_free_discarded(shard, UINT64_MAX);
    buffer_free(&shard->tracking.changes);
}

bool tracking_create(struct node *node)
{
    struct tracking *tracking = calloc(1, sizeof *tracking);
    if (!tracking) return false;
    for (int i = 0; i < PARTITION_COUNT; i++) io_mutex_init(&tracking->tables[i].lock);
    for (int i = 0; i < DIRECTORY_LOCKS; i++) io_mutex_init(&tracking->directory_locks[i]);
    for (int i = 0; i < SHARDS_MAX; i++) io_mutex_init(&tracking->pending[i].lock);
    io_mutex_init(&tracking->prefix_lock);
    node->tracking = tracking;
    node_count_memory(node, sizeof *tracking);
    return true;
}

void tracking_destroy(struct node *node)
{
    if (!node->tracking) return;
    for (int i = 0; i < PARTITION_COUNT; i++) tracking_table_free(&node->tracking->tables[i]);
    buffer_free(&node->tracking->prefixes);
    free(node->tracking);
}
