/* Client-side caching (weft-sim --caching): clients that cache what they read, on the nodes of a fleet.
 *
 * A run has rounds of commands and faults. After each, the `cache` oracle compares every cached value with
 * what the client's node answers now. It then writes to all keys and compares again, which finds the readers
 * that a node has forgotten. A client never reads a key that it has cached, so a lost invalidation stays visible.
 *
 *     caching.c (rounds, oracle) ─▶ caching_clients.c (connections, commands) ─▶ cache.c (replies) */
#ifndef WEFT_SIM_SPREAD_CACHING_H
#define WEFT_SIM_SPREAD_CACHING_H

#include "sim/spread/cache.h"
#include "sim/spread/fleet.h"

#define CACHING_KEYS_PER_TAG 8
#define CACHING_CLIENTS      4 /* of a node */

struct caching_client {
    struct caller *caller; /* NULL: it is not connected */
    struct caller *target; /* of its REDIRECT, or NULL */
    bool is_set_up;
    unsigned mode;    /* enum tracking_mode; 0: it does not track */
    uint64_t covered; /* the keys that it may cache */
    struct cache cache;
};

struct caching_node {
    struct caching_client clients[CACHING_CLIENTS];
    struct caching_client auditor; /* it does not track, and its cache has what it has last read */
};

/* NOLINTBEGIN(bugprone-macro-parentheses): `c` is the name in a declaration */
#define FOR_CACHING_CLIENTS(c, m)                                                                            \
    for (struct caching_client *c = (m)->caching->clients; c < (m)->caching->clients + CACHING_CLIENTS; c++)
/* NOLINTEND(bugprone-macro-parentheses) */

/* ---- caching.c ---- */
void caching_draw_plan(struct fleet *fleet, int nodes); /* `nodes` 0: one or three */
void caching_play(struct fleet *fleet);

/* ---- caching_clients.c ---- */
void caching_tick(struct fleet *fleet);
void caching_hear(struct machine *m);
void caching_read_all(struct machine *m);  /* by its auditor */
void caching_write_all(struct machine *m); /* the same */
void caching_ping(struct machine *m, struct caching_client *client);

#endif
