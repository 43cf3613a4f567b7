/* Admission: refuses a second process with a member's ID, before its links open.
 *
 * Votes, forwarded commands and settings go to one process for each ID.
 * After a power loss the old process's link stays open too, so that process is asked whether it still runs:
 *
 *     proof ──▶ LINK_VETTING ── the other link closes, or stays silent ──▶ LINK_OPEN
 *                    │ the other process answers                              │ it answers late
 *                    ▼                                                        ▼
 *                 refused                                                   closed
 *
 * Such a *stray* makes no more links until it is restarted, and does not begin to serve. Otherwise it would
 * get in through the next member that restarts. That holds only for the younger of the two processes, so one
 * is left if different members have admitted them.
 *
 *     LINK_ADMISSION   enum admission_message u8 | stamp u64 | origin u64
 *
 * A stamp names a process, and grows with the wall clock at its start.
 *
 * Cluster thread. Tests: test/blackbox/cluster/strays_test.py. */
#ifndef WEFT_CLUSTER_LINK_ADMISSION_H
#define WEFT_CLUSTER_LINK_ADMISSION_H

#include "base/buffer.h"
#include "base/slice.h"

struct admission_link {
    uint64_t asked_link;    /* to the other process with this peer's ID */
    int64_t waits_until_us; /* for its answer */
    bool is_refused;
    struct buffer input; /* received in LINK_VETTING */
};

struct cluster_link;
struct cluster_thread;

void admission_greet(struct cluster_link *link);
/* After the proof. False: the link has failed, or is in LINK_VETTING. */
bool admission_check_id(struct cluster_link *link);
void admission_keep_input(struct cluster_link *link, struct slice data);
bool admission_is_stray(const struct cluster_thread *t); /* this node */

#endif
