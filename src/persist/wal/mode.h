/* mode: whether the data directory was last written with the WAL on, or by a save alone.
 *
 * Both leave a snapshot and segments that look alike, but a start with all persistence off treats them
 * differently: it loads a saved snapshot every time, and an old WAL only once. The file LOG_MODE says which
 * it is, as "wal RUN" or "snapshot RUN". It is a hint: no data depends on it, and release 0.1.0 wrote none.
 *
 * All functions block on the disk. Tests: test/blackbox/persistence/stop_start_test.py. */
#ifndef WEFT_PERSIST_WAL_MODE_H
#define WEFT_PERSIST_WAL_MODE_H

#include "persist/wal/folder.h"

#define LOG_MODE "mode" /* in LOG_FOLDER */

enum log_mode { LOG_MODE_UNKNOWN, LOG_MODE_SNAPSHOT, LOG_MODE_WAL };

/* If the file cannot be written it is removed, so that it never says something stale. */
void log_mode_write(struct io *io, const char *folder, uint32_t run, enum log_mode mode);
/* LOG_MODE_UNKNOWN also when the file speaks of another run. */
enum log_mode log_mode_read(struct io *io, const char *folder, uint32_t run);
/* The run that the file speaks of, which had a snapshot when the file was written; 0: none. */
uint32_t log_mode_read_run(struct io *io, const char *folder);

/* Another hint: the empty file LOG_SHARE says that the directory has only a share of a cluster's keys. */
#define LOG_SHARE "share" /* in LOG_FOLDER */

enum log_extent { LOG_EXTENT_UNKNOWN, LOG_EXTENT_WHOLE, LOG_EXTENT_SHARE };

void log_extent_write(struct io *io, const char *folder,
                      enum log_extent extent); /* UNKNOWN changes nothing */
bool log_extent_is_share(struct io *io, const char *folder);

#endif
