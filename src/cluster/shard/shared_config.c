/* See shared_config.h. */
#include "cluster/shard/shared_config.h"

#include "cluster/cluster.h"

/* The cluster thread publishes a wanted factor before it withdraws the wish, hence this order. */
int64_t shared_config_factor(const struct cluster *cluster)
{
    const struct spread_shared *spread = &cluster->spread;
    const int wanted = atomic_load(&spread->wanted_factor);
    return wanted != SPREAD_NO_FACTOR ? wanted : atomic_load(&spread->table_factor);
}

bool shared_config_copy(struct config *to, const struct config *own, struct cluster *cluster)
{
    struct home_text old_patterns;
    struct home_text patterns;
    config_copy(to, own);
    if (!cluster) return true;
    /* A causal node holds everything whatever the others do, and would refuse to start with their factor. */
    if (!cluster->is_causal) to->cluster_replication_factor = shared_config_factor(cluster);
    home_patterns(&cluster->home, &old_patterns, &patterns);
    return config_force(to, SLICE("cluster-home-keys"), home_text_slice(&patterns));
}
