/* Which holder of each partition Redis Cluster's clients are sent to. Some clients fetch the slot map for
 * each request, and some treat each range as a server, so the map should have few ranges.
 *
 * Sets of nodes are words with a bit for each node ID. Pure. Tests: test/unit/cluster/placement_test.c. */
#ifndef WEFT_CLUSTER_PLACEMENT_RULES_PRIMARIES_H
#define WEFT_CLUSTER_PLACEMENT_RULES_PRIMARIES_H

#include "store/partition.h"

/* Gives each partition one of its `candidates`, or 0 if it has none, in long runs and about equal shares.
 * The runs are laid out by `assigned`. So while a node is no candidate, only its own partitions move. */
void primaries_choose(const uint64_t assigned[PARTITION_COUNT], const uint64_t candidates[PARTITION_COUNT],
                      uint8_t primaries[PARTITION_COUNT]);

#endif
