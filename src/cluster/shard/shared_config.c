/* See shared_config.h. */
#include "cluster/shard/shared_config.h"

#include "cluster/cluster.h"

/* The cluster thread publishes a wanted factor before it withdraws the wish, hence this order. */
static int64_t factor_in_force(const struct spread_shared *spread)
{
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
    if (!cluster->is_causal) to->cluster_replication_factor = factor_in_force(&cluster->spread);
    home_patterns(&cluster->home, &old_patterns, &patterns);
    return config_force(to, SLICE("cluster-home-keys"), home_text_slice(&patterns));
}
