/* ward: the world in which DOCTOR is judged (judge.h): production nodes on virtual time, an application that
 * uses them as applications do, and perhaps one incident.
 *
 * It has none of the usual clients and faults, which are ill by design, nor their oracles, which cost a hundred
 * times as much.
 * Here turns are whole, replies are not judged, and commands cost virtual time, so that a few hundred a
 * second are a load. Node 0 is the one that is asked.
 *
 * Files: ward.c (nodes, connections, time), life.c (what is healthy), incidents.c (what is not).
 * Nothing is freed: a ward has a process to itself. */
#ifndef WEFT_SIM_DOCTOR_WARD_H
#define WEFT_SIM_DOCTOR_WARD_H

#include "base/prng.h"
#include "sim/host/caller.h"
#include "sim/io/sim_fault.h"
#include "sim/run/run.h"

#define SECOND_US          INT64_C(1000000)
#define WARD_NODES_MAX     3
#define WARD_CALLERS_MAX   8
#define WARD_CPU_PERIOD_US 100000

/* What a seed has drawn. All of it is healthy. */
struct ward_plan {
    int nodes, shards, callers;
    int keys, value_bytes;
    int rate, write_percent; /* commands a second */
    int command_us;          /* what one costs */
    enum { WARD_UNIFORM, WARD_ZIPF, WARD_ONE_QUEUE } skew;
    enum { WARD_NO_LOG, WARD_EVERYSEC, WARD_ALWAYS } log;
    int archive_s;      /* its interval; 0: there is none */
    bool is_full;       /* a cache at its maxmemory, which evicts a little all the time */
    int session_rate;   /* keys a second that live for some seconds */
    int churn_rate;     /* connections a second for one command each */
    int stolen_percent; /* of the CPUs, by others */
    int error_percent;  /* of the commands fail, and the application expects it */
    int distance_us;    /* up to so long a segment takes from another node */
    bool has_large_key;
    bool reads_ranges; /* by GETRANGE, which is timed by itself as GET is not */
};

struct ward_node {
    struct io_world *world;
    struct process *process;
    int stolen_percent;     /* in this first part of each period its shards get no CPU */
};

struct ward {
    struct ward_plan plan;
    struct prng prng;
    bool is_verbose;
    struct run *run;
    struct io_world *world, *store_world;
    struct object_store *store; /* NULL: there is none */
    struct ward_node nodes[WARD_NODES_MAX];
    struct io *io; /* of all callers */
    struct caller *callers[WARD_CALLERS_MAX], *admins[WARD_NODES_MAX];
    bool charges; /* commands cost time; not while the data is put in */
    struct ward_price {
        const char *command; /* NULL: none */
        int64_t us;
    } prices[2];     /* of a healthy one that is dear, and of an incident's */
    int64_t tick_us; /* the length of the tick that is being played */
    uint64_t fresh;  /* for names of new keys */
    struct caller *slow_reader;
    int64_t reads_at_us, unclog_at_us, calm_at_us; /* hiccups end then; 0: there is none */

    /* The incident's own. */
    int64_t strikes_at_us, next_us, every_us;
    bool has_struck;
    int variant, rate; /* variant: any number, drawn */
    struct caller *culprit;
    char subject[IO_ADDRESS_MAX]; /* what the finding has to name; "": nothing */
    int subject_node;             /* ... or this node, from 1 on */
};

static inline int64_t ward_now_us(const struct ward *ward)
{
    return io_sim_now_us(ward->world);
}

/* ---- ward.c ---- */
void ward_start(struct ward *ward, uint64_t seed); /* by its plan; returns when all nodes serve */
void ward_run(struct ward *ward, int64_t until_us);
int64_t ward_used_bytes(const struct ward *ward); /* of node 0 */
int ward_draw(struct ward *ward, int least, int most);
int ward_draw_scale(struct ward *ward, int least, int most); /* each doubling is as likely */
int ward_times(struct ward *ward, double rate); /* in this tick, of what has that rate a second */
struct caller *caller_open(struct ward *ward, int node);
void caller_visit(struct ward *ward); /* connects to node 0, asks one thing, and leaves */

/* ---- life.c ---- */
void life_draw(struct ward *ward);   /* the plan */
void life_settle(struct ward *ward); /* makes its parts fit each other */
void life_begin(struct ward *ward);  /* callers and data */
void life_open(struct ward *ward);   /* the data is in */
void life_tick(struct ward *ward);
void life_flush(struct ward *ward);                      /* sends what all have said */
void life_ask(struct ward *ward, struct caller *caller); /* one ordinary command */

/* ---- incidents.c ---- */
struct incident {
    const char *cause;              /* as DOCTOR has to call it */
    void (*fit)(struct ward *ward); /* changes the plan so that it can happen. All but `strike` may be NULL */
    void (*prepare)(struct ward *ward); /* with the data */
    void (*strike)(struct ward *ward);
    void (*go_on)(struct ward *ward); /* each tick from then on */
};
extern const struct incident incidents[];
extern const size_t incident_count;

#endif
