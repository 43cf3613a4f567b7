/* Which entries this node acknowledges. It is those that it has received, with two exceptions that let it
 * start again with a whole log: under `appendfsync always` those that its WAL has synced, and while it stops
 * those that its shards have applied. See home.h. */
#include "cluster/home/internal.h"

bool acks_wait_for_sync(const struct cluster_thread *t)
{
    return atomic_load(&t->shared->home.syncing) == HOME_SYNCS_ALWAYS;
}

static void note_if_synced(struct cluster_thread *t, const struct home_logged *logged)
{
    struct home_logged *synced = &t->home->disk.synced;
    if (logged->serial > synced->serial &&
        t->host.look_at_wal(t->host.context, logged->epoch) == CLUSTER_HAS_STORED)
        *synced = *logged;
}

/* The shards' newest states may always be ahead of the disk, so it keeps one until that is synced. */
static void follow_wal(struct cluster_thread *t, const struct home_logged_pair *pair)
{
    struct home_disk *disk = &t->home->disk;
    note_if_synced(t, &disk->pending);
    note_if_synced(t, &pair->earlier);
    note_if_synced(t, &pair->newest);
    if (disk->pending.serial <= disk->synced.serial) disk->pending = pair->newest;
}

static uint64_t index_in(const struct home_mark *log, const struct home_mark *mark)
{
    if (mark->group != log->group || mark->term != log->term) return 0;
    return mark->index < log->index ? mark->index : log->index;
}

void acks_add_facts(struct cluster_thread *t, struct lease_facts *facts)
{
    struct home_shared *home = &t->shared->home;
    struct home_disk *disk = &t->home->disk;
    const struct home_mark *newest = &t->home->ring.newest;
    const bool syncs = atomic_load(&home->syncing) != HOME_SYNCS_NEVER;
    /* The file may promise more than the settings do, until it has been written again. */
    const bool may_be_whole =
        disk->claim.is_whole || (disk->last.write.is_running && disk->last.claim.is_whole);
    const bool awaits_sync = acks_wait_for_sync(t) || (may_be_whole && !t->stop_us);
    const bool is_stopping = atomic_load(&home->is_stopping);
    struct home_logged_pair pair;
    if (syncs && awaits_sync && home_mark_is_before(&disk->synced.mark, newest))
        t->host.wake_after_sync(t->host.context); /* first: then it misses no sync */
    notice_read(home->logged, &pair, sizeof pair);
    if (syncs) follow_wal(t, &pair);

    const struct home_mark *next = newest;
    if (is_stopping) next = &pair.newest.mark;
    if (awaits_sync) next = &disk->synced.mark;
    const bool is_void = disk->held.group != newest->group || home_mark_is_before(newest, &disk->held);
    if (is_void) disk->held = (struct home_mark){0};
    if (next->group == newest->group && home_mark_is_before(&disk->held, next) &&
        !home_mark_is_before(newest, next))
        disk->held = *next;
    if (is_stopping != (atomic_load(&home->stop_letters) != 0))
        atomic_store(&home->stop_letters, is_stopping ? atomic_load(&home->letters_sent) + 1 : 0);

    /* It acknowledges only what it has, and the WAL has synced only what the shards have given to it. */
    DCHECK(!disk->held.term ||
           (disk->held.group == newest->group && !home_mark_is_before(newest, &disk->held)));
    DCHECK(disk->synced.serial <= pair.newest.serial);
    facts->acks_after_sync = syncs && awaits_sync;
    facts->held = index_in(newest, &disk->held);
    facts->stored = syncs ? index_in(newest, &disk->synced.mark) : newest->index;
}
