/* The states of a struct archive. Each has one function that changes it, on the archive's thread.
 *
 * Its relation to the bucket is an enum archive_state, which INFO shows:
 *
 *     LOOKS ◀──▶ RESTORES       both ──▶ READ_ONLY, SHIPS or STANDS_BY
 *       ▲
 *       ├─────── STANDS_BY ◀──▶ SHIPS
 *       │            ▲
 *       └──────── FENCED ◀── any of these four; after another error ──▶ FAILED
 *
 *  LOOKS      It reads manifests, or claims the next one.
 *  RESTORES   The node had no data, and did not serve when this began.
 *  SHIPS      It has claimed a term, and is not read-only.
 *  STANDS_BY  It is a member's root, and follows no WAL.
 *  READ_ONLY  It has no term. Final.
 *  FENCED     It has no term: another writer was first, or the archive is missing, or has data that this node
 *             lacks.
 *  FAILED     It has no term. Final. */
#ifndef WEFT_PERSIST_ARCHIVE_STATE_H
#define WEFT_PERSIST_ARCHIVE_STATE_H

#include "persist/archive/archive.h"

void archive_enter(struct archive *a, enum archive_state state);

/* Its relation to the local WAL:
 *
 *      NONE ◀── end ── FOLLOWS ◀── begin, from NONE or DROPPED; resume, from NONE
 *        │ overrun        │ overrun
 *        ▼                ▼
 *     DROPPED ◀─ end ─ OVERRUN ◀── resume, if the overrun came during it */
enum chain_state {
    CHAIN_NONE,    /* nothing is shipped */
    CHAIN_FOLLOWS, /* `walk` is in the WAL, and continues the newest chain */
    CHAIN_OVERRUN, /* the same, but unshipped segments may be gone, so the chain has to end */
    CHAIN_DROPPED, /* nothing is shipped, and only a new snapshot can begin a chain */
};
enum chain_event { CHAIN_ON_BEGIN, CHAIN_ON_RESUME, CHAIN_ON_OVERRUN, CHAIN_ON_END };

void archive_step_chain(struct archive *a, enum chain_event event);

/* A child's job:   AWAITS_CLUSTER ◀──▶ RUNS ──▶ SUCCEEDED;   either of the first two ──▶ FAILED */
enum job_state {
    JOB_RUNS,
    JOB_AWAITS_CLUSTER, /* it has no term, as the archive may be another cluster's. It delays no stop */
    JOB_SUCCEEDED,
    JOB_FAILED, /* for `why`, unless it quits */
};

void archive_enter_job(struct archive *child, enum job_state state);

#endif
