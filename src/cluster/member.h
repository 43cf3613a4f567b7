/* member: who belongs to the cluster, as each node knows it and tells the others.
 *
 * A node has a number for ever (`cluster-node-id`, 1 to 63), and eight *lives*: each time it joins anew, as
 * it has lost what it had, it takes the next one, so that no stamp is ever given twice.
 *
 *     replica = node * 8 + life                  (the last bits of its stamps: crdt/stamp.h)
 *
 * A life only goes forward: NONE -> JOINS -> SERVES -> LOST -> GONE, then the next round begins. LOST: the
 * others went on without it, and it may have changes that only it knows. So two tables
 * merge by taking the greater entry of each (a join-semilattice), in whatever order and how often they
 * arrive, and nobody has to agree with anybody. Who counts for the horizon is in cluster.h.
 *
 * A node that starts anew knows its last life only from others, who may not have heard of it: then two lives
 * have one number. Their births tell them apart. The older one keeps the number, and both end.
 *
 * Pure. Tests: test/unit/cluster_member_test.c. */
#ifndef WEFT_CLUSTER_MEMBER_H
#define WEFT_CLUSTER_MEMBER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "resp/reply.h"

#define MEMBER_NODES      64 /* from 1 on */
#define MEMBER_LIVES      8
#define MEMBER_REPLICAS   (MEMBER_NODES * MEMBER_LIVES)
#define MEMBER_HOST_MAX   64 /* with the NUL */
#define BIRTH_CHANCE_BITS 16

enum member_state { MEMBER_NONE, MEMBER_JOINS, MEMBER_SERVES, MEMBER_LOST, MEMBER_GONE };

struct member {
    uint64_t birth; /* ms of the cluster's time, then some bits of chance; 0: not told */
    uint32_t round; /* how often the replica's number was used before */
    uint16_t port;  /* of the links */
    uint16_t client_port;
    uint8_t state; /* enum member_state */
    char host[MEMBER_HOST_MAX];
};

struct members {
    struct member of[MEMBER_REPLICAS];
    uint64_t changes; /* grows with each change of the table */
    uint16_t end;     /* from there on all are NONE */
};

static inline unsigned member_node(uint16_t replica)
{
    return replica / MEMBER_LIVES;
}
static inline bool member_lives(const struct members *members, uint16_t replica)
{
    uint8_t state = members->of[replica].state;
    return state == MEMBER_JOINS || state == MEMBER_SERVES;
}
/* Its changes have ended, as far as the others will take them. */
static inline bool member_is_out(const struct members *members, uint16_t replica)
{
    return members->of[replica].state >= MEMBER_LOST;
}
/* The first living one from `replica` on; 0: none. */
uint16_t member_next(const struct members *members, uint16_t replica);
/* The node's newest one; 0: it was never a member. */
uint16_t member_last_life(const struct members *members, unsigned node);
/* Does anybody serve? */
bool member_any_serves(const struct members *members);
uint16_t member_first_lost(const struct members *members); /* 0: none is */
uint64_t member_nodes(const struct members *members);      /* that live, or are lost: a bit each */
/* Has another node than this one ever joined? */
bool member_any_but(const struct members *members, unsigned node);

/* Moves an entry forward; false: it is there already, or further. */
bool member_advance(struct members *members, uint16_t replica, enum member_state state);
/* This life and those before it were there before the table was: as far as it lacks them, they are LOST. */
void member_miss(struct members *members, uint16_t replica);
/* It SERVES, and its earlier lives are GONE: whatever only they knew has come with it. */
void member_serve(struct members *members, uint16_t replica);
/* A new life of the node, which ends all earlier ones: they are LOST until it serves. It JOINS; returns its
 * replica. Of `born` count birth, host and ports. */
uint16_t member_begin_life(struct members *members, unsigned node, const struct member *born);

/* As bytes, for others; and what others have told. False: it is no table, and nothing has changed. Nodes of
 * an earlier version know no births. */
void members_write(const struct members *members, bool with_births, struct reply *out);
bool members_merge(struct members *members, bool with_births, const uint8_t *table, size_t len);

#endif
