/* A frame has only a few changes for each partition, so applying them is mostly waiting for memory. Fetching
 * that of several partitions together lets the cache misses overlap. It changes nothing. */
#ifndef WEFT_CLUSTER_STREAM_SHARD_PREFETCH_H
#define WEFT_CLUSTER_STREAM_SHARD_PREFETCH_H

#include "cluster/shard/peers.h"

/* For visits to the partitions of `todo`, from `first` on. Returns how many it has covered: at least one. */
unsigned peers_prefetch_visits(struct peers_shard *own, const struct bitmap256 *todo, unsigned first);

#endif
