/* Faults of a cluster's network and disks that the simulated world does not draw by itself. Each returns how
 * long it hinders the nodes, or -1 if it cannot happen now. */
#ifndef WEFT_SIM_RUN_SITES_H
#define WEFT_SIM_RUN_SITES_H

#include "sim/run/run.h"

/* Cuts this node off from one other or from all, or splits the cluster in two; one way or both. */
int64_t sites_cut(struct process *process);

/* Copies a disk to the spare one as a file system snapshot would, or kills the node and replaces its disk: by an
 * empty one, or by the spare, which is an old one of its own or a clone of another node's. */
int64_t sites_change_disk(struct process *process);
void sites_back_up(const struct process *process);
void sites_restore(struct process *process); /* these two while it is down */
void sites_wipe(struct process *process);

#endif
