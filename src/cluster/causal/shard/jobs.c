/* Shard 0's part of `consistency causal` (cluster/causal/causal.h): it runs jobs while it holds all
 * partitions, as a script does. Whether a frame or a repair can be shown whole is decided before anything
 * changes, and as a rule on vectors alone. A long job pauses like a long script: it keeps the partitions, and
 * reaches the WAL as one operation. Only a repair that maxmemory has no room for goes there in parts. */
#include "cluster/shard/peers.h"

#include "crdt/lattice/vector.h"
#include "persist/shard/persist.h"
#include "shard/backpressure.h"
#include "shard/take.h"
#include "store/follow.h"

#define EAGER_TRIES 32 /* to get all partitions, before it sleeps between tries */
#define RETRY_US    1000
#define STOPS_MAX   64

/* The origins of which a frame had to wait, and how far they have got. */
struct stops {
    unsigned count;
    uint16_t aliases[STOPS_MAX];
    uint64_t positions[STOPS_MAX];
};

/* What the partitions would have seen after a job, beyond what they have. */
struct outlook {
    struct vector gained[PARTITION_COUNT];
    struct bitmap256 staged;
    bool lacks_bulk; /* a large operation has followed the repair, and no frame brings its changes */
};

static void use(struct peers_shard *own, struct causal_job *job, struct bitmap256 used)
{
    take_use(own->shard, &used);
    job->used = bitmap_or(job->used, used);
    for (int p = bitmap_next(&used, 0); p >= 0; p = bitmap_next(&used, (unsigned)p + 1))
        peers_allow_pauses(own, own->cluster->partitions[p].crdt);
}

/* ---- what can be applied ---- */

/* `outlook` may be NULL. */
static bool will_cover(const struct cluster *cluster, const struct outlook *outlook, unsigned p, uint64_t dot)
{
    return (outlook && vector_covers(&outlook->gained[p], dot)) ||
           crdt_has_seen(cluster->partitions[p].crdt, (struct slice){(const char *)&dot, sizeof dot});
}

/* `last_dot` is of the last change that the same batch brings before, or 0. */
static bool will_have_seen(const struct cluster *cluster, const struct outlook *outlook, unsigned p,
                           struct slice seen, uint64_t last_dot)
{
    for (struct reader reader = reader_of(seen); reader_has_more(&reader);) {
        const uint64_t dot = read_dot(&reader);
        const bool is_brought = dot_alias(dot) == dot_alias(last_dot) && dot_time(dot) <= dot_time(last_dot);
        if (!is_brought && !will_cover(cluster, outlook, p, dot)) return false;
    }
    return true;
}

/* What a join would leave of the key cannot be foreseen, so there a newer repair has to bring the removal. */
static bool can_remove(struct peers_shard *own, const struct outlook *outlook, unsigned p,
                       const struct frame_entry *entry)
{
    struct bitmap256 used = {0};
    if (outlook) return false;
    bitmap_add(&used, p);
    use(own, atomic_load(&own->cluster->causal.todo), used);
    return crdt_can_apply_removal(own->cluster->partitions[p].crdt, entry->bytes, entry->seen);
}

/* A repair's receiver holds back other nodes' changes until it has joined. */
static bool can_apply_batch(struct peers_shard *own, struct outlook *outlook, const struct frame_batch *batch,
                            uint64_t *last_dot)
{
    const struct cluster *cluster = own->cluster;
    const unsigned p = batch->partition;
    const bool is_held = cluster->partitions[p].receiver && !(outlook && bitmap_has(&outlook->staged, p));
    const struct vector *gained = outlook ? &outlook->gained[p] : nullptr;
    struct frame_reader reader = frame_reader_of(batch, &own->scratch);
    struct frame_entry entry;
    *last_dot = 0;
    while (frame_next(&reader, &entry)) {
        const bool is_change = entry.kind == FRAME_CHANGE;
        if (!is_change && entry.kind != FRAME_BARRIER) continue;
        if (is_change && will_cover(cluster, outlook, p, reader.last_dot)) continue;
        if (!is_change && peers_bulk_check_barrier(own, batch, entry.seen, *last_dot, gained) && outlook)
            outlook->lacks_bulk = true;
        if ((is_change && is_held) || !will_have_seen(cluster, outlook, p, entry.seen, *last_dot))
            return false;
        if (!crdt_can_unfold(cluster->partitions[p].crdt, gained, entry.seen)) return false;
        if (is_change && UNLIKELY(crdt_is_short_removal(entry.bytes)) && !can_remove(own, outlook, p, &entry))
            return false;
        if (is_change) *last_dot = reader.last_dot;
    }
    return !reader.bytes.failed;
}

/* If it can, an outlook gains its changes. */
static bool can_apply(struct peers_shard *own, struct outlook *outlook, const struct frame *frame)
{
    uint64_t last_dots[PARTITION_COUNT];
    for (uint32_t i = 0; i < frame->batch_count; i++)
        if (!can_apply_batch(own, outlook, &frame->batches[i], &last_dots[i])) return false;
    for (uint32_t i = 0; outlook && i < frame->batch_count; i++)
        if (last_dots[i]) vector_add(&outlook->gained[frame->batches[i].partition], last_dots[i]);
    return true;
}

static bool is_stopped_before(const struct stops *stops, uint16_t alias, uint64_t position)
{
    for (unsigned i = 0; i < stops->count; i++)
        if (stops->aliases[i] == alias) return stops->positions[i] < position;
    return false;
}

/* Does it need a frame of the job that had to wait? */
static bool is_stopped(const struct stops *stops, const struct causal_step *step)
{
    uint16_t alias;
    uint64_t position;
    if (LIKELY(!stops->count)) return false;
    if (stops->count == STOPS_MAX || is_stopped_before(stops, step->frame->alias, UINT64_MAX)) return true;
    for (struct reader reader = reader_of(step->frame->causes); positions_next(&reader, &alias, &position);)
        if (is_stopped_before(stops, alias, position)) return true;
    return false;
}

static void stop_at(struct stops *stops, const struct causal_step *step)
{
    if (stops->count == STOPS_MAX || is_stopped_before(stops, step->frame->alias, UINT64_MAX)) return;
    stops->aliases[stops->count] = step->frame->alias;
    stops->positions[stops->count++] = step->complete;
}

/* ---- frames ---- */

/* False: it has run out of memory, and the next try goes on from there. */
static bool apply_frame(struct peers_shard *own, struct causal_job *job, struct frame *frame)
{
    struct bitmap256 used = {0};
    bool is_whole = true;
    bool is_short = false;
    for (uint32_t i = 0; i < frame->batch_count; i++) bitmap_add(&used, frame->batches[i].partition);
    use(own, job, used);
    for (uint32_t i = 0; is_whole && i < frame->batch_count; i++) {
        struct crdt *crdt = own->cluster->partitions[frame->batches[i].partition].crdt;
        crdt_begin_run(crdt);
        is_whole = peers_apply_batch(own, &frame->batches[i], &is_short);
        crdt_end_run(crdt);
    }
    /* Not earlier: a report of this node covers the causes that its frames name. */
    if (frame->batch_count) cluster_expose(own->cluster, frame->alias, frame->position);
    return is_whole;
}

static void apply_frames(struct peers_shard *own, struct causal_job *job)
{
    struct io *io = shard_io(own->shard);
    const int64_t until_us = own->until_us;
    struct stops stops = {0};
    for (size_t i = 0; i < job->count; i++) {
        struct causal_step *step = &job->steps[i];
        step->is_applied = !is_stopped(&stops, step) && can_apply(own, NULL, step->frame) &&
                           apply_frame(own, job, step->frame);
        step->is_blocked = !step->is_applied;
        if (step->is_blocked) stop_at(&stops, step);
        if (step->is_applied && io_monotonic_us(io) >= until_us) break;
    }
    job->outcome = CAUSAL_DONE;
}

/* ---- a staged repair ---- */

static bool will_have_report(const struct cluster *cluster, const struct outlook *outlook,
                             const struct vector_report *report)
{
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (!will_have_seen(cluster, outlook, p, report->parts[p].seen, 0)) return false;
    return true;
}

/* Marks the steps that follow the join as applied. */
static enum causal_outcome foresee(struct peers_shard *own, struct causal_job *job, struct outlook *outlook)
{
    const struct cluster *cluster = own->cluster;
    const uint32_t last_alias = origins_last_alias(&cluster->crdt.origins);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        const struct cluster_partition *part = &cluster->partitions[p];
        struct slice seen;
        if (!vector_reserve(&outlook->gained[p], last_alias)) return CAUSAL_WAITS;
        if (!peers_repair_is_staged(part, job->first_exchange, job->last_exchange, &seen)) continue;
        if (!peers_repair_can_join(part)) return CAUSAL_STALE;
        bitmap_add(&outlook->staged, p);
        vector_read(&outlook->gained[p], seen);
    }
    if (!will_have_report(cluster, outlook, job->base)) return CAUSAL_WAITS;
    struct stops stops = {0};
    for (struct causal_step *step = job->steps; step < job->steps + job->count; step++) {
        step->is_applied = !is_stopped(&stops, step) && can_apply(own, outlook, step->frame);
        if (!step->is_applied) stop_at(&stops, step);
    }
    if (will_have_report(cluster, outlook, job->target)) return CAUSAL_DONE;
    return outlook->lacks_bulk ? CAUSAL_STALE : CAUSAL_WAITS;
}

static void join_repair(struct peers_shard *own, struct causal_job *job)
{
    struct outlook outlook = {0};
    use(own, job, bitmap_all());
    job->outcome = foresee(own, job, &outlook);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        vector_free(&outlook.gained[p]);
        if (job->outcome == CAUSAL_DONE && bitmap_has(&outlook.staged, p) && !peers_repair_join(own, p))
            job->outcome = CAUSAL_BROKEN;
    }
    for (struct causal_step *step = job->steps; step < job->steps + job->count; step++) {
        if (job->outcome == CAUSAL_DONE && step->is_applied && !apply_frame(own, job, step->frame))
            job->outcome = CAUSAL_BROKEN;
        step->is_applied &= job->outcome == CAUSAL_DONE;
    }
}

/* ---- clients that stayed blocked while the node did not serve ---- */

struct followed_db {
    struct partition *partition;
    uint8_t db;
};

static bool wake_key(void *context, struct slice key, uint64_t hash)
{
    const struct followed_db *at = context;
    follow_wake(at->partition->follows, &at->partition->env->ready, key, hash, at->db);
    return false;
}

static void wake_blocked(struct peers_shard *own)
{
    struct store_env *env = shard_env(own->shard);
    const struct bitmap256 all = bitmap_all();
    take_use(own->shard, &all);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        struct partition *partition = shard_node(own->shard)->partitions[p];
        for (unsigned db = 0; partition->follows && db < partition->databases; db++)
            follow_each(partition->follows, &env->ready, (uint8_t)db, wake_key,
                        &(struct followed_db){partition, (uint8_t)db});
    }
    env->has_effects = true;
    own->has_reopened = false;
}

/* ---- an iteration ---- */

static void run_job(void *context)
{
    struct peers_shard *own = context;
    struct causal_job *job = atomic_load(&own->cluster->causal.todo);
    if (job->target)
        join_repair(own, job);
    else
        apply_frames(own, job);
    for (int p = bitmap_next(&job->used, 0); p >= 0; p = bitmap_next(&job->used, (unsigned)p + 1))
        crdt_allow_pauses(own->cluster->partitions[p].crdt, NULL, NULL);
}

static bool take_partitions(struct peers_shard *own)
{
    struct shard *shard = own->shard;
    if (backpressure_stops_replication(shard)) {
        const int64_t retry_us = backpressure_retry_us(shard);
        if (retry_us < own->due_us) own->due_us = retry_us;
        return false;
    }
    if (!shard_has_mode(shard, SHARD_LOADING) && take_everything(shard)) {
        own->busy_tries = 0;
        return true;
    }
    if (!own->busy_tries) own->job_blocked_since_us = shard_monotonic_us(shard);
    const int64_t due_us =
        ++own->busy_tries < EAGER_TRIES ? SERVICE_AT_ONCE : shard_monotonic_us(shard) + RETRY_US;
    if (due_us < own->due_us) own->due_us = due_us;
    return false;
}

/* False: it has paused. Locks must not be kept across a stop or a change of the shards. */
static bool run_slice(struct peers_shard *own, struct causal_job *job)
{
    struct shard *shard = own->shard;
    const bool was_paused = own->paused_job;
    const bool must_end =
        atomic_load(&shard_node(shard)->stop) || atomic_load(&shard_node(shard)->resharding);
    if (job->is_split && !must_end && persist_is_behind(shard)) {
        const int64_t retry_us = shard_monotonic_us(shard) + RETRY_US;
        if (retry_us < own->due_us) own->due_us = retry_us;
        return false;
    }
    if (was_paused) take_resume_everything(shard, &own->job_unit);
    const int64_t slice_us = peers_begin_slice(own, own->job_blocked_since_us);
    own->job_blocked_since_us = 0;
    const int64_t until_us = must_end ? INT64_MAX : io_monotonic_us(shard_io(shard)) + slice_us;
    if (peers_run_slice(own, &own->paused_job, run_job, until_us)) return true;
    job->is_split = job->target && persist_is_operation_large(shard);
    if (job->is_split) take_split_operation(shard);
    take_pause_everything(shard, &own->job_unit, was_paused);
    own->due_us = SERVICE_AT_ONCE;
    return false;
}

void peers_causal_run(struct peers_shard *own)
{
    struct shard *shard = own->shard;
    struct causal_shared *shared = &own->cluster->causal;
    struct causal_job *job = atomic_load(&shared->todo);
    const bool was_paused = own->paused_job;
    if (!was_paused &&
        ((!job && !own->has_reopened) || atomic_load(&shard_node(shard)->stop) || !take_partitions(own)))
        return;
    own->is_visiting = true;
    if (job && !run_slice(own, job)) {
        own->is_visiting = false;
        return;
    }
    if (own->has_reopened) wake_blocked(own);
    struct bitmap256 used = job ? job->used : (struct bitmap256){0};
    if (was_paused) used = bitmap_all();
    if (UNLIKELY(shard_env(shard)->has_effects)) {
        used = bitmap_all(); /* a blocked client may move what has arrived */
        take_use(shard, &used);
        wait_unit_ends(shard, &used);
    }
    memory_note_arrival(shard);
    if (was_paused)
        take_end_all(shard, &used);
    else
        take_leave_everything(shard, &used);
    own->is_visiting = false;
    if (!job) return;
    atomic_store(&shared->todo, NULL);
    atomic_store(&shared->done, job);
    own->lane->wakes = true;
}

/* It says that it serves before it looks again, so the cluster thread cannot miss it. */
bool peers_causal_follow_gate(struct peers_shard *own, bool serves)
{
    _Atomic uint64_t *serving = &own->cluster->causal.serving_shards;
    const uint64_t bit = UINT64_C(1) << shard_index(own->shard);
    if (serves) atomic_fetch_or(serving, bit);
    serves = serves && atomic_load(&own->cluster->serves);
    if (!serves) atomic_fetch_and(serving, ~bit);
    own->has_reopened = serves && shard_index(own->shard) == 0;
    own->lane->wakes |= !serves;
    return serves;
}
