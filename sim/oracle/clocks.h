/* clocks: the time that the nodes of a cluster go by (src/cluster/clock.c).
 *
 * Where clocks step, one node's is also wrong by an hour or up to a year, now and then, and stays so when the node starts anew.
 *
 *  - No node's time is ever later than any clock has been without that error, unless the node with the wrong clock
 *    has begun to serve before it met one that served, or has never heard of another member. That exception ends
 *    when all nodes serve by correct clocks again.
 *  - When faults have ended, each node's time is near what the clocks in the middle say. */
#ifndef WEFT_SIM_ORACLE_CLOCKS_H
#define WEFT_SIM_ORACLE_CLOCKS_H

#include "sim/run/run.h"

int clocks_faulty_node(const struct run *run); /* the only one whose clock may have an error */
void clocks_set_error(struct process *process, int64_t error_us);
void clocks_break(struct process *process);   /* its clock has stepped */
void clocks_look_at(struct process *process); /* after each turn of its cluster's actor */
int64_t clocks_time_ms(const struct process *process); /* none of its shards goes by a later one */
/* Otherwise `what` says who goes by another time. */
bool clocks_agree(struct run *run, char *what, size_t size);

#endif
