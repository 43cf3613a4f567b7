/* The home keys in a member's snapshot. They go into the stream of HOME_PARTITION, as HOME_RECORDS and a last
 * HOME_ENTRY, and are complete at the same moment as that partition.
 *
 * Threading: whoever holds the partition. Tests: test/blackbox/home/home_storage_test.py, the simulator. */
#ifndef WEFT_PERSIST_WAL_HOME_SNAPSHOT_H
#define WEFT_PERSIST_WAL_HOME_SNAPSHOT_H

#include "crdt/journal/snapshot.h"
#include "store/home.h"
#include "store/replay/image.h"

/* Must not be moved. All zeros: there is none. */
struct home_snapshot {
    struct home_store *store;
    struct journal_snapshot *stream;
    struct image image; /* must follow each change of the home keys, up to the finish */
    struct buffer records;
};

void home_snapshot_begin(struct home_snapshot *snapshot, struct home_store *store,
                         struct journal_snapshot *stream);
/* Between atomic operations: writes about `bytes`. True: there is more. */
bool home_snapshot_step(struct home_snapshot *snapshot, struct store_env *env, uint64_t bytes);
/* After the stream's last step. False: there was no memory, now or earlier. */
bool home_snapshot_finish(struct home_snapshot *snapshot);
void home_snapshot_end(struct home_snapshot *snapshot);

#endif
