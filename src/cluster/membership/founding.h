/* How a new node becomes a member: it joins a cluster, or founds one.
 *
 * The *founders* are the node and its seeds. They found a cluster only if each names the same founders, all
 * answer, and none has met a member. Their *leader* has the lowest node ID. Some may have a *source*: outside
 * data (cluster/adopt/adoption.h), or a share of it. The cluster's ID names that source.
 *
 *     NEW ─────▶ PROPOSED ─────▶ AGREED ─────▶ JOINING ─────▶ MEMBER
 *                                   └─────── it serves first ───▲
 *
 *     PROPOSED  It has stored the leader's ID. The leader takes any founder's, or else draws one.
 *     AGREED    The ID is final: the leader has seen that all have stored it, or a member has it. A node
 *               with a source now adds dots, and saves.
 *     JOINING   It has met a member that is ready, and links with members.
 *     MEMBER    It has got a member's table. Or it serves first: as a founder with a source, as the leader
 *               if none has one, or by CLUSTER CREATE.
 *
 * Any stage may be skipped. Only the ID and the member table are stored, so a node that restarts before it
 * is a member begins at PROPOSED, or with a saved share at AGREED.
 *
 * Invariants
 *  F1 Only a member serves. A stage goes back only if a founder has a source that the ID does not name.
 *  F2 The caller stores an ID before any other node learns of it.
 *  F3 Without CLUSTER CREATE, founders agree on one ID, as long as one of them keeps its disk.
 *  F4 No empty founder serves before one with a source.
 *  F5 All founders with a source have the same one, and together all its partitions.
 *  F6 A node with a source joins only a cluster whose founding it has taken part in.
 *
 * Pure. Tests: test/unit/cluster/founding_test.c. */
#ifndef WEFT_CLUSTER_MEMBERSHIP_FOUNDING_H
#define WEFT_CLUSTER_MEMBERSHIP_FOUNDING_H

#include "base/bitmap.h"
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
    FOUNDING_HAS_SOURCE = 1,       /* only in greetings: protocol 12 says no more of a source */
    FOUNDING_HAS_MET_OUTSIDER = 2, /* a member that is no founder */
    FOUNDING_IS_READY = 4,         /* a member that knows the holders of all shares, so others may join it */
};

/* What a node says of itself. A member that is ready names no founders and no source. */
struct founding_state {
    uint64_t id;       /* from PROPOSED on */
    uint64_t founders; /* node IDs; 0: not all its seeds answer */
    uint8_t node, stage, flags;
    uint32_t source;             /* 0: it has none */
    struct bitmap256 partitions; /* that it has of the source */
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
    struct founding_state caller; /* a member that has dialled this node just now, or zeros */
    uint64_t callers;             /* the node IDs of all such members since the start */
    uint64_t random;
    bool is_id_fixed;      /* it is from the archive, and a member with another one has outdated data */
    bool may_found_alone;  /* it has no cluster-name */
    bool has_waited;       /* for members to dial it */
    bool has_saved;        /* its source, with dots */
    bool is_forced;        /* CLUSTER CREATE */
    bool has_member_table; /* one that names another node */
};

enum founding_wait {
    FOUNDING_WAITS_FOR_LOADING,
    FOUNDING_WAITS_FOR_NOTHING,
    FOUNDING_WAITS_FOR_CALLERS,
    FOUNDING_WAITS_FOR_FOUNDERS,
    FOUNDING_WAITS_FOR_SAVING,
    FOUNDING_WAITS_FOR_MEMBER,
    /* The rest may need an operator. */
    FOUNDING_HAS_NO_SEED,
    FOUNDING_MEMBER_IS_AWAY,
    FOUNDING_LACKS_SOURCE,
    FOUNDING_SEED_IS_SILENT,
    FOUNDING_NAMES_DIFFER,
    FOUNDING_SEEDS_DIFFER,
    FOUNDING_SOURCES_DIFFER,
    FOUNDING_NODE_ID_IS_TAKEN,
    FOUNDING_SOURCE_IS_REFUSED,
    FOUNDING_CANNOT_STORE, /* the caller finds these two */
    FOUNDING_WAITS_FOR_SHARE,
};

struct founding_decision {
    struct founding_state next; /* becomes `own`, unless its ID cannot be stored */
    enum founding_wait wait;
    unsigned seed;          /* that the wait is about */
    bool may_force;         /* CLUSTER CREATE would leave no member and no data out that it knows of */
    uint64_t share_holders; /* with MEMBER: it is not ready before its member table has these nodes */
};

struct founding_decision founding_decide(const struct founding_facts *facts);

/* May two nodes with the same ID link? A table from any link then shows that the node has joined. */
bool founding_may_link(const struct founding_state *a, const struct founding_state *b);

#endif
