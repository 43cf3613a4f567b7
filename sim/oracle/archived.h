/* archived: what has to be true of the archive's bucket, judged at every change of it, past all faults.
 *
 *  - An object is sound, and never gets other bytes.
 *  - There is one lineage: manifests are numbered without a gap; each is of the writer of the one before, or is a claim,
 *    which names what that one has named. An old number that comes again is one that nobody reads any more.
 *  - All that the newest manifest names is there, and is deleted no sooner than a grace after it was named last.
 *  - What a writer takes for its own manifest is the one in the lineage.
 *  - When faults have ended, nothing that is of no use stays for long.
 *
 * That the bucket alone restores a state in which the node was, with all that it has reported as shipped, is shown by
 * losing disks (sim/run/depot.h), and judged by kept.h. */
#ifndef WEFT_SIM_ORACLE_ARCHIVED_H
#define WEFT_SIM_ORACLE_ARCHIVED_H

#include "persist/archive/manifest.h"

struct run;
struct object_store;
struct archived;

#define ARCHIVED_PREFIX "weft/" /* of all keys */

struct archived *archived_create(struct run *run, const struct object_store *store);
void archived_free(struct archived *archived);
void archived_changed(struct archived *archived, const char *key); /* it has just been put, or deleted */
const struct manifest *archived_newest(const struct archived *archived);
void archived_check_belief(struct archived *archived, const struct manifest *stored);
/* Is there an object that has been of no use since then, or longer? Then `what` names it. */
bool archived_has_orphan(struct archived *archived, int64_t since_us, char *what, size_t size);

#endif
