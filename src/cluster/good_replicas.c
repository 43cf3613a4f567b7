/* How many members count for min-replicas-to-write.
 *
 * A member is good if it serves, is linked or relayed, has been heard within min-replicas-max-lag, and lacks
 * no older write of this node. One figure covers all keys, so it is that of the served partition with the
 * fewest good holders. Only if all keys are home keys, which every member stores, does placement not matter.
 *
 * Tests: test/blackbox/cluster/min_replicas_test.py. */
#include "cluster/internal.h"

#define SECOND_US 1000000

/* In whole seconds, as in Redis. Heartbeats come once a second, so a limit of 1 still works. */
static bool is_within_limit(const struct cluster_thread *t, int64_t lag_us)
{
    return lag_us / SECOND_US <= atomic_load(&t->shared->replica_max_lag_s);
}

static uint64_t find_heard(const struct cluster_thread *t)
{
    uint64_t heard = 0;
    for (const struct cluster_link *link = t->links; link; link = link->next) {
        const int64_t quiet_us = (int64_t)link->quiet_ticks * MEMBERSHIP_TICK_MS * 1000;
        if (link->state == LINK_OPEN && (link->is_paused || is_within_limit(t, quiet_us)))
            heard |= node_id_bit(link->log->node);
    }
    return heard & t->status->linked;
}

static uint64_t find_good(const struct cluster_thread *t)
{
    const uint64_t heard = find_heard(t);
    uint64_t good = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        const struct cluster_member *member = &t->shared->nodes[node];
        if (node == t->shared->node || atomic_load(&member->state) != CLUSTER_MEMBER_SERVES) continue;
        if (!(heard & node_id_bit(node)) && !atomic_load(&member->is_relayed)) continue;
        if (is_within_limit(t, (int64_t)atomic_load(&member->behind_us))) good |= node_id_bit(node);
    }
    return good;
}

static bool are_all_keys_at_home(struct cluster *cluster)
{
    struct home_keys *keys = home_current_keys(&cluster->home);
    const bool are_all = keys && keys->has_all;
    home_keys_release(keys);
    return are_all;
}

static unsigned count_fewest_holders(const struct placement_map *map, uint64_t good)
{
    int fewest = __builtin_popcountll(good);
    for (int p = bitmap_next(&map->served, 0); p >= 0; p = bitmap_next(&map->served, (unsigned)p + 1)) {
        const int count =
            __builtin_popcountll((map->partitions[p].serving | map->partitions[p].relayed) & good);
        if (count < fewest) fewest = count;
    }
    return (unsigned)fewest;
}

static void count_good_replicas(struct cluster_thread *t)
{
    const struct placement_map *map = t->spread.map;
    const uint64_t good = find_good(t) & cluster_counted_nodes(t->shared);
    const bool goes_by_holders = map->is_partial && !are_all_keys_at_home(t->shared);
    const unsigned count =
        goes_by_holders ? count_fewest_holders(map, good) : (unsigned)__builtin_popcountll(good);
    if (count != atomic_load(&t->shared->good_replicas)) atomic_store(&t->shared->good_replicas, count);
}

const struct cluster_protocol good_replicas_protocol = {.tick = count_good_replicas};
