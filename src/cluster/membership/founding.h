/* How a node with a `cluster-name` becomes a member: it joins a cluster of that name, or founds one.
 *
 * The *founders* are the node and its seeds. They found a cluster only if each names the same founders, all
 * answer, and none has met a member. Their *leader* has the lowest node ID.
 *
 *     NEW ─────▶ PROPOSED ─────▶ AGREED ─────▶ JOINING ─────▶ MEMBER
 *                                   └─────── it serves first ───▲
 *
 *     PROPOSED  It has stored the leader's ID. The leader takes any founder's, or else draws one.
 *     AGREED    The ID is final: the leader has seen that all have stored it, or a member has it.
 *     JOINING   It has met a member that is ready, and links with members.
 *     MEMBER    It has got a member's table. Or it serves first: as a founder that has a standalone server's
 *               keys, as the leader if none has, or by CLUSTER CREATE.
 *
 * Any stage may be skipped. Only the ID and the member table are stored, so a node that restarts before it
 * is a member begins at PROPOSED.
 *
 * Invariants
 *  F1 Only a member serves. Within a process, a stage never goes back, and a member keeps its ID.
 *  F2 The caller stores an ID before any other node learns of it.
 *  F3 Without CLUSTER CREATE, founders agree on one ID, as long as one of them keeps its disk.
 *  F4 No empty founder serves before one that has keys.
 *
 * Pure. Tests: test/unit/cluster/founding_test.c. */
#ifndef WEFT_CLUSTER_MEMBERSHIP_FOUNDING_H
#define WEFT_CLUSTER_MEMBERSHIP_FOUNDING_H

#include "cluster/membership/membership.h"

/* These two enums are sent in greetings. */
enum founding_stage {
    FOUNDING_LOADING, /* it has not read its directory and its archive yet */
    FOUNDING_NEW,
    FOUNDING_PROPOSED,
    FOUNDING_AGREED,
    FOUNDING_JOINING,
    FOUNDING_MEMBER,
};

enum founding_flag {
    FOUNDING_HAS_KEYS = 1,         /* of a standalone server, or imported */
    FOUNDING_HAS_MET_OUTSIDER = 2, /* a member that is no founder */
    FOUNDING_IS_READY = 4,         /* a member whose own keys are in the cluster, so others may copy it */
    FOUNDING_AWAITS_KEYS = 8,      /* a member that does not get ready before a node with keys serves */
};

/* What a node says of itself. */
struct founding_state {
    uint64_t id;       /* from PROPOSED on */
    uint64_t founders; /* node IDs; 0: not all its seeds answer */
    uint8_t node, stage, flags;
};

/* The result of the latest probe. There is one at a time, so a later result is never an older state. */
struct founding_seed {
    enum { SEED_PENDING, SEED_SILENT, SEED_HAS_OTHER_NAME, SEED_IS_SELF, SEED_ANSWERED } result;
    struct founding_state state;
};

struct founding_facts {
    struct founding_state own;
    struct founding_seed seeds[MEMBERSHIP_SEEDS_MAX];
    unsigned seed_count;
    struct founding_state caller; /* a member that has dialled this node since the last decision, or zeros */
    uint64_t callers;             /* the node IDs of all such members since the start */
    uint64_t fresh_id;            /* random, and not 0 */
    bool is_id_fixed;      /* it is from the archive, and a member with another one has outdated data */
    bool has_waited;       /* for members to dial it */
    bool is_forced;        /* CLUSTER CREATE */
    bool has_member_table; /* one that names another node */
};

enum founding_wait {
    FOUNDING_WAITS_FOR_LOADING,
    FOUNDING_WAITS_FOR_NOTHING,
    FOUNDING_WAITS_FOR_CALLERS,
    FOUNDING_WAITS_FOR_FOUNDERS,
    FOUNDING_WAITS_FOR_MEMBER,
    /* The rest may need an operator. */
    FOUNDING_HAS_NO_SEED,
    FOUNDING_SEED_IS_SILENT,
    FOUNDING_NAMES_DIFFER,
    FOUNDING_SEEDS_DIFFER,
    FOUNDING_NODE_ID_IS_TAKEN,
    FOUNDING_CANNOT_STORE, /* the caller finds this */
};

struct founding_decision {
    struct founding_state next; /* becomes `own`, unless its ID cannot be stored */
    enum founding_wait wait;
    unsigned seed; /* that the wait is about */
};

struct founding_decision founding_decide(const struct founding_facts *facts);

/* May two nodes with the same ID link? A table from any link then shows that the node has joined. */
bool founding_may_link(const struct founding_state *a, const struct founding_state *b);

#endif
