/* The setting `foundings`: after the rounds, all nodes get new disks. One may have a standalone server's keys,
 * and one may start late. Faults strike whenever a node takes a step. Then a node gets a new disk while it is
 * cut off, perhaps with neither a name nor seeds, so that it founds a cluster of its own.
 *
 * The oracle `founding`:
 *  - No node serves before all founders have run, unless they restore an archive. Nor does one that gets a
 *    new disk while it is cut off.
 *  - All nodes that ever serve have the same cluster ID.
 *  - No node serves before the standalone server has added its keys, and all have them in the end.
 *  - A node that gives its own empty cluster up has these keys as soon as it serves the other. */
#ifndef WEFT_SIM_APPS_LIFECYCLE_FOUNDINGS_H
#define WEFT_SIM_APPS_LIFECYCLE_FOUNDINGS_H

#include "sim/run/run.h"

void foundings_play(struct run *run);
const char *foundings_options(const struct process *process); /* further ones for its next start; may be "" */

#endif
