/* Anti-entropy really repairs. One node loses a key of each kind and tells nobody, so that its vectors stay as
 * they are. It has to get them back, which nothing but a comparison of digests can bring about.
 *
 * For the end of a run, when all is settled. Findings count as those of the oracle `peers`. */
#ifndef WEFT_SIM_ORACLE_DIGESTS_H
#define WEFT_SIM_ORACLE_DIGESTS_H

#include "sim/run/run.h"

/* The node's operator makes the keys, and has the node lose them when they are settled. */
void digests_prepare(struct process *process);
void digests_damage(struct process *process);
bool digests_are_repaired(struct run *run, char *what, size_t size);

#endif
