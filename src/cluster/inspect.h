/* A read-only view of the cluster thread for the simulator. The server does not use it. Call these only
 * while that thread stands still. Pointers are valid until it runs again. */
#ifndef WEFT_CLUSTER_INSPECT_H
#define WEFT_CLUSTER_INSPECT_H

#include "cluster/causal/order.h"

struct cluster_view {
    const struct membership_status *status;
    const uint64_t *origins; /* of the members, by node ID */
    const struct spread *spread;
    const struct wholeness_state *wholeness;
    const struct causal_order *causal;
    const struct lease_status *lease;   /* NULL until the home keys are loaded */
    const struct home_mark *home_log;   /* its newest entry */
    bool stages_home_keys;              /* a patch or copy is under way beside its own */
    int home_disk_error;                /* of the last attempt to store its vote */
    const struct vector_report *report; /* this node's newest, or NULL */
    uint64_t round;                     /* of the last report that it has begun */
    int64_t round_clock_ms;
    bool is_collecting;                /* that report is not finished */
    int64_t now_us, cut_us;            /* monotonic: its last iteration; its last frame */
    size_t log_bytes, unapplied_bytes; /* of frames */
};

/* One origin's replication log. The fields are those of struct replog (internal.h). */
struct cluster_log_view {
    const struct replog *cursor;
    uint64_t origin, received, complete, unordered, report_round, counted_round;
    unsigned node;
    size_t count, applied;
    int64_t oldest_us; /* when its first frame arrived */
    const uint64_t *acked;
};

struct cluster_view cluster_inspect(const struct cluster *cluster) __attribute__((pure));
/* Start with a zeroed view. False: there is no further log. */
bool cluster_inspect_next_log(const struct cluster *cluster, struct cluster_log_view *view);
/* The position that is complete on all members. */
uint64_t cluster_inspect_everywhere(const struct cluster *cluster, const struct cluster_log_view *view);
/* Has an open link brought a reading of that origin's clock? */
bool cluster_inspect_has_read_clock(const struct cluster *cluster, uint64_t origin);

#endif
