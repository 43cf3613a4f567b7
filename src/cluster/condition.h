/* How well each member can serve. A node judges itself, and tells its peers whenever that changes:
 *
 *     LINK_CONDITION   enum node_condition u8 | the nodes that it trails u64 | its direct links u64 |
 *                      enum condition_flag u8 | priority |
 *                      on a long link the bits of its mean partition's size in bytes, or else 0: u8 |
 *                      the members for which it is no gateway u64 | its `repaired_round` u64 (gateway.h)
 *
 * A node *trails* a member until it has all that a recent report of that member names. Placement chooses
 * holders by these facts (placement/rules/choice.h), and the home resigns by them.
 *
 * Tests: test/blackbox/placement/holder_choice_test.py, the simulator's oracles `health` and `monotonic`,
 * test/blackbox/home/home_faults_test.py. */
#ifndef WEFT_CLUSTER_CONDITION_H
#define WEFT_CLUSTER_CONDITION_H

#include <stdatomic.h>

#include "cluster/gateway.h"
#include "cluster/placement/rules/choice.h"

enum condition_flag {
    /* It has stalled, but uses CPU time and is within cluster-busy-limit-ms. Other holders take its commands
     * all the same. But it stays the home, since a failover would undo its work. */
    CONDITION_IS_WORKING = 1,
    CONDITION_CANNOT_COMMIT = 2,   /* it is the home (home/commits.c) */
    CONDITION_DECLINES_SPARES = 4, /* placement/spares.c */
    CONDITION_HEARS_NOTHING = 8,   /* on this link, for CONDITION_UNHEARD_MS: it is about to close it */
};

#define CONDITION_UNHEARD_MS 3000

/* From shard 0 (shard/vitals.c). */
struct vitals {
    _Atomic bool cannot_write, has_busy_script;
    _Atomic bool has_failed_wal; /* `cannot_write`, and not just because of a snapshot */
    _Atomic uint16_t shard_count;
    _Atomic int64_t busy_limit_ms;
    _Atomic uint32_t replica_priority;
};

/* What a link has last been told. */
struct condition_notice {
    uint64_t trails, linked;
    struct gateway_notice gateway;
    uint32_t priority;
    uint8_t condition, flags, size_bits;
    bool exists;
};

struct cluster_thread;

/* The cluster thread only. Unlike `conditions.of`, this is not delayed until the next tick. */
enum node_condition condition_of_machine(const struct cluster_thread *t); /* FIT, CANNOT_WRITE or STALLED */
bool condition_has_flag(const struct cluster_thread *t, unsigned node, enum condition_flag flag);
bool condition_has_failed(const struct cluster_thread *t, unsigned node); /* it hangs, or cannot write */
/* By node ID: replica-priority, with 0 as the highest number. */
const uint32_t *condition_priorities(const struct cluster_thread *t);

#endif
