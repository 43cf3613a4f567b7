/* depot: the object store that nodes archive to (--archive), and what happens around it: disks that are lost, outages,
 * a *rival* who restores the archive on another machine and takes it, and the operator who sets things right,
 * and may leave options for one start on the command line.
 *
 * The rival is the archive's actor without a node: it claims, restores, deletes, and changes no data. So all that the
 * bucket ever restores is a past of the one node, which sim/oracle/kept.h knows. The members of a cluster are each
 * other's rivals. The bucket itself is judged by sim/oracle/archived.h. */
#ifndef WEFT_SIM_RUN_DEPOT_H
#define WEFT_SIM_RUN_DEPOT_H

#include "sim/run/run.h"

#define DEPOT_WORDS_MAX 32

void depot_begin(struct run *run);
void depot_end(struct run *run);
/* Gives the store and the rival a turn, if they want one. */
bool depot_turn(struct run *run);

/* For a start: adds the words of the command line, and returns how many; the variables. */
int depot_words(struct process *process, char **words);
/* After start_node(): has the imported file changed? If so, there must be no node. */
bool depot_expects_refusal(const struct process *process);
char *const *depot_environment(const struct run *run);
void depot_look_at(struct process *process); /* after each turn of its archive */
/* Its start has found the data up to this epoch; before kept.h hears of that. */
void depot_recovered(struct process *process, uint64_t epoch);
void depot_stopped(struct process *process); /* in order */

/* The faults; they return for how long they last, -1: it cannot be now. */
int64_t depot_lose_disk(struct process *process);
int64_t depot_cut_off(struct run *run);
int64_t depot_call_rival(struct process *process);

/* When faults have ended: all is shipped, what is of no use goes, the archive verifies, and the node is lost and
 * restored, perhaps to an earlier moment. */
void depot_judge(struct run *run);
/* When all members hold the same: all are lost, and the archive has that, too. */
void depot_judge_cluster(struct run *run);

#endif
