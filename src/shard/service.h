/* Services: how a feature joins the shards without the shard's core knowing it. server/features.c lists them.
 *
 * A service has a block of state on every shard and a table of hooks, any of which may be NULL. The hooks run
 * on the shard's thread, in the order of registration unless noted. One iteration of the event loop calls:
 *
 *   due_us ─▶ sleep ─▶ begin ─▶ complete ─▶ before_commands ─▶ (commands) ─▶ after_commands
 *                                                                                   │
 *                 end ◀─ tick ◀─ background ◀─ (replies are sent) ◀─ before_replies ◀┘
 *
 * A service starts out inactive, and then costs the loop and the commands nothing. */
#ifndef WEFT_SHARD_SERVICE_H
#define WEFT_SHARD_SERVICE_H

#include "session/session.h"
#include "script/sources.h"
#include "shard/shard.h"

#define SERVICES_MAX    32        /* a set of services is a uint32_t */
#define SERVICE_AT_ONCE INT64_MIN /* from due_us: do not sleep */
/* Room for the report_bytes of all services together, in 8-byte words. If they need more, a CHECK in
 * hooks_start() stops the start: raise this number. No file or protocol depends on it. */
#define SERVICE_REPORT_WORDS 96

struct change_sink;
struct request;
struct tracking_message;

enum service_forward { SERVICE_RUNS_HERE, SERVICE_FORWARD_WAITS, SERVICE_FORWARD_DONE };

typedef enum hold_verdict hold_judge(struct shard *shard, struct session *session, struct watermark awaited);

struct service {
    size_t state_bytes;             /* zeroed for each shard; see service_state() */
    size_t report_bytes;            /* see `report` */
    const struct change_sink *sink; /* sink.h */
    hold_judge *judges[HOLD_KINDS]; /* of its own kinds of reply holds (session/holds.h) */

    /* ---- called whether the service is active or not ---- */
    void (*start)(struct shard *shard); /* before the shard's first iteration */
    void (*stop)(struct shard *shard);  /* the shard is being destroyed */
    void (*configure)(struct shard *shard);
    bool (*delays_stop)(const struct shard *shard);                 /* it has I/O in flight */
    void (*absorb)(struct shard *shard, const struct shard *ended); /* take over its counters */
    void (*report)(const struct shard *shard, void *out);           /* fill in its part; not aligned */
    /* A client starts to wait, perhaps for this service: WAIT, WAITAOF, SAVE, SESSION WAIT. */
    void (*client_waits)(struct shard *shard, const struct command_wait *wants);
    /* An operation that has ended has run the write of this blocked client. Its partitions are locked. */
    void (*client_was_served)(struct shard *shard, struct session *session);
    /* For WAIT and WAITAOF: the other servers that have the session's changes, as `wants` defines that. */
    int64_t (*count_copies)(const struct node *node, const struct session *session,
                            const struct command_wait *wants);
    int64_t (*count_good_replicas)(const struct node *node);       /* for min-replicas-to-write; any thread */
    bool (*is_durable)(const struct shard *shard, uint64_t epoch); /* for WAITAOF: is this node's WAL? */
    int64_t (*buffered_bytes)(const struct node *node); /* memory that causes no eviction; any thread */
    bool (*lacks_data)(const struct node *node);        /* so that its files are no backup; any thread */
    int64_t (*adjust_clock_us)(const struct node *node, struct io *io, int64_t wall_us); /* any thread */
    void (*free_node)(struct node *node); /* after all shards are destroyed */
    /* A session with SESSION_FOLLOWER belongs to a service, which decides what it may run. */
    const char *(*session_refuse)(struct session *session, const struct command *command);
    void (*session_arrived)(struct shard *shard); /* one has moved to this shard */
    void (*session_ends)(struct session *session);
    bool (*session_outlives_stop)(const struct session *session); /* do not close it with the clients */
    /* The entries above `id` are new (script/libraries.h). All partitions are held. */
    void (*sources_changed)(struct shard *shard, enum source_kind kind, uint64_t id);
    /* Before the handler of a request with COMMAND_SEARCHES, with its locks. False: it has a session.job, and
     * is prepared again after that. The other search commands: see lock_for_index() in dispatch/lock.c. */
    bool (*prepare)(struct command_context *ctx);
    /* How many keys of the index with this name or alias can match these patterns. It needs no lock. */
    enum home_extent (*home_extent)(const struct shard *shard, const struct home_keys *keys,
                                    struct slice index);
    /* A command has changed the session's subscriptions. Locks are held. */
    void (*subscriptions_changed)(struct session *session);
    /* tracking_invalidate() for a client of another node. It must only buffer: locks are held. */
    void (*invalidate_remote)(struct shard *shard, unsigned node, uint64_t client_id,
                              const struct slice *key);
    /* Likewise, for REDIRECT to another node. False: its link has closed. */
    bool (*redirect_remote)(struct shard *shard, const struct tracking_message *message);

    /* ---- the event loop, while the service is active ---- */
    int64_t (*due_us)(const struct shard *shard); /* monotonic; INT64_MAX: nothing is due */
    void (*begin)(struct shard *shard);
    bool (*complete)(struct shard *shard, const struct io_completion *completion); /* true: it was its own */
    void (*before_commands)(struct shard *shard);
    void (*after_commands)(struct shard *shard);
    void (*before_replies)(struct shard *shard);
    void (*background)(struct shard *shard); /* a bounded slice of work; in reverse order, like sinks */
    void (*tick)(struct shard *shard);       /* every 100 ms, or every second on an idle shard */
    void (*end)(struct shard *shard);

    /* ---- commands, while the service is active ---- */
    void (*prefetch)(const struct shard *shard, const struct request *batch, uint32_t count);
    /* Before a write. False: the service has no memory for it. `session` is NULL for a blocked client. */
    bool (*reserve)(const struct shard *shard, const struct session *session,
                    const struct command_context *ctx);
    bool (*may_evict)(const struct shard *shard, const struct partition *partition);
    /* ctx is PUBLISH or SPUBLISH. True: the service has replied, and delivers the message later. */
    bool (*defer_message)(struct command_context *ctx, enum topic_kind kind);
    void (*published)(struct command_context *ctx, enum topic_kind kind); /* ... if none has done that */
    uint64_t (*newest_epoch)(const struct shard *shard);                  /* of the WAL: no change is newer */

    /* The error for all writes, a static string, or NULL. service_review_writes() asks it, active or not. */
    const char *(*write_error)(const struct shard *shard);

    /* ---- while its gate is closed: the error for a command, or NULL ---- */
    bool admits_local_keys; /* a plain request for a partition in ctx->served need not ask (dispatch.c) */
    const char *(*refuse)(const struct shard *shard, const struct session *session,
                          const struct command *command);
    /* True: a command that is not refused waits until the gate opens. */
    bool (*delays)(const struct shard *shard, const struct session *session, const struct command *command);
    /* For scripts and for blocked clients that are about to be served; `flags` are a command's. */
    const char *(*refuse_flags)(const struct shard *shard, uint64_t flags);
    /* May pass a command that is allowed to run to another node. WAITS: the session is blocked.
     * DONE: it has its reply, or is closed. */
    enum service_forward (*forward)(struct shard *shard, struct session *session,
                                    const struct command *command, const struct slice *argv, int argc);
};

/* ---- a service's switches; on the shard's thread, or before it runs ---- */

void *service_state(const struct shard *shard, const struct service *service) __attribute__((pure));
void service_set_active(struct shard *shard, const struct service *service, bool is_active);
/* Activates it on every shard, from its next iteration on and for good. Any thread. */
void service_activate_everywhere(struct node *node, const struct service *service);
void service_set_gate(struct shard *shard, const struct service *service, bool is_closed);
void service_retry_delayed(struct shard *shard); /* the commands that `delays` holds back */
/* Its write_error has changed. If several services have one, the first registered wins. */
void service_review_writes(struct shard *shard);

/* ---- modes in which a service can put the core ---- */

enum shard_mode {
    SHARD_LOADING = 1 << 0,       /* the start-up load: no key expires or is evicted */
    SHARD_MIRRORS = 1 << 1,       /* another server decides which keys expire or are evicted */
    SHARD_IS_REPLICA = 1 << 2,    /* the role that HELLO reports */
    SHARD_INCOMPLETE = 1 << 3,    /* data is missing: blocked clients are not served */
    SHARD_HOLDS_REPLIES = 1 << 4, /* replies get HOLD_SYNC for what they show (shown.h) */
    SHARD_SHARES_TIME = 1 << 5,   /* background work takes half of an iteration */
    SHARD_IS_WOKEN = 1 << 6,      /* a thread that is no shard calls node_knock() */
    SHARD_IS_HOME = 1 << 7,       /* commands on home keys are routed to this node */
    /* Keys may be ranked wrongly for now: they are evicted only from a quarter above maxmemory. */
    SHARD_DEFERS_EVICTION = 1 << 8,
    SHARD_HOLDS_WRITES = 1 << 9, /* the replies to write commands get HOLD_FLUSH */
};

void shard_set_mode(struct shard *shard, enum shard_mode mode, bool is_on);
bool shard_has_mode(const struct shard *shard, enum shard_mode mode) __attribute__((pure));
void shard_skip_expiry(struct shard *shard);              /* no active expiry in this iteration */
void shard_set_time(struct shard *shard, int64_t now_us); /* the wall clock that commands see */
void service_retry_replies(struct shard *shard); /* their holds are judged again, in this iteration */

/* ---- helpers for hooks ---- */

/* Does the command, or one that this EXEC would run, have to wait for the data to be loaded? */
static inline bool service_needs_data(const struct session *session, const struct command *command)
{
    bool is_exec = command->flags & COMMAND_RUNS_QUEUE;
    return (is_exec ? session->multi.lacked_flags : ~command->flags) & COMMAND_LOADING;
}

/* The `user` of an asynchronous file operation on the shard's io. */
struct file_wait {
    void (*done)(struct shard *shard, struct file_wait *wait, int64_t result);
};

/* ---- reports ---- */

/* The parts of all services, as one shard sees them. Plain bytes: it may be copied to any thread. */
struct service_reports {
    uint64_t words[SERVICE_REPORT_WORDS];
};

void service_reports_take(const struct shard *shard, struct service_reports *reports);
/* Copies service->report_bytes to `out`. Any thread. */
void service_reports_read(const struct node *node, const struct service_reports *reports,
                          const struct service *service, void *out);

#endif
