/* The frames that a causal node holds, and the jobs in which shard 0 gets them. See causal.h.
 *
 * A held frame stays in its replication log, unapplied, so it counts against the bound on such bytes. */
#include "cluster/causal/order.h"
#include "cluster/internal.h"

#define JOB_FRAMES 64 /* of one origin, unless the job joins a repair */
#define RETRY_US   5000
#define STALE_US   10000000

static size_t first_held(const struct replog *log)
{
    const size_t index = replog_find(log, log->causal.released);
    return index > log->applied ? index : log->applied;
}

static void release_by_partition(struct cluster_thread *t, struct replog *log, struct frame *frame)
{
    log->causal.released = frame->position;
    log->causal.retry_us = 0;
    replog_deliver(t, frame);
}

void causal_release_unordered(struct cluster_thread *t)
{
    for (struct replog *log = t->all_logs; log; log = log->next) {
        for (size_t i = first_held(log); i < log->count; i++) {
            struct frame *frame = replog_at(log, i);
            if (frame->batch_count) log->causal.unordered = frame->position;
            release_by_partition(t, log, frame);
        }
    }
}

/* ---- which frames can go ---- */

/* The positions of `base`, which may be NULL, count as complete. Returns the most frames that a job takes. */
static size_t begin_plan(struct cluster_thread *t, const struct vector_report *base)
{
    size_t most = 0;
    for (struct replog *log = t->all_logs; log; log = log->next) {
        log->causal.planned = log->complete;
        log->causal.next = first_held(log);
        const size_t held = log->count - log->causal.next;
        most += base || held < JOB_FRAMES ? held : JOB_FRAMES;
    }
    uint16_t alias;
    uint64_t position;
    for (struct reader reader = reader_of(base ? base->positions : SLICE(""));
         positions_next(&reader, &alias, &position);)
        if (t->logs[alias] && position > t->logs[alias]->causal.planned)
            t->logs[alias]->causal.planned = position;
    return most;
}

/* A frame that a report has passed brings no change any more, but it may have pub/sub messages. */
static bool is_ready(const struct cluster_thread *t, const struct replog *log, const struct frame *frame)
{
    uint16_t alias;
    uint64_t position;
    if (frame->position <= log->causal.planned) return true;
    if (frame->after > log->causal.planned) return false;
    if (MUTANT(effects_first)) return true;
    if (t->spread.is_partial) return true;
    if (atomic_load(&frame->is_damaged)) return false;
    for (struct reader reader = reader_of(frame->causes); positions_next(&reader, &alias, &position);)
        if (!t->logs[alias] || t->logs[alias]->causal.planned < position) return false;
    return true;
}

/* True: it has added any. */
static bool plan_origin(const struct cluster_thread *t, struct replog *log, struct causal_job *job)
{
    struct causal_origin *origin = &log->causal;
    const size_t count = job->count;
    const size_t first = first_held(log);
    const size_t end = job->target || log->count - first < JOB_FRAMES ? log->count : first + JOB_FRAMES;
    if (!job->target && (t->now_us < origin->retry_us || first > log->applied)) return false;
    for (; origin->next < end && is_ready(t, log, replog_at(log, origin->next)); origin->next++) {
        struct frame *frame = replog_at(log, origin->next);
        frame->references++;
        job->steps[job->count++] = (struct causal_step){.frame = frame, .complete = origin->planned};
        if (frame->position > origin->planned) origin->planned = frame->position;
    }
    return job->count > count;
}

void causal_drop_blocked(struct cluster_thread *t)
{
    begin_plan(t, NULL);
    for (struct replog *log = t->all_logs; log; log = log->next) {
        if (log->causal.next == log->count) continue;
        const struct frame *first = replog_at(log, log->causal.next);
        if (is_ready(t, log, first) && !log->causal.retry_us) continue;
        if (!atomic_load(&t->shared->crowded_us) && t->now_us < first->made_us + STALE_US) continue;
        for (size_t i = log->causal.next; i < log->count; i++) {
            struct frame *frame = replog_at(log, i);
            if (frame->has_messages) missed_messages(t, log, frame->position);
            atomic_store(&frame->is_damaged, true);
            atomic_fetch_add(&t->shared->dropped_batches, atomic_exchange(&frame->pending, 0));
            log->causal.released = frame->position;
        }
        log->causal.retry_us = 0;
    }
}

/* ---- jobs ---- */

void causal_free_job(struct causal_job *job)
{
    if (!job) return;
    for (size_t i = 0; i < job->count; i++) frame_release(job->steps[i].frame);
    vectors_release(job->base);
    vectors_release(job->target);
    free(job);
}

static void release_in_parts(struct cluster_thread *t, struct causal_job *job)
{
    for (size_t i = 0; i < job->count; i++) {
        struct frame *frame = job->steps[i].frame;
        cluster_expose(t->shared, frame->alias, frame->position);
        release_by_partition(t, t->logs[frame->alias], frame);
        frame_release(frame);
    }
    job->count = 0;
}

void causal_start_job(struct cluster_thread *t, struct vector_report *base, struct vector_report *target)
{
    CHECK(!t->causal->has_job && !base == !target);
    const size_t most = begin_plan(t, base);
    struct causal_job *job = most || target ? malloc(sizeof *job + most * sizeof *job->steps) : NULL;
    if (!job) return;
    *job = (struct causal_job){.base = base ? vectors_retain(base) : NULL,
                               .target = target ? vectors_retain(target) : NULL,
                               .first_exchange = atomic_load(&t->shared->first_exchange),
                               .last_exchange = t->exchanges};
    for (bool has_grown = true; has_grown;) {
        has_grown = false;
        for (struct replog *log = t->all_logs; log; log = log->next) has_grown |= plan_origin(t, log, job);
    }
    CHECK(job->count <= most);
    if (MUTANT(whole_in_parts) && !target) release_in_parts(t, job);
    if (!job->count && !target) {
        causal_free_job(job);
        return;
    }
    t->causal->has_job = true;
    atomic_store(&t->shared->causal.todo, job);
    t->host.wake_shards(t->host.context, 1);
}

void causal_end_job(struct cluster_thread *t, struct causal_job *job)
{
    for (const struct causal_step *step = job->steps; step < job->steps + job->count; step++) {
        struct causal_origin *origin = &t->logs[step->frame->alias]->causal;
        if (step->is_applied) {
            origin->released = step->frame->position;
            origin->retry_us = 0;
            atomic_store(&step->frame->pending, 0);
        } else if (step->is_blocked) {
            origin->retry_us = t->now_us + RETRY_US;
        }
    }
    struct bitmap256 checked = {0};
    for (uint64_t nodes = atomic_load(&t->shared->checking); nodes; nodes &= nodes - 1)
        checked = bitmap_or(checked, shared_load(&t->shared->checks[__builtin_ctzll(nodes)].todo));
    cluster_visit(t, bitmap_and(checked, job->used));
    t->causal->has_job = false;
    causal_free_job(job);
}
