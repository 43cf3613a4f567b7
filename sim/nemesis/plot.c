/* Plots: faults of a cluster that follow each other in the order in which they hurt. Each is common by itself; that a
 * change reaches only one member, who builds upon it and dies with its maker, is left to chance once in thousands of runs.
 *
 * A plot is a list of steps. Its parts are drawn: A and B are a node each, REST are the others. A twin is one more
 * process with the cluster-node-id of A or B, on a machine of its own. A plot begins when all nodes serve; until it ends no
 * member is ended otherwise, while all other faults go on, and may spoil it. Whatever happens, at its end all ways are open,
 * all nodes are started, and twins are gone.
 *
 * With --plot NAME --only cluster.plot it is a scripted scenario: the run lasts until it is over, and each step has to succeed. */
#include "sim/oracle/clocks.h"
#include "sim/oracle/evals.h"
#include "sim/oracle/peers.h"
#include "sim/oracle/promises.h"
#include "sim/oracle/writes.h"
#include "sim/run/run.h"
#include "sim/nemesis/sites.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/cluster.h"
#include "shard/node.h"
#include "sim/trace/story.h"

#pragma GCC diagnostic ignored "-Wmissing-field-initializers" /* a step names what it needs */

#define LOOK_US     1000
#define RUSH_US     200
#define PATIENCE_US 20000000 /* for what a step waits for */
#define YEAR_US     INT64_C(31536000000000)
#define STEPS_MAX   24
#define HOT         .line = "INCRBY notches %d", .number = 50 /* of a partition that is copied early */

enum part { A = 1, B = 2, REST = 4, NOT_A = B | REST, ALL = A | B | REST, TWIN_A = 8, TWIN_B = 16 };

enum act {
    END,
    WAIT,    /* for so many ms, or up to twice as long */
    AGAIN,   /* from the first step, so many times */
    CLOG,    /* what `who` sends to `whom` waits, */
    PART,    /* ... and the other way, too */
    OPEN,    /* both ways */
    BREAK,   /* their links are reset: what is on its way is lost */
    SAY,     /* a client says the commands of the line, with the number of the plot for %d */
    COUNT,   /* a notch in the tally (sim/oracle/counts.h) */
    FORGET,  /* `whom` */
    KILL,    /* it stays away */
    STOP,    /* the same in an orderly way */
    HALT,    /* it is asked to stop; KILL waits until it has */
    REPLACE, /* its disk is empty */
    BACK_UP, /* its disk is copied, */
    RESTORE, /* ... and it gets that copy */
    HASTEN,  /* its clock is a year ahead from now on */
    START,
    STALL, /* its log, for so many ms */
    PAUSE, /* ... all of it */
    FREEZE, /* a shard of A that takes a partition within so many ms stands still until they have passed */
    LOST,   /* it must have given up its link to `whom` by now */
    /* These wait: */
    REPAIRS,
    SERVES, /* meanwhile B gets the line so many times, with the next number for %d */
    LEARNS, /* all notches that `whom` has */
    DROPS,  /* changes that wait for their causes */
    HANDS,  /* a session token to the first of `whom`, until that has answered SESSION WAIT (sim/oracle/promises.h) */
    SHOWS,  /* the copy of the tally (sim/oracle/counts.h) */
};

static const struct plot_script {
    const char *name;
    int nodes; /* at least */
    enum { NEEDS_LOG = 1, NEEDS_TIME, NEEDS_OWN_DISK /* and no archive */, NEEDS_FAULTY_CLOCK /* at A */ } needs;
    struct step {
        enum act act;
        uint8_t who, whom; /* sets of enum part */
        int number;
        const char *line;
    } steps[STEPS_MAX];
    int twins;
    /* Only for `staged`: */
    bool is_causal;
    int64_t backlog; /* 0: as drawn */
} scripts[] = {
    /* A node dies whose last write has reached only one peer. The others go on replicating without it. */
    {"survivors", 3, 0,
     {{CLOG, A, REST}, {COUNT, A}, {WAIT, .number = 20}, {COUNT, B}, {KILL, A}, {BREAK, A, REST}, {OPEN, A, REST}, {COUNT, NOT_A},
      {WAIT, .number = 20}, {LEARNS, NOT_A, NOT_A}}},
    /* A change is lost with the only one who has built upon it. */
    {"lost", 3, 0,
     {{CLOG, A, REST}, {COUNT, A}, {SAY, A, .line = "HSET orphan%d a 1"}, {WAIT, .number = 20}, {COUNT, B},
      {SAY, B, .line = "HSET orphan%d b 1"}, {WAIT, .number = 20}, {KILL, A | B}, {BREAK, A, REST}, {OPEN, A, REST}}},
    /* The same, and both come back while the others cannot reach each other. */
    {"waiting", 4, 0,
     {{CLOG, A, REST}, {COUNT, A}, {WAIT, .number = 20}, {COUNT, B}, {WAIT, .number = 20}, {KILL, A | B}, {BREAK, A, REST},
      {OPEN, A, REST}, {PART, REST, REST}, {START, A | B}, {WAIT, .number = 250}, {BREAK, A | B, REST}, {WAIT, .number = 400}}},
    /* A node's next start overtakes its last one. */
    {"overtaken", 3, 0,
     {{CLOG, A, REST}, {COUNT, A}, {WAIT, .number = 20}, {CLOG, B, REST}, {KILL, A}, {BREAK, A, REST}, {OPEN, A, REST}, {START, A},
      {SERVES, A}, {COUNT, A}, {WAIT, .number = 20}}},
    /* Who has a node's last changes is away when it returns. */
    {"witness", 3, 0,
     {{CLOG, A, B}, {COUNT, A}, {WAIT, .number = 20}, {PART, REST, A | B}, {KILL, A}, {BREAK, A, NOT_A}, {OPEN, A, B}, {START, A},
      {SERVES, A}, {COUNT, A}, {WAIT, .number = 50}}},
    /* The same, and a third node passes on an old report of the absent one, which lacks those changes. */
    {"hearsay", 3, NEEDS_OWN_DISK,
     {{COUNT, A}, {WAIT, .number = 250}, {LEARNS, NOT_A, A}, {CLOG, A | REST, B}, {COUNT, A}, {WAIT, .number = 20},
      {PART, REST, A | B}, {KILL, A}, {REPLACE, A}, {BREAK, A, NOT_A}, {OPEN, A, B}, {START, A}, {SERVES, A}, {WAIT, .number = 100},
      {COUNT, A}, {WAIT, .number = 50}}},
    /* A node's last increment is still on its way to one peer, while the node returns without it and counts on. */
    {"straggler", 3, NEEDS_OWN_DISK,
     {{COUNT, A}, {WAIT, .number = 250}, {LEARNS, NOT_A, A}, {CLOG, A, NOT_A}, {COUNT, A}, {WAIT, .number = 20}, {KILL, A},
      {REPLACE, A}, {BREAK, A, REST}, {OPEN, A, REST}, {START, A}, {SERVES, A}, {WAIT, .number = 1200}, {CLOG, REST, B},
      {COUNT, A}, {WAIT, .number = 20}, {OPEN, A, B}, {WAIT, .number = 100}}},
    /* Two nodes that cannot reach each other get each other's writes through a third. */
    {"relay", 3, 0,
     {{PART, A, B}, {BREAK, A, B}, {COUNT, A | B}, {WAIT, .number = 20}, {LEARNS, A | B, A | B}}},
    /* A node is stopped while it catches up, with writes that only its disk has. */
    {"interrupted", 2, NEEDS_LOG,
     {{PART, A, NOT_A}, {COUNT, ALL}, {WAIT, .number = 100}, {STOP, A}, {BREAK, A, NOT_A}, {COUNT, B}, {OPEN, A, NOT_A}, {START, A},
      {REPAIRS, A}, {STOP, A}, {START, A}, {SERVES, A}}},
    /* A node restarts while it is cut off, and serves. */
    {"alone", 2, 0,
     {{PART, A, NOT_A}, {KILL, A}, {BREAK, A, NOT_A}, {START, A}, {SERVES, A}, {COUNT, ALL}, {WAIT, .number = 20}, {OPEN, A, NOT_A},
      {LEARNS, ALL, ALL}}},
    /* One side of a long split renews a session, which expires on the other. */
    {"renewed", 2, NEEDS_TIME,
     {{SAY, A, .line = "SET session%d user PX 3000"}, {WAIT, .number = 20}, {LEARNS, NOT_A, A}, {PART, A, NOT_A},
      {SAY, A, .line = "EXPIRE session%d 100000"}, {COUNT, ALL}, {WAIT, .number = 8000}, {BREAK, A, NOT_A}, {OPEN, A, NOT_A},
      {LEARNS, ALL, ALL}}},
    /* A node starts with a clock that is a year ahead. Keys with a TTL must outlive that. */
    {"early", 3, NEEDS_FAULTY_CLOCK,
     {{SAY, A, .line = "SET {early}a%d 1 EX 100000"}, {WAIT, .number = 100}, {KILL, A}, {HASTEN, A},
      {SAY, B, .line = "SET {early}b%d 1 EX 100000"}, {START, A}, {SERVES, A}, {WAIT, .number = 100}}},
    /* A node stays dead for long. */
    {"dead", 2, NEEDS_TIME,
     {{KILL, A}, {WAIT, .number = 8000}, {START, A}, {SERVES, A}, {LEARNS, A, NOT_A}}},
    /* A repair does not reach the WAL. */
    {"unlogged", 2, NEEDS_LOG,
     {{CLOG, A, NOT_A}, {COUNT, A}, {WAIT, .number = 50}, {KILL, A}, {BREAK, A, NOT_A}, {OPEN, A, NOT_A}, {START, A}, {REPAIRS, A},
      {STALL, A, .number = 400}, {WAIT, .number = 150}, {KILL, A}}},
    /* A node is forgotten while it writes alone. */
    {"forgotten", 2, 0,
     {{PART, A, NOT_A}, {BREAK, A, NOT_A}, {COUNT, A}, {WAIT, .number = 20}, {FORGET, B, A}, {WAIT, .number = 500},
      {OPEN, A, NOT_A}, {LEARNS, ALL, ALL}}},
    /* Two parts forget each other. */
    {"split", 2, 0,
     {{PART, A, NOT_A}, {COUNT, A | B}, {FORGET, A, NOT_A}, {FORGET, B, A}, {WAIT, .number = 50}, {BREAK, A, NOT_A},
      {OPEN, A, NOT_A}, {LEARNS, ALL, ALL}}},
    /* Edits that come late meet a newer SET or DEL. */
    {"edits", 2, 0,
     {{PART, A, B}, {SAY, A, .line = "PFADD seen%d a"}, {SAY, A, .line = "APPEND text%d a"}, {WAIT, .number = 20},
      {SAY, B, .line = "SET text%d b"}, {SAY, B, .line = "PFADD seen%d b"}, {SAY, B, .line = "DEL seen%d"}, {WAIT, .number = 20}}},
    /* A counter is hot while it is repaired. */
    {"hot", 2, 0,
     {{KILL, A}, {START, A}, {SERVES, A, HOT}, {AGAIN, .number = 2}}},
    /* Keys expire while they are repaired. */
    {"mayflies", 2, 0,
     {{STOP, A}, {START, A}, {SERVES, A, .line = "SET mayfly%d 1 PX 1", .number = 500}}},
    /* A node joins and writes while another one stands still in the middle of its repair. */
    {"crossing", 3, 0,
     {{STOP, B}, {KILL, A}, {START, A}, {REPAIRS, A}, {PAUSE, A, .number = 2600}, {START, B}, {SERVES, B}, {SAY, B, .line = "INCR early:12"},
      {SERVES, A}}},
    /* What only one node has is in its snapshot, and no longer in its WAL. */
    {"saved", 2, NEEDS_LOG,
     {{CLOG, A, NOT_A}, {COUNT, A}, {WAIT, .number = 100}, {SAY, A, .line = "BGREWRITEAOF"}, {WAIT, .number = 300}, {KILL, A},
      {BREAK, A, NOT_A}}},
    /* A fraction comes late, and would not be rounded away if it were added last. */
    {"fractions", 2, 0,
     {{PART, A, NOT_A}, {SAY, A, .line = "INCRBYFLOAT fraction%d 0.5"}, {WAIT, .number = 5}, {SAY, B, .line = "INCRBYFLOAT fraction%d 1e30"},
      {SAY, B, .line = "INCRBYFLOAT fraction%d -1e30"}, {WAIT, .number = 2}, {AGAIN, .number = 20}}},
    /* A machine is replaced. */
    {"replaced", 2, NEEDS_LOG,
     {{KILL, A}, {REPLACE, A}, {WAIT, .number = 100}}},
    /* An old disk comes back, with a key that has been deleted since. */
    {"restored", 2, NEEDS_OWN_DISK,
     {{SAY, A, .line = "SADD old%d a"}, {COUNT, A}, {WAIT, .number = 1000}, {BACK_UP, A}, {SAY, B, .line = "DEL old%d"}, {COUNT, A},
      {WAIT, .number = 1000}, {KILL, A}, {RESTORE, A}, {START, A}, {SERVES, A}, {COUNT, A}}},
    /* A node starts alone on a clone of another's disk, and both count on. */
    {"cloned", 2, NEEDS_OWN_DISK,
     {{COUNT, ALL}, {WAIT, .number = 1000}, {BACK_UP, B}, {KILL, A}, {RESTORE, A}, {PART, A, NOT_A}, {START, A}, {SERVES, A},
      {COUNT, A | B}, {WAIT, .number = 50}}},
    /* An origin begins and ends while a member is away. */
    {"short", 3, 0,
     {{PART, REST, A | B}, {KILL, A}, {START, A}, {SERVES, A}, {COUNT, A}, {WAIT, .number = 20}, {KILL, A}, {BREAK, REST, A | B},
      {START, A}, {WAIT, .number = 20}}},
    /* A node starts twice, and each time reaches only one of two parts. */
    {"reborn", 3, 0,
     {{PART, REST, A | B}, {KILL, A}, {BREAK, REST, A}, {START, A}, {SERVES, A}, {COUNT, A}, {WAIT, .number = 20}, {KILL, A},
      {BREAK, A, NOT_A}, {PART, A, B}, {OPEN, A, REST}, {START, A}, {SERVES, A}, {COUNT, A}, {WAIT, .number = 20}}},
    /* Two processes with one cluster-node-id start at once. */
    {"twins", 3, 0,
     {{KILL, A}, {PART, A, REST}, {PART, TWIN_A, B}, {START, A | TWIN_A}, {WAIT, .number = 1500}, {COUNT, A}, {OPEN, A, REST},
      {OPEN, TWIN_A, B}, {WAIT, .number = 500}},
     .twins = 1},
    /* A twin starts while its node is out of reach. */
    {"usurper", 2, 0,
     {{PART, A, NOT_A}, {BREAK, A, NOT_A}, {START, TWIN_A}, {SERVES, TWIN_A}, {COUNT, A}, {OPEN, A, NOT_A}, {WAIT, .number = 500}},
     .twins = 1},
    /* Most machines are replaced while the old ones still run. */
    {"doubles", 3, NEEDS_TIME,
     {{START, TWIN_A | TWIN_B}, {WAIT, .number = 5000}},
     .twins = 2},
    /* All nodes end at once, */
    {"blackout", 2, 0,
     {{COUNT, ALL}, {WAIT, .number = 1}, {KILL, ALL}, {START, ALL}, {SERVES, ALL}}},
    /* ... in an orderly way, but for one, */
    {"shutdown", 2, 0,
     {{COUNT, ALL}, {HALT, NOT_A}, {WAIT, .number = 1}, {KILL, A}, {KILL, ALL}, {START, ALL}, {SERVES, ALL}}},
    /* ... while none reaches another, */
    {"islands", 2, NEEDS_LOG,
     {{PART, ALL, ALL}, {COUNT, ALL}, {WAIT, .number = 150}, {KILL, ALL}, {BREAK, ALL, ALL}, {OPEN, ALL, ALL}, {START, ALL},
      {SERVES, ALL}}},
    /* ... while one only listens, and knows that it is cut off, */
    {"dusk", 2, NEEDS_LOG,
     {{CLOG, A, NOT_A}, {COUNT, ALL}, {WAIT, .number = 100}, {PART, A, NOT_A}, {BREAK, A, NOT_A}, {WAIT, .number = 150}, {HALT, ALL},
      {KILL, ALL}, {BREAK, ALL, ALL}, {OPEN, ALL, ALL}, {START, ALL}, {SERVES, ALL}}},
    /* ... and again, while they come back. */
    {"flicker", 2, NEEDS_LOG,
     {{PART, A, NOT_A}, {COUNT, ALL}, {WAIT, .number = 30}, {KILL, ALL}, {BREAK, ALL, ALL}, {OPEN, ALL, ALL}, {START, ALL},
      {REPAIRS, B}, {WAIT, .number = 30}, {KILL, ALL}, {START, ALL}, {SERVES, ALL}}},
    /* A node starts again and again; a member hears late of its last two origins. */
    {"phoenix", 2, 0,
     {{KILL, A}, {START, A}, {SERVES, A, HOT}, {COUNT, A}, {WAIT, .number = 150}, {AGAIN, .number = 4},
      {CLOG, A, REST}, {KILL, A}, {START, A}, {SERVES, A}, {CLOG, B, REST}, {COUNT, A}, {WAIT, .number = 20}, {KILL, A},
      {BREAK, A, REST}, {OPEN, A, REST}, {START, A}, {SERVES, A}, {COUNT, A}, {WAIT, .number = 20}}},
};

/* A and B are cut off from each other, and write to the same keys of every type. B's writes are the newer ones. */
#define N "%1$d "
#define CONFLICTS \
    {SAY, A, .line = "SET text" N "0;SET log" N "0;SET bits" N "0;SET ttl" N "0;SET kept" N "0 EX 90000;SET late" N "0;" \
                     "INCRBY sum" N "5;INCRBY reset" N "5;SADD set" N "a b;ZADD scores" N "1 a 2 b;RPUSH list" N "a b;" \
                     "RPUSH queue" N "a;RPUSH trim" N "a b c;XADD stream" N "1-1 f v;PFADD hll" N "a;" \
                     "HSETEX fields" N "PX 500 FIELDS 1 a 1;HSET fields" N "b 1;COPY fields" N "copy" N "REPLACE"}, \
    {WAIT, .number = 100}, {PART, A, NOT_A}, \
    {SAY, A, .line = "SET text" N "a;APPEND log" N "a;SETBIT bits" N "6 1;EXPIRE ttl" N "80000;SET gone" N "a;" \
                     "INCRBY sum" N "1;INCRBY reset" N "1;ZADD scores" N "3 a;LSET list" N "0 x;RPUSH queue" N "x;" \
                     "LINSERT trim" N "AFTER a x;XADD stream" N "9-1 f v;XDEL stream" N "9-1;PFADD hll" N "b;" \
                     "SADD type" N "a;SELECT 1;SET flushed" N "a;SELECT 0"}, \
    {WAIT, .number = 50}, \
    {SAY, B, .line = "SET text" N "b;APPEND log" N "b;SETBIT bits" N "7 1;EXPIRE ttl" N "90000;DEL gone" N "reset" N "none;" \
                     "INCRBY sum" N "2;SREM set" N "a;ZREM scores" N "a;LSET list" N "0 y;RPUSH queue" N "y;" \
                     "LTRIM trim" N "2 2;XADD stream" N "2-1 f v;PFADD hll" N "c;HSET type" N "a 1;EXPIRE late" N "90000;" \
                     "SELECT 1;FLUSHDB;SELECT 0"}, \
    {WAIT, .number = 100}
#define RESTART_ALL {HALT, ALL}, {KILL, ALL}, {BREAK, ALL, ALL}, {OPEN, ALL, ALL}, {START, ALL}, {SERVES, ALL}

/* These need a certain configuration, so they run only by name. */
static const struct plot_script staged[] = {
    /* Conflicting writes meet in the replication stream, after a cut in which compaction has run, */
    {"streamed", 2, NEEDS_TIME,
     {CONFLICTS, {BREAK, A, NOT_A}, {WAIT, .number = 4000}},
     .backlog = 256 << 20},
    /* ... in a replay of the WAL, */
    {"replayed", 2, NEEDS_LOG,
     {CONFLICTS, {OPEN, A, NOT_A}, {WAIT, .number = 300}, RESTART_ALL},
     .backlog = 256 << 20},
    /* ... and in a repair between nodes that have loaded snapshots, which is then replayed. */
    {"repaired", 2, NEEDS_LOG,
     {CONFLICTS, {SAY, ALL, .line = "BGREWRITEAOF"}, {WAIT, .number = 300}, RESTART_ALL, {WAIT, .number = 1000}, RESTART_ALL},
     .backlog = 256 << 20},
    /* An effect arrives long before its cause, which is in another partition. */
    {"effect", 3, 0,
     {{CLOG, A, REST}, {COUNT, A}, {WAIT, .number = 20}, {LEARNS, B, A}, {SAY, B, .line = COUNTS_COPY_TALLY}, {SHOWS, REST}},
     .is_causal = true},
    /* A node's last increment waits for its cause on one peer, while the node returns without it and counts on. */
    {"held", 3, NEEDS_OWN_DISK,
     {{COUNT, A}, {WAIT, .number = 250}, {LEARNS, NOT_A, A}, {CLOG, REST, B}, {CLOG, A, REST}, {SAY, REST, .line = "SET cause%d 1"},
      {WAIT, .number = 5}, {COUNT, A}, {WAIT, .number = 5}, {KILL, A}, {REPLACE, A}, {BREAK, A, NOT_A}, {OPEN, A, REST}, {START, A},
      {SERVES, A}, {WAIT, .number = 50}, {COUNT, A}, {WAIT, .number = 20}},
     .is_causal = true},
    /* A token stands for a write that its node has loaded from disk, and that no frame brings. */
    {"loaded", 2, NEEDS_LOG,
     {{PART, A, NOT_A}, {COUNT, A}, {WAIT, .number = 100}, {KILL, A}, {BREAK, A, NOT_A}, {START, A}, {SERVES, A},
      {SAY, A, .line = "SET later%d 1"}, {WAIT, .number = 20}, {OPEN, A, NOT_A}, {HANDS, A, B}}},
    /* A token stands for changes that were dropped while they waited. Their cause arrives before the repair. */
    {"dropped", 3, 0,
     {{CLOG, A, REST}, {COUNT, A}, {WAIT, .number = 20}, {LEARNS, B, A}, {SAY, B, .line = "SETRANGE {bits}big 20000 x"},
      {SAY, B, .line = "COPY {bits}big {bits}copy REPLACE"}, {DROPS, REST}, {OPEN, A, REST}, {HANDS, B, REST}},
     .backlog = 32 << 10},
    /* A node starts with a clock that is a year ahead, and reaches too few members to be outvoted. */
    {"outlier", 3, NEEDS_FAULTY_CLOCK,
     {{KILL, A}, {HASTEN, A}, {PART, A, REST}, {BREAK, A, REST}, {START, A}, {SERVES, A}, {WAIT, .number = 100}}},
    /* A write stands still after its shard has read the clock, while its quiet node goes on reporting. */
    {"frozen", 2, NEEDS_TIME,
     {{WAIT, .number = 8000}, {FREEZE, A, .number = 2500}, {SAY, A, .line = "SET frozen%d 1"}, {WAIT, .number = 3000}}},
    /* A link is dead while waiting changes make its node pause all links again and again. */
    {"crowded", 3, NEEDS_TIME,
     {{CLOG, A, B}, {COUNT, A}, {WAIT, .number = 20}, {LEARNS, REST, A}, {SAY, REST, .line = "SETRANGE {bits}big 20000 x"},
      {SAY, REST, .line = "COPY {bits}big {bits}copy REPLACE"}, {WAIT, .number = 1000}, {AGAIN, .number = 12}, {LOST, B, A}},
     .backlog = 32 << 10},
};

static const struct plot_script *script_at(size_t i)
{
    if (i < ARRAY_LEN(scripts)) return &scripts[i];
    return i - ARRAY_LEN(scripts) < ARRAY_LEN(staged) ? &staged[i - ARRAY_LEN(scripts)] : NULL;
}

static const struct plot_script *script_named(const char *name)
{
    size_t i = 0;
    while (strcmp(name, script_at(i)->name) != 0) i++;
    return script_at(i);
}

const char *plot_name(int i)
{
    const struct plot_script *script = script_at((size_t)i);
    return script ? script->name : NULL;
}

void plot_configure(struct plan *plan, const char *name)
{
    for (const struct plot_script *script = staged; script < staged + ARRAY_LEN(staged); script++) {
        if (strcmp(name, script->name) != 0) continue;
        plan->is_causal = script->is_causal;
        plan->start_wait_ms = 5000;
        if (script->backlog) plan->backlog = script->backlog;
    }
}

static bool plays(const struct run *run, int node, uint8_t parts)
{
    const struct plot *plot = &run->plot;
    if (node >= run->plan.nodes) return parts & TWIN_A << (node - run->plan.nodes);
    return parts & (node == plot->a ? A : node == plot->b ? B : REST);
}

/* ---- steps ---- */

static void set_way(struct process *from, struct process *to, bool is_clogged)
{
    from->clogged_until_us[to->index] = is_clogged ? INT64_MAX : 0;
    io_sim_clog(from->world, to->world, is_clogged);
}

/* Its operator may not have noticed that an earlier process has vanished. */
static bool is_attended(const struct process *process)
{
    struct client *client = process_operator(process);
    if (!client->link || client->link->life == process->life) return true;
    client_cut(client);
    return false;
}

static bool say(const struct process *process, const char *format, int number)
{
    char line[1024], *rest = line;
    CHECK(snprintf(line, sizeof line, format, number) < (int)sizeof line);
    bool is_said = is_attended(process);
    while (rest && is_said) is_said = client_say(process_operator(process), strsep(&rest, ";"));
    return is_said;
}

static bool has_learnt(const struct process *who, const struct process *whom)
{
    struct version has = {0};
    struct version wanted = {0};
    if (!who->up || !whom->up) return false;
    writes_read_version(who, counts_tally_partition(), &has);
    writes_read_version(whom, counts_tally_partition(), &wanted);
    const bool has_all = version_lacks(&has, &wanted) < 0;
    version_free(&has);
    version_free(&wanted);
    return has_all;
}

/* False: it has to be tried again. */
static bool act_between(const struct step *step, struct process *who, struct process *whom)
{
    if (step->act == LOST && plot_is_unfinished(who->run) && peers_are_linked(who, whom))
        run_fail(who->run, ORACLE_LIVENESS, NULL, "node %d keeps a dead link to node %d", who->index, whom->index);
    if (step->act == LEARNS) return has_learnt(who, whom);
    if (step->act == HANDS) return promises_hand_token(who, whom);
    if (step->act == BREAK) io_sim_break(who->world, whom->world);
    if (step->act == CLOG || step->act == PART || step->act == OPEN) set_way(who, whom, step->act != OPEN);
    if (step->act == PART || step->act == OPEN) set_way(whom, who, step->act != OPEN);
    return step->act != FORGET || say(who, "CLUSTER FORGET %d", whom->index + 1);
}

static bool rushes(const struct plot *plot, const struct step *step)
{
    return step && step->act == SERVES && plot->rushed < step->number;
}

/* False: not yet. */
static bool act(const struct step *step, struct process *who)
{
    struct run *run = who->run;
    const struct cluster *cluster = who->up ? who->node->cluster : NULL;
    bool serves = cluster && atomic_load(&cluster->serves);
    int64_t until_us = run_now_us(run) + step->number * 1000;
    switch (step->act) {
    case SAY: return serves && say(who, step->line, (int)run->result.process_fired[FAULT_PLOT]);
    case COUNT: return serves && is_attended(who) && counts_notch(process_operator(who));
    case KILL:
    case STOP:
    case HALT:
        if (cluster && !who->stop_asked_us && step->act != KILL) process_stop(who);
        if (cluster && !who->stop_asked_us && step->act == KILL) process_kill(who);
        who->next_shards = 1 + (int)prng_below(&run->faults, PLAN_SHARDS_MAX);
        who->restart_at_us = INT64_MAX;
        return !who->up || step->act == HALT;
    case REPLACE: sites_wipe(who); return true;
    case HASTEN: clocks_set_error(who, YEAR_US); return true;
    case BACK_UP: sites_back_up(who); return true;
    case RESTORE: sites_restore(who); return true;
    case START:
        if (who->twin_of) return process_start(who, 1);
        who->restart_at_us = 0;
        return who->up;
    case STALL:
    case PAUSE:
        *(step->act == PAUSE ? &who->paused_until_us : &who->starved_until_us[RUN_LOG]) = until_us;
        if (until_us > run->hindered_until_us) run->hindered_until_us = until_us;
        return true;
    case FREEZE:
        run->plot.frozen_until_us = until_us;
        if (until_us > run->hindered_until_us) run->hindered_until_us = until_us;
        return true;
    case REPAIRS: return cluster && (atomic_load(&cluster->partitions_lacking) || serves);
    case DROPS: return cluster && atomic_load(&cluster->dropped_batches);
    case SHOWS: return !plot_is_unfinished(run) || counts_check_copy(who); /* other faults may excuse the order */
    case SERVES:
        if (cluster && !serves && rushes(&run->plot, step))
            say(&run->processes[run->plot.b], step->line, ++run->plot.rushed);
        return serves;
    default: break;
    }
    for (int i = 0; i < run->plan.nodes; i++) {
        if (i == who->index || !plays(run, i, step->whom)) continue;
        if (!act_between(step, who, &run->processes[i])) return false;
        if (step->act == HANDS) break;
    }
    return true;
}

/* False: it is not over. */
static bool take_step(struct run *run, const struct step *step)
{
    struct plot *plot = &run->plot;
    for (; plot->node < run->plan.nodes + run->twins; plot->node++)
        if (plays(run, plot->node, step->who) && !act(step, &run->processes[plot->node])) return false;
    plot->node = plot->rushed = 0;
    plot->step++;
    plot->since_us = plot->next_us = run_now_us(run);
    if (step->act == WAIT) plot->next_us += step->number * (1000 + (int64_t)prng_below(&run->faults, 1000));
    if (step->act == AGAIN && ++plot->round < step->number) plot->step = 0;
    return true;
}

/* ---- plots ---- */

static bool fits(const struct plan *plan, const struct plot_script *script)
{
    if ((script->needs == NEEDS_LOG && !plan->log) || (script->needs == NEEDS_TIME && plan->is_churn)) return false;
    if (script->needs == NEEDS_OWN_DISK && (!plan->log || plan->archive.interval_ms)) return false;
    return plan->nodes >= script->nodes && plan->nodes + script->twins <= PLAN_NODES_MAX &&
           plan->nodes * (plan->clients + 2) + script->twins < IO_SIM_NODES_MAX;
}

static void add_twin(struct run *run, int node)
{
    int index = run->plan.nodes + run->twins++;
    char name[32];
    snprintf(name, sizeof name, "node-%d", index);
    run->processes[index] = (struct process){.run = run,
                                             .index = index,
                                             .twin_of = &run->processes[node],
                                             .world = io_sim_node(run->world, name),
                                             .restart_at_us = INT64_MAX};
    sites_wipe(&run->processes[index]);
}

static void end_twin(struct process *twin)
{
    if (twin->up) process_crash(twin);
    free(twin->statistics);
    evals_free(twin->evals);
}

void plot_lay(struct run *run)
{
    struct plot *plot = &run->plot;
    int nodes = run->plan.nodes;
    const char *wanted = run->options.plan.plot;
    for (int tries = 0; tries < 200 && !plot->script; tries++) {
        const struct plot_script *script = wanted ? script_named(wanted) : &scripts[prng_below(&run->faults, ARRAY_LEN(scripts))];
        if (!fits(&run->plan, script)) continue;
        *plot = (struct plot){.script = script, .has_finished = plot->has_finished, .step = -1, .since_us = run_now_us(run)};
        plot->a = (int)prng_below(&run->faults, (uint64_t)nodes);
        if (script->needs == NEEDS_FAULTY_CLOCK) plot->a = clocks_faulty_node(run);
        plot->b = (plot->a + 1 + (int)prng_below(&run->faults, (uint64_t)nodes - 1)) % nodes;
    }
    if (!plot->script && plot_is_unfinished(run))
        run_fail(run, ORACLE_LIVENESS, NULL, "the plot %s needs more nodes, more time or a WAL", wanted);
}

static bool begin(struct run *run)
{
    struct plot *plot = &run->plot;
    char text[200];
    if (!peers_serve(run, text, sizeof text)) return false;
    for (int i = 0; i < run->plan.nodes; i++)
        if (run->processes[i].stop_asked_us) return false;
    while (run->twins < plot->script->twins) add_twin(run, run->twins ? plot->b : plot->a);
    plot->step = 0;
    plot->since_us = run_now_us(run);
    run->result.process_fired[FAULT_PLOT]++;
    snprintf(text, sizeof text, "is A of the plot %s, node %d is B", plot->script->name, plot->b);
    if (run->options.follow) story_sentence(&run->processes[plot->a], text);
    TRACE(run->trace, fault, run_now_us(run) - run->start_us, process_fault_kinds[FAULT_PLOT].name, plot->a, -1, -1, 0, text);
    return true;
}

void plot_end(struct run *run)
{
    int count = run->plan.nodes + run->twins;
    for (int i = 0; i < count && run->plot.script; i++) {
        struct process *process = &run->processes[i];
        if (process->restart_at_us == INT64_MAX) process->restart_at_us = 0;
        for (int k = 0; k < count; k++)
            if (process->clogged_until_us[k] == INT64_MAX) set_way(process, &run->processes[k], false);
        if (process->twin_of) end_twin(process);
    }
    run->twins = 0;
    run->plot = (struct plot){.has_finished = run->plot.has_finished};
}

static bool is_scenario(const struct run *run)
{
    const struct plan_options *options = &run->options.plan;
    return options->plot && options->only_count == 1 && strcmp(options->only[0], process_fault_kinds[FAULT_PLOT].name) == 0;
}

bool plot_freezes(const struct process *process)
{
    const struct plot *plot = &process->run->plot;
    return process->index == plot->a && run_now_us(process->run) < plot->frozen_until_us;
}

bool plot_is_unfinished(const struct run *run)
{
    return is_scenario(run) && !run->plot.has_finished;
}

void plot_go_on(struct run *run)
{
    struct plot *plot = &run->plot;
    int64_t now_us = run_now_us(run);
    while (plot->script && now_us >= plot->next_us) {
        const struct step *step = plot->step < 0 ? NULL : &plot->script->steps[plot->step];
        bool is_over = step && step->act == END, is_stuck = now_us > plot->since_us + PATIENCE_US;
        plot->has_finished |= is_over;
        if (is_stuck && !is_over && is_scenario(run))
            run_fail(run, ORACLE_LIVENESS, NULL, "step %d of the plot %s does not end", plot->step, plot->script->name);
        if (is_over || is_stuck)
            plot_end(run);
        else if (!(step ? take_step(run, step) : begin(run)))
            plot->next_us = now_us + (rushes(plot, step) ? RUSH_US : LOOK_US);
    }
}
