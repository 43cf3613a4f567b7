/* Home keys (weft-sim --home): locks, a job queue, a counter and a register, used through all nodes of a fleet.
 *
 * A run has rounds of commands and faults, each with keys of its own. Most seeds keep a majority of the voters
 * from losing their state at once. Where that happens anyway, the round's history is not checked, but the
 * cluster still has to recover. In *durable* runs all nodes have `appendfsync always` and keep their disks.
 * There all may lose power at once, and every round is checked, until a WAL fails.
 *
 *     home.c (rounds, the nodes' state) ─▶ home_clients.c (commands) ─▶ home_history.c (replies, oracles) */
#ifndef WEFT_SIM_SPREAD_HOME_H
#define WEFT_SIM_SPREAD_HOME_H

#include "sim/spread/fleet.h"
#include "sim/spread/home_history.h"

#define HOME_NODES_MAX 5
#define HOME_CLIENTS   2 /* of a node */

struct home_client {
    struct caller *caller; /* NULL: it is not connected */
    struct {
        uint64_t id;
        int replies; /* that are still to come */
    } pending[CLIENT_BATCH_MAX];
    int count, answered;
    uint64_t grant;   /* the ID of a lock that it has to release, or 0 */
    uint64_t watched; /* the ID of its read of the counter after WATCH, or 0 */
};

struct home_run {
    struct home_history history;
    struct home_client clients[HOME_NODES_MAX + 1][HOME_CLIENTS]; /* by node ID */
    struct buffer unexpired; /* of uint64_t: the IDs of locks that were granted */
    int round, rounds;
    int idleness;   /* a client sends in one of so many ticks */
    int fill_bytes; /* of a large value, at most */
    bool has_load;
    bool keeps_majority, has_lost_majority;
    bool is_durable;
    bool has_failed_wal; /* on some node, which then shows reads that are not on its disk */
    bool flaps;
    uint64_t repeated_waits[HOME_NODES_MAX + 1]; /* of each process, at the last look */
};

/* ---- home.c ---- */
void home_draw_plan(struct fleet *fleet, int nodes, bool is_full); /* `nodes` 0: any number */
void home_play(struct fleet *fleet);
void home_tick(struct fleet *fleet);
void home_look(struct machine *m); /* after each iteration of its threads */
void home_process_ended(struct machine *m);
struct machine *home_find(struct fleet *fleet); /* the node that has the lease, or NULL */
/* True: a fault must not end its process now, or must not do that and wipe its disk. */
bool home_spares(const struct machine *m, bool wipes);
void home_await(struct fleet *fleet); /* until all nodes vote, and have the same entries */

/* ---- home_clients.c ---- */
void home_clients_tick(struct fleet *fleet);
void home_clients_hear(struct machine *m);
void home_clients_drop(struct machine *m);
void home_clients_await(struct fleet *fleet); /* all replies */
/* Sends the plain command of a kind, and waits for its end. */
enum home_outcome home_clients_ask(struct machine *m, enum home_kind kind);
void home_clients_executed(struct machine *m, const struct command_context *ctx, struct slice reply);
void home_clients_note_clock(struct fleet *fleet, int64_t now_ms); /* of a home */

/* ---- home_cost.c ---- */
void home_cost_measure(uint64_t seed, int nodes); /* prints a table */

#endif
