/* plan: everything that a seed decides before the run begins (swarm testing: each seed draws a subset of
 * commands, types, faults, policies and limits). Command-line options override single draws without shifting
 * the others: each group of draws has a random stream of its own. */
#ifndef WEFT_SIM_RUN_PLAN_H
#define WEFT_SIM_RUN_PLAN_H

#include "sim/io/sim_fault.h"
#include "sim/io/world.h"
#include "sim/plan/settings.h"
#include "sim/workload/workload.h"
#include "types/limits.h"

#define RUN_NODES_MAX    63
#define PLAN_AMPLE_BYTES (256 << 20) /* a maxmemory that no application reaches */
#define PLAN_NODES_MAX   9  /* with random commands */
#define PLAN_SHARDS_MAX  8
#define PLAN_POINTS      9  /* where a shard may stand still: enum node_point of shard/node.h */

enum schedule_policy {
    SCHEDULE_UNIFORM,
    SCHEDULE_PRIORITY, /* PCT: fixed priorities with a few change points (Burckhardt et al. 2010) */
    SCHEDULE_STARVE,   /* one actor runs only when nobody else can, for a while */
    SCHEDULE_NEWEST,   /* who became ready last */
    SCHEDULE_LOCKSTEP, /* round robin */
    SCHEDULE_BURST,    /* the same one again and again */
    SCHEDULE_HOLD,     /* who has mail comes last, now and then for milliseconds */
    SCHEDULE_POLICIES
};
extern const char *const schedule_policy_names[SCHEDULE_POLICIES];

/* What a seed is about, beyond what it draws anyway: plan.c, themes. */
enum theme {
    THEME_NONE,
    THEME_RESHARD, /* one change of the shard count after the other, and stops in the middle */
    THEME_CROWD, /* few keys, many clients at once, commands over shards: they wait for each other's partitions */
    THEME_MEMORY, /* evicting policies at the memory limit, over several shards */
    THEME_LITMUS, /* litmus.h */
    THEME_CALM,   /* no faults: everything is answered at once */
    THEMES
};
extern const char *const theme_names[THEMES];

/* What nodes keep on their disks. */
enum plan_log {
    PLAN_KEEPS_NOTHING,
    PLAN_SAVES, /* images, no log */
    PLAN_LOG_EVERYSEC, /* appendfsync */
    PLAN_LOG_ALWAYS,
    PLAN_LOG_NO,
    PLAN_LOGS
};
extern const char *const plan_log_names[PLAN_LOGS];

/* Faults of processes, memory and clients; those of the simulated world are enum io_sim_fault. */
enum process_fault {
    FAULT_CRASH,          /* the process is gone at once, and comes back with what it has kept, perhaps with other shards */
    FAULT_PAUSE,          /* no turn of any actor for a while */
    FAULT_PAUSE_LONG,     /* ... for minutes */
    FAULT_SLOW_CORE,      /* one shard's turns take many times as long */
    FAULT_STARVE,         /* one shard gets no turn for a while */
    FAULT_MAIL_LATE,      /* a ring is looked at just before a message is published in it */
    FAULT_CLOCK_STEP,     /* the wall clock jumps */
    FAULT_RESHARD,        /* CONFIG SET shards */
    FAULT_ALLOCATION,     /* a partition's slab fails, once or for a while */
    FAULT_MEMORY_EDGE,    /* CONFIG SET maxmemory near what is used, and back */
    FAULT_CLIENT_CUT,     /* a client closes, perhaps inside a command or a transaction */
    FAULT_CLIENT_HOSTILE, /* bytes that are no command */
    FAULT_CLIENT_SLOW,    /* a client does not read for a while */
    FAULT_CLIENT_KILL,    /* CLIENT KILL */
    FAULT_CLIENT_PAUSE,   /* CLIENT PAUSE */
    FAULT_CONFIG,         /* CONFIG SET of modes */
    FAULT_CLIENT_LIMIT,   /* CONFIG SET of what a client may take: maxclients, buffers, idle time; and back */
    FAULT_CLIENT_FLOOD,   /* a client asks for much and does not read, or sends one very large command */
    FAULT_STOP,           /* SIGTERM: an orderly end, whatever is under way; it starts again */
    FAULT_PREEMPT,        /* a shard loses its core in the middle of a turn (turn.c) */
    FAULT_SAVE,           /* BGSAVE and its like */
    FAULT_FORGET,         /* CLUSTER FORGET */
    FAULT_CLOG, /* what one node sends to another one waits */
    FAULT_PLOT, /* faults of a cluster in the order in which they hurt (plot.c) */
    FAULT_DISK_LOST, /* a node with an archive ends, and begins with an empty disk (depot.h) */
    FAULT_OUTAGE,    /* nobody reaches the object store for a while */
    FAULT_RIVAL,     /* another machine takes the archive */
    FAULT_CUT,       /* some nodes of a cluster cannot reach some others (sites.h) */
    FAULT_DISK_SWAP, /* a member begins with an empty, old or cloned disk */
    PROCESS_FAULTS
};
struct process_fault_kind {
    const char *name, *group;
};
extern const struct process_fault_kind process_fault_kinds[PROCESS_FAULTS];

struct plan_options { /* what the command line says; 0 or NULL: as the seed draws */
    uint64_t seed;
    int nodes, shards, clients;
    int64_t duration_us;
    int64_t commands;     /* acknowledged ones, before the run may end */
    uint32_t families;    /* enum workload_family */
    int theme;            /* 1 + enum theme */
    int log;              /* 1 + enum plan_log */
    bool is_cluster, has_archive, has_telemetry, has_spans, is_tuned;
    const char *plot;     /* the only one */
    int skew;             /* 1 + enum workload_skew */
    const char *only[16]; /* faults, or groups of them */
    int only_count;
    const char *without[64];
    int without_count;
    const struct preset *preset; /* of a run with applications; NULL: it has random commands */
    bool is_full;
    char settings[SETTINGS_TEXT_MAX]; /* that override the preset's */
    const char *directives;           /* further options of each node; may be NULL */
    bool has_pieces; /* even small operations go through a temporary file, or by a repair */
    bool usual_limits; /* of types: for a tape that a real server shall answer, too */
};

/* The directives archive-…, and the store. */
struct plan_archive {
    int interval_ms; /* 0: there is none */
    int grace_ms, lease_ms, keep_ms, keep_images, image_after, backlog_bytes, object_bytes;
    size_t page_max;
    int64_t keys_life_us;
    uint64_t seed;
};

struct plan {
    uint64_t seed;
    bool has_apps;            /* sim/apps/, under a script of faults; else random commands, and faults by rates */
    struct settings settings; /* all 0 without them */
    bool checks_internals;    /* after each iteration of a shard */
    enum theme theme;
    bool is_cluster;    /* all nodes take writes to the same data: sim/oracle/peers.h */
    bool has_telemetry; /* the actor runs, and what it says is judged: sim/oracle/figures.h */
    bool has_spans;     /* ... and commands are traced: each span that is begun has to be freed at a stop */
    uint64_t tuning_seed; /* of sim/plan/tuning.h; 0: tunable directives keep their defaults */
    bool is_causal;     /* consistency causal */
    bool is_churn; /* of a cluster: a few seconds in which much is written, and members come and go */
    bool rots;     /* ... in the end one node is made to differ: sim/oracle/digests.h */
    uint8_t compression[PLAN_NODES_MAX]; /* enum config_compression */
    int64_t backlog;    /* cluster-backlog-size; also below the least that the directive allows */
    int start_wait_ms;  /* cluster-start-wait-ms */
    int nodes, clients; /* clients per node */
    int shards[RUN_NODES_MAX];
    bool is_crowd; /* many clients on few shards, of one node */
    int64_t duration_us, commands;
    int64_t night_us; /* in the middle, nobody asks for anything for so long; 0: not in this seed */
    enum schedule_policy policy;
    int turn_cost_us, command_cost_ns;
    int look_cost_us; /* of each look at the clock in a turn: slices of work end before the work does */
    struct workload workload;
    int depth_max;    /* commands of a burst */
    int64_t think_us; /* between bursts, mean */
    int64_t rally_us; /* bursts and faults come at multiples of it, so that they meet; 0: at any time */
    bool dribbles;    /* bursts are sent in pieces */
    int resp3_percent;
    int tls_percent; /* of connections; 0: the servers have no TLS port */
    int64_t maxmemory;       /* 0: none */
    const char *policy_name; /* maxmemory-policy */
    int busy_ms;             /* busy-reply-threshold */
    enum plan_log log, logs[RUN_NODES_MAX]; /* with applications, each node has its own */
    struct plan_archive archive;
    bool saves;              /* after 20 s in which something has changed */
    bool log_fails;          /* disks refuse writes now and then: who waits for the log is closed */
    bool demands_room;       /* a write is refused only when nothing is left that could be evicted */
    int set_ints_max, list_entries_max; /* set-max-intset-entries, list-max-listpack-size; 0: as usual */
    size_t partition_limit;
    uint32_t segment_bytes; /* of the log */
    struct type_limits
        limits; /* of nodes, chunks, segments: small ones make deep structures of few elements */
    uint32_t process_rate[PROCESS_FAULTS];   /* mean events per virtual minute, 0: off */
    uint32_t world_rate[IO_SIM_FAULT_COUNT]; /* per million */
    bool prelude;        /* at the start there is nothing but keys that die in a far time, and nobody spins */
    bool drill_reshards; /* at the end, while keys die, the shard count changes once more */
    uint16_t preempt[PLAN_POINTS]; /* of a thousand times that a shard comes there */
    int preempt_us;                /* it mostly stands still for less than that */
    uint64_t client_seed, process_seed, schedule_seed, points_seed;
};

int64_t plan_burst(const struct plan *plan); /* commands that a client may send at once */
void plan_draw(struct plan *plan, const struct plan_options *options);
/* The whole plan in words, a line each: name, value. */
void plan_describe(const struct plan *plan, void (*line)(void *context, const char *name, const char *value),
                   void *context);

const char *plot_name(int i); /* NULL behind the last one */
void plot_configure(struct plan *plan, const char *name); /* as that plot needs it */

void plan_stream(struct prng *prng, const struct plan *plan, const char *name); /* a stream of its own */
/* May this fault be drawn? 2: it must, as the command line names it. */
int plan_allows(const struct plan_options *options, const char *name, const char *group);

/* No fault touches its clocks. */
bool plan_clock_is_true(const struct plan *plan);
/* A rate for a fault of the network or of a clock, at which a run still makes progress. */
uint32_t plan_draw_rate(enum io_sim_fault fault, struct prng *prng);

#endif
