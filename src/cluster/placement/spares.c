/* Spare copies: those that a node is assigned only because a regular holder is absent.
 *
 * A split can make every partition of the other side a spare. So a node that cannot evict takes spares only
 * while they fit, and gives them up when clients need the room. It tells its peers
 * (CONDITION_DECLINES_SPARES), which then do not wait for it in a handover. Tests:
 * test/blackbox/cluster/sites_test.py. */
#include "cluster/internal.h"

#define FIT_PERCENT  80 /* of maxmemory */
#define SHED_PERCENT 90

/* Copies that are under way have yet to take their memory. Each is assumed to be of the mean size. */
static void measure_room(struct cluster_thread *t, int64_t limit_bytes)
{
    struct spread *spread = &t->spread;
    struct spares *own = &spread->spares;
    const int64_t used_bytes = t->host.used_bytes(t->host.context);
    const unsigned served = bitmap_count(&spread->serves);
    const struct bitmap256 gaining =
        bitmap_without(spread->takes, bitmap_or(spread->serves, t->wholeness.stranded));
    int64_t bytes = 0;
    for (int p = bitmap_next(&spread->serves, 0); p >= 0; p = bitmap_next(&spread->serves, (unsigned)p + 1))
        bytes += (int64_t)t->host.partition_bytes(t->host.context, (unsigned)p);
    const int64_t mean_bytes = 1 + (served ? bytes / served : 0);
    own->room = (limit_bytes / 100 * FIT_PERCENT - used_bytes) / mean_bytes - bitmap_count(&gaining);
    own->has_shed |= used_bytes > limit_bytes / 100 * SHED_PERCENT;
}

void spares_begin_step(struct cluster_thread *t)
{
    struct spares *own = &t->spread.spares;
    const int64_t limit_bytes = atomic_load(&t->shared->departure.limit_bytes);
    if (own->absent != t->spread.absent || own->limit_bytes != limit_bytes) own->has_shed = false;
    own->absent = t->spread.absent;
    own->limit_bytes = limit_bytes;
    own->room = PARTITION_COUNT;
    if (own->absent && limit_bytes) measure_room(t, limit_bytes);
    if (own->declined)
        cluster_complain(
            t, "This node has no room for the partitions of unreachable members, so some keys have fewer "
               "copies than cluster-replication-factor. Bring those members back, or raise maxmemory");
    own->declined = 0;
}

static bool takes_spare(struct cluster_thread *t, unsigned p)
{
    struct spares *own = &t->spread.spares;
    if (own->has_shed) return false;
    return bitmap_has(&own->taken, p) || bitmap_has(&t->spread.serves, p) || own->room-- > 0;
}

uint64_t spares_find_declined(struct cluster_thread *t, const struct spread_view *view, unsigned p,
                              uint64_t assigned)
{
    struct spread *spread = &t->spread;
    const uint64_t self = node_id_bit(t->shared->node);
    const uint64_t missing = spread->absent & ~view->witnesses & ~view->draining;
    const uint64_t regular = missing
                                 ? assigned & ranking_holders(&spread->ranking, p, view->eligible | missing,
                                                              t->status->table.factor)
                                 : assigned;
    const uint64_t spares = regular ? assigned & ~regular : 0; /* somebody has to hold it */
    uint64_t declined = spares & self && !takes_spare(t, p) ? self : 0;
    spread->spares.declined += declined != 0;
    (spares & self & ~declined ? bitmap_add : bitmap_drop)(&spread->spares.taken, p);
    for (uint64_t nodes = spares & view->linked; nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        const struct replog *log = view->logs[node];
        if (log && bitmap_has(&log->spread.ignored, p) &&
            condition_has_flag(t, node, CONDITION_DECLINES_SPARES))
            declined |= node_id_bit(node);
    }
    return declined;
}
