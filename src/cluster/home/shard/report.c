/* What the shards report to the cluster thread: how far the WAL has the home keys, and whether this node
 * is stopping. See service.h. */
#include "cluster/home/shard/service.h"

#include "base/shares.h"
#include "persist/shard/persist.h"

void home_report_start(struct node *node, const struct config *config)
{
    const struct log_found *found = node->found;
    node->cluster->home.has_own_data = found && found->count && !config->restore_at.len &&
                                       !(config->repair && (found->cut_bytes || found->dropped));
    io_mutex_init(&node->cluster->home.logged_lock);
}

void home_report_settings(struct home_shard *own)
{
    const struct config *config = shard_config(own->shard);
    enum home_syncing syncing = HOME_SYNCS_NEVER;
    if (shard_node(own->shard)->log && config->appendonly && config->appendfsync != CONFIG_FSYNC_NO)
        syncing = config->appendfsync == CONFIG_FSYNC_ALWAYS ? HOME_SYNCS_ALWAYS : HOME_SYNCS_SOON;
    own->wakes_cluster |= atomic_exchange(&own->shared->syncing, syncing) != syncing;
    atomic_store(&own->shared->wants_events, config->notify_events != 0);
    home_report_memory(own);
}

/* A full cache may use as much again as the backlog does. */
void home_report_memory(struct home_shard *own)
{
    const int64_t limit = (int64_t)shard_config(own->shard)->maxmemory_bytes;
    const int64_t room = limit ? limit - node_memory(shard_node(own->shard)) : INT64_MAX;
    const int64_t least = limit ? (int64_t)share_bytes(SHARE_HOME_COPY, (uint64_t)limit) : 0;
    atomic_store_explicit(&own->shared->spare_bytes, room > least ? room : least, memory_order_relaxed);
}

void home_report_stop(struct home_shard *own)
{
    const struct node *node = shard_node(own->shard);
    const bool is_stopping = atomic_load_explicit(&node->stop, memory_order_relaxed) ||
                             atomic_load_explicit(&node->last_image, memory_order_relaxed);
    if (LIKELY(is_stopping == atomic_load_explicit(&own->shared->is_stopping, memory_order_relaxed))) return;
    atomic_store(&own->shared->is_stopping, is_stopping);
    own->wakes_cluster = true;
}

/* Without a WAL the epoch is 0, since the snapshot that a later WAL begins with has this state. */
void home_report_logged(struct home_shard *own)
{
    struct home_shared *shared = own->shared;
    struct home_logged logged = own->logged;
    struct home_logged_pair pair;
    own->logged = (struct home_logged){0};
    if (persist_follows(own->shard) && logged.epoch < persist_last_epoch(own->shard))
        logged.epoch = persist_last_epoch(own->shard);
    io_mutex_lock(&shared->logged_lock);
    notice_read(shared->logged, &pair, sizeof pair);
    if (logged.serial > pair.newest.serial) {
        if (logged.epoch != pair.newest.epoch) pair.earlier = pair.newest;
        pair.newest = logged;
        notice_write(shared->logged, &pair, sizeof pair);
    }
    io_mutex_unlock(&shared->logged_lock);
    /* Otherwise the WAL wakes it. */
    own->has_log_news |=
        atomic_load(&shared->is_stopping) ||
        (atomic_load(&shared->syncing) == HOME_SYNCS_ALWAYS && persist_is_durable(own->shard, logged.epoch));
}
