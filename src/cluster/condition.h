/* How well each member can serve. A node judges itself, and tells its peers whenever that changes:
 *
 *     LINK_CONDITION   enum node_condition u8 | the nodes that it trails u64 | its direct links u64
 *
 * A node *trails* a member until it has all that a recent report of that member names. Placement chooses
 * holders by these facts (placement/rules/choice.h), and the home resigns by them.
 *
 * Tests: test/blackbox/placement/holder_choice_test.py, the simulator's oracles `health` and `monotonic`. */
#ifndef WEFT_CLUSTER_CONDITION_H
#define WEFT_CLUSTER_CONDITION_H

#include <stdatomic.h>

#include "cluster/placement/rules/choice.h"

/* From shard 0 (shard/vitals.c). */
struct vitals {
    _Atomic bool cannot_write, has_busy_script;
    _Atomic uint16_t shard_count;
};

/* What a link has last been told. */
struct condition_notice {
    uint64_t trails, linked;
    uint8_t condition;
    bool exists;
};

struct cluster_thread;

/* The cluster thread only. Unlike `conditions.of`, this is not delayed until the next tick. */
enum node_condition condition_of_machine(const struct cluster_thread *t); /* FIT, CANNOT_WRITE or STALLED */

#endif
