/* Large strings in replies that come from other nodes. Each client gets its own reply over the link, so slow
 * readers of one value would each hold a copy, and those would evict keys. Instead a shard keeps one copy of
 * equal strings in a slab of its own, and the replies refer to that as they do to a stored value
 * (resp/reply.h).
 *
 * The copies count towards `maxmemory`. They belong to the node, because a client may outlive its shard.
 *
 * Tests: test/blackbox/clients/large_values_test.py. */
#ifndef WEFT_CLUSTER_FORWARD_SHARED_VALUES_H
#define WEFT_CLUSTER_FORWARD_SHARED_VALUES_H

#include "shard/shard.h"

/* Appends whole RESP values. Without memory for a shared copy, a string is copied into `out`. */
void shared_values_append(struct shard *shard, struct reply *out, struct slice values);
/* Frees what no reply refers to. `index` is this shard's or, on shard 0, that of a shard that has ended. */
void shared_values_sweep(struct shard *shard, unsigned index);
void shared_values_free(struct node *node); /* after all clients are destroyed */

#endif
