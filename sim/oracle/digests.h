/* digests: the sums by which the nodes of a cluster compare what they hold (src/cluster/shard/peers_verify.c) are equal if and only if
 * their contents are.
 *
 *  - If: nodes that hold the same have the same sums.
 *  - Only if: on one node keys are changed and nobody is told, each in another respect. All have to hold the same again,
 *    which nothing but the sums can bring about.
 *
 * For the end of a run, when all is settled. Findings count as those of the oracle `peers`. */
#ifndef WEFT_SIM_ORACLE_DIGESTS_H
#define WEFT_SIM_ORACLE_DIGESTS_H

#include "sim/run/run.h"

/* The node's operator makes the keys; when they are settled he changes them; when that is answered, others are told of
 * changes again. */
void digests_prepare(struct process *process);
void digests_damage(struct process *process);
void digests_end_damage(struct process *process);
bool digests_have_mended(struct run *run, char *what, size_t size);

#endif
