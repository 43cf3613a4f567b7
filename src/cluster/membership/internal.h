/* The state and the time-outs that the parts of the membership state machine share. */
#ifndef WEFT_CLUSTER_MEMBERSHIP_INTERNAL_H
#define WEFT_CLUSTER_MEMBERSHIP_INTERNAL_H

#include "base/check.h"
#include "cluster/membership/membership.h"

enum timeout_ms {
    STEP_MAX_MS = 1000,       /* a longer gap between steps was a pause of this process, not of its peers */
    GOSSIP_GAP_MS = 100,      /* between two tables on a link, if the table keeps changing */
    HEARTBEAT_MS = 1000,      /* the same if it does not; and between repeated claims and reports */
    SILENCE_MS = 5000,        /* then a link is dead, and a seed is reported */
    GREETING_MS = 10000,      /* to connect and greet */
    BACKOFF_MIN_MS = 100,     /* between dials; it doubles */
    BACKOFF_MAX_MS = 2000,    /* ... up to this */
    FORGOTTEN_DIAL_MS = 5000, /* two groups that forgot each other must still meet again */
    SEED_RECHECK_MS = 30000,  /* the name of a seed may stand for another node by now */
    MEET_MS = 5000,           /* so long MEET tries again */
    REROUTE_MS = 1000,        /* without progress, before another relay is tried */
    STALL_MS = 3000,          /* without progress, before a repair */
    RELAY_RETRY_MS = 10000,   /* ... if it was the preferred one */
    RELAY_IDLE_MS = 60000,    /* then the route of an origin that has ended is dropped */
    REPAIR_GAP_MS = 100,      /* between repairs from one peer */
    REPAIR_RETRY_MS = 2000,   /* ... if the first has failed */
    REPAIR_STALL_MS = 30000,  /* without progress, before a repair is cancelled */
    ANTI_ENTROPY_MS = 5000,   /* between comparisons, with each peer in turn */
    FAR_BEHIND_MS = 10000,    /* a lag above this is unhealthy */
    LAG_VALID_MS = 3000,      /* ... until it has not been reported for this long */
};

#define MEETS_MAX     8
#define FIRST_SEED    ORIGIN_NODES /* targets: members by node ID, then seeds, then MEETs */
#define FIRST_MEET    (FIRST_SEED + MEMBERSHIP_SEEDS_MAX)
#define TARGETS_MAX   (FIRST_MEET + MEETS_MAX)
#define STRANGERS_MAX 64 /* connections that have come in and not greeted yet */
#define LINKS_MAX     256
#define RELAYS_MAX    128
#define ROUTES_MAX    (LINKS_MAX + RELAYS_MAX)
#define EFFECTS_MAX   (3 * LINKS_MAX + 2 * ROUTES_MAX + 2 * TARGETS_MAX + 4 * ORIGIN_NODES)

/* Somebody to dial. */
struct target {
    struct member_address address;
    uint64_t origin;  /* that is expected there */
    uint64_t version; /* of the member entry that the address is from */
    int64_t tried_ms, backoff_ms;
    int64_t reached_ms; /* when it was linked last, or named */
    bool is_used, is_dialling;
    bool is_old;   /* the last dial has ended with CAUSE_OLD_RELEASE */
    bool is_heard; /* a seed: its table has been joined, or it is this node */
};

enum link_phase { LINK_FREE, LINK_GREETING, LINK_OPEN };
/* What a starting node has of a peer's data. */
enum link_sync { SYNC_NEEDED, SYNC_FAILED, SYNC_DONE };

struct link {
    enum link_phase phase;
    enum link_sync sync;
    enum membership_state peer_state; /* LOADING until its first gossip */
    unsigned target;                  /* 0: the peer has dialled, or it is a tunnel */
    bool is_ours, is_tunnel;          /* is_ours: this node has begun it */
    bool is_hinted;                   /* since it was dialled, a peer has had a link to that node */
    uint64_t id;                      /* a serial number times LINKS_MAX, plus the index */
    uint64_t dial_id;                 /* the ID at the end that dialled */
    uint64_t origin;
    uint64_t gossiped; /* the generation that was sent last */
    int64_t heard_ms, gossiped_ms, repair_after_ms;
    int64_t relay_after_ms; /* a preferred relay of its origin has stalled, and is not used before then */
    bool wants_repair, wants_keys;
};

enum route_phase { ROUTE_FOLLOWING, ROUTE_NEEDS_REPAIR };

struct route {
    enum route_phase phase;
    struct link *link;
    uint64_t origin, position;
    int64_t routed_ms;
    int64_t needed_ms;  /* when its origin was last in the member table, or had changes to come */
    int64_t stalled_ms; /* since then `position` is the same; 0: no position is known */
};

struct repair {
    struct link *link; /* NULL: none runs */
    int64_t progress_ms;
    bool is_from_serving, is_anti_entropy, only_compares;
};

struct membership {
    struct membership_status status;
    struct membership_options options;
    int64_t now_ms, caller_ms; /* its own time, which never leaps and is never 0, and the caller's */
    uint64_t restorers;        /* those of ON_LOADED that it has not been linked with yet */
    uint64_t archived_members, archived_forgotten; /* of ON_LOADED */
    int64_t start_ends_ms, claim_after_ms, report_after_ms, behind_until_ms, anti_entropy_ms;
    uint64_t heard; /* node IDs whose reports arrive, if only by a relay */
    struct member_address announced;
    char observed_host[MEMBER_ADDRESS_HOST_MAX];
    uint64_t generation, saved; /* grows with each change of the table or the state */
    uint64_t link_serial;
    uint64_t reused;                      /* of ON_REUSE */
    unsigned lost_claims;                 /* how often in a row another origin has overwritten its entry */
    uint64_t needed_links, urgent_links;  /* these and `lacks_data` are those of the present event */
    uint64_t writers;                     /* the same */
    const uint8_t *relays;                /* the same */
    unsigned awaited_source;              /* the same */
    uint64_t far, hinted, barred_sources; /* the same */
    bool defers_rules;                    /* the same */
    uint64_t was_presumed;                /* at the last report */
    bool has_repaired, has_left, is_over_backlog, lacks_data;
    struct repair repair;
    unsigned repair_turn, anti_entropy_turn, keys_turn; /* the index of the link that was chosen last */
    unsigned link_end, route_count, effect_count;
    struct target targets[TARGETS_MAX];
    struct link links[LINKS_MAX]; /* all from `link_end` on are free */
    struct route routes[ROUTES_MAX];
    struct membership_effect effects[EFFECTS_MAX];
};

static inline uint64_t node_bit(unsigned node)
{
    DCHECK(node < ORIGIN_NODES);
    return UINT64_C(1) << node;
}

static inline unsigned own_node(const struct membership *m)
{
    return origin_node(m->status.origin);
}

static inline bool has_passed(const struct membership *m, int64_t since_ms, int64_t timeout_ms)
{
    return m->now_ms - since_ms >= timeout_ms;
}

/* The caller fills in the other fields. `link` may be NULL. */
static inline struct membership_effect *emit(struct membership *m, enum membership_effect_kind kind,
                                             const struct link *link)
{
    CHECK(m->effect_count < EFFECTS_MAX);
    m->effects[m->effect_count] = (struct membership_effect){.kind = kind, .link = link ? link->id : 0};
    return &m->effects[m->effect_count++];
}

static inline void report(struct membership *m, enum membership_cause cause, unsigned node,
                          const struct member_address *address)
{
    *emit(m, DO_REPORT, NULL) =
        (struct membership_effect){.kind = DO_REPORT, .cause = cause, .node = node, .address = address};
}

/* links.c */
struct link *links_find(struct membership *m, uint64_t id);
struct link *links_find_open(struct membership *m, uint64_t origin);
void links_meet(struct membership *m, const struct member_address *address);
bool links_have_old_member(const struct membership *m); /* or such a seed */
void links_accept(struct membership *m);
void links_tunnel(struct membership *m, unsigned node);
void links_greet(struct membership *m, struct link *link, const struct membership_hello *hello);
void links_close(struct membership *m, struct link *link, enum membership_cause cause);
void links_expire(struct membership *m);
void links_dial(struct membership *m);
void links_update_status(struct membership *m);
void links_gossip(struct membership *m);
bool links_have_heard_seeds(struct membership *m); /* but for those that have left */
bool links_reach_all(struct membership *m);        /* seeds and members */

/* routes.c */
void routes_add_link(struct membership *m, struct link *link);
void routes_remove_link(struct membership *m, struct link *link);
void routes_lack(struct membership *m, struct link *link, uint64_t origin, uint64_t position);
void routes_cannot_resume(struct membership *m, struct link *link, uint64_t origin);
void routes_finish_repair(struct membership *m);
void routes_fail_repair(struct membership *m);
void routes_prefer_relays(struct membership *m);
void routes_advance(struct membership *m);

#endif
