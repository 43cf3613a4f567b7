/* See state.h. */
#include "persist/archive/internal.h"

#define FROM(state) (1U << ARCHIVE_##state)
#define STARTING    (FROM(LOOKS) | FROM(RESTORES))
#define WORKING     (STARTING | FROM(SHIPS) | FROM(STANDS_BY))

void archive_enter(struct archive *a, enum archive_state state)
{
    static const unsigned comes_from[] = {
        [ARCHIVE_LOOKS] = STARTING | FROM(STANDS_BY) | FROM(FENCED),
        [ARCHIVE_RESTORES] = STARTING,
        [ARCHIVE_SHIPS] = WORKING,
        [ARCHIVE_STANDS_BY] = WORKING | FROM(FENCED),
        [ARCHIVE_READ_ONLY] = STARTING,
        [ARCHIVE_FENCED] = WORKING | FROM(FENCED),
        [ARCHIVE_FAILED] = WORKING,
    };
    DCHECK(comes_from[state] >> a->report.state & 1);
    switch (state) {
    case ARCHIVE_LOOKS: break;
    case ARCHIVE_RESTORES: DCHECK(!a->has_data && archive_start(a->root) == ARCHIVE_START_WAITS); break;
    case ARCHIVE_SHIPS: DCHECK(a->self.term && !a->settings.is_read_only); break;
    case ARCHIVE_STANDS_BY: DCHECK(a->host.standing && !archive_follows(a)); break;
    case ARCHIVE_READ_ONLY: DCHECK(!a->self.term && a->settings.is_read_only); break;
    case ARCHIVE_FENCED:
    case ARCHIVE_FAILED: a->self.term = 0; break;
    }
    a->report.state = state;
}

void archive_step_chain(struct archive *a, enum chain_event event)
{
    if (event == CHAIN_ON_BEGIN || event == CHAIN_ON_RESUME)
        DCHECK(a->report.state == ARCHIVE_SHIPS && !archive_follows(a) && !a->imager.fiber);
    switch (event) {
    case CHAIN_ON_BEGIN: a->chain = CHAIN_FOLLOWS; break;
    case CHAIN_ON_RESUME: a->chain = a->chain == CHAIN_DROPPED ? CHAIN_OVERRUN : CHAIN_FOLLOWS; break;
    case CHAIN_ON_OVERRUN: a->chain = archive_follows(a) ? CHAIN_OVERRUN : CHAIN_DROPPED; break;
    case CHAIN_ON_END:
        if (archive_follows(a)) a->chain = a->chain == CHAIN_OVERRUN ? CHAIN_DROPPED : CHAIN_NONE;
        break;
    }
}

void archive_enter_job(struct archive *child, enum job_state state)
{
    DCHECK(child != child->root && (state != JOB_AWAITS_CLUSTER || !child->self.term));
    DCHECK(child->job_state == JOB_RUNS ||
           (child->job_state == JOB_AWAITS_CLUSTER && state != JOB_SUCCEEDED));
    child->job_state = state;
}
