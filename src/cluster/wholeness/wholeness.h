/* Does this node have its data? Each partition, and the home keys, have one state. Serving, readiness,
 * backups and the archive all ask it.
 *
 *     LACKING ──── it has caught up with a whole holder, or with the home ────▶ WHOLE
 *        │                                                                        ▲
 *        └── it has a copy, and those with newer data ──▶ OUTDATED ───────────────┘
 *            stay silent for the start wait                  one returns, or all are forgotten
 *
 *                 ready   reads                 backups   the archive
 *     WHOLE       yes     served                go on     goes on
 *     LACKING     no      forwarded, or fail    wait      shows a lag for the home keys
 *     OUTDATED    yes     served                fail      prefers another writer
 *
 * A partition without a copy stays LACKING until a holder returns or all are forgotten. It is *stranded*
 * while they are all silent. After the grace, that no longer keeps a node of a partial cluster unready.
 *
 * Readiness concerns the start: a node that has been ready stays so while partitions move to it, and through
 * a failover.
 *
 *     rule.h        whose data a partition lacks, and how long it waits for them
 *     partitions.c  applies that, and exchanges the states with peers
 *     stored.c      what a restart has to remember
 *     home_keys.c   the state of the home keys
 *     queries.c     the functions of this header
 *
 * Any thread. Tests: test/unit/cluster/wholeness_test.c, test/blackbox/cluster/wholeness_test.py, the
 * simulator's oracle `whole`. */
#ifndef WEFT_CLUSTER_WHOLENESS_WHOLENESS_H
#define WEFT_CLUSTER_WHOLENESS_WHOLENESS_H

#include "cluster/shared_bitmap.h"

enum wholeness { WHOLENESS_LACKING, WHOLENESS_WHOLE, WHOLENESS_OUTDATED };

/* Only the cluster thread writes it. */
struct wholeness_shared {
    struct shared_bitmap whole; /* this node's partitions */
    _Atomic uint8_t partitions; /* enum wholeness: the worst of those that it serves or forwards to */
    _Atomic uint8_t home_keys;  /* enum wholeness */
    /* Monotonic: it has every write to home keys that was acknowledged before then. INT64_MAX: the cluster
     * has no home keys. */
    _Atomic int64_t home_keys_us;
    _Atomic bool has_no_home_keys; /* not even old ones, though it knows of a home log */
    _Atomic bool awaits_creditor;  /* that has reported data (rule.h) */
    _Atomic bool is_stranded;      /* some partition is */
    _Atomic unsigned missing;      /* partitions that are stranded, or outdated on all holders in reach */
    _Atomic bool has_had_share, has_had_home_keys; /* since its start, they have ceased to be LACKING */
};

struct cluster;

/* A sentence for /health/ready. NULL: as far as its data goes, the node is ready. */
const char *wholeness_why_unready(const struct cluster *cluster);
/* It is not ready, and knows who has what it lacks. */
bool wholeness_expects_data(const struct cluster *cluster);
/* For a backup that was asked for at `since_us`, by the monotonic clock. With WHOLENESS_OUTDATED, `why` gets
 * the cause and the remedy. */
enum wholeness wholeness_since(const struct cluster *cluster, int64_t since_us, const char **why);
bool wholeness_is_first_copy(const struct cluster *cluster); /* it is still getting data that it never had */
bool wholeness_is_outdated(const struct cluster *cluster);   /* anything */

#endif
