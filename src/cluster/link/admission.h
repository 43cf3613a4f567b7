/* Admission: refuses two kinds of stray nodes that have the secret, before their links open.
 *
 * An old disk. Most members of its cluster have since begun a new one from an imported file, and a merge
 * would undo that restore. Both ends see this in the greetings.
 *
 * A second process with a member's ID. Votes, forwarded commands and settings go to one process for each ID.
 * After a power loss the old process's link stays open too, so that process is asked whether it still runs:
 *
 *     proof ──▶ LINK_VETTING ── the other link closes, or stays silent ──▶ LINK_OPEN
 *                    │ the other process answers                              │ it answers late
 *                    ▼                                                        ▼
 *                 refused                                                   closed
 *
 * A stray makes no more links until it is restarted, and does not begin to serve. Otherwise it would get in
 * through the next member that restarts. Of two processes with one ID, that holds only for the younger, so
 * one is left if different members have admitted them.
 *
 *     LINK_ADMISSION   enum admission_message u8 | stamp u64 | origin u64
 *
 * A stamp names a process, and grows with the wall clock at its start.
 *
 * Cluster thread. Tests: test/blackbox/cluster/strays_test.py, sim/apps/repeats.c. */
#ifndef WEFT_CLUSTER_LINK_ADMISSION_H
#define WEFT_CLUSTER_LINK_ADMISSION_H

#include "base/buffer.h"
#include "base/slice.h"
#include "crdt/lattice/dot.h"
#include "io/io.h"

/* Part of a greeting. */
struct admission_greeting {
    uint64_t stamp;
    uint64_t importer;            /* the stamp of the last process that has imported data into its cluster */
    uint64_t cluster_id, members; /* of its member table */
    uint16_t processes[ORIGIN_NODES]; /* some bits of each member's origin in that table */
} __attribute__((packed));

struct admission_link {
    uint64_t asked_link;    /* to the other process with this peer's ID */
    int64_t waits_until_us; /* for its answer */
    bool is_refused;
    struct buffer input; /* received in LINK_VETTING */
    uint64_t told_importer;
};

struct cluster_link;
struct cluster_thread;

/* With the member table. */
void admission_load(struct cluster_thread *t);
uint64_t admission_importer(const struct cluster_thread *t);
int admission_store(struct io *io, const char *directory, uint64_t importer); /* 0 or -errno; any thread */

void admission_greet(struct cluster_link *link);
/* After the proof. False: the link has failed or, after the second, may be in LINK_VETTING. */
bool admission_check_disks(struct cluster_link *link);
bool admission_check_id(struct cluster_link *link);
void admission_keep_input(struct cluster_link *link, struct slice data);
bool admission_is_stray(const struct cluster_thread *t); /* this node */

#endif
