/* May this node go, and if not, why? Drains, SHUTDOWN SAFE and CLUSTER DRAIN STATUS all ask this rule.
 *
 * A node that *stops* remains a member and a voter. One that *leaves* does not, and its disk may be erased.
 *
 * Invariants, when the rule finds no obstacle:
 *  D1 Another node has each of this node's partitions.
 *  D2 The other voters that have the home log are a majority: of all voters for a stop, and of those that
 *     remain for a removal. So they have every committed entry, and can commit more.
 *  D3 Both hold even if all nodes whose drains began earlier go at the same moment.
 *  D4 No load is keeping clients out. A stop could interrupt it, and the whole cluster would stay closed.
 *
 * Sets of nodes are words with a bit for each node ID. Pure. Tests: test/unit/cluster/departure_test.c. */
#ifndef WEFT_CLUSTER_DEPARTURE_RULE_H
#define WEFT_CLUSTER_DEPARTURE_RULE_H

#include <stdint.h>

#define DEPARTURE_REASON_MAX 200

enum departure_kind { DEPARTURE_STOP, DEPARTURE_LEAVE };

enum drain_mode {
    DRAIN_NONE,
    DRAIN_HANDS_OVER, /* CLUSTER DRAIN */
    DRAIN_KEEPS,      /* CLUSTER DRAIN KEEP: the others have everything, so nothing moves */
};

struct departure_facts {
    uint64_t self; /* 0: it has not looked at its cluster yet */
    enum drain_mode mode;
    uint64_t ahead;      /* their drains began earlier. Without a drain of its own: all that drain */
    uint64_t unanswered; /* linked peers that have not acknowledged its drain */
    bool is_loading;     /* a load keeps clients out */
    /* Partitions: */
    unsigned held;
    unsigned sole;    /* of those, with no other current holder in reach that is not `ahead` */
    uint64_t takers;  /* linked peers that hold data, and do not drain */
    uint64_t missing; /* would have to confirm a handover, and have no link */
    uint64_t full;    /* would exceed their maxmemory, and cannot evict */
    /* Home keys: */
    bool has_home_keys, has_home;
    uint64_t voters;
    uint64_t current; /* linked peers that follow the home or are it, have its log, and can write */
    uint64_t copying; /* linked peers that stay, and are not current voters yet */
};

enum departure_obstacle {
    OBSTACLE_NONE,
    OBSTACLE_STARTING,
    OBSTACLE_NO_TAKER,
    OBSTACLE_NO_ROOM,
    OBSTACLE_UNANSWERED,
    OBSTACLE_MISSING_HOLDER,
    OBSTACLE_HANDOVER,
    OBSTACLE_SOLE_HOLDER,
    OBSTACLE_NO_HOME,
    OBSTACLE_COPYING,
    OBSTACLE_EARLIER_DRAIN,
    OBSTACLE_NO_MAJORITY,
    OBSTACLE_LOAD,
};

struct departure_verdict {
    enum departure_obstacle obstacle;
    unsigned number; /* the node that it concerns, or a count of partitions */
};

/* Before a drain, DEPARTURE_LEAVE asks whether one could finish. During one, both kinds ask whether it has,
 * since a stop is then meant as a removal. */
struct departure_verdict departure_judge(const struct departure_facts *facts, enum departure_kind kind);
/* A clause about this node, with the remedy; empty without an obstacle. Returns `text`. */
const char *departure_explain(struct departure_verdict verdict, char text[DEPARTURE_REASON_MAX]);

static inline bool departure_may_go(const struct departure_facts *facts, enum departure_kind kind,
                                    char reason[DEPARTURE_REASON_MAX])
{
    return !*departure_explain(departure_judge(facts, kind), reason);
}

#endif
