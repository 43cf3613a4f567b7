/* See mode.h. */
#include "persist/wal/mode.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define TEXT_MAX 32

static size_t format(uint32_t run, enum log_mode mode, char text[TEXT_MAX])
{
    return (size_t)snprintf(text, TEXT_MAX, "%s %08x\n", mode == LOG_MODE_WAL ? "wal" : "snapshot", run);
}

void log_mode_write(struct io *io, const char *folder, uint32_t run, enum log_mode mode)
{
    char path[LOG_PATH_MAX], text[TEXT_MAX];
    snprintf(path, sizeof path, "%s/" LOG_MODE, folder);
    if (io_file_store_atomic(io, path, text, format(run, mode, text)) != 0) io_file_remove(io, path);
}

static enum log_mode load(struct io *io, const char *folder, uint32_t *run)
{
    char path[LOG_PATH_MAX], wal[TEXT_MAX], snapshot[TEXT_MAX];
    size_t len = 0;
    int error = 0;
    snprintf(path, sizeof path, "%s/" LOG_MODE, folder);
    char *text = io_file_load(io, path, TEXT_MAX, &len, &error);
    *run = text ? (uint32_t)strtoul(text + strcspn(text, " "), NULL, 16) : 0;
    format(*run, LOG_MODE_WAL, wal);
    format(*run, LOG_MODE_SNAPSHOT, snapshot);
    enum log_mode mode = LOG_MODE_UNKNOWN;
    if (text && strcmp(text, wal) == 0) mode = LOG_MODE_WAL;
    if (text && strcmp(text, snapshot) == 0) mode = LOG_MODE_SNAPSHOT;
    free(text);
    return mode;
}

enum log_mode log_mode_read(struct io *io, const char *folder, uint32_t run)
{
    uint32_t noted_run;
    enum log_mode mode = load(io, folder, &noted_run);
    return noted_run == run ? mode : LOG_MODE_UNKNOWN;
}

uint32_t log_mode_read_run(struct io *io, const char *folder)
{
    uint32_t run;
    return load(io, folder, &run) == LOG_MODE_UNKNOWN ? 0 : run;
}

void log_extent_write(struct io *io, const char *folder, enum log_extent extent)
{
    char path[LOG_PATH_MAX];
    const bool is_share = extent == LOG_EXTENT_SHARE;
    if (extent == LOG_EXTENT_UNKNOWN || is_share == log_extent_is_share(io, folder)) return;
    snprintf(path, sizeof path, "%s/" LOG_SHARE, folder);
    if (is_share)
        io_file_store_atomic(io, path, "", 0);
    else
        io_file_remove(io, path);
}

bool log_extent_is_share(struct io *io, const char *folder)
{
    char path[LOG_PATH_MAX];
    snprintf(path, sizeof path, "%s/" LOG_SHARE, folder);
    return io_file_size(io, path) >= 0;
}
