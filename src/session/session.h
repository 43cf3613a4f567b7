/* session: one client on the shard that serves it: input, replies, who it is, its transaction, its watches.
 *
 * Input:  bytes of a turn stay in io's buffers and are parsed there. What cannot be finished in the turn
 * (half a
 *         command, or commands behind one that has to wait) is copied to `tail`, and the parser starts
 *         again from there.
 * Output: `out` is what may be sent next, `sending` what io has.
 *
 * A session is touched by its shard's thread only. Its commands run there, one after the other, wherever
 * their keys are (shard/take.h). It may be freed when it holds no partition, no other shard is being asked
 * for it (session_is_quiet), and io has said IO_CLOSED.
 *
 * Invariants
 *  S1 A blocked session executes nothing.
 *  S2 While `sending` is set, those bytes are io's and do not move.
 */
#ifndef WEFT_SESSION_SESSION_H
#define WEFT_SESSION_SESSION_H

#include "acl/acl.h"
#include "base/chain.h"
#include "base/inbox.h"
#include "command/command.h"
#include "io/io.h"
#include "resp/parser.h"
#include "base/bitmap.h"
#include "session/counts.h"
#include "session/fieldsets.h"
#include "session/holds.h"
#include "session/tracking.h"
#include "session/waits.h"

enum session_flag : uint64_t {
    SESSION_AUTHENTICATED = 1ULL << 0,
    SESSION_CLOSE_AFTER_REPLY = 1ULL << 1,
    SESSION_CLOSING = 1ULL << 2, /* io_close was called or the peer is gone */
    SESSION_CLOSED = 1ULL << 3,  /* IO_CLOSED came: freed as soon as it is quiet */
    SESSION_MONITOR = 1ULL << 4,
    SESSION_NO_EVICT = 1ULL << 5,
    SESSION_NO_TOUCH = 1ULL << 6,
    SESSION_REPLY_OFF = 1ULL << 7,
    SESSION_REPLY_SKIP = 1ULL << 8,      /* the command that runs now is not answered */
    SESSION_REPLY_SKIP_NEXT = 1ULL << 9, /* CLIENT REPLY SKIP */
    SESSION_UNIX = 1ULL << 10,
    SESSION_READY = 1ULL << 11,        /* in its shard's ready list */
    SESSION_OUTPUT = 1ULL << 12,       /* in its shard's output list */
    SESSION_MOVING = 1ULL << 13,       /* on its way to another shard */
    SESSION_PEER_END = 1ULL << 14,     /* the peer sends no more; see shard/clients/departure.c */
    SESSION_MONITOR_SOON = 1ULL << 15, /* MONITOR is not answered yet */
    SESSION_RESHARDS = 1ULL << 16,     /* its CONFIG SET shards is under way and not answered yet */
    SESSION_WAITED = 1ULL << 18,       /* the command at the head of its input has a waiter */
    SESSION_MUTE = 1ULL << 17,         /* the peer is gone: what it sent still runs, and nobody is answered */
    SESSION_LISTENS = 1ULL << 19,      /* has subscriptions */
    SESSION_RESTRICTED = 1ULL << 20,   /* its user may not everything */
    SESSION_GUEST = 1ULL << 21,        /* let in without login, as long as nobody needs a password */
    SESSION_BEHIND = 1ULL << 22,    /* its script or transaction goes on with the rights that it began with */
    SESSION_MASTER = 1ULL << 23,    /* runs what this node's master sends (replication/replica/replica.h) */
    SESSION_FOLLOWER = 1ULL << 24,  /* has asked for PSYNC or SYNC (replication/primary/followers.h) */
    SESSION_CONSOLE = 1ULL << 25,   /* came by the HTTP port (shard/clients/console.h) */
    SESSION_TRACED = 1ULL << 26,    /* `trace_parent` is for its next command */
    SESSION_DISMISSED = 1ULL << 27, /* it begins no more commands (shard/clients/dismissal.c) */
    SESSION_PROXY = 1ULL << 28,  /* has no socket: it runs commands for a client of another node (relay.h) */
    SESSION_PARKED = 1ULL << 30, /* the command at the head of its input runs on another node */
    SESSION_PINNED = 1ULL << 31, /* it stays on shard 0, and takes no fast path */
};

/* What the node is to a client, by the port that it has come in by (cluster/sentinel/sentinel.h). */
enum session_role { SESSION_OF_SERVER, SESSION_OF_SENTINEL, SESSION_OF_REPLICA };

#define SESSION_IGNORES_INPUT (SESSION_CLOSING | SESSION_CLOSE_AFTER_REPLY | SESSION_MUTE)
/* Flags that change neither how a command runs nor how it is answered. */
#define SESSION_NEUTRAL (SESSION_READY | SESSION_OUTPUT | SESSION_UNIX | SESSION_NO_EVICT | SESSION_GUEST)

/* A queued command of MULTI; arguments are packed behind it. */
struct session_queued {
    const struct command *command;
    struct slice *argv;
    int argc;
    bool is_answered; /* it has run on another node, and argv[0] is its reply */
};

struct log_chunk;
/* What a unit has changed so far, while it stands still (persist/shard/persist.h). */
struct session_unit {
    struct log_chunk *first, *last;
    struct bitmap256 changed;        /* partitions */
    struct session_untold {          /* the same for other nodes */
        struct session_untold *next; /* of its shard */
        struct log_chunk *first, *last;
        struct bitmap256 changed;
        int64_t since_ms; /* its clock is not older */
        uint64_t change_bytes;
        bool is_suspended, is_open, is_lost, is_bulk;
    } untold;
    struct feed_unit *unfed; /* ... and for followers; malloc'ed, or NULL */
};

struct session_multi {
    struct session_queued *items;
    uint32_t count, capacity;
    uint64_t bytes;            /* of memory, accounted */
    uint64_t any_flags;        /* union of the commands' flags */
    uint64_t lacked_flags;     /* ... and of those that they do not have */
    bool dirty;                /* a command was refused while queueing: EXECABORT */
    bool is_decided;           /* another node has run a part, so nothing may refuse the rest */
    bool running;              /* EXEC has begun; it may wait for other shards */
    bool cut;                  /* ... and its replies did not fit */
    bool closes;               /* ... and its client is closed when it has been answered */
    bool selects;              /* a valid SELECT is queued, */
    uint8_t db;                /* ... so the commands that follow will run in this database */
    uint32_t next;             /* while EXEC runs: the next to run */
    int64_t now_us;            /* ... and its time */
    int64_t told_us;           /* ... and what TIME says in it; 0: nothing yet */
    size_t reply_start;        /* where its reply begins */
    struct follow_ready ready; /* ... and the keys that it has changed for those who wait */
    struct session_unit unit;  /* ... and what the log has to hear of it */
    struct reply aside;        /* while EXEC waits: what it has answered so far */
    uint32_t more;             /* ... and its elements beyond one for each command: SUBSCRIBE a b */
    struct reply later;        /* messages that came while it ran: they stand behind its reply */
};

struct session_watch {
    struct slice name; /* malloc'ed bytes */
    uint64_t hash, token;
    struct partition *partition;
    uint8_t db;
};

/* What it listens to (shard/pubsub/topic.h). */
enum topic_kind { TOPIC_CHANNEL, TOPIC_PATTERN, TOPIC_SHARD_CHANNEL, TOPIC_KINDS };

struct session_subscribed {
    struct chain all;      /* of struct subscription */
    struct letter arrival; /* of the session, to a shard that it moves to */
    uint64_t losses;       /* ... which had lost so many messages then */
    uint32_t counts[TOPIC_KINDS];
    uint64_t bytes;
};

/* In a cluster its messages can take two ways, and have to keep their order (cluster/forward/messages.c). */
struct session_messages {
    uint64_t entry;    /* the index of the log entry with its last one, which may be under way; 0: none */
    bool has_logged;   /* it has ever had such an entry */
    bool has_streamed; /* one may be under way in this node's frames */
    bool need_log;     /* routing has chosen the log for those of the request at hand */
};

/* Of a command that has found a key reserved for a blocked client (shard/offer_waits.c). */
struct session_offer_wait {
    uint32_t version; /* of the slot, when it began to wait */
    uint16_t slot;
    uint8_t count; /* of its waits so far */
    bool only_reads;
};

struct scatter;
struct session_relay;
struct waiter;

/* Work before a command's handler that takes several iterations (shard/headroom.h, service.prepare). */
struct session_job {
    /* Runs without locks. True: it needs them again. NULL: the command keeps its locks meanwhile. */
    bool (*step)(struct shard *shard, struct session_job *job);
    void (*end)(struct shard *shard, struct session_job *job);
};

struct session {
    struct shard *shard;
    struct io_conn *conn;
    struct session *ready_next, *output_next, *all_next, *all_previous, *id_next;
    struct session *wait_next, **wait_link;       /* the list that it waits in, and who points to it there */
    struct session *monitor_next, **monitor_link; /* ... and for its shard's monitors */
    /* execution */
    uint64_t flags;
    uint8_t block; /* enum session_block */
    uint8_t phase; /* enum session_phase */
    uint8_t db;
    bool in_multi;
    uint8_t resp;
    uint16_t waits_for;    /* a partition */
    uint8_t tracking_mode; /* enum tracking_mode */
    bool is_input_paused;  /* shard/clients/input_flow.h */
    bool gathers_all;      /* its script waits for all partitions, and stays with that */
    /* Monotonic: since when it has needed several partitions and has not got them all; or 0. */
    int64_t gathers_since_us;
    struct bitmap256 held;   /* partitions: more than one, or over more than one turn (shard/take.h) */
    struct bitmap256 also;   /* partitions that its command needs beyond those of its keys (wait.c) */
    struct waiter *waiter;   /* of the command at the head of its input; NULL: it does not wait for keys */
    struct scatter *scatter; /* asked, perhaps answered: the command at the head of its input takes it */
    struct session_job *job; /* of this command; or NULL */
    struct migration *migration; /* of the MIGRATE at the head of its input */
    /* input */
    const char *input; /* this turn's bytes, or the tail's */
    size_t input_len, input_at;
    char *tail;
    size_t tail_len, tail_capacity;
    size_t tail_at;      /* bytes of the allocation before it, which have run */
    size_t tail_granted; /* the capacity for which room was made (shard/clients/input_flow.h) */
    struct resp_parser parser;
    /* output */
    struct reply out;
    char *sending;
    size_t sending_left; /* bytes that io has not confirmed, including referenced ones */
    size_t sending_len, sending_at, sending_capacity; /* of the buffer, and how much of it has gone */
    struct io_slice *sending_slices;                  /* for many references; or NULL */
    struct reply_refs sending_refs;                   /* like the buffer, they count until all has gone */
    uint32_t sending_ref_at;                          /* so many of them have gone */
    int64_t sending_since_us;                         /* monotonic: `sending` was handed to io then */
    int64_t over_soft_limit_since_us;
    int64_t dismissed_us; /* monotonic; with SESSION_DISMISSED */
    struct holds holds;
    uint64_t home_written; /* the index of the entry with its last change of home keys; 0: none */
    bool spares_home;      /* its FLUSHALL is a part of one that reaches the home by another way */
    uint64_t logged;       /* the WAL's epoch of its last change; UINT64_MAX: another client has made it */
    uint64_t told;         /* the epoch of its last change, for other nodes (peers.h) */
    bool out_has_report, sends_report; /* a long `out`, `sending` has a reply that the telemetry actor made */
    /* transaction */
    struct session_multi multi;
    struct session_watch *watches;
    uint32_t watch_count, watch_capacity;
    uint64_t watch_bytes; /* of names */
    uint32_t watch_void; /* the first so many count no more: given up, when their partitions are held again */
    struct session_subscribed subscribed;
    struct session_messages messages;
    struct session_offer_wait offer_wait;
    struct fieldsets fieldsets, script_fieldsets; /* of the connection; of the script that it runs */
    struct session_tracking tracking;
    struct follower_wish *wish; /* what it has said by REPLCONF and PSYNC; malloc'ed, or NULL */
    /* identity and statistics */
    /* on its way to another shard */
    io_socket moving_socket; /* IO_SOCKET_NONE unless it is detached already */
    uint16_t moving_to;
    bool detaching;
    bool has_just_moved; /* cron has not looked at it since */
    /* counts.h: a bit for each state in which it is counted, and where; NULL: nowhere */
    uint8_t counted_states;
    struct session_counts *counts;
    uint64_t id;
    bool follows_redirects;        /* CLIENT CAPA redirect */
    bool is_readonly;              /* READONLY */
    bool ignores_slots;            /* it is no Redis Cluster client (cluster/slots/redirect.c) */
    int64_t moved_us;              /* monotonic: when it was last told that its slot map is outdated; or 0 */
    uint8_t role;                  /* enum session_role */
    struct buffer sentinel_topics; /* sentinel_topics.h */
    struct acl_user *user;         /* who it is, also before it is let in; a reference of its own */
    struct slice name, library_name, library_version; /* malloc'ed */
    char address[IO_ADDRESS_MAX], local_address[IO_ADDRESS_MAX];
    int64_t created_us, last_active_us;
    int64_t fd;
    uint64_t commands, bytes_in, bytes_out;
    struct session_traffic { /* of about the last second (clients_cron) */
        int64_t at_us;
        uint64_t calls, in, out; /* commands, bytes_in and bytes_out as they were then */
        uint64_t calls_per_s, in_per_s, out_per_s;
    } traffic;
    struct session_way {              /* where the time of its commands goes (shard/meter/way.h); monotonic */
        int64_t received_us;          /* the input that runs now; 0: it has no connection */
        int64_t stopped_us, woken_us; /* a command has waited for a partition */
        int64_t held_us;              /* since when its output waits for the log; 0: it does not */
        int64_t logged_us;            /* received_us of the last command that was logged as delayed */
        struct way *open;             /* of commands whose replies have not gone */
    } way;
    uint8_t trace_parent[24]; /* CLIENT TRACE: struct span_ids; zeros: none */
    uint64_t weight;          /* what its shard has counted for it */
    uint64_t load;            /* ... and client_eviction.c */
    const struct command *last_command;
    /* in a cluster whose nodes hold different partitions */
    struct session_relay *relay;     /* relay.h; or NULL */
    const struct bitmap256 *visible; /* narrows command_context.visible outside scripts; or NULL */
    struct bitmap256 written;        /* the partitions that it has changed, up to `told` */
    uint64_t awaited_nodes;          /* WAIT counts these nodes; 0: the holders of `written` */
};

struct session *session_create(struct shard *shard, uint64_t id, int64_t now_us);
void session_destroy(struct session *session);
static inline bool session_is_quiet(const struct session *s)
{
    return bitmap_is_empty(&s->held) && !s->scatter && !s->waiter && !s->job && !s->watch_count &&
           !s->subscribed.all.count;
}

static inline void session_end_job(struct session *s)
{
    if (UNLIKELY(s->job != NULL)) s->job->end(s->shard, s->job);
    s->job = NULL;
}

/* Does its command hold all its partitions, while it copies a value or waits for memory? */
static inline bool session_is_preparing(const struct session *s)
{
    return s->job && !s->job->step;
}

/* Has the command at the head of its input begun to run, here or elsewhere? */
static inline bool session_has_begun(const struct session *s)
{
    return s->phase >= SESSION_BEGUN;
}

/* ---- input ---- */
/* Copies what is not executed yet into the tail. False: no memory. */
bool session_keep_input(struct session *session);
/* Appends received bytes to the tail of a session that cannot run now. */
bool session_append_tail(struct session *session, const void *data, size_t len);
void session_drop_tail(struct session *session,
                       size_t done); /* the first `done` bytes of the tail are executed */

/* ---- output ---- */
/* Is more than `max` bytes unread? Then it gets no more replies, and runs nothing, until it has read. */
static inline bool session_has_to_read(const struct session *s, size_t max)
{
    return UNLIKELY(reply_size(&s->out) + s->sending_left > max) && !(s->flags & SESSION_MUTE);
}
uint64_t session_output_bytes(const struct session *session);
/* What it has allocated. Stored values that its replies refer to are counted by their partitions. */
uint64_t session_own_memory(const struct session *session);
/* With those values, which it would keep allocated if their keys were deleted. */
uint64_t session_memory(const struct session *session);

/* ---- transaction ---- */
/* In one piece, malloc'ed, *bytes long. NULL: no memory. */
struct slice *session_copy_arguments(const struct slice *argv, int argc, uint64_t *bytes);
/* `flags`: the command's, or for a script those that follow from its own. */
bool session_queue(struct session *session, const struct command *command, uint64_t flags,
                   const struct slice *argv, int argc);
/* A queued command has run on another node: EXEC only repeats its reply. False: no memory. */
bool session_answer_queued(struct session *session, uint32_t index, struct slice reply);
void session_note_queued_select(struct session *session, struct slice db, int64_t databases);
void session_multi_reset(struct session *session); /* back to no transaction; watches stay */
/* Adds the partitions of watched keys. */
void session_watch_partitions(const struct session *session, struct bitmap256 *out);
/* All partitions of watched keys are held: forgets them. */
void session_unwatch(struct session *session);
/* True when a watched key has changed; their partitions are held. */
bool session_watch_is_dirty(const struct session *session, struct partition *const *partitions);

static inline bool session_asks_for_replica(const struct session *s)
{
    return s->is_readonly || s->role == SESSION_OF_REPLICA;
}

/* RESP2 cannot tell messages from replies: who listens may only change that, PING, QUIT and RESET. */
static inline bool session_only_listens(const struct session *s)
{
    return s->flags & SESSION_LISTENS && s->resp == 2;
}
/* As CLIENT GETREDIR reports it: -1 without tracking, 0 without REDIRECT. */
static inline int64_t session_redirect(const struct session *s)
{
    return s->tracking_mode ? (int64_t)s->tracking.redirect : -1;
}
/* Back to what a new connection is; its subscriptions have ended. */
void session_reset(struct command_context *ctx);

/* ---- who it is (shard/clients/users.c) ---- */
/* As a new connection: the user "default", and let in if he needs no password. */
void session_greet(struct session *session);
bool session_needs_no_password(
    const struct session *session); /* "default": AUTH with one word has no sense */
/* AUTH. False: it is who it was, and the error is replied. */
bool session_authenticate(struct command_context *ctx, struct slice user, struct slice password);

/* Its client is closed when what runs now has been answered: EXEC as a whole. */
static inline void session_end(struct session *session)
{
    if (session->multi.running)
        session->multi.closes = true;
    else
        session->flags |= SESSION_CLOSE_AFTER_REPLY;
}
bool session_is_on_replica(const struct session *session); /* shard/access.c */
/* Does its client run on this machine? */
bool session_is_local(const struct session *session);
/* Replies the error when a client name has bytes that Redis refuses. */
bool session_name_is_valid(struct command_context *ctx, struct slice name);
/* A malloc'ed copy. False: no memory, and the text is as it was. */
bool session_set_text(struct slice *text, struct slice value);

#endif
