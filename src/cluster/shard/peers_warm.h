/* peers_warm: fetches into the caches what changes of other nodes will need, in stages, as dispatch.c does
 * for commands. A frame has only a change or two for each partition, so several are fetched for at once.
 *
 * All of it is hints: no value depends on it. Threading: a shard. Measured by bench/cluster.py. */
#ifndef WEFT_CLUSTER_SHARD_PEERS_WARM_H
#define WEFT_CLUSTER_SHARD_PEERS_WARM_H

#include "cluster/shard/peers.h"

#define PEERS_WARM_PLACES 16

/* What waits for up to PEERS_WARM_PLACES partitions, of which the shard holds none. Short batches are
 * `is_warm` then. Returns for how many it was done, from the first on: at least one. `light`: a bit for each
 * of these in which nothing but warm batches waits. */
int peers_warm_places(struct shard *shard, const uint16_t *ids, int count, unsigned *light);
/* For a batch that is not warm, by the holder: its first bytes; then up to 64 of its changes at a time. */
void peers_warm_bytes(const struct cluster_batch *batch);
void peers_warm_changes(const struct merge *merge, const struct record *records, int count);

#endif
