/* The placement map: which nodes hold each partition, as this node sees it.
 *
 * The cluster thread makes a new map whenever that changes, and each shard takes it at the start of an
 * iteration, but not in the middle of a script or transaction that has written. A map is immutable. Other
 * nodes may see things differently for a moment, or for as long as links are broken.
 *
 * Invariant
 *  M1 A client's command reads and writes only partitions in `served` of its shard's map. Any other partition
 *     may be incomplete, or be dropped at any moment, and a write there could delete data on other nodes.
 *
 * Sets of nodes are words with a bit for each node ID. */
#ifndef WEFT_CLUSTER_PLACEMENT_RULES_MAP_H
#define WEFT_CLUSTER_PLACEMENT_RULES_MAP_H

#include <stdatomic.h>
#include <stdlib.h>

#include "base/bitmap.h"
#include "cluster/membership/table.h"
#include "store/partition.h"

struct placement_partition {
    uint64_t assigned; /* the nodes that should hold it */
    uint64_t serving;  /* those that run commands on it, and are this node or linked with it */
    uint64_t relayed;  /* those that run commands on it, and are heard only through another member */
    uint64_t gaining;  /* those that are still copying it */
    /* Each is one of the candidates in `serving` (choice.h), or 0 if there is none. */
    uint8_t first;   /* the best, from this node's site if possible (ranking_site_of) */
    uint8_t nearest; /* this node, unless it does not serve or should forward; then by distance.h */
    uint8_t best;    /* like `first`, but from any site, so that all nodes choose alike */
};

struct placement_map {
    _Atomic uint32_t references;
    uint64_t version; /* rises with each map of this node */
    /* The rest is compared bytewise. */
    unsigned factor; /* 0: all */
    bool is_partial; /* some member lacks some partition, or is meant to. If not, `served` is all of them */
    bool has_sites;
    bool has_unserved;                  /* some partition has nobody in `serving` */
    bool diverts;                       /* `local` is less than `served` */
    uint64_t members, linked, draining; /* `linked` includes this node */
    uint64_t own_site;                  /* ranking_site_of() */
    uint64_t witnesses;                 /* members that are assigned nothing */
    uint64_t absent;                    /* members that have been out of reach for longer than the grace */
    uint64_t unfit;                     /* members that cannot write or have stalled */
    struct bitmap256 served;            /* by this node */
    struct bitmap256 local;             /* those of `served` for which it is `nearest` */
    char zones[ORIGIN_NODES][MEMBER_ZONE_MAX];
    struct placement_partition partitions[PARTITION_COUNT];
};

/* Any thread. `map` may be NULL. */
static inline void placement_map_release(struct placement_map *map)
{
    if (map && atomic_fetch_sub(&map->references, 1) == 1) free(map);
}

#endif
