/* Closing the subscribers that have missed something which never reached this node's pub/sub. */
#ifndef WEFT_SHARD_PUBSUB_LOSS_H
#define WEFT_SHARD_PUBSUB_LOSS_H

#include "base/slice.h"

/* Each node publishes on it for its own Sentinel clients, so they need no message of a peer. */
#define PUBSUB_SWITCH_CHANNEL SLICE("+switch-master")

struct node;
struct shard;

/* Both return whether there was a subscriber. None of those gets a message that is published later. */

/* Closes all subscribers. Any thread may call it, and has to wake the shards afterwards. */
bool pubsub_lose_everywhere(struct node *node);
/* Closes those that may hear keyspace events, when the operation ends. Any partition is locked. */
bool pubsub_lose_events(struct shard *shard);

#endif
