/* The service. Shard 0 watches the scene, publishes its changes, and has the clients of a former master
 * closed. See sentinel.h. */
#include "cluster/sentinel/sentinel.h"
#include "config/config_text.h"

#include <stdio.h>

#include "shard/control.h"
#include "shard/execute.h"
#include "shard/pubsub/loss.h"
#include "shard/take.h"

#define RETRY_US      1000
#define ADDRESS_BYTES (2 * MEMBER_ADDRESS_HOST_MAX + 32)

/* Clients that have lost the old master are asking for the new one, and ioredis stops reconnecting for good
 * if the message arrives during that search. It asks at least once a second, so the message waits for
 * longer. */
#define DELAY_US 1500000
/* For the same reason, clients are closed only after the message. */
#define DISMISSAL_US (2 * DELAY_US)

struct events {
    uint32_t dismissals; /* of the cluster's, that this shard has carried out */
    /* Shard 0's. */
    uint64_t term, map_version; /* at the last look */
    struct scene scene;         /* ... and what it saw */
    unsigned master;            /* the last that was named; 0: none yet */
    unsigned previous;          /* the master before it; 0: there is nothing to publish */
    int64_t publish_us;         /* the earliest time for that message */
    int64_t deposed_us; /* since when this node is not the master any more; 0: it is, or it is settled */
    int64_t dismiss_us;
};

static struct events *own_state(const struct shard *shard)
{
    return service_state(shard, &sentinel_service);
}

/* ---- messages ---- */

static struct endpoint find_endpoint(const struct shard *shard, unsigned node, enum session_role role,
                                     bool is_tls)
{
    struct endpoint endpoint = {.is_tls = is_tls};
    topology_describe(shard, node, &endpoint);
    sentinel_choose_port(shard, node, role, &endpoint);
    return endpoint;
}

static void append_address(const struct shard *shard, const struct endpoint *endpoint, struct buffer *out)
{
    char text[ADDRESS_BYTES];
    const int len =
        snprintf(text, sizeof text, " %s %u", sentinel_host(shard_config(shard), endpoint), endpoint->port);
    buffer_append(out, text, (size_t)len);
}

/* "name ip port" */
static void append_master(const struct shard *shard, unsigned node, bool is_tls, struct buffer *out)
{
    const struct slice name = config_text_slice(&shard_config(shard)->sentinel_master_name);
    const struct endpoint endpoint = find_endpoint(shard, node, SESSION_OF_SERVER, is_tls);
    buffer_append(out, name.ptr, name.len);
    append_address(shard, &endpoint, out);
}

static struct buffer describe_switch(const struct shard *shard, const struct events *own, bool is_tls)
{
    struct buffer message = {0};
    if (!buffer_grow(&message, ADDRESS_BYTES)) return message;
    const struct endpoint next = find_endpoint(shard, own->master, SESSION_OF_SERVER, is_tls);
    append_master(shard, own->previous, is_tls, &message);
    append_address(shard, &next, &message);
    return message;
}

static void publish_at_sentinel(struct shard *shard, struct slice channel, struct buffer message)
{
    if (!message.failed) sentinel_publish(shard, channel, buffer_contents(&message));
    buffer_free(&message);
}

/* False: the channel's partition is busy. */
static bool publish_switch(struct shard *shard, const struct events *own)
{
    const struct slice channel = PUBSUB_SWITCH_CHANNEL;
    const unsigned p = partition_of_key(channel);
    struct partition *partition = shard_node(shard)->partitions[p];
    struct bitmap256 held = {0};
    if (!take_try(shard, partition)) return false;
    bitmap_add(&held, p);
    struct buffer message = describe_switch(shard, own, !shard_config(shard)->port);
    if (message.failed || pubsub_publish(shard, TOPIC_CHANNEL, channel, buffer_contents(&message)) < 0)
        pubsub_lose(shard);
    if (shard_env(shard)->has_effects) wait_unit_ends(shard, &held);
    take_leave(shard, partition);
    buffer_free(&message);
    if (shard_config(shard)->sentinel_port)
        publish_at_sentinel(shard, channel, describe_switch(shard, own, shard_config(shard)->tls_sentinel));
    return true;
}

/* "slave ip:port ip port @ name ip port", "sentinel ID ip port @ name ip port" or "master name ip port" */
static void publish_node(struct shard *shard, const char *channel, unsigned node, enum session_role role)
{
    const struct config *config = shard_config(shard);
    const struct endpoint endpoint = find_endpoint(shard, node, role, config->tls_sentinel);
    const char *host = sentinel_host(config, &endpoint);
    struct buffer message = {0};
    char name[ADDRESS_BYTES] = "master ";
    if (role == SESSION_OF_SENTINEL) snprintf(name, sizeof name, "sentinel %s", endpoint.id);
    if (role == SESSION_OF_REPLICA)
        snprintf(name, sizeof name, strchr(host, ':') ? "slave [%s]:%u" : "slave %s:%u", host, endpoint.port);
    buffer_append(&message, name, strlen(name));
    if (role != SESSION_OF_SERVER) {
        append_address(shard, &endpoint, &message);
        BUFFER_APPEND_LITERAL(&message, " @ ");
    }
    append_master(shard, own_state(shard)->master, config->tls_sentinel, &message);
    publish_at_sentinel(shard, config_slice(channel), message);
}

static void publish_nodes(struct shard *shard, const char *channel, uint64_t nodes, enum session_role role)
{
    for (; nodes; nodes &= nodes - 1) publish_node(shard, channel, (unsigned)__builtin_ctzll(nodes), role);
}

/* Clients forget the replicas at a switch. */
static void end_switch(struct shard *shard, struct events *own)
{
    own->previous = 0;
    if (shard_config(shard)->sentinel_port)
        publish_nodes(shard, "+slave", own->scene.up & own->scene.replicas, SESSION_OF_REPLICA);
}

/* While own->master is still the old one. */
static void publish_changes(struct shard *shard, const struct events *own, const struct scene *now)
{
    const struct scene *before = &own->scene;
    const uint64_t master = node_id_bit(own->master);
    const uint64_t down = before->up & ~now->up;
    const uint64_t up = now->up & ~before->up;
    if (before->master && now->master != before->master && (!now->master || down & master))
        publish_node(shard, "+sdown", own->master, SESSION_OF_SERVER);
    if (!before->master && now->master == own->master)
        publish_node(shard, "-sdown", own->master, SESSION_OF_SERVER);
    publish_nodes(shard, "+sdown", down & ~master, SESSION_OF_REPLICA);
    publish_nodes(shard, "+sdown", down & now->sentinels, SESSION_OF_SENTINEL);
    publish_nodes(shard, "+slave", up & now->replicas, SESSION_OF_REPLICA); /* its port may be a new one */
    publish_nodes(shard, "+sentinel", up & now->sentinels, SESSION_OF_SENTINEL);
    publish_nodes(shard, "-sdown", up & now->replicas, SESSION_OF_REPLICA);
    publish_nodes(shard, "-sdown", up & now->sentinels, SESSION_OF_SENTINEL);
}

/* ---- a former master's clients ---- */

/* Sentinel clients ask for the master again when their connection closes, as a Sentinel has it do. Without a
 * sentinel-port, other clients are disturbed only where they could not use home keys anyway. While the node
 * is cut off, clients may come back by the word of a Sentinel that has not noticed yet. */
static void dismiss_if_due(struct shard *shard, struct events *own)
{
    struct node *node = shard_node(shard);
    const int64_t now_us = shard_monotonic_us(shard);
    if (!own->deposed_us || now_us < own->dismiss_us) return;
    /* It has heard of no successor. To know of no master right now is normal during any later election. */
    const bool is_cut_off = own->master == own->scene.self;
    if ((shard_config(shard)->sentinel_port || is_cut_off) &&
        atomic_load(&node->cluster->has_sentinel_clients)) {
        atomic_fetch_add(&node->cluster->dismissals, 1);
        service_activate_everywhere(node, &sentinel_service);
        node_knock(node, UINT64_MAX >> (64 - shard_count_running(shard)));
    }
    own->dismiss_us = now_us + (now_us - own->deposed_us);
    if (!is_cut_off) own->deposed_us = 0;
}

static void dismiss_clients(struct shard *shard)
{
    const uint32_t spared =
        SESSION_FOLLOWER | SESSION_PROXY | SESSION_MONITOR | SESSION_CONSOLE | SESSION_UNIX;
    for (struct session *session = shard_sessions(shard), *next; session; session = next) {
        next = session->all_next;
        if (session->role == SESSION_OF_SERVER && !(session->flags & spared)) clients_dismiss(shard, session);
    }
}

/* ---- the service ---- */

/* The first master has no predecessor, so the message names it twice. */
static void note_master(struct shard *shard, struct events *own, const struct scene *scene)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    const bool is_owed = atomic_exchange(&cluster->owes_master, false);
    const bool has_changed = own->master && own->master != scene->master;
    if (has_changed)
        own->previous = own->master;
    else if (is_owed && !own->previous)
        own->previous = scene->master;
    if (has_changed || is_owed) own->publish_us = shard_monotonic_us(shard) + DELAY_US;
    own->master = scene->master;
    atomic_store(&cluster->last_master_term, scene->term);
}

static void look(struct shard *shard, struct events *own)
{
    const struct scene scene = scene_take(shard);
    const int64_t now_us = shard_monotonic_us(shard);
    if (own->master && shard_config(shard)->sentinel_port) publish_changes(shard, own, &scene);
    if (scene.master == scene.self) {
        own->deposed_us = 0;
    } else if (own->scene.master == scene.self) {
        own->deposed_us = now_us;
        own->dismiss_us = now_us + DISMISSAL_US;
    }
    if (scene.master) note_master(shard, own, &scene);
    own->scene = scene;
}

static void tick(struct shard *shard)
{
    const struct node *node = shard_node(shard);
    if (shard_index(shard) != 0 || !node->cluster) return;
    const struct sentinel_ports ports = {atomic_load(&node->sentinel_port), atomic_load(&node->replica_port),
                                         shard_config(shard)->tls_sentinel};
    if (ports.sentinel)
        atomic_store(&node->cluster->nodes[node->cluster->node].sentinel_ports, sentinel_ports_pack(ports));
    look(shard, own_state(shard));
}

static void before_replies(struct shard *shard)
{
    struct events *own = own_state(shard);
    const struct cluster *cluster = shard_node(shard)->cluster;
    if (!cluster) return;
    if (shard_index(shard) == 0) {
        const uint64_t term = atomic_load(&cluster->home.serving_term);
        if (UNLIKELY(term != own->term || peers_state(shard)->map->version != own->map_version)) tick(shard);
        own->term = term;
        own->map_version = peers_state(shard)->map->version;
        if (UNLIKELY(own->previous) && shard_monotonic_us(shard) >= own->publish_us) {
            own->publish_us = shard_monotonic_us(shard) + RETRY_US;
            if (publish_switch(shard, own)) end_switch(shard, own);
        }
        dismiss_if_due(shard, own);
    }
    const uint32_t dismissals = atomic_load(&cluster->dismissals);
    if (UNLIKELY(dismissals != own->dismissals)) dismiss_clients(shard);
    own->dismissals = dismissals;
}

static int64_t due_us(const struct shard *shard)
{
    const struct events *own = own_state(shard);
    const int64_t dismiss_us = own->deposed_us ? own->dismiss_us : INT64_MAX;
    return own->previous && own->publish_us < dismiss_us ? own->publish_us : dismiss_us;
}

static void start(struct shard *shard)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    const bool has_port = shard_config(shard)->sentinel_port && shard_index(shard) == 0;
    own_state(shard)->dismissals = cluster ? atomic_load(&cluster->dismissals) : 0;
    service_set_active(shard, &sentinel_service, has_port || (cluster && shard_index(shard) == 0));
    service_set_gate(shard, &sentinel_service, has_port);
}

const struct service sentinel_service = {
    .state_bytes = sizeof(struct events),
    .start = start,
    .due_us = due_us,
    .before_replies = before_replies,
    .tick = tick,
    .admits_local_keys = true,
    .refuse = sentinel_refuse,
    .forward = sentinel_run,
};
