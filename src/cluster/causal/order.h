/* The private state of the causal protocol, and the functions of frames.c. See causal.h. */
#ifndef WEFT_CLUSTER_CAUSAL_ORDER_H
#define WEFT_CLUSTER_CAUSAL_ORDER_H

#include "cluster/cluster.h"

enum causal_state { CAUSAL_CATCHING_UP, CAUSAL_SETTLING, CAUSAL_ORDERED, CAUSAL_CLOSING };

/* Why it has last stopped serving. */
enum causal_reason {
    CAUSAL_STARTS,
    CAUSAL_LACKS_DISK,
    CAUSAL_JOIN_FAILED,
};

struct causal_order {
    enum causal_state state;
    enum causal_reason reason;
    bool has_job, has_served;
    bool has_given_up; /* it has once begun to serve without all causes */
    uint32_t drop_round;
    uint64_t joins, sources; /* as last seen */
    uint64_t question;       /* numbers the requests for a new report */
    int64_t waits_since_us;  /* to catch up or to settle, with no repair under way; 0: not yet */
    /* the repair that is being staged */
    uint64_t asked_after; /* the last exchange before the question; 0: it has not been asked */
    struct vector_report *target;
    int64_t asked_us, target_us, retry_us;
    unsigned failures; /* in a row */
};

/* Passes the frames that can go to shard 0, if there are any. With the two reports, a staged repair too. */
void causal_start_job(struct cluster_thread *t, struct vector_report *base, struct vector_report *target);
void causal_end_job(struct cluster_thread *t, struct causal_job *job); /* frees it */
void causal_free_job(struct causal_job *job);                          /* may be NULL */
/* These two need there to be no job. */
void causal_release_unordered(struct cluster_thread *t);
void causal_drop_blocked(struct cluster_thread *t);

#endif
