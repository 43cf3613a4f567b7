/* What the files of this directory share. Everything runs on a shard's thread. See forward.h. */
#ifndef WEFT_CLUSTER_FORWARD_INTERNAL_H
#define WEFT_CLUSTER_FORWARD_INTERNAL_H

#include "base/crc.h"
#include "cluster/forward/forward.h"
#include "cluster/forward/shared_values.h"
#include "cluster/home/shard/service.h"
#include "session/relay.h"
#include "shard/home_access.h"

#define FORWARD_BUCKETS     4096
#define FORWARD_USERS       16
#define FORWARD_RECORD_MAX  (1U << 31)  /* bytes */
#define FORWARD_LARGE_MIN   (384 << 10) /* bytes of a large request or reply */
#define FORWARD_REPLY_BYTES (1 << 20)   /* of one request's replies, until the entry node asks for more */
#define FORWARD_SOON_US     1000        /* until the next look at a congested link or a locked cache */
#define FORWARD_LATER_US    20000       /* ... at a partition without a holder */
#define FORWARD_ANSWER_US   500000      /* plus four round trips: others do not wait for a node any longer */

/* ---- records of a batch (cluster/transit.h). Numbers without a width are varints ----
 *
 * LINK_REQUESTS: client ID | request_kind u8, and for REQUEST_RUN:
 *     request_flag u8 | database u8 | hops u8 | timeout in us | address | user's rules |
 *     [partitions, 32 bytes] | [writes | awaited nodes u64] | [tracking client ID] | keys to subscribe to |
 *     commands in RESP
 *   For REQUEST_SEARCH: dots (survivors.c), and then the same
 *   For REQUEST_SYNC: nothing. Its client ID is a round (syncs.c)
 *   For REQUEST_INVALIDATE, which a holder sends: the key. Its client ID is one of CLIENT ID, or 0 for all
 *   For REQUEST_REDIRECT: the ID of the target. The reply is 1 if that client exists, and otherwise 0
 *   For REQUEST_REDIRECTED, whose client ID is the target's: the tracking client's ID | invalidation_kind u8
 *     | bytes. REQUEST_RETURNED has the same fields, and says that the target has gone
 * LINK_REPLIES: client ID | reply_state u8 | replies in RESP, and from REPLY_DONE to REPLY_LOST:
 *     database u8 | timeout in us | grants (hot_reads.c) | count u8 | writes ...
 *   For REPLY_WAITS and REPLY_OFFER, after the replies: timeout in us
 *   For REPLY_SYNC, without replies: the term u64 and the index of the sender's newest commit, if it is the
 *   home | the index up to which it has delivered messages | its version of the asker's subscriber counts
 *   For REPLY_PUBLISHED, without replies: the index of the entry with the request's last message
 *   For REPLY_POSITIONS, without replies: timeout in us | a string of stream IDs, each ms u64 | seq u64
 * Either kind: 0 | RECORD_CAUSES | a session token, as the only record of its batch (causes.c)
 *   Every other batch begins with: the sender's monotonic time in ms | RECORD_TIME
 * writes: origin u64 | position | partitions, 32 bytes | index in the home log
 *   In a reply, a count above 0 has REPLY_HAS_DOTS, and after each of its writes: dots | that is all u8 */

#define REPLY_HAS_DOTS 0x80U
#define RECORD_TIME    0xFEU
#define RECORD_CAUSES  0xFFU

enum request_kind {
    REQUEST_RUN,
    REQUEST_CANCEL,
    REQUEST_INTERRUPT,
    REQUEST_UNBLOCK,
    REQUEST_UNBLOCK_ERROR,
    REQUEST_INVALIDATE,
    REQUEST_INVALIDATE_ALL,
    REQUEST_SEARCH,
    REQUEST_ACCEPT, /* the answer to REPLY_OFFER */
    REQUEST_SYNC,
    REQUEST_REDIRECT,
    REQUEST_REDIRECTED,
    REQUEST_RETURNED,
    REQUEST_DEPARTED, /* the client has closed its side (shard/clients/departure.c) */
    REQUEST_CONTINUE, /* the answer to REPLY_PAUSED */
};

enum request_flag {
    REQUEST_RESP3 = 1 << 0,
    REQUEST_NO_TOUCH = 1 << 1,
    REQUEST_WATCHES = 1 << 2, /* an earlier request has left a proxy that watches keys */
    REQUEST_SPANS = 1 << 3,   /* it has the partitions that its one command covers */
    REQUEST_COUNTS = 1 << 4,  /* it has the writes that its WAIT or KEYS waits for, and makes none */
    REQUEST_TRACKS = 1 << 5,  /* its reads are tracked; with this or the next, it has its client's ID */
    REQUEST_NOLOOP = 1 << 6,
    REQUEST_FLUSHES_HOME = 1 << 7, /* with REQUEST_SPANS: its command also covers the home keys */
};

enum reply_state {
    REPLY_MORE,
    REPLY_BLOCKED,
    REPLY_DONE,
    REPLY_AGAIN,   /* the parked command has not run, and has to be routed again */
    REPLY_REFUSED, /* nothing has run */
    REPLY_LOST,    /* commands without a reply may have run */
    REPLY_WAITS,   /* as REPLY_BLOCKED, and it pops nothing before the next REQUEST_ACCEPT */
    REPLY_OFFER,   /* as REPLY_WAITS, and there is something to pop */
    REPLY_SYNC,
    REPLY_PUBLISHED,
    REPLY_POSITIONS, /* precedes REPLY_BLOCKED or REPLY_AGAIN */
    REPLY_PAUSED,    /* as REPLY_MORE, and the next replies wait for REQUEST_CONTINUE */
};

static inline bool reply_is_last(enum reply_state state)
{
    return state >= REPLY_DONE && state <= REPLY_LOST;
}

/* A client's writes on one start of one node. */
struct forward_writes {
    uint64_t origin, position; /* position 0: it has written only home keys, or nothing */
    struct bitmap256 partitions;
    uint64_t home_index; /* on the way only: the session's home_written */
    bool has_dots;       /* the client's dots cover all these writes */
    bool is_abandoned;   /* its origin has ended, and those dots are orphans or have another keeper */
};

/* A client's last write in a partition, through one node. See survivors.c. */
struct __attribute__((packed)) forward_dot {
    uint64_t origin, time;
    uint8_t partition;
    uint8_t keeper, asked; /* node IDs, or 0; the second in the last round of a search */
};

struct forward_dots {
    struct forward_dot *all;
    unsigned count;
    unsigned round;     /* the next of the search */
    bool repeats_round; /* a holder could not look */
};

/* ---- the entry node ---- */

/* How the replies of a command's nodes become one. */
enum hole_kind {
    HOLE_ONE,
    HOLE_EXEC,   /* `number` replies come before its own */
    HOLE_MGET,   /* of `number` keys */
    HOLE_ALL_OK, /* OK if every part is, or else a part that is not */
    HOLE_SCAN,   /* `number` is the cursor that follows the holder's partitions */
    HOLE_SUM,
    HOLE_LEAST,
    HOLE_LEAST_PAIR, /* WAITAOF */
    HOLE_TOKEN,
    HOLE_CLIENTS, /* they go to relay.answers */
    HOLE_PARTS,   /* likewise: see searches.c */
    HOLE_SETTLED, /* they go to writes_end_settling() */
    HOLE_CONCATENATION,
    HOLE_RANDOM,
};

struct forward_hole {
    size_t offset; /* in the session's output, from the window's first hole */
    uint64_t nodes;
    struct hot_ticket fetch; /* its reply becomes a hot replica */
    uint32_t number;
    uint8_t kind;
    bool is_silent, writes, needs_home;
};

/* A window's part for one node. */
struct forward_stream {
    uint64_t link;
    enum reply_state state;
    bool is_large;      /* its request was (F5) */
    struct reply bytes; /* its commands until the window is sealed; then their replies */
    struct buffer hot;  /* likewise: the keys that it fetches; their grants */
    size_t read_at, hot_at;
    struct bitmap256 partitions; /* REQUEST_SPANS */
    uint64_t awaited_nodes;      /* REQUEST_COUNTS */
};

struct forward_window {
    struct forward_client *next_unsealed;
    bool is_sealed, is_parked, is_interrupted;
    bool has_expired;
    bool is_overdue; /* a silence of the link, or missing causes, have held up a reply */
    bool is_idle;    /* its blocked command has taken nothing, and cannot unless an offer is accepted */
    bool is_split;   /* its parked EXEC has commands that run here afterwards */
    bool lists;      /* its KEYS, SCAN or DBSIZE has to wait for the client's writes to home keys */
    bool is_closed;  /* it takes no more commands */
    bool searches;   /* its requests are REQUEST_SEARCH */
    bool selects;    /* its transaction may change the database */
    bool tracks;     /* its reads are tracked for client-side caching */
    uint8_t flags;   /* REQUEST_SPANS, REQUEST_COUNTS */
    uint8_t watch_node;
    uint8_t home_node; /* to which its commands on home keys go; 0: it has none */
    uint64_t nodes, awaited;
    uint64_t paused;    /* the nodes that wait for REQUEST_CONTINUE */
    uint64_t redirect;  /* the client ID in its one request, a REQUEST_REDIRECT; or 0 */
    int64_t sealed_us;  /* monotonic */
    int64_t expires_us; /* monotonic: from then on, nodes that have not answered count as 0. 0: never */
    struct bitmap256 partitions; /* of its commands */
    struct buffer holes;         /* of struct forward_hole */
    struct buffer key_nodes;     /* a byte for each key of each HOLE_MGET */
    struct forward_stream *streams[ORIGIN_NODES];
};

/* Where a request has come from. */
struct forward_source {
    unsigned node, lane;
    uint64_t link, id;
    bool is_large; /* records to it go in large batches */
};

/* ---- round trips (syncs.c) ---- */

/* A wait for the answers to a round. */
struct forward_round {
    uint64_t number; /* 0: there is none */
    int64_t began_us;
};

struct forward_sync {
    uint64_t link, asked;    /* the last round that was sent to a node, and on which link */
    uint64_t answered;       /* ... that it has answered, */
    struct watermark commit; /* ... and with what */
    uint64_t subscribers_version;
    uint64_t stored;     /* the last round in which it had stored its definitions, and sent them */
    int64_t answered_us; /* monotonic */
};

/* ---- the holder ---- */

/* What the entry node knows of an offer. */
enum proxy_offer { PROXY_NO_OFFER, PROXY_OFFER_IS_DUE, PROXY_HAS_OFFERED, PROXY_OFFER_IS_ACCEPTED };

struct forward_proxy {
    struct forward_client *next; /* in its bucket */
    struct forward_source source;
    bool is_listed, is_running; /* it can be found; it owes a last reply */
    bool is_interrupted, is_handed_back, is_stalled, has_said_blocked;
    size_t reply_bytes;      /* since the last REQUEST_CONTINUE */
    bool is_paused, is_late; /* the latter: see transit_batch.late_us */
    bool searches;           /* its request is a REQUEST_SEARCH */
    uint8_t flags, hops;
    uint8_t offer;         /* enum proxy_offer */
    int64_t offer_ends_us; /* monotonic: it lapses then, or its acceptance does. 0: never */
    int64_t began_us;
    struct forward_round
        doubt;                 /* after an overdue request or a reset, it waits for this round; or number 0 */
    uint64_t earlier_position; /* covers what its client has written here before; 0: it has not needed that */
    struct bitmap256 partitions; /* REQUEST_SPANS */
};

/* ---- pub/sub (messages.c) ---- */

struct forward_subscriptions {
    uint64_t version;   /* of this node's subscriber counts, that its replies wait for; 0: none */
    int64_t changed_us; /* monotonic */
    /* Of session.bytes_in. This node has delivered what was answered before it had received so many. */
    uint64_t covered_bytes;
    uint64_t asked_bytes; /* the same, once the present wait is over */
};

/* Lane 0 asks the members how far they have delivered. */
struct forward_poll {
    uint64_t last_message; /* the index */
    bool is_due;
    int64_t next_us; /* monotonic: not before then */
};

/* ---- listeners.c ---- */

enum listeners_cause {
    LISTENERS_STALE,
    LISTENERS_PARTIAL,
    LISTENERS_UNLINKED,
    LISTENERS_UNORDERED,
    LISTENERS_CAUSES
};

struct forward_listeners {
    int64_t flush_us, log_us[LISTENERS_CAUSES]; /* monotonic: the next one is not before then */
    bool has_flushed;                           /* since the node became stale */
};

/* ---- a session, which may be a proxy too ---- */

struct forward_client {
    struct session_relay relay;
    struct session *session;
    uint64_t id;                 /* by which holders know it; 0: none yet */
    struct forward_client *next; /* in its bucket, while it has a window */
    struct forward_window *window;
    struct acl_user *user; /* a reference, or NULL: the one whose rules it last sent */
    struct buffer rules;
    int64_t stuck_since_us, stuck_last_us;
    uint64_t stuck_home_changes; /* each election has its own time limit */
    /* keys that it watches on another node */
    struct forward_source watch; /* node 0: there are none */
    struct bitmap256 watched;
    bool watches_home;
    bool has_lost_watch;        /* here or there: its EXEC must fail */
    struct forward_round probe; /* its idle pop has lost a link, and is sent again after this round */
    /* listing.c and messages.c, for the command being routed */
    struct forward_round listing;
    struct watermark listed_commit; /* the home's answer; term 0: none yet */
    /* positions.c */
    struct buffer positions; /* of struct stream_id: where its XREAD began to wait; or empty */
    /* code.c */
    struct forward_round code; /* that its replies wait for */
    /* messages.c */
    struct forward_subscriptions subscriptions;
    int64_t messages_wait_us; /* monotonic: since when the command being routed has waited there; or 0 */
    /* service.c */
    uint64_t events_version; /* that its replies wait for: E1 of cluster/events/events.h */
    /* session_tokens.c */
    uint64_t used_nodes;       /* that have answered its commands, also by a hot replica */
    bool has_waited_for_token; /* since its last read */
    int64_t copies_from_us;    /* monotonic: it uses no hot replica before this */
    /* writes.c */
    struct forward_writes *writes; /* on other nodes */
    unsigned write_count;
    struct forward_dots dots;               /* of those writes */
    uint64_t lacking_nodes;                 /* writes_find_lacking(), for the command being routed */
    bool has_orphans, has_reported_orphans; /* writes on a start of a node that has ended */
    int64_t wrote_us;
    uint8_t self;                     /* this node's ID */
    uint8_t writers[PARTITION_COUNT]; /* the node of its last write, until that is known to be replicated */
    struct bitmap256 kept_writers; /* it stays with these, since the other holders did not get its writes */
    uint64_t *tracked_links;       /* by node: those that its cached replies came over; malloc'ed, or NULL */
    struct forward_proxy proxy;
    struct buffer grants, found_dots; /* for the last reply to the proxy's request */
};

struct forward_outbox {
    struct forward_outbox *next;
    enum link_message kind;
    struct forward_source to; /* without an ID */
    struct buffer bytes;
};

struct forward_shard {
    struct shard *shard;
    struct cluster *cluster;
    struct transit *transit;
    const struct placement_map *map; /* as of this iteration */
    unsigned self, lane;
    bool is_partial;                   /* commands may go to other holders */
    bool is_engaged;                   /* the map is partial, or sessions have forwarding state */
    const struct home_keys *home_keys; /* these three as of this iteration */
    uint32_t home_keys_version;
    unsigned home; /* 0: there is none */
    uint64_t home_term;
    int64_t home_since_us; /* monotonic: when that or the patterns last changed */
    bool has_new_home, has_new_home_keys;
    bool reaches_home;
    int64_t election_since_us; /* monotonic: since when it has had none, and one could be elected; or 0 */
    struct forward_listeners listeners;
    struct forward_poll poll;
    bool holds_replies;    /* of clients that have changed scripts, functions or subscriptions */
    bool is_batch_overdue; /* the one being read: see transit_batch.overdue_before_ms */
    bool is_batch_late, is_batch_copy;
    bool wakes_cluster, sweeps, has_new_map, has_stalled;
    uint64_t map_version;
    uint64_t acl_stamp;        /* to notice that the users have changed */
    struct bitmap256 unserved; /* partitions whose tracked keys it has invalidated */
    uint64_t own_link;         /* stands for a link to this shard itself */
    uint32_t link_changes, takers;
    uint64_t links[ORIGIN_NODES];               /* transit.links, as of `link_changes` */
    uint64_t reset_nodes;                       /* whose links have closed since the last sweep */
    int64_t expiry_us;                          /* monotonic: no window expires before */
    int64_t sweep_us, retry_us, stop_us;        /* monotonic */
    struct session *retrying;                   /* they are woken at retry_us */
    struct forward_client **windows, **proxies; /* FORWARD_BUCKETS each, by ID; NULL before the first */
    size_t window_count, proxy_count;
    struct forward_client *unsealed;
    size_t unsealed_bytes; /* of their requests; void while there are none */
    struct forward_outbox *outboxes;
    struct forward_sync syncs[ORIGIN_NODES];
    uint64_t sync_nodes;               /* that are to get a new round */
    struct letter *held;               /* batches that wait for their causes, the oldest first */
    uint64_t void_links[ORIGIN_NODES]; /* that have closed before the causes of a batch came */
    struct forward_round inheritance;  /* a new home waits for the causes of its keys */
    struct forward_definitions {       /* lane 0: a new home merges those of a majority */
        uint64_t term, version, round; /* the first two as of the round's start */
        int64_t stamp;                 /* of the last term in which it has finished */
    } definitions;
    struct forward_user {
        struct buffer rules;
        struct acl_user *user;
    } users[FORWARD_USERS]; /* a cache, by the hash of the rules */
    struct reply scratch;
    struct forward_sketch *sketch; /* NULL before it has forwarded a read */
    int64_t hot_sweep_us;
    uint64_t sent, served, failed, hits; /* commands in this iteration */
};

static inline struct forward_shard *forward_state(const struct shard *shard)
{
    return service_state(shard, &forwarding_service);
}

static inline struct forward_client *forward_client_of(const struct session *session)
{
    return (struct forward_client *)session->relay;
}

static inline uint64_t forward_bit(unsigned node)
{
    return UINT64_C(1) << node;
}

/* for (uint64_t left = nodes; left; left &= left - 1) ... forward_first(left) */
static inline unsigned forward_first(uint64_t nodes)
{
    return (unsigned)__builtin_ctzll(nodes);
}

static inline size_t forward_bucket(uint64_t id)
{
    return id % FORWARD_BUCKETS;
}

/* The way to a node is named by the ID of its session (cluster/transit.h). 0: there is none, or a reset has
 * suspended it, so that nothing new is to begin there. */
static inline uint64_t forward_link(const struct forward_shard *own, unsigned node)
{
    return node == own->self ? own->own_link : atomic_load(&own->transit->open_sessions[node]);
}

/* The same ID, for as long as what is under way can go on. */
static inline uint64_t forward_session(const struct forward_shard *own, unsigned node)
{
    return node == own->self ? own->own_link : atomic_load(&own->transit->sessions[node]);
}

/* There is a link to this other node. */
static inline bool forward_can_ask(const struct forward_shard *own, unsigned node)
{
    return node && node != own->self && forward_link(own, node);
}

static inline int64_t forward_answer_us(const struct forward_shard *own, unsigned node)
{
    return FORWARD_ANSWER_US + 4 * atomic_load(&own->cluster->nodes[node].trip_us);
}

/* The shard looks at what waits, this much later at the latest. */
static inline void forward_retry_in(struct forward_shard *own, int64_t after_us)
{
    const int64_t at_us = shard_monotonic_us(own->shard) + after_us;
    if (at_us < own->retry_us) own->retry_us = at_us;
}

static inline bool forward_serves_all(const struct forward_shard *own)
{
    return bitmap_covers(own->map->served, bitmap_all());
}

static inline uint64_t forward_holders(const struct forward_shard *own, unsigned partition)
{
    const uint64_t others = own->map->partitions[partition].serving & ~forward_bit(own->self);
    return bitmap_has(&own->map->served, partition) ? others | forward_bit(own->self) : others;
}

/* ---- client.c ---- */
struct forward_client *forward_attach(struct forward_shard *own,
                                      struct session *session); /* NULL: no memory */
void forward_detach(struct session *session);
/* Blocks the session, and has its command dispatched again after a while, or with the next map. */
enum service_forward forward_retry(struct forward_shard *own, struct session *session,
                                   enum session_block why);
/* Its command has to wait for a reason with a time limit. True: that limit has passed. */
bool forward_is_stuck(const struct forward_shard *own, struct forward_client *client, enum session_block why);
void forward_end_watch(struct forward_shard *own, struct forward_client *client); /* on another node */
struct slice forward_rules(struct forward_client *client); /* of its user; ptr NULL: no memory */
struct acl_user *forward_find_user(struct forward_shard *own, struct slice rules); /* borrowed; or NULL */

/* ---- batch.c ---- */
/* Begins a record, and returns where its rest goes. NULL: no memory, and the link will close. */
struct buffer *batch_add(struct forward_shard *own, enum link_message kind, const struct forward_source *to,
                         unsigned first_byte);
bool batch_is_congested(const struct forward_shard *own, unsigned node, bool for_large);
void batch_send_all(struct forward_shard *own);
void batch_receive_all(struct forward_shard *own, struct inbox *inbox); /* and those that were held */
/* Nobody waits for the requests that have come from this node in this session. */
bool batch_is_abandoned(struct forward_shard *own, unsigned node, uint64_t link);
void batch_drop_held(struct forward_shard *own); /* the shard ends */
/* A request without fields. After CONFIG SET shards, its proxy may be on another shard than its taker. */
void batch_copy_to_other_shards(struct forward_shard *own, const struct forward_source *source,
                                enum request_kind kind);
void batch_write_partitions(struct buffer *out, const struct bitmap256 *partitions);
struct bitmap256 batch_read_partitions(struct reader *reader);
void batch_write_timeout(const struct forward_shard *own, struct buffer *out, int64_t timeout_us);
int64_t batch_read_timeout(const struct forward_shard *own, struct reader *reader);

/* ---- plan.c ---- */

enum plan_kind {
    PLAN_ANY,   /* it uses no keys */
    PLAN_WHOLE, /* it runs on `node` */
    PLAN_SPLIT, /* each key goes to its holder */
    PLAN_SPAN,  /* each holder runs it on its share of `partitions` */
};

enum plan_problem {
    PLAN_FINE,
    PLAN_NO_HOLDER,
    PLAN_NO_COMMON_HOLDER,
    PLAN_NEEDS_ALL, /* a transaction with a command on the whole keyspace */
    PLAN_NO_HOME,
    PLAN_MOVING,
    PLAN_NOT_AT_HOME, /* it has home keys, and others that the home does not serve */
    PLAN_ODD_MSET,
    PLAN_BAD_JSON_MSET,
    PLAN_BAD_MSETEX,
};

struct forward_call {
    const struct command *command;
    const struct slice *argv;
    int argc;
};

struct forward_plan {
    enum plan_kind kind;
    enum plan_problem problem;
    struct bitmap256 partitions; /* without home keys */
    unsigned home_use;
    uint64_t nodes;
    unsigned node;
    struct forward_hole hole;
    bool is_alone;    /* it needs a window of its own */
    bool needs_proxy; /* even on this node */
    bool selects;
    bool is_split; /* a transaction with commands that have to run here */
    bool parks;
};

bool plan_has_keys(const struct forward_call *call); /* named ones, or all */
bool plan_uses_keys(const struct session *session, const struct forward_call *call);
unsigned plan_holder(const struct forward_shard *own, const struct forward_client *client,
                     unsigned partition);
void plan_make(const struct forward_shard *own, const struct forward_client *client,
               const struct forward_call *call, struct forward_plan *plan);

static inline unsigned plan_node(const struct forward_shard *own, const struct forward_client *client,
                                 const struct forward_plan *plan, unsigned partition)
{
    return plan->kind == PLAN_WHOLE ? plan->node : plan_holder(own, client, partition);
}

/* ---- route.c ---- */
bool route_runs_here(struct session_relay *relay, const struct command *command, unsigned partition);
enum service_forward route_command(struct shard *shard, struct session *session,
                                   const struct command *command, const struct slice *argv, int argc);

/* ---- home_routes.c ---- */
unsigned home_routes_use(const struct forward_shard *own, const struct session *session,
                         const struct forward_call *call); /* a set of enum home_use */
/* A command without keys. SCRIPT KILL and FUNCTION KILL go to the home, unless a script runs here. */
bool home_routes_sends_keyless(const struct forward_shard *own, unsigned use);
/* For a session without forwarding state: may its command run here without a plan? */
bool home_routes_is_local(const struct forward_shard *own, unsigned use);
bool home_routes_cannot_commit(const struct forward_shard *own); /* and this node is the home */
/* The error that such a home gives to a command on home keys. NULL: it depends on the keys. */
const char *home_routes_refusal(const struct forward_shard *own, const struct forward_call *call);
bool home_routes_is_congested(const struct forward_shard *own); /* commands on home keys have to wait */
/* This node's replica lacks a change that the session has made through the home. */
bool home_routes_lacks_write(const struct forward_shard *own, const struct session *session);
/* Has the session changed home keys, while only another node can tell who has that? */
bool home_routes_has_far_write(const struct forward_shard *own, const struct session *session);
bool home_routes_has_lost_watch(const struct forward_shard *own, const struct forward_client *client);
void home_routes_begin(struct forward_shard *own);                           /* in each iteration */
void home_routes_follow(struct forward_shard *own, struct session *session); /* in a sweep */

/* ---- syncs.c ---- */
struct forward_round syncs_begin(const struct forward_shard *own);
/* If not, the node is asked, and the shard looks again soon. */
bool syncs_has_answered(struct forward_shard *own, unsigned node, struct forward_round round);
/* All nodes that can be asked have answered. A slow one is not waited for beyond forward_answer_us(), unless
 * it is among `needed`, or it takes that one for a majority of the voters. */
bool syncs_is_over(struct forward_shard *own, struct forward_round round, uint64_t needed);
/* A majority of the voters has stored the definitions that this node had before the round, and sent its
 * own. */
bool syncs_are_stored(struct forward_shard *own, uint64_t number);
void syncs_ask_again(struct forward_shard *own, unsigned node); /* unless an answer is on its way */
void syncs_send(struct forward_shard *own);                     /* at the end of an iteration */
void syncs_answer(struct forward_shard *own, const struct forward_source *source);
void syncs_take_answer(struct forward_shard *own, const struct forward_source *source, struct reader *reader);

/* ---- listing.c ---- */
enum listing_state { LISTING_MAY_RUN, LISTING_WAITS, LISTING_IS_BEHIND };
/* For KEYS, SCAN, DBSIZE or RANDOMKEY, when it is about to read this node's home keys. */
enum listing_state listing_prepare(struct forward_shard *own, struct forward_client *client);
/* Finds `listed_commit`. False: the home, which is in reach, has not said that yet. */
bool listing_find_commit(struct forward_shard *own, struct forward_client *client);
bool listing_has_applied(const struct home_shared *home, struct watermark commit); /* on a follower */
bool listing_hides_home(const struct forward_shard *own); /* for command_context.hides_home */

/* ---- replica_reads.c ---- */
/* For a client that asks for a replica: the generation of the copy on which the command may run, or 0. */
uint64_t replica_reads_find_copy(const struct forward_shard *own, const struct forward_client *client,
                                 const struct forward_call *call);
hold_judge replica_reads_judge;

/* ---- searches.c ---- */
static inline bool searches_use_parts(const struct command *command)
{
    return command->categories & COMMAND_CATEGORY_SEARCH;
}
/* After window_open(), in place of window_add(). */
enum service_forward searches_ask(struct forward_client *client, const struct forward_plan *plan);
void searches_take(struct forward_client *client, const struct forward_hole *hole,
                   const struct slice *replies);
bool searches_have_parts(const struct forward_client *client); /* after searches_ask() and its wait */
/* Returns `use`, a set of enum home_use, without what is due only to indexes that have no home keys. */
unsigned searches_spare_home(const struct forward_shard *own, const struct session *session,
                             const struct forward_call *call, unsigned use);
/* Does the command, or its transaction, query an index that has only home keys? */
bool searches_need_home(const struct forward_shard *own, const struct session *session,
                        const struct forward_call *call);

/* ---- code.c ---- */
void code_changed(struct shard *shard, enum source_kind kind, uint64_t id);
bool code_is_shared(struct forward_shard *own, struct forward_client *client); /* its last change */
hold_judge code_judge;
void code_inherit(struct forward_shard *own);                 /* on lane 0, in each iteration */
bool code_lacks_definitions(const struct forward_shard *own); /* it is the home, and may lack answered ones */
/* May the session's EVALSHA go to this node without the text of its script? */
bool code_is_known_to(const struct forward_shard *own, const struct session *session, unsigned node);

/* ---- messages.c ---- */
/* Has a PUBLISH of this session to run at the home, whatever keys are beside it? */
bool messages_need_home(const struct forward_shard *own, const struct session *session);
/* Before any command is routed. Sets session.messages.need_log. SERVICE_RUNS_HERE: routing may go on. */
enum service_forward messages_prepare(struct forward_shard *own, struct session *session,
                                      const struct forward_call *call);
void messages_subscriptions_changed(struct session *session);
bool messages_subscriptions_are_known(struct forward_shard *own, struct forward_client *client);
void messages_follow_home(struct forward_shard *own); /* in each iteration */
void messages_poll(struct forward_shard *own);        /* on lane 0, at the end of each iteration */

/* ---- listeners.c ---- */
void listeners_log(struct forward_shard *own, enum listeners_cause cause); /* at a limited rate */
void listeners_dismiss(struct forward_shard *own, struct session *session, enum listeners_cause cause);
void listeners_tick(struct forward_shard *own);

/* ---- causes.c ---- */
bool causes_apply(const struct forward_shard *own);
/* Appends the record that has to precede a batch to this node. False: it needs none. */
bool causes_write(const struct forward_shard *own, unsigned node, struct buffer *out);
bool causes_are_missing(const struct forward_shard *own, struct reader records); /* those of a batch */
void causes_follow_home(struct forward_shard *own);                              /* the term has changed */
void causes_inherit(struct forward_shard *own);                                  /* in each iteration */

/* ---- offers.c ---- */
void offers_take_note(struct session *session); /* relay_calls.offer */
/* What a blocked proxy has to tell its entry node next, or REPLY_MORE. It counts as sent. */
enum reply_state offers_report(struct forward_shard *own, struct forward_client *client);
void offers_take_acceptance(const struct forward_shard *own, unsigned node,
                            struct forward_client *client); /* the proxy, or NULL */
/* On the entry node, if the client has left: the holder must still learn that this node is not silent. */
void offers_answer_for_nobody(struct forward_shard *own, const struct forward_source *holder);
void offers_check_time(struct forward_shard *own, struct forward_client *client);

/* ---- transaction.c ---- */
bool transaction_needs_entry_node(const struct session *session, const struct session_queued *queued);
bool transaction_is_sent(const struct session *session, const struct session_queued *queued);
/* All replies to a split EXEC have come. True: it has run there, and now has to run here. */
bool transaction_take_replies(const struct forward_shard *own, struct forward_client *client);

/* ---- positions.c ---- */
void positions_restart_wait(struct forward_shard *own, struct session *session);       /* if it is blocked */
void positions_report(struct forward_shard *own, const struct forward_client *client); /* of a proxy */
void positions_take(const struct forward_shard *own, struct forward_client *client,
                    struct reader *reader); /* `client` may be NULL */
/* Its command has blocked. Is that a read, which another holder can take over? */
bool positions_allow_repeat(const struct forward_window *window);
/* As request_write(), for a client that has `positions`. */
void positions_write_request(const struct forward_client *client, struct reply *out,
                             const struct forward_call *call);

/* ---- request.c: RESP for the holders ---- */
void request_write(struct reply *out, const struct forward_call *call);
/* A script or a transaction, to own->scratch. False: the script cache is locked. */
bool request_prepare(struct forward_shard *own, const struct session *session,
                     const struct forward_call *call, unsigned node);
void request_split(const struct forward_shard *own, struct forward_client *client,
                   const struct forward_call *call);

/* ---- window.c ---- */
/* Gives the client a window with streams to these nodes. False: no memory, and the client is closed. */
bool window_open(struct forward_shard *own, struct forward_client *client, uint64_t nodes);
/* After the command has been written to the streams. Returns what the dispatcher is to be told. */
enum service_forward window_add(struct forward_client *client, struct forward_hole hole, bool parks);
bool window_is_full(const struct forward_client *client);
void window_seal_all(struct forward_shard *own);
void window_take_reply(struct forward_shard *own, const struct forward_source *source, enum reply_state state,
                       struct reader *reader);
void window_check_links(struct forward_shard *own, struct forward_client *client);
void window_expire(struct forward_shard *own, struct forward_client *client); /* at `expires_us` */
void window_tell(struct forward_shard *own, const struct forward_client *client, enum request_kind kind);
void window_tell_departure(struct session *session); /* relay_calls.depart */
void window_drain(struct session *session);          /* relay_calls.drain */
bool window_resume(struct session *session);
void window_cancel(struct forward_shard *own, struct forward_client *client);

/* ---- splice.c ---- */
/* Removes the first line from *bytes. *number is what follows its type. False: there is none. */
bool splice_take_line(struct slice *bytes, int64_t *number);
/* Removes the first value from *bytes, and returns it. Empty: there is no whole one, and nothing is left. */
struct slice splice_take_value(struct slice *bytes);
void splice_replies(struct forward_shard *own, struct forward_client *client); /* all streams have ended */
/* Before that: fills the first holes, if their replies have come. False: it has not, and `*lacking` are the
 * nodes whose next reply is missing. */
bool splice_early(struct forward_shard *own, struct forward_client *client, uint64_t *lacking);

/* ---- writes.c ---- */
void writes_note(const struct forward_shard *own, struct forward_client *client,
                 const struct forward_plan *plan);
/* A node that is only catching up keeps a client until the better holder has that client's writes. */
uint64_t writes_find_lacking(const struct forward_shard *own, const struct session *session);
/* A proxy does not know what its client has written here before. Before it passes a command on, it takes
 * all of this node's writes for the client's, also those to partitions that have just been handed over. */
void writes_assume_earlier(const struct forward_shard *own, struct forward_client *client);
/* F3. The partitions whose last write has to be replicated before the plan runs. */
struct bitmap256 writes_unsettled(const struct forward_shard *own, const struct forward_client *client,
                                  const struct forward_plan *plan);
/* The client has no window. True: it has one now, or is closed. */
bool writes_settle(struct forward_shard *own, struct forward_client *client,
                   const struct bitmap256 *partitions);
/* `replies`: by node, for those that were asked. */
void writes_end_settling(const struct forward_shard *own, struct forward_client *client, uint64_t nodes,
                         const struct slice *replies);
/* These partitions have a new holder, which may lack writes that all the others have confirmed. */
void writes_recall(const struct forward_shard *own, struct forward_client *client,
                   const struct bitmap256 *partitions);
/* The node of the client's last write to this partition, if that can still run its commands; or 0. */
unsigned writes_usable_writer(const struct forward_shard *own, const struct forward_client *client,
                              unsigned partition);
enum service_forward writes_wait(struct forward_shard *own, struct forward_client *client,
                                 const struct forward_call *call); /* WAIT, WAITAOF */
void writes_encode(const struct forward_shard *own, const struct forward_client *client, unsigned node,
                   struct buffer *out);
void writes_encode_all(const struct forward_shard *own, const struct forward_client *client,
                       struct buffer *out);
struct forward_writes writes_decode(struct reader *reader);
/* From a reply of node `from`. False: no memory. */
bool writes_add(const struct forward_shard *own, struct forward_client *client, unsigned from,
                const struct forward_writes *writes, struct slice dots);

/* ---- survivors.c. The slices have encoded dots, and `out` gets them as a string ---- */
struct slice survivors_read_dots(struct reader *reader);                              /* validates them */
bool survivors_add(struct forward_dots *dots, unsigned keeper, struct slice encoded); /* false: no room */
void survivors_orphan(struct forward_dots *dots, unsigned keeper);
bool survivors_has_orphans(const struct forward_dots *dots);
void survivors_forget_orphans(struct forward_dots *dots);
void survivors_write_kept(const struct forward_dots *dots, unsigned keeper, struct buffer *out);
/* The client has no window. True: it has one for the next round now, or is closed. */
bool survivors_search(struct forward_shard *own, struct forward_client *client);
void survivors_write_asked(const struct forward_dots *dots, unsigned node, struct buffer *out);
void survivors_take_found(struct forward_dots *dots, unsigned keeper, struct slice encoded);
/* On the holder, before the request runs. */
void survivors_look_for(const struct forward_shard *own, struct forward_client *proxy, struct slice dots);
/* What the proxy has written or found on this node. False: that is not all. */
bool survivors_write_own(const struct forward_shard *own, const struct forward_client *proxy,
                         struct buffer *out);

/* ---- session_tokens.c ---- */
enum service_forward session_tokens_route(struct forward_shard *own, struct forward_client *client,
                                          const struct forward_call *call);
/* Replies with the union of the holders' tokens and of the client's writes. */
void session_tokens_merge(const struct forward_shard *own, const struct forward_client *client,
                          const struct slice *texts, unsigned count, struct reply *out);

/* ---- other_clients.c ---- */
/* The other nodes that have to answer a subcommand before it runs here. */
uint64_t other_clients_nodes(const struct forward_shard *own, const struct session *session,
                             const struct forward_call *call);
/* The client has no window. */
enum service_forward other_clients_ask(struct forward_shard *own, struct forward_client *client,
                                       const struct forward_call *call, uint64_t nodes);
/* `replies`: by node. Those of nodes that did not answer are empty. */
void other_clients_take(struct forward_shard *own, struct forward_client *client,
                        const struct slice *replies);

/* ---- redirected_tracking.c ---- */
uint64_t redirected_tracking_target(const struct forward_call *call); /* of CLIENT TRACKING; 0: none */
enum reply_state redirected_tracking_ask(struct forward_shard *own, const struct forward_source *to,
                                         uint64_t target);
void redirected_tracking_take(struct forward_shard *own, const struct forward_source *source,
                              enum request_kind kind, struct reader *reader);
bool redirected_tracking_send(struct shard *shard, const struct tracking_message *message);
void redirected_tracking_check(struct forward_shard *own, struct session *session); /* in a sweep */

/* ---- hot_reads.c ---- */
/* A read for one other node. True: a copy has answered it. Else the plan's hole may have become a fetch. */
bool hot_reads_answer(struct forward_shard *own, struct forward_client *client,
                      const struct forward_call *call, struct forward_plan *plan);
void hot_reads_take(const struct forward_shard *own, struct forward_stream *stream, struct hot_ticket ticket,
                    struct slice reply);
void hot_reads_grant(const struct forward_shard *own, unsigned node, uint8_t db, struct slice keys,
                     struct buffer *out);
void hot_reads_tick(struct forward_shard *own);

/* ---- tracked_reads.c ---- */
/* A command has been written to the window's streams to these nodes. */
void tracked_reads_note(const struct forward_shard *own, struct forward_client *client,
                        const struct command *command, const struct forward_plan *plan);
unsigned tracked_reads_flags(const struct forward_client *client); /* for the requests of its window */
void tracked_reads_check(const struct forward_shard *own, struct forward_client *client); /* its links */
void tracked_reads_take(const struct forward_shard *own, uint64_t client_id, enum request_kind kind,
                        struct reader *reader);
/* The proxy runs a request of this client of `node`. ID 0: it does not track. */
void tracked_reads_adopt(const struct forward_shard *own, struct session *proxy, unsigned node,
                         uint64_t client_id, unsigned flags);
void tracked_reads_invalidate(struct shard *shard, unsigned node, uint64_t client_id,
                              const struct slice *key);
void tracked_reads_follow_map(struct forward_shard *own);
/* Closes a BCAST client that can read keys of whose changes this node does not hear. */
void tracked_reads_end_broadcast(struct forward_shard *own, struct session *session);

/* ---- proxy.c ---- */
void proxy_take_request(struct forward_shard *own, const struct forward_source *source,
                        enum request_kind kind, struct reader *reader);
/* The last reply to a request that needs no proxy. */
void proxy_reply_at_once(struct forward_shard *own, const struct forward_source *source,
                         enum reply_state state, struct slice replies, uint8_t db);
void proxy_deliver(struct session *session);
void proxy_check(struct forward_shard *own, struct forward_client *client); /* its link, and its shard */
void proxy_end(struct forward_shard *own, struct forward_client *client);

#endif
