/* Placement: where the copies of each write are, and what reads must therefore show.
 *
 *     clients.c ─▶ nodes ─▶ ledger.c (what executes), copies.c (what each node has), rest.c (in the end)
 *
 * The ledger knows the dot of each write. A partition's version vector therefore says exactly what it has to
 * contain, and where copies of a write are. Sets of nodes have a bit for each node ID. */
#ifndef WEFT_SIM_APPS_PLACEMENT_PLACEMENT_H
#define WEFT_SIM_APPS_PLACEMENT_PLACEMENT_H

#include "cluster/inspect.h"
#include "shard/node.h"
#include "sim/nemesis/nemesis.h"

#define REUSE_SPANS_MAX 4 /* a partition can be dropped, and come back without its last writes */

/* A version vector, by the index of a start. */
struct seen {
    uint64_t times[NEMESIS_STARTS_MAX];
};

/* An origin: one start of a node, or a new one that the process has taken later (cluster/origins/reuse.h). */
struct node_start {
    struct process *process;
    uint64_t origin;
    uint64_t reused; /* the ended origin with which it has made dots, or 0 */
    /* By tag, the times of these dots, in spans. One begins after `follows`, which the partition had of that
     * origin. Without these the oracles could not tell a write that was lost from one that was removed. */
    struct reuse_span {
        uint64_t follows, first, last;
    } spans[TAGS_MAX][REUSE_SPANS_MAX];
    /* Copies that were destroyed when it ended, or with its disk. */
    int64_t destroyed_us;
    struct seen destroyed[TAGS_MAX];
};

/* What one node has of one tag's partition. */
struct copy {
    struct seen live;       /* in memory, at the last look */
    struct seen durable;    /* at least this survives a power loss */
    struct seen answered;   /* ... and this a kill */
    struct buffer encoded;  /* `live`, as the node exports it */
    struct buffer unsynced; /* of struct unsynced_vector, oldest first */
    uint64_t own_time;      /* of the newest write that this start has made, and has not dropped */
    bool is_own_time_assumed;
    uint64_t dropped_time; /* of its newest write that it has handed over and dropped */
    enum holding state;
    int64_t sealed_us;
};

struct placed_node {
    int start; /* its latest */
    bool has_loaded;
    struct copy copies[TAGS_MAX];
};

struct placed_tag {
    const char *name;
    unsigned partition;
    struct buffer ledger; /* of struct ledger_entry */
    struct seen owed;     /* writes of which no fault has destroyed the last copy */
    uint64_t holders;     /* when the cluster was last at rest */
    bool was_overlooked;  /* since then, a node with data of it was no member for another one */
};

/* A step of a partition from one node to another. */
struct move {
    struct process *process;
    int tag;
    enum holding state;
    int64_t at_us;
};

struct placement {
    struct placed_node nodes[RUN_NODES_MAX];
    struct node_start starts[NEMESIS_STARTS_MAX];
    int start_count, tag_count;
    struct placed_tag tags[TAGS_MAX];
    struct buffer writes; /* of struct ledger_write, by ID */
    struct buffer scratch;
    bool is_strict;            /* no command may fail, and none may miss its client's writes */
    bool is_frozen;            /* no partition may move */
    uint64_t forgotten_living; /* until the cluster is at rest again */
    struct move move;          /* the latest, at which clients and faults aim */
    const struct move *awaited;
};

/* NULL: the run has no cluster, or no applications. */
static inline struct placement *placement_of(const struct run *run)
{
    return run->states[CHECKER_PLACEMENT];
}

static inline struct placed_node *placed(const struct process *process)
{
    return &placement_of(process->run)->nodes[process->index];
}

static inline struct placed_tag *tag_at(const struct run *run, int tag)
{
    return &placement_of(run)->tags[tag];
}

static inline struct crdt *process_crdt(const struct process *process, unsigned partition)
{
    return process->node->cluster->partitions[partition].crdt;
}

static inline const struct placement_map *process_map(const struct process *process)
{
    return cluster_inspect(process->node->cluster).spread->map;
}

#define NOTE_TAG(run, tag, ...)                                                                              \
    do {                                                                                                     \
        if ((run)->options.follow && !strcmp((run)->options.follow, tag_at(run, tag)->name))                 \
            run_note(run, __VA_ARGS__);                                                                      \
    } while (0)

/* ---- copies.c ---- */
bool seen_covers(const struct seen *seen, const struct seen *other);
int copies_writer(const struct process *m, int tag);        /* the start to which its next write belongs */
uint64_t copies_own_time(const struct process *m, int tag); /* of its newest write that it has; 0: none */
void copies_read(const struct process *m, int tag, struct seen *seen);
/* Time stops at such a step; `process` NULL and `tag` -1 match any. False: it has not happened. */
bool placement_await(struct run *run, struct move move, int most_ms);
bool placement_is_moving(const struct run *run);
uint64_t placement_victim(struct run *run,
                          bool is_heir); /* the latest move's node, or one that is assigned it */

/* ---- rest.c ---- */
void rest_await(struct run *run, bool is_compacted); /* ends the run if the cluster does not come to rest */
void rest_check(struct run *run);

/* ---- plots.c, cost.c ---- */
#define PLACEMENT_PLOT_SETTINGS "ledger=3 grace_ms=2500 start_wait_ms=500"
const char *placement_plot_settings(const char *name); /* further ones. NULL: there is no such plot */
void placement_play_plot(struct run *run, const char *name);
void placement_measure(struct run *run); /* prints a row of a table */

/* ---- clients.c: these wait for the replies ---- */
void clients_write(struct process *m, int tag);  /* to each of its keys */
void clients_delete(struct process *m, int tag); /* all of these */
void clients_read(struct process *m, int tag);   /* all of these */
void clients_block(struct process *m, int tag, int seconds);
void clients_use_register(struct process *m, int tag, bool writes);
void clients_use_hot_key(struct process *m, bool writes);
void clients_note_read(const struct process *holder, int tag, uint32_t key); /* of a register */
void clients_note_reset(struct run *run, int tag, uint32_t key);

/* ---- ledger.c ---- */
enum ledger_key { KEY_COUNTER, KEY_SET, KEY_HASH, KEY_LIST, KEY_EXPIRING, KEY_HOT, KEY_REGISTERS };
struct ledger_write {
    int start;             /* on which it has run; -1: it has not */
    int tag;
    uint64_t time, origin; /* of its dot */
    int64_t shown_us;      /* of the hot key: when a holder last had it as the value */
    bool is_late;          /* it was on its way to or from a node while that was forgotten */
    bool was_kept_with_gap; /* by a store */
    uint64_t evictors;     /* the nodes that have evicted its key since, */
    int64_t evicted_us;    /* ... and when the first has */
    uint32_t run;          /* of an increment: the first one in the same running sum */
    bool is_reset;         /* a removal at rest, after which no earlier write may show */
};
void copies_note_answer(struct run *run, const struct ledger_write *write);
uint32_t ledger_new_id(struct run *run);
struct ledger_write *ledger_write(const struct run *run, uint32_t id);
bool ledger_is_newer(const struct run *run, uint32_t id, uint32_t other); /* by last-write-wins */
bool ledger_is_exempt(struct process *holder, int tag, enum ledger_key key);
void ledger_note_gap(struct process *store, struct slice key);
void ledger_note_repair(struct process *m, unsigned partition); /* just before its end */
void ledger_evicted(struct process *m, unsigned partition, int db, struct slice key);
void ledger_executed(struct process *m, const struct executed *executed);
void ledger_look_at_hot_key(struct run *run);
void ledger_note_forgetting(const struct process *forgotten);
uint32_t ledger_pick(struct run *run, int tag, enum ledger_key key); /* an ID that was added; 0: none */

#endif
