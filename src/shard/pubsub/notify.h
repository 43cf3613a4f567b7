/* Keyspace events as pub/sub messages. */
#ifndef WEFT_SHARD_PUBSUB_NOTIFY_H
#define WEFT_SHARD_PUBSUB_NOTIFY_H

#include "session/session.h"
#include "shard/node.h"

/* The classes that subscribers get: none unless K or E is on. */
uint32_t notify_classes(const struct config *config);
/* Publishes to this node's subscribers, if its class is among those. Any partition is locked. */
void notify_publish(struct store_env *env, const struct keyspace_event *event);

struct event_channel {
    struct slice name; /* in `bytes`, or malloc'ed */
    char bytes[280];
};

/* `form` is CONFIG_EVENT_KEYSPACE or CONFIG_EVENT_KEYEVENT. False: no memory. It may be freed even then. */
bool notify_name_channel(struct event_channel *channel, const struct keyspace_event *event, uint32_t form);
void notify_free_channel(struct event_channel *channel);

/* Could a subscriber of this topic get a keyspace event? Of a pattern, only the start is looked at, up to its
 * first special character. */
static inline bool notify_may_reach(enum topic_kind kind, struct slice name)
{
    static const char prefix[] = "__key";
    for (size_t i = 0; i < sizeof prefix - 1; i++) {
        if (i == name.len) return false;
        if (name.ptr[i] != prefix[i])
            return kind == TOPIC_PATTERN && name.ptr[i] && strchr("*?[\\", name.ptr[i]);
    }
    return kind != TOPIC_SHARD_CHANNEL;
}

#endif
