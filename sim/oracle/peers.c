/* See peers.h. */
#include "sim/oracle/peers.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "cluster/inspect.h"
#include "persist/archive/archive.h"
#include "persist/wal/log.h"
#include "shard/inspect.h"
#include "shard/take.h"
#include "sim/oracle/holding.h"
#include "sim/oracle/promises.h"
#include "sim/oracle/writes.h"

#define MOMENT_MS  1000 /* what expires so soon may have expired by another node's clock */
#define SECOND_US  INT64_C(1000000)
#define SLACK_US   SECOND_US
#define JOINING_US (60 * SECOND_US) /* for a node that has links, however bad they are */
#define SILENCE_US (7 * SECOND_US)  /* until a member that is away is no longer waited for */
#define COMPLAINT  1200
/* Comparing costs time. Each record pays for so many bytes; a partition and each of its writes count as so many. */
#define RECORD_BYTES 100
#define LOOK_BYTES   200
#define WRITE_BYTES  50

/* Of a process since its start. Time counts as for the membership: a longer pause is one second. */
struct watch {
    int64_t looked_us, waited_us;
    int64_t held_us
        [ORIGIN_NODES];    /* for how long that member has been away while the side tables were too large */
    uint64_t repair_epoch; /* of the WAL, when it began to serve after joins by partition; else 0 */
    bool has_loaded, has_served;
};

struct peers {
    struct watch watches[PLAN_NODES_MAX];
    struct fold_limits limits;
    bool is_half_repaired[PLAN_NODES_MAX]; /* its files may end between joins by partition */
    bool had_broken_repair;
    struct bitmap256 changed; /* partitions, since they were compared */
    struct bitmap256 evicted; /* on any node: keys that may lack changes are not compacted */
    unsigned compared;        /* the last one */
    unsigned agreed, settled; /* so many of the first partitions */
    int64_t credit;           /* bytes that may be compared */
    bool is_over;             /* all was compared: what differs from now on is meant to */
};

void peers_remember(struct run *run)
{
    run->peers = calloc(1, sizeof *run->peers);
    CHECK(run->peers);
    run->writes = writes_create();
    run->promises = promises_create();
}

void peers_forget(struct run *run)
{
    writes_free(run->writes);
    promises_free(run->promises);
    free(run->peers);
}

static struct crdt *crdt_of(const struct process *process, unsigned partition)
{
    return process->node->cluster->partitions[partition].crdt;
}

/* What expires later has expired on no node. */
static int64_t dead_somewhere_ms(const struct run *run)
{
    int64_t now_ms = run->peers->limits.now_ms - MOMENT_MS;
    for (int i = 0; i < run->plan.nodes; i++) {
        const struct process *process = &run->processes[i];
        if (!process->up) continue;
        const int64_t its_ms = (io_sim_realtime_us(process->world) - process->clock_error_us) / 1000;
        const int64_t floor_ms = atomic_load(&process->node->cluster->floor_ms);
        const int64_t shown_ms = /* its shards go by this before the floor has followed */
            cluster_time_us(process->node->cluster, io_sim_realtime_us(process->world), run_now_us(run)) /
            1000;
        if (its_ms > now_ms) now_ms = its_ms;
        if (shown_ms > now_ms && process->run->has_wrong_time) now_ms = shown_ms;
        if (floor_ms > now_ms) now_ms = floor_ms; /* some clock was ahead */
    }
    return run->peers->limits.now_ms = now_ms + MOMENT_MS;
}

/* ---- comparing ---- */

bool peers_may_differ(const struct run *run)
{
    const struct fold_limits *limits = &run->peers->limits;
    return limits->had_away || limits->had_silent || limits->had_forgotten || limits->had_evictions ||
           run->writes->had_regressed;
}

static bool have_same_writes(const struct process *one, const struct process *other, unsigned partition)
{
    struct version ours = {0};
    struct version theirs = {0};
    writes_read_version(one, partition, &ours);
    writes_read_version(other, partition, &theirs);
    const bool same = version_lacks(&ours, &theirs) < 0 && version_lacks(&theirs, &ours) < 0;
    version_free(&ours);
    version_free(&theirs);
    return same;
}

/* Frees both. */
static bool differ(struct run *run, struct holdings *ours, struct holdings *theirs, char *what, size_t size)
{
    const bool differs = holding_differs(ours, theirs, what, size);
    run->peers->credit -= (int64_t)(LOOK_BYTES + holding_bytes(ours) + holding_bytes(theirs));
    holding_free(ours);
    holding_free(theirs);
    return differs;
}

static bool nodes_differ(const struct process *one, const struct process *other, unsigned partition,
                         char *what, size_t size)
{
    const int64_t dead_ms = dead_somewhere_ms(one->run);
    return differ(one->run, holding_of_node(one, partition, dead_ms, true),
                  holding_of_node(other, partition, dead_ms, true), what, size);
}

static void compare_with_fold(const struct process *process, unsigned partition)
{
    struct run *run = process->run;
    struct fold *fold = &run->writes->folds[partition];
    struct version version = {0};
    char what[COMPLAINT];
    const int64_t dead_ms = dead_somewhere_ms(run);
    writes_read_version(process, partition, &version);
    run->peers->credit -= (int64_t)fold->count * WRITE_BYTES;
    if (differ(run, holding_of_node(process, partition, dead_ms, false),
               holding_of_fold(fold, &version, &run->peers->limits), what, sizeof what))
        run_fail(run, ORACLE_PEERS, NULL, "%s", what);
    version_free(&version);
}

bool peers_can_be_read(const struct process *process, unsigned partition)
{
    const struct node *node = process->up && !process->stop_asked_us ? process->node : NULL;
    return node && atomic_load(&node->cluster->serves) && !take_word(node, node->partitions[partition]) &&
           !partition_is_cut(node->partitions[partition]);
}

/* Later writes and repairs would cover up most differences. */
static void compare_some(const struct process *process)
{
    struct run *run = process->run;
    struct peers *peers = run->peers;
    char what[COMPLAINT];
    if (peers->is_over || peers->credit <= 0 || bitmap_is_empty(&peers->changed)) return;
    const int next =
        peers->compared + 1 < PARTITION_COUNT ? bitmap_next(&peers->changed, peers->compared + 1) : -1;
    const unsigned p = peers->compared = (unsigned)(next < 0 ? bitmap_next(&peers->changed, 0) : next);
    const struct process *other = &run->processes[(process->index + 1) % run->plan.nodes];
    if (!peers_can_be_read(process, p)) return;
    bitmap_drop(&peers->changed, p);
    compare_with_fold(process, p);
    if (!peers_may_differ(run) && peers_can_be_read(other, p) && have_same_writes(process, other, p) &&
        nodes_differ(process, other, p, what, sizeof what))
        run_fail(run, ORACLE_PEERS, NULL, "with the same writes, %s", what);
}

/* ---- while the run goes on ---- */

/* A node that catches up from an earlier start of this one may never see that link go down. */
static bool was_source(const struct process *process)
{
    const struct run *run = process->run;
    for (const struct process *other = run->processes; other < run->processes + run->plan.nodes; other++)
        if (other != process && other->up &&
            cluster_inspect(other->node->cluster).causal->sources >> (process->index + 1) & 1)
            return true;
    return false;
}

void peers_process_starts(struct process *process)
{
    process->run->peers->had_broken_repair |= was_source(process);
    process->run->peers->watches[process->index] = (struct watch){.looked_us = run_now_us(process->run)};
    writes_process_starts(process);
}

void peers_changed(struct process *process, const struct record *record, uint8_t db)
{
    struct peers *peers = process->run->peers;
    writes_take_record(process, record, db);
    bitmap_add(&peers->changed, record->partition);
    peers->credit += RECORD_BYTES;
    if (record->op != RECORD_KEY_DELETE || record_arg_int(record, 0) != RECORD_EVICTED) return;
    peers->limits.had_evictions = true;
    bitmap_add(&peers->evicted, record->partition);
}

unsigned peers_starve(struct run *run, unsigned partition)
{
    for (unsigned left = PARTITION_COUNT; left && !run->writes->folds[partition].count; left--)
        partition = (partition + 1) % PARTITION_COUNT;
    run->peers->limits.had_evictions = true;
    bitmap_add(&run->peers->evicted, partition);
    return partition;
}

static void note_limits(const struct process *process)
{
    const struct run *run = process->run;
    const struct cluster *cluster = process->node->cluster;
    struct fold_limits *limits = &run->peers->limits;
    const uint64_t all = ((UINT64_C(1) << run->plan.nodes) - 1) << 1;
    const uint64_t members = atomic_load(&cluster->members);
    if (!run->writes->count) return;
    /* Before its first repair every node ID is away, but nothing expires until it serves. */
    limits->had_away |=
        (members != UINT64_MAX || atomic_load(&cluster->serves)) && atomic_load(&cluster->away);
    if (run->has_wrong_time) dead_somewhere_ms(run); /* the time may be right again at the next comparison */
    limits->had_silent |= atomic_load(&cluster->silent) != 0;
    limits->had_forgotten |= all & ~members || run->twins;
}

bool peers_count_exactly(const struct run *run)
{
    return !run->peers->limits.had_forgotten;
}

/* The exceptions of docs/consistency.md. The workload fits into a backlog of a megabyte. */
static bool may_stop_serving(const struct process *process)
{
    const struct run *run = process->run;
    switch (cluster_inspect(process->node->cluster).causal->reason) {
    case CAUSAL_MANY_KEYS:
    case CAUSAL_MANY_FRAMES: return run->plan.backlog < 1 << 20;
    case CAUSAL_OVERTAKEN: return run->plan.nodes > 2 || run->twins;
    case CAUSAL_LACKS_MEMORY: return run->peers->limits.had_evictions || process->memory_faults;
    default: return false;
    }
}

/* A causal node that catches up by partition may be left with a part of a repair (docs/consistency.md). */
static void note_broken_repair(const struct process *process, struct watch *watch)
{
    struct peers *peers = process->run->peers;
    const struct cluster *cluster = process->node->cluster;
    const struct cluster_view view = cluster_inspect(cluster);
    bool *is_half_repaired = &peers->is_half_repaired[process->index];
    if (!process->run->plan.is_causal) return;
    const bool serves = atomic_load(&cluster->serves);
    const bool restarts_alone = serves && !watch->has_served && !view.causal->joins && *is_half_repaired;
    peers->had_broken_repair |= view.causal->has_given_up || view.causal->sources & ~view.status->linked ||
                                (restarts_alone && atomic_load(&cluster->is_stored) && !view.status->linked);
    const struct log *log = process->node->log;
    if (!serves) {
        *is_half_repaired |= view.causal->sources != 0;
        for (struct cluster_log_view origin = {0}; cluster_inspect_next_log(cluster, &origin);)
            *is_half_repaired |= origin.unordered != 0; /* its frames, too, go by partition */
        watch->repair_epoch = 0;
    } else if (*is_half_repaired) {
        if (log && !watch->repair_epoch) watch->repair_epoch = atomic_load(&log->epochs.now);
        *is_half_repaired = log && atomic_load(&log->durable) < watch->repair_epoch;
    }
}

bool peers_are_linked(const struct process *who, const struct process *whom)
{
    return who->up && cluster_inspect(who->node->cluster).status->linked & node_id_bit((unsigned)whom->index + 1);
}

bool peers_had_broken_repair(const struct run *run)
{
    return run->peers->had_broken_repair;
}

static void check_serving(struct process *process, struct watch *watch, int64_t passed_us)
{
    const struct cluster *cluster = process->node->cluster;
    const enum membership_state state = cluster_inspect(cluster).status->state;
    const bool serves = atomic_load(&cluster->serves);
    if (watch->has_served && !serves && !may_stop_serving(process))
        run_fail(process->run, ORACLE_LIVENESS, NULL, "node %d has stopped serving", process->index);
    watch->has_served |= serves;
    if (serves) watch->waited_us = 0;
    if (serves || state == MEMBERSHIP_LOADING || state == MEMBERSHIP_WAITING) return;
    const int64_t late_us = watch->waited_us - process->run->plan.start_wait_ms * INT64_C(1000);
    watch->waited_us += passed_us;
    if (late_us > (state == MEMBERSHIP_SEEKING ? SLACK_US : JOINING_US))
        run_fail(process->run, ORACLE_LIVENESS, NULL,
                 "node %d does not serve, %" PRId64 " ms after its start wait", process->index,
                 late_us / 1000);
}

static void check_bounds(struct process *process, struct watch *watch, int64_t passed_us)
{
    const struct cluster *cluster = process->node->cluster;
    const struct cluster_view view = cluster_inspect(cluster);
    const uint64_t limit = (uint64_t)atomic_load(&cluster->backlog_limit);
    const bool is_over = atomic_load(&cluster->side_bytes) > limit;
    const uint64_t awaited = atomic_load(&cluster->away) & ~atomic_load(&cluster->silent);
    for (int node = 1; node <= process->run->plan.nodes; node++) {
        watch->held_us[node] = is_over && awaited >> node & 1 ? watch->held_us[node] + passed_us : 0;
        if (watch->held_us[node] > SILENCE_US)
            run_fail(process->run, ORACLE_MEMORY, NULL,
                     "node %d: the side tables are larger than the backlog, and still wait for node %d",
                     process->index, node - 1);
    }
    if (view.log_bytes - view.unapplied_bytes <= limit || view.cut_us == view.now_us) return;
    for (struct cluster_log_view log = {0}; cluster_inspect_next_log(cluster, &log);)
        if (log.applied && log.oldest_us < view.now_us - SLACK_US)
            run_fail(process->run, ORACLE_MEMORY, NULL,
                     "node %d keeps %zu bytes of frames, in a backlog of %" PRIu64, process->index,
                     view.log_bytes - view.unapplied_bytes, limit);
}

void peers_look_at(struct process *process)
{
    struct run *run = process->run;
    struct watch *watch = &run->peers->watches[process->index];
    const int64_t passed_us = run_now_us(run) - watch->looked_us;
    watch->looked_us = run_now_us(run);
    if (!watch->has_loaded && atomic_load(&process->node->cluster->is_loaded)) {
        watch->has_loaded = true;
        promises_loaded(process);
    }
    note_limits(process);
    note_broken_repair(process, watch);
    if (process->stop_asked_us) return;
    check_serving(process, watch, passed_us < SECOND_US ? passed_us : SECOND_US);
    check_bounds(process, watch, passed_us < SECOND_US ? passed_us : SECOND_US);
    compare_some(process);
    counts_look_at(process);
}

/* ---- the end ---- */

bool peers_await_bucket(const struct run *run)
{
    for (int i = 0; i < run->plan.nodes; i++) {
        const struct archive *archive = run->processes[i].up ? run->processes[i].node->archive : NULL;
        if (archive && archive_start(archive) == ARCHIVE_START_WAITS) return true;
    }
    return false;
}

bool peers_serve(struct run *run, char *what, size_t size)
{
    for (int i = 0; i < run->plan.nodes; i++) {
        const struct process *process = &run->processes[i];
        const struct cluster *cluster = process->up ? process->node->cluster : NULL;
        int members = 0;
        if (!cluster || !atomic_load(&cluster->serves)) {
            (void)snprintf(what, size, "node %d does not serve", i);
            return false;
        }
        for (unsigned node = 1; node < ORIGIN_NODES; node++) members += cluster_has_member(cluster, node);
        if (members != run->plan.nodes) {
            (void)snprintf(what, size, "node %d knows %d members of %d", i, members, run->plan.nodes);
            return false;
        }
    }
    return true;
}

/* NULL: nothing. */
static const char *find_unsettled(const struct process *process, unsigned p)
{
    const struct cluster_partition *part = &process->node->cluster->partitions[p];
    if (part->queues) return "changes wait";
    /* What has expired on a node whose time is far ahead waits for the clocks of the others. */
    const bool may_wait = process->run->has_wrong_time || bitmap_has(&process->run->peers->evicted, p);
    if (crdt_side_records(part->crdt) && !may_wait) return "keys wait for compaction";
    return process->index && !have_same_writes(process, process - 1, p) ? "the node before has other writes"
                                                                        : NULL;
}

bool peers_are_settled(struct run *run, char *what, size_t size)
{
    for (int i = 0; i < run->plan.nodes; i++) {
        const struct process *process = &run->processes[i];
        if (!process->up) return false;
        const size_t bytes = cluster_inspect(process->node->cluster).log_bytes;
        (void)snprintf(what, size, "node %d keeps %zu bytes of frames", i, bytes);
        if (bytes) return false;
    }
    /* Keys go on expiring, so each partition has to be seen settled only once. */
    for (unsigned *p = &run->peers->settled; *p < PARTITION_COUNT; ++*p)
        for (int i = 0; i < run->plan.nodes; i++) {
            const char *why = find_unsettled(&run->processes[i], *p);
            if (!why) continue;
            (void)snprintf(what, size, "node %d, partition %u: %s", i, *p, why);
            return false;
        }
    run->peers->settled = 0;
    return true;
}

struct digesting {
    const struct process *nodes[2];
    unsigned partition;
    char *what;
    size_t size;
    bool differs;
};

static void compare_digests(void *context, uint8_t db, struct slice key)
{
    struct digesting *d = context;
    if (d->differs || crdt_digest(crdt_of(d->nodes[0], d->partition), db, key) ==
                          crdt_digest(crdt_of(d->nodes[1], d->partition), db, key))
        return;
    d->differs = true;
    (void)snprintf(d->what, d->size, "database %d, key %.*s: nodes %d and %d have different digests", db,
                   (int)key.len, key.ptr, d->nodes[0]->index, d->nodes[1]->index);
}

static bool digests_differ(const struct process *one, const struct process *other, unsigned p, char *what,
                           size_t size)
{
    struct digesting d = {{one, other}, p, what, size, false};
    struct store_env *holders[2];
    struct store_env envs[2];
    if (crdt_has_missing(crdt_of(one, p)) || crdt_has_missing(crdt_of(other, p))) return false;
    for (int i = 0; i < 2; i++) {
        holders[i] = d.nodes[i]->node->partitions[p]->env;
        envs[i] = *shard_env(d.nodes[i]->node->shards[0]);
        partition_hold(d.nodes[i]->node->partitions[p], &envs[i]);
    }
    for (int i = 0; i < 2; i++)
        for (struct crdt_cursor cursor = {0};
             crdt_scan(crdt_of(d.nodes[i], p), &cursor, compare_digests, &d);)
            continue;
    for (int i = 0; i < 2; i++) partition_hold(d.nodes[i]->node->partitions[p], holders[i]);
    return d.differs;
}

static bool agree_in(struct run *run, unsigned p, char *what, size_t size)
{
    for (int i = 0; i < run->plan.nodes && run->writes->folds[p].count; i++) {
        const struct process *process = &run->processes[i];
        if (!peers_can_be_read(process, p)) {
            (void)snprintf(what, size, "node %d keeps partition %u locked", i, p);
            return false;
        }
        if (i && (nodes_differ(process - 1, process, p, what, size) ||
                  digests_differ(process - 1, process, p, what, size)))
            return false;
    }
    return true;
}

/* Some partition may be locked at any moment, so each has to be seen to agree only once. */
bool peers_agree(struct run *run, char *what, size_t size)
{
    unsigned *agreed = &run->peers->agreed;
    while (*agreed < PARTITION_COUNT && agree_in(run, *agreed, what, size)) ++*agreed;
    if (*agreed < PARTITION_COUNT) return false;
    *agreed = 0;
    return true;
}

void peers_compare(struct run *run)
{
    run->peers->is_over = true;
    for (int i = 0; i < run->plan.nodes; i++) {
        const struct process *process = &run->processes[i];
        const struct cluster *cluster = process->node->cluster;
        const uint64_t differing = atomic_load(&cluster->differing_keys);
        if (differing && !peers_may_differ(run))
            run_fail(run, ORACLE_PEERS, NULL, "node %d has met %" PRIu64 " keys that differ", i, differing);
        if (atomic_load(&cluster->refused_changes))
            run_fail(run, ORACLE_PEERS, NULL, "node %d has refused changes of others", i);
        for (unsigned p = 0; p < PARTITION_COUNT; p++)
            if (i == 0 || run->peers->limits.had_evictions) compare_with_fold(process, p);
    }
}

static bool differs_from_fold(const struct process *process, unsigned partition,
                              const struct version *version, struct fold_limits limits, char *what,
                              size_t size)
{
    struct run *run = process->run;
    limits.now_ms = dead_somewhere_ms(run);
    return differ(run, holding_of_node(process, partition, limits.now_ms, false),
                  holding_of_fold(&run->writes->folds[partition], version, &limits), what, size);
}

/* A replay does not repeat compaction. Where that went on without a member, a restore may therefore undo its
 * cost, and only has to give what the writes allow. */
void peers_outlast(struct run *run, void (*end_all)(struct run *run), int64_t most_ms)
{
    const int64_t dead_ms = dead_somewhere_ms(run) + most_ms;
    const bool was_off = run->options.oracle_off[ORACLE_PEERS];
    const struct fold_limits limits = run->peers->limits;
    const bool is_exact = !limits.had_silent && !limits.had_forgotten;
    struct holdings *before[PARTITION_COUNT];
    struct version versions[PARTITION_COUNT] = {0};
    char what[COMPLAINT];
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        before[p] = holding_of_node(&run->processes[0], p, dead_ms, true);
        writes_read_version(&run->processes[0], p, &versions[p]);
    }
    run->options.oracle_off[ORACLE_PEERS] = true;
    end_all(run);
    run->options.oracle_off[ORACLE_PEERS] = was_off;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        for (int i = 0; i < run->plan.nodes && !run->result.finding.found; i++) {
            struct holdings *after = holding_of_node(&run->processes[i], p, dead_ms, true);
            if (holding_differs(before[p], after, what, sizeof what) &&
                (is_exact ||
                 differs_from_fold(&run->processes[i], p, &versions[p], limits, what, sizeof what)))
                run_fail(run, ORACLE_PEERS, NULL, "before and after all disks were lost, %s", what);
            holding_free(after);
        }
        holding_free(before[p]);
        version_free(&versions[p]);
    }
    run->options.oracle_off[ORACLE_PEERS] = true;
}
