/* Operations that nodes may carry out more than once: an import, and a change of the home patterns. They come
 * after the last round, with faults of their own, and the other applications take no part.
 *
 * The oracle `once`: every node shows each key of the file or of the move with exactly its elements, less what
 * clients were told that they have removed. That also holds after a restore from the file, when a member that
 * has missed it returns with its old disk. No node serves while a share of the file is missing, nor one that
 * imports it beside a running cluster. */
#ifndef WEFT_SIM_APPS_REPEATS_H
#define WEFT_SIM_APPS_REPEATS_H

#include "sim/run/run.h"

void repeats_play(struct run *run);
const char *repeats_options(const struct process *process); /* further ones for its next start; may be "" */

#endif
