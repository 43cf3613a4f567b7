/* A node keeps its role: the `topology`, `cluster-site` and `cluster-witness` in its entry of the member
 * table. A start may give any of them another value, but is refused if it merely lacks one.
 *
 * The node's own table is checked before the start touches a file (cluster/shard/node.c). On a new disk the
 * entry comes from a peer, and the membership checks it before claiming it.
 *
 * Pure. Tests: test/blackbox/config/topology_directive_test.py, sim/apps/lifecycle/roles.c. */
#ifndef WEFT_CLUSTER_MEMBERSHIP_ROLE_H
#define WEFT_CLUSTER_MEMBERSHIP_ROLE_H

#include "cluster/membership/table.h"
#include "config/config.h"

/* The directives that a configuration does not name. */
struct role_omissions {
    bool topology, site, witness;
};

struct role_omissions role_find_omissions(const struct config *config);
/* Returns nullptr, or why the node is refused and the remedy. `last` is the entry of its previous start. */
const char *role_check(const struct member_entry *last, struct role_omissions omissions);

#endif
