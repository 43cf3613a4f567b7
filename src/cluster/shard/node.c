/* A node's cluster: its start, its settings and its end. See peers.h. */
#include "cluster/shard/peers.h"

#include <stdio.h>

#include "cluster/home/shard/service.h"
#include "config/config_text.h"
#include "persist/shard/persist.h"
#include "persist/wal/log.h"
#include "shard/load_state.h"
#include "shard/pubsub/loss.h"
#include "shard/pool.h"

#define RUNS_ALONE                                                                                           \
    " is set but cluster-node-id is not, so this server runs alone. To join the cluster, give it an ID "     \
    "from 1 to 63 that no other node has"

/* ---- for the cluster thread ---- */

static void wake_shards(void *context, uint64_t shards)
{
    struct node *node = context;
    shards &= (UINT64_C(2) << (atomic_load(&node->shard_count) - 1)) - 1;
    if (shards) node_knock(node, shards);
}

static void wake_keepers(void *context, const struct bitmap256 *partitions)
{
    struct node *node = context;
    const uint16_t shards = atomic_load(&node->shard_count);
    uint64_t keepers = 0;
    for (int p = bitmap_next(partitions, 0); p >= 0;) {
        const unsigned keeper = node_keeper((uint16_t)p, shards);
        keepers |= UINT64_C(1) << keeper;
        p = bitmap_next(partitions, ((keeper + 1) * PARTITION_COUNT + shards - 1) / shards);
    }
    node_knock(node, keepers);
}

static bool close_subscribers(void *context)
{
    const bool has_any = pubsub_lose_everywhere(context);
    wake_shards(context, UINT64_MAX);
    return has_any;
}

static bool awaits_token(void *context, struct slice text)
{
    const struct cluster *cluster = ((struct node *)context)->cluster;
    struct token token;
    return token_read(&token, atomic_load(&cluster->id), text) && peers_awaits_token(cluster, &token);
}

static void say(void *context, enum config_log level, const char *sentence)
{
    const struct node *node = context;
    if (node->host.log) node->host.log(node->host.context, level, sentence);
}

static void set_extent(void *context, bool is_share, const struct bitmap256 *whole)
{
    const struct node *node = context;
    struct log *log = node->log;
    for (size_t i = 0; log && i < ARRAY_LEN(whole->words); i++)
        atomic_store(&node->found->share[i], whole->words[i]);
    const enum log_extent extent = is_share ? LOG_EXTENT_SHARE : LOG_EXTENT_WHOLE;
    if (log && atomic_exchange(&log->extent, extent) != extent) log_wake(log);
}

static bool is_loading(void *context)
{
    return load_state_is_closed(context);
}

static int64_t used_bytes(void *context)
{
    const struct node *node = context;
    return atomic_load_explicit(&node->budget.used_bytes, memory_order_relaxed);
}

static int64_t room_bytes(void *context)
{
    return pool_room_bytes(context);
}

static void charge_metadata(void *context, uint64_t bytes)
{
    struct node *node = context;
    pool_charge(node, &node->pool.metadata_bytes, bytes);
}

static uint64_t partition_bytes(void *context, unsigned partition)
{
    const struct node *node = context;
    struct partition_tally tally;
    partition_read_tally(node->partitions[partition], 0, &tally);
    return tally.used_bytes;
}

static uint64_t sync_wal(void *context)
{
    const struct node *node = context;
    const uint64_t epoch = log_await(node->log);
    log_wake(node->log);
    return epoch;
}

static enum cluster_storing look_at_wal(void *context, uint64_t epoch)
{
    const struct node *node = context;
    if (atomic_load(&node->log->durable) >= epoch && atomic_load(&node->log->has_base))
        return CLUSTER_HAS_STORED;
    return atomic_load(&node->cluster->is_logged) ? CLUSTER_STORES : CLUSTER_CANNOT_STORE;
}

static void wake_after_sync(void *context)
{
    const struct node *node = context;
    atomic_store(&node->log->sync_waiter, node->cluster->io);
}

/* A ticket is twice an epoch of the WAL, or twice a snapshot's number plus one. 0: nothing is stored. */
static uint64_t ask_to_store(void *context)
{
    const struct node *node = context;
    if (!atomic_load(&node->cluster->is_stored)) return 0;
    if (!atomic_load(&node->cluster->is_logged)) return 2 * (uint64_t)log_ask_image(node->log) + 1;
    return 2 * sync_wal(context);
}

static enum cluster_storing look_at_storing(void *context, uint64_t ticket)
{
    const struct node *node = context;
    const struct log *log = node->log;
    if (ticket % 2) {
        if ((int32_t)(atomic_load(&log->image_done) - (uint32_t)(ticket / 2)) < 0) return CLUSTER_STORES;
        return atomic_load(&log->report.image_failed) ? CLUSTER_CANNOT_STORE : CLUSTER_HAS_STORED;
    }
    const bool has_factor = atomic_load(&node->cluster->spread.factor) != 0;
    if (node->archive && !archive_has_secured(node->archive, ticket / 2, has_factor)) return CLUSTER_STORES;
    return ticket ? look_at_wal(context, ticket / 2) : CLUSTER_HAS_STORED;
}

/* ---- settings ---- */

void peers_configure(const struct node *node, const struct config *config)
{
    struct cluster *cluster = node->cluster;
    char path[LOG_PATH_MAX];
    atomic_store(&cluster->backlog_limit, config_cluster_backlog_bytes(config));
    atomic_store(&cluster->crdt.queue_limit, 1 + config_cluster_backlog_bytes(config) / 4);
    atomic_store(&cluster->replica_max_lag_s, config->min_replicas_max_lag_s);
    atomic_store(&cluster->counts_other_sites, config->cluster_count_replicas == CONFIG_COUNTED_OTHER_SITES);
    atomic_store(&cluster->stop_timeout_s, config->shutdown_timeout_s);
    atomic_store(&cluster->vitals.replica_priority, (uint32_t)config->replica_priority);
    atomic_store(&cluster->vitals.busy_limit_ms, config->cluster_busy_limit_ms);
    atomic_store(&cluster->evicts,
                 config->maxmemory_bytes && config->maxmemory_policy != CONFIG_POLICY_NOEVICTION);
    atomic_store(&cluster->maxmemory_bytes, config->maxmemory_bytes);
    atomic_store(&cluster->eviction.limit_bytes, atomic_load(&cluster->evicts) ? config->maxmemory_bytes : 0);
    atomic_store(&cluster->eviction.mode, (uint8_t)config->cluster_eviction);
    atomic_store(&cluster->eviction.hash_seed, node->hash_seed);
    atomic_store(&cluster->departure.limit_bytes,
                 atomic_load(&cluster->evicts) ? 0 : (int64_t)config->maxmemory_bytes);
    atomic_store(&cluster->spread.grace_ms, config->cluster_grace_ms);
    atomic_store(&cluster->is_logged, persist_logs(config));
    atomic_store(&cluster->is_stored, persist_is_on(config));
    struct secrets *secrets = secrets_create(config);
    if (secrets) free(atomic_exchange(&cluster->secrets, secrets));
    if (!node->host.log_start) return; /* it has no directory */
    snprintf(path, sizeof path, "%s/" LOG_FOLDER "/members", config->dir.len ? config->dir.ptr : ".");
    char *copy = strdup(path);
    if (copy) free(atomic_exchange(&cluster->table_path, copy));
}

const char *peers_find_fixed(const struct node *node, const struct config *old, const struct config *next)
{
    struct slice ip = config_text_slice(&old->cluster_announce_ip);
    if (!node->cluster) return NULL;
    if (!slice_equal(ip, config_text_slice(&next->cluster_announce_ip))) return "cluster-announce-ip";
    if (old->cluster_announce_port != next->cluster_announce_port) return "cluster-announce-port";
    if (old->cluster_announce_bus_port != next->cluster_announce_bus_port) return "cluster-announce-bus-port";
    if (!old->cluster_enabled) return NULL;
    if (old->cluster_announce_tls_port != next->cluster_announce_tls_port) return "cluster-announce-tls-port";
    struct slice hostname = config_text_slice(&old->cluster_announce_hostname);
    if (slice_equal(hostname, config_text_slice(&next->cluster_announce_hostname))) return NULL;
    return "cluster-announce-hostname";
}

/* ---- life ---- */

const char *peers_check_stored_role(struct io *io, const struct config *config)
{
    char path[LOG_PATH_MAX];
    struct member_table table = {0};
    size_t len = 0;
    int error = 0;
    snprintf(path, sizeof path, "%s/" LOG_FOLDER "/members", config->dir.len ? config->dir.ptr : ".");
    char *bytes = io_file_load(io, path, MEMBER_TABLE_BYTES_MAX, &len, &error);
    if (!bytes) return nullptr; /* a member reports an unreadable table later, and gets it from its peers */
    member_table_join(&table, (struct slice){bytes, len});
    free(bytes);
    if (config->cluster_node_id)
        return role_check(&table.entries[config->cluster_node_id], role_find_omissions(config));
    if (config->topology == CONFIG_TOPOLOGY_SINGLE || config_is_given(config, "cluster-node-id"))
        return nullptr;
    return "This node is refused: " LOG_FOLDER
           " belongs to a member of a cluster, but cluster-node-id is not "
           "set. Restore the cluster's lines, or set topology single or cluster-node-id 0 to serve it alone";
}

static struct io *find_directory(struct partition *partition, char *directory)
{
    const struct shard *shard = shard_of_env(partition->env);
    return persist_scratch_directory(shard, directory) ? shard_io(shard) : nullptr;
}

/* They stay passive until the data has been loaded. */
static bool create_crdts(struct node *node)
{
    struct cluster *cluster = node->cluster;
    cluster->crdt.emit = peers_emit;
    cluster->crdt.notify = peers_notify;
    cluster->crdt.find_directory = find_directory;
    node->crdt = &cluster->crdt;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        struct crdt *crdt = crdt_create(&cluster->crdt, node->partitions[p], node->memory);
        if (!crdt) return false;
        crdt_set_passive(crdt, true);
        cluster->partitions[p].crdt = crdt;
    }
    return true;
}

bool peers_open(struct node *node, const struct config *config, char *error, size_t error_len)
{
    struct cluster_host host = {.context = node,
                                .spans = node->spans,
                                .expiry_ms = node->expiry_ms,
                                .wake_keepers = wake_keepers,
                                .wake_shards = wake_shards,
                                .close_subscribers = close_subscribers,
                                .awaits_token = awaits_token,
                                .say = say,
                                .set_extent = set_extent,
                                .used_bytes = used_bytes,
                                .room_bytes = room_bytes,
                                .charge_metadata = charge_metadata,
                                .is_loading = is_loading,
                                .partition_bytes = partition_bytes,
                                .sync_wal = sync_wal,
                                .look_at_wal = look_at_wal,
                                .wake_after_sync = wake_after_sync,
                                .ask_to_store = ask_to_store,
                                .look_at_storing = look_at_storing};
    int code = 0;
    char reason[CONFIG_ERROR_MAX];
    if (!home_keys_check(config_text_slice(&config->cluster_home_keys), reason, sizeof reason)) {
        snprintf(error, error_len, "cluster-home-keys: %s", reason);
        return false;
    }
    if (config->export_file.len) return true; /* it reads a member's files without joining */
    if (!config->cluster_node_id && config->cluster_seeds.len)
        say(node, CONFIG_LOG_WARNING, "cluster-seeds" RUNS_ALONE);
    else if (!config->cluster_node_id && config->cluster_replication_factor)
        say(node, CONFIG_LOG_WARNING, "cluster-replication-factor" RUNS_ALONE);
    else if (!config->cluster_node_id && config->cluster_name.len)
        say(node, CONFIG_LOG_WARNING, "cluster-name" RUNS_ALONE);
    if (!config->cluster_node_id && config->cluster_witness) {
        snprintf(error, error_len, "cluster-witness needs a cluster-node-id");
        return false;
    }
    if (!config->cluster_node_id) return true;
    if (config->master_host[0]) {
        snprintf(error, error_len, "replicaof directive not allowed in cluster mode");
        return false;
    }
    struct io *io = (node->host.shared_io_create ? node->host.shared_io_create
                                                 : node->host.io_create)(node->host.context, &code);
    if (!io) {
        snprintf(error, error_len, "no descriptors for the cluster");
        return false;
    }
    if (config->tls_cluster) { /* shard 0 fills these before the cluster thread starts */
        host.tls_in = &node->tls[NODE_TLS_PEERS];
        host.tls_out = &node->tls[NODE_TLS_OUTGOING];
    }
    node->cluster = cluster_create(&host, io, config, error, error_len);
    if (!node->cluster) {
        node->host.io_destroy(node->host.context, io);
        return false;
    }
    node->subscribers = node->cluster->subscribers;
    peers_configure(node, config);
    snprintf(error, error_len, "no memory or address space for the cluster");
    return create_crdts(node) && home_open(node, config);
}

void peers_stop(struct node *node)
{
    if (!node->cluster) return;
    if (atomic_load(&node->stops_now)) atomic_store(&node->cluster->stop_timeout_s, 0);
    atomic_store(&node->cluster->stop, true);
    cluster_wake(node->cluster);
    node->host.cluster_join(node->host.context, node->cluster);
}

void peers_close(struct node *node)
{
    struct cluster *cluster = node->cluster;
    if (!cluster) return;
    struct io *io = cluster->io;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        peers_repair_free(&cluster->partitions[p]);
        peers_free_copies(cluster, p);
        buffer_free(&cluster->archive_vectors.seen[p]);
        crdt_destroy(cluster->partitions[p].crdt);
    }
    home_close(node);
    cluster_destroy(cluster);
    node->cluster = NULL;
    node->subscribers = NULL;
    node->crdt = NULL;
    node->host.io_destroy(node->host.context, io);
}
