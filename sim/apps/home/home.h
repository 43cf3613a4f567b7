/* Home keys: who the home is, and whether the promise that they survive still holds.
 *
 * The promise is that a committed write survives the loss of any minority. So a node counts as *destroyed* only
 * if the nemesis has done that: by wiping its disk, by crashing it unless it has `appendfsync always`, or by
 * stopping it without a working disk. It stays so until it votes again, or until a rolling restart has seen it
 * ready. What a node throws away by itself is no excuse, and neither is a removal to which it has agreed.
 *
 * Applications name their keys "h:{tag}N:...", where N is a *generation*. Once a majority is destroyed, the keys
 * of that generation are exempt. The next one begins when the cluster has recovered, and with each round. */
#ifndef WEFT_SIM_APPS_HOME_HOME_H
#define WEFT_SIM_APPS_HOME_HOME_H

#include "sim/apps/home/history.h"
#include "sim/workload/app.h"

/* The term in which the home writes, and the last entry before it. */
struct home_place {
    uint64_t term, base_term, base_index;
};

/* ---- for the nemesis; these also work without home keys ---- */
struct process *home_latest(struct run *run); /* that was elected; node 1 if none was */
/* True: a fault must not end its process now, or must not do that and wipe its disk. */
bool home_spares(const struct process *process, bool wipes);
void home_trust(const struct process *process); /* it has said that it is ready */
void home_recall_voters(struct run *run);       /* restarts nodes that are gone, if an election needs them */
/* It has joined with an empty directory after the set-up. The operator configures it as the manual says. */
bool home_is_newcomer(const struct process *process);
void home_begin_generation(struct run *run);

/* ---- for applications ---- */
struct process *home_find(struct run *run); /* the node that has the lease, or NULL */
bool home_is_copied(const void *context);   /* a struct run: some node is taking a full copy */
bool home_has_copied(const struct run *run, int64_t since_us); /* ... at any time since then */
void home_await(struct run *run); /* until all nodes vote, and have the same entries */
/* Of each set of voters since then, and without the nodes that were destroyed at any time since then. */
bool home_is_majority(const struct run *run, uint64_t nodes, int64_t since_us);
bool home_place_of(const struct process *process, struct home_place *place); /* false: it does not write */
/* The same as soon as the cluster thread has told the shards to begin the term. */
bool home_ordered_place_of(const struct process *process, struct home_place *place);
const char *home_prefix(const struct run *run);                              /* of this generation's keys */
int home_generation(const struct run *run);
bool home_is_lost(const struct run *run); /* this generation */

/* ---- clients.c, cost.c ---- */
/* Sends the plain command of a kind, and waits for its end. */
enum home_outcome locks_ask(struct process *m, enum home_kind kind);
void home_measure(struct run *run); /* prints a table */

/* For the model of sim/apps/types.c: an operation on its partition has become part of this entry. */
void types_end_operation(const struct process *process, uint64_t index);

#endif
