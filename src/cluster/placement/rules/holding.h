/* What this node does with one partition: when it takes it, serves it, hands it over and drops it.
 *
 *               assigned              it has caught up
 *        NONE ────────────▶ GAINS ───────────────────────▶ SERVES
 *        ▲  ▲               ▲   │                            │ not assigned, and all that are
 *        │  │   assigned, or│   │ not assigned, and empty    │ assigned serve it
 *        │  │  nobody serves│   ▼ or served by those         ▼
 *        │  └───────────── FINAL ◀──────────────────────── SEALED
 *        │     it is empty   │      no shard can write
 *        │                   │ all that are assigned have confirmed it
 *        └───────────────── DROPS
 *
 * A node that began to serve alone goes back from SERVES to GAINS when it learns that it lacks data.
 *
 * Nodes may disagree on who is assigned. That costs time, and never data:
 *
 *  H1 A node drops a partition only when another has confirmed its final vector. That node served the
 *     partition after this one had sealed it, and has stored the data. Along a chain of handovers the
 *     seals get later, so the chain ends at a node that has the data.
 *  H2 A node that has dropped its own writes does not write with their origin again before it has them back.
 *     Its vector would cover them, so they would look deleted. The caller sees to that: if they are out of
 *     reach, it takes a new origin.
 *
 * Sets of nodes are words with a bit for each node ID, and never include this node.
 *
 * Pure. Tests: test/unit/cluster/placement_test.c. */
#ifndef WEFT_CLUSTER_PLACEMENT_RULES_HOLDING_H
#define WEFT_CLUSTER_PLACEMENT_RULES_HOLDING_H

#include <stdint.h>

/* The first four are sent in reports. */
enum holding {
    HOLDING_SERVES, /* clients use it */
    HOLDING_NONE,
    HOLDING_GAINS,  /* it takes changes and repairs */
    HOLDING_SEALED, /* it takes nothing more, and others may repair from it */
    HOLDING_FINAL,  /* ... and a report with its last vector is out */
    HOLDING_DROPS,
};

struct holding_facts {
    /* This node: */
    bool is_assigned;
    bool has_started; /* its membership serves */
    bool has_data;    /* the vector in its last report is not empty */
    bool lacks_data;  /* it waits for a member that has some (wholeness/rule.h) */
    bool is_patient;  /* it has been gaining for less than the start wait */
    bool is_final;    /* no shard can write any more, and a report has been made since */
    /* The others: */
    uint64_t assigned;
    uint64_t linked;
    uint64_t heard;     /* linked, or heard through a relay */
    uint64_t having;    /* they have it, or have not reported. Without those whose grace is over */
    uint64_t serving;   /* of the linked ones */
    uint64_t verified;  /* since it began to gain, it has had all that one of their reports named */
    uint64_t confirmed; /* H1 */
};

enum holding holding_next(enum holding state, const struct holding_facts *facts);

static inline bool holding_takes_changes(enum holding state)
{
    return state == HOLDING_SERVES || state == HOLDING_GAINS;
}

static inline enum holding holding_as_reported(enum holding state)
{
    if (state == HOLDING_FINAL) return HOLDING_SEALED;
    return state == HOLDING_DROPS ? HOLDING_NONE : state;
}

#endif
