/* Shard 0 publishes +switch-master to this node's subscribers when the home has moved. See sentinel.h. */
#include "cluster/sentinel/sentinel.h"
#include "config/config_text.h"

#include <stdio.h>

#include "shard/execute.h"
#include "shard/take.h"

#define CHANNEL       "+switch-master"
#define RETRY_US      1000
#define ADDRESS_BYTES (MEMBER_ADDRESS_HOST_MAX + 8) /* with its port */

/* Clients that have lost the old home are asking for the new one, and ioredis stops reconnecting for good if
 * the message arrives during that search. It asks at least once a second, so the message waits for longer. */
#define DELAY_US 1500000

struct switches {
    uint64_t term;      /* the newest whose home has been dealt with */
    unsigned master;    /* the last that was named; 0: none yet */
    unsigned previous;  /* the master before it; 0: there is nothing to publish */
    int64_t publish_us; /* the earliest time for the message */
};

static void append_address(const struct shard *shard, unsigned node, struct buffer *out)
{
    const struct config *config = shard_config(shard);
    struct endpoint endpoint = {.is_tls = !config->port};
    char text[ADDRESS_BYTES];
    topology_describe(shard, node, &endpoint);
    const int len = snprintf(text, sizeof text, " %s %u", sentinel_host(config, &endpoint), endpoint.port);
    buffer_append(out, text, (size_t)len);
}

/* False: the channel's partition is busy. */
static bool publish(struct shard *shard, unsigned from, unsigned to)
{
    const struct slice channel = SLICE(CHANNEL);
    const struct slice name = config_text_slice(&shard_config(shard)->sentinel_master_name);
    const unsigned p = PARTITION_OF_SLOT(key_slot(channel.ptr, channel.len));
    struct partition *partition = shard_node(shard)->partitions[p];
    struct bitmap256 held = {0};
    struct buffer message = {0};
    if (!take_try(shard, partition)) return false;
    bitmap_add(&held, p);
    buffer_grow(&message, name.len + (size_t)2 * ADDRESS_BYTES);
    buffer_append(&message, name.ptr, name.len);
    append_address(shard, from, &message);
    append_address(shard, to, &message);
    if (message.failed || pubsub_publish(shard, TOPIC_CHANNEL, channel, buffer_contents(&message)) < 0)
        pubsub_lose(shard);
    if (shard_env(shard)->has_effects) wait_unit_ends(shard, &held);
    take_leave(shard, partition);
    buffer_free(&message);
    return true;
}

static void watch_home(const struct shard *shard, struct switches *own)
{
    const uint64_t term = atomic_load(&shard_node(shard)->cluster->home.serving_term);
    if (LIKELY(term == own->term)) return;
    const unsigned master = sentinel_home(shard);
    if (!master) return;
    if (own->master && own->master != master) {
        own->previous = own->master;
        own->publish_us = io_monotonic_us(shard_io(shard)) + DELAY_US;
    }
    own->master = master;
    own->term = term;
}

static void background(struct shard *shard)
{
    struct switches *own = service_state(shard, &sentinel_service);
    watch_home(shard, own);
    if (LIKELY(!own->previous)) return;
    const int64_t now_us = io_monotonic_us(shard_io(shard));
    if (now_us < own->publish_us) return;
    if (publish(shard, own->previous, own->master))
        own->previous = 0;
    else
        own->publish_us = now_us + RETRY_US;
}

static int64_t due_us(const struct shard *shard)
{
    const struct switches *own = service_state(shard, &sentinel_service);
    return own->previous ? own->publish_us : INT64_MAX;
}

static void start(struct shard *shard)
{
    service_set_active(shard, &sentinel_service, shard_node(shard)->cluster && shard_index(shard) == 0);
}

const struct service sentinel_service = {
    .state_bytes = sizeof(struct switches),
    .start = start,
    .due_us = due_us,
    .background = background,
};
