/* The stored timeline (persist/archive/timeline.h), which is the cluster's ID (identity/identity.h). */
#include "cluster/internal.h"

#include <stdio.h>

#include "persist/archive/timeline.h"
#include "persist/wal/folder.h"

bool cluster_find_directory(const struct cluster_thread *t, char *directory)
{
    if (!t->table_path || !atomic_load(&t->shared->is_stored)) return false;
    snprintf(directory, LOG_PATH_MAX, "%.*s", (int)(strrchr(t->table_path, '/') - t->table_path),
             t->table_path);
    return true;
}

void cluster_load_timeline(struct cluster_thread *t)
{
    char directory[LOG_PATH_MAX];
    uint64_t timeline = 0;
    const int error = cluster_find_directory(t, directory)
                          ? word_file_load(t->io, directory, WORD_FILE_TIMELINE, &timeline)
                          : 0;
    if (error)
        cluster_say(t, CONFIG_LOG_WARNING,
                    "Cannot read %.300s/timeline: %s. It has the cluster's ID, so members will refuse "
                    "this one. Copy the file from one of them",
                    directory, strerror(-error));
    atomic_store(&t->shared->timeline, timeline);
}
