/* The cluster thread's state of the barrier. See barrier.h. */
#ifndef WEFT_CLUSTER_BARRIER_INTERNAL_H
#define WEFT_CLUSTER_BARRIER_INTERNAL_H

#include "cluster/barrier/barrier.h"
#include "cluster/internal.h"

struct barrier_message {
    struct barrier_notice notice;
    uint64_t round;          /* of the sender's first report that began after this notice was made */
    uint64_t limit_bytes;    /* its maxmemory */
    uint64_t is_closed;      /* its shards may refuse clients */
    struct bitmap256 served; /* and whole */
};

enum barrier_storing { BARRIER_AWAITS_WORK, BARRIER_AWAITS_SHARDS, BARRIER_AWAITS_DISK };

struct barrier_state {
    struct barrier_shared shared;
    struct barrier rule;
    struct barrier_report report;
    struct barrier_orders orders;
    uint64_t report_version;
    bool is_awake; /* it sends notices */
    bool is_due;
    /* the present task */
    int64_t task_us;
    enum barrier_storing storing;
    int64_t worked_ms;
    uint64_t ticket;
    /* links */
    struct barrier_message told;
    uint64_t told_version;
    uint64_t lost;         /* the nodes whose link has closed since the last step */
    uint64_t joining_task; /* a newcomer has no link until the record of this task is in its WAL */
    struct barrier_peer {
        const struct cluster_link *link; /* on which the message has come; NULL: there is none */
        struct barrier_message message;
    } peers[ORIGIN_NODES];
};

/* ---- thread.c ---- */
void barrier_begin_task(struct cluster_thread *t);

/* ---- links.c ---- */
struct barrier_times {
    int64_t oldest_ms, newest_ms; /* in all version vectors; BARRIER_NO_DATA and 0 if they are empty */
};
struct barrier_times barrier_find_times(const struct cluster_thread *t);
void barrier_review_links(struct cluster_thread *t); /* closes those that break B4 */

#endif
