/* See orphans.h. */
#include "persist/wal/orphans.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "persist/wal/mode.h"
#include "record/block.h"

/* What the directory holds of one run. */
struct run_files {
    struct log_name first; /* its oldest segment */
    bool is_restored;      /* a restore names the snapshot last; a save never begins at the oldest segment */
};

static bool read_segment(const struct io_dir_entry *entry, struct log_name *name)
{
    return log_name_read(entry->name, name) && !name->is_image && !name->is_new;
}

/* Setting an old WAL aside moves its snapshot first, and a crash may come before the segments follow. */
static bool is_set_aside(struct io *io, const char *folder, uint32_t run)
{
    char pattern[LOG_PATH_MAX + 64], **paths = NULL;
    size_t len = 0, count = 0;
    for (const char *at = folder; *at && len + 2 <= LOG_PATH_MAX; at++) {
        if (strchr("*?[\\", *at)) pattern[len++] = '\\';
        pattern[len++] = *at;
    }
    snprintf(pattern + len, sizeof pattern - len, "/" LOG_SET_ASIDE "*-%08x/" LOG_FOLDER "/*.image", run);
    if (io_file_glob(io, pattern, &paths, &count) != 0) return false;
    for (size_t i = 0; i < count; i++) free(paths[i]);
    free(paths);
    return count > 0;
}

static struct run_files survey(const struct io_dir_entry *entries, size_t count, uint32_t run)
{
    struct run_files files = {.first.number = UINT64_MAX};
    uint64_t unfinished = UINT64_MAX;
    for (size_t i = 0; i < count; i++) {
        struct log_name name;
        if (!log_name_read(entries[i].name, &name) || name.run != run) continue;
        if (name.is_image && name.is_new && name.number < unfinished) unfinished = name.number;
        if (!name.is_image && !name.is_new && name.number < files.first.number) files.first = name;
    }
    files.is_restored = unfinished == files.first.number;
    return files;
}

struct log_orphans log_orphans_find(struct io *io, const char *folder, const struct io_dir_entry *entries,
                                    size_t count, const struct log_name *newest)
{
    struct log_orphans orphans = {0};
    struct run_files files = {0};
    uint32_t noted_run = 0;
    bool has_read_mode = false;
    for (size_t i = 0; i < count; i++) {
        struct log_name name;
        if (!read_segment(&entries[i], &name)) continue;
        if (newest && (name.run == newest->run || name.number < newest->number)) continue;
        if (name.run != files.first.run) files = survey(entries, count, name.run);
        if (files.is_restored) continue;
        orphans.have_changes |= !newest && entries[i].bytes > sizeof(struct log_block);
        if (!has_read_mode) noted_run = log_mode_read_run(io, folder);
        has_read_mode = true;
        /* Beside a snapshot, the segments of a run that failed are deleted oldest first. */
        bool had_snapshot = name.run == noted_run || (!newest && files.first.before != 0);
        if (!had_snapshot || is_set_aside(io, folder, name.run)) continue;
        orphans.lack_snapshot = true;
        orphans.first = files.first;
    }
    return orphans;
}
