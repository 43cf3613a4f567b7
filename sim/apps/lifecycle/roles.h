/* The setting `topologies`: each node names the topology that fits the run, and some starts lack that line,
 * the node's cluster-site and its cluster-witness. After the rounds, a `consistent` cluster changes to
 * `active-active` and back, node by node.
 *
 * The oracle `intent`:
 *  - A start that lacks these lines neither serves nor replaces its entry in the member table, even on a new
 *    disk, as long as the other members know its role.
 *  - The start after that lacks the factor and the home patterns instead. The patterns stay.
 *  - All keys stay at home while any node's topology is `consistent`, and leave it once none is. */
#ifndef WEFT_SIM_APPS_LIFECYCLE_ROLES_H
#define WEFT_SIM_APPS_LIFECYCLE_ROLES_H

#include "sim/run/run.h"

void roles_omit_next(struct process *process);             /* its next start lacks the lines */
bool roles_are_omitted(const struct process *process);     /* by its latest start */
bool roles_omit_values(const struct process *process);     /* the same for the factor and the patterns */
const char *roles_topology(const struct process *process); /* nullptr: the run names none */
bool roles_imply_patterns(const struct run *run);
void roles_play(struct run *run);

#endif
