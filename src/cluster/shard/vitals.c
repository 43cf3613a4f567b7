/* What the shards tell the cluster thread about this node's health (cluster/condition.h). */
#include "cluster/shard/peers.h"

#include "persist/shard/persist.h"

#define HUNG_DISK_US 5000000 /* one write or sync */

static bool has_failed_wal(struct shard *shard)
{
    const struct config *config = shard_config(shard);
    const struct log *log = shard_node(shard)->log;
    if (!log || !config->appendonly || config->appendfsync == CONFIG_FSYNC_NO) return false;
    if (atomic_load_explicit(&log->error, memory_order_relaxed)) return true;
    const int64_t since_us = atomic_load_explicit(&log->report.waits_since_us, memory_order_relaxed);
    return since_us && shard_monotonic_us(shard) > since_us + HUNG_DISK_US;
}

static void report_flag(struct peers_shard *own, _Atomic bool *flag, bool value)
{
    if (LIKELY(value == atomic_load_explicit(flag, memory_order_relaxed))) return;
    atomic_store(flag, value);
    own->lane->wakes = true;
}

void peers_report_thread(struct peers_shard *own)
{
    struct io_usage usage;
    io_usage(shard_io(own->shard), &usage);
    atomic_store(&own->cluster->shards[shard_index(own->shard)].thread_clock, usage.thread_clock);
    own->has_reported_thread = true;
}

void peers_report_vitals(struct peers_shard *own)
{
    struct shard *shard = own->shard;
    struct vitals *vitals = &own->cluster->vitals;
    const bool wal_fails = has_failed_wal(shard);
    report_flag(own, &vitals->has_failed_wal, wal_fails); /* first, or the home may step down too early */
    report_flag(own, &vitals->cannot_write, wal_fails || persist_service.write_error(shard));
    report_flag(own, &vitals->has_busy_script,
                atomic_load_explicit(&shard_node(shard)->script, memory_order_relaxed) & NODE_SCRIPT_BUSY);
    const uint16_t shards = shard_count_serving(shard);
    if (shards != atomic_load_explicit(&vitals->shard_count, memory_order_relaxed))
        atomic_store(&vitals->shard_count, shards);
}
