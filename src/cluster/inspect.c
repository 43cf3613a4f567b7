/* See inspect.h. */
#include "cluster/inspect.h"

#include "cluster/home/internal.h"

struct cluster_view cluster_inspect(const struct cluster *cluster)
{
    const struct cluster_thread *t = cluster->thread;
    return (struct cluster_view){.status = t->status,
                                 .origins = t->origins,
                                 .spread = &t->spread,
                                 .wholeness = &t->wholeness,
                                 .causal = t->causal,
                                 .lease = t->home->status,
                                 .home_log = &t->home->ring.newest,
                                 .stages_home_keys = t->home->source.state > SOURCE_FILLS,
                                 .home_disk_error = t->home->disk.error,
                                 .report = t->own->report,
                                 .round = t->round,
                                 .round_clock_ms = t->round_clock_ms,
                                 .is_collecting = t->is_collecting,
                                 .now_us = t->now_us,
                                 .cut_us = t->cut_us,
                                 .log_bytes = t->log_bytes,
                                 .unapplied_bytes = t->unapplied_bytes};
}

bool cluster_inspect_next_log(const struct cluster *cluster, struct cluster_log_view *view)
{
    const struct replog *log = view->cursor ? view->cursor->next : cluster->thread->all_logs;
    if (!log) return false;
    *view = (struct cluster_log_view){.cursor = log,
                                      .origin = log->origin,
                                      .received = log->received,
                                      .complete = log->complete,
                                      .unordered = log->causal.unordered,
                                      .report_round = log->report ? log->report->round : 0,
                                      .counted_round = log->counted_round,
                                      .node = log->node,
                                      .count = log->count,
                                      .applied = log->applied,
                                      .oldest_us = log->count ? replog_at(log, 0)->made_us : 0,
                                      .acked = log->acked};
    return true;
}

uint64_t cluster_inspect_everywhere(const struct cluster *cluster, const struct cluster_log_view *view)
{
    return replog_everywhere(cluster->thread, view->cursor);
}

bool cluster_inspect_has_read_clock(const struct cluster *cluster, uint64_t origin)
{
    for (const struct cluster_link *link = cluster->thread->links; link; link = link->next)
        if (link->state == LINK_OPEN && link->log->origin == origin && link->has_reading) return true;
    return false;
}
