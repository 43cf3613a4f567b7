/* Keyspace events of home keys, and messages in the home log (cluster/home/home.h has their form).
 *
 * The home records all classes of events with each entry, whatever its own settings. Once the entry is
 * committed (cluster/home/events.c), each node publishes the classes that it is configured for, and all
 * messages. cluster/forward/messages.c decides which messages take this way. */
#include "cluster/home/shard/service.h"

#include "base/mutant.h"
#include "replication/primary/followers.h"
#include "shard/home_access.h"
#include "shard/pubsub/counts.h"
#include "shard/pubsub/loss.h"

/* ---- at the home ---- */

void home_events_record(const struct entry *entry, uint32_t event_class, const char *event)
{
    struct home_shard *own = home_state(shard_of_env(entry->partition->env));
    const uint8_t kind = (uint8_t)__builtin_ctz(event_class);
    DCHECK(kind < HOME_NOLOOP);
    if (entry->partition->is_replica) return;
    home_event_write(&home_operation(own)->events,
                     &(struct home_event){kind, entry->key.db, {event, strlen(event)}, entry->key.name});
}

bool home_events_defer_message(struct command_context *ctx, enum topic_kind kind)
{
    struct home_shard *own = home_state(ctx->shard);
    const struct slice channel = ctx->argv[1];
    if (ctx->obeys || !ctx->session) return false;
    if (MUTANT(messages_bypass_home_log)) return false;
    /* Routing does not know of a home key that a script has not declared. */
    if (!ctx->session->messages.need_log && !own->operation.is_open) return false;
    if (!own->operation.is_open && own->store->partitions[partition_of_key(channel)].is_replica) {
        reply_error(ctx->reply, "TRYAGAIN This node has just ceased to be the home. The command was not run");
        return true;
    }
    struct home_operation *operation = home_operation(own);
    const uint8_t event_kind = kind == TOPIC_CHANNEL ? HOME_MESSAGE : HOME_SHARD_MESSAGE;
    home_event_write(&operation->events, &(struct home_event){event_kind, ctx->db, channel, ctx->argv[2]});
    operation->has_messages = true;
    reply_integer(ctx->reply, (int64_t)counts_receivers(shard_node(ctx->shard)->subscribers, kind, channel));
    return true;
}

void home_events_mark_messages(const struct home_shard *own, struct buffer *events)
{
    const struct cluster *cluster = shard_node(own->shard)->cluster;
    struct home_event first = {.kind = HOME_HAS_MESSAGES, .name = SLICE(""), .text = SLICE("")};
    struct buffer head = {0};
    char text[TOKEN_TEXT_MAX];
    if (cluster->is_causal && !home_has_everything(own->keys) && !peers_state(own->shard)->map->is_partial) {
        struct token token;
        peers_list_causes(cluster, &token);
        first.text = (struct slice){text, token_write(&token, atomic_load(&cluster->id), text)};
    }
    home_event_write(&head, &first);
    events->failed |= head.failed;
    if (!events->failed && buffer_room(events, buffer_len(&head))) {
        memmove(events->begin + buffer_len(&head), events->begin, buffer_len(events));
        memcpy(events->begin, head.begin, buffer_len(&head));
        events->at += buffer_len(&head);
    }
    buffer_free(&head);
}

/* ---- on shard 0 of each node ---- */

static void report_loss(const struct node *node, const char *sentence)
{
    atomic_fetch_add(&node->cluster->message_losses, 1);
    if (node->host.log) node->host.log(node->host.context, CONFIG_LOG_WARNING, sentence);
}

static void close_subscribers(struct home_shard *own, enum home_event_kind loss)
{
    struct node *node = shard_node(own->shard);
    if (loss == HOME_LOST_MESSAGES) {
        own->wakes_shards = true;
        if (pubsub_lose_everywhere(node))
            report_loss(node, "This node may have missed messages that were published through the home, and "
                              "disconnects its subscribers");
    } else if (notify_classes(shard_config(own->shard)) && pubsub_lose_events(own->shard)) {
        report_loss(node,
                    "This node has missed keyspace events of home keys, and disconnects their subscribers");
    }
}

/* False: the channel's partition is busy. */
static bool deliver_message(struct home_shard *own, const struct home_event *event)
{
    const enum topic_kind kind = event->kind == HOME_MESSAGE ? TOPIC_CHANNEL : TOPIC_SHARD_CHANNEL;
    const unsigned partition = partition_of_key(event->name);
    if (!home_lock_sibling(own, partition)) return false;
    if (pubsub_publish(own->shard, kind, event->name, event->text) < 0) pubsub_lose(own->shard);
    followers_repeat_message(own->shard, event->db, kind, event->name, event->text);
    home_unlock_sibling(own, partition);
    return true;
}

bool home_events_publish(struct home_shard *own, const struct home_letter *letter)
{
    struct store_env *env = shard_env(own->shard);
    struct reader reader = reader_of(home_letter_bytes(letter));
    struct home_event event;
    uint32_t losses = 0; /* a bit for each kind that it has acted on */
    read_bytes(&reader, own->published_bytes);
    while (reader_has_more(&reader) && home_event_read(&reader, &event)) {
        if (event.kind == HOME_MESSAGE || event.kind == HOME_SHARD_MESSAGE) {
            if (!deliver_message(own, &event)) return false;
        } else if (event.kind == HOME_LOST_MESSAGES || event.kind == HOME_LOST_EVENTS) {
            if (!(losses >> event.kind & 1)) close_subscribers(own, event.kind);
            losses |= UINT32_C(1) << event.kind;
        } else if (event.kind < HOME_NOLOOP) {
            notify_publish(env, &(struct keyspace_event){1U << event.kind, event.db, event.name, event.text});
        }
        own->published_bytes = letter->len - (size_t)(reader.end - reader.at);
    }
    own->published_bytes = 0;
    /* The next entry may follow under the same lock. */
    struct bitmap256 held = {0};
    bitmap_add(&held, HOME_PARTITION);
    if (env->has_effects) wait_unit_ends(own->shard, &held);
    atomic_store(&own->shared->delivered, letter->mark.index);
    const uint64_t unfinished = atomic_fetch_sub(&own->shared->event_letters, 1);
    CHECK(unfinished > 0);
    return true;
}
