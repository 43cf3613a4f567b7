/* The cluster thread's part of arrivals.h. */
#include "cluster/internal.h"

#include "base/shares.h"

static uint64_t large_frame_bytes(const struct cluster_link *link)
{
    const uint64_t limit = atomic_load(&link->thread->shared->eviction.limit_bytes);
    const uint64_t len = limit && link->state == LINK_OPEN ? link_reader_frame_len(&link->reader) : 0;
    return len > share_bytes(SHARE_LARGE_FRAME, limit) ? len : 0;
}

void arrivals_step(struct cluster_thread *t)
{
    struct arrivals *arrivals = &t->shared->arrivals;
    uint64_t bytes = 0;
    for (const struct cluster_link *link = t->links; link; link = link->next)
        bytes += large_frame_bytes(link);
    if (LIKELY(bytes == atomic_load(&arrivals->bytes)) || t->stop_us) return;
    atomic_store(&arrivals->bytes, bytes);
    atomic_fetch_add(&arrivals->round, 1);
    t->host.wake_shards(t->host.context, 1);
}

bool arrivals_holds(const struct cluster_link *link)
{
    const struct arrivals *arrivals = &link->thread->shared->arrivals;
    return atomic_load(&arrivals->round) != atomic_load(&arrivals->ended_round) && !link->thread->stop_us &&
           large_frame_bytes(link);
}
