/* Who is the master, and where clients find each node. See sentinel.h. */
#include "cluster/sentinel/sentinel.h"

static uint64_t find_serving(const struct cluster *cluster, uint64_t nodes)
{
    uint64_t serving = 0;
    for (; nodes; nodes &= nodes - 1)
        if (atomic_load(&cluster->nodes[__builtin_ctzll(nodes)].state) == CLUSTER_MEMBER_SERVES)
            serving |= nodes & -nodes;
    return serving;
}

static void look_at_cluster(const struct shard *shard, struct scene *scene)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    const struct placement_map *map = peers_state(shard)->map;
    scene->named = (scene->named | map->members) & ~map->witnesses;
    scene->reachable |= map->linked;
    scene->up = find_serving(cluster, scene->named & scene->reachable);
    const uint64_t fit = scene->up & ~map->unfit ? scene->up & ~map->unfit : scene->up;
    const uint64_t near = topology_prefers_own_site(shard) ? fit & map->own_site : 0;
    if (fit) scene->master = (unsigned)__builtin_ctzll(near ? near : fit);
    if (atomic_load(&cluster->home.is_used)) {
        scene->term = atomic_load(&cluster->home.serving_term);
        scene->master = home_of_term(scene->term);
        scene->voters = atomic_load(&cluster->home.voters);
    }
    if (!cluster_takes_clients(cluster) || !(scene->named & node_id_bit(scene->master))) scene->master = 0;
}

/* Without a home. A former home that is out of reach may still be the home, and one that has a majority
 * forwards to the next. This node itself, and one that shares its minority, would keep clients from both. */
static void recall_master(const struct cluster *cluster, struct scene *scene)
{
    const uint64_t term = atomic_load(&cluster->last_master_term);
    const unsigned last = home_of_term(term);
    if (!last || !(scene->named & node_id_bit(last))) return;
    const bool shares_minority =
        scene->reachable & node_id_bit(last) && scene_usable_voters(scene) < scene_quorum(scene);
    scene->term = term;
    scene->last = last;
    scene->offered = last == scene->self || shares_minority ? 0 : last;
}

struct scene scene_take(const struct shard *shard)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    const unsigned self = cluster ? cluster->node : TOPOLOGY_LONE_NODE;
    const uint64_t own = node_id_bit(self);
    struct scene scene = {
        .self = self, .master = self, .named = own, .reachable = own, .up = own, .voters = own};
    if (cluster) look_at_cluster(shard, &scene);
    scene.last = scene.offered = scene.master;
    if (cluster && !scene.master) recall_master(cluster, &scene);
    scene.replicas = scene.named & ~node_id_bit(scene.last);
    scene.sentinels = scene.named & ~own;
    return scene;
}

void sentinel_owe_master(const struct shard *shard)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    CHECK(cluster != NULL); /* a single node is always the master */
    atomic_store(&cluster->owes_master, true);
}

void sentinel_choose_port(const struct shard *shard, unsigned node, enum session_role role,
                          struct endpoint *endpoint)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    if (!cluster || role == SESSION_OF_SERVER) return;
    const struct sentinel_ports ports =
        sentinel_ports_unpack(atomic_load(&cluster->nodes[node].sentinel_ports));
    if (ports.sentinel && ports.has_tls == endpoint->is_tls)
        endpoint->port = role == SESSION_OF_SENTINEL ? ports.sentinel : ports.replica;
}
