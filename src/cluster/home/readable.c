/* Tells the shards whether clients may read this node's copy of the home keys, and how much of it is
 * committed (store/home.h: struct home_replica). The reads are in cluster/forward/replica_reads.c.
 *
 *     SWITCHES ── the log has a mark ──▶ APPLIES ── shard 0 has got that far ──▶ IS_WHOLE
 *        ▲──────────────────────── a copy or patch, or the keys are void ───────────┘
 *
 * The shards know when a key last changed only for entries that they have applied one by one. The *floor*
 * covers all other changes: those that were loaded, copied or made here as the home. Reads begin once it is
 * committed.
 *
 * Tests: test/blackbox/home/replica_reads_test.py, sim/apps/home/reads.c. */
#include "cluster/home/internal.h"

/* A shard registers before it looks for the last time, so it misses no change. */
static void wake_waiters(struct home_shared *home)
{
    if (atomic_load(&home->reply_waiters)) atomic_fetch_add(&home->commit_round, 1);
}

void readable_begin_switch(struct cluster_thread *t)
{
    struct home_replica *replica = &t->shared->home.store->replica;
    atomic_store(&replica->is_readable, false);
    atomic_fetch_add(&replica->generation, 1);
    atomic_store(&replica->committed, 0);
    t->home->replica = (struct home_replica_progress){.state = REPLICA_SWITCHES};
    wake_waiters(&t->shared->home);
}

/* Its log ends with entries of the present home, and that sends it the next ones. */
static bool follows_home(const struct home_thread *own)
{
    const struct home_source *source = &own->source;
    return source->state == SOURCE_FOLLOWS && !source->has_diverged && source->term == own->status->term &&
           source->term == own->ring.newest.term;
}

void readable_step(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    struct home_replica *replica = &home->store->replica;
    struct home_replica_progress *own = &t->home->replica;
    const struct home_mark *newest = &t->home->ring.newest;
    if (own->state == REPLICA_SWITCHES && newest->voters)
        *own =
            (struct home_replica_progress){REPLICA_APPLIES, atomic_load(&home->letters_sent), newest->index};
    if (own->state == REPLICA_APPLIES && atomic_load(&home->letters_done) >= own->letters)
        own->state = REPLICA_IS_WHOLE;
    if (own->state != REPLICA_IS_WHOLE) return;

    if (home_of_term(newest->term) == t->shared->node) own->floor = newest->index;
    const uint64_t committed = home_committed_index(t);
    if (committed > atomic_load(&replica->committed)) {
        atomic_store(&replica->committed, committed);
        wake_waiters(home);
    }
    const bool is_readable = follows_home(t->home) && atomic_load(&replica->committed) >= own->floor;
    DCHECK(!is_readable || !t->home->writer_term); /* E2 */
    if (is_readable != atomic_load(&replica->is_readable)) atomic_store(&replica->is_readable, is_readable);
}
