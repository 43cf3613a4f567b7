/* The setting `foundings`: after the rounds, all nodes get new disks and a cluster-name, which they keep. One
 * may have a standalone server's keys, and one may start late. Faults strike whenever a node takes a step.
 *
 * The oracle `founding`:
 *  - No node serves before all founders have run, unless they restore an archive. Nor does one that gets a
 *    new disk while it is cut off.
 *  - All nodes that ever serve have the same cluster ID.
 *  - No node serves before the standalone server has added its keys, and all have them in the end. */
#ifndef WEFT_SIM_APPS_LIFECYCLE_FOUNDINGS_H
#define WEFT_SIM_APPS_LIFECYCLE_FOUNDINGS_H

#include "sim/run/run.h"

void foundings_play(struct run *run);
const char *foundings_options(const struct run *run); /* directives for every start */

#endif
