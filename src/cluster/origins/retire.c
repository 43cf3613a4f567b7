/* Forgets the streams of origins that ended long ago, so that neither reports nor the table of aliases grow
 * with the number of restarts. Their changes stay in the partitions' vectors, and repairs carry them.
 *
 * The logs are ordered by when their origins were met or have ended. Reports list the newest ended ones, for
 * relays and session tokens. As many again are remembered without being listed, so that a peer which still
 * lists one does not bring it back. Older ones are freed as soon as nothing here names them. */
#include "cluster/internal.h"

#include "base/mark.h"

struct retire_state {
    uint32_t version; /* of the origins, at the last tick */
};

unsigned retire_listed_max(const struct cluster_thread *t)
{
    return t->shared->origins_listed;
}

static bool report_names(const struct vector_report *report, const struct replog *log)
{
    return report && (report->alias == log->alias || vectors_list(report, log->alias));
}

/* News of an alias would overtake whatever waits in the stream channel. */
static bool link_may_name(const struct cluster_link *link, const struct replog *log)
{
    for (unsigned i = 0; i < link->follow_count; i++)
        if (link->follows[i].log == log) return true;
    return link->log == log || buffer_len(&link->out) || link->queues.channels[CHANNEL_STREAM].bytes ||
           (link->route && link->route->waiting.first);
}

static bool is_named(const struct cluster_thread *t, const struct replog *log)
{
    if (log->subscribers.exists || log->causal.detour || log->spread.stage != HANDOVER_IDLE) return true;
    if (t->is_collecting || causal_holds_reports(t) || membership_route(t->membership, log->origin))
        return true;
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (link_may_name(link, log)) return true;
    for (const struct replog *other = t->all_logs; other; other = other->next)
        if (report_names(other->report, log)) return true;
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (report_names(t->checks[node].report, log)) return true;
    return false;
}

static void forget(struct cluster_thread *t, struct replog *log)
{
    struct cluster_position *position = &t->shared->positions[log->alias];
    atomic_store(&position->exposed, 0);
    atomic_store(&position->listed, 0);
    atomic_store(&position->barred, 0);
    atomic_store(&position->released, 0);
    atomic_store(&position->complete, 0);
    MARK("origins.stream_forgotten");
    aliases_release(t, log->alias);
    replog_free(t, log);
}

static void move_ended_to_front(struct cluster_thread *t)
{
    struct replog *ended = NULL;
    struct replog **end = &ended;
    for (struct replog **at = &t->all_logs, *log; (log = *at);) {
        const bool had_ended = log->has_ended;
        log->has_ended = !cluster_is_current(t, log);
        if (log->has_ended && !had_ended) {
            *at = log->next;
            *end = log;
            end = &log->next;
        } else {
            at = &log->next;
        }
    }
    *end = t->all_logs;
    t->all_logs = ended;
}

/* A message that was discarded may have been the only one to name an origin. */
static void add_missing_logs(struct cluster_thread *t)
{
    const struct origins *origins = &t->shared->crdt.origins;
    const uint32_t version = atomic_load(&origins->version);
    if (version == t->retire->version) return;
    for (struct origin_entry entry = {0}; origins_next_changed(origins, t->retire->version, &entry);)
        if (!entry.is_kept) replog_of(t, entry.alias);
    t->retire->version = version;
}

static void retire_tick(struct cluster_thread *t)
{
    const unsigned listed_max = retire_listed_max(t);
    unsigned ended = 0;
    unsigned with_frames = 0; /* reports list no others */
    add_missing_logs(t);
    move_ended_to_front(t);
    for (struct replog **at = &t->all_logs, *log; (log = *at);) {
        ended += log->has_ended;
        with_frames += log->has_ended && log->complete;
        log->is_unlisted = log->has_ended && with_frames > listed_max;
        const bool is_listed = log->complete && !log->is_unlisted;
        if (log->has_ended && !is_listed && ended > 2 * listed_max && !is_named(t, log) &&
            replog_drop_until(t, log->named_us)) {
            *at = log->next;
            forget(t, log);
        } else {
            at = &log->next;
        }
    }
}

const struct cluster_protocol retire_protocol = {PROTOCOL_STATE(retire), .tick = retire_tick};
