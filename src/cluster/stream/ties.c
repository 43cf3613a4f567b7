/* A frame is applied by partition, and some partitions may have to wait. This keeps a *tied* frame, which has
 * an operation on several partitions, from being applied in some of them and dropped in others.
 *
 *  T1 It waits in all of its partitions until it is *released*. Behind a gap, a dropped batch or an unmet
 *     barrier it is not, and can be dropped whole.
 *  T2 If it has barriers itself, its partitions first check that none is for a large operation.
 *  T3 A released frame may still wait for a repair that is running, or for a third node's changes. If it has
 *     to be dropped then, the partitions keep a copy of their part (shard/apply.c), and apply that later.
 *  T4 Nothing behind a dropped batch is released. So the copies take no more than replog_input_limit().
 *
 * Tests: `weft-sim --renames`. */
#include "cluster/internal.h"

constexpr int64_t GIVE_UP_US = 30'000'000;

static bool leads_on(const struct frame *frame, uint64_t position)
{
    return frame->after <= position && !atomic_load(&frame->is_damaged);
}

uint64_t ties_reach(const struct replog *log, uint64_t position)
{
    if (position < log->complete) position = log->complete;
    if (position >= log->received) return position;
    for (size_t i = replog_find(log, position); i < log->count; i++) {
        const struct frame *frame = replog_at(log, i);
        const bool may_wait = frame->has_barrier && atomic_load(&frame->pending); /* before `is_damaged` */
        if (may_wait || !leads_on(frame, position)) break;
        position = frame->position;
    }
    return position;
}

bool ties_are_dropping(const struct cluster *cluster)
{
    const uint32_t round = atomic_load(&cluster->drop_round);
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (atomic_load(&cluster->partitions[p].drop_round) != round) return true;
    return false;
}

void ties_release(struct cluster_thread *t, struct replog *log, uint64_t position)
{
    _Atomic uint64_t *released = &t->shared->positions[log->alias].released;
    uint64_t before = atomic_load(released);
    if (before & RELEASE_IS_STOPPED) {
        log->unbroken = 0;
        if (ties_are_dropping(t->shared)) return;
        atomic_store(released, before &= ~RELEASE_IS_STOPPED);
    }
    position = log->unbroken = ties_reach(log, position > log->unbroken ? position : log->unbroken);
    const size_t index = position < log->received ? replog_find(log, position) : log->count;
    /* A barrier holds up the frames behind it. Its own must be applied to find out whether it is met. */
    const struct frame *next = index < log->count ? replog_at(log, index) : nullptr;
    if (next && leads_on(next, position) && !(next->is_tied && atomic_load(&next->unchecked)))
        position = next->position;
    if (position > log->tied) position = log->tied;
    if (position > before && atomic_compare_exchange_strong(released, &before, position) &&
        log->held > before)
        cluster_visit(t, bitmap_all());
}

void ties_take_frame(struct cluster_thread *t, struct replog *log, struct frame *frame)
{
    frame->is_tied &= !repair_ignores_moves(t);
    if (frame->is_tied) log->tied = frame->position;
    ties_release(t, log, 0);
    if (frame->is_tied && frame->position > cluster_released(t->shared, log->alias)) log->held = log->tied;
}

void ties_drop_waiting(struct cluster_thread *t, bool keeps_copies)
{
    t->dropped_us = t->copies_wanted_us = t->now_us;
    atomic_store(&t->shared->keeps_copies, keeps_copies);
    atomic_fetch_add(&t->shared->drop_round, 1);
    cluster_visit(t, bitmap_all());
}

/* An absent member may have what the copies wait for, however long it is away. */
static void tick(struct cluster_thread *t)
{
    const uint64_t absent = t->status->nodes & ~t->status->linked & ~node_id_bit(t->shared->node);
    if (absent || (t->repair.route && !t->repair.is_anti_entropy)) t->copies_wanted_us = t->now_us;
    if (!atomic_load(&t->shared->copied_bytes) || t->now_us < t->copies_wanted_us + GIVE_UP_US) return;
    cluster_say(t, CONFIG_LOG_WARNING,
                "No member has the changes that a lost node's last commands depend on, so this node gives up "
                "waiting for them. A command on several keys may have changed only some of them");
    ties_drop_waiting(t, false);
}

const struct cluster_protocol ties_protocol = {.tick = tick};
