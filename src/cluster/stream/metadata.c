/* Bounds the side tables, which hold the metadata that waits for compaction.
 *
 * Beyond their allowance they count as data, as do queued deletions that wait for a slow disk. Once they
 * outgrow the whole backlog, or displace too much data, compaction stops waiting for the members that are
 * away (membership/membership.c). Neither limit depends on the room in the pool.
 *
 * Tests: test/blackbox/memory/resident_test.py, sim/oracle/peers.c. */
#include "cluster/internal.h"

static void tick(struct cluster_thread *t)
{
    const struct cluster *cluster = t->shared;
    const uint64_t bytes = atomic_load(&cluster->side_bytes);
    const uint64_t maxmemory = atomic_load(&cluster->maxmemory_bytes);
    const uint64_t allowed = cluster_full_allowance(cluster, ALLOWANCE_METADATA);
    const int64_t unwritten =
        atomic_load(&cluster->crdt.queue_bytes) - 2 * atomic_load(&cluster->crdt.queue_limit);
    const uint64_t excess =
        (bytes > allowed ? bytes - allowed : 0) + (unwritten > 0 ? (uint64_t)unwritten : 0);
    t->host.charge_metadata(t->host.context, maxmemory ? excess : 0);
    const uint64_t rest = (uint64_t)atomic_load(&cluster->backlog_limit) - allowed;
    const uint64_t as_data = share_bytes(SHARE_METADATA_AS_DATA, maxmemory);
    cluster_tell(t, (struct membership_event){.kind = ON_SIDE_BYTES,
                                              .bytes = bytes,
                                              .limit_bytes = allowed + (rest < as_data ? rest : as_data),
                                              .heard = publish_heard_nodes(t)});
}

const struct cluster_protocol metadata_protocol = {.tick = tick};
