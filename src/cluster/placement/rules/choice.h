/* Which of a partition's holders are good enough to get its commands. The ranking then picks one of them.
 *
 * Two rules keep a client from reading older data than it has read before:
 *  C1 A holder that works keeps its commands until the next one has its recent writes.
 *  C2 Apart from that, only the holders in the best condition are candidates.
 *
 * Sets of nodes are words with a bit for each node ID. Pure. Tests: test/unit/cluster/placement_test.c. */
#ifndef WEFT_CLUSTER_PLACEMENT_RULES_CHOICE_H
#define WEFT_CLUSTER_PLACEMENT_RULES_CHOICE_H

#include "crdt/lattice/dot.h"

/* From best to worst. The numbers are sent on links. */
enum node_condition {
    CONDITION_FIT,
    CONDITION_CATCHING_UP,
    CONDITION_CANNOT_WRITE, /* to its disk */
    CONDITION_STALLED,      /* a shard runs no commands */
    CONDITION_COUNT
};

/* All zeros: every node is fit and current. */
struct conditions {
    uint8_t of[ORIGIN_NODES];      /* enum node_condition */
    uint64_t trails[ORIGIN_NODES]; /* the nodes whose recent writes this one may lack */
};

/* `incumbent` has got the commands so far; 0: none has. The result is empty only if `holders` is. */
uint64_t choice_candidates(const struct conditions *conditions, uint64_t holders, unsigned incumbent);

const char *condition_name(enum node_condition condition);

#endif
