/* Files that a start moves out of the way instead of deleting them: WAL segments without a snapshot
 * (persist/wal/orphans.h), and an old WAL at a start with all persistence off.
 *
 * Nothing would update an old WAL, so every start would bring back keys that have long been deleted. It is
 * loaded once; then, before the node serves, its files move to weft-data/set-aside-TIME-RUN/weft-data, where
 * a server can be started on them. Nothing is deleted. A snapshot that was saved without a WAL stays, as
 * Redis's dump.rdb does. Tests: test/blackbox/persistence/stop_start_test.py. */
#include "persist/shard/persist.h"

#include <stdio.h>

#include "persist/shard/redis_files.h"
#include "persist/wal/mode.h"
#include "persist/wal/orphans.h"

#define LINE_MAX_BYTES 1900

static bool is_wal(struct io *io, const struct node *node)
{
    enum log_mode mode = log_mode_read(io, node->log->folder, node->found->place.segment.run);
    return mode == LOG_MODE_UNKNOWN ? node->found->looks_like_wal : mode == LOG_MODE_WAL;
}

static bool belongs_to_another_server(const struct node *node)
{
    char path[LOG_PATH_MAX];
    snprintf(path, sizeof path, "%s/pid", node->log->folder);
    int64_t owner = node->host.process_of(node->host.context, path);
    return owner && owner != node->process_id;
}

/* What was loaded, and what is left of older runs: the next start would load those instead. */
static bool is_old_data(const struct io_dir_entry *entry, const struct log_name *last, struct log_name *name)
{
    return log_name_read(entry->name, name) && !name->is_new &&
           (name->run == last->run || name->number <= last->number);
}

/* 0 or -errno. A start looks for snapshots, so these go first, and come back last. */
static int move_files(struct io *io, const char *from, const char *to, const struct log_name *last,
                      bool snapshots_first)
{
    struct io_dir_entry *entries = NULL;
    size_t count = 0;
    int error = io_dir_list(io, from, &entries, &count);
    for (int pass = 0; pass < 2; pass++) {
        bool moves_snapshots = (pass == 0) == snapshots_first;
        for (size_t i = 0; i < count && !error; i++) {
            char old_path[LOG_PATH_MAX], new_path[LOG_PATH_MAX];
            struct log_name name;
            if (!is_old_data(&entries[i], last, &name) || name.is_image != moves_snapshots) continue;
            log_name_write(&name, from, old_path);
            log_name_write(&name, to, new_path);
            error = io_file_rename_new(io, old_path, new_path);
        }
    }
    io_dir_free(entries, count);
    return error;
}

#define DIR_MAX   (LOG_PATH_MAX / 2 + 64)
#define ASIDE_MAX (DIR_MAX + sizeof LOG_FOLDER)

/* Makes `dir`, and in it the data directory `aside`. 0 or -errno. */
static int make_directories(struct io *io, const char *folder, uint32_t run, char dir[DIR_MAX],
                            char aside[ASIDE_MAX])
{
    snprintf(dir, DIR_MAX, "%s/" LOG_SET_ASIDE "%lld-%08x", folder, (long long)(io_realtime_us(io) / 1000000),
             run);
    snprintf(aside, ASIDE_MAX, "%s/" LOG_FOLDER, dir);
    int error = io_dir_make(io, dir);
    return error ? error : io_dir_make(io, aside);
}

static void set_aside(struct io *io, const struct node *node)
{
    const struct log_name *last = &node->found->place.segment;
    const char *folder = node->log->folder;
    char dir[DIR_MAX], aside[ASIDE_MAX], line[LINE_MAX_BYTES];
    int error = make_directories(io, folder, last->run, dir, aside);
    if (!error) error = move_files(io, folder, aside, last, true);
    if (error) {
        move_files(io, aside, folder, last, false);
        snprintf(
            line, sizeof line,
            "Persistence is off, but %.800s has a WAL from an earlier run. It was loaded, and could not be "
            "set aside: %s. Every start will load this old data again until you move it away",
            folder, strerror(-error));
    } else {
        snprintf(
            line, sizeof line,
            "Persistence is off, but there was a WAL from an earlier run. It was loaded this once and set "
            "aside in %.1200s; the next start will not load it. To keep the data, run SAVE or CONFIG SET "
            "appendonly yes, or start with that directory as `dir` and `appendonly yes`",
            dir);
    }
    if (node->host.log) node->host.log(node->host.context, CONFIG_LOG_WARNING, line);
}

/* Newest first: after a crash, a run without its first segment would seem to have lost a snapshot. */
static int move_orphans(struct io *io, const char *folder, char dir[DIR_MAX])
{
    struct io_dir_entry *entries = NULL;
    size_t count = 0;
    char aside[ASIDE_MAX] = "";
    int error = io_dir_list(io, folder, &entries, &count);
    for (size_t i = count; !error && i-- > 0;) {
        char old_path[LOG_PATH_MAX], new_path[LOG_PATH_MAX];
        struct log_name name;
        if (!log_name_read(entries[i].name, &name) || name.is_new || name.is_image) continue;
        if (!aside[0]) error = make_directories(io, folder, name.run, dir, aside);
        log_name_write(&name, folder, old_path);
        log_name_write(&name, aside, new_path);
        if (!error) error = io_file_rename_new(io, old_path, new_path);
    }
    io_dir_free(entries, count);
    return error;
}

void persist_set_aside_orphans(struct node *node)
{
    if (!node->log || !node->found->has_orphans || !node->host.process_of) return;
    if (belongs_to_another_server(node)) return; /* which is writing its first snapshot */
    char dir[DIR_MAX] = "", line[LINE_MAX_BYTES];
    int error = move_orphans(shard_io(node->shards[0]), node->log->folder, dir);
    snprintf(line, sizeof line,
             "%.700s has WAL segments but no snapshot, so they are not loaded: the server stopped before its "
             "first snapshot was complete, or the snapshot was deleted. %s%.700s. %s",
             node->log->folder, error ? "They could not be set aside: " : "They were set aside in ",
             error ? strerror(-error) : dir,
             error ? "The next snapshot will delete them"
                   : "If you have the snapshot, add it to them and start with that directory as `dir`; "
                     "otherwise delete the directory");
    if (node->host.log) node->host.log(node->host.context, CONFIG_LOG_WARNING, line);
}

void persist_loaded(struct shard *shard)
{
    struct node *node = shard_node(shard);
    if (!node->log || !node->found->count || !node->host.process_of) return;
    if (atomic_fetch_add(&node->found->shards_loaded, 1) + 1 < node->loading.shards) return;
    if (belongs_to_another_server(node)) return;
    if (persist_is_on(shard_config(shard)))
        redis_files_rename(node, shard_io(shard));
    else if (is_wal(shard_io(shard), node))
        set_aside(shard_io(shard), node);
}
