/* A node that began to serve alone, and then finds a cluster whose data it never had. See wholeness.h.
 *
 *     UNDECIDED ── it serves, and hears nobody ──▶ ALONE ── a holder reports ──▶ COMPARES
 *         │                                                                        │ it has reported too
 *         └─────── it serves, and hears a peer ──▶ OVER ◀──── all is whole ───── COPIES
 *
 * With full copies it refuses clients again, so its own writes never appear absent. It does so only for a
 * *source*: a peer whose partitions are all whole, and which therefore serves. In a partial cluster peers
 * forward commands to it, so it only stops serving the partitions that it has not written to.
 *
 * Replication and repairs go on in both directions, so no peer waits for this node's wait to end.
 *
 * Tests: test/blackbox/cluster/joining_test.py. */
#include "cluster/internal.h"

void late_join_take_report(struct cluster_thread *t, const struct replog *log)
{
    struct late_join *late = &t->wholeness.late;
    t->spread.is_due |= late->stage == LATE_JOIN_ALONE || late->stage == LATE_JOIN_COPIES;
    if (late->stage != LATE_JOIN_ALONE) return;
    late->peer_filled = wholeness_find_filled(log->report);
    late->peer_held = bitmap_or(late->peer_filled, bitmap_without(bitmap_all(), log->spread.ignored));
    if (bitmap_is_empty(&late->peer_held)) return;
    late->stage = LATE_JOIN_COMPARES;
    late->round = t->round + 1; /* its last report may lack its newest writes */
    t->wants_round = true;
}

/* The vector may have the peer's first changes too. */
static bool has_written(const struct cluster_thread *t, unsigned p)
{
    for (struct reader reader = reader_of(t->own->report->parts[p].seen); reader_has_more(&reader);)
        if (dot_alias(read_dot(&reader)) == t->own->alias) return true;
    return false;
}

void late_join_begin_step(struct cluster_thread *t)
{
    struct wholeness_state *own = &t->wholeness;
    struct late_join *late = &own->late;
    late->creditors = 0;
    if (late->stage != LATE_JOIN_COMPARES) return;
    t->spread.is_due = true;
    if (t->own->report->round < late->round) return;
    late->stage = LATE_JOIN_COPIES;
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (has_written(t, p)) bitmap_add(&late->written, p);
    /* Both may count as whole, and the established one has to go on serving. */
    const struct bitmap256 filled = bitmap_and(late->peer_held, late->written);
    if (late->is_founder && bitmap_count(&filled) < bitmap_count(&late->peer_filled))
        own->copies = own->notice.whole = (struct bitmap256){0};
}

/* A peer that this node has caught up with once has only newer writes, as when a new cluster forms. */
static uint64_t never_copied(const struct cluster_thread *t, uint64_t peers)
{
    for (uint64_t nodes = peers; nodes; nodes &= nodes - 1)
        if (t->checks[__builtin_ctzll(nodes)].counted_began_us) peers &= ~(nodes & -nodes);
    return peers;
}

bool late_join_judge(struct cluster_thread *t, unsigned p, const struct wholeness_facts *facts)
{
    struct wholeness_state *own = &t->wholeness;
    if (own->late.stage != LATE_JOIN_COPIES || facts->has_copy) return false;
    const uint64_t with_data = never_copied(t, own->creditors[p] & facts->with_data);
    own->late.creditors |= with_data | (own->creditors[p] & ~own->members.reported);
    if (!own->members.is_partial || !(with_data & own->members.heard)) return false;
    const bool is_unwritten = !bitmap_has(&own->late.written, p) && !has_written(t, p);
    bitmap_add(&own->late.written, p); /* once it is served again, it may get writes */
    return is_unwritten;
}

/* One that restarts stays a source until it serves again, or reports that it has lost the data. */
static uint64_t find_sources(const struct wholeness_state *own, const struct spread_view *view)
{
    const uint64_t serving = own->members.reported & view->started;
    uint64_t sources = own->late.sources & ~serving;
    for (uint64_t nodes = serving; nodes; nodes &= nodes - 1)
        if (bitmap_covers(view->logs[__builtin_ctzll(nodes)]->wholeness.notice.whole, bitmap_all()))
            sources |= nodes & -nodes;
    return own->members.is_partial ? 0 : sources & own->late.creditors & ~own->members.absent;
}

static void advance(struct cluster_thread *t, const struct spread_view *view)
{
    struct wholeness_state *own = &t->wholeness;
    if (own->late.stage == LATE_JOIN_UNDECIDED && t->spread.has_started) {
        own->late.stage = view->heard ? LATE_JOIN_OVER : LATE_JOIN_ALONE;
        own->late.is_founder = wholeness_knows_nobody(t) && !own->has_foreign_data;
        own->late.written = wholeness_find_filled(t->own->report);
    }
    if (own->late.stage == LATE_JOIN_COPIES && bitmap_covers(own->notice.whole, t->spread.serves))
        own->late.stage = LATE_JOIN_OVER;
}

void late_join_end_step(struct cluster_thread *t, const struct spread_view *view)
{
    struct late_join *late = &t->wholeness.late;
    advance(t, view);
    late->sources = find_sources(&t->wholeness, view);
    t->wholeness.awaited |= late->sources;
    const bool refuses = late->sources != 0;
    DCHECK(!refuses || late->stage == LATE_JOIN_COPIES);
    if (atomic_exchange(&t->shared->wholeness.joins_late, refuses) == refuses) return;
    t->host.wake_shards(t->host.context, UINT64_MAX);
    if (refuses)
        cluster_say(t, CONFIG_LOG_NOTICE,
                    "This node began to serve without the data of node %u. Clients get -LOADING until it has "
                    "copied that. Its own writes are kept",
                    (unsigned)__builtin_ctzll(late->sources));
    else
        cluster_say(t, CONFIG_LOG_NOTICE, "This node serves again");
}
