/* What a node of a cluster holds in one partition, or has to hold by the fold: a text for each key, in an order
 * that encodings have no part in. */
#ifndef WEFT_SIM_ORACLE_HOLDING_H
#define WEFT_SIM_ORACLE_HOLDING_H

#include "sim/oracle/fold.h"
#include "sim/run/run.h"

struct holdings;

/* Keys and fields that expire by `dead_ms` are left out. The fold knows no consumer groups. */
struct holdings *holding_of_node(const struct process *process, unsigned partition, int64_t dead_ms,
                                 bool with_groups);
struct holdings *holding_of_fold(struct fold *fold, const struct version *version,
                                 const struct fold_clock *clock);
void holding_free(struct holdings *h);
size_t holding_bytes(const struct holdings *h);

/* Of a fold: how many keys have met one of these limits (fold_key.limits). `key` NULL: of any name. */
size_t holding_count_limited(const struct holdings *folded, uint64_t limits, const char *key);
bool holding_is_limited(const struct holdings *folded, uint64_t limits, uint8_t db, struct slice key);

/* These return true if they find a difference, and `what` then describes it. */

/* Compares a node with the fold, and counts each key as checked or exempt. */
bool holding_is_wrong(const struct holdings *node, const struct holdings *folded,
                      struct oracle_counts *counts, char *what, size_t size);
/* Compares two nodes, except in keys that have met one of these limits in `folded`, which may be NULL. Whether a
 * node that evicts may lack a key is left to holding_is_wrong(). */
bool holding_differs(const struct holdings *ours, const struct holdings *theirs,
                     const struct holdings *folded, uint64_t limits, struct oracle_counts *counts, char *what,
                     size_t size);

#endif
