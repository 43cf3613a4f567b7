/* backup: the newest image once more, as a snapshot that Redis and Valkey load: `save-rdb yes`, for backup
 * tools.
 *
 * It has what a restart would find, and is read back from the image and the log beside it, some partitions at
 * a time, while the node goes on: so it shows one moment, too. That takes memory of its own, which
 * follows maxmemory (scratch_store.h) and does not count as the node's. rdb_output.h writes the file.
 *
 * A key with dots can only be replayed whole. So a member with a partition that exceeds this memory gives
 * shard 0 a job instead: to write the file from the live data, as for `redis-cli --rdb`
 * (replication/primary/followers_copy.c). If that fails, the files are replayed after all.
 *
 * Threading: a thread with an io of its own, which gives way to all others. Only who waits for the save waits
 * for it; and no other image begins meanwhile, since that would remove what is read here.
 * Tests: test/blackbox/persistence/persistence_test.py, test/blackbox/memory/headroom_test.py. */
#ifndef WEFT_PERSIST_SHARD_BACKUP_H
#define WEFT_PERSIST_SHARD_BACKUP_H

#include "shard/node.h"

#define BACKUP_FILE "weft.rdb" /* in the log's folder */

#define BACKUP_SYNC_BYTES (8U << 20) /* a longer sync would hold up the WAL's, on the same disk */

/* The thread that exchanges it out of log->backup_job has to set `is_done`, and may use it until then. */
struct backup_job {
    const char *path, *temporary;
    bool is_share;
    /* Results. */
    int error; /* -errno; -ECANCELED: the node's state does not allow it now */
    uint64_t bytes;
    _Atomic bool is_done;
};

/* The log's actor: log->place is an image that is whole. log->backup_runs until it is done. False: it could
 * not begin, and has said so. */
bool backup_begin(struct node *node);

#endif
