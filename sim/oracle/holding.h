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
                                 const struct fold_limits *limits);
void holding_free(struct holdings *h);
size_t holding_bytes(const struct holdings *h);

/* An open key is not compared. Nor is one that a node may lack, or have only a part of, because of eviction.
 * True: they differ, and `what` says how. */
bool holding_differs(const struct holdings *ours, const struct holdings *theirs, char *what, size_t size);

#endif
