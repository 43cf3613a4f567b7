/* Decides how a member makes a snapshot for a replica or a backup. See backup.h. */
#include "cluster/backup/backup.h"

#include "base/mutant.h"
#include "cluster/shard/peers.h"

static struct snapshot_verdict refuse(const char *reason)
{
    return (struct snapshot_verdict){SNAPSHOT_REFUSED, reason};
}

/* Whether a backup from `source` would be whole, now or after a wait. */
static struct snapshot_verdict judge_backup(struct shard *shard, int64_t asked_us,
                                            enum snapshot_source source)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    struct home_text patterns;
    const char *why = NULL;
    enum wholeness state = wholeness_since(cluster, asked_us, &why);
    if (MUTANT(backup_skips_home_keys) && atomic_load(&cluster->wholeness.partitions) == WHOLENESS_WHOLE)
        state = WHOLENESS_WHOLE;
    if (state == WHOLENESS_OUTDATED) return refuse(why);
    /* A key that is moving may be in neither place, on a node that is not the home. */
    const bool keys_move = home_patterns(&cluster->home, &patterns, NULL);
    if (keys_move && (atomic_load(&cluster->spread.unserved) || wholeness_is_outdated(cluster)))
        return refuse("keys are moving because cluster-home-keys has changed, and that waits for a home or a "
                      "holder. Try again when it is complete");
    return (struct snapshot_verdict){keys_move || state == WHOLENESS_LACKING ? SNAPSHOT_DELAYED : source,
                                     NULL};
}

static bool is_member(const struct cluster *cluster, uint64_t origin)
{
    return origin == cluster_origin(cluster) ||
           origin == atomic_load(&cluster->nodes[origin % ORIGIN_NODES].origin);
}

struct snapshot_verdict backup_gate(struct shard *shard, const struct snapshot_request *request)
{
    const struct placement_map *map = peers_state(shard)->map;
    bool holds_everything = bitmap_covers(map->served, bitmap_all());
    if (MUTANT(backup_is_torn) && map->is_partial && request->is_backup) holds_everything = false;
    if (!request->is_backup && !holds_everything) return refuse(FOLLOWER_ONLY_A_PART);
    /* Only the end of a copy of the home keys says whether they are a part of a load. */
    const struct cluster *cluster = shard_node(shard)->cluster;
    if (!request->is_backup &&
        (cluster->home.store->is_switching || atomic_load(&cluster->wholeness.has_no_home_keys)))
        return (struct snapshot_verdict){SNAPSHOT_DELAYED, NULL};
    if (request->loader && is_member(cluster, request->loader)) return refuse(FOLLOWER_OWN_LOAD);
    /* A replica gets what the node lacks later, as changes. A load may not wait for them. */
    if (!request->is_backup && request->is_resumable && !request->loader)
        return (struct snapshot_verdict){SNAPSHOT_OWN, NULL};
    return judge_backup(shard, request->asked_us, holds_everything ? SNAPSHOT_OWN : SNAPSHOT_GATHERED);
}
