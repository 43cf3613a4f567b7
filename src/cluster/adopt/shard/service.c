/* The service: shard 0 takes an adoption through its phases. See service.h. */
#include "cluster/adopt/shard/service.h"

#include <errno.h>
#include <stdio.h>

#include "cluster/cluster.h"
#include "persist/archive/timeline.h"
#include "persist/shard/load.h"
#include "persist/shard/persist.h"
#include "shard/backpressure.h"
#include "shard/execute.h"
#include "shard/script/libraries.h"
#include "shard/take.h"
#include "store/mutate/mutate.h"

static constexpr int64_t SLICE_US = 2000;
static constexpr int64_t POLL_US = 5000;

struct adopt_shard {
    bool has_more;
    unsigned partition; /* that is being converted or discarded */
    bool is_flushed;
    struct stash stash;
    uint32_t snapshot; /* 0: the node has no persistence */
};

static struct adopt_shard *own_state(const struct shard *shard)
{
    return service_state(shard, &adopt_service);
}

static struct adoption *adoption_of(const struct shard *shard)
{
    return &shard_node(shard)->cluster->adoption;
}

static void enter(struct shard *shard, enum adoption_phase phase)
{
    CHECK(phase > atomic_load(&adoption_of(shard)->phase));
    atomic_store(&adoption_of(shard)->phase, phase);
    cluster_wake(shard_node(shard)->cluster);
}

static void fail(struct shard *shard, const char *cause)
{
    struct node *node = shard_node(shard);
    char line[512];
    snprintf(line, sizeof line,
             "Cannot bring this node's data into the cluster: %s. Its data files are unchanged. Fix the "
             "cause and start it again",
             cause);
    if (node->host.log) node->host.log(node->host.context, CONFIG_LOG_WARNING, line);
    node_stop(node, 1);
}

/* ---- LOADING ---- */

static bool has_keys(const struct node *node)
{
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (partition_count_hint(node->partitions[p], false)) return true;
    return false;
}

static bool has_seen_changes(const struct cluster *cluster)
{
    struct buffer seen = {};
    for (unsigned p = 0; p < PARTITION_COUNT && !buffer_len(&seen); p++)
        crdt_export_seen(cluster->partitions[p].crdt, &seen);
    const bool has_seen = buffer_len(&seen) || seen.failed;
    buffer_free(&seen);
    return has_seen;
}

/* An empty import counts, or a restore to it could be lost. A node that only ever replicated a member of
 * 0.1.0 has files in a member's format, but keys without dots. */
static bool has_outside_data(const struct shard *shard)
{
    const struct node *node = shard_node(shard);
    if (atomic_load(&node->loading.has_dots)) return !adoption_of(shard)->has_history && has_keys(node);
    return has_keys(node) || node->functions.sources.live.count || node->loading.imports;
}

static void end_loading(struct shard *shard)
{
    const struct node *node = shard_node(shard);
    struct adoption *adoption = adoption_of(shard);
    adoption->has_history = has_seen_changes(node->cluster);
    if (!has_outside_data(shard)) {
        persist_release(shard);
        enter(shard, ADOPTION_DONE);
        return;
    }
    adoption->source = timeline_name_source(node->found ? node->found->checksum : 0);
    adoption->partitions = bitmap_without(bitmap_all(), node->loading.skipped);
    enter(shard, ADOPTION_WAITS);
}

/* ---- CONVERTS and DISCARDS ---- */

static bool flush(struct partition *partition)
{
    for (uint16_t db = 0; db < partition->databases; db++)
        if (partition_seems_to_have(partition, (uint8_t)db) &&
            mutate_flush(partition, (uint8_t)db) != VALUE_OK)
            return false;
    return true;
}

/* One small step. 0 or -errno. */
static int advance(struct shard *shard, struct adopt_shard *own, struct partition *partition)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    const bool is_kept = atomic_load(&cluster->adoption.phase) == ADOPTION_CONVERTS &&
                         bitmap_has(&cluster->adoption.partitions, partition->id);
    if (!own->is_flushed) {
        if (is_kept && stash_some_keys(shard, partition, &own->stash)) return 0;
        own->is_flushed = true;
        return !own->stash.keys.failed && flush(partition) ? 0 : -ENOMEM;
    }
    if (stash_free_some(partition, &own->stash)) return 0;
    const bool is_last = own->stash.done == buffer_len(&own->stash.keys);
    struct crdt *crdt = cluster->partitions[partition->id].crdt;
    const int error = is_kept ? stash_write_keys(crdt, &own->stash, cluster->adoption.origin) : 0;
    if (!is_last) return error;
    if (is_kept && (shard_node(shard)->loading.evicted_keys || atomic_load(&cluster->adoption.has_evicted)))
        derived_note_evictions(crdt);
    stash_free(&own->stash);
    own->is_flushed = false;
    own->partition++;
    return error;
}

/* The work is no event, and no client's lookup. What has expired is kept, as crdt/partition/derived.h
 * asks. */
static int work_on(struct shard *shard, struct adopt_shard *own, struct partition *partition)
{
    struct store_env *env = shard_env(shard);
    const struct store_stats stats = env->stats;
    const uint32_t events = env->event_classes;
    const bool was_paused = env->expiry_paused;
    const struct store_peers *peers = env->peers;
    env->event_classes = 0;
    env->expiry_paused |= !own->is_flushed;
    if (!own->is_flushed) env->peers = nullptr;
    const int error = advance(shard, own, partition);
    env->event_classes = events;
    env->expiry_paused = was_paused;
    env->peers = peers;
    env->stats.keyspace_hits = stats.keyspace_hits;
    env->stats.keyspace_misses = stats.keyspace_misses;
    if (env->has_effects) {
        struct bitmap256 held = {};
        bitmap_add(&held, partition->id);
        wait_unit_ends(shard, &held);
    }
    memory_note_arrival(shard);
    return error;
}

/* Without tombstones, which would delete the cluster's functions and indexes of the same names. */
static bool discard_definitions(struct shard *shard)
{
    struct script_sources *sources = &shard_node(shard)->functions.sources;
    if (!libraries_delete_all(shard)) return false;
    script_sources_trim(sources, 0);
    sources->trimmed_stamp = 0;
    return true;
}

/* A member's directory that a standalone server has used since still has these. 0 or -errno. */
static int remove_former_membership(const struct shard *shard)
{
    static const char *const names[] = {"members", "partitions", "home"};
    int error = 0;
    for (size_t i = 0; i < ARRAY_LEN(names) && (!error || error == -ENOENT); i++) {
        char path[LOG_PATH_MAX + 16];
        snprintf(path, sizeof path, "%s/%s", shard_node(shard)->log->folder, names[i]);
        error = io_file_remove(shard_io(shard), path);
    }
    return error == -ENOENT ? 0 : error;
}

static int begin_saving(struct shard *shard, struct adopt_shard *own)
{
    struct log *log = shard_node(shard)->log;
    const bool is_stored = log && persist_is_on(shard_config(shard));
    if (atomic_load(&adoption_of(shard)->phase) == ADOPTION_DISCARDS && !discard_definitions(shard))
        return -ENOMEM;
    const int error = is_stored ? remove_former_membership(shard) : 0;
    if (error) return error;
    persist_release(shard);
    if (is_stored) {
        own->snapshot = log_ask_image(log);
        log_wake(log);
    }
    enter(shard, ADOPTION_SAVES);
    return 0;
}

static int work_some(struct shard *shard, struct adopt_shard *own)
{
    const int64_t until_us = io_monotonic_us(shard_io(shard)) + SLICE_US;
    own->has_more = backpressure_stops_replication(shard);
    if (own->has_more) return 0;
    while (own->partition < PARTITION_COUNT) {
        struct partition *partition = shard_node(shard)->partitions[own->partition];
        if (!take_try(shard, partition)) return 0;
        const int error = work_on(shard, own, partition);
        take_leave(shard, partition);
        own->has_more = true;
        if (error || io_monotonic_us(shard_io(shard)) >= until_us) return error;
    }
    return begin_saving(shard, own);
}

/* ---- the service ---- */

static void await_snapshot(struct shard *shard, const struct adopt_shard *own)
{
    const struct log *log = shard_node(shard)->log;
    if (own->snapshot && (int32_t)(atomic_load(&log->image_done) - own->snapshot) < 0) return;
    if (own->snapshot && atomic_load(&log->report.image_failed))
        fail(shard, "its snapshot has failed");
    else
        enter(shard, ADOPTION_DONE);
}

static void background(struct shard *shard)
{
    struct adopt_shard *own = own_state(shard);
    const struct node *node = shard_node(shard);
    int error = 0;
    own->has_more = false;
    if (atomic_load(&node->stop)) return;
    switch (atomic_load(&adoption_of(shard)->phase)) {
    case ADOPTION_LOADING:
        if (!load_is_under_way(node) && !shard_has_mode(shard, SHARD_LOADING)) end_loading(shard);
        break;
    case ADOPTION_WAITS: break;
    case ADOPTION_CONVERTS:
    case ADOPTION_DISCARDS: error = work_some(shard, own); break;
    case ADOPTION_SAVES: await_snapshot(shard, own); break;
    case ADOPTION_DONE: service_set_active(shard, &adopt_service, false); break;
    }
    if (error) fail(shard, strerror(-error));
}

static int64_t due_us(const struct shard *shard)
{
    const enum adoption_phase phase = atomic_load(&adoption_of(shard)->phase);
    if (own_state(shard)->has_more) return backpressure_retry_us(shard);
    if (phase == ADOPTION_LOADING && !shard_has_mode(shard, SHARD_LOADING)) return SERVICE_AT_ONCE;
    return phase > ADOPTION_WAITS && phase < ADOPTION_DONE ? shard_monotonic_us(shard) + POLL_US : INT64_MAX;
}

static void start(struct shard *shard)
{
    service_set_active(shard, &adopt_service, shard_node(shard)->cluster && shard_index(shard) == 0);
}

static void stop(struct shard *shard)
{
    stash_free(&own_state(shard)->stash);
}

const struct service adopt_service = {
    .state_bytes = sizeof(struct adopt_shard),
    .start = start,
    .stop = stop,
    .due_us = due_us,
    .background = background,
};
