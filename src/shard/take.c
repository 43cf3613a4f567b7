/* Taking partitions: what is not inline. See take.h. */
#include "shard/take_inline.h"

#include "base/mark.h"
#include "base/mutant.h"
#include "base/relax.h"
#include "types/limits.h"

#define INSIST_US  1    /* of trying again before the session waits */
#define PATIENT_US 20   /* ... for one of several */
#define LOOK       10   /* tries between two looks at the clock */
#define TRIES_MAX  1000 /* whatever the clock says */

#define WAITERS_AT 8 /* bits of the holder */
#define WAITERS    56

/* Shards that wait for a word that was given back. */
static uint64_t waiters_of(uint64_t word)
{
    return word >> WAITERS_AT | word >> WAITERS_AT << WAITERS;
}

/* Debug builds also close the sibling, so that a missing keyspace_open() fails at once. */
static inline void clear_holder(struct partition *partition)
{
    partition->env = NULL;
#ifdef WEFT_DEBUG
    if (partition->sibling) partition->sibling->env = NULL;
#endif
}

uint64_t take_release(struct shard *shard, struct partition *partition)
{
    uint64_t was;
    if (!MUTANT(unit_ends_late)) take_settle(shard, partition);
    take_account(shard, partition);
    if (MUTANT(knocks_first)) node_knock(shard->node, atomic_load(&partition->holder) >> WAITERS_AT);
    if (shard->alone) {
        was = atomic_load_explicit(&partition->holder, memory_order_relaxed);
        atomic_store_explicit(&partition->holder, 0, memory_order_relaxed);
    } else {
        NODE_POINT(shard, NODE_LEAVES);
        clear_holder(partition);
        was = atomic_exchange(&partition->holder, 0);
    }
    if (MUTANT(unit_ends_late)) {
        NODE_POINT(shard, NODE_LEFT);
        take_settle(shard, partition);
    }
    DCHECK((was & TAKE_HOLDER) == shard->index + 1u);
    if (LIKELY(!(was >> WAITERS_AT)) || MUTANT(knocks_first)) return 0;
    NODE_POINT(shard, NODE_LEFT);
    return waiters_of(was);
}

void take_back_out(struct shard *shard, struct partition *partition)
{
    MARK("take.backs_out");
    uint64_t waiters = waiters_of(atomic_exchange(&partition->holder, 0));
    if (UNLIKELY(waiters)) node_knock(shard->node, waiters);
}

static bool insist(struct shard *shard, struct partition *partition, int64_t patience_us)
{
    uint64_t word = atomic_load_explicit(&partition->holder, memory_order_relaxed);
    MARK("take.busy");
    shard->stats.busy_partitions++;
    if ((word & TAKE_HOLDER) == shard->index + 1u) return false; /* a unit of ours that goes on later */
    int64_t until_us = io_monotonic_us(shard->io) + patience_us;
    for (int i = 1; i <= TRIES_MAX; i++) {
        NODE_POINT(shard, NODE_BUSY);
        cpu_relax();
        bool is_free = take_is_free(partition) && !atomic_load(&shard->node->exclusive);
        if (is_free && take_try(shard, partition)) return true;
        if (i % LOOK == 0 && io_monotonic_us(shard->io) > until_us) break;
    }
    return false;
}

bool take_insist(struct shard *shard, struct partition *partition)
{
    struct partition *const *partitions = shard->node->partitions;
    return insist(shard, partitions[partition->id], INSIST_US) && keyspace_open(partitions, partition);
}

/* False: nobody has what the word stands for. */
static bool ask(struct shard *shard, _Atomic uint64_t *holder)
{
    uint64_t word = atomic_load(holder), own = UINT64_C(1) << (WAITERS_AT + shard->index % WAITERS);
    while (word != 0 || MUTANT(asks_nobody))
        if (atomic_compare_exchange_weak(holder, &word, word | own)) return true;
    return false;
}

bool take_wait(struct shard *shard, struct session *session, uint16_t partition)
{
    struct node *node = shard->node;
    if (!ask(shard, &node->partitions[partition]->holder) && !ask(shard, &node->exclusive)) return false;
    MARK("take.waits");
    shard->stats.partition_waits++;
    session->waits_for = partition;
    way_stopped(shard, session);
    shard_wait_in(&shard->partition_waiters, session, SESSION_WAITS_PARTITION);
    return true;
}

bool take_or_wait(struct shard *shard, struct session *session, struct partition *partition)
{
    do {
        if (take_insist(shard, partition)) return true;
        if (take_wait(shard, session, partition->id)) return false;
    } while (!take_try(shard, partition));
    return true;
}

void take_wake(struct shard *shard)
{
    struct session *waiting = shard_take_list(&shard->partition_waiters);
    for (struct session *s = waiting, *next; s; s = next) {
        next = MUTANT(knock_wakes_oldest) ? NULL : s->wait_next;
        /* While a script keeps all for too long, they are told instead (dispatch.c). */
        if (!eval_is_busy(shard) && take_wait(shard, s, s->waits_for)) continue;
        way_woken(shard, s);
        shard_wake(shard, s);
    }
}

/* ---- several ---- */

/* Marks it also for a shard that is alone (T3). */
static bool try_marked(struct shard *shard, struct partition *partition)
{
    if (!take_try_inline(shard, partition)) return false;
    if (shard->alone && !MUTANT(alone_marks_none))
        atomic_store_explicit(&partition->holder, shard->index + 1u, memory_order_relaxed);
    return true;
}

static void hold(struct shard *shard, struct session *session, unsigned partition)
{
    if (bitmap_is_empty(&session->held)) shard->holders++;
    bitmap_add(&session->held, partition);
}

void take_keep(struct shard *shard, struct partition *partition)
{
    MARK("take.keeps_cut");
    take_settle(shard, partition);
    take_account(shard, partition);
    atomic_fetch_or_explicit(&partition->holder, shard->index + 1u, memory_order_relaxed); /* T3 */
    bitmap_add(&shard->cuts, partition->id);
}

void take_pin(struct shard *shard, struct partition *partition, bool was_pinned)
{
    take_settle(shard, partition);
    take_account(shard, partition);
    atomic_fetch_or_explicit(&partition->holder, shard->index + 1u, memory_order_relaxed); /* T3 */
    shard->holders += !was_pinned;
}

void take_unpin(struct shard *shard, struct partition *partition)
{
    struct bitmap256 held = {0};
    bitmap_add(&held, partition->id);
    take_end_all(shard, &held);
}

static void begin_anew(struct shard *shard, struct session *session)
{
    if (MUTANT(forgets_what_it_holds)) session->held = (struct bitmap256){0};
    take_end(shard, session);
}

/* For a mutant: out of order. */
static bool take_upper_half(struct shard *shard, struct session *session, const struct bitmap256 *wanted)
{
    struct bitmap256 upper = {0};
    for (int p = bitmap_next(wanted, PARTITION_COUNT / 2); p >= 0; p = bitmap_next(wanted, (unsigned)p + 1))
        bitmap_add(&upper, (unsigned)p);
    return bitmap_next(wanted, 0) == bitmap_next(&upper, 0) || take_several(shard, session, &upper);
}

bool take_several(struct shard *shard, struct session *session, const struct bitmap256 *wanted)
{
    if (MUTANT(odd_shards_descend) && shard->index % 2 && !take_upper_half(shard, session, wanted))
        return false;
    for (int p = bitmap_next(wanted, 0); p >= 0; p = bitmap_next(wanted, (unsigned)p + 1)) {
        struct partition *partition = shard->node->partitions[p];
        if (bitmap_has(&session->held, (unsigned)p)) continue;
        if (LIKELY(try_marked(shard, partition)) || insist(shard, partition, PATIENT_US)) {
            hold(shard, session, (unsigned)p);
            continue;
        }
        if (!session->gathers_since_us) session->gathers_since_us = shard->now_monotonic_us;
        bool may_keep = bitmap_next(&session->held, (unsigned)p) < 0; /* T1, whatever it wanted before */
        if (!may_keep || shard->now_monotonic_us - session->gathers_since_us < LIMIT(keep_us) ||
            MUTANT(never_keeps))
            begin_anew(shard, session);
        else
            MARK("take.keeps");
        if (take_wait(shard, session, (uint16_t)p)) return false;
        if (!MUTANT(skips_what_came_free)) p = -1; /* free by now: again from the lowest */
    }
    if (!MUTANT(gathers_for_ever)) session->gathers_since_us = 0;
    return true;
}

void take_all_free(struct shard *shard, struct session *session)
{
    MARK("take.all_free");
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (!bitmap_has(&session->held, p) && try_marked(shard, shard->node->partitions[p]))
            hold(shard, session, p);
}

void take_revoke(struct shard *shard, struct session *session)
{
    if (session->gathers_since_us && session != shard->executing) take_give_up(shard, session);
}

void take_set_aside(struct shard *shard, struct session *session)
{
    take_end(shard, session);
    session->gathers_since_us = shard->now_monotonic_us;
}

bool take_has_held(const struct shard *shard)
{
    return shard->holders != 0;
}

void take_give_up(struct shard *shard, struct session *session)
{
    session->gathers_since_us = 0;
    if (session->phase == SESSION_ADMITTED) session->phase = SESSION_NEW;
    session_end_job(session);
    take_end(shard, session);
}

void take_end(struct shard *shard, struct session *session)
{
    struct bitmap256 held = session->held;
    if (bitmap_is_empty(&held)) return;
    session->held = (struct bitmap256){0};
    take_end_all(shard, &held);
}

void take_end_all(struct shard *shard, const struct bitmap256 *held)
{
    uint64_t waiters = 0;
    if (!bitmap_is_empty(held)) shard->holders--;
    for (int p = bitmap_next(held, 0); p >= 0; p = bitmap_next(held, (unsigned)p + 1)) {
        struct partition *partition = shard->node->partitions[p];
        if (UNLIKELY(partition_is_cut(partition)))
            take_keep(shard, partition);
        else
            waiters |= take_release(shard, partition);
    }
    if (UNLIKELY(waiters)) node_knock(shard->node, waiters);
}

/* ---- all ---- */

static void leave_exclusive(struct shard *shard)
{
    shard->excludes = false;
    NODE_POINT(shard, NODE_LEAVES);
    uint64_t waiters = waiters_of(atomic_exchange(&shard->node->exclusive, 0));
    NODE_POINT(shard, NODE_LEFT);
    if (UNLIKELY(waiters)) node_knock(shard->node, waiters);
}

/* False: it stays busy. */
static bool await_free(struct shard *shard, struct partition *partition, int64_t until_us)
{
    for (int i = 1; i <= TRIES_MAX; i++) {
        if (atomic_load(&partition->holder) == 0) return true;
        NODE_POINT(shard, NODE_BUSY);
        cpu_relax();
        if (i % LOOK == 0 && io_monotonic_us(shard->io) > until_us) break;
    }
    return false;
}

bool take_all(struct shard *shard)
{
    uint64_t nobody = 0;
    struct node *node = shard->node;
    if (shard->holders || !bitmap_is_empty(&shard->cuts)) return false;
    if (!atomic_compare_exchange_strong(&node->exclusive, &nobody, shard->index + 1u)) return false;
    shard->excludes = true;
    int64_t until_us = 0;
    for (int p = 0; p < PARTITION_COUNT && !MUTANT(script_looks_nowhere); p++) {
        if (LIKELY(atomic_load(&node->partitions[p]->holder) == 0)) continue;
        if (!until_us) until_us = io_monotonic_us(shard->io) + PATIENT_US;
        if (await_free(shard, node->partitions[p], until_us)) continue;
        MARK("take.script_gives_up");
        leave_exclusive(shard);
        return false;
    }
    return true;
}

void take_use(struct shard *shard, const struct bitmap256 *used)
{
    if (!shard->excludes) return;
    for (int p = bitmap_next(used, 0); p >= 0; p = bitmap_next(used, (unsigned)p + 1))
        shard->node->partitions[p]->env = &shard->env;
}

/* Who is about to back out of one does so at once. */
static void mark_all(struct shard *shard)
{
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        struct partition *partition = shard->node->partitions[p];
        for (uint64_t nobody = 0;
             !atomic_compare_exchange_strong(&partition->holder, &nobody, shard->index + 1u); nobody = 0) {
            NODE_POINT(shard, NODE_BUSY);
            cpu_relax();
        }
        partition->env = &shard->env;
    }
}

void take_mark_all(struct shard *shard, struct session *session)
{
    MARK("take.script_marks");
    mark_all(shard);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) hold(shard, session, p);
    leave_exclusive(shard);
}

void take_pause_everything(struct shard *shard, struct session_unit *unit, bool has_paused_before)
{
    sinks_suspend(shard, unit);
    if (has_paused_before) return;
    mark_all(shard);
    shard->holders++;
    if (shard->excludes) leave_exclusive(shard);
}

void take_split_operation(struct shard *shard)
{
    if (shard->dirty_sinks) sinks_commit(shard);
}

void take_resume_everything(struct shard *shard, struct session_unit *unit)
{
    sinks_resume(shard, unit);
}

void take_end_exclusive(struct shard *shard, const struct bitmap256 *used)
{
    for (int p = bitmap_next(used, 0); p >= 0; p = bitmap_next(used, (unsigned)p + 1)) {
        struct partition *partition = shard->node->partitions[p];
        DCHECK(!partition_is_cut(partition));
        take_settle(shard, partition);
        take_account(shard, partition);
        clear_holder(partition);
    }
    leave_exclusive(shard);
}

bool take_everything(struct shard *shard)
{
    return shard->alone ? !shard->holders && bitmap_is_empty(&shard->cuts) : take_all(shard);
}

void take_leave_everything(struct shard *shard, const struct bitmap256 *used)
{
    if (shard->excludes) {
        take_end_exclusive(shard, used);
        return;
    }
    for (int p = bitmap_next(used, 0); p >= 0; p = bitmap_next(used, (unsigned)p + 1))
        take_leave(shard, shard->node->partitions[p]);
}

/* ---- one, or a range ---- */

bool take_try(struct shard *shard, struct partition *partition)
{
    struct partition *const *partitions = shard->node->partitions;
    return take_try_inline(shard, partitions[partition->id]) && keyspace_open(partitions, partition);
}

void take_leave(struct shard *shard, struct partition *partition)
{
    if (partition_is_sibling(partition)) take_account(shard, partition);
    take_leave_inline(shard, shard->node->partitions[partition->id]);
}

bool take_try_range(struct shard *shard, unsigned first, unsigned end)
{
    uint64_t waiters = 0;
    for (unsigned p = first; p < end; p++) {
        if (take_try_inline(shard, shard->node->partitions[p])) continue;
        while (p-- > first && !shard->alone) waiters |= take_release(shard, shard->node->partitions[p]);
        if (waiters) node_knock(shard->node, waiters);
        return false;
    }
    return true;
}

void take_leave_range(struct shard *shard, unsigned first, unsigned end)
{
    uint64_t waiters = 0;
    for (unsigned p = first; p < end; p++) {
        struct partition *partition = shard->node->partitions[p];
        if (partition->sibling) take_account(shard, partition->sibling);
        if (shard->alone)
            take_account(shard, partition);
        else
            waiters |= take_release(shard, partition);
    }
    if (waiters) node_knock(shard->node, waiters);
}

/* ---- alone or not ---- */

void take_set_alone(struct shard *shard, bool alone)
{
    if (shard->alone == alone) return;
    shard->alone = alone;
    for (int p = 0; p < PARTITION_COUNT; p++) {
        struct partition *partition = shard->node->partitions[p];
        if (take_is_free(partition)) partition->env = alone ? &shard->env : NULL;
    }
}
