/* What holds for the nodes of a cluster.
 *
 * All the time:
 *  - A partition shows what the writes that its vector covers make together (fold.h). So no write is lost or
 *    counted twice, and nothing deleted returns. Nodes with the same vector show the same.
 *  - A member that reaches nobody serves after cluster-start-wait-ms. None ever stops serving.
 *  - The replication logs stay within the backlog size. If the side tables outgrow it, compaction stops waiting
 *    for the members that are away, and never for others.
 *
 * When faults have ended and nobody writes:
 *  - All have the same vectors, values and digests, and crdt_verify() passes.
 *  - Side tables and replication logs are empty.
 *  - Anti-entropy has found no difference, except in keys that have met one of the design's limits.
 *
 * See also counts.h, promises.h, clocks.h and digests.h. Files that know the store cannot include the model. */
#ifndef WEFT_SIM_ORACLE_PEERS_H
#define WEFT_SIM_ORACLE_PEERS_H

#include "sim/run/run.h"

void peers_remember(struct run *run);
void peers_forget(struct run *run);

void peers_process_starts(struct process *process);
void peers_changed(struct process *process, const struct record *record, uint8_t db); /* each record */
/* Returns the next partition that has had writes, for allocations to fail in. It may lack keys from now on. */
unsigned peers_starve(struct run *run, unsigned partition);
void peers_look_at(struct process *process); /* after each turn of its cluster thread */
/* When a causal node last lost the source of an unstaged repair, or restarted alone with a part of one. 0: never. */
int64_t peers_broken_repair_us(const struct run *run);
bool peers_are_linked(const struct process *who, const struct process *whom); /* as `who` sees it */
/* False if the tally has a conflict that was compacted without a forgotten or cloned member. */
bool peers_count_exactly(const struct process *process);
bool peers_can_be_read(const struct process *process,
                       unsigned partition); /* it serves, and no shard has it */

/* A new node cannot start before its bucket or its seeds have answered, which the network's faults may delay. */
bool peers_await_network(const struct run *run);
/* Caches have lost queued deletions. Only anti-entropy finds those keys, and it compares caches slowly. */
bool peers_compare_slowly(const struct run *run);

/* Conditions to wait for. While one is false, `what` says why. */
bool peers_serve(struct run *run, char *what, size_t size); /* and each knows all as members */
bool peers_are_settled(struct run *run, char *what, size_t size);
bool peers_agree(struct run *run, char *what, size_t size);

void peers_compare(struct run *run);                                 /* when they are settled */
bool peers_have_compacted(struct run *run, char *what, size_t size); /* some seconds later */
/* `end_all` ends every node, and returns when all serve again, within `most_ms`: they hold what they have held.
 * This oracle follows nothing from then on. */
void peers_outlast(struct run *run, void (*end_all)(struct run *run), int64_t most_ms);

#endif
