/* The simulator for placement: production nodes with a replication factor, in virtual time.
 *
 * It is separate from sim/run/, whose oracles expect a command to run on its client's node.
 *
 *     plan.c ─▶ faults.c or scenarios.c ─▶ machine.c ◀─ clients.c
 *                                              │ what executes, what each node has
 *                                              ▼
 *                                  ledger.c, copies.c, rest.c
 *
 * Keys have one of a few hash tags, so only a few partitions have data. The ledger knows the dot of each
 * write. A partition's version vector therefore says exactly what it has to contain, and where copies of a
 * write are.
 *
 * A run has a process to itself. It frees nothing, and ends at the first finding. */
#ifndef WEFT_SIM_SPREAD_FLEET_H
#define WEFT_SIM_SPREAD_FLEET_H

#include "base/prng.h"
#include "cluster/cluster.h"
#include "shard/node.h"
#include "sim/host/actor.h"
#include "sim/host/caller.h"
#include "sim/io/sim_fault.h"

#define FLEET_NODES_MAX  12 /* but for cost.c */
#define FLEET_SHARDS_MAX 3
#define FLEET_TAGS_MAX   12
#define FLEET_STARTS_MAX 96 /* of all nodes together */
#define CLIENT_BATCH_MAX 6

enum fleet_theme {
    FLEET_FAULTS,   /* anything may happen */
    FLEET_MOVES,    /* only orderly changes: no command may fail, and clients always see their own writes */
    FLEET_RESTARTS, /* only restarts within the grace: no partition may move */
};

enum fleet_storage { STORES_NOTHING, STORES_SNAPSHOTS, STORES_NO_SYNC, STORES_EVERYSEC, STORES_ALWAYS };

struct fleet_plan {
    enum fleet_theme theme;
    int nodes, first_nodes; /* IDs that may be used; those that start at once */
    int shards, tags;
    int factor; /* as configured; 0: all */
    int zones;  /* node N is in zone N % zones; 0: none */
    int grace_ms, start_wait_ms;
    int duration_ms, gap_ms;                  /* of the faults; between two, at most */
    enum fleet_storage storage[ORIGIN_NODES]; /* by node ID */
    int64_t backlog_bytes;                    /* 0: the default */
    int preempt_permille;                     /* of the points at which a shard can lose its CPU */
    bool has_hot_key;                         /* with the first tag */
    bool forgets_living;                      /* CLUSTER FORGET also hits nodes that return */
    bool has_world_faults;                    /* some of `rates` are not 0 */
    bool has_caching;                         /* the clients are those of caching.h, and there is no ledger */
    bool is_standalone;                       /* with these only: the one node is no cluster member */
    uint32_t rates[IO_SIM_FAULT_COUNT];
};

/* A version vector, by the index of a start. */
struct seen {
    uint64_t times[FLEET_STARTS_MAX];
};

/* One start of a node, which is an origin. */
struct fleet_start {
    int node;
    uint64_t origin;
    /* Copies that were destroyed when it ended, or with its disk. */
    int64_t destroyed_us;
    struct seen destroyed[FLEET_TAGS_MAX];
};

/* What one node has of one tag's partition (copies.c). */
struct copy {
    struct seen live;       /* in memory, at the last look */
    struct seen durable;    /* at least this survives a power loss */
    struct buffer encoded;  /* `live`, as the node exports it */
    struct buffer unsynced; /* of struct unsynced_vector, oldest first */
    uint64_t own_time;      /* of the newest write that this start has made, and has not dropped */
    uint64_t dropped_time;  /* of its newest write that it has handed over and dropped */
    enum holding state;
    int64_t sealed_us;
};

struct fleet_thread {
    struct machine *machine;
    enum actor_kind kind;
    void *self; /* NULL: it does not run */
    struct io *io;
    bool has_begun;
    int64_t free_at_us;
    struct fiber *fiber; /* a shard in the middle of an iteration */
};

enum { THREAD_LOG = FLEET_SHARDS_MAX, THREAD_CLUSTER, THREAD_COUNT };

/* A command that waits for its reply. */
struct client_command {
    enum { EXPECTS_ANY, EXPECTS_WRITE, EXPECTS_REGISTER, EXPECTS_HOT, EXPECTS_KEY_COUNT } expects;
    int tags[2];     /* the second is -1 unless it has two keys */
    uint32_t ids[2]; /* of its writes */
    bool sets_register;
};

/* One connection at a time, on its node's machine. It sends a batch, and waits for all replies. */
struct fleet_client {
    struct caller *caller; /* or NULL */
    uint32_t number;       /* of the connection, which names its registers */
    struct client_command commands[4 * CLIENT_BATCH_MAX];
    int count, answered;
    size_t parsed_bytes;
    int64_t sent_us;
    uint32_t written[FLEET_TAGS_MAX]; /* the last acknowledged write to each of its registers; 0: none */
    int read_at[FLEET_TAGS_MAX];      /* the start that last read that register */
};

struct machine {
    struct fleet *fleet;
    int id;
    struct io_world *world;
    struct node *node; /* NULL: it is down */
    struct config *config;
    int start; /* its latest; -1: none */
    struct fleet_thread threads[THREAD_COUNT];
    int64_t paused_until_us;
    int64_t restarts_at_us; /* not earlier, once it is down */
    int64_t commands_at_us; /* when its operator next looks at it */
    bool is_gone;           /* it has no disk, and is not expected back */
    bool retires;           /* it stops for good once it is drained */
    bool has_loaded;
    struct io *io; /* of its callers */
    struct caller *admin;
    struct fleet_client client;
    struct caching_node *caching; /* its clients, if the plan has_caching */
    struct copy copies[FLEET_TAGS_MAX];
};

struct fleet_tag {
    char name[8];
    unsigned partition;
    struct buffer ledger; /* of struct ledger_entry */
    struct seen owed;     /* writes of which no fault has destroyed the last copy */
    uint64_t holders;     /* when the cluster was last at rest */
};

struct fleet_counts {
    uint64_t commands, errors, writes, reads, hot_reads, drops, faults, invalidations, unchecked_rounds;
    uint64_t hash;
};

struct fleet {
    struct fleet_plan plan;
    bool is_verbose;
    const char *followed; /* a tag whose writes and moves are printed, or NULL */
    struct prng faults, schedule, workload;
    struct io_world *world;
    struct fibers *fibers;
    struct fleet_thread *running;
    struct machine machines[ORIGIN_NODES]; /* by node ID */
    struct fleet_start starts[FLEET_STARTS_MAX];
    int start_count;
    struct fleet_tag tags[FLEET_TAGS_MAX];
    struct buffer writes; /* of struct ledger_write, by ID */
    struct buffer scratch;
    uint32_t connections;
    bool has_clients, has_caching_load;
    bool is_strict; /* no command may fail, and none may miss its client's writes */
    bool is_frozen; /* no partition may move */
    bool has_void_write;
    bool has_overlooked_node;  /* a node has not counted another one that has data as a member */
    bool forgets_gone;         /* operators forget the nodes that are gone */
    uint64_t forgotten_living; /* node IDs; the limits of docs/replication.md apply to them */
    int64_t hot_look_us;       /* when the holders' values of the hot key are next noted */
    int64_t hindered_until_us; /* replies may be late until then */
    int64_t cut_until_us[FLEET_NODES_MAX + 1][FLEET_NODES_MAX + 1];
    /* The latest step of a move, at which clients and faults aim. */
    struct fleet_move {
        struct machine *machine;
        int tag;
        enum holding state;
        int64_t at_us;
    } move;
    const struct fleet_move *awaited; /* time stops at such a step; `machine` NULL and `tag` -1 match any */
    bool has_met_awaited;
    struct home_run *home; /* NULL unless the clients are those of home.h; there is no ledger then */
    struct fleet_counts counts;
};

/* NOLINTBEGIN(bugprone-macro-parentheses): `m` is the name in a declaration */
#define FOR_MACHINES(m, fleet)                                                                               \
    for (struct machine *m = (fleet)->machines + 1; m <= (fleet)->machines + (fleet)->plan.nodes; m++)
/* NOLINTEND(bugprone-macro-parentheses) */

static inline int64_t fleet_now_us(const struct fleet *fleet)
{
    return io_sim_now_us(fleet->world);
}

static inline int draw_between(struct prng *prng, int least, int most)
{
    return least + (int)prng_below(prng, (uint64_t)most - (uint64_t)least + 1);
}

static inline bool draw_one_in(struct prng *prng, int count)
{
    return prng_below(prng, (uint64_t)count) == 0;
}

/* From 1 to `most`; short lengths are as likely as long ones. */
static inline int draw_length(struct prng *prng, int most)
{
    while (most > 4 && !draw_one_in(prng, 3)) most /= 2;
    return draw_between(prng, 1, most);
}

static inline uint64_t machine_bit(const struct machine *m)
{
    return UINT64_C(1) << m->id;
}

static inline struct crdt *machine_crdt(const struct machine *m, unsigned partition)
{
    return m->node->cluster->partitions[partition].crdt;
}

/* ---- fleet.c ---- */
struct fleet *fleet_create(uint64_t seed); /* with an empty plan */
void fleet_begin(struct fleet *fleet);     /* by its plan: starts the first nodes */
void fleet_wait(struct fleet *fleet, int ms);
bool fleet_await(struct fleet *fleet, struct fleet_move move, int most_ms); /* false: it has not happened */
void fleet_note(const struct fleet *fleet, const char *format, ...) __attribute__((format(printf, 2, 3)));
void fleet_note_tag(const struct fleet *fleet, int tag, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
_Noreturn void fleet_fail(const struct fleet *fleet, const char *oracle, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* ---- plan.c ---- */
void fleet_draw_plan(struct fleet *fleet, int nodes, bool is_full); /* `nodes` 0: any number */
void fleet_print_plan(const struct fleet *fleet);

/* ---- machine.c ---- */
void machine_start(struct machine *m);
/* `vanishes`: its peers get no reset, and have to notice its silence. */
void machine_crash(struct machine *m, enum io_sim_crash how, bool vanishes);
void machine_wipe(struct machine *m); /* the disk of one that is down */
/* An operator's command, whose reply is ignored. */
void machine_command(struct machine *m, const char *format, ...) __attribute__((format(printf, 2, 3)));
bool machine_serves(const struct machine *m);
const struct placement_map *machine_map(const struct machine *m); /* its newest */
void machines_run(struct fleet *fleet, int64_t until_us);

/* ---- faults.c, scenarios.c, cost.c ---- */
void faults_cut(struct machine *from, struct machine *to, int ms); /* one way */
void faults_tick(struct fleet *fleet);                             /* ends cuts, restarts and retires nodes */
void faults_set_rates(struct fleet *fleet);                        /* of the network, disks and clocks */
void faults_play(struct fleet *fleet);
void faults_heal(struct fleet *fleet);
struct fleet_scenario {
    const char *name;
    int nodes, factor;
    enum fleet_storage storage;
    void (*play)(struct fleet *fleet); /* from a cluster at rest that has data, until the faults are healed */
};
const struct fleet_scenario *scenario_find(const char *name); /* NULL: there is none */
void scenario_plan(struct fleet *fleet, const struct fleet_scenario *scenario);
void cost_measure(uint64_t seed, int nodes, int factor); /* prints a row of a table */

/* ---- clients.c ---- */
void clients_tick(struct fleet *fleet);
void clients_hear(struct machine *m);
/* These six wait for the replies. */
void clients_write(struct machine *m, int tag);  /* to each of its keys */
void clients_delete(struct machine *m, int tag); /* all of these */
void clients_read(struct machine *m, int tag);   /* all of these */
void clients_block(struct machine *m, int tag, int seconds);
void clients_use_register(struct machine *m, int tag, bool writes);
void clients_use_hot_key(struct machine *m, bool writes);
bool clients_are_idle(const struct fleet *fleet);
void clients_audit(struct fleet *fleet); /* of a cluster at rest: reads every key */

/* ---- ledger.c ---- */
enum ledger_key { KEY_COUNTER, KEY_SET, KEY_HASH, KEY_LIST, KEY_EXPIRING, KEY_HOT, KEY_REGISTERS };
struct ledger_write {
    int start; /* on which it has run; -1: it has not */
    uint64_t time;
    bool is_void;     /* it was lost, and its origin's later writes make it look deleted */
    int64_t shown_us; /* of the hot key: when a holder last had it as the value */
    bool is_late;     /* it was still on its way when its node was forgotten */
};
uint32_t ledger_new_id(struct fleet *fleet);
struct ledger_write *ledger_write(const struct fleet *fleet, uint32_t id);
bool ledger_is_newer(const struct fleet *fleet, uint32_t id, uint32_t other); /* by last-write-wins */
void ledger_executed(struct machine *m, const struct command_context *ctx, struct slice reply);
void ledger_look_at_hot_key(struct fleet *fleet);
void ledger_note_forgetting(const struct machine *gone);
uint32_t ledger_pick(struct fleet *fleet, int tag, enum ledger_key key); /* an ID that was added; 0: none */

/* ---- copies.c ---- */
bool seen_covers(const struct seen *seen, const struct seen *other);
void copies_read(const struct machine *m, int tag, struct seen *seen);
void copies_look_at_shards(struct machine *m);
void copies_look_at_log(struct machine *m);
void copies_look_at_placement(struct machine *m);
void copies_look_at_members(struct fleet *fleet);
void copies_process_ends(struct machine *m);
void copies_disk_is_wiped(struct machine *m);

/* ---- rest.c ---- */
void rest_await(struct fleet *fleet, bool is_compacted); /* fails if the cluster does not come to rest */
void rest_check(struct fleet *fleet);

#endif
