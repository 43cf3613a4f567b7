/* Only nodes of one timeline link (persist/archive/timeline.h). A node without data joins any. */
#include "cluster/internal.h"

#include <stdio.h>

#include "base/moment.h"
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
                    "Cannot read %.300s/timeline: %s. Members that were restored with restore-at will refuse "
                    "this one. Copy the file from one of them",
                    directory, strerror(-error));
    atomic_store(&t->shared->timeline, timeline);
}

bool cluster_save_timeline(struct cluster_thread *t)
{
    char directory[LOG_PATH_MAX];
    const uint64_t timeline = atomic_load(&t->shared->timeline);
    return !timeline || !cluster_find_directory(t, directory) ||
           word_file_store(t->io, directory, WORD_FILE_TIMELINE, timeline) == 0;
}

/* Its report is a moment old, so it must not have received anything either. */
static bool is_blank(const struct cluster_thread *t)
{
    if (atomic_load(&t->shared->timeline) || !t->own->report || t->exchanges) return false;
    for (const struct replog *log = t->all_logs; log; log = log->next)
        if (log->received && log != t->own) return false;
    const uint64_t messages = atomic_load(&t->shared->early_messages); /* they are no data */
    if (t->own->received && (!messages || t->own->entries > messages)) return false;
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (t->own->report->parts[p].seen.len) return false;
    return true;
}

void cluster_greet_timeline(const struct cluster_thread *t, struct link_greeting *greeting)
{
    greeting->timeline = atomic_load(&t->shared->timeline);
    greeting->is_blank = is_blank(t);
}

/* All its links have been greeted with the old timeline, and start again. */
static void adopt(struct cluster_thread *t, uint64_t timeline)
{
    char time[MOMENT_TEXT_MAX];
    cluster_say(t, CONFIG_LOG_NOTICE, "Joining a cluster that was restored to %s",
                moment_write(timeline_restore_ms(timeline), time));
    atomic_store(&t->shared->timeline, timeline);
    t->has_unsaved_table = true;
    cluster_save_table(t);
    for (struct cluster_link *link = t->links; link; link = link->next) link_fail(link, CAUSE_NETWORK);
}

bool cluster_check_timeline(struct cluster_link *link)
{
    struct cluster_thread *t = link->thread;
    const uint64_t own = atomic_load(&t->shared->timeline);
    const uint64_t theirs = link->theirs.timeline;
    char time[MOMENT_TEXT_MAX];
    if (theirs == own) return true;
    if (is_blank(t))
        adopt(t, theirs);
    else if (theirs && (!own || timeline_is_later(theirs, own)))
        cluster_complain(t,
                         "Node %u is not linked: it was restored to %s with restore-at, and this node's data "
                         "would undo that. To join it, stop this node and empty its data directory",
                         link->theirs.node, moment_write(timeline_restore_ms(theirs), time));
    else if (!link->theirs.is_blank)
        cluster_complain(t,
                         "Node %u is not linked: this node was restored to %s with restore-at, and that "
                         "node's data would undo it. Stop that node and empty its data directory",
                         link->theirs.node, moment_write(timeline_restore_ms(own), time));
    link_fail(link, CAUSE_NETWORK);
    return false;
}
