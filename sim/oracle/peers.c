/* See peers.h. */
#include "sim/oracle/peers.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "cluster/inspect.h"
#include "cluster/wholeness/internal.h"
#include "crdt/partition/internal.h"
#include "persist/archive/archive.h"
#include "persist/wal/log.h"
#include "shard/inspect.h"
#include "shard/take.h"
#include "sim/oracle/clocks.h"
#include "sim/oracle/holding.h"
#include "sim/oracle/promises.h"
#include "sim/oracle/writes.h"

#define MOMENT_MS  1000 /* what expires so soon may have expired by another node's clock */
#define SECOND_US  INT64_C(1000000)
#define SLACK_US   SECOND_US
#define JOINING_US (60 * SECOND_US) /* for a node that has links, however bad they are */
#define SILENCE_US (7 * SECOND_US)  /* until a member that is away is no longer waited for */
#define COMPLAINT  1200
/* Comparing costs time. Each record pays for so many bytes; a partition and each of its writes count as so
 * many. */
#define RECORD_BYTES 100
#define LOOK_BYTES   200
#define WRITE_BYTES  50

/* Of a process since its start. Time counts as for the membership: a longer pause is one second. */
struct watch {
    int64_t looked_us, waited_us;
    bool has_joined;  /* it has had a link, and has not served since */
    int64_t alone_us; /* since it has lost the last of those */
    int64_t held_us
        [ORIGIN_NODES];      /* for how long that member has been away while the side tables were too large */
    uint64_t repair_epoch;   /* of the WAL, when it began to serve after joins by partition; else 0 */
    uint64_t differing_keys; /* that have been checked */
    struct bitmap256 joining; /* other partitions whose joins may have been interleaved with the last one */
    int64_t joined_us;
    unsigned repaired;       /* the partition that a repair has last changed, */
    struct version version;  /* ... and its version then */
    bool has_loaded, has_served, serves;
};

struct peers {
    struct watch watches[PLAN_NODES_MAX];
    struct fold_clock clock;
    bool is_half_repaired[PLAN_NODES_MAX]; /* its files may end between joins by partition */
    int64_t broken_repair_us;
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
    for (int i = 0; run->peers && i < PLAN_NODES_MAX; i++) version_free(&run->peers->watches[i].version);
    free(run->peers);
}

static struct crdt *crdt_of(const struct process *process, unsigned partition)
{
    return process->node->cluster->partitions[partition].crdt;
}

static void raise_to(int64_t *most, int64_t value)
{
    if (value > *most) *most = value;
}

static const struct fold_clock *read_clocks(const struct run *run)
{
    struct fold_clock *clock = &run->peers->clock;
    for (const struct process *process = run->processes; process < run->processes + run->plan.nodes;
         process++) {
        raise_to(&clock->lost_queue_us, process->lost_queue_us);
        if (!process->up) continue;
        raise_to(&clock->now_ms,
                 (io_sim_realtime_us(process->world) - process->clock_error_us) / 1000 + MOMENT_MS);
        if (run->has_wrong_time)
            raise_to(&clock->wrong_ms, clocks_time_ms(process) + MOMENT_MS);
        else
            raise_to(&clock->now_ms, atomic_load(&process->node->cluster->floor_ms) + MOMENT_MS);
    }
    raise_to(&clock->wrong_ms, clock->now_ms);
    if (run->has_wrong_time) clock->wrong_until_us = run_now_us(run);
    return clock;
}

/* ---- comparing ---- */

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

static void pay_and_free(struct run *run, struct holdings *h)
{
    run->peers->credit -= (int64_t)(LOOK_BYTES / 2 + holding_bytes(h));
    holding_free(h);
}

/* `folded` names the keys that may differ. NULL: none may. */
static bool nodes_differ(const struct process *one, const struct process *other, unsigned partition,
                         const struct holdings *folded, char *what, size_t size)
{
    const int64_t dead_ms = read_clocks(one->run)->wrong_ms;
    struct holdings *ours = holding_of_node(one, partition, dead_ms, true);
    struct holdings *theirs = holding_of_node(other, partition, dead_ms, true);
    const bool differs =
        holding_differs(ours, theirs, folded, UINT64_MAX, &one->run->result.counts, what, size);
    pay_and_free(one->run, ours);
    pay_and_free(one->run, theirs);
    return differs;
}

static struct holdings *fold_for(const struct process *process, unsigned partition,
                                 const struct fold_clock *clock)
{
    struct fold *fold = writes_fold(process->run, partition);
    struct version version = {0};
    writes_read_version(process, partition, &version);
    process->run->peers->credit -= (int64_t)fold->count * WRITE_BYTES;
    struct holdings *folded = holding_of_fold(fold, &version, clock);
    version_free(&version);
    return folded;
}

static bool differs_from_fold(const struct process *process, unsigned partition,
                              const struct holdings *folded, int64_t dead_ms, struct oracle_counts *counts,
                              char *what, size_t size)
{
    struct holdings *held = holding_of_node(process, partition, dead_ms, false);
    const bool differs = holding_is_wrong(held, folded, counts, what, size);
    pay_and_free(process->run, held);
    return differs;
}

/* Compares with the fold, and with `other` unless that is NULL. */
static void compare(const struct process *process, const struct process *other, unsigned partition)
{
    struct run *run = process->run;
    struct holdings *folded = fold_for(process, partition, read_clocks(run));
    char what[COMPLAINT];
    if (differs_from_fold(process, partition, folded, run->peers->clock.now_ms, &run->result.counts, what,
                          sizeof what))
        run_fail(run, ORACLE_PEERS, NULL, "%s", what);
    if (other && nodes_differ(process, other, partition, folded, what, sizeof what))
        run_fail(run, ORACLE_PEERS, NULL, "with the same writes, %s", what);
    pay_and_free(run, folded);
    /* A key that is exempt because a wrong clock has expired it must still not outlive that clock. */
    const struct fold_clock wrong = {.now_ms = run->peers->clock.wrong_ms};
    if (wrong.now_ms == run->peers->clock.now_ms) return;
    folded = fold_for(process, partition, &wrong);
    if (differs_from_fold(process, partition, folded, wrong.now_ms, &(struct oracle_counts){0}, what,
                          sizeof what))
        run_fail(run, ORACLE_PEERS, NULL, "%s", what);
    holding_free(folded);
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
    if (peers->is_over || peers->credit <= 0 || bitmap_is_empty(&peers->changed)) return;
    const int next =
        peers->compared + 1 < PARTITION_COUNT ? bitmap_next(&peers->changed, peers->compared + 1) : -1;
    const unsigned p = peers->compared = (unsigned)(next < 0 ? bitmap_next(&peers->changed, 0) : next);
    const struct process *other = &run->processes[(process->index + 1) % run->plan.nodes];
    if (!peers_can_be_read(process, p)) return;
    bitmap_drop(&peers->changed, p);
    compare(process, peers_can_be_read(other, p) && have_same_writes(process, other, p) ? other : NULL, p);
}

static size_t count_limited_keys(const struct process *process, const struct watch *watch)
{
    struct run *run = process->run;
    size_t count = 0;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        if (p != watch->repaired && !bitmap_has(&watch->joining, p)) continue;
        struct holdings *folded =
            p == watch->repaired ? holding_of_fold(writes_fold(run, p), &watch->version, read_clocks(run))
                                 : fold_for(process, p, read_clocks(run));
        count += holding_count_limited(folded, UINT64_MAX, NULL);
        holding_free(folded);
    }
    return count;
}

/* Anti-entropy counts the differing keys of a partition right after their records. */
static void check_differing_keys(const struct process *process, struct watch *watch)
{
    struct run *run = process->run;
    const uint64_t found = atomic_load(&process->node->cluster->differing_keys) - watch->differing_keys;
    if (!found || run->peers->is_over) return;
    watch->differing_keys += found;
    if (!run_exempts(run, EXEMPT_REPAIRED_KEYS, found <= count_limited_keys(process, watch)))
        run_fail(run, ORACLE_PEERS, NULL, "node %d has met %" PRIu64 " keys that differ in partition %u",
                 process->index, found, watch->repaired);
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

/* A starting node applies frames by partition, even before its repair has brought anything. Without
 * persistence, their causes may have ended with the earlier start of this one. */
static bool may_have_lost_causes(const struct process *process)
{
    const struct run *run = process->run;
    for (const struct process *other = run->processes; other < run->processes + run->plan.nodes; other++)
        if (other != process && other->up && run->peers->is_half_repaired[other->index])
            return !run->plan.log;
    return false;
}

void peers_process_starts(struct process *process)
{
    struct watch *watch = &process->run->peers->watches[process->index];
    if (was_source(process) || may_have_lost_causes(process))
        process->run->peers->broken_repair_us = run_now_us(process->run);
    *watch = (struct watch){.looked_us = run_now_us(process->run), .version = watch->version};
    writes_process_starts(process);
}

void peers_changed(struct process *process, const struct record *record, uint8_t db)
{
    struct peers *peers = process->run->peers;
    struct watch *watch = &peers->watches[process->index];
    writes_take_record(process, record, db);
    check_differing_keys(process, watch);
    if (process->node->cluster->partitions[record->partition].receiver) {
        if (run_now_us(process->run) > watch->joined_us + 1000) watch->joining = (struct bitmap256){0};
        bitmap_add(&watch->joining, record->partition);
        watch->joined_us = run_now_us(process->run);
        watch->repaired = record->partition;
        version_clear(&watch->version);
        writes_read_version(process, record->partition, &watch->version);
    }
    bitmap_add(&peers->changed, record->partition);
    peers->credit += RECORD_BYTES;
    if (record->op != RECORD_KEY_DELETE || record_arg_int(record, 0) != RECORD_EVICTED) return;
    bitmap_add(&peers->evicted, record->partition);
}

unsigned peers_starve(struct run *run, unsigned partition)
{
    for (unsigned left = PARTITION_COUNT; left && !run->writes->folds[partition].count; left--)
        partition = (partition + 1) % PARTITION_COUNT;
    bitmap_add(&run->peers->evicted, partition);
    return partition;
}

bool peers_count_exactly(const struct process *process)
{
    struct holdings *folded = fold_for(process, counts_tally_partition(), read_clocks(process->run));
    const bool is_exact = !holding_count_limited(folded, FOLD_BIT(FORGOTTEN), COUNTS_TALLY);
    holding_free(folded);
    return is_exact;
}

/* The exceptions of docs/reference/causal-limits.md. The workload fits into a backlog of a megabyte. A node
 * without persistence has no directory here. */
static bool may_stop_serving(const struct process *process)
{
    const struct plan *plan = &process->run->plan;
    switch (cluster_inspect(process->node->cluster).causal->reason) {
    case CAUSAL_LACKS_DISK: return plan->backlog < 1 << 20 && (!plan->log || plan->log_fails);
    case CAUSAL_JOIN_FAILED: return process->memory_faults;
    case CAUSAL_STARTS: break;
    }
    return false;
}

/* A causal node that catches up by partition may be left with a part of a repair
 * (docs/reference/causal-limits.md). */
static void note_broken_repair(const struct process *process, struct watch *watch)
{
    struct peers *peers = process->run->peers;
    const struct cluster *cluster = process->node->cluster;
    const struct cluster_view view = cluster_inspect(cluster);
    bool *is_half_repaired = &peers->is_half_repaired[process->index];
    if (!process->run->plan.is_causal) return;
    const bool serves = atomic_load(&cluster->serves);
    const bool restarts_alone = serves && !watch->has_served && !view.causal->joins && *is_half_repaired;
    if ((view.causal->has_given_up && !watch->serves) || view.causal->sources & ~view.status->linked ||
        (restarts_alone && atomic_load(&cluster->is_stored) && !view.status->linked))
        peers->broken_repair_us = run_now_us(process->run);
    watch->serves = serves;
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
    return who->up &&
           cluster_inspect(who->node->cluster).status->linked & node_id_bit((unsigned)whom->index + 1);
}

int64_t peers_broken_repair_us(const struct run *run)
{
    return run->peers->broken_repair_us;
}

static void check_serving(struct process *process, struct watch *watch, int64_t passed_us)
{
    const struct cluster *cluster = process->node->cluster;
    const enum membership_state state = cluster_inspect(cluster).status->state;
    const bool serves = atomic_load(&cluster->serves);
    process->run->result.counts.checked[ORACLE_LIVENESS] += watch->has_served;
    if (watch->has_served && !serves &&
        !run_exempts(process->run, EXEMPT_CAUSAL_UNSTAGED, may_stop_serving(process)))
        run_fail(process->run, ORACLE_LIVENESS, NULL, "node %d has stopped serving", process->index);
    watch->has_served |= serves;
    if (serves) watch->waited_us = 0;
    watch->has_joined &= !serves;
    if (serves || state == MEMBERSHIP_LOADING || state == MEMBERSHIP_WAITING) return;
    if (atomic_load(&cluster->identity.stage) != FOUNDING_MEMBER) return;
    /* Once it knows who has its data, it waits from the last contact, and without a copy for good. */
    const struct cluster_view view = cluster_inspect(cluster);
    if (view.wholeness->awaited & ~view.status->linked &&
        !bitmap_covers(view.wholeness->copies, bitmap_all()))
        watch->waited_us = watch->alone_us = 0;
    watch->has_joined |= state == MEMBERSHIP_JOINING;
    if (state == MEMBERSHIP_JOINING) watch->alone_us = 0;
    const bool is_parted = watch->has_joined && state == MEMBERSHIP_SEEKING;
    int64_t *waited_us = is_parted ? &watch->alone_us : &watch->waited_us;
    const int64_t wait_ms = process->run->plan.start_wait_ms;
    const int64_t late_us = *waited_us - wait_ms * 1000;
    *waited_us += passed_us;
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
    if (atomic_load(&cluster->silent) & ~atomic_load(&cluster->away))
        run_fail(process->run, ORACLE_MEMORY, NULL, "node %d compacts without a member in reach", process->index);
    for (int node = 1; node <= process->run->plan.nodes; node++) {
        watch->held_us[node] = is_over && awaited >> node & 1 ? watch->held_us[node] + passed_us : 0;
        if (watch->held_us[node] > SILENCE_US + (int64_t)process->run->plan.start_wait_ms * 1000)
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

/* All disks were lost, and then a backup of one has returned. The operator answers with CLUSTER MERGE. */
static void merge_clusters(const struct process *process)
{
    struct cluster *cluster = process->node->cluster;
    const uint64_t other = atomic_load(&cluster->identity.other_id);
    if (!process->run->spare_disk || !atomic_load(&cluster->identity.split_since_us) ||
        other > atomic_load(&cluster->timeline))
        return;
    atomic_store(&cluster->identity.merge_id, other);
    atomic_store(&cluster->identity.wants_merge, true);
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
        writes_process_loaded(process);
    }
    if (watch->has_loaded) writes_look_at(process);
    const uint64_t credit = atomic_load(&process->node->cluster->credit_limit);
    if (credit && credit <= atomic_load(&process->node->cluster->spent_bytes) + 1)
        raise_to(&run->hindered_until_us, run_now_us(run)); /* a member that is behind holds its writes */
    if (run->has_wrong_time) read_clocks(run); /* the time may be right again at the next comparison */
    check_differing_keys(process, watch);
    note_broken_repair(process, watch);
    if (process->stop_asked_us) return;
    merge_clusters(process);
    check_serving(process, watch, passed_us < SECOND_US ? passed_us : SECOND_US);
    check_bounds(process, watch, passed_us < SECOND_US ? passed_us : SECOND_US);
    compare_some(process);
    counts_look_at(process);
}

/* ---- the end ---- */

bool peers_compare_slowly(const struct run *run)
{
    return run->peers->clock.lost_queue_us && !bitmap_is_empty(&run->peers->evicted);
}

bool peers_await_network(const struct run *run)
{
    for (int i = 0; i < run->plan.nodes; i++) {
        const struct node *node = run->processes[i].up ? run->processes[i].node : NULL;
        if (node && node->archive && archive_start(node->archive) == ARCHIVE_START_WAITS) return true;
        if (node && node->cluster && atomic_load(&node->cluster->identity.stage) < FOUNDING_MEMBER) return true;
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
    if (part->queues || part->copies) return "changes wait";
    if (atomic_load(&process->node->cluster->credit_limit)) return "a peer still limits its writes";
    /* Some keys may wait for long there, so peers_check_compaction() looks at each. */
    const bool may_wait =
        process->run->peers->clock.wrong_until_us || bitmap_has(&process->run->peers->evicted, p);
    if (crdt_side_records(part->crdt) && !may_wait) return "keys wait for compaction";
    if (crdt_queued_records(part->crdt)) return "its queue is not empty";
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
    const struct holdings *folded; /* NULL: neither node lacks evicted keys */
    bool differs;
};

static void compare_digests(void *context, uint8_t db, struct slice key)
{
    struct digesting *d = context;
    struct run *run = d->nodes[0]->run;
    if (d->differs || run_exempts(run, EXEMPT_FOLD_DIGEST,
                                  d->folded && holding_is_limited(d->folded, FOLD_BIT(EVICTED), db, key)))
        return;
    run->result.counts.checked[ORACLE_PEERS]++;
    if (crdt_digest(crdt_of(d->nodes[0], d->partition), db, key) ==
        crdt_digest(crdt_of(d->nodes[1], d->partition), db, key))
        return;
    d->differs = true;
    (void)snprintf(d->what, d->size, "database %d, key %.*s: nodes %d and %d have different digests", db,
                   (int)key.len, key.ptr, d->nodes[0]->index, d->nodes[1]->index);
}

static bool digests_differ(const struct process *one, const struct process *other, unsigned p, char *what,
                           size_t size)
{
    const bool lacks = crdt_has_missing(crdt_of(one, p)) || crdt_has_missing(crdt_of(other, p));
    struct holdings *folded = lacks ? fold_for(one, p, read_clocks(one->run)) : NULL;
    struct digesting d = {{one, other}, p, what, size, folded, false};
    struct store_env *holders[2];
    struct store_env envs[2];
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
    if (folded) holding_free(folded);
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
        if (i && (nodes_differ(process - 1, process, p, NULL, what, size) ||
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
    for (int i = 0; i < run->plan.nodes; i++) {
        const struct process *process = &run->processes[i];
        check_differing_keys(process, &run->peers->watches[i]);
        if (atomic_load(&process->node->cluster->refused_changes))
            run_fail(run, ORACLE_PEERS, NULL, "node %d has refused changes of others", i);
        for (unsigned p = 0; p < PARTITION_COUNT; p++) compare(process, NULL, p);
    }
    run->peers->is_over = true;
}

static bool find_ttl(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    *(bool *)context |= cell->expiry.at_ms != EXPIRY_NONE;
    return false;
}

struct compaction_search {
    struct crdt *crdt;
    char *what;
    size_t size;
};

/* What has expired waits for the clocks of all members. A key that may lack evicted changes is not
 * compacted. */
static void find_uncompacted(void *context, uint8_t db, struct slice key)
{
    struct compaction_search *search = context;
    struct crdt *crdt = search->crdt;
    const struct process *process = crdt->node->context;
    struct open_key k;
    key_open(&k, crdt, db, key);
    if (!k.is_unsettled ||
        run_exempts(process->run, EXEMPT_UNCOMPACTED_EVICTED, k.note.is_behind))
        return;
    bool has_ttl = k.expiry.at_ms != EXPIRY_NONE;
    cells_each(&k, CELLS_ALL & ~CELLS_INLINE, find_ttl, &has_ttl);
    if (!run_exempts(process->run, EXEMPT_UNCOMPACTED_TTL, has_ttl))
        (void)snprintf(search->what, search->size, "database %d, key %.*s: node %d does not compact it", db,
                       (int)key.len, key.ptr, process->index);
}

bool peers_have_compacted(struct run *run, char *what, size_t size)
{
    *what = 0;
    for (const struct process *process = run->processes; process < run->processes + run->plan.nodes;
         process++)
        for (unsigned p = 0; p < PARTITION_COUNT; p++) {
            if (!peers_can_be_read(process, p) || !crdt_side_records(crdt_of(process, p))) continue;
            struct crdt *crdt = crdt_of(process, p);
            struct store_env *holder = crdt->partition->env;
            struct store_env env = *shard_env(process->node->shards[0]);
            partition_hold(crdt->partition, &env);
            struct compaction_search search = {crdt, what, size};
            for (struct crdt_cursor at = {0}; crdt_scan(crdt, &at, find_uncompacted, &search);) continue;
            partition_hold(crdt->partition, holder);
        }
    return !*what;
}

/* A replay does not repeat compaction. Where that went on without a member, a restore may therefore undo its
 * cost, and only has to give what the writes allow. */
void peers_outlast(struct run *run, void (*end_all)(struct run *run), int64_t most_ms)
{
    struct fold_clock clock = *read_clocks(run);
    const int64_t dead_ms = clock.now_ms = clock.wrong_ms + most_ms;
    const bool was_off = run->options.oracle_off[ORACLE_PEERS];
    struct holdings *before[PARTITION_COUNT];
    struct holdings *folded[PARTITION_COUNT];
    char what[COMPLAINT];
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        before[p] = holding_of_node(&run->processes[0], p, dead_ms, true);
        folded[p] = fold_for(&run->processes[0], p, &clock);
    }
    run->options.oracle_off[ORACLE_PEERS] = true;
    end_all(run);
    run->options.oracle_off[ORACLE_PEERS] = was_off;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        for (int i = 0; i < run->plan.nodes && !run->result.finding.found; i++) {
            struct holdings *after = holding_of_node(&run->processes[i], p, dead_ms, true);
            if (holding_differs(before[p], after, folded[p], FOLD_BIT(SILENT) | FOLD_BIT(FORGOTTEN),
                                &run->result.counts, what, sizeof what) ||
                (holding_differs(before[p], after, NULL, 0, &(struct oracle_counts){0}, what, sizeof what) &&
                 differs_from_fold(&run->processes[i], p, folded[p], dead_ms, &run->result.counts, what,
                                   sizeof what)))
                run_fail(run, ORACLE_PEERS, NULL, "before and after all disks were lost, %s", what);
            holding_free(after);
        }
        holding_free(before[p]);
        holding_free(folded[p]);
    }
    run->options.oracle_off[ORACLE_PEERS] = true;
}
