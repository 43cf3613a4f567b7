/* Decides how a member makes a snapshot for a replica or a backup. See backup.h. */
#include "cluster/backup/backup.h"

#include "base/mutant.h"
#include "cluster/shard/peers.h"

static struct snapshot_verdict refuse(const char *reason)
{
    return (struct snapshot_verdict){SNAPSHOT_REFUSED, reason};
}

/* Why the holders' partitions together may lack keys; NULL: they do not. */
static const char *find_gap(const struct shard *shard)
{
    struct home_text patterns;
    if (home_patterns(&shard_node(shard)->cluster->home, &patterns, NULL))
        return "keys are moving because cluster-home-keys has changed. Try again when that is complete";
    if (!bitmap_is_empty(&peers_state(shard)->map->orphaned))
        return "all holders of some partitions are away, so the backup would lack keys. Start one of them, "
               "or run CLUSTER FORGET for those that are lost";
    return NULL;
}

struct snapshot_verdict backup_gate(struct shard *shard, const struct snapshot_request *request)
{
    const struct placement_map *map = peers_state(shard)->map;
    bool holds_everything = bitmap_covers(map->served, bitmap_all());
    if (MUTANT(backup_is_torn) && map->is_partial && request->is_backup) holds_everything = false;
    if (!request->is_backup && !holds_everything) return refuse(FOLLOWER_ONLY_A_PART);
    const char *gap = request->is_backup && map->is_partial ? find_gap(shard) : NULL;
    if (gap) return refuse(gap);
    return (struct snapshot_verdict){holds_everything ? SNAPSHOT_OWN : SNAPSHOT_GATHERED, NULL};
}
