/* What operators see of each site: its lag, its traffic, and what its loss would cost.
 *
 * Tests: test/blackbox/cluster/sites_test.py. */
#include "cluster/internal.h"

struct lag {
    uint64_t us, changes;
};

/* Also those that have left, so that a site's counters do not fall. */
static uint64_t find_nodes_of_site(const struct member_table *table, const char *site)
{
    uint64_t nodes = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (table->entries[node].version && !strcmp(table->entries[node].site, site))
            nodes |= node_id_bit(node);
    return nodes;
}

static uint64_t find_reachable(const struct cluster_thread *t, uint64_t nodes)
{
    uint64_t reachable = nodes & (t->status->linked | node_id_bit(t->shared->node));
    for (; nodes; nodes &= nodes - 1)
        if (atomic_load(&t->shared->nodes[__builtin_ctzll(nodes)].is_relayed)) reachable |= nodes & -nodes;
    return reachable;
}

static struct lag find_least_lag(const struct cluster_thread *t, uint64_t nodes)
{
    struct lag least = {nodes ? UINT64_MAX : 0, 0};
    for (; nodes; nodes &= nodes - 1) {
        const struct cluster_member *member = &t->shared->nodes[__builtin_ctzll(nodes)];
        const struct lag lag = {atomic_load(&member->behind_us), atomic_load(&member->behind_changes)};
        if (lag.us < least.us) least = lag;
    }
    return least;
}

/* Of this node's writes that none of `nodes` has: the worst, over all partitions, of their best holder. */
static struct lag measure_lag(const struct cluster_thread *t, uint64_t nodes)
{
    const struct placement_map *map = t->spread.map;
    struct lag most = {0};
    nodes &= ~map->witnesses;
    for (unsigned p = 0; p < (map->is_partial ? PARTITION_COUNT : 1); p++) {
        const uint64_t holders = nodes & map->partitions[p].assigned;
        const struct lag lag = find_least_lag(t, holders ? holders : nodes);
        if (lag.us >= most.us) most = lag;
    }
    return most;
}

static void publish_traffic(const struct cluster_thread *t, struct cluster_site *site, uint64_t nodes)
{
    uint64_t sent = 0, received = 0, trip_us = 0;
    for (; nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        const uint64_t its_us = (uint64_t)atomic_load(&t->shared->nodes[node].trip_us);
        sent += t->sent_bytes[node];
        received += t->received_bytes[node];
        if (t->status->linked & node_id_bit(node) && (!trip_us || its_us < trip_us)) trip_us = its_us;
    }
    atomic_store(&site->sent_bytes, sent);
    atomic_store(&site->received_bytes, received);
    atomic_store(&site->trip_us, trip_us);
}

static void publish_dependence(const struct cluster_thread *t, struct cluster_site *site, uint64_t nodes)
{
    const uint64_t voters = atomic_load(&t->shared->home.voters);
    const uint64_t reachable = find_reachable(t, voters);
    const int majority = __builtin_popcountll(voters) / 2 + 1;
    const struct placement_map *map = t->spread.map; /* with full copies it does not follow the relays */
    const uint64_t relayed =
        find_reachable(t, t->status->nodes) & ~t->status->linked & ~node_id_bit(t->shared->node);
    unsigned sole = 0;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        const struct placement_partition *place = &map->partitions[p];
        const uint64_t holders =
            place->serving | (map->is_partial ? place->relayed : place->assigned & relayed);
        sole += holders && !(holders & ~nodes);
    }
    atomic_store(&site->sole_partitions, sole);
    atomic_store(&site->is_needed_by_home, __builtin_popcountll(reachable) >= majority &&
                                               __builtin_popcountll(reachable & ~nodes) < majority);
}

static void tick(struct cluster_thread *t)
{
    const struct member_table *table = &t->status->table;
    const uint64_t self = node_id_bit(t->shared->node);
    uint64_t done = 0, other_sites = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        struct cluster_site *site = &t->shared->sites[node];
        if (!(t->status->nodes & ~done & node_id_bit(node)) || !table->entries[node].site[0]) {
            atomic_store_explicit(&site->nodes, 0, memory_order_relaxed);
            continue;
        }
        const uint64_t ever = find_nodes_of_site(table, table->entries[node].site);
        const uint64_t nodes = ever & t->status->nodes;
        const struct lag lag = measure_lag(t, nodes);
        publish_traffic(t, site, ever);
        publish_dependence(t, site, nodes);
        atomic_store(&site->behind_us, lag.us);
        atomic_store(&site->behind_changes, lag.changes);
        atomic_store(&site->reachable, (uint32_t)__builtin_popcountll(find_reachable(t, nodes)));
        atomic_store(&site->nodes, (uint32_t)__builtin_popcountll(nodes));
        done |= nodes;
        if (!(nodes & self) && table->entries[t->shared->node].site[0]) other_sites |= nodes;
    }
    const struct lag unreplicated = other_sites ? measure_lag(t, other_sites) : (struct lag){0};
    atomic_store(&t->shared->other_sites, other_sites);
    atomic_store(&t->shared->unreplicated_us, unreplicated.us);
    atomic_store(&t->shared->unreplicated_changes, unreplicated.changes);
    if (!other_sites && atomic_load(&t->shared->counts_other_sites) && t->status->state == MEMBERSHIP_SERVING)
        cluster_complain(
            t, "cluster-count-replicas is other-sites, but this node knows of no other cluster-site. "
               "WAIT and min-replicas-to-write count nobody");
}

const struct cluster_protocol site_status_protocol = {.tick = tick};
