/* An operator replaces all data with LOAD, while clients read and write on every node, and faults strike at
 * the steps of the load. This comes after the last round, and the other applications take no part.
 *
 * Each source has the same keys, filled with its own number, the *edition*. Each LOAD START, and each LOAD
 * ABORT after one, adds a *state* that the data may take. States follow each other in that order, and any may
 * be skipped.
 *
 *     whole     a read shows a whole key of some state, and of none before one that a client has seen.
 *               No state of a load that reports `failed` is ever seen
 *     loss      an acknowledged write stays until the next state
 *     contents  at rest each node has exactly the state's keys, and no write of an earlier state
 *     settles   a load ends, fails or says that it is interrupted, and without a fault it succeeds
 *
 *     operator.c  the commands, retries and aborts      editions.c  the keys, and their RDB files
 *     ambush.c    the faults                            clients.c   reads, writes and their oracles */
#ifndef WEFT_SIM_APPS_LOADS_LOADS_H
#define WEFT_SIM_APPS_LOADS_LOADS_H

#include "base/buffer.h"
#include "sim/workload/app.h"

#define LOADS_KEYS        16
#define LOADS_NAME_MAX    32
#define LOADS_STATES_MAX  256
#define LOADS_WRITES_MAX  20000
#define LOADS_LISTS       4 /* that clients write to; every second one has a home name */
#define LOADS_HURRY_US    INT64_C(15000)
#define EDITION_EMPTY     0
#define EDITION_FIRST     1 /* written by commands; a load from the archive returns to it */
#define EDITION_MALFORMED (-1)

struct loads {
    struct prng prng;
    bool has_clients;
    int64_t hurry_until_us; /* clients hardly pause while a load begins and ends */
    uint64_t applied_keys;  /* by the loader, after its last iteration */
    int paddings;           /* keys in each file that only make the load take longer */

    struct loads_state {
        int edition;
        uint64_t id; /* of its load; 0: none */
        bool has_failed, is_done, is_seen;
    } states[LOADS_STATES_MAX];
    int state_count;
    int reached; /* the data is in this state or a later one */
    int rested;  /* the same, at the last check at rest */

    struct loads_write {
        int first_state, last_state; /* it has run in one of these, if at all */
        bool is_acknowledged;
        bool may_be_lost; /* in a crash, by the rules of its persistence */
    } writes[LOADS_WRITES_MAX];
    int write_count;
    struct loads_client {
        struct app app;
        int64_t next_us;
        bool is_writing;
        int key, reached; /* of its read, and when that was sent */
        int write;        /* its last one, until the next read has ended; 0: none */
    } clients[RUN_NODES_MAX];

    struct app operator;
    char reply[2048];
    int editions;
    uint64_t archived_s; /* a time at which the archive has EDITION_FIRST; 0: none */

    struct loads_ambush {
        enum { AMBUSH_NONE, AMBUSH_WAITS, AMBUSH_AIMS } state;
        int step; /* enum loader_step */
        struct process *loader;
        int64_t at_us;
    } ambush;
    int64_t healed_us; /* the end of the last fault */
};

static inline struct loads *loads_of(const struct run *run)
{
    return run->states[CHECKER_LOADS];
}

void loads_play(struct run *run);

/* ---- editions.c ---- */
/* Odd numbers give home names. */
const char *edition_name(const struct run *run, const char *kind, int number, char name[LOADS_NAME_MAX]);
void edition_write_first(struct process *process);
void edition_make_file(const struct run *run, int edition, struct buffer *file);
int edition_count_keys(const struct run *run, int edition);
const char *edition_read_command(const struct run *run, int key, char line[2 * LOADS_NAME_MAX]);
int edition_of_reply(int key, const struct answer *answer);

/* ---- clients.c ---- */
void loads_clients_tick(struct run *run);
void loads_note_crash(struct run *run, bool is_of_majority);
void loads_check_at_rest(struct run *run);

/* ---- ambush.c ---- */
void loads_lay_ambush(struct run *run);
void loads_watch_step(struct process *process, int actor);
void loads_note_done(struct process *process); /* the operator has heard that from it */
void loads_wait(struct run *run, int ms);      /* as run_wait(), but the ambush strikes meanwhile */

#endif
