/* run: one simulated run, from a plan to a verdict. What its parts share: processes (nodes that run the
 * production code), clients, links (connections of clients as the oracles see them), the scheduler, findings.
 *
 * One thread, virtual time, no global state: runs can follow each other in one process. The first finding
 * ends the run.
 *
 *     sim/plan ─▶ run.c, rounds.c ─▶ sim/host (nodes, scheduler) ─▶ checkers (sim/oracle/checker.h)
 *                       ├─▶ sim/nemesis (faults)
 *                       └─▶ sim/workload (clients), sim/apps
 */
#ifndef WEFT_SIM_RUN_RUN_H
#define WEFT_SIM_RUN_RUN_H

#include <setjmp.h>
#include <stdio.h>

#include "config/config.h"
#include "sim/nemesis/script.h"
#include "sim/oracle/checker.h"
#include "sim/oracle/counts.h"
#include "sim/oracle/kept.h"
#include "sim/oracle/limits.h"
#include "sim/oracle/litmus.h"
#include "sim/oracle/oracle.h"
#include "sim/host/heap.h"
#include "sim/plan/plan.h"
#include "sim/trace/trace.h"

/* Shards and the model both have a `struct value`, so no file sees both: process.c and schedule.c know the
 * shards, link.c and check.c the model. */
#define RUN_SHARDS_MAX 64
/* Other actors stand behind the shards. */
#define RUN_LOG        RUN_SHARDS_MAX
#define RUN_CLUSTER    (RUN_SHARDS_MAX + 1)
#define RUN_ARCHIVE    (RUN_SHARDS_MAX + 2)
#define RUN_TELEMETRY  (RUN_SHARDS_MAX + 3)
#define RUN_HELPER     (RUN_SHARDS_MAX + 4) /* plus an enum node_helper */
#define RUN_HELPERS    3
#define RUN_ACTORS_MAX (RUN_HELPER + RUN_HELPERS)
#define RUN_HTTP_PORT  8379
#define PROCESS_GONE   INT64_MAX /* as `restart_at_us`: it has no disk, and is not expected back */
struct run;
struct model;
struct value;
struct value_arena;
struct op;
struct node;
struct partition;
struct record;
struct fiber;
struct fibers;

/* ---- findings ---- */

struct finding {
    bool found;
    enum oracle oracle;
    int64_t at_us;
    uint64_t step;
    uint64_t op;
    char complaint[3000];
};

/* Records the first finding; later ones are its consequences. No-op when the oracle is switched off. */
void run_fail(struct run *run, enum oracle oracle, const struct trace_place *place, const char *format, ...)
    __attribute__((format(printf, 4, 5)));

/* The same as run_fail(), and ends the run at once. Not on a node's stack. */
_Noreturn void run_abort(struct run *run, enum oracle oracle, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
void run_note(const struct run *run, const char *format, ...) __attribute__((format(printf, 2, 3))); /* if verbose */

/* ---- processes ---- */

struct turn { /* of a shard: the one that stands still in the middle, or the last one */
    struct process *process;
    int shard;
    struct fiber *fiber; /* NULL: none is open */
    bool is_first, is_charged;
    int point;       /* enum node_point, where it stands */
    int64_t stop_us; /* how long it stands still */
    bool may_evict;  /* memory was short when it stopped last: it may have decided then what it does now */
    int64_t preempted_us; /* all its stops together */
};

struct process {
    struct run *run;
    int index, id; /* the latter is one more: its cluster-node-id */
    struct io *app_io; /* of the applications on its machine, while it is up */
    const struct process *twin_of; /* it has the same cluster-node-id, and no clients (plot.c); NULL: its own */
    struct io_world *world;
    struct node *node;
    struct config config;
    struct model *model;
    bool up, has_served;
    uint32_t life;       /* grows with each start */
    bool has_kept_gap;     /* as a store, since any of its starts */
    uint64_t queue_losses; /* since its start, as last read */
    int64_t lost_queue_us; /* when queue_losses last increased */
    uint32_t wiped_life; /* what it had on its disk up to this one is gone */
    bool running[RUN_ACTORS_MAX];
    int shards_end; /* none from here on has run in this life */
    int64_t free_at_us[RUN_ACTORS_MAX], starved_until_us[RUN_ACTORS_MAX], ready_since_us[RUN_ACTORS_MAX];
    uint32_t priority[RUN_ACTORS_MAX];
    int slow_factor[RUN_SHARDS_MAX];
    int64_t slow_until_us[RUN_SHARDS_MAX];
    uint8_t
        unfreed_crons[RUN_SHARDS_MAX]; /* in a row in which large values waited, and no shard knew of them */
    struct gathering {
        const struct session *session; /* not its ID, which is 0 for all proxies */
        int64_t since_us;
        uint16_t waits_for;
    } gathering[64];            /* sessions that need several partitions and wait for one, as last seen */
    bool lying[RUN_ACTORS_MAX]; /* it has announced that it sleeps, and waits */
    struct turn turn[RUN_SHARDS_MAX];
    struct helper {
        struct fiber *fiber; /* NULL: it does not run */
        struct io *io;       /* until the node destroys it */
    } helpers[RUN_HELPERS];
    int64_t paused_until_us, restart_at_us;
    int64_t stop_asked_us;  /* an orderly stop is under way since; 0: none */
    uint64_t stop_held;     /* shards that have said that they are done, and then perhaps stood still */
    struct link *links[64]; /* found lately, by session ID */
    int64_t empty_bytes;    /* accounted when nothing was in it */
    int64_t quiet_since_ms; /* wall clock: no faults since */
    int64_t reloaded_ms;    /* ... DEBUG RELOAD has left out what was dead then; 0: never */
    int64_t clogged_until_us[PLAN_NODES_MAX]; /* what it sends to each; 0: it is not */
    uint64_t differing_keys;                  /* that it had found before it lost some (sim/oracle/digests.h) */
    int64_t clock_error_us; /* sim/oracle/clocks.h */
    int64_t started_us, served_us;         /* of a member, in this life; 0: not yet */
    bool has_met_cluster, met_wrong_clock; /* ... before it served */
    int64_t memory_limit;   /* when last looked at */
    uint64_t limit_tick, room_tick; /* since when that; when was used less */
    int next_shards;                /* at the next start */
    uint64_t turns[RUN_SHARDS_MAX];
    struct statistics *statistics; /* since its start */
    struct figures *figures;       /* sim/oracle/figures.h; NULL: it has no telemetry */
    bool few_keys;
    int64_t executed_us;       /* when it last ran a command */
    int64_t few_keys_us;       /* when hardly any were left, lately; see plan.demands_room */
    bool memory_faults;        /* an allocation may have failed */
    struct partition *failing; /* its slab fails, until */
    int64_t failing_until_us;
    int64_t limited_us; /* when it last had such a partition, or a maxmemory */
    struct limits limits;
    struct evals *evals; /* what scripts have been to it since its start */
    uint64_t busy_tick;  /* when a script was seen last that kept others out with BUSY */
    bool kill_was_tried; /* of the script that stands still */
    struct heap heap, heap_before; /* what it has taken by malloc(); ... when this life began */
    struct kept *kept;             /* NULL: this seed's nodes have no disk */
    struct kept_change made[RUN_SHARDS_MAX]; /* by the command that runs there */
    uint64_t durable;                        /* an epoch that any later start has to find */
    uint64_t flushed;                        /* ... unless the power fails first */
    bool loses_power;                        /* in the crash that is being announced */
    uint32_t log_run;                        /* that was seen last */
    uint64_t log_begins;                     /* with this epoch, a newer one; 0: there is none */
    int64_t loads_until_us;                  /* its start */
    bool is_restored;                        /* and nobody has looked at what it has */
    bool log_failed, dies_again;             /* when last looked at; it dies once more, soon after its next start */
    bool dies_after_write, dies_now;         /* ambush_answered_write() */
    uint32_t unpowered_life;                 /* the last one that a power loss may have taken writes from */
    int64_t dies_at_us;                      /* 0: not by an ambush */
};

struct client *process_operator(const struct process *process);
void process_announce(struct process *process, enum process_event event); /* to the checkers */
void ambush_next_write(struct process *process);
void ambush_answered_write(struct process *process); /* it may be killed at once */
/* What its answer tells may not be told yet. */
bool process_told_early(const struct process *process, const struct op *op);
bool process_configure(struct process *process, struct io *io, int shards);
bool process_start(struct process *process, int shards);
/* `vanish`: its peers get no reset, and have to notice its silence. */
void process_crash_as(struct process *process, enum io_sim_crash how, bool vanish);
void process_crash(struct process *process); /* in a random way */
void process_kill(struct process *process); /* the fault: crashes, and comes back later */
void process_stop(struct process *process); /* asks; the loop goes on until all have stopped */
bool process_has_stopped(const struct process *process);
void process_end(struct process *process); /* destroys a stopped one */
bool process_reap(struct process *process); /* ends one that stops, in the middle of a run; false: not yet */
bool process_serves(const struct process *process);
bool process_has_served(const struct process *process); /* since its start, and it does not stop */
bool process_stores(const struct process *process);     /* anything on its disk */
bool process_is_preempted(const struct process *process); /* some shard, in the middle of an iteration */
int process_db_of(const struct process *process, const struct record *record);
int64_t process_partition_bytes(const struct process *process);
void process_heal_allocation(struct process *process);
void process_note_room(struct process *process);
void process_check_eviction(struct process *process, struct slice key);
void process_faults(struct run *run);      /* lets those happen that are due */
void process_faults_end(struct run *run);  /* heals everything */
void process_check_memory(struct process *process);
void process_check_partition(struct process *process, int number); /* all that is in it, unless it is held */
void process_check_partitions(struct process *process);
bool process_is_paused(const struct process *process); /* by CLIENT PAUSE, or was until a moment ago: nothing expires */
bool process_reclaims(const struct process *process);
void process_check_counts(struct process *process); /* nothing dead is left, and the counts are right */
void process_check_config(struct process *process); /* all shards have the same one */
void process_check_empty(struct process *process, const char *after); /* nothing is accounted any more */
void process_check_heap(struct process *process); /* ... and its control plane has grown by nothing */
int process_shards(const struct process *process);
bool process_reshards(const struct process *process); /* its number of shards is changing */
bool process_may_refuse(const struct process *process, int64_t since_us);
bool process_may_evict(const struct process *process); /* memory is short, as some shard sees it */
/* Mail that was published for a shard that sleeps, and nobody will wake it. */
void process_check_mail(struct process *process, int shard);
bool process_has_mail(const struct process *process, int shard);
int64_t process_memory_limit(const struct process *process);
/* With the setting `policies`, every second node is a store with ample memory. */
bool process_is_store(const struct process *process);
bool process_changes_policy(const struct process *process);
void process_look_at_memory(struct process *process); /* before and after each turn */

/* ---- turns ---- */

/* Begins a shard's turn, or goes on with the one that is open, until it stands still or ends. */
void turn_go_on(struct process *process, int shard);
void turn_whole(struct process *process, int actor, struct io *io); /* of any other thread */
bool turn_is_open(const struct process *process, int shard); /* it stands still in the middle */
void turns_drop(struct process *process);                    /* none of them goes on: the process is dead */
/* By the actor whose turn it is: it has come to an enum node_point, and perhaps stands still there; it waits for
 * the end of another. */
void turn_point(struct process *process, int shard, int point);
void turn_await_end(struct process *process, int shard);

/* ---- helpers.c: threads that block ---- */

int helper_start(struct process *process, int kind, struct io *io, void (*run)(void *), void *argument);
void helper_go_on(struct process *process, int actor); /* until it waits for its io, or ends */
void helpers_forget_io(struct process *process, const struct io *io);
bool helpers_run(const struct process *process);
void helpers_drop(struct process *process); /* the process is dead */

/* ---- scheduler ---- */

/* Gives one turn, or moves time on. False when nothing will ever happen again. */
bool schedule_step(struct run *run, int64_t not_after_us);

/* ---- links: one per connection of a client ---- */

enum op_kind { OP_PLAIN, OP_MULTI, OP_QUEUED, OP_EXEC, OP_DISCARD, OP_HOSTILE };

struct op {
    uint64_t number; /* unique in the run, from 1 */
    size_t index;    /* in its link's ops */
    enum op_kind kind;
    enum workload_family family;
    struct slice *argv; /* one malloc with its bytes */
    int argc;
    bool executed, answered;
    int64_t sent_us, executed_us, answered_us;
    int64_t held_us; /* the run's, when it was sent */
    uint64_t sent_tick, answered_tick; /* of the run's count of such events; 0: never */
    int db;
    uint64_t litmus; /* 1 + the instance that it is of; 0: none */
    uint8_t player;
    bool denied;         /* of a litmus test: refused for want of rights */
    uint64_t stream_end; /* bytes that its client had sent with it */
    uint16_t iterated;   /* calls of the iteration before this one (SCAN and its like) */
    uint64_t published;  /* messages in the run before it ran (listen.c) */
    struct kept_change shown; /* the newest that its answer tells of */
    struct op_write {         /* its last write command, perhaps in a transaction or script */
        bool has_run;
        struct kept_change change; /* that it has made, or else has seen */
    } write;
    char *reply;         /* as executed; malloc'ed */
    size_t reply_len;
};

struct link_watch {
    char *key;
    size_t len;
    int db;
    size_t index; /* of the WATCH in the link's ops */
    uint64_t token;
    bool is_unsure; /* a hash with dead fields: the first command of EXEC itself may remove them */
    bool is_early;  /* by the time of its turn the key has lived, which had died for others already */
};

struct link_selected {
    size_t index; /* of the op */
    int db;
};

struct link {
    struct link *next; /* all of the run, newest first */
    struct process *process;
    uint32_t life;
    int client;
    char address[IO_ADDRESS_MAX];
    uint64_t session_id; /* 0: not seen yet */
    struct op_write write; /* of the op that is running */
    struct op **ops;
    size_t count, capacity;
    uint64_t stream_bytes;            /* of all ops, as they are sent */
    size_t next_execute, next_answer; /* ops before them can no longer run, are answered or will not be */
    size_t answered_end;              /* behind the last one that was answered */
    size_t transaction;               /* index of the next queued op that EXEC runs */
    struct link_selected *selected;   /* what SELECT and RESET have chosen, in the order of their ops */
    size_t selected_count;
    struct link_watch *watches;
    size_t watch_count;
    struct link_topic *topics;     /* listen.c: what it listens to, */
    struct awaited_message *messages; /* and has to hear yet */
    struct link_evals *evals;      /* evals.c: what its script has called */
    bool closed;                /* at the client */
    bool reply_off, reply_skip; /* CLIENT REPLY, as it stands at next_answer */
    bool was_cut;               /* a reply was larger than it may have */
    bool is_monitor, has_monitored, has_listened;
    bool quits;                             /* has sent QUIT */
    bool is_guarded;                        /* listens as a user of a litmus test, who may lose his channels, */
    bool is_deaf;                           /* ... and has lost them */
    bool refused;                           /* was told that there are too many */
    uint64_t written_bytes, received_bytes; /* replies of its commands; what the client got */
    int64_t last_executed_us;
    int64_t waited_until_us; /* a command that may wait for keys was answered then */
    size_t timed;            /* ops before it were judged by their time, or have no answer */
    bool was_slow;         /* did not read for a while */
    int64_t last_heard_us; /* the server has heard of it then or later, for sure: when what was answered last
                              was sent, or the connection was asked for */
};

struct link *link_create(struct run *run, struct process *process, int client);
void links_free(struct run *run);
struct op *link_add(struct run *run, struct link *link, enum op_kind kind, enum workload_family family,
                    const struct slice *argv, int argc);
/* A whole reply came from the server. */
void link_answered(struct run *run, struct link *link, const struct value *value, const char *bytes,
                   size_t len);
size_t link_outstanding(const struct link *link);
/* What the model has at a key, as TYPE says it; NULL: nothing. */
const char *link_type_at(const struct process *process, int db, struct slice key, int64_t now_ms);

/* A command that a shard has executed. */
struct execution {
    uint64_t session_id;
    const char *address; /* of the client */
    const struct slice *argv;
    int argc, db, resp, shard;
    bool in_multi;  /* by EXEC, */
    bool in_script; /* by a script, perhaps of an EXEC */
    bool takes_memory, is_write;
    bool is_cut;        /* its reply was larger than a client may have: the connection ends */
    int64_t used_bytes; /* of the node, after it */
    struct kept_change made, shown; /* the last change of data by it; the newest of what it has seen */
    int64_t now_ms;
    struct slice reply;
};
void link_executed(struct process *process, const struct execution *execution);
/* Is there nothing that writes among what this client has sent and what has not run yet? */
bool link_only_reads(struct process *process, uint64_t session_id);
/* A key, or a field of a hash, was removed because it expired or was evicted. now_ms: by the shard that did it, whose
 * turn may have begun before the clock was set. */
void link_removed(struct process *process, int64_t now_ms, int db, struct slice key, const struct slice *field,
                  bool evicted, struct kept_change change);
/* The server has let a session go that its client had ended: all has run that it had read until then. */
void link_ended(struct process *process, uint64_t session_id, const char *address, uint64_t read_bytes);
void link_process_crashed(struct process *process); /* its data is gone */
void link_process_recovered(struct process *process, uint64_t epoch); /* ... and back, up to there */
/* What the model holds of a database now: at least and at most so many keys, and of them some with a
 * deadline. */
void link_model_counts(const struct process *process, int db, uint64_t *least, uint64_t *most,
                       uint64_t *timed);

/* ---- clients ---- */

enum client_state { CLIENT_AWAY, CLIENT_CONNECTING, CLIENT_OPEN };

struct client {
    struct run *run;
    struct process *process;
    int index;
    bool is_operator; /* sends administration, no workload */
    struct io *io;
    struct io_conn *conn;
    struct link *link;
    enum client_state state;
    int64_t act_at_us, slow_until_us, connecting_since_us, silent_until_us;
    uint32_t connects_life; /* its node's, then: that one may have accepted it */
    struct prng prng;
    uint64_t unit_number;
    struct unit unit;
    char *out, *sending; /* what is to be sent, what is being sent */
    size_t out_len, out_capacity, sending_len, sending_capacity;
    bool is_sending, is_cut;
    bool was_limited; /* its last connection was perhaps closed by a limit */
    int burst_left;   /* units of this burst that are still to be sent */
    struct litmus_game {
        uint64_t instance;
        int left;       /* instances of this round, with that one */
        const char *at; /* in its program; NULL: before its begin */
        bool in_multi;
    } litmus;
    char *in;
    size_t in_len, in_capacity, in_seen;
    bool finished; /* sends no more */
    int unit_at;   /* the unit's next command, after a rest; 0: no unit is half sent */
    bool unit_in_multi;
    bool is_watching; /* was told to say MONITOR: says RESET before anything else */
};

bool client_init(struct client *client, struct run *run, int index, struct process *process);
void client_turn(struct client *client);
void client_free(struct client *client);
void client_cut(struct client *client); /* closes now, whatever is under way */
/* Asks for much and reads nothing until then; or (a query) sends one very large command. */
void client_flood(struct client *client, bool query, int64_t until_us);
void client_hostile(struct client *client); /* sends what is no command, and expects to be closed */
/* One command from outside the workload. False: not connected. */
bool client_say(struct client *client, const char *line);
/* Do faults of this seed break connections without anybody's fault? */
bool client_may_be_broken(const struct client *client);
void client_send(struct client *client, const struct slice *argv, int argc);
/* Was this a call of SCAN or its like? Half of the iterations are followed to their end; the model knows what they
 * owe (sim/model/collections.h), and here they have to end. */
void client_iterate(struct client *client, const struct op *op, const struct value *reply);
/* For litmus.c: a command that is sent with the next flush; whether shrinking leaves out a unit. */
struct op *client_queue(struct client *client, enum op_kind kind, const struct slice *argv, int argc);
void client_flush(struct client *client);
bool client_is_dropped(const struct client *client, uint64_t unit);

/* ---- ambushes: faults that wait for a session to be in a delicate state ---- */

enum ambush {
    AMBUSH_CUT,
    AMBUSH_KILL,
    AMBUSH_HOLD,
    AMBUSH_GATHER,
    AMBUSH_LARGE,
    AMBUSH_STOP,
    AMBUSH_LEAVE,
    AMBUSH_DEAF,
    AMBUSH_CRASH,
    AMBUSHES
};
void ambush_lay(struct run *run, enum ambush ambush);
bool ambush_strike(struct run *run, enum ambush ambush); /* if there is such a session now */
void ambush_rush(struct run *run);                       /* goes on with what a strike has begun */
void ambush_keepers(struct run *run);                    /* of deadlines, where they stand still */
void ambush_logs(struct run *run);                       /* that have just failed, or written half an EXEC */

/* ---- plots: faults of a cluster that follow each other ---- */

struct plot {
    const struct plot_script *script; /* NULL: none is laid, or under way */
    int a, b;                         /* nodes */
    int step, node, round;            /* step -1: it waits until all serve */
    bool has_finished;                /* any one */
    int rushed;                       /* lines */
    int64_t since_us, next_us;        /* when the step began; when it goes on */
    int64_t frozen_until_us;          /* a shard of A that takes a partition stands still until then */
};
bool plot_freezes(const struct process *process);
void plot_lay(struct run *run); /* unless one is */
void plot_go_on(struct run *run);
void plot_end(struct run *run);
bool plot_is_unfinished(const struct run *run); /* the one that the command line names */

/* ---- the run ---- */

/* What shrinking may leave out: the first units of the first clients, a bit each. */
#define RUN_CLIENTS_MAX 64
#define RUN_UNITS_MAX   4096

struct run_options {
    struct plan_options plan;
    bool oracle_off[ORACLES];
    const char *follow; /* a key whose changes are printed; NULL: none */
    bool canary; /* one reply is judged as if it were another: that must be found */
    struct trace *trace;
    FILE *tape; /* what was executed, for oracle 14; NULL: none */
    bool verbose;
    const struct fault_script *script; /* NULL: the seed draws the faults */
    void (*play)(struct run *run);     /* in place of the rounds, once the nodes serve; or NULL */
    void *context;                     /* of the caller of run_start() */
    const uint8_t *dropped_units; /* shrinking: bit client * RUN_UNITS_MAX + unit set: not sent. NULL: none */
    int64_t end_us;               /* shrinking: nothing new is sent after it; 0: as planned */
};

struct run_result {
    uint64_t hash, steps, turns;
    int64_t virtual_us; /* of work under faults: nights and what comes after do not count */
    int64_t night_us;   /* in which nothing happened */
    int64_t end_us;     /* with healing, audit and stop */
    uint64_t commands;  /* answered with anything but an error of refusal */
    uint64_t errors;
    uint64_t process_fired[PROCESS_FAULTS], world_fired[IO_SIM_FAULT_COUNT];
    uint64_t executed[RUN_SHARDS_MAX];
    struct finding finding;
    struct oracle_counts counts;
    uint64_t played[SCRIPT_VERBS_MAX];
    uint32_t units[RUN_CLIENTS_MAX];          /* that clients drew */
    uint64_t undecided;                       /* keys whose history the checker gave up on */
    uint64_t litmus_played[LITMUS_TESTS_MAX]; /* instances played to their end */
};

struct run {
    struct run_options options;
    struct plan plan;
    struct io_world *world;
    struct trace *trace;
    struct process processes[RUN_NODES_MAX];
    int twins; /* that stand behind those of the plan */
    struct client *clients;
    int client_count;
    struct link *links;
    struct prng schedule, faults, points, tuning, workload;
    int64_t next_tuning_us;
    struct fibers *fibers;
    struct turn *turn; /* whose code runs now; NULL: the simulator's own */
    uint64_t op_count, tick;
    uint64_t published; /* messages (listen.c) */
    int64_t start_us;
    bool quiet;                /* nothing is under way but what the operator asks */
    bool night;                /* clients and faults rest */
    int64_t hindered_until_us; /* by faults that make things slow */
    int64_t held_us;           /* for how long shards were held up, all in all: SCHEDULE_HOLD, NODE_MARKS */
    int64_t prompt_us;         /* within which all is answered that nothing hinders; 0: the seed has faults of
                                  which nobody knows when they hinder */
    bool stopping;             /* the end of the run */
    bool healing;              /* no new faults, no new commands */
    uint32_t turn_executed;    /* commands run in this part of a turn */
    int64_t next_fault_us[PROCESS_FAULTS];
    int64_t ambush_until_us[AMBUSHES];
    int64_t next_mayflies_us;
    struct plot plot;
    struct rush { /* all want one key */
        int64_t until_us, next_us;
        struct process *process;
        char key[64];
        size_t len;
    } rush;
    int burst_left, burst_process, burst_shard, round_robin;
    int starved_process, starved_shard;
    struct value_arena *arena;
    int64_t clock_lead_us; /* the most that a wall clock was ahead of virtual time, without its error */
    struct peers *peers; /* NULL: the nodes are no cluster */
    struct writes *writes;
    struct promises *promises;
    struct notches tally;
    struct process *rotten;      /* sim/oracle/digests.h */
    struct io_world *spare_disk; /* sites.h */
    bool has_wrong_time; /* sim/oracle/clocks.h */
    struct depot *depot; /* NULL: they have no archive */
    struct object_store *store; /* the archive of a run with applications, or NULL */
    bool has_load;              /* applications send commands of their own accord */
    int64_t next_tick_us;
    jmp_buf on_finding;
    const struct checker *checkers[CHECKERS + 1]; /* those that apply, then NULL */
    void *states[CHECKERS];                       /* NULL: that checker does not apply */
    struct run_result result;
};

static inline int64_t run_now_us(const struct run *run)
{
    return io_sim_now_us(run->world);
}

static inline struct process *process_at(const struct run *run, int id)
{
    return (struct process *)&run->processes[id - 1];
}

static inline uint64_t process_bit(const struct process *process)
{
    return UINT64_C(1) << process->id;
}

static inline bool process_is_gone(const struct process *process)
{
    return !process->up && process->restart_at_us == PROCESS_GONE;
}

#define FOR_PROCESSES(p, run) for (struct process *p = process_at(run, 1); p < (run)->processes + (run)->plan.nodes; p++)
#define FOR_RUNNING(p, run)   FOR_PROCESSES(p, run) if (p->up)

/* Counts an exemption if it applies, and returns that. */
static inline bool run_exempts(struct run *run, enum exemption exemption, bool applies)
{
    run->result.counts.exempt[exemption] += applies;
    return applies;
}

/* ---- rounds.c ----
 * These let time pass, and do not return after a finding. */
void run_lay_lines(struct run *run, int delay_ms, int kb_per_s); /* between all sites; a rate of 0 is no limit */
void run_wait(struct run *run, int ms);
/* Asks after each step of a thread. False: the time is over. */
bool run_await(struct run *run, int most_ms, bool (*is_met)(const void *context), const void *context);
void rounds_play(struct run *run);
void rounds_play_script(struct run *run);
void rounds_await_nodes(struct run *run); /* until all serve what they are assigned */
void rounds_begin(struct run *run);
void rounds_end(struct run *run);

/* The next moment from `at_us` on at which the seed's clients and faults come together, and a little more. */
int64_t run_rally_us(const struct run *run, int64_t at_us, struct prng *prng);

int64_t run_draw_us(struct run *run, int64_t most); /* the length of a fault */

struct run *run_start(const struct run_options *options); /* for a caller that lets time pass itself */
void run_simulation(const struct run_options *options, struct run_result *result);

/* ---- check.c: what is looked at from outside the clients ---- */
void check_audit_begin(struct run *run); /* clients ask for everything that the models hold */
bool check_restored(struct process *process); /* the same of a node that has loaded its data; false: not yet */
void check_histories(struct run *run);   /* at the end: linearizability and cycles */
void check_removal_begin(struct run *run);
void check_prelude_begin(struct run *run);   /* a few keys with far deadlines */
void check_drill_begin(struct run *run);     /* many keys and fields get deadlines that soon come */
void check_overdue(struct process *process); /* nothing that is dead stays for long */
/* The last that its operator asked for was INFO keyspace: is the answer right? If it is not, `is_last` makes it
 * a finding. */
bool check_keyspace(struct process *process, bool is_last);

#endif
