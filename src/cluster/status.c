/* What other threads see of the cluster thread's state: for INFO, WAIT and session tokens. */
#include "cluster/internal.h"

#include "cluster/home/lag.h"
#include "shard/pubsub/counts.h"

#define FINAL_AFTER_US 1500000 /* peers' reports of then have all that an origin had sent before it ended */

/* `size` is a multiple of 8. */
static void load_text(const _Atomic uint64_t *shared, char *text, size_t size)
{
    for (size_t i = 0; i < size / 8; i++) {
        const uint64_t word = atomic_load_explicit(&shared[i], memory_order_relaxed);
        memcpy(text + 8 * i, &word, 8);
    }
    text[size - 1] = 0;
}

static void store_text(_Atomic uint64_t *shared, const char *text, size_t size)
{
    for (size_t i = 0; i < size / 8; i++) {
        uint64_t word;
        memcpy(&word, text + 8 * i, 8);
        atomic_store_explicit(&shared[i], word, memory_order_relaxed);
    }
}

void cluster_member_host(const struct cluster_member *member, char host[MEMBER_ADDRESS_HOST_MAX])
{
    load_text(member->host, host, sizeof member->host);
}

void cluster_member_hostname(const struct cluster_member *member, char hostname[MEMBER_ADDRESS_HOST_MAX])
{
    load_text(member->hostname, hostname, sizeof member->hostname);
}

void cluster_member_site(const struct cluster_member *member, char site[MEMBER_ZONE_MAX])
{
    load_text(member->site, site, sizeof member->site);
}

uint64_t cluster_memory_bytes(const struct cluster *cluster)
{
    const int64_t staged = atomic_load(&cluster->staged_bytes) + atomic_load(&cluster->parcel_bytes);
    return atomic_load(&cluster->backlog_bytes) + atomic_load(&cluster->side_bytes) + (uint64_t)staged +
           (uint64_t)atomic_load(&cluster->crdt.queue_bytes) + atomic_load(&cluster->tree_bytes) +
           atomic_load(&cluster->link_bytes) + counts_bytes(cluster->subscribers) +
           atomic_load(&cluster->home.ring_bytes) + atomic_load(&cluster->events.queued_bytes) +
           atomic_load(&cluster->events.unpublished_bytes) + atomic_load(&cluster->copied_bytes);
}

void status_publish_table(struct cluster_thread *t)
{
    bool has_consistent = false;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        const struct member_entry *entry = &t->status->table.entries[node];
        struct cluster_member *member = &t->shared->nodes[node];
        if (!entry->version) continue;
        if (!t->origins[node] && atomic_load(&member->origin) && node != t->shared->node)
            cluster_notify(t, node, CONFIG_LOG_NOTICE,
                           "Node %u is no longer a member: CLUSTER FORGET has removed it, or it has stopped "
                           "after a drain or without keeping data",
                           node);
        has_consistent |= t->origins[node] && entry->topology == CONFIG_TOPOLOGY_CONSISTENT;
        store_text(member->host, entry->address.host, sizeof member->host);
        store_text(member->hostname, entry->endpoint.hostname, sizeof member->hostname);
        store_text(member->site, entry->site, sizeof member->site);
        atomic_store(&member->tls_port, entry->endpoint.tls_port);
        atomic_store(&member->console_port, entry->endpoint.console_port);
        atomic_store(&member->console_has_tls, entry->endpoint.console_has_tls);
        atomic_store(&member->port, entry->address.port);
        atomic_store(&member->client_port, entry->address.client_port);
        atomic_store(&member->origin, t->origins[node]);
        atomic_store(&member->version, entry->version);
        if (entry->release) atomic_store(&member->release, entry->release);
        atomic_store(&member->state, !t->origins[node]                  ? CLUSTER_NO_MEMBER
                                     : entry->flags & MEMBER_IS_SERVING ? CLUSTER_MEMBER_SERVES
                                                                        : CLUSTER_MEMBER_JOINS);
    }
    atomic_store(&t->shared->has_consistent_member, has_consistent);
    atomic_store(&t->shared->protocol, member_table_protocol(&t->status->table));
    atomic_store(&t->shared->rules, member_table_rules(&t->status->table));
    atomic_store(&t->shared->id, t->status->table.cluster_id);
    atomic_store(&t->shared->state, (uint8_t)t->status->state);
}

struct lag_state {
    uint64_t entries_acked[ORIGIN_NODES];
    int64_t behind_since_us[ORIGIN_NODES];
    /* At the home, as of the last tick: */
    struct home_lag home;
    uint64_t term, indexes[ORIGIN_NODES];
    uint64_t home_entries[ORIGIN_NODES]; /* that a follower lacks */
    int64_t home_us[ORIGIN_NODES];
};

void status_reset_lag(struct cluster_thread *t, unsigned node)
{
    t->lag->entries_acked[node] = t->lag->indexes[node] = 0;
}

/* A follower without a link shows no index, and keeps its last one. */
static void measure_home_lag(struct cluster_thread *t)
{
    struct lag_state *own = t->lag;
    const struct home_shared *home = &t->shared->home;
    const uint64_t term = atomic_load(&home->leading_term);
    const uint64_t newest = term ? atomic_load(&home->index) : 0;
    const uint64_t followers = t->status->nodes & ~node_id_bit(t->shared->node);
    uint64_t everywhere = newest;
    if (term != own->term) own->home = (struct home_lag){0};
    for (uint64_t nodes = followers; nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        const uint64_t index = atomic_load(&home->indexes[node]);
        if (index || term != own->term) own->indexes[node] = index;
        if (own->indexes[node] < everywhere) everywhere = own->indexes[node];
        own->home_us[node] = home_lag_us(&own->home, own->indexes[node], t->now_us);
        own->home_entries[node] = own->home_us[node] ? newest - own->indexes[node] : 0;
    }
    own->term = term;
    home_lag_sample(&own->home, newest, everywhere, t->now_us);
}

/* If the frames that it lacks are no longer in the log, the figures go on from what was last known. */
static void publish_lag(struct cluster_thread *t, unsigned node)
{
    const struct replog *own = t->own;
    struct cluster_member *member = &t->shared->nodes[node];
    const uint64_t acked = own->acked[node];
    const size_t index = replog_find(own, acked);
    const struct frame *next = index < own->count ? replog_at(own, index) : NULL;
    const bool is_behind = acked < own->received;
    if (!is_behind || (next && next->after <= acked)) {
        t->lag->entries_acked[node] = next ? next->entries_before : own->entries;
        t->lag->behind_since_us[node] = next ? next->made_us : 0;
    }
    if (is_behind && !t->lag->behind_since_us[node]) t->lag->behind_since_us[node] = t->now_us;
    const uint64_t changes = own->entries - t->lag->entries_acked[node] + t->lag->home_entries[node];
    const int64_t stream_us = is_behind ? t->now_us - t->lag->behind_since_us[node] : 0;
    const int64_t home_us = t->lag->home_us[node];
    atomic_store_explicit(&member->behind_frames, next ? own->count - index : is_behind,
                          memory_order_relaxed);
    atomic_store_explicit(&member->behind_changes, changes ? changes : is_behind, memory_order_relaxed);
    atomic_store_explicit(&member->behind_us, (uint64_t)(stream_us > home_us ? stream_us : home_us),
                          memory_order_relaxed);
}

static void status_publish_lag(struct cluster_thread *t)
{
    struct cluster *cluster = t->shared;
    const uint64_t everywhere = replog_everywhere(t, t->own);
    bool is_news = false;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        struct cluster_member *member = &cluster->nodes[node];
        if (!t->origins[node] || node == cluster->node) continue;
        publish_lag(t, node);
        const bool is_linked = t->status->linked & node_id_bit(node);
        if (atomic_load(&member->acked) == t->own->acked[node] &&
            atomic_load(&member->is_linked) == is_linked)
            continue;
        is_news = true;
        atomic_store(&member->is_linked, is_linked);
        atomic_store(&member->acked, t->own->acked[node]); /* before it looks who waits */
    }
    const bool knows_members = t->status->state == MEMBERSHIP_SERVING;
    if (knows_members && everywhere > atomic_load_explicit(&cluster->common_position, memory_order_relaxed))
        atomic_store_explicit(&cluster->common_position, everywhere, memory_order_relaxed);
    atomic_store_explicit(&cluster->backlog_bytes, t->log_bytes, memory_order_relaxed);
    uint64_t waiters =
        is_news && atomic_load(&cluster->ack_waiters) ? atomic_exchange(&cluster->ack_waiters, 0) : 0;
    if (waiters) t->host.wake_shards(t->host.context, waiters);
}

static void publish_horizon(struct cluster_thread *t)
{
    int64_t horizon_ms = t->round_clock_ms;
    unsigned holder = t->shared->node;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        if (!t->origins[node] || node == t->shared->node) continue;
        if (holder != t->shared->node && t->checks[node].confirmed_ms >= horizon_ms) continue;
        horizon_ms = t->checks[node].confirmed_ms;
        holder = node;
    }
    if (t->status->presumed) {
        holder = (unsigned)__builtin_ctzll(t->status->presumed);
        horizon_ms = t->checks[holder].confirmed_ms;
    }
    atomic_store(&t->shared->horizon_ms, horizon_ms);
    atomic_store(&t->shared->horizon_holder, holder);
}

/* A token that names an origin which has ended is answered once this node has all that its peers have. */
static void publish_final_versions(struct cluster_thread *t)
{
    const int64_t since_us = t->table_changed_us + FINAL_AFTER_US;
    bool has_all = t->now_us >= since_us && (t->status->linked || t->status->health == MEMBERSHIP_HEALTHY);
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (t->status->linked & node_id_bit(node)) has_all &= t->checks[node].counted_began_us >= since_us;
    for (unsigned node = 1; node < ORIGIN_NODES && has_all; node++) {
        const uint64_t version = t->status->table.entries[node].version;
        if (atomic_exchange(&t->shared->nodes[node].final_version, version) != version)
            t->host.wake_shards(t->host.context, atomic_exchange(&t->shared->position_waiters, 0));
    }
}

/* Only a report that is newer than the link's end shows that a relay works. */
static void publish_reach(struct cluster_thread *t, unsigned node)
{
    struct cluster_member *member = &t->shared->nodes[node];
    const bool is_linked = node == t->shared->node || t->status->linked & node_id_bit(node);
    bool is_relayed = false;
    for (const struct replog *log = t->all_logs; log && !is_linked; log = log->next)
        is_relayed |= log->node == node && replog_is_heard(t, log) &&
                      log->report_us > t->linked_us[node] + (int64_t)MEMBERSHIP_TICK_MS * 2000;
    if (is_linked) t->linked_us[node] = t->now_us;
    if (is_linked || is_relayed || !t->heard_us[node]) t->heard_us[node] = t->now_us;
    atomic_store(&member->is_relayed, is_relayed);
    atomic_store(&member->unheard_ms, (uint64_t)(t->now_us - t->heard_us[node]) / 1000);
    atomic_store(&member->is_silent, t->status->silent >> node & 1);
}

static void publish_memory(struct cluster_thread *t)
{
    struct cluster *cluster = t->shared;
    uint64_t trees = 0;
    uint64_t links = 0;
    uint64_t bytes = 0;
    uint64_t records = 0;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        bytes += atomic_load_explicit(&cluster->partitions[p].side_bytes, memory_order_relaxed);
        records += atomic_load_explicit(&cluster->partitions[p].side_records, memory_order_relaxed);
        trees += atomic_load_explicit(&cluster->partitions[p].tree_bytes, memory_order_relaxed);
    }
    for (const struct cluster_link *link = t->links; link; link = link->next)
        links += link_memory_bytes(link);
    atomic_store(&cluster->tree_bytes, trees);
    atomic_store(&cluster->link_bytes,
                 links + transit_kept_bytes(t) + partials_memory_bytes(t) + routes_kept_bytes(t));
    atomic_store(&cluster->side_bytes, bytes);
    atomic_store(&cluster->side_records, records);
    atomic_store(&cluster->crdt.is_short_of_room,
                 bytes > cluster_full_allowance(cluster, ALLOWANCE_METADATA));
}

static void status_publish_rest(struct cluster_thread *t)
{
    struct cluster *cluster = t->shared;
    const uint64_t losses = atomic_load(&cluster->crdt.queue_losses);
    if (losses != cluster->logged_queue_losses)
        cluster_complain(
            t, "Deletions that a member has not seen could not be kept in a file, so its older writes "
               "may outlive them. Free space in dir, and bring the member back or use CLUSTER FORGET");
    cluster->logged_queue_losses = losses;
    publish_memory(t);
    atomic_store(&cluster->state, (uint8_t)t->status->state);
    atomic_store(&cluster->health, (uint8_t)t->status->health);
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (t->origins[node]) publish_reach(t, node);
    for (const struct cluster_link *link = t->links; link; link = link->next) {
        if (link->state != LINK_OPEN) continue;
        atomic_store(&cluster->nodes[link->log->node].is_compressed, link_compresses(link));
        if (link->has_reading) atomic_store(&cluster->nodes[link->log->node].trip_us, link->trip_us);
    }
    publish_horizon(t);
    publish_final_versions(t);
}

const struct cluster_protocol status_protocol = {.tick = status_publish_rest};

const struct cluster_protocol lag_protocol = {PROTOCOL_STATE(lag), .tick = measure_home_lag,
                                              .step = status_publish_lag};
