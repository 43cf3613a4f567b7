/* See actor.h. */
#include "sim/host/actor.h"

#include "cluster/cluster.h"
#include "persist/archive/archive.h"
#include "persist/wal/log.h"
#include "shard/shard.h"
#include "telemetry/telemetry.h"

#define SHARD_SLEEP_MAX_US 1000000

bool actor_work(enum actor_kind kind, void *self)
{
    switch (kind) {
    case ACTOR_SHARD: return shard_get_up(self, INT64_MAX);
    case ACTOR_LOG: return log_get_up(self, INT64_MAX);
    case ACTOR_CLUSTER: return cluster_get_up(self, INT64_MAX);
    case ACTOR_ARCHIVE: return archive_get_up(self, INT64_MAX);
    case ACTOR_TELEMETRY: break;
    }
    return telemetry_get_up(self, INT64_MAX);
}

int64_t actor_rest(enum actor_kind kind, void *self)
{
    switch (kind) {
    case ACTOR_SHARD: return shard_lie_down(self, SHARD_SLEEP_MAX_US);
    case ACTOR_LOG: return log_lie_down(self);
    case ACTOR_CLUSTER: return cluster_lie_down(self);
    case ACTOR_ARCHIVE: return archive_lie_down(self);
    case ACTOR_TELEMETRY: break;
    }
    return telemetry_lie_down(self);
}
