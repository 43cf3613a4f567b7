/* What the cluster thread's protocols have in common. Only their files include it. */
#ifndef WEFT_CLUSTER_INTERNAL_H
#define WEFT_CLUSTER_INTERNAL_H

#include "base/check.h"
#include "base/mutant.h"
#include "cluster/barrier/rule.h"
#include "cluster/cluster.h"
#include "cluster/distance.h"
#include "cluster/gateway.h"
#include "cluster/link/admission.h"
#include "cluster/link/channels.h"
#include "cluster/link/pace.h"
#include "cluster/link/tunnel.h"
#include "cluster/protocols.h"
#include "cluster/state_write.h"
#include "cluster/stream/fences.h"
#include "cluster/stream/missed.h"
#include "cluster/stream/wal_sync.h"
#include "cluster/wholeness/internal.h"
#include "cluster/stream/interval.h"

#define LINK_NONCE_BYTES  16
#define SLOW_POLL_US      10000
#define REPORT_FRESH_US   3000000    /* an origin whose last report is older is out of reach */
#define LONG_TRIP_US      5000       /* more than a round trip within a region takes */
#define TRANSFER_PAUSE_US 30000000   /* so long an interrupted transfer waits for the next link */
#define LINK_OUT_MAX      (4U << 20) /* unsent bytes: above it, messages that are repeated are skipped */

/* ---- replication logs ---- */

/* The state of this node's copy of an origin's subscriber counts (stream/subscribers.c). */
struct subscriber_copy {
    bool exists, is_partial;
    bool is_whole;                               /* it has every entry since a RESTART */
    uint64_t refused_at_bytes, refused_at_limit; /* when it last left out a name */
};

/* What this node has of one origin. Frames are in the order of their positions, perhaps with gaps. */
struct replog {
    struct replog *next;
    uint16_t alias;
    unsigned node;
    uint64_t origin;
    struct frame **frames; /* a ring */
    size_t first, count, capacity;
    size_t applied;               /* so many of the first frames */
    bool has_overflowed;          /* its last frame that went was one that a member lacked */
    struct bitmap256 overflowed;  /* the partitions of such frames, if there are far peers */
    uint64_t received;            /* no frame up to here will be taken any more */
    uint64_t unbroken;            /* frames lead from `complete` up to here, and need no repair */
    uint64_t tied, held;          /* the last tied frame; the last that was not released when it arrived */
    uint64_t messages_from;       /* the first position whose pub/sub messages are delivered; 0: unknown */
    bool doubts_messages;         /* that is from a relay, which may lag: none are delivered yet */
    uint64_t exposed, listed;     /* as in struct cluster_position, at this node's last cut */
    uint64_t barring;             /* `barred` once the barriers that were asked for are made */
    bool was_pending;             /* not all of `listed` had been applied when a frame named it */
    uint64_t complete;            /* see cluster.h */
    uint64_t complete_before[2];  /* a second ago, and two */
    uint64_t entries;             /* in all its frames so far */
    uint64_t acked[ORIGIN_NODES]; /* complete on that node, as far as is known */
    struct vector_report *report; /* the newest, or NULL */
    int64_t report_us;
    bool is_report_relayed;
    uint64_t checked_round, counted_round, counted_roster;
    int64_t named_us;     /* no later frame is its own, or has it among its causes */
    bool has_ended;       /* as of the last tick; see origins/retire.c */
    bool is_unlisted;     /* this node's reports leave it out */
    bool was_linked;      /* with this process */
    bool is_stated_ended; /* the last roster that this node has stated had another origin in its place */
    struct fence fence;
    struct origin_messages messages;
    struct subscriber_copy subscribers;
    struct causal_origin causal;
    struct spread_peer spread;
    struct wholeness_peer wholeness;
};

/* ---- links ---- */

enum link_state { LINK_CONNECTING, LINK_GREETING, LINK_PROVING, LINK_VETTING, LINK_OPEN, LINK_CLOSING };

/* The fields up to `databases` are the same in all versions. */
struct link_greeting {
    uint16_t version, node;
    uint64_t origin;
    uint8_t nonce[LINK_NONCE_BYTES];
    uint16_t oldest_version, databases;
    uint64_t link;
    uint16_t wanted;
    char your_host[55]; /* the address that the sender sees the receiver at */
    uint8_t is_blank;   /* it is new or vacant, and joins any timeline */
    uint64_t timeline;
    struct barrier_greeting load;
    uint64_t stamp; /* link/admission.h */
    struct identity_greeting identity;
    uint64_t lost_link; /* transit.h */
} __attribute__((packed));

/* The peer has asked for an origin's frames and reports. */
struct link_follow {
    struct replog *log;
    uint64_t position;                 /* sent so far, or named in a LINK_GAP */
    uint64_t complete;                 /* up to here the peer lacks only pub/sub messages */
    uint64_t round, least_round;       /* of reports: sent last; the first that is recent enough */
    struct counts_cursor *subscribers; /* or NULL */
    struct bitmap256 withheld;         /* stream/withheld.c, */
    uint64_t withheld_after;           /* ... because of a gap up to this position */
    bool owes_backlog;                 /* LINK_BACKLOG has not been sent yet */
};

struct cluster_link {
    struct cluster_link *next;
    struct cluster_thread *thread;
    struct io_conn *conn; /* NULL for a tunnel, or if it could not even be dialled */
    struct tunnel tunnel;
    uint64_t id; /* membership's; 0: it is a probe (identity/identity.h) */
    enum link_state state;
    bool is_dialled, has_failed;
    bool was_reset; /* it is being closed, and not for anything that its peer has done or left undone */
    enum membership_cause failure;
    struct member_address address; /* that was dialled, or the host that has connected */
    struct link_greeting own, theirs;
    struct link_trust trust;
    struct admission_link admission;
    uint16_t protocol; /* that both ends speak, once they have greeted each other */
    struct span *span; /* of its making, or of frames that are not acknowledged yet; or NULL */
    uint64_t traced_position;
    /* input */
    struct link_reader reader;
    bool is_crowded, told_crowded; /* this node wants nothing on CHANNEL_STREAM; as of the last LINK_HOLD */
    uint64_t crowded_at_bytes;     /* of that channel */
    bool is_paused;                /* the socket is not read */
    bool has_heard;
    uint32_t quiet_ticks;      /* since bytes last arrived */
    int64_t received_us;       /* monotonic: when they did */
    int64_t unheard_since_us;  /* ... since when the peer says that it gets none; or 0 */
    int64_t overdue_before_ms; /* for the batches of transit.h */
    /* output */
    struct buffer out; /* whole messages of any channel, for the next send */
    struct buffer sending;
    struct frame *sending_frames[IO_SEND_SLICES_MAX]; /* they follow `out`, and are not copied */
    int sending_count;
    struct link_queues queues;
    struct link_pace pace;
    bool is_sending, is_send_lazy;
    bool is_held;                          /* by the peer's LINK_HOLD */
    struct slice rest[IO_SEND_SLICES_MAX]; /* of what is being sent: not compressed yet */
    int rest_count;
    struct squeeze_writer compressor;
    struct message_head block_head;
    /* clock.c */
    int64_t proved_us; /* no reading is older */
    bool has_reading;
    uint64_t readings;
    int64_t ahead_us; /* the peer's monotonic clock, at least */
    int64_t trip_us;  /* the shortest round trip */
    /* while it is open */
    struct replog *log; /* the peer's own */
    struct parcel_route *route;
    struct stream_names names;
    uint32_t last_alias;   /* of the peer */
    uint32_t told_version; /* of this node's origins */
    struct link_follow *follows;
    unsigned follow_count, follow_turn;
    uint64_t told_published; /* a version of stream/missed.c */
    uint64_t told_fences;    /* ... of stream/fences.c */
    uint64_t told_barrier;   /* ... of barrier/thread.c */
    uint64_t sent_parcels;
    struct link_echo {
        bool is_due;
        uint64_t after_parcels;
    } echoes[2];                          /* repair/echo.c: a question and an answer */
    struct bitmap256 untold_repairs;      /* stream/withheld.c */
    uint64_t asked, ack_wanted, ack_sent; /* positions */
    int64_t acked_us, opened_us;
    int64_t echo_sent_us, echoed_us; /* repair/echo.c; the first is 0 if none is under way */
    uint64_t question, fresh_round;  /* LINK_ASK_ROUND, and its answer or 0 */
    bool was_catching_up;
    uint32_t told_patterns; /* the version of home/view.h */
    struct link_credit {
        uint64_t limit;         /* of `spent_bytes`, by the peer's grants; 0: none */
        int64_t lapses_us;      /* when that ends */
        bool is_paced;          /* this node's last word to the peer was a grant, or a pause */
        int64_t pause_until_us; /* that this node has asked for */
    } credit;                   /* stream/credit.c */
    struct wal_sync_link sync;
    struct condition_notice told_condition, peer_condition;
    struct departure_notice told_departure, peer_departure;
    struct wholeness_notice told_wholeness;
    struct eviction_settings told_eviction;
    uint64_t told_sentinel_ports;
    bool told_sentinel_clients;
    uint64_t peer_linked; /* the node IDs to which the peer has a direct link */
};

/* The same at both ends, and not 0. */
static inline uint64_t link_token(const struct cluster_link *link)
{
    uint64_t own, theirs;
    memcpy(&own, link->own.nonce, sizeof own);
    memcpy(&theirs, link->theirs.nonce, sizeof theirs);
    return (own ^ theirs) | 1;
}

static inline bool link_is_long(const struct cluster_link *link)
{
    return link->trip_us >= LONG_TRIP_US;
}

/* The `fill` hooks run before each send, also while a channel still has pieces to send. A hook adds to a
 * channel other than CHANNEL_CONTROL only if it has room, or else bounds what it has under way by itself. */
static inline bool link_has_room(const struct cluster_link *link, enum link_channel channel)
{
    return !link->queues.channels[channel].bytes && !(channel == CHANNEL_STREAM && link->is_held);
}

/* In a `fill` hook: ends the message that was begun there with long bytes, which are not copied, and
 * `after`. */
void link_end_with_loan(struct cluster_link *link, size_t begun, struct link_loan loan, struct slice after);

/* For a message that is written outside a `fill` hook, and is repeated: should it be skipped? */
static inline bool link_is_congested(const struct cluster_link *link, enum link_channel channel)
{
    return buffer_len(&link->out) + link->queues.channels[channel].bytes > LINK_OUT_MAX;
}

/* ---- catching up ---- */

/* See stream/roster.c. */
struct roster {
    uint64_t stated;          /* in this round; may be CRDT_NO_ROSTER */
    uint64_t last;            /* that was stated */
    uint32_t disputed_rounds; /* in a row */
    uint32_t writers_version; /* of the origins */
    uint64_t writers;
};

/* The cluster thread's side of a struct cluster_check. */
struct report_check {
    struct vector_report *report; /* NULL: there is none */
    /* The sender's next one, or NULL. Only its positions surely name the frames of all that `report` has. */
    struct vector_report *successor;
    int64_t began_us, progress_us;
    uint64_t progress;        /* any number that changes while frames bring it nearer */
    int64_t counted_began_us; /* of the last one that was counted */
    int64_t confirmed_ms;     /* the clock of the last one that also covered this node's data */
    struct bitmap256 covered; /* the partitions that have taken changes since it began */
    uint64_t gains;           /* spread.gains when it began; UINT64_MAX: it leaves some of those out */
};

/* A repair from one peer: an exchange for each partition that needs it. */
struct repair_pass {
    struct parcel_route *route; /* a reference; NULL: there is no repair */
    struct cluster_link *link;  /* NULL also while it waits for its source to reconnect */
    bool is_anti_entropy, has_failed, has_progress, has_stalled;
    bool has_begun;                 /* an exchange */
    bool has_caches;                /* anti-entropy includes partitions in which keys were evicted */
    uint64_t received_before;       /* bytes, on all links */
    uint64_t stream_bytes_before;   /* of `link` */
    uint64_t round;                 /* it ends when a report of this round has been counted; 0: the next */
    struct bitmap256 todo, running; /* `todo` is for anti-entropy */
    struct bitmap256 tried;         /* for the report under check */
    struct bitmap256 staged;        /* no longer running, and not joined yet */
    struct bitmap256 parked;        /* staged, and waiting to be refreshed */
    struct bitmap256 wanted;        /* of `todo`: the peer has kept keys that were evicted here */
    unsigned exchanges;             /* that have ended well */
    bool is_overtaken;              /* what is staged has been refreshed for a newer tie */
    uint64_t tie;                   /* the newest of the staged exchanges */
    int64_t began_us, refreshed_us;
    int64_t may_pause_us; /* from then on it may ask its source to pause its writes */
};

struct cluster_thread {
    struct cluster *shared;
    struct io *io;
    struct cluster_host host;
    int64_t now_us, tick_us, second_us; /* monotonic; the last two: when these are next due */
    int64_t polls_until_us;             /* until then it looks for changes, and shards need not wake it */
    int64_t steps_due_us;               /* of the next iteration that is not short (protocols.h) */
    bool needs_steps, is_short;         /* the next must not be short; this one is */
    int64_t started_us, stop_us;
    int64_t stop_progress_us; /* when `stop_progress` last changed: the peers are getting its last writes */
    uint64_t stop_progress;
    bool is_over;
    /* settings */
    uint16_t databases;
    enum config_compression compression;
    bool needs_other_seed; /* to elect a first home: `topology consistent` */
    struct secrets *secrets;
    /* membership */
    struct membership *membership;
    const struct membership_status *status;
    struct io_listener *listener;
    struct cluster_link *links;
    io_socket accepted;       /* during ON_ACCEPTED */
    struct tunnel new_tunnel; /* during ON_TUNNEL */
    char *table_path;         /* NULL: the table is not saved */
    uint32_t table_moves;     /* counts the changes of that path */
    bool has_unsaved_table;
    unsigned state_writes; /* that are running */
    int64_t table_changed_us;
    uint64_t origins[ORIGIN_NODES]; /* of the members, when the table was last looked at */
    uint64_t reused[ORIGIN_NODES];  /* ... and the ended origins that they reuse */
    int64_t linked_us[ORIGIN_NODES], heard_us[ORIGIN_NODES];         /* when that was last so */
    int64_t duplicate_id_us;                                         /* when it was last reported; 0: never */
    uint64_t sent_bytes[ORIGIN_NODES], received_bytes[ORIGIN_NODES]; /* on open links */
    uint64_t logged_links;                                           /* node IDs */
    /* frames */
    struct replog *logs[ORIGINS_MAX], *all_logs, *own;
    size_t log_bytes, unapplied_bytes;
    uint64_t applied_bytes, fetched_bytes; /* since the start: of peers' frames; of replies to repairs */
    int64_t dropped_us, copies_wanted_us;  /* see stream/ties.c */
    uint64_t cutting;                      /* the epoch that is being taken; 0: none */
    int64_t cut_us, interval_us;           /* the time of its last frame, and the time between two */
    struct frame_traffic traffic;          /* since the last tick */
    /* this node's reports */
    struct vector_report *draft; /* scratch memory */
    bool is_collecting, wants_round;
    uint64_t round;
    int64_t round_clock_ms, changed_us;
    struct roster roster;
    /* others' reports, and repairs */
    struct report_check checks[ORIGIN_NODES];
    struct repair_pass repair;
    uint64_t exchanges;
    struct spread spread;
    struct wholeness_state wholeness;
    struct conditions conditions;
    struct distances distances;
    struct gateways gateways;
    /* The protocols' private state (protocols.h). */
    struct admission_state *admission;
    struct barrier_state *barrier;
    struct repair_state *repair_state;
    struct causal_order *causal;
    struct clock_state *clock;
    struct condition_state *condition;
    struct credit_state *credit;
    struct departure_state *departure;
    struct eviction_state *eviction;
    struct feeds_state *feeds;
    struct listener_state *event_listener;
    struct fences_state *fences;
    struct home_thread *home;
    struct hot_state *hot;
    struct lag_state *lag;
    struct missed_state *missed;
    struct newcomer *newcomer;
    struct partials *partials;
    struct publish_state *publish;
    struct stored_table *stored_table;
    struct ranks_state *ranks;
    struct retire_state *retire;
    struct reuse_state *reuse;
    struct routes *routes;
    struct split_state *split;
    struct staleness_state *staleness;
    struct tls_watch *tls_watch;
    struct transit_state *transit;
    struct transit_peers *transit_peers;
    struct trouble_state *trouble;
    struct tunnel_state *tunnels;
    struct wal_sync *sync;
    const struct message_handler *handlers[UINT8_MAX + 1]; /* by kind */
    struct protocol_hooks all_hooks, short_hooks;
};

/* The deadline of a protocol that waits for something which does not wake the thread. */
static inline int64_t cluster_poll_if(const struct cluster_thread *t, bool is_waiting)
{
    return is_waiting ? t->now_us + SLOW_POLL_US : INT64_MAX;
}

/* ---- cluster.c ---- */
uint64_t cluster_allowance(const struct cluster_thread *t, enum allowance use); /* as of now */
void cluster_say(struct cluster_thread *t, enum config_log level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
void cluster_visit(struct cluster_thread *t, struct bitmap256 partitions); /* has the shards look at them */

/* ---- effects.c ---- */
/* Passes an event to the membership, and carries out its effects. These never cause an event at once. */
void cluster_tell(struct cluster_thread *t, struct membership_event event);
void cluster_serve(struct cluster_thread *t, bool is_first);
void cluster_load_table(struct cluster_thread *t);      /* ON_LOADED */
void cluster_take_table_path(struct cluster_thread *t); /* if `dir` has changed */
void cluster_save_table(struct cluster_thread *t);      /* stored_table.c; if it is due */
/* That of the member table, in LOG_PATH_MAX bytes. False: this node keeps no data. */
bool cluster_find_directory(const struct cluster_thread *t, char *directory);
/* Before ON_LOADED: does the saved table show that this node has served, or has known another? */
bool cluster_has_saved_membership(struct cluster_thread *t);
/* Is it the origin of a member, or at the other end of a link? */
bool cluster_is_current(const struct cluster_thread *t, const struct replog *log);
bool cluster_has_link(const struct cluster_thread *t, const struct replog *log); /* an open one */

/* ---- link/timeline.c ---- */
void cluster_load_timeline(struct cluster_thread *t);

/* ---- stored_table.c ---- */
/* `error` is 0 or -errno. After an error the timeline is still `former`. */
typedef void timeline_changed(struct cluster_thread *t, uint64_t former, int error);
/* Stores the timeline, adopts it, ends all links and calls `done`, perhaps at once. Unless it `merges`, the
 * node has no links meanwhile, since they could bring data of its former timeline. False: that file is being
 * written, and nothing happens. */
bool cluster_change_timeline(struct cluster_thread *t, uint64_t timeline, bool merges,
                             timeline_changed *done);
bool cluster_is_between_timelines(const struct cluster_thread *t); /* a change that is no merge has begun */

/* ---- link/link.c ---- */
struct cluster_link *link_dial(struct cluster_thread *t, const struct membership_effect *effect);
void link_admit(struct cluster_thread *t, const struct membership_effect *effect);
struct cluster_link *link_probe(struct cluster_thread *t, const struct member_address *address); /* or NULL */
void link_admit_probe(struct cluster_thread *t); /* `accepted` */
void link_begin_tunnel(struct cluster_thread *t, const struct membership_effect *effect);
void link_introduce(struct cluster_link *link); /* to the membership, which opens or closes it */
void link_receive(struct cluster_link *link, struct slice data);
void link_read_input(struct cluster_link *link, struct slice data);          /* that was received earlier */
struct cluster_link *link_find(const struct cluster_thread *t, uint64_t id); /* NULL: it is closed */
void link_fail(struct cluster_link *link, enum membership_cause cause);      /* link_step_all() closes it */
void link_close(struct cluster_link *link);
void link_complete(const struct io_completion *completion);
void link_step_all(struct cluster_thread *t);                      /* reports failures, and sends */
void link_set_crowded(struct cluster_link *link, bool is_crowded); /* back-pressure; call it in each step */
bool link_compresses(const struct cluster_link *link);
size_t link_memory_bytes(const struct cluster_link *link);
void link_end_span(struct cluster_link *link, const char *failure);

/* ---- link/partial.c ---- */
size_t partials_memory_bytes(const struct cluster_thread *t);

/* ---- link/peer.c, stream/follow.c: the messages of an open link ---- */
void peer_open(struct cluster_link *link, uint64_t origin);
void peer_close(struct cluster_link *link);
/* Takes a malloc'ed message with its head. */
void peer_receive(struct cluster_link *link, uint8_t *message, size_t len);
size_t peer_message_begin(struct cluster_link *link, enum link_message kind);   /* after any new aliases */
struct replog *peer_read_log(struct cluster_link *link, struct reader *reader); /* NULL: the link fails */
void peer_gossip(struct cluster_link *link);
unsigned peer_required_protocol(const struct cluster_thread *t);
bool peer_fail_if_outdated(struct cluster_link *link); /* the requirement can rise while it is open */
void peer_follow(struct cluster_link *link, uint64_t origin, bool follows);

/* ---- origins/aliases.c, origins/retire.c ---- */
void aliases_tell(struct cluster_link *link);                   /* what has changed */
void aliases_release(struct cluster_thread *t, uint16_t alias); /* nothing here names its stream any more */
unsigned retire_listed_max(const struct cluster_thread *t);     /* ended origins in a report */

/* ---- stream/subscribers.c ---- */
void subscribers_send(struct cluster_link *link, struct link_follow *follow); /* if anything is due */
void subscribers_end_follow(struct link_follow *follow);

/* ---- stream/ties.c ---- */
/* How far a log's frames lead on from a position, without a gap, a dropped batch or an unapplied barrier. */
uint64_t ties_reach(const struct replog *log, uint64_t position);
/* All up to the position is here, or is being merged. Releases the tied frames that lead on from it. */
void ties_release(struct cluster_thread *t, struct replog *log, uint64_t position);
void ties_take_frame(struct cluster_thread *t, struct replog *log, struct frame *frame); /* a peer's */
void ties_drop_waiting(struct cluster_thread *t, bool keeps_copies); /* in all partitions */
bool ties_are_dropping(const struct cluster *cluster);               /* some have yet to do that */

/* ---- stream/credit.c ---- */
void credit_pause(struct cluster_link *link); /* asks the peer to hold its writes for a moment */
void credit_end_pause(struct cluster_link *link);

/* ---- stream/withheld.c ---- */
void withheld_begin(const struct cluster_link *link, struct link_follow *follow); /* after a gap */
struct bitmap256 withheld_partitions(const struct cluster_link *link, struct link_follow *follow);
void withheld_note_repair(struct cluster_thread *t, struct bitmap256 partitions); /* it wants their frames */

/* ---- stream/replog.c ---- */
static inline bool replog_is_heard(const struct cluster_thread *t, const struct replog *log)
{
    return log->report && t->now_us < log->report_us + REPORT_FRESH_US;
}
struct replog *replog_of(struct cluster_thread *t, uint16_t alias);         /* NULL: no memory */
struct replog *replog_of_origin(struct cluster_thread *t, uint64_t origin); /* ... or no alias is left */
/* The index of its first frame behind a position; `count` if there is none. */
size_t replog_find(const struct replog *log, uint64_t position);
static inline struct frame *replog_at(const struct replog *log, size_t index)
{
    return log->frames[(log->first + index) & (log->capacity - 1)];
}
/* Takes the reference. False: no memory, and the frame is released. */
bool replog_append(struct cluster_thread *t, struct replog *log, struct frame *frame);
void replog_deliver(struct cluster_thread *t, struct frame *frame); /* to the partitions' inboxes */
void replog_raise_complete(struct cluster_thread *t, struct replog *log, uint64_t position);
uint64_t replog_input_limit(const struct cluster_thread *t); /* bytes that may wait; then the links pause */
/* Up to here all members have it complete. */
uint64_t replog_everywhere(const struct cluster_thread *t, const struct replog *log);
/* Drops the frames that were made or have arrived by then. False: some have still to be applied. */
bool replog_drop_until(struct cluster_thread *t, int64_t until_us);
void replog_free(struct cluster_thread *t, struct replog *log); /* it is no longer in `all_logs` */
void replog_step(struct cluster_thread *t); /* notes what has been applied, and keeps the bounds */

/* ---- stream/publish.c: this node's frames and reports ---- */
void publish_changes(struct cluster_thread *t, bool is_urgent);
void roster_begin_round(struct cluster_thread *t);
uint64_t roster_writers(struct cluster_thread *t); /* the IDs of the nodes whose dots the data may contain */
/* Do all members state the present roster, and have this node's partitions all that they have reported? */
bool roster_is_settled(const struct cluster_thread *t);
/* Has this node reported that no more changes of this ended origin will come? In a partial cluster it must
 * keep to that: a relay's report need not name what it passes on. Changes that a holder has come by a
 * repair. */
bool roster_bars_relay(const struct cluster_thread *t, const struct replog *log);
/* The partitions that have something to compact or to expire, so that they need every report. */
struct bitmap256 publish_unsettled(const struct cluster_thread *t);
uint64_t publish_heard_nodes(const struct cluster_thread *t); /* linked, or heard through a relay */

/* ---- repair/catch_up.c: others' reports ---- */
void catch_up_take_report(struct cluster_link *link, struct replog *log, struct vector_report *report);
void catch_up_abandon_check(struct cluster_thread *t, unsigned node); /* its report will not count */
bool catch_up_is_stalled(const struct cluster_thread *t, const struct cluster_link *link);

/* ---- repair/route.c ---- */
struct parcel_route *route_open(struct cluster_link *link); /* NULL: no memory */
void route_detach(struct cluster_link *link);
void route_send(struct parcel *parcel); /* takes it */
size_t routes_kept_bytes(const struct cluster_thread *t);

/* ---- repair/pass.c ---- */
void repair_pass_begin(struct cluster_thread *t, struct cluster_link *link,
                       const struct membership_effect *effect);
void repair_pass_cancel(struct cluster_thread *t);
bool repair_ignores_moves(const struct cluster_thread *t); /* only large operations tie partitions */
void repair_pass_deliver(struct cluster_thread *t, struct parcel *parcel); /* to its partition */
void repair_pass_interrupt(struct cluster_thread *t, bool may_resume); /* with the next link to its source */
void repair_pass_restart(struct cluster_thread *t); /* for the peer's newest report; what is staged stays */
void repair_pass_fail(struct cluster_thread *t);    /* it is tried again later, perhaps with another peer */
/* The report under check, if every partition that lacks something of it is staged. Otherwise NULL. */
struct vector_report *repair_pass_staged_report(const struct cluster_thread *t);

/* ---- causal/causal.c ---- */
bool causal_stages(const struct cluster_thread *t); /* do repairs stop before their join? */
bool causal_has_served(const struct cluster_thread *t);
void causal_begin_again(struct cluster_thread *t); /* the node has stopped serving, to join another cluster */
bool causal_holds_reports(const struct cluster_thread *t); /* or frames, for a job */
bool causal_needs_room(const struct cluster_thread *t);    /* for the frames that a staged repair needs */

/* ---- causal/detours.c ---- */
bool causal_take_detour(struct cluster_link *link); /* false: the link's stalled report needs a repair */
void causal_end_detours(struct cluster_thread *t);  /* those that have had their time */

/* ---- eviction/sharing.c ---- */
bool eviction_is_shared(const struct cluster_link *link);

/* ---- placement/spread.c, placement/spread_map.c, placement/spares.c, placement/handover.c ---- */
struct spread_counts {
    unsigned assigned, held, moving; /* partitions */
    unsigned awaited;                /* assigned and not served yet */
    uint64_t shards_version;         /* spread_map_oldest() */
};
bool spread_create(struct cluster_thread *t, const struct config *config); /* false: no memory */
void spread_free(struct cluster_thread *t);
void spread_decide(struct cluster_thread *t); /* at once */
void spread_take_report(struct cluster_thread *t, struct replog *log);
void spread_map_publish(struct cluster_thread *t, const struct spread_counts *counts); /* the draft */
uint64_t spread_map_oldest(const struct cluster_thread *t); /* the oldest version that a shard may use */
void spares_begin_step(struct cluster_thread *t);
/* Those of `assigned` that would hold a spare copy, and have no room for it. Call it once in a step. */
uint64_t spares_find_declined(struct cluster_thread *t, const struct spread_view *view, unsigned p,
                              uint64_t assigned);
void handover_count_report(struct cluster_thread *t, struct replog *log, const struct report_check *check);
void handover_step(struct cluster_thread *t);
void handover_take(struct cluster_link *link, struct reader *reader);

/* ---- clock.c ---- */
int64_t clock_promise_ms(const struct cluster_thread *t); /* no command sees an earlier time from now on */
void clock_tell(struct cluster_link *link);

/* ---- status.c, trouble.c: what other threads see ---- */
void status_publish_table(struct cluster_thread *t);
void status_reset_lag(struct cluster_thread *t, unsigned node); /* it has a new origin */
/* A problem that an operator should fix, and what to do. Repeat it as long as it lasts. */
void cluster_complain(struct cluster_thread *t, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Logs an event that concerns a node (0: none), unless there have been too many of those lately. */
void cluster_notify(struct cluster_thread *t, unsigned node, enum config_log level, const char *format, ...)
    __attribute__((format(printf, 4, 5)));

#endif
