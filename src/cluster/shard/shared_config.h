/* The directives whose value belongs to the cluster, and which are marked `shared` in directives.json.
 *
 * A node's own configuration keeps what the node was started with, or last told by CONFIG SET. The value in
 * force is in the cluster's state, where any member may change it:
 *
 *     CONFIG SET on any member ──────────▶ the cluster's value ──▶ CONFIG GET
 *     an edit (settings/rule.h) ─────────▶                     ──▶ CONFIG REWRITE, with a note
 *
 * The note tells the next start that nobody has edited that line (enum config_author). Its value then counts
 * only for a cluster that has none, such as one that has restarted without persistence.
 *
 * Any thread. Tests: test/blackbox/cluster/shared_config_test.py. */
#ifndef WEFT_CLUSTER_SHARD_SHARED_CONFIG_H
#define WEFT_CLUSTER_SHARD_SHARED_CONFIG_H

#include "config/config.h"

struct cluster;

/* Like config_copy(), but with the values in force. `cluster` is NULL on a standalone server. False: no
 * memory; the copy must still be freed. */
bool shared_config_copy(struct config *to, const struct config *own, struct cluster *cluster);
int64_t shared_config_factor(const struct cluster *cluster); /* in force; 0: all */

#endif
