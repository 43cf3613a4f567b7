/* See wholeness.h. */
#include "cluster/cluster.h"

const char *wholeness_why_unready(const struct cluster *cluster)
{
    if (!cluster_takes_clients(cluster))
        return atomic_load(&cluster->wholeness.is_stranded) ? "The node lacks data of unreachable members."
                                                            : "The node is joining its cluster.";
    /* Otherwise a rolling restart would go on to the only node that has them. */
    if (!atomic_load(&cluster->wholeness.has_had_share)) return "The node is copying its partitions.";
    if (atomic_load(&cluster->wholeness.has_had_home_keys)) return NULL;
    /* Otherwise it would stop a second voter while this one does not count yet. */
    return atomic_load(&cluster->home.may_vote) ? "The node is waiting for its home keys."
                                                : "The node cannot vote for a home yet.";
}

bool wholeness_expects_data(const struct cluster *cluster)
{
    const struct wholeness_shared *shared = &cluster->wholeness;
    if (!cluster_takes_clients(cluster)) return atomic_load(&shared->awaits_creditor);
    return !atomic_load(&shared->has_had_share) ||
           (!atomic_load(&shared->has_had_home_keys) && atomic_load(&cluster->home.serving_term));
}

static const char *why_outdated(const struct wholeness_shared *shared, bool needs_home)
{
    if (atomic_load(&shared->partitions) == WHOLENESS_OUTDATED)
        return "members with later writes to some partitions are away, so the backup would lack those. Start "
               "them, or run CLUSTER FORGET for those that are lost";
    if (needs_home && atomic_load(&shared->home_keys) == WHOLENESS_OUTDATED)
        return "this node reaches no home, so the backup may lack writes to home keys. Back up another "
               "member, or bring a majority of the voters back";
    return NULL;
}

enum wholeness wholeness_since(const struct cluster *cluster, int64_t since_us, const char **why)
{
    const struct wholeness_shared *shared = &cluster->wholeness;
    /* A backup that has its home keys goes on if the home is lost later. */
    const bool has_home_keys = atomic_load(&shared->home_keys_us) >= since_us &&
                               atomic_load(&shared->home_keys) != WHOLENESS_LACKING &&
                               !atomic_load(&shared->has_no_home_keys);
    *why = why_outdated(shared, !has_home_keys);
    if (*why) return WHOLENESS_OUTDATED;
    const bool has_all = has_home_keys && atomic_load(&shared->partitions) == WHOLENESS_WHOLE;
    return has_all ? WHOLENESS_WHOLE : WHOLENESS_LACKING;
}

bool wholeness_is_first_copy(const struct cluster *cluster)
{
    return atomic_load(&cluster->wholeness.has_no_home_keys) ||
           (!cluster_takes_clients(cluster) && atomic_load(&cluster->wholeness.awaits_creditor));
}

bool wholeness_is_outdated(const struct cluster *cluster)
{
    return why_outdated(&cluster->wholeness, true) != NULL;
}
