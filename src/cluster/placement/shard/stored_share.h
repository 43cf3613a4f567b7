/* Is a cluster member's data directory only a share of the cluster's keys? For those who load it without the
 * cluster: --export, and a standalone server.
 *
 * The directory says so in LOG_SHARE (persist/wal/mode.h). Release 0.2.0 did not write that, so the stored
 * member table is asked as well. Blocks on the disk. Tests: test/blackbox/archive/backup_test.py. */
#ifndef WEFT_CLUSTER_PLACEMENT_SHARD_STORED_SHARE_H
#define WEFT_CLUSTER_PLACEMENT_SHARD_STORED_SHARE_H

#include "persist/wal/recover.h"

/* Sets `is_share` and `share` of `found`. `dir`: the directive's value. `node`: the member's ID, or 0 if that
 * is unknown. The result is void if the files turn out to have no dots. */
void stored_share_find(struct io *io, const char *dir, unsigned node, struct log_found *found);

#endif
