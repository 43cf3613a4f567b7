/* See features.h. To add a feature, give it a `struct service` and list it here. */
#include "server/features.h"

#include "cluster/backup/backup.h"
#include "cluster/events/shard/service.h"
#include "cluster/forward/forward.h"
#include "cluster/settings/settings.h"
#include "cluster/sentinel/sentinel.h"
#include "cluster/adopt/shard/service.h"
#include "cluster/home/shard/service.h"
#include "cluster/shard/peers.h"
#include "cluster/slots/redirect.h"
#include "load/loader.h"
#include "persist/shard/load.h"
#include "persist/shard/persist.h"
#include "replication/primary/followers.h"
#include "replication/replica/replica.h"
#include "search/shard/service.h"
#include "shard/migrate/migrate.h"

/* The order matters:
 * - -LOADING at start-up comes before any other refusal, and a failed disk before a lack of replicas.
 * - Redirects and forwarding go by the placement map that the peers have taken, and by the home.
 * - A shard that has learned of a new home then looks at the load record which that home has.
 * - Records pass the sinks from last to first, so the WAL stores the timestamps that the cluster adds. */
const struct service *const server_features[] = {
    &load_service,
    &replica_service,
    &persist_service,
    &peers_service,
    &adopt_service,
    &home_service,
    &redirect_service,
    &forwarding_service,
    &followers_service,
    &migrate_service,
    &sentinel_service,
    &settings_service,
    &backup_service,
    &cluster_events_service,
    &loader_service,
    &search_service,
    NULL,
};
