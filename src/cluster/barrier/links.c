/* Keeps data from before a load out of the cluster: B4 of rule.h. */
#include "cluster/barrier/internal.h"

static void widen(struct barrier_times *times, const struct vector_report *report)
{
    for (unsigned p = 0; report && p < PARTITION_COUNT; p++) {
        for (struct reader reader = reader_of(report->parts[p].seen); reader_has_more(&reader);) {
            const int64_t time_ms = dot_ms(read_dot(&reader));
            if (time_ms < times->oldest_ms) times->oldest_ms = time_ms;
            if (time_ms > times->newest_ms) times->newest_ms = time_ms;
        }
    }
}

/* This node's own report is a moment old, so what its peers have reported may be here by now. */
struct barrier_times barrier_find_times(const struct cluster_thread *t)
{
    struct barrier_times times = {.oldest_ms = BARRIER_NO_DATA};
    for (const struct replog *log = t->all_logs; log; log = log->next) widen(&times, log->report);
    return times;
}

void barrier_greet(struct cluster_link *link)
{
    const struct cluster_thread *t = link->thread;
    link->own.load = (struct barrier_greeting){t->barrier->rule.own.record, barrier_find_times(t).oldest_ms};
}

/* The record has to be in the WAL before any of the load's keys. So all links start again. */
static void join(struct cluster_thread *t, const struct barrier_record *record)
{
    barrier_join_as_newcomer(&t->barrier->rule, record);
    barrier_begin_task(t);
    t->barrier->joining_task = t->barrier->orders.task;
    t->barrier->is_awake = true;
    for (struct cluster_link *link = t->links; link; link = link->next) link_fail(link, CAUSE_NETWORK);
}

static void complain(struct cluster_link *link, bool is_outdated)
{
    struct cluster_thread *t = link->thread;
    if (is_outdated)
        cluster_complain(t,
                         "Node %u is not linked: a LOAD has replaced the cluster's data, and this node's "
                         "data is older. To join again, stop this node and empty its data directory",
                         link->theirs.node);
    else
        cluster_complain(t,
                         "Node %u is not linked: it has missed a LOAD, and its data would partly undo that. "
                         "Stop that node and empty its data directory",
                         link->theirs.node);
}

bool barrier_check_greeting(struct cluster_link *link)
{
    struct cluster_thread *t = link->thread;
    struct barrier_state *state = t->barrier;
    const struct barrier_greeting theirs = link->theirs.load;
    const struct barrier_record *record = &state->rule.own.record;
    const bool is_settled = state->orders.readings && t->own->report &&
                            state->report.written >= state->joining_task &&
                            link->own.load.record.committed.id == record->committed.id;
    if (is_settled && barrier_may_link(record, &theirs.record)) return true;
    link_fail(link, CAUSE_NETWORK);
    if (!is_settled) return false;
    const struct barrier_greeting own = {*record, barrier_find_times(t).oldest_ms};
    if (barrier_is_newcomer(t->shared->node, &own, &theirs.record)) {
        join(t, &theirs.record);
    } else if (!barrier_is_newcomer(link->theirs.node, &theirs, record)) {
        const bool is_outdated = theirs.record.committed.number > record->committed.number;
        complain(link, is_outdated);
        /* A node with peers goes on serving: the stray one may be the other. */
        state->orders.is_outdated |= is_outdated && !t->status->linked;
        state->is_awake = state->is_due = true;
    }
    return false;
}

void barrier_review_links(struct cluster_thread *t)
{
    for (struct cluster_link *link = t->links; link; link = link->next) {
        if (link->state != LINK_OPEN) continue;
        const struct barrier_peer *peer = &t->barrier->peers[link->log->node];
        const struct barrier_record theirs =
            peer->link == link ? peer->message.notice.record : link->theirs.load.record;
        if (!barrier_may_link(&t->barrier->rule.own.record, &theirs)) link_fail(link, CAUSE_NETWORK);
    }
}
