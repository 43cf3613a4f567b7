/* topic: who listens to what: channels, patterns, shard channels.
 *
 *   node->topics[partition] ──▶ topic "news" ──▶ audience on shard 0 ──▶ subscription ──▶ subscription
 *                                           └──▶ audience on shard 2 ──▶ subscription
 *
 * A channel belongs to the partition of its name's slot, as a key does. Patterns, and channels whose names
 * begin with "__key" (keyspace events), belong to all partitions: who changes them holds every one, who reads
 * them holds any one. So who changes a key can tell it, and who publishes can count, without taking more.
 *
 * Invariants
 *  L1 Topics, their audiences and the counts are changed by who holds the topic's partition. A topic without
 *     subscribers does not exist, nor does such an audience.
 *  L2 An audience's list is touched by its shard alone. So letters (pubsub.h) point to an audience: its
 *     shard takes in its inbox before it changes its own subscriptions, and no other can end it.
 *
 * Memory: malloc, counted in the node's budget; what a session has, with the session. Tests:
 * test/blackbox/clients/pubsub_test.py, test/scripts/pubsub.script. */
#ifndef WEFT_SHARD_PUBSUB_TOPIC_H
#define WEFT_SHARD_PUBSUB_TOPIC_H

#include "session/session.h"
#include "shard/shard.h"

#define TOPIC_EVERYWHERE PARTITION_COUNT /* the place of those that belong to all partitions */

struct audience {
    struct audience *next; /* of the topic */
    struct topic *topic;
    struct subscription *first; /* L2 */
    uint64_t subscribers;       /* those included that are on their way to the shard */
    uint16_t shard;
};

struct topic {
    struct chain_node node; /* in its partition's chain */
    struct audience *audiences;
    struct slice name; /* its bytes stand behind the struct */
    uint16_t place;    /* a partition, or TOPIC_EVERYWHERE */
    uint8_t kind;      /* enum topic_kind */
    char bytes[];
};

struct subscription {
    struct chain_node node; /* in its session's; the topic's hash */
    struct session *session;
    struct audience *audience, *next_audience; /* the second: while the session moves */
    struct subscription *next, **link;         /* in the audience's list; NULL: on its way */
    bool is_new;                               /* not confirmed yet */
};

/* Memory that the node takes (negative: gives back) for topics, and for messages on their way. */
void topic_count_memory(struct shard *shard, int64_t bytes);

/* Adds what has to be held to change the subscription to a topic, or to all of a session's. */
void topic_add_partitions(enum topic_kind kind, struct slice name, struct bitmap256 *out);
void topic_add_session(const struct session *session, struct bitmap256 *out);

/* NULL: nobody listens. */
const struct topic *topic_find(const struct shard *shard, enum topic_kind kind, struct slice name);
uint64_t topic_subscribers(const struct topic *topic); /* 0 for NULL */

struct subscription *topic_subscription(const struct session *session, enum topic_kind kind,
                                        struct slice name);
/* Adds one that there is not. NULL: no memory, and nothing has changed. */
struct subscription *topic_join(struct shard *shard, struct session *session, enum topic_kind kind,
                                struct slice name);
void topic_leave(struct shard *shard, struct subscription *subscription);

/* The session goes to another shard: from now on letters for it go there. False: no memory, and it stays. */
bool topic_depart(struct shard *shard, struct session *session, uint16_t to);
void topic_arrive(struct session *session); /* on the other shard */

#endif
