/* The members, as one step of placement sees them (spread.h). Sets of nodes have a bit for each node ID. */
#ifndef WEFT_CLUSTER_PLACEMENT_VIEW_H
#define WEFT_CLUSTER_PLACEMENT_VIEW_H

#include "base/bitmap.h"
#include "crdt/lattice/dot.h"

struct replog;

/* Only the first line of sets can include this node. */
struct spread_view {
    uint64_t members, draining, witnesses, eligible;
    uint64_t linked, heard, started;
    const struct replog *logs[ORIGIN_NODES]; /* of their present origins; NULL: it has not reported */
};

#endif
