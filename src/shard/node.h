/* node: what the actors of one process have in common: the partitions, the mailboxes, counters.
 *
 * A partition is touched by whoever has taken it (take.h). Actors send each other messages through rings of
 * one producer and one consumer (mail.c), and knock when there is something else to look at: a partition
 * that was waited for, an answer, an earlier deadline. The rest is written before the actors start, or
 * atomic.
 *
 * Bounds: at most SHARDS_MAX shards; each ordered pair has a ring of MAIL_SLOTS messages (1 KiB): 64 shards
 * take 5 MiB, 2 take 3 KiB, as rings exist only between shards that do.
 */
#ifndef WEFT_SHARD_NODE_H
#define WEFT_SHARD_NODE_H

#include <stdatomic.h>
#include "base/chain.h"
#include "base/inbox.h"
#include "base/ring.h"
#include "config/config.h"
#include "io/mutex.h"
#include "io/tls/tls_slot.h"
#include "record/load_record.h"
#include "script/cache.h"
#include "script/sources.h"
#include "store/keyspace.h"
#include "store/rdb/rdb.h"

#define SHARDS_MAX 64 /* one word has a bit for each */
#define MAIL_SLOTS 16

enum node_tls_use {
    NODE_TLS_CLIENTS,  /* accepts at tls-port, and at http-port with http-tls */
    NODE_TLS_PEERS,    /* accepts at cluster-port */
    NODE_TLS_OUTGOING, /* connects to peers, to a primary and to the targets of MIGRATE */
    NODE_TLS_USES
};

struct acl;
struct archive;
struct cluster;
struct crdt_node;
struct followers;
struct shared_values;
struct log;
struct log_saves;
struct node;
struct service;
struct shard;
struct session;
struct command_context;
struct io;
struct telemetry;
struct tracking;

/* Where an actor may stop while others go on. Threads stop anywhere; the simulator runs each actor on a stack
 * of its own and stops it here (NODE_POINT, below). */
enum node_point {
    NODE_TAKEN,     /* it holds a partition that it did not hold before */
    NODE_BUSY,      /* what it needs is held: it tries again, and gets no further before others do */
    NODE_LEAVES,    /* is about to give a partition back */
    NODE_LEFT,      /* has given it back, and has not told yet who waits for it */
    NODE_PUBLISHES, /* has written messages that nobody sees yet */
    NODE_WAKES,     /* has published, and looks next who sleeps */
    NODE_SLEEPS,    /* has said that it sleeps, and looks next whether there is something to do */
    NODE_LOOKED,   /* has looked for deadlines, or for what a client waits for, and says next what it found */
    NODE_MARKS,    /* has marked a partition, and looks next whether a script has them all */
    NODE_SEARCHED, /* a query has fixed its matches and still holds all partitions, but may reply later */
};

/* Threads beside the actors, which block on an io of their own. */
enum node_helper { NODE_HELPER_SAVE_RDB, NODE_HELPER_SNAPSHOT, NODE_HELPER_LOAD, NODE_HELPERS };

/* How actors come to life and end: threads in production, scheduler entries in the simulator. */
struct node_host {
    void *context;
    struct io *(*io_create)(void *context, int *error);
    struct io *(*shared_io_create)(void *context, int *error); /* io/loop.h. NULL: io_create is used */
    void (*io_destroy)(void *context, struct io *io);
    bool (*actor_start)(void *context, struct shard *shard);
    void (*actor_join)(void *context, struct shard *shard); /* after it stopped */
    /* The log's actor (persist/wal/log.h); log_start NULL: this node keeps nothing. */
    bool (*log_start)(void *context, struct log *log);
    void (*log_join)(void *context, struct log *log); /* after it was told to stop */
    /* The cluster's (cluster/cluster.h); the same. */
    bool (*cluster_start)(void *context, struct cluster *cluster);
    void (*cluster_join)(void *context, struct cluster *cluster);
    /* The archive's (persist/archive/archive.h); the same. With one, shard 0 starts the log, when that allows
     * it. */
    bool (*archive_start)(void *context, struct archive *archive);
    void (*archive_join)(void *context, struct archive *archive);
    /* The one of telemetry (telemetry/telemetry.h); NULL: this node has none. */
    bool (*telemetry_start)(void *context, struct telemetry *telemetry);
    void (*telemetry_join)(void *context, struct telemetry *telemetry);
    bool measures_load; /* its shards are threads with CPU time of their own, as `gather-clients` needs */
    char *const *environment; /* of the process, for a bucket's credentials; may be NULL */
    /* The previous thread of this kind must have done its work. All have ended when log_join returns. Returns
     * 0 or -errno. NULL: there are no such threads. */
    int (*thread_start)(void *context, enum node_helper helper, struct io *io, void (*run)(void *),
                        void *argument);
    int64_t (*process_of)(void *context,
                          const char *pid_file); /* the one that it names, if it runs; or NULL */
    /* These three may be NULL. */
    void (*log)(void *context, enum config_log level, const char *sentence); /* any actor */
    /* CONFIG SET, on any shard before it takes effect: does what concerns the process (dir, open files) and
     * makes values what they come to (an absolute path, a count of CPUs). False: refused, with the
     * directive's name and the reason. */
    bool (*prepare)(void *context, const struct config *old, struct config *next, const char **name,
                    char reason[CONFIG_ERROR_MAX]);
    void (*configured)(void *context, const struct config *config); /* shard 0, after a CONFIG SET */
    /* What the simulator's oracles see; NULL in production. `executed`: a command's handler has run and
     * written its reply from `reply_start` on; its partitions are still held. `record`: a change record,
     * before `executed` of the command that made it. `mail_late`: the consumer looks at this ring just
     * before what is in it is published. `point`: the actor may be stopped here. */
    void (*executed)(void *context, const struct shard *shard, const struct session *session,
                     const struct command_context *ctx, size_t reply_start);
    void (*record)(void *context, const struct record *record);
    void (*record_unit_end)(void *context); /* store_env.record_unit_end */
    /* All that has been changed in the partition up to now has ended with this epoch of the log. */
    void (*logged)(void *context, uint16_t partition, uint64_t epoch);
    /* An operation that has changed these siblings has got its place in their log. */
    void (*ordered)(void *context, const struct bitmap256 *partitions, uint64_t index);
    bool (*mail_late)(void *context, uint16_t from, uint16_t to);
    void (*point)(void *context, const struct shard *shard, enum node_point point);
    void (*ended)(void *context, const struct session *session); /* it is destroyed next */
    /* A handler has returned, and its time is not taken yet: here the simulator lets it cost some. */
    void (*ran)(void *context, struct shard *shard, const struct command_context *ctx);
};

#ifdef WEFT_SIM
#define NODE_POINT(shard, where)                                                                             \
    do {                                                                                                     \
        const struct node_host *point_host = &(shard)->node->host;                                           \
        if (point_host->point) point_host->point(point_host->context, shard, where);                         \
    } while (0)
#define NODE_RAN(shard, ctx)                                                                                 \
    ((shard)->node->host.ran ? (shard)->node->host.ran((shard)->node->host.context, shard, ctx) : (void)0)
#else
#define NODE_POINT(shard, where) ((void)0)
#define NODE_RAN(shard, ctx)     ((void)0)
#endif

/* Memory in use, compared with `maxmemory`: all but what waits for the log (node_memory). Shards keep small
 * differences to themselves (memory.c). */
struct budget {
    _Alignas(64) _Atomic int64_t used_bytes;
    _Atomic int64_t client_bytes;  /* of clients, while there is maxmemory-clients (client_eviction.c) */
    _Atomic int64_t backlog_bytes; /* above the limit, and being evicted (memory.c) */
    _Atomic int64_t level_bytes;   /* that writes must not raise far above the limit; 0: none (memory.c) */
    _Atomic bool evicts;           /* a shard is about to */
    _Atomic int64_t peak_bytes;    /* the most that was seen, about every 100 ms and by every INFO */
};

/* See pool.h. The members that are not atomic belong to the shard that is counting. */
struct pool {
    _Alignas(64) _Atomic int64_t count_us;        /* monotonic: the next count; INT64_MAX during one */
    _Atomic int64_t ceiling_bytes;                /* for the budget's use and freed pages together */
    _Atomic int64_t unused_bytes;                 /* in the pages of all slabs (defrag.c) */
    _Atomic int64_t socket_bytes, metadata_bytes; /* beyond their allowances: part of the budget's use */
    int64_t least_bytes;                          /* of all that is counted, since the last trim */
    int64_t may_trim_us;                          /* monotonic */
};

/* What others tell a shard without a message. */
struct node_door {
    _Alignas(64) _Atomic bool sleeping; /* wake it */
    _Atomic bool knocked;               /* something that it waits for has perhaps come: it looks around */
    _Atomic int64_t
        next_expiry_ms;        /* not later than the first deadline in the partitions it keeps house for */
    _Atomic bool frees;        /* it has left large values to be freed, while there is a limit to memory */
    _Atomic uint64_t changes;  /* of data that it has made; without a limit to memory until its last turn */
    _Atomic uint32_t heaviest; /* among them, while there is maxmemory-clients (client_eviction.c) */
    _Atomic uint32_t clients;  /* that it serves, or that are on their way to it */
    _Atomic uint32_t load;     /* clients/gather.c */
    _Atomic bool is_loaded;    /* its clients take a tenth of its time or more */
    _Atomic uint32_t role;     /* node->role, as it acts by it */
    _Atomic(struct acl *) acl; /* users that it has not seen yet; a reference (users.c) */
    struct inbox inbox;        /* what concerns its clients (mail.c) */
    _Atomic uint64_t published_bytes; /* in the inbox */
    _Atomic uint64_t losses;          /* of messages that found no room there, or no memory (pubsub.h) */
};

#define NODE_PAUSE(until_us, writes_only) ((until_us) << 1 | (writes_only))

/* Of the script that stands still somewhere: there is one at most, as each holds all partitions. */
enum node_script {
    NODE_SCRIPT_RUNS = 1 << 0,
    NODE_SCRIPT_WROTE = 1 << 1,    /* it cannot be killed any more */
    NODE_SCRIPT_KILLED = 1 << 2,   /* it never goes on */
    NODE_SCRIPT_BUSY = 1 << 3,     /* longer than busy-reply-threshold */
    NODE_SCRIPT_FUNCTION = 1 << 4, /* it was called by FCALL */
};

/* The libraries of functions (shard/script/functions.c). */
struct node_functions {
    struct script_sources sources;
    struct functions *loaded; /* of whoever holds all partitions; may be NULL */
    _Atomic uint64_t version; /* of the sources, that `loaded` and the counts reflect */
    _Atomic uint64_t library_count, function_count;
    _Atomic uint64_t library_bytes, engine_bytes;
    uint64_t last_copy_id; /* script/function_copy.h */
    /* cluster/forward/code.c: */
    _Atomic uint64_t inherited_term; /* in which this node, as the home, has merged a majority's sources */
    _Atomic int64_t term_stamp;      /* takes the place of the clock; or 0 */
};

/* What others know of the search indexes (search/shard/service.h). */
struct node_search {
    _Atomic(struct catalog *) catalog; /* NULL: there has been no index */
    _Atomic uint64_t version;          /* of the sources, that it reflects */
    _Atomic int64_t indexes, documents, failures, index_bytes;
    _Atomic int64_t query_bytes; /* of running queries and of cursors */
};

/* What is loaded at the start (load.h), and what INFO tells of it later. */
struct node_loading {
    struct load_plan *plan; /* NULL: nothing was there */
    /* Nobody knows yet what is to be loaded, and `plan` and `total_bytes` are shard 0's: load_hold(). */
    _Atomic bool is_held;
    bool (*go_on)(struct node *node, const struct config *config, char *error, size_t error_len);
    bool imports;             /* `import` is set, and the archive has not found it repeated */
    struct bitmap256 skipped; /* partitions whose keys in an RDB file are left out */
    struct load_plan *then;   /* what shard 0 alone goes on with */
    uint64_t rest_at; /* where the snapshot ended in its file, if more follows there; UINT64_MAX: none does */
    bool is_of_valkey; /* that snapshot, and so the commands after it */
    uint16_t shards;   /* that load */
    _Atomic uint16_t shards_left;
    _Atomic bool failed;
    _Atomic bool has_dots;       /* the files were a cluster member's; valid once loading has ended */
    _Atomic uint64_t read_bytes; /* by all of them */
    _Atomic uint64_t keys, expired_keys;
    _Atomic int64_t used_bytes; /* that the data took where it was saved, if the file tells */
    uint64_t total_bytes;       /* of the files */
    int64_t started_us, started_monotonic_us;
    /* persist/shard/load_passes.h */
    _Atomic uint64_t postponed[PARTITION_COUNT / 64];
    _Atomic bool ends_alone; /* `shards_left` counts one more, for shard 0's further passes and `then` */
    bool may_evict;          /* the node's role and settings allow it before loading ends */
    uint64_t evicted_keys;   /* shard 0's */
};

/* load_state.h */
struct node_load {
    struct load_record own;  /* in this node's files. It changes only with partition 0 locked */
    struct load_record home; /* the last one in the home log */
    bool is_held;            /* clients are kept out, although no record says so */
    _Atomic uint32_t access; /* enum load_access, plus LOAD_ACCESSES for each change */
    _Atomic uint32_t acknowledged[SHARDS_MAX];
};

/* NODE_FILE_OPTIONS: includes, variables and options, which the node never rewrites. */
enum node_file { NODE_FILE_CONFIG, NODE_FILE_OPTIONS, NODE_FILE_USERS, NODE_FILE_SETTINGS, NODE_FILES };
#define NODE_OBSTACLE_MAX 256

/* Why the last release could not read each of these files, or "" (cluster/settings/obstacles.h). */
struct node_downgrade {
    struct io_mutex lock;
    char obstacles[NODE_FILES][NODE_OBSTACLE_MAX];
};

struct node {
    struct node_host host;
    const struct service *const *services; /* service.h; ends with NULL */
    _Atomic uint32_t active_services;      /* service_activate_everywhere() */
    _Atomic bool replaces_data; /* a snapshot from another server is being loaded: nothing may be saved */
    /* The script that has all partitions without marking one, and who waits for that: like a partition's
     * holder (shard/take.h). */
    _Alignas(64) _Atomic uint64_t exclusive;
    _Alignas(64) struct partition *partitions[PARTITION_COUNT];
    struct partition *partition_array;                /* where they stand, side by side */
    const struct slab_memory *memory;                 /* of which they are */
    _Atomic(struct reservation_table *) reservations; /* reservations.h; NULL: there has been none */
    struct shard *shards[SHARDS_MAX];
    struct ring *rings[SHARDS_MAX][SHARDS_MAX]; /* [from][to] */
    struct node_door doors[SHARDS_MAX];
    struct budget budget;
    struct pool pool;
    _Alignas(64) struct usage_decay usage_decay;
    /* Who listens (topic.h): by partition, and in the last place those that belong to all; patterns. */
    struct chain topics[PARTITION_COUNT + 1], patterns;
    _Atomic uint64_t topic_counts[3];      /* by enum topic_kind */
    struct subscriber_counts *subscribers; /* of the whole cluster (counts.h); NULL: it has none */
    _Atomic int64_t listening_bytes; /* of all this and of messages on their way; part of the budget's use */
    struct tracking *tracking;       /* client-side caching (tracking/tracking.h) */
    struct node_tracking_counts {
        _Alignas(64) _Atomic uint64_t keys;
        _Atomic uint64_t items;
        _Alignas(64) _Atomic uint64_t clients;
        _Atomic uint64_t prefixes;
        _Atomic uint64_t last_broadcast_reader; /* the highest client ID that has asked for BCAST */
    } tracking_counts;
    /* BCAST clients up to this ID may have cached keys of a partition whose primary is another node. */
    _Atomic uint64_t last_stray_reader[PARTITION_COUNT];
    _Alignas(64) int64_t expiry_ms
        [PARTITION_COUNT];        /* each one's next deadline; written by its holder, read by all (atomic) */
    _Atomic uint16_t shard_count; /* that serve clients and keep house */
    _Atomic uint16_t gathered_shards; /* clients belong on the first so many (clients/gather.h); 0: on all */
    _Atomic bool stop, resharding;
    struct node_loading loading;
    _Atomic uint64_t closed_shards;    /* a bit for each that has dismissed its clients, as the node stops */
    _Atomic uint16_t stopped;          /* actors that have nothing left to do */
    _Atomic uint16_t reshard_waiting;  /* actors that have not answered its present phase yet */
    _Atomic uint32_t client_count;     /* without those of the sentinel-port, */
    _Atomic uint32_t sentinel_clients; /* which are these, all on shard 0 */
    _Atomic int exit_status;
    struct acl *acl;               /* the users of now: shard 0's; before it runs, of who starts the node */
    _Atomic uint64_t config_stamp; /* grows with each CONFIG SET */
    struct script_cache scripts;   /* of whoever holds all partitions */
    uint64_t script_random;        /* the same: script.h */
    _Atomic uint64_t script_count, script_bytes, evicted_scripts; /* of the cache, for INFO */
    _Atomic uint64_t script_flushes;
    _Atomic bool has_flagged_scripts; /* false: no cached script begins with "#!lua" */
    struct node_functions functions;
    struct node_search search;
    struct node_downgrade downgrade;
    struct script_sources shared_scripts; /* those of SCRIPT LOAD, on a cluster member */
    _Atomic uint32_t script;              /* enum node_script; 0: none stands still */
    _Atomic uint64_t slowlog_next_ids[4], acl_log_next_id, refusals;
    _Atomic int64_t time_told_us;                                   /* by TIME, last */
    _Atomic uint64_t replication_seed;                              /* of the replication id */
    _Atomic bool active_expire_off, cron_paused, scripts_may_debug; /* DEBUG */
    _Atomic int64_t pause;   /* CLIENT PAUSE: NODE_PAUSE until when, monotonic; 0: none since the start */
    struct log *log;         /* NULL: this node keeps nothing */
    struct log_found *found; /* what it has kept: to be loaded; NULL: it is */
    _Atomic uint64_t log_waiters; /* shards that wait for it, a bit each */
    _Atomic uint32_t last_image;  /* when it is written the node stops; 0: it does not */
    _Atomic bool stops_anyway;    /* ... also if that fails: SHUTDOWN FORCE */
    _Atomic bool stops_now;       /* it does not wait for followers: SHUTDOWN NOW */
    _Atomic bool units_are_void;  /* the node stops in the middle of a script: nothing is logged any more */
    _Atomic bool outsider_knocks; /* a thread that is no shard is in node_knock() */
    struct log_saves *saves;      /* images under way */
    struct archive *archive;      /* NULL: it has none */
    struct cluster *cluster;      /* NULL: this node is alone */
    struct crdt_node *crdt;       /* its replicated state; NULL like `cluster` */
    struct telemetry *telemetry;  /* NULL: nobody wants its figures */
    struct sample_door *samples;  /* ... where shards hand them in (sample.h) */
    struct spans *spans;          /* NULL: nobody takes them (base/span.h) */
    struct node_console {         /* console.h */
        struct inbox arrivals;
        _Atomic uint32_t count;
    } console;
    _Atomic(struct followers *) followers;           /* NULL: there have been none */
    struct shared_values *shared_values[SHARDS_MAX]; /* cluster/forward/shared_values.h; each may be NULL */
    _Atomic uint32_t role;         /* does it follow a master? replica.h; all three are shard 0's to write */
    _Atomic uint8_t master_state;  /* of the link there */
    _Atomic int64_t master_offset; /* in its stream: so far it is played */
    uint64_t hash_seed, random_seed;
    int64_t started_us;           /* wall clock */
    int64_t started_monotonic_us; /* for how long it runs: the wall clock may be set */
    int64_t process_id;
    int64_t memory_total;
    _Atomic int64_t
        startup_bytes; /* what the node takes without data and clients; part of the budget's use */
    char run_id[41];
    const char *io_name;
    int compiler[3]; /* its version; 0.0.0 where a run must not depend on it */
    char os[128];
    char executable[1024];           /* absolute path */
    _Atomic uint16_t port, tls_port; /* that it listens on */
    _Atomic uint16_t sentinel_port, replica_port;
    _Atomic int64_t tls_expires_s;      /* when the certificate ends: seconds since 1970; 0: there is none */
    struct tls_slot tls[NODE_TLS_USES]; /* filled by clients/secure.c; empty where the use is off */
    struct node_load load;
};

/* Allocates partitions; NULL without memory. `shards` rings are made by node_add_shard. */
struct node *node_create(const struct node_host *host, const struct service *const *services,
                         const struct config *config, const struct slab_memory *memory,
                         size_t partition_limit_bytes, uint64_t seed);
void node_destroy(struct node *node);
/* Makes the rings between `index` and all shards below it. False: no memory. */
bool node_add_rings(struct node *node, uint16_t index);

/* Of these shards (a bit each), wakes those that sleep: what they are to see is written before. Any thread;
 * it may be a system call. */
void node_wake(struct node *node, uint64_t shards);
/* The same, and tells them to look around. */
void node_knock(struct node *node, uint64_t shards);
static inline void node_knock_at(struct node *node, uint16_t shard)
{
    node_knock(node, UINT64_C(1) << shard);
}

/* Memory that the node takes for itself (negative: gives back): counted in the budget's use. */
void node_count_memory(struct node *node, int64_t bytes);
/* All that is in use: the budget's, and the buffers of services, which are no reason to evict. */
int64_t node_memory(const struct node *node);
int64_t node_buffered_bytes(const struct node *node); /* its part that does not count towards maxmemory */
/* The wall clock, as services correct it: a cluster has a time of its own. Any thread, with its own `io`. */
int64_t node_time_us(const struct node *node, struct io *io);

/* 40 hexadecimal digits. */
#define NODE_ID_LEN 40
void node_write_id(uint64_t seed, char id[NODE_ID_LEN + 1]);

/* Asks all actors to close their sessions and end. Any thread; it wakes shard 0, which wakes the others. */
void node_stop(struct node *node, int exit_status);

/* The shard that keeps house for a partition when there are `shards` of them: contiguous runs. */
static inline uint16_t node_keeper(uint16_t partition, uint16_t shards)
{
    return (uint16_t)((uint32_t)partition * shards / PARTITION_COUNT);
}

#endif
