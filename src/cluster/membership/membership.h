/* Membership: whom this node links with, from whom it takes changes and repairs, when it begins to serve, and
 * for whom compaction waits. membership_step(event) returns effects. It does no I/O, reads no clock and does
 * not allocate. A wrong decision here costs time or memory; the data converges regardless.
 *
 * The node:
 *
 *                               a link opens
 *     LOADING ──────▶ SEEKING ◀──────────────▶ JOINING
 *        │             ▲   │   the last closes    │ repaired from a serving peer; or from all linked
 *        │ empty, with │   │ the start wait       │ peers, if none is missing or the start wait is over
 *        │ an archive  │   │ is over              ▼
 *        ▼    restored │   └─────────────────▶ SERVING
 *     WAITING ─────────┘                          ▲
 *        └────────────────────────────────────────┘ repaired from a serving peer
 *
 *     LOADING   has no links.
 *     WAITING   never serves for lack of peers: its archive says that another member has the data.
 *     SEEKING   has no open link, JOINING has one. With no other seed or member there is nobody to wait for.
 *     SERVING   is final, but for ON_VACATED. It does not begin while a member or seed runs a release that is
 *     too old to be linked: the cluster would split, and a rolling upgrade would stop the nodes with the
 *     data. Nor does it begin while the caller says that the node lacks data.
 *
 * A link carries both directions, whichever side dialled it. Link IDs are never reused.
 *
 *     FREE ── DIAL, ADMIT ──▶ GREETING ── HELLO ──▶ OPEN ── CLOSED, silence, a better link ──▶ FREE
 *                                └── CLOSED, a refusal, a time-out ──▶ FREE
 *
 * A tunnel (link/tunnel.h) is a link between two serving nodes that does not count as `linked`. Its node is
 * still dialled, and a direct link is better.
 *
 * A route says from which link the changes of one origin come. It is the link to that origin while one is
 * open, unless the caller prefers a relay. Otherwise it is a peer that has shown to have more of them, so one
 * rule covers a broken link, a chain of relays, and an origin that has ended. A relay that stalls is replaced
 * by another such peer.
 *
 *     none ── a link opens, LACKS ──▶ FOLLOWING ── CANNOT_RESUME, a long stall ──▶ NEEDS_REPAIR
 *                                         ▲───────────────── REPAIR_DONE ───────────────┘
 *
 * Only a node writes its own entry of the member table, apart from FORGET, and it overwrites any other that
 * it finds there, unless that would drop a role (role.h). So a forgotten node that returns is a member again.
 * An entry names the origin that it has overwritten: a process that finds itself named has a rival with the
 * same node ID. Links and routes go by origin, so both stay linked unless the caller refuses one
 * (link/admission.h), and both report it.
 *
 * Invariants, checked after each step:
 *  1. At most one link is open to an origin, and none to this node's own.
 *  2. Every route has an open link, and an origin with an open link has a route.
 *  3. At most one repair runs, over an open link.
 *  4. Compaction leaves out a member only while it is away, and the side tables have outgrown their limit.
 *  5. This node raises the table's `rules` only to a protocol that all members speak, or that its data needs
 *     (protocol.h).
 *
 * One thread at a time. Tests: test/unit/cluster/membership_*_test.c. */
#ifndef WEFT_CLUSTER_MEMBERSHIP_MEMBERSHIP_H
#define WEFT_CLUSTER_MEMBERSHIP_MEMBERSHIP_H

#include "cluster/membership/role.h"

#define MEMBERSHIP_SEEDS_MAX 64
#define MEMBERSHIP_TICK_MS   100 /* a step is due at least this often */

enum membership_state {
    MEMBERSHIP_LOADING,
    MEMBERSHIP_WAITING,
    MEMBERSHIP_SEEKING,
    MEMBERSHIP_JOINING,
    MEMBERSHIP_SERVING,
};

enum membership_health {
    MEMBERSHIP_STARTING,
    MEMBERSHIP_HEALTHY,
    MEMBERSHIP_CUT_OFF, /* it has other members or seeds, and no link */
    MEMBERSHIP_FAR_BEHIND,
};

/* Why a link ends, or what an operator should know. */
enum membership_cause {
    CAUSE_NETWORK, /* the caller finds these five */
    CAUSE_SECRET,
    CAUSE_VERSION,
    CAUSE_OLD_RELEASE, /* the peer is too old to be linked */
    CAUSE_MALFORMED,
    CAUSE_DATABASES,
    CAUSE_TIMEOUT,
    CAUSE_SELF,
    CAUSE_OTHER_NODE,
    CAUSE_DUPLICATE_LINK,
    CAUSE_SEED_UNREACHABLE,
    CAUSE_MEET_FAILED,
    CAUSE_TOO_MANY_MEETS,
    CAUSE_BAD_HOST,
    CAUSE_BAD_SAVED_TABLE,
    CAUSE_DUPLICATE_ID,
    CAUSE_WAITS_FOR_DATA,
    CAUSE_WAITS_FOR_RESTORER,
    CAUSE_WAITS_FOR_UPGRADE,
    CAUSE_NEEDS_SITE,
    CAUSE_SILENT_MEMBER,
    CAUSE_PRESUMED_MEMBER,
    CAUSE_TLS, /* the caller finds it, and reports it */
    CAUSE_COUNT,
};

struct membership_options {
    uint64_t origin;     /* from origin_id(); the node ID is not 0 */
    uint64_t cluster_id; /* used if it serves before it learns one. Not 0; let it grow with the wall clock */
    bool is_witness;
    unsigned databases;
    int64_t start_wait_ms;
    const struct member_address *seeds; /* copied */
    unsigned seed_count;
    uint8_t factor; /* as configured; 0: all */
    enum config_author factor_author;
    char zone[MEMBER_ZONE_MAX], site[MEMBER_ZONE_MAX];
    enum config_topology topology;
    struct role_omissions omissions;
    struct member_endpoint endpoint;
    uint16_t protocol, newest_rule; /* PROTOCOL_NEWEST and PROTOCOL_NEWEST_RULE, except in tests */
    uint32_t release;
};

/* What the two ends of a link exchange while they prove the secret. */
struct membership_hello {
    uint64_t origin;
    uint64_t link;   /* the sender's ID of this link */
    unsigned wanted; /* the node that the sender has dialled; 0: any */
    unsigned databases;
};

/* Each names the fields that it uses. An event for a link that has been closed is ignored. */
enum membership_event_kind {
    ON_TICK,
    ON_ANNOUNCE, /* address: this node's; at the start, and when it changes. The host may be empty */
    ON_LOADED,   /* table: as saved, or empty; waits_for_data; restorers. Again after a later restore */
    ON_VACATED,  /* it has served alone, and is to join another cluster (identity/identity.h) */
    ON_MEET,     /* address */
    ON_FORGET,   /* node */
    ON_FACTOR,   /* factor: an operator sets the cluster's replication factor */
    ON_DRAIN,    /* drains */
    ON_REUSE,    /* origin: this process reuses it */
    ON_LEAVE,    /* this node stops for good: it forgets itself */
    ON_ACCEPTED, /* a connection has come in; without a DO_ADMIT in return, close it */
    ON_TUNNEL,   /* node: open a tunnel to it; 0: a peer opens one. DO_TUNNEL follows, or nothing */
    ON_HELLO,    /* link, hello; address, if known: the host that the peer sees this node at */
    ON_CLOSED,   /* link, cause */
    ON_HEARD,    /* link: bytes have arrived, or the caller has paused reading */
    ON_GOSSIP,   /* link, table, state */
    /* link, origin, position, lag_ms: the peer has changes of the origin that this node lacks. Repeat it
     * about once a second while that holds. `position` is any number that changes whenever this node applies
     * changes of the origin; `lag_ms` is how long this node has lacked the oldest. */
    ON_LACKS,
    ON_CANNOT_RESUME,   /* link, origin: the peer's ring does not reach back to this node's vector */
    ON_WANTS_KEYS,      /* link: the peer has kept keys that this node has evicted */
    ON_REPAIR_PROGRESS, /* link */
    ON_REPAIR_DONE,     /* link */
    ON_REPAIR_FAILED,   /* link */
    ON_SIDE_BYTES,      /* bytes, limit_bytes: of all side tables; heard: the nodes whose reports arrive */
};

struct membership_event {
    enum membership_event_kind kind;
    int64_t now_ms; /* monotonic; a step back counts as no time, and a leap as one second */
    uint64_t link, origin, position, bytes, limit_bytes, heard;
    uint64_t restorers; /* node IDs: it does not serve before it has had a link to each */
    /* Of ON_LOADED: node IDs, as the archive had them when this node started without data. */
    uint64_t archived_members, archived_forgotten;
    int64_t lag_ms;
    unsigned node, factor;
    bool waits_for_data, drains;
    /* Of every event (wholeness/wholeness.h): the node must not begin to serve; nor without a link to
     * these. */
    bool lacks_data;
    uint64_t needed_links;
    uint64_t urgent_links;   /* of every event: node IDs that are dialled without a back-off */
    unsigned awaited_source; /* of every event: the node ID whose repair goes on with its next link, or 0 */
    uint64_t writers;        /* of every event: the node IDs of the origins that the data may contain */
    /* Of every event (cluster/gateway.h): node IDs in other sites; those to which a peer has a link; those
     * from which it must not repair; by node ID, the preferred relay. */
    uint64_t far, hinted, barred_sources;
    const uint8_t *relays; /* may be NULL */
    /* Of every event: the new rules have not been used, so they need not be required yet. */
    bool defers_rules;
    enum membership_state state;
    enum membership_cause cause;
    struct membership_hello hello;
    struct slice table;
    const struct member_address *address;
};

enum membership_effect_kind {
    DO_DIAL,          /* link, address, hello: connect and greet */
    DO_ADMIT,         /* link, hello: greet the connection of this ON_ACCEPTED */
    DO_TUNNEL,        /* link, hello: greet in the tunnel of this ON_TUNNEL; first, if hello.wanted is set */
    DO_OPEN,          /* link, origin */
    DO_CLOSE,         /* link, cause; also after ON_CLOSED. Its routes end with it */
    DO_GOSSIP,        /* link: send the encoded table and the state; it is the heartbeat, too */
    DO_FOLLOW,        /* link, origin: ask for its changes, from this node's vector on */
    DO_UNFOLLOW,      /* link, origin */
    DO_REPAIR,        /* link, is_anti_entropy: get what the peer has; or only compare with it */
    DO_CANCEL_REPAIR, /* link; send no more events of this repair */
    DO_SERVE,
    DO_SET_MEMBERS, /* pass `members` and `silent` of the status to crdt_set_members() */
    DO_SAVE,        /* the encoded table */
    DO_REPORT,      /* cause; node and address where known. Repeated while the trouble lasts */
};

struct membership_effect {
    enum membership_effect_kind kind;
    enum membership_cause cause;
    unsigned node;
    bool is_anti_entropy;
    bool is_link_lost;       /* DO_CANCEL_REPAIR: the link is closed next */
    bool is_for_wanted_keys; /* anti-entropy of only the partitions of ON_WANTS_KEYS */
    uint64_t link, origin;
    struct membership_hello hello;
    const struct member_address *address;
};

/* To be carried out in order. Valid until the next step. */
struct membership_effects {
    const struct membership_effect *list;
    unsigned count;
};

struct membership_status {
    enum membership_state state;
    enum membership_health health;
    uint64_t origin;
    uint64_t linked, members, silent; /* a bit for each node ID; before the first repair all are `members` */
    uint64_t nodes, forgotten;        /* by the table */
    uint64_t presumed;                /* `members` that only the data or the archive names */
    uint64_t unreachable;             /* `hinted`, and since then a dial has failed or the link has ended */
    uint64_t synced_sources, failed_sources; /* by how the last repair over the open link has ended */
    unsigned usable_rules;                   /* the table's, or newer ones that all members have */
    bool has_all_seeds;                      /* each has sent its table, has left, or is this node */
    bool has_other_seed;                     /* than this node; valid with `has_all_seeds` */
    bool drains;
    bool is_latecomer;     /* its cluster had begun to serve before this process met it */
    bool is_returning;     /* the table has named an earlier start of this node */
    bool is_factor_edited; /* since this node's last start */
    const char *refusal;   /* by role_check(), for good: it neither claims its entry nor serves */
    struct member_table table;
};

struct membership;

struct membership *membership_create(const struct membership_options *options); /* NULL: no memory */
void membership_destroy(struct membership *m);
struct membership_effects membership_step(struct membership *m, const struct membership_event *event);

const struct membership_status *membership_status(const struct membership *m);
uint64_t membership_route(const struct membership *m, uint64_t origin); /* its link, or 0 */
/* For the server log and INFO, after the node or address that it is about. */
const char *membership_cause_text(enum membership_cause cause);

#endif
