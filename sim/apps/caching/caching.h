/* Client-side caching: clients that cache what they read.
 *
 * After each round, the `cache` oracle compares every cached value with
 * what the client's node answers now. It then writes to all keys and compares again, which finds the readers
 * that a node has forgotten. A client never reads a key that it has cached, so a lost invalidation stays visible.
 *
 *     caching.c (oracle) ─▶ clients.c (connections, commands) ─▶ cache.c (replies) */
#ifndef WEFT_SIM_APPS_CACHING_CACHING_H
#define WEFT_SIM_APPS_CACHING_CACHING_H

#include "sim/apps/caching/cache.h"
#include "sim/workload/app.h"

#define CACHING_KEYS_PER_TAG 8
#define CACHING_CLIENTS      4 /* of a node */

struct caching_client {
    struct app app;
    struct app target; /* of its REDIRECT, if that is connected */
    bool is_set_up;
    unsigned mode;    /* enum tracking_mode; 0: it does not track */
    uint64_t covered; /* the keys that it may cache */
    struct cache cache;
};

struct caching_node {
    struct caching_client clients[CACHING_CLIENTS];
    struct caching_client auditor; /* it does not track, and its cache has what it has last read */
    int64_t in_touch_us;           /* when it last was the home, or was linked to any node */
    bool is_cut_off;               /* it is neither now, and all keys are home keys */
};

/* NOLINTBEGIN(bugprone-macro-parentheses): `c` is the name in a declaration */
#define FOR_CACHING_CLIENTS(c, m)                                                                            \
    for (struct caching_client *c = caching_node_of(m)->clients;                                             \
         c < caching_node_of(m)->clients + CACHING_CLIENTS; c++)
/* NOLINTEND(bugprone-macro-parentheses) */

struct caching {
    struct caching_node nodes[RUN_NODES_MAX];
    int tags; /* of the shared ones */
    uint64_t commands;
};

static inline struct caching *caching_of(const struct run *run)
{
    return run->states[CHECKER_CACHING];
}

static inline struct caching_node *caching_node_of(const struct process *m)
{
    return &caching_of(m->run)->nodes[m->index];
}

/* ---- clients.c ---- */
void caching_tick(struct run *run);
void caching_read_all(struct process *m);  /* by its auditor */
void caching_write_all(struct process *m); /* the same */
void caching_ping(struct process *m, struct caching_client *client);

#endif
