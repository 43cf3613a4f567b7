/* The state and the time-outs that the parts of the lease share. */
#ifndef WEFT_CLUSTER_HOME_LEASE_INTERNAL_H
#define WEFT_CLUSTER_HOME_LEASE_INTERNAL_H

#include "base/check.h"
#include "cluster/home/lease/lease.h"

enum lease_timeout_us {
    HEARTBEAT_US = 100000,        /* of a home, and of a node that looks for one */
    SILENCE_US = 500000,          /* then a peer's state is too old to act on */
    SERVE_US = LEASE_US / 10 * 9, /* what a grant is worth to the home, whose clock may be slower */
    CAMPAIGN_US = 900000,         /* to collect the votes; again to get the first lease */
    VOTE_LAPSE_US = 1000000,      /* after a vote, its campaign is over by any clock */
    DEFER_US = 200000,            /* the head start of a better candidate */
    BROADCAST_US = 1000000,       /* a follower tells all nodes how far it is */
    HANDOVER_US = 1000000,        /* then a resigning home steps down without a successor */
    HANDOVER_RETRY_US = 10000000, /* ... and does not try again of its own accord for this long */
    CHECKPOINT_US = 1000000,      /* a follower keeps up if it has what the home had so long ago */
    STEADY_US = 5000000,          /* ... for this long, before its priority counts */
};

static_assert(SERVE_US / 95 * 105 < LEASE_US, "invariant 1");
static_assert(CAMPAIGN_US / 95 * 105 < VOTE_LAPSE_US, "invariant 3");
static_assert(2 * CAMPAIGN_US / 100 * 105 < LEASE_US, "invariant 4");

#define TERM_ORIGIN_BITS 24
#define TERM_ORIGIN_MASK ((UINT64_C(1) << TERM_ORIGIN_BITS) - 1)
#define LONG_AGO_US      (INT64_MIN / 2)

enum node_flag {
    NODE_IS_FREE = 1,
    NODE_IS_TRUSTED = 2,
    NODE_MAY_VOTE = 4,
    NODE_HAS_LEASE = 8,
    NODE_IS_SERVING = 16,
    NODE_HAS_ALL_SEEDS = 32,
    NODE_WANTS_HOME = 64,
    NODE_IS_WITNESS = 128,
    NODE_IS_STOPPING = 256, /* or is not sound: it should not become the home */
    NODE_FLAGS_END = 512,
};

/* What a node tells all others when it changes. It has no padding. */
struct node_state {
    uint64_t role, flags, group;
    uint64_t term;      /* that it follows, campaigns for or leads */
    uint64_t promised;  /* it follows no lower term */
    uint64_t vote;      /* the term of a campaign that it supports now */
    uint64_t successor; /* the node that it has just handed over to */
};

/* The end of a message: the state of the sender's disk. */
struct lease_extension {
    uint64_t held, stored, followed;
    uint64_t health;
    uint64_t relies_on_disk; /* 1: its standing comes from its record, and no home has confirmed it */
    uint64_t doubts;         /* 1: the sender knows that the receiver has been further than its disk says */
    uint64_t remembers;      /* 1: it is in a group, or has been */
};

struct lease_message {
    struct node_state state;
    struct home_mark log;
    uint64_t serial;
    uint64_t stamp;    /* the age of the sender's process in microseconds */
    uint64_t to, echo; /* the origin that the sender has last heard from this node ID, or 0, and its stamp */
    uint64_t asks;     /* 1: for an answer */
    struct lease_extension more;
};

struct peer {
    uint64_t origin;
    struct lease_message said; /* without the flags of its standing, if it is doubted */
    bool is_doubted;
    bool is_noted; /* the record has been stored since this process became current */
    int64_t heard_us;
    int64_t behind_us; /* at the home: when it last did not keep up */
    int64_t echoed_us; /* `said` was written after this time of this node's clock */
};

enum standing { STANDING_LOST, STANDING_TRUSTED, STANDING_WHOLE, STANDING_CURRENT };

/* Whether the record has been used. */
enum disk_use {
    DISK_UNUSED,    /* the node is in no group, and may still return to that of its record */
    DISK_RELIED_ON, /* its standing comes from it */
    DISK_DONE,
};

struct lease {
    struct lease_status status;
    struct lease_facts facts;
    struct node_state state; /* as of the last step */
    uint64_t origin, serial;
    int64_t born_us, now_us, heartbeat_us;
    uint64_t known; /* peers with a message on their present link */
    uint64_t heard; /* ... within SILENCE_US */
    uint64_t asks;  /* the next message to these asks for an answer */
    uint64_t highest_term;

    int64_t broadcast_us;
    uint64_t broadcast_held;
    bool has_had_term; /* it has led or followed since its start */

    /* standing.c */
    enum standing standing;
    enum disk_use disk_use;
    bool started_whole, has_target;
    int64_t ready_us; /* the end of the wait after a start */
    int64_t lost_us;  /* when its log last ceased to count */
    uint64_t target;  /* the index to catch up with */

    /* follower.c */
    uint64_t followed;
    uint64_t promised;
    int64_t promised_us;
    uint64_t bound_to; /* the origin that has this node's grant */
    int64_t bound_until_us;

    /* election.c */
    uint64_t campaign; /* a candidate's term */
    uint64_t voted;    /* the term that it has last voted for */
    int64_t vote_ends_us, defers_until_us;
    bool could_win;

    /* home.c */
    int64_t role_ends_us; /* of a campaign, a home without a first lease, or a handover */
    unsigned successor;
    int64_t successor_ends_us, handover_after_us;
    uint64_t checkpoint; /* the index of its log at `checkpoint_us` */
    int64_t checkpoint_us;
    int64_t could_write_us; /* its last step as the home without LEASE_CANNOT_WRITE */

    struct peer peers[ORIGIN_NODES];
};

static inline uint32_t priority_of(const struct lease *lease, uint64_t node)
{
    return lease->facts.priorities ? lease->facts.priorities[node % ORIGIN_NODES] : 0;
}

#define FOR_EACH_NODE(node, set)                                                                             \
    for (uint64_t rest_ = (set), node; rest_ && ((node) = (unsigned)__builtin_ctzll(rest_), true);           \
         rest_ &= rest_ - 1)

static inline uint64_t bit_of(uint64_t node_or_origin)
{
    return UINT64_C(1) << node_or_origin % ORIGIN_NODES;
}

static inline int count_of(uint64_t nodes)
{
    return __builtin_popcountll(nodes);
}

/* The set with the lowest of `nodes`; empty if that is. */
static inline uint64_t lowest_of(uint64_t nodes)
{
    return nodes & -nodes;
}

static inline bool role_leads(uint64_t role)
{
    return role == LEASE_HOME || role == LEASE_RESIGNING;
}

static inline bool says(const struct peer *peer, enum node_flag flag)
{
    return peer->said.state.flags & flag;
}

static inline bool is_free(const struct lease *lease)
{
    return !lease->status.term && !lease->facts.writer_term && lease->now_us >= lease->bound_until_us &&
           lease->now_us >= lease->ready_us;
}

static inline bool has_all_seeds(const struct lease *lease)
{
    return lease->facts.has_all_seeds && !lease->status.awaits_voters;
}

/* Whether `nodes` may elect a home although they have lost state. Members count too, because the voters of a
 * log that was loaded may be long out of date. */
static inline bool is_everybody(const struct lease *lease, uint64_t nodes, uint64_t voters)
{
    return !((voters | lease->facts.members) & ~lease->facts.forgotten & ~nodes) &&
           is_majority(nodes, voters);
}

/* message.c */
size_t lease_message_encode(const struct lease_message *message, uint8_t out[LEASE_MESSAGE_MAX]);
bool lease_message_decode(struct lease_message *message, uint64_t origin, struct slice bytes);

/* invariants.c */
void lease_check_invariants(const struct lease *lease); /* at the end of each step */

/* group.c */
void lease_choose_group(struct lease *lease);

/* standing.c */
void lease_set_standing(struct lease *lease, enum standing standing);
void lease_lose_log(struct lease *lease);
void lease_lose_all(struct lease *lease);
void lease_use_record(struct lease *lease); /* when it has joined a group */
void lease_recover(struct lease *lease, const struct peer *home);
void lease_check_disks(struct lease *lease, struct peer *peer); /* after each message */
void lease_update_record(struct lease *lease);                  /* at the end of each step */

/* follower.c */
void lease_become_follower(struct lease *lease); /* of nobody */
void lease_take_term(struct lease *lease, uint64_t term);
void lease_follow(struct lease *lease);

/* election.c */
void lease_elect(struct lease *lease);

/* home.c */
void lease_become_home(struct lease *lease, bool may_lack_entries);
void lease_lead(struct lease *lease);

#endif
