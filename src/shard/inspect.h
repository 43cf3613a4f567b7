/* A read-only view of a shard for the simulator's oracles and for unit tests. The server does not use it.
 * Call these only while the shard's thread stands still. */
#ifndef WEFT_SHARD_INSPECT_H
#define WEFT_SHARD_INSPECT_H

#include "shard/control.h"

struct shard_view {
    const struct shard_stats *stats;
    const struct session *partition_waiters, *pause_waiters; /* linked by wait_next */
    int64_t uncounted_bytes;                                 /* not yet added to the node's budget */
    uint64_t client_bytes, pool_bytes;                       /* counted for sessions; for reply buffers */
    uint64_t argument_bytes;                                 /* room for the arguments of a batch */
    uint64_t most_commands;                                  /* in one iteration */
    uint64_t last_client_id;                                 /* shard 0 */
    size_t unread_max;                                       /* a client with more unread output waits */
    uint32_t batch_commands;                                 /* in the batch that runs */
    uint32_t crons;                                          /* periodic runs so far */
    bool is_new, has_stopped;
};

struct shard_view shard_inspect(const struct shard *shard) __attribute__((pure));
/* Have all shards answered one of its queries, without the client having been woken? */
bool shard_inspect_has_answers(const struct shard *shard);
uint64_t shard_inspect_pooled_bytes(const struct shard *shard); /* reply buffers that are free now */
size_t shard_inspect_size(const struct node *node);             /* of one shard, with the services' state */
const char *shard_inspect_message_name(uint8_t kind);           /* of a message between shards */

bool eval_is_under_way(const struct shard *shard, const struct session *session);
/* The client whose script SCRIPT KILL would end, if it is on this shard. */
const struct session *eval_announced(const struct shard *shard);
size_t eval_bytes(const struct shard *shard); /* of the Lua state, as it is counted */

#endif
