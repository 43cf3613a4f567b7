/* What clients are told about stopping a node. See departure.h. */
#ifndef WEFT_CLUSTER_DEPARTURE_SHARD_DRAIN_H
#define WEFT_CLUSTER_DEPARTURE_SHARD_DRAIN_H

#include "cluster/departure/rule.h"

struct node;

/* The rule must agree, and no load may be keeping clients out: a stop could interrupt it, which keeps the
 * whole cluster closed. `reason` is empty if the node may go. */
bool departure_may_go(const struct node *node, const struct departure_facts *facts, enum departure_kind kind,
                      char reason[DEPARTURE_REASON_MAX]);

#endif
