/* Active-active replication: what the cluster thread shares with the shards and with telemetry.
 *
 *     shards ─ changes ─▶ lanes ─▶ frames ─▶ this origin's replication log ─▶ links ─▶ peers
 *     shards ◀─ batches ─ partition inboxes ◀─ other origins' logs ◀───────── links ◀─ peers
 *
 * The data converges by the join of crdt/partition/crdt.h alone. Everything here only decides how a node gets
 * what it lacks, and when it may forget:
 *
 *  - Frames (stream/frame.h) carry changes. Each origin's frames have rising positions, and every node keeps
 *    recent ones of all origins, to resume a link or to relay around a broken one (stream/replog.c).
 *  - Vector reports (stream/vectors.h) say what a node has seen in each partition. A report is checked
 *    against each partition; it counts once this node has all that it names. Compaction goes by counted
 *    reports that agree on the running origins (stream/roster.c).
 *  - A report that frames do not satisfy starts a repair of the partitions that fall short
 *    (repair/catch_up.c).
 *  - Whom to link with, follow and wait for is decided by membership/membership.h.
 *  - Which partitions a node holds is decided by placement/spread.h, and whether it has their data by
 *    wholeness/wholeness.h.
 *
 * A position is *complete* on a node that has all the origin's frames up to it, and their causes. That is
 * learnt from frames, or from a counted report. WAIT and session tokens go by complete positions. They are
 * not stored: after a start they come from the first counted report.
 *
 * Bounds: the logs and the side tables share `cluster-backlog-size`. Frames that shards have not applied slow
 * down the peers' clients (stream/credit.c), and then stop the reading of links; if that lasts, their waiting
 * changes are dropped, and a repair brings them.
 *
 * Tests: test/unit/cluster/cluster_*_test.c, test/blackbox/cluster/cluster_test.py, the simulator. */
#ifndef WEFT_CLUSTER_CLUSTER_H
#define WEFT_CLUSTER_CLUSTER_H

#include <stdlib.h>

#include "cluster/adopt/adoption.h"
#include "cluster/causal/causal.h"
#include "cluster/condition.h"
#include "cluster/departure/departure.h"
#include "cluster/events/events.h"
#include "cluster/eviction/ranks.h"
#include "cluster/eviction/sharing.h"
#include "cluster/home/claims.h"
#include "cluster/stream/allowance.h"
#include "cluster/stream/arrivals.h"
#include "cluster/stream/frame.h"
#include "cluster/home/home.h"
#include "cluster/hot/subscriptions.h"
#include "cluster/identity/identity.h"
#include "cluster/membership/membership.h"
#include "cluster/repair/parcel.h"
#include "cluster/sentinel_ports.h"
#include "cluster/shared_bitmap.h"
#include "cluster/placement/spread.h"
#include "cluster/transit.h"
#include "cluster/stream/vectors.h"
#include "cluster/wholeness/wholeness.h"
#include "config/config.h"
#include "crdt/partition/crdt.h"
#include "cluster/link/secrets.h"
#include "cluster/link/tls_watch.h"
#include "io/loop.h"
#include "io/tls/tls.h"
#include "io/tls/tls_slot.h"
#include "persist/archive/coverage.h"
#include "store/replay/image.h"

struct barrier_shared;
struct cluster_exchange;
struct cluster_thread;
struct repair_tree;
struct settings;
struct subscriber_counts;

/* struct frame_batch, struct parcel, struct ranks_letter */
enum cluster_letter { CLUSTER_BATCH, CLUSTER_PARCEL, CLUSTER_RANKS };

/* An image for a backup (backup/backup.h), which needs the partition's changes. */
struct followed_image {
    struct followed_image *next;
    struct image image;
};

struct cluster_partition {
    _Alignas(64) struct inbox inbox;                       /* from the cluster thread */
    _Atomic uint64_t side_bytes, side_records, tree_bytes; /* as of the last visit */
    _Atomic uint64_t outsiders;                            /* the members that do not have it */
    uint64_t handed_over_time; /* of this origin's newest write. Set before its bit in `drops` */
    /* The rest is the holder's. */
    struct crdt *crdt;
    struct hot_table *hot_table; /* its keys of which other nodes have copies; or NULL */
    struct followed_image *images;
    uint64_t last_dot;           /* of this node's last change; 0: none, or it could not be sent */
    uint64_t tie, large_tie;     /* see repair/pass.c; or 0 */
    uint32_t sequence;           /* of its last entry in a lane */
    bool is_active;              /* loading has ended */
    bool is_compacting;          /* a pass is under way */
    struct frame_batch *queues;  /* the batches that wait, in one queue for each origin */
    struct frame_batch *copies;  /* likewise, of released batches that were dropped (stream/ties.c) */
    _Atomic uint32_t drop_round; /* that it has carried out. The cluster thread reads it too */
    uint32_t members_round;
    uint64_t records_at_pass;
    int64_t compacts_after_us, compaction_backoff_us;
    struct repair_tree *tree;          /* NULL before its first repair */
    struct cluster_exchange *receiver; /* or NULL */
    struct cluster_exchange *sources;
    int64_t gave_us; /* when the last of those ended; monotonic, or 0 */
    /* For this node's report. The cluster thread reads these while the partition is not in `collect`. */
    struct buffer collected;
    bool has_missing;
    /* The holder's again: a visit that has paused, and the partitions that it keeps locked. */
    struct fiber *paused;
    struct bitmap256 paused_with;
};

/* A peer's report that the partitions are checking. `report` is valid while any bit of `todo` is set. */
struct cluster_check {
    const struct vector_report *report;
    struct shared_bitmap todo;
    _Atomic bool is_abandoned; /* clear the bits without checking */
};

/* Tells the cluster thread how old a shard's clock may be, so that a report's clock is a promise. */
struct cluster_shard {
    _Alignas(64) _Atomic int64_t since_ms; /* of its iteration; INT64_MAX between two */
    int64_t floor_ms;                      /* the shard's own copy */
    _Atomic uint32_t iterations;           /* that have ended */
    _Atomic int thread_clock;              /* io_usage.thread_clock */
    _Atomic uint64_t position;             /* of its last operation that has changed anything */
    _Atomic uint64_t lost_position;        /* ... that it had no memory to put into its lane */
    _Atomic uint64_t bulk_position;        /* ... that went by a repair (stream/shard/bulk.c) */
    _Atomic(struct placement_map *) map;   /* one that it has not taken yet; a reference */
    _Atomic uint64_t map_version;          /* of the one that it uses; UINT64_MAX: the shard does not exist */
};

enum cluster_member_state { CLUSTER_NO_MEMBER, CLUSTER_MEMBER_JOINS, CLUSTER_MEMBER_SERVES };

/* A member, this node included, as INFO and WAIT see it. Each field is consistent only by itself. */
struct cluster_member {
    _Atomic uint8_t state;     /* enum cluster_member_state */
    _Atomic uint8_t condition; /* enum node_condition; of a peer, as of its last link */
    _Atomic bool is_linked, is_compressed, is_silent;
    _Atomic bool is_relayed;     /* it has no link, and its changes come through another peer */
    _Atomic uint64_t unheard_ms; /* for so long it has been neither linked nor relayed */
    _Atomic uint16_t port, client_port, tls_port, console_port;
    _Atomic bool console_has_tls;
    _Atomic uint64_t sentinel_ports; /* sentinel_ports_pack() */
    _Atomic uint64_t host[MEMBER_ADDRESS_HOST_MAX / 8], hostname[MEMBER_ADDRESS_HOST_MAX / 8];
    _Atomic uint64_t site[MEMBER_ZONE_MAX / 8];
    _Atomic uint64_t origin,
        version;                    /* of its entry in the member table; `origin` is 0 once it is forgotten */
    _Atomic uint64_t final_version; /* all that peers have of origins that had ended by then is here */
    _Atomic uint64_t acked;         /* this origin's position that is complete there */
    _Atomic uint64_t synced;        /* its WAL has this origin's positions below this (stream/wal_sync.h) */
    _Atomic uint64_t synced_home_term, synced_home_index; /* ... and the home keys up to this entry */
    _Atomic uint64_t delivered;           /* it has said that it has delivered messages up to this entry */
    _Atomic uint64_t subscribers_version; /* of its subscriber counts, that this node has; 0: unknown */
    _Atomic uint32_t release;             /* release_number(); 0: unknown */
    _Atomic uint64_t behind_frames, behind_changes, behind_us; /* what it has not acknowledged */
    _Atomic int64_t trip_us, skew_ms;
};

/* A site, as this node sees it (site_status.c). It is numbered like its lowest member, which has its name. */
struct cluster_site {
    _Atomic uint32_t nodes, reachable; /* 0: there is no such site; this node counts as reachable */
    _Atomic uint64_t behind_us, behind_changes, trip_us;
    _Atomic uint64_t sent_bytes, received_bytes;
    _Atomic uint32_t sole_partitions; /* that no other site serves */
    _Atomic bool is_needed_by_home;   /* the voters in other sites are no majority */
};

#define CLUSTER_ORIGINS_KEPT   64 /* from here on, starts reuse origins (origins/reuse.h) */
#define CLUSTER_ORIGINS_LISTED 64 /* ended origins that reports and session tokens can name */

/* By an origin's alias. */
struct cluster_position {
    _Atomic uint64_t complete;
    _Atomic uint64_t exposed;  /* clients may have seen so much */
    _Atomic uint64_t listed;   /* ... and this node's frames name so much of that */
    _Atomic uint64_t barred;   /* ... or have barriers for so much, which also count in a partial cluster */
    _Atomic uint64_t released; /* tied frames up to here may be applied (stream/ties.c) */
};
#define RELEASE_IS_STOPPED (UINT64_C(1) << 63) /* in `released`: a shard has dropped a batch */

/* A problem that an operator should fix (trouble.c). */
#define CLUSTER_ORIGINS_MANY 3500 /* from here on, operators are warned of ORIGINS_MAX */
#define CLUSTER_TROUBLES     8
#define TROUBLE_TEXT         256
struct cluster_trouble {
    _Atomic uint32_t version; /* odd while `shown` changes */
    _Atomic uint64_t shown[TROUBLE_TEXT / 8];
    /* The cluster thread's own: */
    char sentence[TROUBLE_TEXT];
    int64_t heard_us, said_us, pause_us;
    bool is_shown;
};

/* CLUSTER MEET; malloc'ed. */
struct cluster_meeting {
    struct letter letter;
    struct member_address address;
};

struct cluster {
    struct crdt_node crdt;
    struct cluster_partition partitions[PARTITION_COUNT];
    struct cluster_thread *thread;
    struct barrier_shared *barrier;
    struct io *io; /* the thread's */
    unsigned node;
    bool is_causal;
    int64_t skew_max_us;
    unsigned origins_kept;                 /* CLUSTER_ORIGINS_KEPT, except in tests */
    unsigned origins_listed;               /* CLUSTER_ORIGINS_LISTED, likewise */
    struct subscriber_counts *subscribers; /* shard/pubsub/counts.h */
    struct settings *settings;             /* settings/settings.h */

    /* From the shards. */
    struct log_epochs epochs; /* a lane's epoch is the position of its frame */
    struct log_lane lanes[LOG_LANES_MAX];
    struct cluster_shard shards[LOG_LANES_MAX];
    _Atomic uint64_t lanes_used;
    _Atomic uint64_t spent_bytes;    /* of frames, while there is a `credit_limit` */
    _Atomic uint64_t early_messages; /* that were published before this node served */
    struct shared_bitmap changed;    /* partitions, since they were last collected */
    struct inbox parcels, meetings;
    _Atomic uint64_t forgets;                       /* node IDs */
    _Atomic uint64_t ack_waiters, position_waiters; /* shards with clients in WAIT; in SESSION WAIT */
    _Atomic uint64_t sync_waiters;                  /* ... in WAITAOF */
    struct arrivals arrivals;
    _Atomic uint32_t open_bulks;       /* operations that go by a repair, and have no `bulk_position` yet */
    _Atomic int64_t backlog_limit;     /* bytes */
    _Atomic bool counts_other_sites;   /* cluster-count-replicas */
    _Atomic int64_t replica_max_lag_s; /* min-replicas-max-lag */
    _Atomic int64_t stop_timeout_s;    /* shutdown-timeout; 0 after SHUTDOWN NOW */
    _Atomic bool evicts;               /* this node's policy may evict keys */
    _Atomic bool is_logged;            /* it has a WAL */
    _Atomic bool is_stored;            /* its data outlives the process */
    _Atomic(struct state_write *) handed_write; /* state_write.h */
    _Atomic(char *) table_path;                 /* malloc'ed: where to save the member table from now on */
    _Atomic(struct secrets *) secrets;          /* those to use from now on; or NULL */
    _Atomic bool has_sentinel_clients;          /* some member has been asked for the master */
    _Atomic uint64_t last_master_term; /* the last term whose home this node has named as the master */
    _Atomic bool owes_master;          /* a client has learned of no master here, and waits for a message */
    _Atomic uint32_t dismissals;       /* rises when a former master closes its clients */
    _Atomic bool has_shown_slots;      /* this node has been asked for the slot map */
    _Atomic bool is_loaded;            /* its data has dots, and it may link */
    _Atomic uint64_t restorers;        /* node IDs: they restore other parts of the archive than this node */
    _Atomic bool waits_for_data;       /* it is empty, and its archive says that another member is not */
    _Atomic bool stop;
    _Atomic bool is_woken; /* the next iteration must not be a short one (protocols.h) */
    struct vitals vitals;

    /* To the shards. */
    _Alignas(64) _Atomic int64_t floor_ms; /* no command sees an earlier time */
    _Atomic int64_t zero_us;               /* the cluster's time minus the monotonic clock */
    _Atomic bool serves, has_consistent_member;
    _Atomic unsigned rules;       /* member_table_rules() */
    _Atomic bool shares_new_word; /* from shard 0: settings/versions.h */
    struct cluster_site sites[ORIGIN_NODES];
    _Atomic uint64_t other_sites;                           /* the node IDs there */
    _Atomic uint64_t unreplicated_us, unreplicated_changes; /* this node's writes that no other site has */
    _Atomic unsigned good_replicas; /* the members that count for min-replicas-to-write */
    _Atomic bool is_eager;          /* wake the thread when a frame has been applied */
    _Atomic uint64_t hung;          /* node IDs: they are linked, but have run no commands for five seconds */
    _Atomic bool is_working;        /* CONDITION_IS_WORKING of this node */
    struct shared_bitmap work;      /* partitions that need a visit */
    struct shared_bitmap collect;   /* ... for this node's report */
    struct shared_bitmap compact;
    struct shared_bitmap barriers;   /* ... to add a FRAME_BARRIER */
    struct shared_bitmap exchanging; /* ... now and then, for a repair */
    struct shared_bitmap reuses;     /* ... to make their dots with `reused_alias` */
    _Atomic uint16_t reused_alias;
    struct cluster_check checks[ORIGIN_NODES];
    _Atomic uint64_t checking; /* node IDs */
    _Atomic uint64_t members, silent, away, presumed;
    _Atomic uint32_t members_round;     /* rises after these three have changed */
    _Atomic int64_t crowded_us;         /* since when links pause because too much input is unapplied; or 0 */
    _Atomic uint32_t drop_round;        /* rises when batches that wait have to be dropped */
    _Atomic bool keeps_copies;          /* ... of the released ones. Otherwise earlier copies go too */
    _Atomic uint64_t copied_bytes;      /* of these copies */
    _Atomic uint64_t first_exchange;    /* receivers with a lower number are cancelled */
    _Atomic uint64_t joinable_exchange; /* tied exchanges up to this number may join (repair/pass.c) */
    struct shared_bitmap tied_joins;    /* ... and these partitions have yet to */
    _Atomic bool has_full_lane;         /* a shard's writes wait for the next frame */
    _Atomic uint64_t credit_limit;      /* writes wait from these `spent_bytes` on (stream/credit.c); or 0 */
    _Atomic uint64_t common_position;   /* of this origin: all members have had it at some time */
    struct cluster_position positions[ORIGINS_MAX];
    struct causal_shared causal;
    struct spread_shared spread;
    struct departure_shared departure;
    struct wholeness_shared wholeness;
    struct transit transit;
    struct claims claims;
    struct events_shared events;
    struct eviction_shared eviction;
    struct ranks_shared ranks;
    struct home_shared home;
    struct identity_shared identity;
    struct adoption adoption;
    struct hot_copies hot_copies;
    struct hot_subscribers hot_subscribers;

    /* For the archive's thread (shard/archive.c). */
    _Atomic uint64_t timeline; /* persist/archive/timeline.h */
    struct shared_bitmap archive_wants;
    struct member_vectors archive_vectors;
    bool has_archive_asked;

    /* For INFO. */
    _Atomic uint64_t id;           /* of the cluster; 0: none yet */
    _Atomic uint8_t state, health; /* enum membership_state, enum membership_health */
    _Atomic unsigned protocol;     /* member_table_protocol() */
    struct cluster_member nodes[ORIGIN_NODES];
    _Atomic uint64_t backlog_bytes, side_bytes, side_records;
    _Atomic uint64_t maxmemory_bytes;
    uint64_t logged_queue_losses; /* only the cluster thread uses it */
    _Atomic int64_t staged_bytes,
        parcel_bytes;                /* of repairs: waiting for their join; in partitions' inboxes */
    _Atomic int64_t unwritten_bytes; /* of `staged_bytes`: waiting for the disk */
    _Atomic int64_t horizon_ms;      /* every member has confirmed this node's data of then */
    _Atomic unsigned horizon_holder;
    _Atomic unsigned partitions_lacking; /* in the repair under way */
    _Atomic uint64_t merged_changes, refused_changes, dropped_batches;
    _Atomic uint64_t message_losses;              /* for which subscribers or tracking clients were closed */
    _Atomic uint64_t fence_index, fence_position; /* that shards ask for (stream/fences.h); 0: none */
    _Atomic uint64_t repairs_given, repairs_taken, repaired_keys;
    _Atomic uint64_t compared_partitions, differing_keys;
    _Atomic uint64_t tree_bytes, link_bytes; /* memory of Merkle trees; of links' buffers */
    _Atomic uint64_t sent_bytes, received_bytes;
    _Atomic int64_t homeless_since_us, fragile_since_us; /* monotonic; 0: it is not so (trouble.c) */
    _Atomic int64_t unfit_home_since_us;                 /* likewise: the home hangs or cannot write */
    _Atomic int64_t holderless_since_us;                 /* likewise: keys have no holder in reach */
    _Atomic unsigned voters_in_reach;
    _Atomic unsigned cut_voter; /* it has no link to this one, but to a majority of the voters; or 0 */
    _Atomic unsigned trouble_count;
    _Atomic bool has_duplicate_id; /* another process runs with this node's ID */
    struct tls_watch_report tls_report;
    struct cluster_trouble troubles[CLUSTER_TROUBLES];
};

enum cluster_storing { CLUSTER_STORES, CLUSTER_HAS_STORED, CLUSTER_CANNOT_STORE };

struct cluster_host {
    void *context;
    struct spans *spans;                                    /* NULL: nobody takes them */
    struct tls_slot *tls_in, *tls_out;                      /* the node's; NULL: links are plain */
    const int64_t *expiry_ms;                               /* node->expiry_ms */
    bool (*awaits_token)(void *context, struct slice text); /* some of a session token is still to come */
    void (*wake_keepers)(void *context, const struct bitmap256 *partitions);
    void (*wake_shards)(void *context, uint64_t shards);
    bool (*close_subscribers)(void *context); /* false: there are none */
    void (*say)(void *context, enum config_log level, const char *sentence);
    /* Does this node lack some of the cluster's keys, and which partitions has it whole? */
    void (*set_extent)(void *context, bool is_share, const struct bitmap256 *whole);
    int64_t (*used_bytes)(void *context);                   /* that count towards maxmemory */
    int64_t (*room_bytes)(void *context);                   /* pool_room_bytes() */
    void (*charge_metadata)(void *context, uint64_t bytes); /* so much of it counts towards maxmemory */
    bool (*is_loading)(void *context);                      /* a LOAD keeps clients out. Any thread */
    uint64_t (*partition_bytes)(void *context, unsigned partition); /* about now, and without home keys */
    /* Makes all ended operations as durable as this node keeps anything. Returns a ticket to look at. */
    uint64_t (*ask_to_store)(void *context);
    enum cluster_storing (*look_at_storing)(void *context, uint64_t ticket);
    /* The same for the WAL alone, by its epoch. Only while `is_logged`. */
    uint64_t (*sync_wal)(void *context);
    enum cluster_storing (*look_at_wal)(void *context, uint64_t epoch);
    void (*wake_after_sync)(void *context); /* this thread, after the next one */
};

/* Before any shard runs. The caller makes the partitions' CRDTs. NULL: `error`. */
struct cluster *cluster_create(const struct cluster_host *host, struct io *io, const struct config *config,
                               char *error, size_t error_len);
void cluster_destroy(struct cluster *cluster); /* after its thread has ended */

/* One iteration of the thread, in two halves like a shard's. False: it has ended. */
int64_t cluster_lie_down(struct cluster *cluster);
bool cluster_get_up(struct cluster *cluster, int64_t until_us);
void cluster_run(void *cluster);
void cluster_wake(struct cluster *cluster); /* any thread, while it holds no partition */
/* The same from a shard's iteration. The shard may run the next one itself, before it sleeps (io/loop.h).
 * For forwarded commands and the home log, io_loop_ask() is enough. */
void cluster_ask(struct cluster *cluster, struct io *shard_io);

/* ---- any thread ---- */

static inline uint64_t node_id_bit(unsigned node)
{
    return UINT64_C(1) << node;
}

static inline uint64_t cluster_origin(const struct cluster *cluster)
{
    return cluster->crdt.origins.ids[cluster->crdt.self];
}

/* The wall clock while it is near the cluster's time, and otherwise that. */
static inline int64_t cluster_time_us(const struct cluster *cluster, int64_t wall_us, int64_t monotonic_us)
{
    int64_t agreed_us = monotonic_us + atomic_load(&cluster->zero_us);
    return llabs(wall_us - agreed_us) <= cluster->skew_max_us ? wall_us : agreed_us;
}

static inline bool cluster_takes_clients(const struct cluster *cluster)
{
    return atomic_load(&cluster->serves);
}

static inline bool cluster_has_member(const struct cluster *cluster, unsigned node)
{
    return atomic_load_explicit(&cluster->nodes[node].state, memory_order_acquire) != CLUSTER_NO_MEMBER;
}

/* All that replication keeps beside the data. It is part of used_memory, and causes no eviction. */
uint64_t cluster_memory_bytes(const struct cluster *cluster);
/* Clients may see an origin's frames up to `position` from now on. */
static inline void cluster_expose(struct cluster *cluster, uint16_t alias, uint64_t position)
{
    _Atomic uint64_t *exposed = &cluster->positions[alias].exposed;
    for (uint64_t old = atomic_load(exposed); old < position;)
        if (atomic_compare_exchange_weak(exposed, &old, position)) return;
}

static inline uint64_t cluster_released(const struct cluster *cluster, uint16_t alias)
{
    return atomic_load(&cluster->positions[alias].released) & ~RELEASE_IS_STOPPED;
}

void cluster_member_host(const struct cluster_member *member, char host[MEMBER_ADDRESS_HOST_MAX]);
void cluster_member_hostname(const struct cluster_member *member, char hostname[MEMBER_ADDRESS_HOST_MAX]);
void cluster_member_site(const struct cluster_member *member, char site[MEMBER_ZONE_MAX]);

/* The node IDs that count for WAIT and min-replicas-to-write. */
static inline uint64_t cluster_counted_nodes(const struct cluster *cluster)
{
    return atomic_load(&cluster->counts_other_sites) ? atomic_load(&cluster->other_sites) : UINT64_MAX;
}

/* The ports that a node announces to clients. The first is its TLS port if it has no other. */
uint16_t cluster_client_port(const struct config *config);
uint16_t cluster_tls_port(const struct config *config); /* 0: it has none */
/* `index` is below CLUSTER_TROUBLES. False: there is none there now. */
bool cluster_trouble(const struct cluster *cluster, int index, char sentence[TROUBLE_TEXT]);

/* A fixed allowance, or another one on a node that has room to spare. For any thread. */
static inline uint64_t cluster_full_allowance(const struct cluster *cluster, enum allowance use)
{
    return allowance_bytes(use, (uint64_t)atomic_load(&cluster->backlog_limit), 0);
}

/* ---- a shard's iteration ---- */

/* Returns the earliest time that its commands may see. `open_ms` is the oldest clock of its suspended
 * operations, or INT64_MAX. */
static inline int64_t cluster_iteration_begins(struct cluster *cluster, unsigned index, int64_t open_ms)
{
    struct cluster_shard *shard = &cluster->shards[index];
    bool is_open = open_ms != INT64_MAX;
    atomic_store(&shard->since_ms, is_open ? open_ms : shard->floor_ms); /* first: one sees the other */
    shard->floor_ms = atomic_load(&cluster->floor_ms);
    if (!is_open) atomic_store_explicit(&shard->since_ms, shard->floor_ms, memory_order_release);
    return shard->floor_ms;
}

static inline void cluster_iteration_ends(struct cluster *cluster, unsigned index, int64_t open_ms)
{
    struct cluster_shard *shard = &cluster->shards[index];
    const uint32_t iterations = atomic_load_explicit(&shard->iterations, memory_order_relaxed);
    atomic_store_explicit(&shard->iterations, iterations + 1, memory_order_release);
    atomic_store_explicit(&shard->since_ms, open_ms, memory_order_release);
}

#endif
