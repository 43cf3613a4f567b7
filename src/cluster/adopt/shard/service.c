/* The service: shard 0 takes an adoption through its phases. See service.h. */
#include "cluster/adopt/shard/service.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/mutant.h"
#include "persist/shard/load.h"
#include "persist/shard/persist.h"
#include "shard/backpressure.h"
#include "shard/execute.h"
#include "shard/sink.h"
#include "shard/take.h"
#include "store/mutate/mutate.h"

#define SLICE_US     2000
#define POLL_US      5000
#define WRITE_BYTES  (16U << 10) /* of keys in one operation */
#define ATTEMPTS_MAX 256
#define BASIS_FILE   "upgrade-basis"
#define ATTEMPT_FILE "upgrade-attempts" /* the origins that have begun to write this node's changes */

/* Only shard 0 uses it. */
struct adopt_shard {
    bool has_more;
    enum { PLAN_NONE, PLAN_NOTHING, PLAN_KEYS, PLAN_CHANGES } plan;
    unsigned partition; /* how far this phase has come */
    int64_t written_ms;
    struct stash_counts counts; /* PLAN_CHANGES */
    struct derived_job job;     /* PLAN_KEYS */
    struct source_search search;
    struct stray_watch strays;
    bool has_origin;
    struct buffer attempts;
    bool has_dropped, has_noted_attempt;
    uint32_t snapshot;
};

static struct adopt_shard *own_state(const struct shard *shard)
{
    return service_state(shard, &adopt_service);
}

static struct cluster *cluster_of(const struct shard *shard)
{
    return shard_node(shard)->cluster;
}

static __attribute__((format(printf, 3, 4))) void adopt_say(const struct shard *shard, enum config_log level,
                                                            const char *format, ...)
{
    const struct node_host *host = &shard_node(shard)->host;
    char line[1024];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    if (host->log) host->log(host->context, level, line);
}

static void enter(struct shard *shard, enum adoption_phase phase)
{
    own_state(shard)->partition = 0;
    atomic_store(&cluster_of(shard)->adoption->phase, phase);
    cluster_wake(cluster_of(shard));
}

static void fail(struct shard *shard, const char *cause)
{
    adopt_say(
        shard, CONFIG_LOG_WARNING,
        "Cannot bring this node's data into the cluster: %s. Its files are unchanged. Fix the cause and "
        "start it again",
        cause);
    node_stop(shard_node(shard), 1);
}

/* ---- files ---- */

static bool is_stored(const struct shard *shard)
{
    return shard_node(shard)->log && persist_is_on(shard_config(shard));
}

static void path_of(const struct shard *shard, const char *name, char path[LOG_PATH_MAX])
{
    const struct config *config = shard_config(shard);
    snprintf(path, LOG_PATH_MAX, "%.400s/" LOG_FOLDER "/%s", config->dir.len ? config->dir.ptr : ".", name);
}

/* 0 or -errno. A missing file is empty. */
static int read_file(const struct shard *shard, const char *name, struct buffer *out)
{
    char path[LOG_PATH_MAX];
    size_t len = 0;
    int error = 0;
    if (!is_stored(shard)) return 0;
    path_of(shard, name, path);
    char *bytes = io_file_load(shard_io(shard), path, BASIS_BYTES_MAX, &len, &error);
    if (!bytes) return error == -ENOENT ? 0 : error;
    buffer_append(out, bytes, len);
    free(bytes);
    return out->failed ? -ENOMEM : 0;
}

static int write_file(const struct shard *shard, const char *name, const struct buffer *bytes)
{
    char path[LOG_PATH_MAX];
    if (bytes->failed) return -ENOMEM;
    if (!is_stored(shard) || !buffer_len(bytes)) return 0;
    path_of(shard, "", path);
    io_dir_make(shard_io(shard), path); /* the next call reports a failure */
    path_of(shard, name, path);
    return io_file_store_atomic(shard_io(shard), path, bytes->begin, buffer_len(bytes));
}

static void read_basis(const struct shard *shard)
{
    struct buffer *bytes = &cluster_of(shard)->adoption->basis;
    struct basis basis;
    const int error = read_file(shard, BASIS_FILE, bytes);
    if (!error && (!buffer_len(bytes) || basis_decode(buffer_contents(bytes), &basis))) return;
    adopt_say(shard, CONFIG_LOG_WARNING,
              "Cannot read " LOG_FOLDER "/" BASIS_FILE
              ": %s. It is needed only while a former member of 0.1.0 has "
              "yet to start; other members have it too",
              error ? strerror(-error) : "it is damaged");
    buffer_free(bytes);
    buffer_clear(bytes);
}

/* ---- LOADING ---- */

static bool has_keys(const struct node *node)
{
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (partition_count_hint(node->partitions[p], false)) return true;
    return false;
}

/* An earlier release may have left files with dots on a node that only ever replicated a member of 0.1.0. */
static bool has_seen_changes(const struct cluster *cluster)
{
    struct buffer seen = {0};
    for (unsigned p = 0; p < PARTITION_COUNT && !buffer_len(&seen); p++)
        crdt_export_seen(cluster->partitions[p].crdt, &seen);
    const bool has_seen = buffer_len(&seen) || seen.failed;
    buffer_free(&seen);
    return has_seen;
}

/* As 0.1.0 ranked it: what a node wrote while it was cut off does not count, nor does half a copy. */
static int64_t rank_old_data(const struct adoption_work *work)
{
    const struct history_standing *standing = &work->histories[0].standing;
    int64_t rank_ms = standing->since_ms;
    for (const struct history *history = work->histories; history < work->histories + PARTITION_COUNT;
         history++) {
        if (history->is_half_copied) return 1;
        for (struct reader reader = reader_of(buffer_contents(&history->stamps)); reader_has_more(&reader);) {
            const int64_t stamp_ms = old_stamp_ms(read_word(&reader));
            if (stamp_ms > rank_ms) rank_ms = stamp_ms;
        }
    }
    return standing->aside_ms && standing->aside_ms < rank_ms ? standing->aside_ms : rank_ms;
}

static void end_loading(struct shard *shard)
{
    struct node *node = shard_node(shard);
    struct adoption *adoption = node->cluster->adoption;
    const struct history *first = &adoption->work->histories[0];
    const bool has_dots = atomic_load(&node->loading.has_dots);
    if (has_dots) read_basis(shard);
    if (has_dots) persist_release(shard);
    if (has_dots && has_seen_changes(node->cluster)) {
        enter(shard, ADOPTION_MEMBER);
        return;
    }
    if (first->is_member) {
        atomic_store(&adoption->data, ADOPTION_OLD);
        atomic_store(&adoption->rank_ms, rank_old_data(adoption->work));
        atomic_store(&adoption->lineage, (uint32_t)first->standing.lineage);
        atomic_store(&adoption->former_nodes, first->standing.nodes);
    } else if (has_keys(node)) {
        atomic_store(&adoption->is_share, node->found && node->found->is_share);
        atomic_store(&adoption->data, ADOPTION_PLAIN);
        atomic_store(&adoption->rank_ms, atomic_load(&node->loading.newest_ms));
    }
    atomic_store(&adoption->rests, persist_is_held(shard));
    enter(shard, ADOPTION_SURVEYS);
}

/* ---- STASHES ---- */

static void make_plan(struct shard *shard, struct adopt_shard *own)
{
    const struct adoption *adoption = cluster_of(shard)->adoption;
    const enum adoption_data data = atomic_load(&adoption->data);
    const uint32_t lineage = atomic_load(&adoption->lineage);
    struct basis basis = {0};
    const bool is_related = buffer_len(&adoption->basis) &&
                            basis_decode(buffer_contents(&adoption->basis), &basis) &&
                            (!lineage || !basis.lineage || lineage == basis.lineage);
    const bool discards = data == ADOPTION_PLAIN && adoption->has_serving_peer &&
                          shard_config(shard)->cluster_join == CONFIG_JOIN_DISCARD;
    own->written_ms = basis.written_ms;
    if (data == ADOPTION_OLD && is_related)
        own->plan = PLAN_CHANGES;
    else if (data == ADOPTION_EMPTY || discards)
        own->plan = PLAN_NOTHING;
    else
        own->plan = PLAN_KEYS;
    if (discards)
        adopt_say(shard, CONFIG_LOG_NOTICE, "Discarding this node's own data (cluster-join discard)");
}

/* 0 or -errno. */
static int stash_partition(struct shard *shard, struct adopt_shard *own, struct partition *partition)
{
    struct adoption *adoption = cluster_of(shard)->adoption;
    struct stash *stash = &adoption->work->stashes[partition->id];
    const struct history *history = &adoption->work->histories[partition->id];
    struct basis basis;
    if (own->plan == PLAN_KEYS && stash_some_keys(shard, partition, stash)) return 0;
    if (own->plan == PLAN_CHANGES && basis_decode(buffer_contents(&adoption->basis), &basis)) {
        stash_changes(shard, partition, history, &basis, stash, &own->counts);
        own->has_dropped |= history->dropped && !basis_covers(&basis, partition->id, history->dropped);
    }
    if (stash->commands.failed || history->stamps.failed) return -ENOMEM;
    for (uint16_t db = 0; db < partition->databases; db++)
        if (partition_seems_to_have(partition, (uint8_t)db) &&
            mutate_flush(partition, (uint8_t)db) != VALUE_OK)
            return -ENOMEM;
    if (stash->has_spilled && stash_free_some(partition)) return 0;
    own->partition++;
    return 0;
}

static int end_stashing(struct shard *shard, struct adopt_shard *own)
{
    int error = 0;
    if (own->has_dropped)
        adopt_say(
            shard, CONFIG_LOG_WARNING,
            "Some changes that only this node had under 0.1.0 may not reach the cluster: they exceed four "
            "times cluster-backlog-size, or it stopped while it was rejoining");
    if (own->plan == PLAN_CHANGES) {
        error = read_file(shard, ATTEMPT_FILE, &own->attempts);
        if (buffer_len(&own->attempts) > ATTEMPTS_MAX * sizeof(uint64_t)) error = -EFBIG;
    }
    struct adoption *adoption = cluster_of(shard)->adoption;
    for (unsigned p = 0; p < PARTITION_COUNT && atomic_load(&adoption->data) == ADOPTION_PLAIN; p++)
        if (!buffer_len(&adoption->work->stashes[p].commands)) shared_add(&adoption->unneeded, p);
    if (!error) enter(shard, ADOPTION_JOINS);
    return error;
}

/* ---- WRITES ---- */

/* Does the partition's vector name an earlier attempt? Raises *newest_ms to its newest dot. */
static bool has_attempt(const struct cluster *cluster, const struct adopt_shard *own, const struct crdt *crdt,
                        int64_t *newest_ms)
{
    struct buffer seen = {0};
    bool is_found = false;
    crdt_export_seen(crdt, &seen);
    for (struct reader dots = reader_of(buffer_contents(&seen)); reader_has_more(&dots);) {
        const uint64_t dot = read_dot(&dots);
        const uint64_t origin = dot_origin(&cluster->crdt.origins, dot);
        if (dot_ms(dot) > *newest_ms) *newest_ms = dot_ms(dot);
        for (struct reader tried = reader_of(buffer_contents(&own->attempts)); reader_has_more(&tried);)
            is_found |= read_word(&tried) == origin && origin != cluster_origin(cluster);
    }
    buffer_free(&seen);
    return is_found;
}

static int write_partition(struct shard *shard, struct adopt_shard *own, const struct partition *partition)
{
    const struct cluster *cluster = cluster_of(shard);
    struct stash *stash = &cluster->adoption->work->stashes[partition->id];
    struct crdt *crdt = cluster->partitions[partition->id].crdt;
    int64_t newest_ms = 0;
    if (own->plan == PLAN_CHANGES && has_attempt(cluster, own, crdt, &newest_ms))
        stash->done = buffer_len(&stash->commands);
    if (stash->done < buffer_len(&stash->commands)) {
        if (own->plan != PLAN_CHANGES) return stash_write_keys(shard, crdt, stash, WRITE_BYTES, &own->job);
        return stash_write(shard, crdt, stash, SIZE_MAX, own->written_ms, &own->counts) ? 0 : -ENOMEM;
    }
    if (own->plan == PLAN_KEYS) has_attempt(cluster, own, crdt, &own->written_ms);
    buffer_free(&stash->commands);
    own->partition++;
    return 0;
}

static void make_basis(struct adoption *adoption, int64_t written_ms)
{
    struct basis basis = {.lineage = atomic_load(&adoption->lineage), .written_ms = written_ms};
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        const struct history *history = &adoption->work->histories[p];
        const size_t writes = history->write_count < HISTORY_WRITES ? history->write_count : HISTORY_WRITES;
        basis.parts[p].stamps = buffer_contents(&history->stamps);
        basis.parts[p].writes =
            (struct slice){(const char *)history->writes, writes * sizeof *history->writes};
    }
    basis_encode(&basis, &adoption->basis);
}

static int end_writing(struct shard *shard, struct adopt_shard *own)
{
    struct cluster *cluster = cluster_of(shard);
    struct adoption *adoption = cluster->adoption;
    const enum adoption_data data = atomic_load(&adoption->data);
    if (own->plan == PLAN_KEYS && data == ADOPTION_OLD && !buffer_len(&adoption->basis))
        make_basis(adoption, own->written_ms);
    const int error = write_file(shard, BASIS_FILE, &adoption->basis);
    if (error) return error;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) history_free(&adoption->work->histories[p]);
    spill_free(&adoption->work->large_values);
    if (own->plan == PLAN_KEYS)
        adopt_say(shard, CONFIG_LOG_NOTICE,
                  "Added %" PRIu64 " of this node's keys to the cluster, which had %" PRIu64
                  " of them already",
                  own->job.written, own->job.existing + own->job.repeated);
    if (own->job.repeated)
        adopt_say(
            shard, CONFIG_LOG_WARNING,
            "The cluster has had %" PRIu64
            " keys of the same files before, so they are not added again, even if they were deleted "
            "since. To import one file anew, run FLUSHALL, and start with `--import` while the cluster has "
            "no keys and any home is reachable. For several files or shares, empty all members' "
            "data directories instead",
            own->job.repeated);
    if (own->plan == PLAN_CHANGES) {
        atomic_store(&cluster->returned_changes, own->counts.written);
        atomic_store(&cluster->outdated_changes, own->counts.skipped);
        adopt_say(shard, CONFIG_LOG_NOTICE,
                  "Reapplied %" PRIu64 " changes that only this node had under 0.1.0, and skipped %" PRIu64,
                  own->counts.written, own->counts.skipped);
    }
    atomic_store(&adoption->has_strays, own->plan == PLAN_KEYS && atomic_load(&cluster->home.is_used));
    persist_release(shard);
    if (is_stored(shard) && data != ADOPTION_EMPTY) {
        own->snapshot = log_ask_image(shard_node(shard)->log);
        log_wake(shard_node(shard)->log);
    }
    enter(shard, ADOPTION_SAVES);
    return 0;
}

/* Once, before the first change is written. */
static int note_attempt(const struct shard *shard, struct adopt_shard *own)
{
    if (own->plan != PLAN_CHANGES || own->has_noted_attempt) return 0;
    own->has_noted_attempt = true;
    write_word(&own->attempts, cluster_origin(cluster_of(shard)));
    return write_file(shard, ATTEMPT_FILE, &own->attempts);
}

/* False: not yet. Data of 0.1.0 has none: its members' files differ, and the basis tells what is new. */
static bool choose_origin(struct shard *shard, struct adopt_shard *own)
{
    if (own->has_origin || own->plan != PLAN_KEYS ||
        atomic_load(&cluster_of(shard)->adoption->data) != ADOPTION_PLAIN)
        return true;
    own->job.origin = source_find_origin(shard, &own->search);
    own->has_origin = own->job.origin != 0;
    if (MUTANT(import_writes_own_dots)) own->job.origin = 0;
    return own->has_origin;
}

/* ---- shard 0's steps ---- */

/* What is stashed or written is no event, and no client's lookup. */
static int work_on(struct shard *shard, struct adopt_shard *own, struct partition *partition, bool writes)
{
    struct store_env *env = shard_env(shard);
    const struct store_stats stats = env->stats;
    const uint32_t events = env->event_classes;
    env->event_classes = 0;
    const int error =
        writes ? write_partition(shard, own, partition) : stash_partition(shard, own, partition);
    env->event_classes = events;
    env->stats.keyspace_hits = stats.keyspace_hits;
    env->stats.keyspace_misses = stats.keyspace_misses;
    if (env->has_effects) {
        struct bitmap256 held = {0};
        bitmap_add(&held, partition->id);
        wait_unit_ends(shard, &held);
    }
    memory_note_arrival(shard);
    return error;
}

static int work_some(struct shard *shard, struct adopt_shard *own, bool writes)
{
    const int64_t until_us = io_monotonic_us(shard_io(shard)) + SLICE_US;
    own->has_more = backpressure_stops_replication(shard);
    if (own->has_more) return 0;
    if (own->plan == PLAN_NONE) make_plan(shard, own);
    if (writes && !choose_origin(shard, own)) return 0;
    int error = writes ? note_attempt(shard, own) : 0;
    while (!error && own->partition < PARTITION_COUNT) {
        struct partition *partition = shard_node(shard)->partitions[own->partition];
        if (!take_try(shard, partition)) return 0;
        const bool is_free = !cluster_of(shard)->partitions[partition->id].receiver;
        if (is_free) error = work_on(shard, own, partition, writes);
        take_leave(shard, partition);
        own->has_more = is_free;
        if (!error && (!is_free || io_monotonic_us(shard_io(shard)) >= until_us)) return 0;
    }
    if (error) return error;
    return writes ? end_writing(shard, own) : end_stashing(shard, own);
}

static void await_snapshot(struct shard *shard, const struct adopt_shard *own)
{
    if (!own->snapshot || (int32_t)(atomic_load(&shard_node(shard)->log->image_done) - own->snapshot) >= 0)
        enter(shard, ADOPTION_SPREADS);
}

static bool watches_strays(const struct shard *shard)
{
    const struct cluster *cluster = cluster_of(shard);
    return shard_index(shard) == 0 && adoption_phase(cluster) == ADOPTION_MEMBER &&
           atomic_load(&cluster->adoption->has_strays);
}

static void background(struct shard *shard)
{
    struct adopt_shard *own = own_state(shard);
    const struct node *node = shard_node(shard);
    const enum adoption_phase phase = adoption_phase(node->cluster);
    int error = 0;
    own->has_more = false;
    if (shard_index(shard) != 0 || atomic_load(&node->stop)) return;
    if (phase == ADOPTION_LOADING && !load_is_under_way(node) && !shard_has_mode(shard, SHARD_LOADING))
        end_loading(shard);
    if (phase == ADOPTION_STASHES || phase == ADOPTION_WRITES)
        error = work_some(shard, own, phase == ADOPTION_WRITES);
    if (phase == ADOPTION_SAVES) await_snapshot(shard, own);
    if (watches_strays(shard))
        own->has_more = strays_watch_some(shard, &own->strays, io_monotonic_us(shard_io(shard)) + SLICE_US);
    if (error) fail(shard, strerror(-error));
}

/* ---- every shard ---- */

/* Data of 0.1.0 expires and is evicted as on a standalone server. Data that is to get derived dots stays
 * whole. */
static void before_commands(struct shard *shard)
{
    struct node *node = shard_node(shard);
    struct cluster *cluster = node->cluster;
    const enum adoption_phase phase = adoption_phase(cluster);
    if (shard_has_mode(shard, SHARD_LOADING)) return;
    const bool is_plain =
        phase == ADOPTION_LOADING ? !atomic_load(&node->loading.has_dots) : phase < ADOPTION_JOINS;
    shard_env(shard)->peers = is_plain ? NULL : &cluster->crdt.hooks;
    shard_env(shard)->expiry_paused = is_plain && atomic_load(&cluster->adoption->data) != ADOPTION_OLD;
    sink_set_open(shard, &adopt_service, false);
    if (phase == ADOPTION_MEMBER && !watches_strays(shard)) service_set_active(shard, &adopt_service, false);
}

static int64_t due_us(const struct shard *shard)
{
    const struct adopt_shard *own = own_state(shard);
    const enum adoption_phase phase = adoption_phase(cluster_of(shard));
    if (own->has_more) return backpressure_retry_us(shard);
    if (phase == ADOPTION_LOADING && !shard_index(shard) && !shard_has_mode(shard, SHARD_LOADING))
        return SERVICE_AT_ONCE;
    const bool polls = shard_index(shard) == 0 && phase > ADOPTION_SURVEYS && phase < ADOPTION_SPREADS;
    return polls || watches_strays(shard) ? shard_monotonic_us(shard) + POLL_US : INT64_MAX;
}

static bool take_record(struct shard *shard, void *state, const struct record *record)
{
    history_take_record(cluster_of(shard), shard_node(shard)->partitions[record->partition]);
    return false;
}

/* The sink is never dirty. */
static bool resume(struct shard *shard, void *state, struct session_unit *unit)
{
    return false;
}

static void start(struct shard *shard)
{
    struct cluster *cluster = cluster_of(shard);
    if (!cluster) return;
    service_set_active(shard, &adopt_service, true);
    if (adoption_phase(cluster) != ADOPTION_LOADING) return;
    shard_env(shard)->peers = &cluster->adoption->work->load_hooks;
    sink_set_open(shard, &adopt_service, true);
}

static void stop(struct shard *shard)
{
    buffer_free(&own_state(shard)->attempts);
}

bool adopt_open(struct cluster *cluster)
{
    cluster->adoption->work = calloc(1, sizeof *cluster->adoption->work);
    if (cluster->adoption->work) history_set_hooks(cluster);
    return cluster->adoption->work != NULL;
}

void adopt_close(struct cluster *cluster)
{
    struct adoption_work *work = cluster->adoption->work;
    for (unsigned p = 0; work && p < PARTITION_COUNT; p++) {
        history_free(&work->histories[p]);
        buffer_free(&work->stashes[p].commands);
    }
    if (work) spill_free(&work->large_values);
    free(work);
}

static const struct change_sink sink = {.record = take_record, .resume = resume};

const struct service adopt_service = {
    .state_bytes = sizeof(struct adopt_shard),
    .sink = &sink,
    .start = start,
    .stop = stop,
    .due_us = due_us,
    .before_commands = before_commands,
    .background = background,
};
