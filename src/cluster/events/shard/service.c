/* Each shard passes its events to their listeners, and shard 0 publishes those of other nodes. */
#include "cluster/events/shard/service.h"

#include "base/mutant.h"
#include "shard/pubsub/counts.h"
#include "shard/pubsub/loss.h"
#include "shard/take.h"

#define SLICE_EVENTS 4096 /* in one iteration */
#define RETRY_US     1000 /* while all partitions are locked */

struct events_shard {
    uint32_t fed_classes; /* that it has turned on */
    /* Shard 0: */
    struct buffer taken; /* from `arrived` */
    size_t published_bytes;
    int64_t retry_us;
};

static struct events_shard *own_state(const struct shard *shard)
{
    return service_state(shard, &cluster_events_service);
}

static struct events_shared *shared_of(const struct shard *shard)
{
    return &shard_node(shard)->cluster->events;
}

/* ---- as a source ---- */

static bool is_wanted(const struct cluster *cluster, const struct event_feed *feed,
                      const struct keyspace_event *event, uint32_t form)
{
    struct event_channel channel;
    if (!(feed->classes & form)) return false;
    const bool may_receive =
        !notify_name_channel(&channel, event, form) ||
        counts_may_receive(cluster->subscribers, feed->origin, feed->version, channel.name);
    notify_free_channel(&channel);
    return may_receive;
}

/* False: nothing has changed. The mutex is held. */
static bool enqueue(const struct cluster *cluster, struct event_feed *feed,
                    const struct keyspace_event *event)
{
    if (!(feed->classes & event->class) || feed->queue.failed) return false;
    if (!is_wanted(cluster, feed, event, CONFIG_EVENT_KEYSPACE) &&
        !is_wanted(cluster, feed, event, CONFIG_EVENT_KEYEVENT))
        return false;
    const int feeds = __builtin_popcountll(atomic_load(&cluster->events.fed));
    const int64_t limit = (int64_t)cluster_full_allowance(cluster, ALLOWANCE_EVENTS) / (feeds ? feeds : 1);
    feed->queue.limit = (size_t)(limit < INT32_MAX ? limit : INT32_MAX); /* it becomes one message */
    events_write(&feed->queue, event);
    return true;
}

/* store_env.notify. The partition's lock keeps the order of a key's events. */
static void route_event(struct store_env *env, const struct keyspace_event *event)
{
    struct shard *shard = shard_of_env(env);
    struct cluster *cluster = shard_node(shard)->cluster;
    struct events_shared *shared = &cluster->events;
    const uint64_t self = node_id_bit(cluster->node);
    const bool has_sources = atomic_load(&shared->has_sources);
    uint64_t listeners = atomic_load(&shared->fed) | (has_sources ? self : 0);
    if (listeners && !(event->class & EVENTS_UNREPLICATED))
        listeners &= atomic_load(&shared->listeners[partition_of_key(event->key)]);
    listeners &= ~atomic_load(&shared->repaired) | self;
    if (MUTANT(events_from_every_holder)) listeners = atomic_load(&shared->fed) | self;
    if (!has_sources || listeners & self) notify_publish(env, event);
    for (uint64_t left = listeners & ~self; left; left &= left - 1) {
        struct event_feed *feed = &shared->feeds[__builtin_ctzll(left)];
        io_mutex_lock(&feed->mutex);
        peers_state(shard)->lane->wakes |= enqueue(cluster, feed, event);
        io_mutex_unlock(&feed->mutex);
    }
}

void cluster_events_note_repair(struct peers_shard *peers, unsigned partition)
{
    struct events_shared *shared = &peers->cluster->events;
    const uint64_t listeners = atomic_load(&shared->listeners[partition]);
    if (!listeners) return;
    atomic_fetch_or(&shared->repaired, listeners);
    peers->lane->wakes = true;
}

/* ---- as a listener ---- */

/* A command that subscribes to events holds all partitions, so a new version is its own. */
uint64_t cluster_events_note_subscription(struct cluster *cluster)
{
    const uint64_t version = counts_event_version(cluster->subscribers);
    const bool is_new = atomic_exchange(&cluster->events.awaited_version, version) != version;
    return is_new && atomic_load(&cluster->events.classes) ? version : 0;
}

static void publish_some(struct shard *shard)
{
    struct events_shard *own = own_state(shard);
    struct events_shared *shared = shared_of(shard);
    if (!buffer_len(&own->taken)) {
        io_mutex_lock(&shared->mutex);
        own->taken = shared->arrived;
        buffer_init(&shared->arrived);
        io_mutex_unlock(&shared->mutex);
    }
    struct reader reader = reader_of(buffer_contents(&own->taken));
    read_bytes(&reader, own->published_bytes);
    for (unsigned count = 0; count < SLICE_EVENTS && reader_has_more(&reader); count++) {
        const struct keyspace_event event = events_read(&reader);
        CHECK(!reader.failed); /* the cluster thread has read it */
        notify_publish(shard_env(shard), &event);
    }
    own->published_bytes = buffer_len(&own->taken) - (size_t)(reader.end - reader.at);
    if (reader_has_more(&reader)) return;
    atomic_fetch_sub(&shared->unpublished_bytes, own->published_bytes);
    buffer_free(&own->taken);
    own->published_bytes = 0;
}

static bool has_work(const struct shard *shard)
{
    const struct events_shared *shared = shared_of(shard);
    return (atomic_load(&shared->unpublished_bytes) || atomic_load(&shared->closes)) &&
           shard_index(shard) == 0;
}

/* Any partition's lock will do. What has arrived before a gap is published before the subscribers close. */
static void background(struct shard *shard)
{
    if (LIKELY(!has_work(shard))) return;
    struct events_shared *shared = shared_of(shard);
    struct partition *const *partitions = shard_node(shard)->partitions;
    struct bitmap256 held = {0};
    unsigned p = 0;
    while (p < PARTITION_COUNT && !take_try(shard, partitions[p])) p++;
    if (p == PARTITION_COUNT) {
        own_state(shard)->retry_us = shard_monotonic_us(shard) + RETRY_US;
        return;
    }
    bitmap_add(&held, p);
    const bool closes = atomic_load(&shared->closes) && !atomic_load(&shared->unpublished_bytes);
    if (closes)
        pubsub_lose_events(shard);
    else
        publish_some(shard);
    if (shard_env(shard)->has_effects) wait_unit_ends(shard, &held);
    take_leave(shard, partitions[p]);
    if (!closes) return;
    atomic_store(&shared->closes, false);
    peers_state(shard)->lane->wakes = true;
}

static int64_t due_us(const struct shard *shard)
{
    if (LIKELY(!has_work(shard))) return INT64_MAX;
    const int64_t retry_us = own_state(shard)->retry_us;
    return retry_us > shard_monotonic_us(shard) ? retry_us : SERVICE_AT_ONCE;
}

/* ---- settings ---- */

static void configure(struct shard *shard)
{
    if (!shard_node(shard)->cluster) return;
    const struct config *config = shard_config(shard);
    struct events_shared *shared = shared_of(shard);
    struct store_env *env = shard_env(shard);
    own_state(shard)->fed_classes = atomic_load(&shared->fed_classes);
    env->notify = route_event;
    env->event_classes = notify_classes(config) | own_state(shard)->fed_classes;
    atomic_store(&shared->shard_classes[shard_index(shard)], env->event_classes);
    /* A Redis Cluster client subscribes on each primary. */
    const uint32_t classes = config->cluster_enabled ? 0 : notify_classes(config);
    if (shard_index(shard) == 0 && atomic_exchange(&shared->classes, classes) != classes)
        peers_state(shard)->lane->wakes = true;
}

static void begin(struct shard *shard)
{
    if (LIKELY(own_state(shard)->fed_classes == atomic_load(&shared_of(shard)->fed_classes))) return;
    configure(shard);
    peers_state(shard)->lane->wakes = true;
}

static void start(struct shard *shard)
{
    configure(shard);
    service_set_active(shard, &cluster_events_service, shard_node(shard)->cluster != NULL);
}

static void stop(struct shard *shard)
{
    buffer_free(&own_state(shard)->taken);
}

const struct service cluster_events_service = {
    .state_bytes = sizeof(struct events_shard),
    .start = start,
    .stop = stop,
    .configure = configure,
    .due_us = due_us,
    .begin = begin,
    .background = background,
};
