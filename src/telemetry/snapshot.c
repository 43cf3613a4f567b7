/* Snapshots; see snapshot.h. */
#include "telemetry/snapshot.h"

#include <math.h>
#include <stdlib.h>

#include "io/usage.h"
#include "persist/shard/load.h"
#include "shard/load_state.h"
#include "shard/pubsub/counts.h"
#include "telemetry/telemetry.h"

int64_t snapshot_since_us(const struct snapshot *s, int64_t then_us)
{
    return then_us && s->monotonic_us > then_us ? s->monotonic_us - then_us : 0;
}

int64_t snapshot_since_s(const struct snapshot *s, int64_t then_us)
{
    return then_us ? snapshot_since_us(s, then_us) / 1000000 : -1;
}

int64_t snapshot_follower_lag_s(const struct snapshot *s, const struct follower_report *follower)
{
    return follower->is_online ? snapshot_since_us(s, follower->heard_us) / 1000000 : 0;
}

double snapshot_percentile_us(const struct snapshot *s, uint32_t index)
{
    const struct histogram *latency = s->report->commands[index / METRIC_PERCENTILES_MAX].latency;
    double percent = s->config->latency_percentiles[index % METRIC_PERCENTILES_MAX];
    return (double)histogram_percentile(latency, percent) / 1000;
}

bool snapshot_has_peer(const struct snapshot *s, uint16_t node)
{
    const struct cluster *cluster = s->node->cluster;
    return cluster && node != cluster->node && cluster_has_member(cluster, node);
}

static void take_own_load(struct snapshot *s)
{
    struct load_progress progress;
    load_progress(s->node, s->monotonic_us, &progress);
    s->load = (struct snapshot_load){.started_s = s->node->loading.started_us / 1000000,
                                     .left_s = progress.left_s,
                                     .used_bytes = atomic_load(&s->node->loading.used_bytes),
                                     .total_bytes = progress.total_bytes,
                                     .loaded_bytes = progress.loaded_bytes,
                                     .percent = progress.percent};
}

static void take_masters_load(struct snapshot *s)
{
    const struct replica_report *r = &s->replica;
    int64_t took_us = s->monotonic_us - r->loads_us;
    double done = 100 * memory_ratio(r->loaded_bytes, r->copy_bytes);
    s->load =
        (struct snapshot_load){.started_s = (s->now_us - took_us) / 1000000,
                               .left_s = done > 0 ? llround((double)took_us / 1e6 * (100 - done) / done) : -1,
                               .total_bytes = r->copy_bytes,
                               .loaded_bytes = r->loaded_bytes,
                               .percent = done};
}

static void take_disk(struct snapshot *s)
{
    bool loads_own = load_is_under_way(s->node), copies = s->replica.role & REPLICA_LOADS;
    persist_report(s->node, &s->saves);
    s->logs = s->saves.has_log && s->config->appendonly;
    s->is_loading = loads_own || copies || load_state_is_closed(s->node);
    if (loads_own)
        take_own_load(s);
    else if (copies)
        take_masters_load(s);
    else
        s->load = (struct snapshot_load){.left_s = -1};
    if (!s->node->archive) return;
    archive_report(s->node->archive, &s->archive);
    if (s->monotonic_us > s->archive.covered_us) s->archive_lag_us = s->monotonic_us - s->archive.covered_us;
    s->archive_lag_us += s->archive.home_lag_us;
    if (s->archive.covered_ms) s->archive.covered_ms -= s->archive.home_lag_us / 1000;
    s->ships = s->archive.state != ARCHIVE_STANDS_BY && s->archive.state != ARCHIVE_READ_ONLY;
}

static void take_replication(struct snapshot *s)
{
    const struct replica_report *replica = &s->replica;
    s->follows = replica->role & REPLICA_FOLLOWS;
    s->is_linked = s->follows && !(replica->role & REPLICA_DOWN);
    s->role = s->follows ? "slave" : "master";
    s->mode = s->config->cluster_enabled ? "cluster" : "standalone";
    followers_report(s->node, &s->followers);
    s->offset = replica->id[0] ? (uint64_t)replica->offset : followers_offset(s->node);
    if (replica->id[0])
        memcpy(s->history, replica->id, sizeof s->history);
    else
        node_write_id(atomic_load(&s->node->replication_seed), s->history);
}

static void raise_to(uint64_t *most, uint64_t value)
{
    if (value > *most) *most = value;
}

static void take_peers(struct snapshot *s, const struct cluster *cluster)
{
    static const char *const healths[] = {[MEMBERSHIP_STARTING] = "starting",
                                          [MEMBERSHIP_HEALTHY] = "ok",
                                          [MEMBERSHIP_CUT_OFF] = "cut-off",
                                          [MEMBERSHIP_FAR_BEHIND] = "far-behind"};
    struct snapshot_peers *peers = &s->peers;
    peers->health = healths[atomic_load(&cluster->health)];
    peers->unreplicated_ms = atomic_load(&cluster->unreplicated_us) / 1000;
    peers->subscriber_bytes = counts_bytes(cluster->subscribers);
    peers->skew_ms = (uint64_t)llabs(atomic_load(&cluster->nodes[cluster->node].skew_ms));
    for (uint16_t node = 1; node < ORIGIN_NODES; node++) {
        if (!snapshot_has_peer(s, node)) continue;
        peers->count++;
        peers->unlinked += !atomic_load(&cluster->nodes[node].is_linked);
        peers->relayed += atomic_load(&cluster->nodes[node].is_relayed);
        peers->silent += atomic_load(&cluster->nodes[node].is_silent);
        raise_to(&peers->lag_ms, atomic_load(&cluster->nodes[node].behind_us) / 1000);
        raise_to(&peers->skew_ms, (uint64_t)llabs(atomic_load(&cluster->nodes[node].skew_ms)));
    }
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        peers->unranked += shared_has(&cluster->ranks.wanted, p) || shared_has(&cluster->ranks.awaited, p);
        peers->unsettled_keys +=
            crdt_side_records(cluster->partitions[p].crdt) + crdt_queued_records(cluster->partitions[p].crdt);
        for (enum crdt_conflict kind = 0; kind < CRDT_CONFLICT_KINDS; kind++)
            peers->conflicts[kind] += crdt_conflicts(cluster->partitions[p].crdt, kind);
    }
    peers->unsettled_bytes =
        atomic_load(&cluster->side_bytes) + (uint64_t)atomic_load(&cluster->crdt.queue_bytes);
    for (int kind = 0; kind < CRDT_CONFLICT_KINDS; kind++) peers->all_conflicts += peers->conflicts[kind];
    int64_t horizon_ms = atomic_load(&cluster->horizon_ms);
    if (!horizon_ms) horizon_ms = s->node->started_us / 1000; /* it has never moved */
    if (atomic_load(&cluster->serves) && s->now_us / 1000 > horizon_ms)
        peers->horizon_age_ms = s->now_us / 1000 - horizon_ms;
}

void snapshot_take(struct snapshot *s, const struct node *node, const struct config *config,
                   const struct report *report, struct io *io, int64_t now_us)
{
    *s = (struct snapshot){.node = node, .config = config, .report = report, .now_us = now_us};
    if (node->telemetry) s->push = node->telemetry->push;
    s->monotonic_us = io_monotonic_us(io);
    s->machine_us = io_realtime_us(io);
    s->uptime_s = (s->monotonic_us - node->started_monotonic_us) / 1000000;
    s->port = config->port ? node->port : config->tls_port ? node->tls_port : 0;
    s->disk_free_bytes = -1;
    const unsigned usage_parts = (report->parts & REPORT_PROCESS ? IO_USAGE_PROCESS : 0) |
                                 (report->parts & REPORT_RESIDENT ? IO_USAGE_RESIDENT : 0);
    io_usage_read(io, usage_parts, &s->usage);
    memory_figures_take(&s->memory, node, report, &s->usage);
    service_reports_read(node, &report->services, &replica_service, &s->replica);
    take_disk(s);
    take_replication(s);
    if (node->cluster && report->parts & REPORT_PEERS) take_peers(s, node->cluster);
}

const char *snapshot_policy(const struct snapshot *s)
{
    return config_get_word(s->config, SLICE("maxmemory-policy"));
}

uint64_t snapshot_expiring_keys(const struct snapshot *s)
{
    uint64_t keys = 0;
    for (uint32_t db = 0; db < s->report->database_count; db++) keys += s->report->databases[db].expires;
    return keys;
}

void snapshot_choose_timed(struct snapshot *s)
{
    const struct command_stats *commands = s->report->commands;
    uint16_t count = command_count();
    for (int chosen = 0; chosen < METRIC_TIMED_MAX; chosen++) {
        int best = -1;
        for (uint16_t id = 0; id < count; id++)
            if (commands[id].latency && !s->is_timed[id] &&
                (best < 0 || commands[id].calls > commands[best].calls))
                best = id;
        if (best < 0) return;
        s->is_timed[best] = true;
    }
}
