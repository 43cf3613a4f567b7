/* peers: what the nodes of a cluster have in common when faults have ended and nobody writes any more.
 *
 *  - All hold the same keys, types, values and deadlines, and these are what all changes together make (fold.h).
 *  - Increments that nothing takes back (FAMILY_COUNT) add up to what clients were told.
 *  - So does the tally, where each increment is a digit of its own; and that holds all the time: no node that serves has
 *    one twice, or lacks one that its process has made.
 *  - With `consistency causal` nobody has seen an effect without its cause, or half a transaction (FAMILY_CAUSE).
 *  - Everything is settled: nothing is remembered of changes that everybody has.
 *
 * Later changes and copies would cover up most differences. So partitions are compared while the run goes on, too: nodes
 * that have put in the same changes hold the same, and those that have taken in the same frames have the same changes.
 *
 * Files that know the store: the model's `struct value` is not theirs. */
#ifndef WEFT_SIM_ORACLE_PEERS_H
#define WEFT_SIM_ORACLE_PEERS_H

#include "sim/run/run.h"

void peers_remember(struct run *run);
void peers_forget(struct run *run);
void peers_look_at(struct process *process); /* after each turn of its cluster's actor */
/* The client increments the tally. False: it cannot now. */
bool peers_notch(struct client *client);
/* Somebody else has all data, so this one may go. */
bool peers_can_spare(const struct process *process);
/* Are all members that serve, as each of them sees it? Otherwise `what` says who is not. */
bool peers_serve(struct run *run, char *what, size_t size);
bool peers_are_settled(struct run *run, char *what, size_t size);
void peers_compare(struct run *run);
/* Do all hold the same in this partition? */
bool peers_agree(struct run *run, uint16_t partition);
/* `end_all` ends every node, and returns when all serve again, within `most_ms`: they hold what they have held. This oracle
 * follows nothing from then on. */
void peers_outlast(struct run *run, void (*end_all)(struct run *run), int64_t most_ms);
void peers_check_counts(struct run *run);
void peers_check_causes(struct run *run);

#endif
