/* Keyspace events on their way to who listens (store/event.h): each is published on the channel of its key
 * and on that of its name, as notify-keyspace-events says. Whoever may change a key holds a partition, and so
 * may read who listens to such channels (topic.h); a message leaves when the unit ends, as all do. */
#include "shard/pubsub/notify.h"
#include "shard/pubsub/pubsub.h"
#include "shard/pubsub/topic.h"

#include <stdio.h>
#include <stdlib.h>

/* "__keyspace@0__:" and its like, and 255 databases. */
#define PREFIX_MAX 24

bool notify_name_channel(struct event_channel *channel, const struct keyspace_event *event, uint32_t form)
{
    const bool names_key = form == CONFIG_EVENT_KEYSPACE;
    const struct slice about = names_key ? event->key : event->name;
    char *name =
        PREFIX_MAX + about.len > sizeof channel->bytes ? malloc(PREFIX_MAX + about.len) : channel->bytes;
    channel->name = (struct slice){name, 0};
    if (!name) return false;
    const size_t len =
        (size_t)snprintf(name, PREFIX_MAX, "__key%s@%u__:", names_key ? "space" : "event", event->db);
    if (about.len) memcpy(name + len, about.ptr, about.len);
    channel->name.len = len + about.len;
    return true;
}

void notify_free_channel(struct event_channel *channel)
{
    if (channel->name.ptr != channel->bytes) free((void *)channel->name.ptr);
}

static void publish(struct shard *shard, const struct keyspace_event *event, uint32_t form, struct slice text)
{
    struct event_channel channel;
    if (!notify_name_channel(&channel, event, form) ||
        pubsub_publish(shard, TOPIC_CHANNEL, channel.name, text) < 0)
        pubsub_lose(shard);
    notify_free_channel(&channel);
}

void notify_publish(struct store_env *env, const struct keyspace_event *event)
{
    struct shard *shard = OWNER_OF(env, struct shard, env);
    const struct node *node = shard->node;
    const uint32_t classes = shard->config.notify_events;
    if (!(classes & event->class) || (!node->topics[TOPIC_EVERYWHERE].count && !node->patterns.count)) return;
    if (shard->ctx.primary && !bitmap_has(shard->ctx.primary, partition_of_key(event->key))) return;
    if (classes & CONFIG_EVENT_KEYSPACE) publish(shard, event, CONFIG_EVENT_KEYSPACE, event->name);
    if (classes & CONFIG_EVENT_KEYEVENT) publish(shard, event, CONFIG_EVENT_KEYEVENT, event->key);
}

uint32_t notify_classes(const struct config *config)
{
    return config->notify_events & (CONFIG_EVENT_KEYSPACE | CONFIG_EVENT_KEYEVENT) ? config->notify_events
                                                                                   : 0;
}

void notify_configure(struct shard *shard)
{
    shard->env.notify = notify_publish;
    shard->env.event_classes = notify_classes(&shard->config);
}
