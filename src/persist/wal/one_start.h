/* Options for one start, such as `import`, act once, though a supervisor repeats them at every restart.
 *
 * The file LOG_OPTIONS has a line for each option of the last start. The line names the snapshot that the
 * start has found, and counts as soon as another one is the newest. The file is stored before any snapshot
 * gets its name, so one rename makes both the option's data and its record valid. Until then the directory is
 * unchanged, and the option acts again.
 *
 * For a new disk, the archive has a record too.
 *
 * These functions block on the disk. Tests: test/blackbox/persistence/data_directory_test.py, the
 * simulator. */
#ifndef WEFT_PERSIST_WAL_ONE_START_H
#define WEFT_PERSIST_WAL_ONE_START_H

#include "persist/wal/recover.h"

#define LOG_OPTIONS "options" /* in LOG_FOLDER */

struct one_start_host {
    void *context;
    void (*say)(void *context, enum config_log level, const char *sentence); /* may be NULL */
    struct io *io;
    const char *folder;
    bool is_read_only; /* the process will not serve from this directory */
};

/* Before anything reads the configuration: clears the options in it that have acted already, and removes from
 * the file those that it lacks. `record` is for one_start_store(). False: the start is refused for
 * `reason`. */
[[nodiscard]] bool one_start_apply(const struct one_start_host *host, struct config *config,
                                   char record[LOG_OPTIONS_MAX], char reason[LOG_REASON_MAX]);
/* A checksum that stands for the files of an `import`, with newlines between their paths. 0: one cannot be
 * read. */
uint64_t one_start_sample(struct io *io, const char *paths);
/* Any thread. Writes only if the file differs, and never for an empty record. Returns 0 or -errno. */
[[nodiscard]] int one_start_store(struct io *io, const char *folder, const char *record);

#endif
