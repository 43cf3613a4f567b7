/* Relays before repairs. A link that has gone silent stays its origin's route for seconds. If a peer's report
 * meanwhile names frames of that origin which do not come, a causal node follows the origin through that peer
 * too. Frames keep it serving fresh data, whereas a repair holds back all other nodes' changes. See
 * causal.h. */
#include "cluster/internal.h"

#include "base/mutant.h"

#define STALLED_US 200000 /* well before a repair would begin */
#define DETOUR_US  10000000

static void end_detour(struct cluster_thread *t, struct replog *log)
{
    struct cluster_link *link = link_find(t, log->causal.detour);
    if (link && link->state == LINK_OPEN && membership_route(t->membership, log->origin) != link->id)
        peer_follow(link, log->origin, false);
    log->causal.detour = 0;
}

void causal_end_detours(struct cluster_thread *t)
{
    for (struct replog *log = t->all_logs; log; log = log->next)
        if (log->causal.detour && t->now_us > log->causal.detour_us + DETOUR_US) end_detour(t, log);
}

bool causal_take_detour(struct cluster_link *link)
{
    struct cluster_thread *t = link->thread;
    struct report_check *check = &t->checks[link->log->node];
    uint16_t alias;
    uint64_t position;
    bool has_taken = false;
    if (MUTANT(takes_no_detour)) return false;
    if (!causal_stages(t) || t->spread.is_partial || !check->report ||
        check->report->alias != link->log->alias ||
        t->now_us < check->progress_us + STALLED_US + 2 * link->trip_us)
        return false;
    for (struct reader reader = reader_of(check->report->positions);
         positions_next(&reader, &alias, &position);) {
        struct replog *log = t->logs[alias];
        if (!log || log == t->own || position <= log->received || position <= log->complete) continue;
        const uint64_t route = membership_route(t->membership, log->origin);
        if (!route || route == link->id || link_find(t, log->causal.detour)) continue;
        peer_follow(link, log->origin, true);
        log->causal.detour = link->id;
        log->causal.detour_us = t->now_us;
        has_taken = true;
    }
    if (has_taken) check->progress_us = t->now_us;
    return has_taken;
}
