/* What the files of followers.h share. Nobody else includes it. */
#ifndef WEFT_REPLICATION_PRIMARY_FOLLOWERS_INTERNAL_H
#define WEFT_REPLICATION_PRIMARY_FOLLOWERS_INTERNAL_H

#include "replication/primary/backlog.h"
#include "replication/primary/order.h"
#include "replication/primary/snapshot.h"
#include "replication/primary/followers.h"
#include "replication/replica/replica.h"
#include "shard/control.h"
#include "shard/execute.h"

#define LATE_MIN_BYTES (4U << 20)
#define LATE_MAX_BYTES (256U << 20)

/* What a client has said of itself, and asks for. */
struct follower_wish {
    char host[FOLLOWER_HOST_MAX]; /* "": where it comes from */
    uint16_t port;
    enum { FOLLOWER_SILENT, FOLLOWER_REDIS_8, FOLLOWER_VALKEY_8, FOLLOWER_VALKEY_9 } kind;
    bool is_weft;    /* its `kind` is that of Valkey 9 */
    uint64_t loader; /* primary_target.loader */
    bool only_snapshot;
    bool counts;               /* PSYNC: it knows offsets, and says how far it is */
    bool has_acked;            /* ... and has done so */
    uint64_t synced_below;     /* its last FACK plus 1; 0: there was none */
    char id[NODE_ID_LEN + 1];  /* of the history that it would go on with; "": none */
    int64_t offset;            /* ... of which it has all before this */
    struct follower *follower; /* NULL: it has no place */
};

enum follower_state {
    FOLLOWER_NONE,
    FOLLOWER_WAITS,  /* for the next cut */
    FOLLOWER_IS_CUT, /* its snapshot is being written, */
    FOLLOWER_COPIES, /* and sent */
    FOLLOWER_ONLINE,
    FOLLOWER_AWAY, /* the backlog is kept for it */
};

struct follower {
    struct file_wait read;       /* first member */
    struct session *session;     /* NULL: none, or away */
    struct follower_copy *copy;  /* that it gets, or has a read under way of; one of its users */
    uint64_t copied;             /* bytes of that */
    uint64_t sent;               /* offset */
    uint64_t traffic;            /* of its session, when it was heard last */
    int64_t asked_us;            /* monotonic */
    enum snapshot_source source; /* while it waits: the gate's last verdict */
    bool has_waited;             /* for its snapshot, when it was last looked after */
    char *buffer;                /* BACKLOG_BLOCK_BYTES, while it reads */
    size_t reading;              /* bytes; 0: no read is under way. Until then its place is not free */
    /* Written by shard 0, read by all. */
    _Atomic int state;         /* enum follower_state */
    _Atomic uint64_t acked;    /* offset */
    _Atomic int64_t confirmed; /* ... or more, where nothing has changed since; -1: it has not said any */
    _Atomic int64_t synced;    /* the same for what is in its synced AOF or WAL */
    _Atomic int64_t heard_us;
    _Atomic uint64_t host[FOLLOWER_HOST_MAX / 8];
    _Atomic uint16_t port;
    _Atomic bool counts; /* as its wish says */
};

/* A snapshot, from its beginning until nobody reads it any more. */
struct follower_copy {
    struct file_wait wait; /* first member */
    struct snapshot snapshot;
    enum { COPY_OPENS, COPY_ASKS, COPY_IMAGES, COPY_WRITES, COPY_IS_OVER } state;
    struct io_file *file;
    unsigned partition; /* whose image is under way */
    enum snapshot_source source;
    bool awaits_parts;       /* that are gathered */
    bool has_field_ttls;     /* among those that were gathered */
    struct bitmap256 served; /* by the node, at the beginning */
    unsigned users;
    int64_t began_us; /* monotonic */
};

struct followers {
    struct feed_order order;
    struct followers_lane {
        _Alignas(64) struct feed_lane lane;
        _Atomic uint32_t heard; /* round */
        uint32_t answered;      /* `news` when it looked at those who WAIT */
    } lanes[SHARDS_MAX];
    struct snapshot_image *images[KEYSPACE_PARTITIONS_MAX]; /* each its holder's; NULL: none */
    _Atomic uint32_t round;                                 /* odd: shards tell what they change */
    _Atomic bool streams;                                   /* there is a history; begins while all is held */
    _Alignas(64) _Atomic uint64_t waiters;                  /* shards with clients in WAIT, a bit each */
    _Atomic uint32_t news;                                  /* grows when a follower has confirmed more */
    _Atomic bool asks;                                      /* followers shall say how far they are */
    _Atomic uint64_t first, in_memory, end;                 /* the backlog's, for reports */
    _Atomic uint64_t unwritten_bytes;                       /* that wait for the disk */
    struct follower of[FOLLOWERS_MAX];
    /* Shard 0's own. */
    struct file_wait backlog_wait;
    struct backlog backlog;
    bool has_told_error;
    char name[64];              /* of the backlog's file */
    struct follower_copy *copy; /* that is being made; NULL: none */
    unsigned copies;            /* that exist */
    uint64_t changed, timed;    /* offsets behind the last unit with a change; with deadlines of fields */
    int64_t timed_us;           /* monotonic: when that came; 0: never */
    int64_t tick_us, pinged_us; /* monotonic: the next look at all; the last PING */
    int64_t warned_us;          /* ... of a refusal */
    char refusal[200];          /* why nobody is given a snapshot, */
    int64_t refuses_until_us;
    int64_t stopped_us; /* monotonic: since when the node stops; 0: it does not */
    uint64_t last;      /* offset behind the last change of its clients, */
    bool has_last;      /* when they have all gone */
};

static inline struct followers *followers_of(const struct node *node)
{
    return atomic_load_explicit(&node->followers, memory_order_acquire);
}
static inline bool follower_is(const struct follower *follower, enum follower_state state)
{
    return atomic_load_explicit(&follower->state, memory_order_relaxed) == (int)state;
}
static inline bool followers_lack_partitions(struct shard *shard)
{
    const struct bitmap256 *served = shard_context(shard)->served;
    return served && !bitmap_covers(*served, bitmap_all());
}
/* The memory for the backlog, and as much again for changes on their way to it or to the disk. */
static inline uint64_t followers_room(const struct config *config)
{
    return scratch_store_room(config->maxmemory_bytes);
}
/* How much may wait for the disk before replicas are dropped. Under a maxmemory the writes of clients stop
 * long before, but those of peers or a primary cannot be held back. */
static inline uint64_t followers_late_bytes(const struct shard *shard)
{
    const struct config *config = shard_config(shard);
    if (!config->maxmemory_bytes || !(config->cluster_node_id || replica_role(shard))) return LATE_MAX_BYTES;
    const uint64_t bytes = LATE_MIN_BYTES + 2 * followers_room(config);
    return bytes < LATE_MAX_BYTES ? bytes : LATE_MAX_BYTES;
}
/* `dir` is empty if somebody had removed the folder before the start. */
static inline const char *followers_folder(const struct config *config)
{
    return config->dir.len ? config->dir.ptr : ".";
}

/* ---- followers_lead.c ---- */
#define FOLLOWER_NO_DEADLINES                                                                                \
    "some hash fields have TTLs, which need Redis 7.4 or Valkey 9 on the replica (for 7.4, set "             \
    "repl-field-deadlines yes)"
void followers_say(struct shard *shard, enum config_log level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* It has not been answered yet: it is told why not, and closed. */
void followers_refuse(struct shard *shard, struct session *session, const char *why);
/* The snapshot that a follower can read if there are deadlines of fields; 0: there is none. */
uint16_t followers_timed_version(const struct shard *shard, const struct follower_wish *wish);
/* All partitions are held: there is a history from here on, unless there is one. Returns the offset. */
uint64_t followers_begin_history(struct followers *all);

/* ---- followers_copy.c ---- */
bool followers_has_save_job(const struct node *node); /* that has not begun */
void followers_copy_step(struct shard *shard, struct followers *all);
void followers_copy_leave(struct shard *shard, struct follower_copy *copy); /* one user less */

/* ---- the service ---- */
struct followers_shard {
    int64_t leads_at_us;                          /* monotonic: while it `leads`, at the latest then */
    bool leads, follower_comes;                   /* shard 0: there is something to do for them */
    bool feeds;                                   /* its sink is open */
    bool changes_all;                             /* by a command that they get as it is */
    bool awaits_followers, awaits_followers_anew; /* WAIT */
    snapshot_gate *gate;                          /* shard 0; may be NULL */
    bool lacks_followers;                         /* min-replicas-to-write refuses writes */
};

static inline struct followers_shard *followers_state(const struct shard *shard)
{
    return service_state(shard, &followers_service);
}

void followers_expect(struct shard *shard); /* shard 0: one of its sessions has become a follower */

void followers_lead(struct shard *shard);       /* shard 0, while it `leads`: before output is sent */
void followers_forget(struct session *session); /* one with SESSION_FOLLOWER is destroyed next; any shard */
/* The node stops. True: this session is not closed with the others: it gets their last changes first. */
bool followers_keep(const struct session *session);

#endif
