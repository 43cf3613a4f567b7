/* Which nodes a partition is assigned to: rendezvous hashing, spread over zones, in each site.
 *
 * Each node gives each partition a score, and the nodes with the highest scores hold it. So a node that comes
 * or goes moves only its own share. A node's scores are a permutation of the partitions, which balances the
 * shares better than independent hashes do. All members must compute the same scores: they are part of the
 * replication protocol.
 *
 * Pure. Tests: test/unit/cluster/placement_test.c. */
#ifndef WEFT_CLUSTER_PLACEMENT_RULES_RANKING_H
#define WEFT_CLUSTER_PLACEMENT_RULES_RANKING_H

#include "base/bitmap.h"
#include "cluster/membership/table.h"
#include "store/partition.h"

/* All zeros at first. The scores of a node are computed when it is first ranked. */
struct ranking {
    uint64_t scored; /* node IDs */
    uint16_t scores[ORIGIN_NODES][PARTITION_COUNT];
    uint8_t zones[ORIGIN_NODES];  /* by node ID: equal numbers are one zone. Below ORIGIN_NODES */
    bool has_sites;               /* member_table_has_sites() */
    uint64_t sites[ORIGIN_NODES]; /* with those: the nodes in the site of each node, or 0 if it has none */
};

/* Sets the zones and sites from the table. Nodes without a zone are one zone. */
void ranking_follow(struct ranking *ranking, const struct member_table *table);

/* Node IDs are bits of a word. Both functions take nodes of the table that was last followed. */

/* The best of `nodes`, or 0 if there is none. */
unsigned ranking_best(const struct ranking *ranking, unsigned partition, uint64_t nodes);
/* The best `factor` of `nodes` in each site, or all for 0. No zone gets a further holder while another has
 * fewer. */
uint64_t ranking_holders(const struct ranking *ranking, unsigned partition, uint64_t nodes, unsigned factor);
/* The partitions for which `node` is the best of `nodes`, and so a holder whatever the factor and zones are.
 * This one needs no table. */
struct bitmap256 ranking_find_first(unsigned node, uint64_t nodes);
/* Those of `nodes` that are in the zone of `node`. */
uint64_t ranking_neighbours(const struct ranking *ranking, unsigned node, uint64_t nodes);
/* ... in its site. Without sites, each zone is taken for one. */
uint64_t ranking_site_of(const struct ranking *ranking, unsigned node, uint64_t nodes);

#endif
