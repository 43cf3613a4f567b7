/* While members of 0.1.0 serve, this node is a Redis replica of one, so that the data outlives the last of
 * them. It takes clients once it has a copy, and that member runs their commands. See service.h. */
#include "cluster/adopt/shard/service.h"

#include "persist/shard/persist.h"
#include "replication/replica/replica.h"

#define RETRY_US  5000000 /* after a sync has halted */
#define MARGIN_MS 500     /* beyond cluster-max-skew-ms, by which a stamp may be ahead of its arrival */

/* A member announces `port` if it has one. Where links are encrypted, one that has this node's `port` is
 * taken to have its `tls-port` too, so that the data does not travel in the clear. */
struct replica_source adopt_source(const struct shard *shard, uint32_t source)
{
    const struct config *config = shard_config(shard);
    const bool uses_tls =
        config->tls_port && (!config->port || config->tls_cluster || config->tls_replication);
    const uint16_t port = (uint16_t)source;
    return (struct replica_source){.host = shard_node(shard)->cluster->adoption->seeds[source >> 16].host,
                                   .port =
                                       uses_tls && port == config->port ? (uint16_t)config->tls_port : port,
                                   .uses_tls = uses_tls};
}

static void set_forwarding(struct shard *shard, uint32_t source)
{
    struct node *node = shard_node(shard);
    atomic_store(&node->cluster->forwards, source != 0);
    if (atomic_exchange(&node->cluster->adoption->forwards_to, source) != source)
        node_knock(node, UINT64_MAX >> (SHARDS_MAX - shard_count_running(shard)));
}

/* The replica's state says what the partitions hold. */
static void note_data(struct shard *shard, const struct replica_report *link)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    struct adoption *adoption = cluster->adoption;
    if (link->role & REPLICA_LOADS) {
        atomic_store(&adoption->data, ADOPTION_EMPTY);
    } else if (!(link->role & REPLICA_DOWN)) {
        const int64_t heard_us =
            io_realtime_us(shard_io(shard)) - (shard_monotonic_us(shard) - link->heard_us);
        atomic_store(&adoption->rank_ms, (heard_us + cluster->skew_max_us) / 1000 + MARGIN_MS +
                                             atomic_load(&adoption->source_ahead_ms));
        atomic_store(&adoption->data, ADOPTION_MIRROR);
    }
}

static void follow(struct shard *shard, struct following *following, uint32_t source)
{
    const struct replica_source primary = adopt_source(shard, source);
    adopt_say(
        shard, CONFIG_LOG_NOTICE,
        "The member at %.200s:%u runs 0.1.0. Until all members are upgraded, this node replicates from it "
        "and forwards commands to it",
        primary.host, primary.port);
    following->source = source;
    following->began_us = shard_monotonic_us(shard);
    replica_follow(shard, &primary);
}

void adopt_follow(struct shard *shard, struct following *following)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    const uint32_t source = atomic_load(&cluster->adoption->source);
    struct replica_report link = {.role = REPLICA_DOWN};
    if (!persist_hold(shard)) return;
    if (following->source) replica_describe(shard, &link);
    note_data(shard, &link);
    const bool is_up = !(link.role & REPLICA_DOWN);
    following->has_served |= is_up;
    if (following->has_served) set_forwarding(shard, is_up ? following->source : source);
    if (is_up || link.is_copying || link.role & REPLICA_LOADS)
        return; /* all that has arrived is applied first */
    const bool retries = link.has_halted && shard_monotonic_us(shard) > following->began_us + RETRY_US;
    if (source && (source != following->source || retries)) follow(shard, following, source);
    if (source) return;
    adopt_say(shard, CONFIG_LOG_NOTICE, "No member of 0.1.0 serves any more");
    replica_follow(shard, NULL);
    following->source = 0;
    atomic_store(&cluster->adoption->phase, ADOPTION_SURVEYS);
    cluster_wake(cluster);
}
