/* The nemesis: what scripted faults have done to each node and link, and the operator who looks after the nodes.
 *
 * Oracles take their conditions from here, not from what the nodes believe. A node is *sound* while it runs
 * and no fault is on it. Every fault has an end time, which stays, so "since when" needs no history. */
#ifndef WEFT_SIM_NEMESIS_NEMESIS_H
#define WEFT_SIM_NEMESIS_NEMESIS_H

#include "sim/workload/app.h"

#define NEMESIS_STARTS_MAX 128 /* of all nodes together */
#define LONG_AGO_US        (INT64_MIN / 2)

enum ailment { AILS_START, AILS_PAUSE, AILS_STALL, AILS_DISK, AILS_STORE, AILMENTS };
enum health_route { HEALTH_READY, HEALTH_CLUSTER, HEALTH_ROUTES };
enum duty {
    DUTY_RUNS,
    DUTY_STOPS,   /* it gets SHUTDOWN until it has stopped */
    DUTY_RETIRES, /* it is drained, and then stops for good */
};

struct condition {
    enum duty duty;
    bool decides_alone; /* with DUTY_RETIRES: nobody has checked that the others can do without it */
    int64_t until_us[AILMENTS];
    int64_t cut_until_us[RUN_NODES_MAX], slow_until_us[RUN_NODES_MAX]; /* of what it sends, by index */
    int64_t cut_at_us; /* when the latest cut of one of its links began */
    struct app admin;
    int64_t commands_at_us; /* when its operator next looks at it */
    struct health_check {
        struct caller *caller; /* or NULL */
        bool is_pending;
    } health[HEALTH_ROUTES];
};

struct nemesis {
    struct condition nodes[RUN_NODES_MAX];
    int starts;
    int64_t looked_us;      /* faults that have ended by then are undone */
    int64_t noise_until_us; /* of the random faults of networks, disks and clocks */
    int64_t changed_us;     /* an operator's last change, or the last end of a process */
    struct {
        struct app apps[2]; /* in a full cache, the second one fills the next node */
        struct process *process;
        int64_t next_us, every_us, until_us;
        int count;
    } fill;
    struct app bulk; /* writes large values */
    int large_kb;    /* of those in this round, to home keys */
    int ordinary_kb; /* of the others, and of `fill` */
    int slowest_kbs; /* the lowest bandwidth of this round; 0: no link was slowed */
};

static inline struct nemesis *nemesis_of(const struct run *run)
{
    return run->states[CHECKER_NEMESIS];
}

static inline struct condition *condition_of(const struct process *process)
{
    return &nemesis_of(process->run)->nodes[process->index];
}

/* ---- acting ---- */
void nemesis_begin_round(struct run *run); /* forgets earlier faults */
void nemesis_heal(struct run *run);
/* Makes a fault last for at least `ms` from now. `hinders`: replies may be late meanwhile. */
void nemesis_prolong(struct run *run, int64_t *until_us, int ms, bool hinders);
void nemesis_cut(struct process *from, struct process *to, int ms); /* one way */
void nemesis_cut_until(struct process *from, const struct process *to,
                       int64_t until_us); /* marks no hindrance */
void nemesis_poll(struct run *run);       /* undoes the faults whose time is over, in a run without ticks */
void nemesis_crash(struct process *process, enum io_sim_crash how, bool vanishes, int down_ms);
void nemesis_stop(struct process *process, int down_ms);
void nemesis_forget(struct process *process, const struct process *other);
bool nemesis_is_stranded(const struct process *process); /* it asks its operator for a holder, or for that */
void nemesis_limit_memory(struct run *run, int64_t bytes); /* on all nodes, also after a restart */
/* An operator's command, whose reply is ignored. */
void nemesis_command(struct process *process, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Asks over HTTP, and returns whether the answer to the previous call was 200. */
bool nemesis_poll_health(struct process *process, enum health_route route);

/* ---- what has held all the time since a moment ---- */
bool nemesis_is_sound(const struct process *process, int64_t since_us);
bool nemesis_are_linked(const struct process *a, const struct process *b, int64_t since_us); /* not cut */
bool nemesis_was_slow(const struct run *run, int64_t since_us);                              /* any link */
bool nemesis_was_cut(const struct run *run, int64_t since_us);
bool nemesis_had_only_cuts(const struct run *run, int64_t since_us); /* or no fault at all */
bool nemesis_has_ailed(const struct run *run, enum ailment ailment, int64_t since_us); /* any node */
/* All members were sound, no link was slow, nothing was changed, and any two were linked, at least through a
 * third. */
bool nemesis_is_in_contact(const struct run *run, int64_t since_us);

#endif
