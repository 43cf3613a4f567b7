/* Checks of a node's internal state: memory accounting, wake-ups, partitions and configuration. See run.h. */
#include "sim/run/run.h"

#include <inttypes.h>
#include <string.h>

#include "base/span.h"
#include "cluster/cluster.h"
#include "cluster/shard/peers.h"
#include "persist/archive/archive.h"
#include "persist/archive/coverage.h"
#include "persist/wal/log.h"
#include "shard/inspect.h"
#include "shard/meter/stats.h"
#include "shard/take.h"
#include "sim/oracle/units.h"
#include "sim/verify/verify.h"
#include "telemetry/recorder.h"
#include "store/last_changes.h"

/* Of heap, when there are no keys, and what clients take is left out: the fixed structures, and room for the rest. */
#define HEAP_NODE  (130892 + PARTITION_COUNT * 16 * (int64_t)sizeof(struct keyspace))
#define HEAP_SHARD (COMMAND_COUNT_MAX * (int64_t)sizeof(struct command_stats)) /* and shard_inspect_size() */
#define HEAP_ARCHIVE                                                                                         \
    (700000 + 4 * (int64_t)sizeof(struct coverage)) /* three manifests and its own; without its objects */
#define HEAP_REQUESTS  (3 << 20)                    /* that wait for a receiver */
#define HEAP_TELEMETRY 200000                       /* and the recorder */
#define HEAP_SAMPLES   20000                        /* of each shard */

int64_t process_partition_bytes(const struct process *process)
{
    int64_t sum = 0;
    for (int i = 0; i < PARTITION_COUNT; i++) sum += (int64_t)partition_memory(process->node->partitions[i]);
    return sum;
}

/* What shards have not told the budget yet. */
static int64_t uncounted_bytes(const struct process *process)
{
    int64_t sum = 0;
    for (int i = 0; i < process->shards_end; i++)
        if (process->node->shards[i]) sum += shard_inspect(process->node->shards[i]).uncounted_bytes;
    return sum;
}

static int64_t least_limit(const struct process *process)
{
    int64_t limit = INT64_MAX;
    for (int i = 0; i < process->shards_end; i++) {
        if (!process->running[i]) continue;
        int64_t bytes = (int64_t)shard_config(process->node->shards[i])->maxmemory_bytes;
        if (bytes && bytes < limit) limit = bytes;
    }
    return limit;
}

/* A hundredth above the limit it is room, too, and so is what others are evicting (memory.c). */
void process_note_room(struct process *process)
{
    if (process->failing || least_limit(process) != INT64_MAX) process->limited_us = run_now_us(process->run);
    int64_t limit = process->memory_limit, used = atomic_load(&process->node->budget.used_bytes);
    if (used <= limit + limit / 100 || process_reclaims(process)) process->room_tick = ++process->run->tick;
}

bool process_may_evict(const struct process *process)
{
    int64_t used = atomic_load(&process->node->budget.used_bytes), limit = least_limit(process);
    int64_t unknown = process->shards_end *
                      MEMORY_UNCOUNTED_MAX; /* what those who have no limit yet may keep to themselves */
    return used + uncounted_bytes(process) + unknown > limit;
}

/* Evicted: is there need for it, or was there when the shard that does it stopped last? What is accounted
 * changes when the key has gone. */
void process_check_eviction(struct process *process, struct slice key)
{
    struct turn *turn = process->run->turn;
    bool had_need = turn && turn->may_evict;
    if (turn) turn->may_evict = false;
    if (had_need || process_may_evict(process)) return;
    if (run_exempts(process->run, EXEMPT_KEY_DROPPED, process->run->plan.is_cluster && process->failing))
        return; /* a member drops a key that it cannot keep whole */
    struct trace_place place = {.client = -1, .node = process->index, .shard = -1, .key = key};
    run_fail(process->run, ORACLE_MEMORY, &place,
             "node %d evicts a key, but of %" PRId64 " bytes only %" PRId64 " are in use", process->index,
             least_limit(process), (int64_t)atomic_load(&process->node->budget.used_bytes));
}

/* Below which all shards know that memory has to stay; INT64_MAX when one does not. */
int64_t process_memory_limit(const struct process *process)
{
    int64_t limit = 0;
    for (int i = 0; i < process->shards_end; i++) {
        if (!process->running[i]) continue;
        int64_t bytes = (int64_t)shard_config(process->node->shards[i])->maxmemory_bytes;
        if (!bytes) return INT64_MAX;
        if (bytes > limit) limit = bytes;
    }
    return limit;
}

/* Twice per turn: since when is the limit what it is, and when was there room last? */
void process_look_at_memory(struct process *process)
{
    if (!process->memory_faults) return;
    int64_t limit = process_memory_limit(process);
    if (limit != process->memory_limit) process->limit_tick = ++process->run->tick;
    process->memory_limit = limit;
    process_note_room(process);
}

static bool mail_waits(const struct node *node, int from, int to)
{
    const struct ring *ring = node->rings[from][to];
    return ring && !ring_is_empty(ring);
}

bool process_has_mail(const struct process *process, int shard)
{
    if (shard >= RUN_SHARDS_MAX) return false;
    const struct shard *s = process->node->shards[shard];
    for (int from = 0; from < shard_count_running(s); from++)
        if (from != shard && mail_waits(process->node, from, shard)) return true;
    return false;
}

static void check_pair(struct process *process, int from, int to)
{
    const struct shard *shard = process->node->shards[to];
    if (!process->running[to] || !process->lying[to] || from >= shard_count_running(shard) ||
        turn_is_open(process, from) || (shard_inspect(shard).is_new && from != 0) ||
        !mail_waits(process->node, from, to) || io_sim_ready(shard_io(shard)))
        return;
    run_fail(process->run, ORACLE_LIVENESS, NULL,
             "node %d: shard %d sleeps and nobody wakes it, while mail from shard %d waits", process->index,
             to, from);
}

/* After a turn of `shard`, which has perhaps got mail and has perhaps sent some. Who stands still in the
 * middle of a turn may still wake others. */
void process_check_mail(struct process *process, int shard)
{
    const struct node *node = process->node;
    for (int other = 0; other < SHARDS_MAX && (node->shards[other] || process->running[other]); other++) {
        if (other == shard) continue;
        check_pair(process, other, shard);
        check_pair(process, shard, other);
    }
    units_check_sleep(process);
}

#define CATCHES_UP_US 40000

bool process_is_paused(const struct process *process)
{
    int64_t until_us = atomic_load(&process->node->pause) >> 1;
    return until_us && shard_monotonic_us(process->node->shards[0]) <= until_us + CATCHES_UP_US;
}

/* Is there more above the limit than could be evicted yet? */
bool process_reclaims(const struct process *process)
{
    return atomic_load(&process->node->budget.backlog_bytes) != 0;
}

/* Of Lua, of the texts that it knows, and of running searches. */
static int64_t script_bytes(const struct process *process)
{
    const struct node_functions *functions = &process->node->functions;
    int64_t sum = (int64_t)(atomic_load(&process->node->script_bytes) +
                            atomic_load(&functions->library_bytes) + atomic_load(&functions->engine_bytes));
    sum += atomic_load(&process->node->search.query_bytes);
    for (int i = 0; i < process->shards_end; i++)
        if (process->node->shards[i]) sum += (int64_t)eval_bytes(process->node->shards[i]);
    return sum;
}

/* The budget and what shards keep to themselves are together what the node, its partitions and its clients take. */
void process_check_memory(struct process *process)
{
    process->run->result.counts.checked[ORACLE_MEMORY]++;
    const struct node *node = process->node;
    int64_t sum =
        atomic_load(&node->startup_bytes) + atomic_load(&node->listening_bytes) + script_bytes(process);
    sum += atomic_load(&node->pool.socket_bytes) + atomic_load(&node->pool.metadata_bytes);
    int64_t used = atomic_load(&node->budget.used_bytes) + uncounted_bytes(process);
    for (int i = 0; i < PARTITION_COUNT; i++) {
        const struct partition *partition = node->partitions[i];
        sum += (int64_t)partition->counted_bytes;
        if (take_word(node, partition) == 0 && partition->counted_bytes != partition_memory(partition))
            run_fail(process->run, ORACLE_MEMORY, NULL,
                     "node %d: partition %d takes %zu bytes, but %zu are accounted", process->index, i,
                     (size_t)partition_memory(partition), (size_t)partition->counted_bytes);
    }
    for (int i = 0; i < process->shards_end; i++)
        if (node->shards[i])
            sum += (int64_t)(shard_inspect(node->shards[i]).client_bytes +
                             shard_inspect(node->shards[i]).pool_bytes);
    if (used != sum)
        run_fail(process->run, ORACLE_MEMORY, NULL,
                 "node %d: partitions, clients and the node take %" PRId64 " bytes, but %" PRId64
                 " are accounted",
                 process->index, sum, used);
}

void process_check_partition(struct process *process, int number)
{
    struct partition *partition = process->node->partitions[number];
    struct store_env *env = partition->env;
    char complaint[300];
    if (take_word(process->node, partition)) return; /* perhaps in the middle of a change */
    for (int i = 0; process->node->cluster && i < process->shards_end;
         i++) /* filed by a clock that may be wrong */
        if (process->running[i] && !peers_state(process->node->shards[i])->has_served) return;
    if (process->node->cluster && shared_has(&process->node->cluster->work, (unsigned)number)) return;
    struct store_env latest = *shard_env(process->node->shards[0]); /* it knows how keys are hashed */
    for (int i = 0; i < process->shards_end; i++)
        if (process->running[i] && shard_env(process->node->shards[i])->now_ms > latest.now_ms)
            latest.now_ms = shard_env(process->node->shards[i])->now_ms;
    partition_hold(partition, &latest);
    const struct cluster *cluster = process->node->cluster;
    if (!partition_verify(partition, complaint, sizeof complaint) ||
        (cluster && !crdt_verify(cluster->partitions[number].crdt, complaint, sizeof complaint)))
        run_fail(process->run, ORACLE_MEMORY, NULL, "node %d, %s", process->index, complaint);
    partition_hold(partition, env);
}

void process_check_partitions(struct process *process)
{
    for (int i = 0; i < PARTITION_COUNT; i++) process_check_partition(process, i);
}

void process_check_counts(struct process *process)
{
    for (uint8_t db = 0; db < 16; db++) {
        uint64_t keys = 0, timed = 0, least, most, timed_wanted;
        for (int i = 0; i < PARTITION_COUNT; i++) {
            keys += partition_keys(process->node->partitions[i], db);
            timed += partition_expires(process->node->partitions[i], db);
        }
        link_model_counts(process, db, &least, &most, &timed_wanted);
        if (keys < least || keys > most || (least == most && timed != timed_wanted))
            run_fail(process->run, ORACLE_TTL, NULL,
                     "node %d, database %d: %" PRIu64 " keys, %" PRIu64 " with a deadline; wanted %" PRIu64
                     " to %" PRIu64 " and %" PRIu64 ", %d s after the last command",
                     process->index, db, keys, timed, least, most, timed_wanted, 5);
    }
}

/* Each shard has a copy of the configuration; whoever sets what, they come to the same. */
void process_check_config(struct process *process)
{
    process->run->result.counts.checked[ORACLE_CONFIG]++;
    static const struct slice all = SLICE("*");
    struct config_matches first, other;
    config_get(shard_config(process->node->shards[0]), &all, 1, &first);
    for (int s = 1; s < SHARDS_MAX; s++) {
        if (!process->running[s] || !process->node->shards[s]) continue;
        config_get(shard_config(process->node->shards[s]), &all, 1, &other);
        for (size_t i = 0; i < first.count && first.count == other.count; i++)
            if (strcmp(first.items[i].value.ptr, other.items[i].value.ptr) != 0)
                run_fail(process->run, ORACLE_CONFIG, NULL,
                         "node %d: shard 0 has the directive %s at '%s', shard %d at '%s'", process->index,
                         first.items[i].name.ptr, first.items[i].value.ptr, s, other.items[i].value.ptr);
        config_matches_free(&other);
    }
    config_matches_free(&first);
}

void process_check_empty(struct process *process, const char *after)
{
    int64_t sum = process_partition_bytes(process);
    for (int i = 0; i < PARTITION_COUNT; i++) /* a wheel stays where it was once needed, until FLUSHALL */
        if (process->node->partitions[i]->wheel.slots)
            sum -= (int64_t)slab_rounded(WHEEL_SLOTS * sizeof(slab_handle));
    if (sum > process->empty_bytes)
        run_fail(process->run, ORACLE_MEMORY, NULL,
                 "node %d: %" PRId64 " bytes are accounted for partitions after %s, %" PRId64 " at start",
                 process->index, sum, after, process->empty_bytes);
}

void process_check_heap(struct process *process)
{
    int64_t clients = 0, shards = 0;
    for (int i = 0; i < process->shards_end; i++) {
        const struct shard *shard = process->running[i] ? process->node->shards[i] : NULL;
        if (!shard) continue;
        shards++;
        clients += (int64_t)(shard_inspect(shard).client_bytes + shard_inspect(shard).pool_bytes +
                             io_tls_memory(shard_io(shard)));
        clients += (int64_t)(hotkeys_bytes(shard) + census_bytes(shard));
        clients += (int64_t)shard_inspect(shard).argument_bytes;
    }
    int64_t taken = process->heap.bytes - process->heap_before.bytes - clients - script_bytes(process);
    if (process->node->log) taken -= atomic_load(&process->node->log->epochs.bytes);
    KEYSPACE_EACH(partition, process->node->partitions)
        if (partition->last_changes) taken -= (int64_t)sizeof(struct last_changes);
    if (process->node->archive) taken -= HEAP_ARCHIVE + 8 * (int64_t)process->run->plan.archive.object_bytes;
    if (process->node->spans) taken -= (int64_t)process->node->spans->bytes + HEAP_REQUESTS;
    if (process->node->telemetry) taken -= recorder_bytes() + HEAP_TELEMETRY + shards * HEAP_SAMPLES;
    int64_t allowed = HEAP_NODE + shards * (HEAP_SHARD + (int64_t)shard_inspect_size(process->node));
    if (taken > allowed)
        run_fail(process->run, ORACLE_MEMORY, NULL,
                 "node %d: %" PRId64
                 " bytes of heap are in use on %d shards when nothing is left that needs them; %" PRId64
                 " are allowed",
                 process->index, taken, (int)shards, allowed);
}
