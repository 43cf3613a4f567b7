/* The service: follows the map and the links, and sends and receives batches. See forward.h. */
#include "cluster/forward/internal.h"

#include "base/mutant.h"
#include "cluster/events/shard/service.h"
#include "replication/primary/followers.h"
#include "session/waiter.h"
#include "shard/take.h"

#define SWEEP_US       1000000  /* also catches sessions that were between two shards */
#define STOP_US        1000000  /* a node that stops lets proxies finish for so long */
#define OVERDUE_US     3000000  /* for the home's reply; as long as /health/cluster allows a failover */
#define KEEP_WRITES_US 60000000 /* for WAIT, after the map has ceased to be partial */

/* ---- sweeps: a look at every session, after a change ---- */

/* M1 of placement/rules/map.h, for what was admitted by an older map. */
static void follow_map(struct forward_shard *own, struct session *session, bool is_new)
{
    const struct bitmap256 *served = &own->map->served;
    const struct waiter *waiter = session->waiter;
    if (is_new) take_revoke(own->shard, session);
    if (waiter && !dispatch_is_served(own->shard, waiter->command, waiter->argv, waiter->argc))
        positions_restart_wait(own, session);
    for (uint32_t i = 0; i < session->watch_count; i++)
        if (!partition_is_served(session->watches[i].partition, served))
            session->watches[i].token = UINT64_MAX;
    if (followers_is_replica(session) && !forward_serves_all(own)) clients_close(own->shard, session);
    tracked_reads_end_broadcast(own, session);
}

/* A parked command is routed again when its client has to move to another shard, or has new permissions.
 * It is also called back when its client is dismissed. */
static void check_window(struct forward_shard *own, struct forward_client *client)
{
    struct forward_window *window = client->window;
    const struct session *session = client->session;
    if (window->is_parked && !window->is_interrupted &&
        (session->flags & (SESSION_MOVING | SESSION_DISMISSED) || session->user != client->user)) {
        window->is_interrupted = true;
        window_tell(own, client, REQUEST_INTERRUPT);
    }
    if (window->paused && session->flags & SESSION_MUTE) window_drain(client->session);
    /* Either node may be holding a batch, and only this one sees the delay of both. */
    if (causes_apply(own) && window->home_node && window->awaited && !window->is_parked &&
        shard_monotonic_us(own->shard) > window->sealed_us + OVERDUE_US)
        atomic_store(&own->transit->lacks_causes_until_us, shard_monotonic_us(own->shard) + 2L * SWEEP_US);
    if (window->expires_us && window->awaited && shard_monotonic_us(own->shard) >= window->expires_us)
        window_expire(own, client);
    else if (window->expires_us && window->awaited && window->expires_us < own->expiry_us)
        own->expiry_us = window->expires_us;
    if (client->window) window_check_links(own, client); /* its expiry may have ended it */
}

static bool is_needed(const struct forward_shard *own, const struct forward_client *client)
{
    const int64_t since_write_us = shard_monotonic_us(own->shard) - client->wrote_us;
    return own->is_partial || client->window || client->watch.node || client->has_lost_watch ||
           client->session->block || client->session->waiter || client->relay.is_restarted ||
           client->relay.answers.were_asked || client->relay.replica_generation ||
           holds_have(&client->session->holds, HOLD_PEERS) ||
           holds_have(&client->session->holds, HOLD_REPLICA_COMMIT) ||
           (client->stuck_last_us && shard_monotonic_us(own->shard) < client->stuck_last_us + SWEEP_US) ||
           (client->tracked_links && client->session->tracking_mode) ||
           (client->write_count && since_write_us < KEEP_WRITES_US) ||
           (home_routes_has_far_write(own, client->session) && since_write_us < SWEEP_US);
}

static void sweep(struct forward_shard *own, bool has_new_map)
{
    own->sweeps = false;
    own->expiry_us = INT64_MAX;
    own->sweep_us = shard_monotonic_us(own->shard) + SWEEP_US;
    for (struct session *session = shard_sessions(own->shard); session; session = session->all_next) {
        if (session->flags & SESSION_CLOSING) continue;
        if (own->is_partial) follow_map(own, session, has_new_map);
        if (own->has_new_home) home_routes_follow(own, session);
        redirected_tracking_check(own, session);
        struct forward_client *client = forward_client_of(session);
        if (!client) continue;
        if (client->window) check_window(own, client);
        tracked_reads_check(own, client);
        if (session->flags & SESSION_PROXY)
            proxy_check(own, client);
        else if (!is_needed(own, client))
            forward_detach(session);
    }
    own->reset_nodes = 0;
}

static void retry(struct forward_shard *own)
{
    own->retry_us = INT64_MAX;
    shard_wake_list(own->shard, &own->retrying);
    for (struct session *s = own->has_stalled ? shard_sessions(own->shard) : NULL; s; s = s->all_next)
        if (s->relay && forward_client_of(s)->proxy.is_stalled) shard_want_output(own->shard, s);
    if (own->holds_replies) service_retry_replies(own->shard);
    own->has_stalled = own->holds_replies = false;
}

/* ---- the event loop ---- */

static void start(struct shard *shard)
{
    struct forward_shard *own = forward_state(shard);
    struct cluster *cluster = shard_node(shard)->cluster;
    if (!cluster) return;
    *own = (struct forward_shard){.shard = shard,
                                  .cluster = cluster,
                                  .transit = &cluster->transit,
                                  .self = cluster->node,
                                  .lane = shard_index(shard),
                                  .own_link = 1,
                                  .expiry_us = INT64_MAX,
                                  .retry_us = INT64_MAX};
    reply_init(&own->scratch, 2);
    service_set_active(shard, &forwarding_service, true);
}

static void stop(struct shard *shard)
{
    struct forward_shard *own = forward_state(shard);
    for (struct forward_outbox *outbox = own->outboxes, *next; outbox; outbox = next) {
        next = outbox->next;
        buffer_free(&outbox->bytes);
        free(outbox);
    }
    for (struct forward_user *known = own->users; known < own->users + FORWARD_USERS; known++) {
        buffer_free(&known->rules);
        acl_user_release(known->user);
    }
    batch_drop_held(own);
    reply_free(&own->scratch);
    free(own->sketch);
    free((void *)own->windows);
    free((void *)own->proxies);
}

/* While shards come or go, shard 0 takes all requests. */
static void publish_takers(const struct forward_shard *own)
{
    const uint32_t takers =
        atomic_load(&shard_node(own->shard)->resharding) ? 1 : shard_count_serving(own->shard);
    if (takers != atomic_load(&own->transit->takers)) atomic_store(&own->transit->takers, takers);
}

static void begin(struct shard *shard)
{
    struct forward_shard *own = forward_state(shard);
    struct peers_shard *peers = peers_state(shard);
    const bool is_partial = (peers->map->is_partial || peers->map->diverts) && peers->has_served;
    const bool has_new_map = is_partial != own->is_partial || peers->map->version != own->map_version;
    const bool is_engaged = is_partial || own->proxy_count || atomic_load(&own->transit->clients) ||
                            atomic_load(&own->transit->has_redirect_targets) || own->inheritance.number ||
                            own->holds_replies;
    if (own->lane == 0) publish_takers(own);
    own->map = peers->map;
    own->map_version = peers->map->version;
    if (is_partial != own->is_partial) service_set_gate(shard, &forwarding_service, is_partial);
    own->is_partial = is_partial;
    own->is_engaged = is_engaged;
    home_routes_begin(own);
    if (!has_new_map) return;
    shard_context(shard)->served = is_partial ? &own->map->served : NULL;
    shard_context(shard)->local = is_partial ? &own->map->local : NULL;
    if (!shard_config(shard)->cluster_enabled) shard_context(shard)->unrouted = shard_context(shard)->local;
    own->has_new_map = is_engaged;
    tracked_reads_follow_map(own);
    const bool recalls = is_engaged && !bitmap_is_empty(&peers->has_new_holder);
    for (struct session *s = recalls ? shard_sessions(shard) : NULL; s; s = s->all_next)
        if (s->relay) writes_recall(own, forward_client_of(s), &peers->has_new_holder);
    peers->has_new_holder = (struct bitmap256){0};
}

static void follow_links(struct forward_shard *own, uint32_t link_changes)
{
    own->link_changes = link_changes;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        const uint64_t link = atomic_load(&own->transit->links[node]);
        if (own->is_engaged && own->links[node] && own->links[node] != link)
            own->reset_nodes |= forward_bit(node);
        own->links[node] = link;
    }
    own->sweeps |= own->is_engaged;
}

/* Replies that came before their link closed still count, so the links are looked at around the inbox. */
static void before_commands(struct shard *shard)
{
    struct forward_shard *own = forward_state(shard);
    if (own->proxy_count && !MUTANT(waiting_proxy_outlasts_pause))
        own->sweeps |= transit_was_paused(own->transit, shard_monotonic_us(shard));
    const uint32_t link_changes = atomic_load(&own->transit->link_changes);
    const uint32_t takers = atomic_load(&own->transit->takers);
    batch_receive_all(own, &own->transit->shards[own->lane].inbox);
    if (UNLIKELY(link_changes != own->link_changes)) follow_links(own, link_changes);
    if (LIKELY(!own->is_engaged)) return;
    own->sweeps |= own->has_new_map || own->has_new_home || takers != own->takers || own->stop_us ||
                   shard_monotonic_us(shard) >= own->expiry_us;
    own->takers = takers;
    if (own->sweeps) sweep(own, own->has_new_map);
    if (own->has_new_map || own->has_new_home || shard_monotonic_us(shard) >= own->retry_us) retry(own);
    own->has_new_map = own->has_new_home = own->has_new_home_keys = false;
    causes_inherit(own);
    if (own->held) forward_retry_in(own, FORWARD_SOON_US);
}

static void after_commands(struct shard *shard)
{
    struct forward_shard *own = forward_state(shard);
    if (LIKELY(!own->unsealed)) return;
    window_seal_all(own);
    batch_send_all(own);
}

static void tick(struct shard *shard)
{
    struct forward_shard *own = forward_state(shard);
    const bool is_due =
        shard_monotonic_us(shard) >= own->sweep_us || atomic_load(&shard_node(shard)->resharding);
    own->sweeps |= own->is_engaged && is_due;
    hot_reads_tick(own);
    listeners_tick(own);
    own->poll.is_due |= own->poll.last_message != 0; /* a member may have come back */
    shared_values_sweep(shard, own->lane);
    for (unsigned lane = shard_count_running(shard); own->lane == 0 && lane < TRANSIT_LANES; lane++) {
        if (shard_node(shard)->shards[lane]) continue;
        batch_receive_all(own, &own->transit->shards[lane].inbox);
        shared_values_sweep(shard, lane);
    }
}

static void add_count(_Atomic uint64_t *total, uint64_t *count)
{
    if (*count) atomic_fetch_add_explicit(total, *count, memory_order_relaxed);
    *count = 0;
}

static void end(struct shard *shard)
{
    struct forward_shard *own = forward_state(shard);
    if (own->lane == 0) messages_poll(own);
    if (UNLIKELY(own->sync_nodes != 0)) syncs_send(own);
    if (own->outboxes || own->wakes_cluster) batch_send_all(own);
    if (LIKELY(!own->is_engaged)) return;
    own->sweeps |= own->acl_stamp != shard_acl(shard)->stamp;
    own->acl_stamp = shard_acl(shard)->stamp;
    add_count(&own->transit->sent_commands, &own->sent);
    add_count(&own->transit->served_commands, &own->served);
    add_count(&own->transit->failed_commands, &own->failed);
    add_count(&own->cluster->hot_copies.hits, &own->hits);
}

/* The cluster thread does not wake a shard that is leaving. */
static int64_t due_us(const struct shard *shard)
{
    const struct forward_shard *own = forward_state(shard);
    const int64_t poll_us = own->poll.is_due ? own->poll.next_us : INT64_MAX;
    if (LIKELY(!own->is_engaged)) return poll_us;
    if (own->sweeps || !inbox_is_empty(&own->transit->shards[own->lane].inbox)) return SERVICE_AT_ONCE;
    const bool polls =
        own->stop_us || ((own->window_count || own->proxy_count) && own->lane >= shard_count_serving(shard));
    if (polls) return shard_monotonic_us(shard) + FORWARD_SOON_US;
    const int64_t next_us = own->retry_us < own->expiry_us ? own->retry_us : own->expiry_us;
    return next_us < poll_us ? next_us : poll_us;
}

/* ---- sessions and commands ---- */

static bool session_outlives_stop(const struct session *session)
{
    if (!(session->flags & SESSION_PROXY) || !session->relay) return false;
    struct forward_shard *own = forward_state(session->shard);
    const int64_t now_us = shard_monotonic_us(session->shard);
    if (!own->stop_us) own->stop_us = now_us;
    return forward_client_of(session)->proxy.is_running && now_us < own->stop_us + STOP_US;
}

static void subscriptions_changed(struct session *session)
{
    struct forward_shard *own = forward_state(session->shard);
    messages_subscriptions_changed(session);
    const uint64_t version = own->cluster ? cluster_events_note_subscription(own->cluster) : 0;
    if (!version) return;
    struct forward_client *client = forward_attach(own, session);
    if (!client) {
        session->out.failed = true; /* it must not be answered early */
        return;
    }
    client->events_version = version;
    holds_add(&session->holds, HOLD_PEERS);
}

static bool has_event_sources(struct forward_shard *own, const struct forward_client *client)
{
    if (atomic_load(&own->cluster->events.confirmed_version) >= client->events_version) return true;
    forward_retry_in(own, FORWARD_SOON_US);
    return false;
}

static enum hold_verdict judge_peers(struct shard *shard, struct session *session, struct watermark unused)
{
    struct forward_shard *own = forward_state(shard);
    struct forward_client *client = forward_client_of(session);
    if (code_is_shared(own, client) && messages_subscriptions_are_known(own, client) &&
        has_event_sources(own, client))
        return HOLD_PASSES;
    own->holds_replies = true;
    return HOLD_WAITS;
}

static int64_t buffered_bytes(const struct node *node)
{
    const struct cluster *cluster = node->cluster;
    return cluster ? atomic_load(&cluster->hot_copies.bytes) + atomic_load(&cluster->hot_subscribers.bytes)
                   : 0;
}

const struct service forwarding_service = {
    .state_bytes = sizeof(struct forward_shard),
    .judges = {[HOLD_REPLICA_COMMIT] = replica_reads_judge,
               [HOLD_DEFINITIONS] = code_judge,
               [HOLD_PEERS] = judge_peers},
    .start = start,
    .stop = stop,
    .buffered_bytes = buffered_bytes,
    .free_node = shared_values_free,
    .session_outlives_stop = session_outlives_stop,
    .sources_changed = code_changed,
    .subscriptions_changed = subscriptions_changed,
    .invalidate_remote = tracked_reads_invalidate,
    .redirect_remote = redirected_tracking_send,
    .due_us = due_us,
    .begin = begin,
    .before_commands = before_commands,
    .after_commands = after_commands,
    .tick = tick,
    .end = end,
    .admits_local_keys = true,
    .forward = route_command,
};
