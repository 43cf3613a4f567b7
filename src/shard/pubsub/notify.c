/* Keyspace events on their way to who listens (store/event.h): each is published on the channel of its key
 * and on that of its name, as notify-keyspace-events says. Whoever may change a key holds a partition, and so
 * may read who listens to such channels (topic.h); a message leaves when the unit ends, as all do. */
#include "shard/pubsub/pubsub.h"
#include "shard/pubsub/topic.h"

#include <stdio.h>
#include <stdlib.h>

/* "__keyspace@0__:" and its like, and 255 databases. */
#define PREFIX_MAX 24
#define NAME_KEPT  256

static void publish(struct shard *shard, const char *kind, uint8_t db, struct slice about, struct slice text)
{
    char kept[PREFIX_MAX + NAME_KEPT], *channel = kept;
    if (about.len > NAME_KEPT) channel = malloc(PREFIX_MAX + about.len);
    if (channel) {
        size_t len = (size_t)snprintf(channel, PREFIX_MAX, "__key%s@%u__:", kind, db);
        if (about.len) memcpy(channel + len, about.ptr, about.len);
        len += about.len;
        if (pubsub_publish(shard, TOPIC_CHANNEL, (struct slice){channel, len}, text) >= 0) text.ptr = NULL;
    }
    if (channel != kept) free(channel);
    if (text.ptr) pubsub_lose(shard);
}

static void notify_key(struct store_env *env, const char *event, struct slice key, uint8_t db)
{
    struct shard *shard = OWNER_OF(env, struct shard, env);
    const struct node *node = shard->node;
    struct slice name = {event, strlen(event)};
    if (!node->topics[TOPIC_EVERYWHERE].count && !node->patterns.count) return;
    if (!key.len) key.ptr = "";
    if (shard->ctx.primary && !bitmap_has(shard->ctx.primary, partition_of_key(key))) return;
    if (env->event_classes & CONFIG_EVENT_KEYSPACE) publish(shard, "space", db, key, name);
    if (env->event_classes & CONFIG_EVENT_KEYEVENT) publish(shard, "event", db, name, key);
}

void notify_configure(struct shard *shard)
{
    uint32_t classes = shard->config.notify_events;
    shard->env.notify = notify_key;
    shard->env.event_classes = classes & (CONFIG_EVENT_KEYSPACE | CONFIG_EVENT_KEYEVENT) ? classes : 0;
}
