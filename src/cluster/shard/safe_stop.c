/* SHUTDOWN SAFE: can the cluster do without this node? The answer comes from the node's present view, and
 * reserves nothing, so two nodes that ask at the same time may both stop.
 * Tests: test/blackbox/cluster/newest_cluster_test.py. */
#include "cluster/shard/peers.h"

static bool is_last_holder(const struct placement_map *map, uint64_t self)
{
    if (map->witnesses & self) return false;
    for (int p = bitmap_next(&map->served, 0); p >= 0; p = bitmap_next(&map->served, (unsigned)p + 1))
        if (!((map->partitions[p].serving | map->partitions[p].relayed) & ~self)) return true;
    return false;
}

const char *peers_find_stop_hazard(struct shard *shard)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    if (!cluster) return NULL;
    const struct placement_map *map = peers_state(shard)->map;
    const uint64_t self = UINT64_C(1) << cluster->node;
    if (is_last_holder(map, self)) return "it reaches no other holder of some of its partitions";
    if (!shard_context(shard)->home_keys) return NULL;
    const uint64_t voters = atomic_load(&cluster->home.voters);
    const int remaining = __builtin_popcountll(voters & map->linked & ~self);
    if (voters & self && 2 * remaining <= __builtin_popcountll(voters))
        return "the other voters that it reaches are no majority, which the home keys need";
    return atomic_load(&cluster->home.is_last_copy) ? "no other node has the home keys yet" : NULL;
}
