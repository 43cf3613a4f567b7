/* A live Redis, Valkey or weft primary as the source of a load (load/loader.h).
 *
 *     primary ─▶ receive.c ─┬─ snapshot ─▶ staged file ─▶ as any other load
 *                           └─ commands ─▶ queue ─▶ follow.c ─▶ keys, and their position in the load record
 *
 * Invariants
 *  P1 Commands and the position after them are one atomic operation. So whatever a restart or a failover
 *     leaves is a state that the primary has had, and says where its stream goes on.
 *  P2 A load takes one snapshot. A primary that offers another, as after a restart, interrupts it.
 *  P3 The password is only in the memory of the node that applies the load.
 *  P4 The primary is not told this node's port, so its Sentinels can neither promote nor demote the node.
 *
 * Shard 0. Tests: test/blackbox/load/primary_test.py. */
#ifndef WEFT_LOAD_PRIMARY_PRIMARY_H
#define WEFT_LOAD_PRIMARY_PRIMARY_H

#include "load/loader.h"

/* The words after LOAD STAGE PRIMARY, LOAD RESUME and LOAD FINISH. They return NULL, or why it is refused. */
const char *loader_stage_primary(struct loader *loader, const struct slice *words, int count);
const char *loader_resume_primary(struct loader *loader, const struct slice *words, int count);
const char *loader_finish_primary(struct loader *loader, const struct slice *words, int count);

/* The source and the place in its history, if the node's record has them. */
void loader_describe_primary(const struct loader *loader, struct loader_status *status);

/* For an idle loader, while the node's record is in the phase LOAD_FOLLOWING: */
void loader_recover_primary(struct loader *loader); /* goes on following, if that needs no operator */
/* `knows_cause`: status->error says why it has stopped. */
void loader_explain_primary(const struct loader *loader, struct loader_status *status, bool knows_cause);

#endif
