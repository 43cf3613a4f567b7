/* The home keys in a member's snapshot. They go into the stream of HOME_PARTITION, as HOME_RECORDS and a last
 * HOME_ENTRY, and are complete at the same moment as that partition.
 *
 * Threading: whoever holds the partition. Tests: test/blackbox/home/home_storage_test.py, the simulator. */
#ifndef WEFT_PERSIST_WAL_HOME_SNAPSHOT_H
#define WEFT_PERSIST_WAL_HOME_SNAPSHOT_H

#include "crdt/journal/snapshot.h"
#include "persist/wal/home_image.h"

/* Must not be moved. All zeros: there is none. */
/* All zeros: there is none. */
struct home_snapshot {
    struct home_image image; /* its steps are the user's */
    struct journal_snapshot *stream;
};

void home_snapshot_begin(struct home_snapshot *snapshot, struct home_store *store,
                         struct journal_snapshot *stream);
void home_snapshot_write(struct home_snapshot *snapshot); /* the records that the image has by now */
/* The image is complete. False: no memory, now or earlier. */
bool home_snapshot_finish(struct home_snapshot *snapshot);
void home_snapshot_end(struct home_snapshot *snapshot);

#endif
