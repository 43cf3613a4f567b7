/* Orphans: WAL segments whose run has no snapshot. They cannot be replayed, and there are two ways to get
 * them.
 *
 * - A crash came before the run's first snapshot was complete, or interrupted a restore from the archive or
 *   the setting aside of an old WAL. The start goes on.
 * - The snapshot was deleted, or left out of a copy. Going on would lose data in silence.
 *
 * Two things prove that a run once had a snapshot. The mode file (mode.h) names it; or its first segment, the
 * only one with `before` 0, is gone, although segments are deleted only after some snapshot is complete.
 *
 * Tests: test/unit/persist/log_recover_test.c, test/blackbox/persistence/data_directory_test.py. */
#ifndef WEFT_PERSIST_WAL_ORPHANS_H
#define WEFT_PERSIST_WAL_ORPHANS_H

#include "persist/wal/folder.h"

#define LOG_SET_ASIDE "set-aside-" /* in LOG_FOLDER, followed by TIME-RUN */

struct log_orphans {
    bool lack_snapshot;    /* a snapshot is certainly missing: */
    struct log_name first; /* the one that belongs to this segment */
    bool have_changes;     /* there is no snapshot at all, and a segment may hold the only copy of a change */
};

/* `entries` is the sorted listing of `folder`, and `newest` its newest snapshot, or NULL. Blocks on the
 * disk. */
struct log_orphans log_orphans_find(struct io *io, const char *folder, const struct io_dir_entry *entries,
                                    size_t count, const struct log_name *newest);

#endif
