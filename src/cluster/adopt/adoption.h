/* Adoption: how outside data becomes a cluster's. That is data without dots: imported files, or the directory
 * of a standalone server or of a member of 0.1.0. It can only found a cluster (membership/founding.h).
 *
 * The dots are derived from the cluster's ID (crdt/partition/derived.h), so founders with the same data make
 * the same entries, each by itself.
 *
 *                         ┌─ the ID is final ─▶ CONVERTS ─┐
 *     LOADING ─▶ WAITS ───┤                               ├─▶ SAVES ─▶ DONE
 *        │                └─ a cluster runs ──▶ DISCARDS ─┘             ▲
 *        └───────────────────── it has no outside data ─────────────────┘
 *
 * The cluster thread leaves WAITS (identity/newcomer.c), and discards only with `cluster-join discard`.
 * Shard 0 leaves the other phases (shard/service.c).
 *
 * Invariants
 *  A1 Before DONE the partitions are passive, and the node has no links.
 *  A2 From loading outside data until SAVES the WAL rests, so a restart finds the data files unchanged.
 *  A3 Each partition of the node's source has seen the derived origin afterwards, even one without keys.
 *
 * Tests: test/blackbox/cluster/adoption_test.py, test/released/stored_test.py, the simulator's `founding`. */
#ifndef WEFT_CLUSTER_ADOPT_ADOPTION_H
#define WEFT_CLUSTER_ADOPT_ADOPTION_H

#include <stdatomic.h>

#include "base/bitmap.h"

enum adoption_phase : uint8_t {
    ADOPTION_LOADING,
    ADOPTION_WAITS,
    ADOPTION_CONVERTS,
    ADOPTION_DISCARDS,
    ADOPTION_SAVES,
    ADOPTION_DONE,
};

struct adoption {
    _Atomic(enum adoption_phase) phase;
    /* Shard 0 sets these before it leaves LOADING. */
    uint32_t source;             /* timeline_name_source() of its outside data; 0: it has none */
    struct bitmap256 partitions; /* all, or those of its import-share */
    bool has_history;            /* its files have changes with dots */
    _Atomic bool has_evicted;    /* perhaps; set under the lock of the partition */
    uint64_t origin;             /* the cluster thread sets this before CONVERTS */
};

#endif
