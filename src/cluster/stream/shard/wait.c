/* Clients that wait for other nodes: WAIT, WAITAOF, SESSION TOKEN and SESSION WAIT. All go by complete
 * positions (cluster/cluster.h). */
#include "cluster/shard/peers.h"

#include "cluster/home/shard/service.h"
#include "persist/shard/persist.h"
#include "replication/primary/followers.h"
#include "session/waiter.h"

#define GONE_ERROR "GONE A node that this token names has left. What others have of its changes is here"

enum token_state {
    TOKEN_SEEN,
    TOKEN_AWAITED,
    TOKEN_GONE, /* an origin has ended, and all that peers have of it is here, but perhaps not all it had */
};

/* The least, over the partitions that the session has written, of their holders among `nodes`. If this node
 * no longer serves one, the first other holder takes its place and is not counted. */
static int64_t count_holders(const struct placement_map *map, const struct session *session, uint64_t nodes)
{
    const struct bitmap256 written = bitmap_is_empty(&session->written) ? bitmap_all() : session->written;
    int64_t least = INT64_MAX;
    for (int p = bitmap_next(&written, 0); p >= 0; p = bitmap_next(&written, (unsigned)p + 1)) {
        const uint64_t holders = map->partitions[p].serving | map->partitions[p].relayed;
        const int64_t count = __builtin_popcountll(holders & nodes) - !bitmap_has(&map->served, (unsigned)p);
        if (count < least) least = count;
    }
    return least > 0 ? least : 0;
}

/* An index of an earlier term may be that of an entry which was never committed. */
static bool has_synced(const struct cluster_member *member, const struct session *session, uint64_t position)
{
    if (atomic_load(&member->synced) <= position) return false;
    if (!session->home_written) return true;
    const uint64_t term = home_state(session->shard)->term;
    return term && atomic_load(&member->synced_home_term) >= term &&
           atomic_load(&member->synced_home_index) >= session->home_written;
}

static bool has_received(const struct cluster_member *member, const struct session *session)
{
    return session->told ? atomic_load(&member->acked) >= session->told : atomic_load(&member->is_linked);
}

static uint64_t find_departed(const struct cluster *cluster, uint64_t nodes)
{
    uint64_t departed = 0;
    for (; nodes; nodes &= nodes - 1) {
        const struct cluster_member *member = &cluster->nodes[__builtin_ctzll(nodes)];
        if (atomic_load(&member->version) && !atomic_load(&member->origin)) departed |= nodes & -nodes;
    }
    return departed;
}

int64_t peers_count_copies(const struct node *node, const struct session *session,
                           const struct command_wait *wants)
{
    const struct cluster *cluster = node->cluster;
    uint64_t members = 0;
    uint64_t nodes = 0;
    if (!cluster) return 0;
    for (unsigned id = 1; id < ORIGIN_NODES; id++) {
        const struct cluster_member *member = &cluster->nodes[id];
        if (id == cluster->node || atomic_load(&member->state) != CLUSTER_MEMBER_SERVES) continue;
        members |= UINT64_C(1) << id;
        if (wants->counts_wals ? has_synced(member, session, wants->position) : has_received(member, session))
            nodes |= UINT64_C(1) << id;
    }
    const struct placement_map *map = peers_state(session->shard)->map;
    /* A holder that has left never answers, and any member may have taken its place. */
    if (session->awaited_nodes && nodes == members) nodes |= find_departed(cluster, session->awaited_nodes);
    if (session->awaited_nodes) return __builtin_popcountll(nodes & session->awaited_nodes);
    if (session->home_written && !wants->counts_wals)
        nodes = home_nodes_with(session->shard, session->home_written) & (session->told ? nodes : members);
    nodes &= cluster_counted_nodes(cluster);
    const bool has_only_home_keys = session->home_written && bitmap_is_empty(&session->written);
    return map->is_partial && !has_only_home_keys ? count_holders(map, session, nodes)
                                                  : __builtin_popcountll(nodes);
}

/* ---- tokens ---- */

struct token_entry peers_token_entry(const struct cluster *cluster, uint64_t origin, uint64_t position)
{
    const struct cluster_member *member = &cluster->nodes[origin_node(origin)];
    const uint64_t version = atomic_load(&member->version);
    const bool has_ended =
        version && atomic_load(&member->origin) != origin && origin != cluster_origin(cluster);
    return (struct token_entry){origin, position, version - has_ended};
}

uint64_t peers_own_position(const struct cluster *cluster)
{
    uint64_t own = atomic_load(&cluster->positions[cluster->crdt.self].complete);
    for (unsigned i = 0; i < LOG_LANES_MAX; i++) {
        const uint64_t position = atomic_load(&cluster->shards[i].position);
        if (position > own) own = position;
    }
    return own;
}

/* This node's own position stands for the causes of its frames, or in a partial cluster for what its barriers
 * cover. So it is read last. */
static void make_token(const struct cluster *cluster, bool is_partial, struct token *token)
{
    const struct origins *origins = &cluster->crdt.origins;
    for (uint32_t alias = origins_last_alias(origins); alias > 0 && token->count < TOKEN_ENTRIES_MAX - 1;
         alias--) {
        const struct cluster_position *position = &cluster->positions[alias];
        const uint64_t exposed = atomic_load(&position->exposed);
        if (exposed > atomic_load(is_partial ? &position->barred : &position->listed))
            token->entries[token->count++] = peers_token_entry(cluster, origins_id(origins, alias), exposed);
    }
    const uint64_t own = peers_own_position(cluster);
    if (own) token->entries[token->count++] = peers_token_entry(cluster, cluster_origin(cluster), own);
}

static uint32_t find_alias(const struct cluster *cluster, uint64_t origin) /* 0: it has none */
{
    const struct origins *origins = &cluster->crdt.origins;
    uint32_t alias = origins_last_alias(origins);
    while (alias > 0 && origins_id(origins, alias) != origin) alias--;
    return alias;
}

/* What this node has shown of an absent origin without its causes might not become complete anywhere. */
void peers_list_causes(const struct cluster *cluster, struct token *token)
{
    uint32_t kept = 0;
    token->count = 0;
    make_token(cluster, false, token);
    for (uint32_t i = 0; i < token->count; i++) {
        struct token_entry entry = token->entries[i];
        const struct cluster_member *member = &cluster->nodes[origin_node(entry.origin)];
        const bool is_present =
            entry.origin == cluster_origin(cluster) ||
            (atomic_load(&member->is_linked) && atomic_load(&member->origin) == entry.origin);
        const uint64_t most =
            is_present ? UINT64_MAX
                       : atomic_load(&cluster->positions[find_alias(cluster, entry.origin)].complete);
        if (entry.position > most) entry.position = most;
        if (entry.position) token->entries[kept++] = entry;
    }
    token->count = kept;
}

static bool is_complete(const struct cluster *cluster, const struct token_entry *entry)
{
    const uint32_t alias = find_alias(cluster, entry->origin);
    return alias == cluster->crdt.self || atomic_load(&cluster->positions[alias].complete) >= entry->position;
}

static enum token_state judge(const struct cluster *cluster, const struct token_entry *entries, size_t count)
{
    enum token_state state = TOKEN_SEEN;
    for (const struct token_entry *entry = entries; entry < entries + count; entry++) {
        const struct cluster_member *member = &cluster->nodes[origin_node(entry->origin)];
        const uint64_t final_version =
            atomic_load(&member->final_version); /* first: then nothing more comes */
        if (is_complete(cluster, entry)) continue;
        if (final_version <= entry->version || final_version != atomic_load(&member->version) ||
            atomic_load(&member->origin) == entry->origin)
            return TOKEN_AWAITED;
        state = TOKEN_GONE;
    }
    return state;
}

bool peers_awaits_token(const struct cluster *cluster, const struct token *token)
{
    return judge(cluster, token->entries, token->count) == TOKEN_AWAITED;
}

/* ---- commands ---- */

/* What a client's own transaction or script has written is sent and logged when that ends. */
static bool is_uncommitted(const struct shard *shard)
{
    return sink_is_dirty(shard, &peers_service) || sink_is_dirty(shard, &followers_service) ||
           sink_is_dirty(shard, &home_service) || sink_is_dirty(shard, &persist_service);
}

/* WAIT numreplicas timeout: other nodes count, and Redis replicas. */
void cmd_wait(struct command_context *ctx)
{
    struct command_wait wait = {0};
    if (!command_arg_int(ctx, 1, &wait.peers) || !command_arg_timeout_ms(ctx, 2, &wait.timeout_ms)) return;
    wait.offset = followers_offset(shard_node(ctx->shard));
    copies_wait(ctx, &wait, is_uncommitted(ctx->shard));
}

/* WAITAOF numlocal numreplicas timeout */
void cmd_waitaof(struct command_context *ctx)
{
    const struct node *node = shard_node(ctx->shard);
    struct session *session = ctx->session;
    struct command_wait wait = {.counts_wals = true, .epoch = session->logged};
    int64_t local;
    if (!command_arg_range(ctx, 1, 0, 1, &local, NULL) ||
        !command_arg_range(ctx, 2, 0, INT64_MAX, &wait.peers, NULL) ||
        !command_arg_timeout_ms(ctx, 3, &wait.timeout_ms))
        return;
    if (local && !ctx->config->appendonly) {
        reply_error(ctx->reply, PERSIST_NO_LOG);
        return;
    }
    /* The epoch of a write that was made for this client, or on the home, is not known. Only a sync of all
     * changes then gives a true answer. */
    if (session->home_written || session->flags & SESSION_PROXY) wait.epoch = UINT64_MAX;
    wait.needs_wal = local || (wait.epoch == UINT64_MAX && ctx->config->appendonly);
    if (wait.needs_wal && !ctx->in_multi) wait.epoch = persist_await(ctx->shard);
    wait.offset = followers_offset(node);
    wait.position = node->cluster ? peers_own_position(node->cluster) : 0;
    copies_wait(ctx, &wait, is_uncommitted(ctx->shard));
}

/* What its client may have seen on this node. One that is alone has nothing to tell others. */
void cmd_session_token(struct command_context *ctx)
{
    const struct cluster *cluster = shard_node(ctx->shard)->cluster;
    struct token token = {0};
    char text[TOKEN_TEXT_MAX];
    if (cluster) make_token(cluster, peers_state(ctx->shard)->map->is_partial, &token);
    reply_bulk(ctx->reply, text, token_write(&token, cluster ? atomic_load(&cluster->id) : 0, text));
}

/* SESSION WAIT token timeout: 1 when this node has all that it names, 0 when the time is over. */
void cmd_session_wait(struct command_context *ctx)
{
    const struct cluster *cluster = shard_node(ctx->shard)->cluster;
    struct command_wait wait = {.too_late = ":0\r\n"};
    struct token token;
    if (!command_arg_timeout_ms(ctx, 3, &wait.timeout_ms)) return;
    if (!token_read(&token, cluster ? atomic_load(&cluster->id) : 0, ctx->argv[2]) ||
        (token.count && !cluster)) {
        reply_error(ctx->reply, "ERR This is no token of this cluster");
        return;
    }
    const enum token_state state = judge(cluster, token.entries, token.count);
    if (state == TOKEN_GONE) {
        reply_error(ctx->reply, GONE_ERROR);
        return;
    }
    const size_t bytes = token.count * sizeof token.entries[0];
    wait.state = state == TOKEN_AWAITED && bytes ? malloc(bytes) : NULL;
    if (wait.state) {
        memcpy(wait.state, token.entries, bytes);
        wait.seen = token.count;
        if (command_wait(ctx, &wait)) return;
        free(wait.state);
    }
    reply_integer(ctx->reply, state == TOKEN_SEEN);
}

/* ---- blocked clients ---- */

void peers_client_waits(struct shard *shard, const struct command_wait *wants)
{
    struct peers_shard *own = peers_state(shard);
    if (!own->cluster || (!wants->peers && !wants->seen)) return;
    own->awaits_acks |= wants->peers != 0;
    own->awaits_syncs |= wants->peers && wants->counts_wals;
    own->awaits_positions |= wants->seen != 0;
    own->has_new_waiter = true;
}

static bool answer_token(const struct peers_shard *own, struct waiter *waiter)
{
    const enum token_state state = judge(own->cluster, waiter->wants.state, waiter->wants.seen);
    if (state == TOKEN_AWAITED) return false;
    wait_answer_now(own->shard, waiter, state == TOKEN_SEEN ? ":1\r\n" : "-" GONE_ERROR "\r\n");
    return true;
}

void peers_answer_waiters(struct peers_shard *own)
{
    const uint64_t bit = UINT64_C(1) << shard_index(own->shard);
    const bool had_syncs = own->awaits_syncs;
    if (own->awaits_acks) atomic_fetch_or(&own->cluster->ack_waiters, bit); /* before it looks */
    if (own->awaits_positions) atomic_fetch_or(&own->cluster->position_waiters, bit);
    if (had_syncs) atomic_fetch_or(&own->cluster->sync_waiters, bit);
    own->lane->wakes |= own->has_new_waiter;
    own->awaits_acks = own->awaits_syncs = own->awaits_positions = own->has_new_waiter = false;
    for (struct session *s = shard_sessions(own->shard); s; s = s->all_next) {
        if (s->block != SESSION_WAITS_KEYS) continue;
        const struct command_wait *wants = &s->waiter->wants;
        if (wants->seen) own->awaits_positions |= !answer_token(own, s->waiter);
        if (!wants->peers || copies_answer_if_enough(own->shard, s)) continue;
        own->awaits_acks = true;
        own->awaits_syncs |= wants->counts_wals;
    }
    if (had_syncs && !own->awaits_syncs) atomic_fetch_and(&own->cluster->sync_waiters, ~bit);
    if (!own->awaits_acks) atomic_fetch_and(&own->cluster->ack_waiters, ~bit);
    if (!own->awaits_positions) atomic_fetch_and(&own->cluster->position_waiters, ~bit);
}
