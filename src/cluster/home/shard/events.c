/* Keyspace events of home keys. The home records all classes with each entry, whatever its own settings. Each
 * node publishes those that it is configured for, once the entry is committed (cluster/home/events.c).
 *
 *     event   number of its class's bit u8 | database u8 | name, with its zero byte and its length | key */
#include "cluster/home/shard/service.h"

#include "shard/pubsub/loss.h"

void home_events_record(const struct entry *entry, uint32_t event_class, const char *event)
{
    struct home_shard *own = home_state(shard_of_env(entry->partition->env));
    if (entry->partition->is_replica) return;
    struct buffer *out = &home_operation(own)->events;
    write_byte(out, (unsigned)__builtin_ctz(event_class));
    write_byte(out, entry->key.db);
    write_string(out, (struct slice){event, strlen(event) + 1});
    write_string(out, entry->key.name);
}

static void close_subscribers(struct shard *shard)
{
    const struct node *node = shard_node(shard);
    if (!shard_env(shard)->event_classes || !pubsub_lose_events(shard)) return;
    atomic_fetch_add(&node->cluster->message_losses, 1);
    if (node->host.log)
        node->host.log(
            node->host.context, CONFIG_LOG_WARNING,
            "This node has missed keyspace events of home keys, and disconnects their subscribers");
}

void home_events_publish(struct home_shard *own, struct slice events)
{
    struct store_env *env = shard_env(own->shard);
    bool has_lost = false;
    for (struct reader reader = reader_of(events); reader_has_more(&reader);) {
        const unsigned class_bit = read_byte(&reader);
        const uint8_t db = read_byte(&reader);
        const struct slice name = read_string(&reader);
        const struct slice key = read_string(&reader);
        if (reader.failed || class_bit >= 32 || !name.len || name.ptr[name.len - 1]) break;
        if (class_bit == HOME_LOST_CLASS_BIT && !has_lost) close_subscribers(own->shard);
        has_lost |= class_bit == HOME_LOST_CLASS_BIT;
        if (env->event_classes >> class_bit & 1) env->notify(env, name.ptr, key, db);
    }
    /* The next entry may follow under the same lock. */
    struct bitmap256 held = {0};
    bitmap_add(&held, HOME_PARTITION);
    if (env->has_effects) wait_unit_ends(own->shard, &held);
}
