/* What a node of a cluster promises about copies of its writes.
 *
 *  - If WAIT answers n, so many other nodes have had the client's last write, and its causes.
 *  - If SESSION WAIT answers 1, its node has all that the token's node had when it made the token.
 *  - A start finds all that the WAL had made durable, also of other nodes' writes. An orderly stop loses nothing.
 *
 * The operators ask for the first two all the time. Findings count as those of `peers` and `durability`. */
#ifndef WEFT_SIM_ORACLE_PROMISES_H
#define WEFT_SIM_ORACLE_PROMISES_H

#include "sim/run/run.h"

struct promises *promises_create(void);
void promises_free(struct promises *promises);

void promises_ask(struct run *run); /* if it is time */
/* Asks `source` for a token, and `target` to wait for it. To be called until it returns true: that has answered 1. */
bool promises_hand_token(const struct process *source, const struct process *target);
void promises_executed(struct process *process, const struct slice *argv, int argc);
void promises_answered(struct link *link, const struct op *op, struct slice reply);

void promises_logged(struct process *process, unsigned partition, uint64_t epoch);
void promises_process_ends(struct process *process, uint64_t durable_epoch);
void promises_loaded(struct process *process);
/* A disk is copied to or from the spare one, or is replaced by an empty one. */
void promises_back_up(const struct process *process);
void promises_restore(const struct process *process);
void promises_wipe(const struct process *process);

#endif
