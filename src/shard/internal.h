/* What the files of shard/ share. Nobody else includes it: `make tidy` checks that. */
#ifndef WEFT_SHARD_INTERNAL_H
#define WEFT_SHARD_INTERNAL_H

#include "base/crc.h"
#include "base/heap.h"
#include "base/mutant.h"
#include "shard/claim.h"
#include "shard/clients/gather.h"
#include "shard/control.h"
#include "shard/execute.h"
#include "shard/inspect.h"
#include "shard/service.h"
#include "shard/tracking/tracking.h"
#include "store/evict.h"

#define COMPLETIONS_MAX 256
#define REPLY_POOL_MAX  128 /* buffers */

enum message_kind {
    MESSAGE_SCATTER = 1, /* payload: struct scatter */
    MESSAGE_SESSION,     /* payload: a struct session with its socket in words[0] */
    MESSAGE_SOCKET,      /* words[0]: socket, words[1]: client id, words[2]: unix? */
    MESSAGE_RESHARD,     /* small: phase; words: see reshard.c */
    MESSAGE_FEED,        /* payload: lines for monitors, words[0] bytes; small: some were lost */
    MESSAGE_MONITOR,     /* small: 1 feed me, 0 do not */
};

enum letter_kind {
    LETTER_MESSAGE,  /* somebody published: pubsub.h */
    LETTER_LISTENER, /* a session that listens comes to this shard: pubsub.h */
    LETTER_SERVED,   /* a client has what it waited for: wait.c */
    LETTER_OFFERED,  /* ... or could have it: offers.h */
};

/* Where clients come in. */
struct shard_door {
    struct io_listener *listeners[CONFIG_BIND_MAX];
    int count;
};

struct scatter {
    struct session *session;
    struct scatter *next; /* of the asking shard's that are not answered yet */
    scatter_run *run;
    void *argument;
    void (*release)(void *argument); /* frees what the argument refers to; may be NULL */
    uint16_t asker, count;
    uint16_t asked;             /* next shard to ask */
    bool is_led;                /* shard 0 is asked first, the others when it has answered */
    bool changes_users;         /* its session is answered before it follows the new ones */
    _Atomic uint16_t left;      /* answers still to come, and the conclusion; 0: all is the asker's again */
    scatter_conclude *conclude; /* or NULL */
    struct reply conclusion;
    int64_t gathered_us; /* monotonic: only the conclusion is missing since then; 0: more is */
    bool is_handed_in;   /* to the telemetry actor */
    /* Shard 0's part waits for the disk (disk_wait.h). */
    scatter_run *resume; /* what it runs next in place of `run`; or NULL */
    struct disk_job *job;
    _Atomic bool has_led; /* the other shards may be asked meanwhile */
    struct scatter_part parts[];
};

/* The hooks of struct service that are called only while it is active. */
/* clang-format off */
#define SHARD_ACTIVE_HOOKS(X)                                                                                \
    X(due_us) X(begin) X(complete) X(before_commands) X(after_commands) X(before_replies) X(background)      \
    X(tick) X(end) X(adjust_clock_us) X(prefetch) X(reserve) X(may_evict) X(published) X(newest_epoch)       \
    X(defer_message)
/* clang-format on */

/* For each of them, the set of active services that have it (hooks.h). */
struct shard_hooked {
#define SHARD_HOOK_SET(hook) uint32_t hook;
    SHARD_ACTIVE_HOOKS(SHARD_HOOK_SET)
#undef SHARD_HOOK_SET
};

#define SESSION_ID_CHAINS 2039 /* a prime, since a shard may get every n-th ID */

#define SERVICE_SLOTS 128
#define UNREAD_MAX    (1u << 20) /* bytes of a client's output, unless it has a limit */

struct shard {
    struct node *node;
    struct io *io;
    uint16_t index;
    uint16_t shard_count; /* that serve clients and keep house */
    uint16_t actors;      /* that are alive: at least shard_count, more while leaving ones end */
    bool alone;           /* the only actor: see take.h */
    uint32_t holders;     /* of its sessions: that hold partitions which are marked */
    bool excludes;        /* a script of its has them all, and marks none: node->exclusive */
    bool stopping, stopped;
    struct config config;
    struct acl *acl; /* the users as this shard knows them; a reference */
    struct acl_log acl_log;
    struct store_env env;
    struct prng prng;
    /* The time as commands see it: read at the turn's begin, and again after what took a while (meter.c). */
    int64_t now_us, now_monotonic_us;
    int64_t turn_start_us;             /* monotonic */
    int64_t spins_until_us;            /* monotonic: it does not sleep before */
    struct session *partition_waiters; /* linked by wait_next */
    struct heap_node *wait_deadlines;  /* of waiters: session/waiter.h */
    struct scatter *scatters;          /* of this shard's sessions, not answered yet */
    struct scatter *answering;         /* to which its own answer goes on */
    struct scatter *disk_waiters;      /* ... and for which it waits for the disk, the newest first */
    struct disk_job *disk_job;         /* the one that has begun; or NULL */
    uint64_t mailed;                   /* shards that have got messages in this turn, one bit each */
    uint64_t posted;                   /* ... that have got letters, and are not woken yet */
    struct letter *letters;            /* out of the inbox, and put off: the oldest first */
    uint64_t losses_seen;              /* who listened here at these is closed */
    /* sessions */
    struct session *sessions, *cron_at;                /* where cron goes on; NULL: with the first */
    struct session *sessions_by_id[SESSION_ID_CHAINS]; /* chained by id_next */
    uint32_t session_count;
    struct session_counts client_counts;
    int intake; /* completions that the next turn takes at most */
    struct session *ready, *ready_last;
    struct session *output;
    struct session *pause_waiters, *reshard_waiters, *turn_waiters;
    /* shard 0 only */
    struct shard_door entrances[DOOR_KINDS];
    int64_t tls_warn_at_us; /* when to look whether a certificate ends soon; 0: never */
    uint64_t last_client_id;
    struct reshard *reshard;
    /* execution */
    struct resp_args args;
    struct request requests[BATCH_MAX];
    uint32_t request_count;
    bool script_waits; /* for the next turn */
    bool no_touch;     /* the command that runs now is of a client in CLIENT NO-TOUCH mode; set before
                      dispatch_call */
    struct session *executing;
    struct eval *eval;                   /* script/run.h; NULL: no script has run here */
    int64_t script_told_us;              /* what TIME says in the script; 0: nothing yet */
    int64_t dismissal_warned_us;         /* when an unanswered client was logged last */
    int64_t attack_us, accept_warned_us; /* when somebody's HTTP, a lack of descriptors was logged last */
    char *reply_pool[REPLY_POOL_MAX];
    uint32_t reply_pool_count, reply_buffer_bytes; /* the size of each */
    struct command_context ctx;
    /* By client-output-buffer-limit: more is not kept for a client (0: no limit); who has not read so much
     * waits. */
    size_t reply_limit, unread_max;
    /* MONITOR: sets of shards, one bit each */
    uint64_t monitor_shards; /* have monitors: to be fed */
    uint64_t feed_lost;      /* of these: lines did not fit */
    uint64_t fed_by;         /* have been told to feed this shard */
    struct reply feed[SHARDS_MAX];
    struct session *monitors; /* of this shard */
    /* published messages (pubsub.h) */
    struct publication *unsent, **unsent_last; /* of the unit that runs now */
    struct tracking_shard tracking;
    /* CLIENT PAUSE, as read from the node */
    int64_t pause_until_us; /* 0: none */
    bool pause_writes_only;
    /* memory */
    int64_t uncounted_bytes; /* what it takes more, or less, than it has told the node's budget */
    uint64_t evict_cursor;
    struct evict_pool evict_pool;
    uint32_t free_cursor, decay_cursor;
    uint32_t decays_left, compact_slices; /* of this tick: partitions to visit, and slices of compaction */
    struct shard_defrag {
        int64_t look_us;
        uint64_t surplus_bytes; /* unused beyond the allowance, after its last step */
        unsigned cursor;
    } defrag;
    uint64_t spent_at;           /* what memory.c found nothing to evict at */
    uint64_t arrivals;           /* times that a service has changed data without a command */
    bool memory_is_full;         /* as of the last command, while there is a limit */
    bool evicts_more;            /* did not finish the backlog in this turn */
    struct bitmap256 cuts;       /* partitions that it holds until what was cut there has gone */
    int64_t over_limit_since_us; /* monotonic: memory is above maxmemory in each turn since; 0: it is not */
    /* periodic work */
    int64_t next_cron_us;
    bool stalled;                /* it comes late: what clients have sent meanwhile may be unread yet */
    uint32_t crons, quiet_crons; /* that ran; ... since something happened */
    uint32_t expire_cursor;
    int64_t expire_looked_ms;
    uint64_t turns_at_cron;
    bool more_to_expire;
    bool active_expire_off; /* DEBUG SET-ACTIVE-EXPIRE 0 */
    /* reshard */
    bool is_new;  /* hears nobody but shard 0 yet, and takes no partition */
    bool settles; /* it has heard of another number of actors, and answers when no old question is open */
    bool moving_asked, leaving, dismissed;
    uint32_t move_left, move_cursor;
    struct gather gather;
    /* services: sets of them (hooks.h), and what they have asked for */
    uint32_t active_services, open_sinks, dirty_sinks, early_sinks;
    uint32_t gates;      /* that are closed */
    uint32_t key_gates;  /* ... without those of services with `admits_local_keys` */
    uint16_t modes;      /* enum shard_mode */
    uint8_t full_queues; /* a bit for each enum change_queue that stops clients */
    bool traces;         /* the request that runs is traced (trace.h) */
    struct shard_hooked hooked;
    hold_judge *judges[HOLD_KINDS];
    uint16_t state_offsets[SERVICES_MAX]; /* from the end of this struct */
    struct service_slot {                 /* a cache for service_state() */
        const struct service *service;
        void *state;
    } service_slots[SERVICE_SLOTS];
    const char *misconf;          /* the first write_error; NULL: writes are accepted */
    struct session *gate_waiters; /* service.delays */
    uint64_t shown;            /* SHARD_HOLDS_REPLIES: the newest epoch of the partitions unlocked so far */
    bool has_noted_read;       /* ... which the running request does not show (shown.h) */
    bool is_making_room;       /* it evicts before the running request */
    struct session *held_back; /* sessions whose replies wait for their holds, linked by output_next */
    /* backpressure.c, with `full_queues` */
    uint8_t overfull_queues; /* those that stop replication too */
    int64_t full_since_us;   /* monotonic */
    struct session *queue_waiters;
    /* clients/input_flow.c */
    struct memory_claim input_claim; /* for the large requests of these sessions */
    struct session *input_waiters;
    /* offer_waits.c */
    struct session *offer_waiters;
    bool has_urgent_command;
    /* telemetry (meter.c) */
    struct command_stats *command_stats; /* by command id */
    struct error_stats errors;
    struct stats_span span;
    struct stats_rates rates;
    struct stats_census census, counting; /* by cron's last walk over the sessions; by the one under way */
    int64_t next_sample_us;               /* monotonic (sample.h) */
    uint16_t sample_cursor;
    bool config_is_new;  /* since the last sample */
    bool time_alone;     /* every command */
    bool spares_clients; /* none of them can be evicted, as of the last cron */
    struct slowlog logs[SLOWLOG_KINDS];
    struct hotkeys hot;
    struct census *key_census; /* NULL: there is none */
    int64_t census_at_us;      /* monotonic: its next slice; INT64_MAX: none is due */
    struct latency_series latency[LATENCY_EVENTS];
    struct trace *trace; /* while it `traces` */
    int64_t trace_in;    /* commands until the next one is sampled; 0: none is */
    int64_t notable_us;  /* a command that takes this long is slow; INT64_MAX: none is */
    uint64_t turn_commands, turn_most_commands,
        turn_most_us;                  /* stats.commands at its begin; of one turn: the most */
    uint64_t client_bytes, pool_bytes; /* counted for its sessions (their `weight`) and their buffer pool */
    struct shard_stats stats;
};

/* A proxy waits early even with a limit: its client's node decides whether that is met. */
static inline bool shard_waits_for_reader(const struct shard *shard, const struct session *session)
{
    return session_has_to_read(session, UNREAD_MAX + REPLY_FREE_BYTES) &&
           (session->flags & SESSION_PROXY || session_has_to_read(session, shard->unread_max));
}

/* ---- shard.c ---- */
struct session *shard_take_list(struct session **list); /* empties it: the oldest first, by wait_next */

/* ---- round.c ---- */
void round_run_all(struct shard *shard); /* until no session is ready */

/* ---- dispatch/ ---- */
void dispatch_requests(struct shard *shard); /* those of the round */
/* Answers the command at the head of the session's input, which does not run. */
void dispatch_reply_error(struct shard *shard, struct session *session, const char *error);
/* Runs ctx's handler for `session` with statistics; reply, key and partition are set. */
void dispatch_call(struct shard *shard, const struct session *session, struct command_context *ctx);
/* Is its use of keys kept from eviction's eyes? TOUCH itself is not. */
static inline bool dispatch_no_touch(const struct session *session, const struct command *command)
{
    return UNLIKELY(session->flags & SESSION_NO_TOUCH) && !(command->flags & COMMAND_TOUCHES);
}
/* A scatter command's first call: true when it has asked the shards, false when it has answered at once. */
bool dispatch_ask(struct shard *shard, struct session *session);

/* ---- wait.c: clients that wait for keys ---- */
/* wait_unit_ends(), if this partition is all that it held. */
bool wait_one_ends(struct shard *shard, const struct partition *partition);
/* The command that has waited is at the head of the input again. False: the session waits on, or for a
 * partition. */
bool wait_answer(struct shard *shard, struct session *session);
void wait_step(struct shard *shard);                          /* whose time is over */
void wait_served(struct shard *shard, struct letter *letter); /* another shard has done it */
void wait_offered(struct letter *letter);
/* So many more pushes wait for this reserved key, whose lock is held. Its next waiters get their offers now,
 * so that those pushes do not take a round trip each. */
void wait_offer_ahead(struct shard *shard, struct followed *key, uint64_t pushes);
/* The session leaves this shard, or is closed: it is not blocked any more. */
void wait_interrupt(struct shard *shard, struct session *session);
/* It is closed. False: it waits for a partition first. */
bool wait_forget(struct shard *shard, struct session *session);

/* How many partitions a SCAN with these locks may walk from its cursor on. */
uint16_t dispatch_scannable(const struct bitmap256 *held, const struct slice *argv);

/* ---- offer_waits.c ---- */
bool offer_waits_check(struct shard *shard, const struct request *request);
/* For a request that has its locks. True: it waits, and those that its session held are released. */
static inline bool offer_waits_delay(struct shard *shard, const struct request *request)
{
    return UNLIKELY(atomic_load(&shard->node->reservations) != NULL) && offer_waits_check(shard, request);
}
void offer_waits_step(struct shard *shard); /* at the end of an iteration */

/* ---- script/ ---- */
#define EVAL_FIRST_KEY 3 /* in its arguments */

/* Runs EVAL or one of its sisters, or goes on with it: all partitions are held, or this shard is alone and
 * none is marked. `request` (or NULL) knows the first key's hash and slot: most scripts use no other key.
 * False: it stands still, and the session waits. */
bool eval_run(struct shard *shard, struct session *session, const struct command *command,
              const struct slice *argv, int argc, const struct request *request);
/* Locks only the partitions of its keys, if the script is confined. After EVAL_HAS_KEYS, eval_run() has to
 * follow. */
enum eval_locks { EVAL_HAS_KEYS, EVAL_WAITS, EVAL_NEEDS_ALL };
enum eval_locks eval_lock_keys(struct shard *shard, struct session *session, const struct request *request,
                               const struct slice *argv);
/* Is it proven to use only its declared keys? Any lock is held. */
bool eval_uses_only_its_keys(struct shard *shard, const struct command *command, const struct slice *argv);
const struct command *eval_command(const struct shard *shard); /* EVAL or its sister, while it runs */
/* Partitions that the last script has used, if it has not stood still. */
struct bitmap256 eval_touched(const struct shard *shard);
/* Goes on with the script of a client that has gone, outside of EXEC; see exec_finish. */
bool eval_finish(struct shard *shard, struct session *session);
void eval_step(struct shard *shard);              /* once per turn, after the first script */
bool eval_awaits_disk(const struct shard *shard); /* nothing wakes the shard for that, so it polls */
void eval_forget(struct shard *shard);            /* what SCRIPT FLUSH has emptied */
void eval_free(struct shard *shard);
/* Brings the counts of functions up to date, if their sources have changed and all partitions are free. */
void functions_refresh(struct shard *shard);
void functions_free(struct node *node);
/* The command flags that follow from the flags of the script or function. False: the session waits. */
bool eval_command_flags(struct shard *shard, struct session *session, const struct command *command,
                        const struct slice *argv, uint64_t *flags);
const char *eval_busy_error(const struct shard *shard); /* NULL unless eval_is_busy() */
/* Does a script keep everybody for longer than busy-reply-threshold? */
static inline bool eval_is_busy(const struct shard *shard)
{
    return atomic_load_explicit(&shard->node->script, memory_order_relaxed) & NODE_SCRIPT_BUSY;
}

/* ---- exec.c ---- */
/* Runs (or goes on with) the transaction; its partitions are held. `argv`: EXEC itself, as it was sent.
 * False: waits for a scatter. */
bool exec_run(struct shard *shard, struct session *session, const struct slice *argv, int argc);
/* Before EXEC is admitted: its conditions count as reads of the transaction. False: they are malformed. */
bool exec_note_conditions(struct session *session, const struct slice *argv, int argc);
/* Adds the partitions of the queued commands and of the conditions. */
void exec_partitions(const struct shard *shard, const struct session *session, const struct slice *argv,
                     int argc, struct bitmap256 *out);
/* Goes on with the EXEC of a client that has gone; its scatter is answered. True: it is done, nothing is held
 * any more. False: waits for the next scatter. */
bool exec_finish(struct shard *shard, struct session *session);

/* ---- users.c: who is logged in, and may what ---- */
void users_begin(struct shard *shard);
void users_end(struct shard *shard);
void users_hear(struct shard *shard); /* of new ones */
/* In every turn, and before who has changed users is answered. */
static inline void users_look(struct shard *shard)
{
    if (UNLIKELY(atomic_load_explicit(&shard->node->doors[shard->index].acl, memory_order_relaxed) != NULL))
        users_hear(shard);
}
void users_meet(struct shard *shard, struct session *session); /* it comes from another shard */
/* A script or transaction of it, which no change of rights cuts in two. */
void users_unit_ends(struct shard *shard, struct session *session);
/* Logs in who has proved otherwise who he is (a certificate). False: there is no such user, or he is off; the
 * session is who it was. */
bool users_let_in(struct session *session, struct slice name);
enum users_place { USERS_AT_TOP, USERS_IN_EXEC, USERS_IN_SCRIPT };
#define USERS_REASON_MAX 512
/* May the session, whose user is restricted, run this now? NULL: yes. Else the error, in `text`; it is
 * logged. */
const char *users_refuse(struct shard *shard, const struct session *session, const struct command *command,
                         const struct slice *argv, int argc, enum users_place place,
                         char text[USERS_REASON_MAX]);

/* For a client whose rights were taken away while it waited, in two parts: what it is answered, on the shard
 * that would have served it; and the log, on its own. */
void users_describe_refusal(enum acl_verdict verdict, const struct acl_user *user,
                            const struct command *command, enum users_place place,
                            char text[USERS_REASON_MAX]);
void users_note_refusal(struct shard *shard, const struct session *session, const struct waiter *waiter);

/* ---- mail.c ---- */
/* The next message to `to`, which leaves with the turn; NULL: full, try again in the next one. */
struct message *mail_reserve(struct shard *shard, uint16_t to);
static inline bool mail_has_room(const struct shard *shard, uint16_t to)
{
    return ring_has_room(shard->node->rings[shard->index][to], 1);
}
void mail_publish(struct shard *shard);
void mail_receive(struct shard *shard);
bool mail_is_empty(const struct shard *shard);
/* A letter arrives at once, may come from within a unit, and is never refused. */
void mail_post(struct shard *shard, uint16_t to, enum letter_kind kind, struct letter *letter);
void mail_read(struct shard *shard);         /* all letters but those that have to be put off */
void mail_wake_readers(struct shard *shard); /* of what was posted; nothing is held (T2) */
/* ... or has missed some. */
static inline bool mail_has_letters(const struct shard *shard)
{
    const struct node_door *door = &shard->node->doors[shard->index];
    return shard->letters || !inbox_is_empty(&door->inbox) ||
           atomic_load_explicit(&door->losses, memory_order_relaxed) != shard->losses_seen;
}
bool mail_has_arrived(const struct shard *shard); /* all that it has sent was taken in */

/* ---- scatter.c ---- */
void scatter_send(struct shard *shard, struct scatter *scatter);
void scatter_answer(struct shard *shard, struct scatter *scatter); /* this shard's part */
static inline bool scatter_is_answered(const struct scatter *scatter)
{
    return atomic_load_explicit(&scatter->left, memory_order_acquire) == 0;
}
void scatter_step(struct shard *shard); /* goes on answering and asking; wakes those that are answered */
void scatter_forget(struct shard *shard, const struct session *session); /* it is about to leave the list */
void scatter_free(struct session *session);

/* ---- clients.c: accepting, closing, limits, output ---- */
void clients_configure(struct shard *shard); /* the config has changed */
void clients_accepted(struct shard *shard, io_socket socket, enum shard_door_kind door, int64_t error);
struct session *clients_adopt(struct shard *shard, io_socket socket, uint64_t id, enum shard_door_kind door);
bool listen_has_tls(const struct config *config, enum shard_door_kind door);
void clients_received(struct shard *shard, struct session *session, const struct io_completion *completion);
void clients_sent(struct shard *shard, struct session *session, int64_t result);
void clients_closed(struct shard *shard, struct session *session);
void clients_cut(struct shard *shard, struct session *session); /* closes it: its replies did not fit */
void clients_count_received(struct shard *shard, struct session *session, size_t len);
/* After its tail has grown. False: that is too much, and it has been closed. */
bool clients_limit_input(struct shard *shard, struct session *session);
void clients_flush_output(struct shard *shard);
void clients_release_if_done(struct shard *shard, struct session *session);
void clients_cron(struct shard *shard);
void clients_stop_waiting(struct shard *shard, struct session *session); /* it is about to close or move */
void departure_check(struct shard *shard, struct session *session); /* SESSION_PEER_END: it may wait now */
void dismissal_step(struct shard *shard, struct session *session); /* SESSION_DISMISSED: closes it when due */
void clients_weigh(struct shard *shard, struct session *session);  /* brings client_bytes up to date for it */
void clients_take_session(struct shard *shard, struct session *session, io_socket socket);
void clients_detach_if_quiet(struct shard *shard, struct session *session);
void clients_detached(struct shard *shard, struct session *session, io_socket socket);
/* It is detached, and waits for room, or for the partitions of what it listens to. */
void clients_go_on_moving(struct shard *shard, struct session *session);
/* A session without an output buffer gets one from the pool. */
void clients_provide_buffer(struct shard *shard, struct session *session);
static inline uint64_t clients_pool_bytes(const struct shard *shard)
{
    return (uint64_t)shard->reply_pool_count * shard->reply_buffer_bytes;
}

/* ---- client_eviction.c: maxmemory-clients ---- */
/* A session takes more or less than was counted. */
void client_eviction_weigh(struct shard *shard, struct session *session);
void client_eviction_forget(struct shard *shard, struct session *session); /* it goes */
void client_eviction_step(struct shard *shard);                            /* closes whom it has to */

/* ---- meter.c ---- */
void meter_configure(struct shard *shard); /* the config has changed */
void meter_turn_begin(struct shard *shard);
void meter_turn_end(struct shard *shard);
void meter_cron(struct shard *shard);
#define METER_MUCH_BYTES 32768 /* a command that has moved this much has perhaps taken long */
/* ctx's command was noted in the span, which has come to its `look_at`; or it `is_big`: it has moved much.
 * Its reply begins at `reply_start`. */
void meter_look(struct shard *shard, const struct command_context *ctx, size_t reply_start, bool is_big);
void meter_watch(struct shard *shard); /* every command, until the round ends */
/* Commands of a session come into the round: may one of them be large, or have they waited long? */
static inline void meter_input(struct shard *shard, const struct session *session)
{
    if (UNLIKELY((int64_t)(session->input_len + session->multi.bytes) >=
                     shard->logs[SLOWLOG_LARGE_REQUEST].least ||
                 shard->span.start_us - session->way.received_us >= shard->logs[SLOWLOG_DELAYED].least))
        meter_watch(shard);
}
/* As it is in RESP. */
static inline uint64_t meter_request_bytes(const struct command_context *ctx)
{
    uint64_t bytes = 4 + 6 * (uint64_t)ctx->argc;
    for (int count = ctx->argc; UNLIKELY(count > 9); count /= 10) bytes++;
    for (const struct slice *arg = ctx->argv, *end = arg + ctx->argc; arg < end; arg++) {
        bytes += arg->len + (arg->len > 9);
        for (size_t len = arg->len; UNLIKELY(len > 99); len /= 10) bytes++;
    }
    return bytes;
}
#define METER_STALE_US 1000 /* deadlines are in milliseconds */
void meter_renew_time(struct shard *shard);
/* Before a request: what came before it has perhaps taken a while, as the clock says that was read behind
 * it. */
static inline void meter_check_time(struct shard *shard)
{
    if (UNLIKELY(shard->span.start_us - shard->now_monotonic_us >= METER_STALE_US)) meter_renew_time(shard);
}
/* Times what comes until meter_stop, which returns it; one after the other, not nested. */
int64_t meter_start(struct shard *shard);
int64_t meter_stop(struct shard *shard, struct command_stats *stats);
/* Runs ctx's handler and times it alone. */
void meter_call_alone(struct shard *shard, struct command_context *ctx);
/* ctx's command has just taken `took_us`, here or on another shard: for the command logs and the latency
 * monitor, if they want it; not when it has only begun to wait. */
void meter_notable(struct shard *shard, const struct command_context *ctx, size_t reply_start,
                   int64_t took_us);
void meter_held_back(struct shard *shard, struct session *session); /* its output has waited for the log */
/* A script has ended that began at `began_us` (monotonic); its commands were counted. */
void meter_script(struct shard *shard, const struct command_context *ctx, size_t reply_start,
                  int64_t began_us, bool took_long);
void meter_error(struct shard *shard, const struct reply *reply); /* its last error */
void meter_free(struct shard *shard);
void meter_absorb(struct shard *shard, struct shard *ended); /* takes over what it counted */

/* ---- monitor.c ---- */
/* A command of a session is run, here or elsewhere: a line for all monitors. Only called when there are any.
 */
void monitor_command(struct shard *shard, const struct session *session, const struct command_context *ctx);
/* ... also one that tells of itself before the commands that it runs. */
void monitor_any_command(struct shard *shard, const struct session *session,
                         const struct command_context *ctx);
void monitor_step(struct shard *shard); /* once per turn */
void monitor_fed(struct shard *shard, const struct message *message);
void monitor_feed_to(struct shard *shard, uint16_t to, bool on);
void monitor_add(struct shard *shard, struct session *session); /* a session that is one comes */
void monitor_remove(struct session *session);
void monitor_limit(struct shard *shard, uint16_t count);
void monitor_free(struct shard *shard);

/* ---- notify.c: keyspace events ---- */
void notify_configure(struct shard *shard); /* the config has changed */

/* ---- memory.c ---- */
void memory_count(struct shard *shard); /* tells the node's budget what has changed */
/* The shard's partitions or clients take so much more, or less. */
static inline void memory_change(struct shard *shard, int64_t bytes)
{
    shard->uncounted_bytes += bytes;
    if (UNLIKELY((uint64_t)(shard->uncounted_bytes + MEMORY_UNCOUNTED_MAX) > 2 * MEMORY_UNCOUNTED_MAX))
        memory_count(shard);
}
/* There may be something to evict again. Before what was changed is given back. */
static inline void memory_tell_changes(struct shard *shard)
{
    atomic_store_explicit(&shard->node->doors[shard->index].changes, shard->env.stats.dirty + shard->arrivals,
                          memory_order_relaxed);
}
void memory_count_clients(struct shard *shard, uint64_t bytes); /* what its clients take now */
void memory_decay(struct shard *shard);      /* free pages that nobody reuses go back to the system */
void memory_decay_step(struct shard *shard); /* in each iteration while decays_left */
enum memory_room {
    MEMORY_ROOM,
    MEMORY_BUSY, /* all that could go is in partitions that others hold: one of them is *busy */
    MEMORY_FULL, /* writes have to be refused */
};
/* The bytes above maxmemory; negative: below it. */
static inline int64_t memory_excess(const struct shard *shard)
{
    int64_t total = atomic_load_explicit(&shard->node->budget.used_bytes, memory_order_relaxed);
    return total + shard->uncounted_bytes - (int64_t)shard->config.maxmemory_bytes;
}
static inline bool memory_has_room(const struct shard *shard)
{
    return memory_excess(shard) <=
           atomic_load_explicit(&shard->node->budget.backlog_bytes, memory_order_relaxed);
}
/* Frees and evicts, for a bounded time, out of any partition. This shard must hold none. */
enum memory_room memory_make_room(struct shard *shard, uint16_t *busy);
void memory_turn(struct shard *shard);                     /* once per turn: goes on evicting */
void memory_expire(struct shard *shard, int64_t slice_us); /* what is due; some in every turn */
void memory_free(struct shard *shard, int64_t slice_us);   /* once per turn: large values without keys */
void memory_tell_deadlines(struct shard *shard);           /* to those who keep house */

/* ---- defrag.c ---- */
void defrag_step(struct shard *shard); /* at the end of each iteration; sets QUEUE_PAGES */

/* ---- listen.c ---- */
enum shard_door_kind listen_door_kind(const struct shard *shard, const void *accept_user);
void listen_end(struct shard *shard);

/* ---- secure.c: TLS ---- */
/* Its handshake is done: logs in whom its certificate names, if tls-auth-clients-user says so. */
void secure_let_in(struct session *session);
void secure_warn(struct shard *shard); /* daily: logs it if the certificate ends soon */

/* ---- reshard.c ---- */
void reshard_follow(struct shard *shard, uint16_t phase, const uint64_t *words); /* what shard 0 tells */
void reshard_step(struct shard *shard);
/* Shards that a session can be sent to: a new one is not among them before it has shard 0's configuration. */
uint16_t reshard_reachable(const struct shard *shard);
uint16_t
reshard_serving(const struct shard *shard); /* shards that new clients may be given to; shard 0 only */
/* ---- stopping ---- */
/* Once per turn: goes on with stopping; true when the actor has ended. */
void stop_not_yet(struct shard *shard); /* a session has come */
bool stop_step(struct shard *shard);
/* After a write command. One that has changed nothing waits too, since it vouches for another's change. */
static inline void shard_hold_write(const struct shard *shard, struct session *session)
{
    if (shard->modes & SHARD_HOLDS_WRITES) holds_add(&session->holds, HOLD_FLUSH)->index = 0;
}

#endif
