/* Stores the member table, and before it the small files that a start reads beside it. */
#include "cluster/internal.h"

#include <stdio.h>

#include "base/mutant.h"
#include "persist/archive/timeline.h"
#include "persist/wal/folder.h"

#define RETRY_US 1000000

struct stored_table {
    struct state_write write;
    int64_t retry_us;
    char directory[LOG_PATH_MAX], path[LOG_PATH_MAX];
    bool makes_directory; /* without a WAL, nothing else does before the first snapshot */
    uint64_t timeline;
    struct wholeness_record record;
    size_t len;
    uint8_t bytes[MEMBER_TABLE_BYTES_MAX];
    /* It never runs beside a `write` that has a timeline, so an old timeline cannot replace a new one. */
    struct timeline_change {
        struct state_write write;
        char directory[LOG_PATH_MAX];
        uint64_t timeline;
        bool merges;
        timeline_changed *done;
    } change;
};

static int write_files(struct io *io, struct io_file_job *job)
{
    const struct stored_table *own = OWNER_OF(job, struct stored_table, write.job);
    if (own->makes_directory) io_dir_make(io, own->directory); /* a failure shows below */
    int error = own->timeline ? word_file_store(io, own->directory, WORD_FILE_TIMELINE, own->timeline) : 0;
    if (!error) error = wholeness_store(io, own->directory, &own->record);
    return error ? error : io_file_store_atomic(io, own->path, own->bytes, own->len);
}

static void note_written(struct cluster_thread *t, int error)
{
    t->has_unsaved_table |= error != 0;
    t->stored_table->retry_us = error ? t->now_us + RETRY_US : 0;
}

void cluster_save_table(struct cluster_thread *t)
{
    struct stored_table *own = t->stored_table;
    cluster_take_table_path(t);
    if (!t->has_unsaved_table || own->write.is_running || !cluster_find_directory(t, own->directory)) return;
    if (own->change.write.is_running || identity_lacks_share(t)) return;
    if (t->status->state == MEMBERSHIP_LOADING || (t->now_us < own->retry_us && !t->stop_us)) return;
    /* Gossip may have brought back the entry of an earlier start, which home_disk_load() would misread. */
    if (t->status->table.entries[t->shared->node].origin != t->status->origin &&
        !MUTANT(saved_table_names_earlier_start))
        return;
    snprintf(own->path, sizeof own->path, "%s", t->table_path);
    own->makes_directory = !atomic_load(&t->shared->is_logged);
    own->timeline = atomic_load(&t->shared->timeline);
    own->record = t->wholeness.record;
    own->len = member_table_encode(&t->status->table, own->bytes);
    own->write.job.run = write_files;
    own->write.done = note_written;
    t->has_unsaved_table = false;
    state_write_begin(t, &own->write);
}

/* ---- a change of the timeline ---- */

static int write_timeline(struct io *io, struct io_file_job *job)
{
    const struct timeline_change *change = OWNER_OF(job, struct timeline_change, write.job);
    io_dir_make(io, change->directory); /* the next call reports a failure */
    return word_file_store(io, change->directory, WORD_FILE_TIMELINE, change->timeline);
}

static void end_links(struct cluster_thread *t)
{
    for (struct cluster_link *link = t->links; link; link = link->next)
        if (link->id) link_fail(link, CAUSE_NETWORK);
}

static void end_change(struct cluster_thread *t, int error)
{
    const struct timeline_change *change = &t->stored_table->change;
    const uint64_t former = atomic_load(&t->shared->timeline);
    if (!error) {
        atomic_store(&t->shared->timeline, change->timeline);
        end_links(t); /* they were greeted with the former one */
    }
    change->done(t, former, error);
}

bool cluster_change_timeline(struct cluster_thread *t, uint64_t timeline, bool merges, timeline_changed *done)
{
    struct stored_table *own = t->stored_table;
    struct timeline_change *change = &own->change;
    if (change->write.is_running || (own->write.is_running && own->timeline)) return false;
    change->timeline = timeline;
    change->merges = merges;
    change->done = done;
    change->write.job.run = write_timeline;
    change->write.done = end_change;
    if (!cluster_find_directory(t, change->directory))
        end_change(t, 0);
    else
        state_write_begin(t, &change->write);
    if (cluster_is_between_timelines(t)) end_links(t);
    return true;
}

bool cluster_is_between_timelines(const struct cluster_thread *t)
{
    return t->stored_table->change.write.is_running && !t->stored_table->change.merges;
}

const struct cluster_protocol stored_table_protocol = {PROTOCOL_STATE(stored_table)};
