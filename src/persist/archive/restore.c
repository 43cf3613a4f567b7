/* Restoring: an image and its log become the files that they were, in a folder that holds no data. */
#include "persist/archive/internal.h"

#include <errno.h>
#include <stdio.h>

#include "base/mark.h"
#include "base/moment.h"
#include "persist/wal/one_start.h"

static bool disk_fails(struct archive *a, int64_t error)
{
    return archive_fail(a, "%.500s: %s", a->folder, strerror((int)-error));
}

/* What a restore has left that did not come to its end. */
bool restore_clear(struct archive *a)
{
    struct io_dir_entry *entries;
    struct log_name name;
    char path[LOG_PATH_MAX];
    size_t count;
    int error = io_dir_list(a->io, a->folder, &entries, &count);
    if (error) return disk_fails(a, error);
    for (size_t i = 0; i < count && !error; i++) {
        snprintf(path, sizeof path, "%s/%s", a->folder, entries[i].name);
        if (log_name_read(entries[i].name, &name)) error = io_file_remove(a->io, path);
    }
    io_dir_free(entries, count);
    return !error || disk_fails(a, error);
}

/* The imager's job during a restore: the disk works while the download goes on. */
static void sync_in_background(struct archive *a)
{
    MARK("restore.background_sync");
    a->sync_bytes = a->written_bytes;
    io_file_sync(a->main.file, &a->imager);
    const int64_t error = task_await_file(&a->imager);
    if (error) a->sync_error = error; /* a later sync would not report it again */
    if (!error && a->opened.is_image) restored_files_note_sync(&a->root->restored, a->sync_bytes);
}

static void await_background_sync(struct archive *a)
{
    while (a->imager.fiber) task_stand_still(&a->main, INT64_MAX);
}

bool restore_end_file(struct archive *a)
{
    if (!a->main.file) return true;
    await_background_sync(a);
    if (a->sync_error) return disk_fails(a, a->sync_error);
    io_file_sync(a->main.file, &a->main);
    int64_t synced = task_await_file(&a->main), closed = task_close(&a->main);
    return (!synced && !closed) || disk_fails(a, synced ? synced : closed);
}

void restore_abandon_file(struct archive *a)
{
    await_background_sync(a);
    task_close(&a->main);
}

bool restore_write(struct archive *a, struct log_name name, uint64_t at, const uint8_t *bytes, size_t len)
{
    name.is_new = name.is_image; /* A5 */
    if (!a->main.file || !log_name_same(&name, &a->opened)) {
        if (!restore_end_file(a)) return false;
        a->opened = name;
        a->sync_bytes = 0;
        int64_t error = task_open(&a->main, &name, IO_FILE_WRITE | IO_FILE_CREATE | IO_FILE_TRUNCATE);
        if (error) return disk_fails(a, error);
    }
    io_file_write(a->main.file, &(struct io_slice){bytes, len}, 1, at, &a->main);
    int64_t result = task_await_file(&a->main);
    if (result < 0) return disk_fails(a, result);
    a->written_bytes = at + len;
    if (a->written_bytes >= a->sync_bytes + a->settings.object_bytes && !a->imager.fiber)
        task_start(&a->imager, sync_in_background);
    return true;
}

static bool write_bytes(struct archive *a, const struct walk *walk, uint64_t at, const uint8_t *bytes,
                        size_t len)
{
    if (!restore_write(a, walk->file, at, bytes, len)) return false;
    if (a->outline && !verify_play(a, walk, at, bytes, len)) return false;
    /* What follows the last whole epoch may be overwritten, or never be completed. */
    if (walk->whole.segment != walk->file.number || walk->whole.bytes <= at) return true;
    if (!restored_files_extend(&a->root->restored, (struct restored_file){walk->file, walk->whole.bytes}))
        return archive_fail(a, "out of memory");
    if (a->host.restored_more) a->host.restored_more(a->host.context);
    return true;
}

static bool name_image(struct archive *a, struct log_name name)
{
    char from[LOG_PATH_MAX], to[LOG_PATH_MAX];
    log_name_write(&name, a->folder, to);
    name.is_new = true;
    log_name_write(&name, a->folder, from);
    io_dir_sync(a->io, a->folder, &a->main); /* the segments' names first */
    int64_t error = task_await_file(&a->main);
    if (!error) error = one_start_store(a->io, a->folder, a->log->options);
    if (error) return disk_fails(a, error);
    io_file_rename(a->io, from, to, &a->main);
    error = task_await_file(&a->main);
    return !error || disk_fails(a, error);
}

static bool add_advice(struct archive *a, const char *advice)
{
    size_t len = strlen(a->why);
    snprintf(a->why + len, sizeof a->why - len, ". %s", advice);
    return false;
}

/* At a start, the newest state may be inside a load: the node then keeps clients out, as after a crash. */
static bool needs_ended_load(const struct archive *a)
{
    return a->settings.restore_ms || a->host.end_state;
}

bool restore_begin_outline(struct archive *a)
{
    CHECK(!a->outline);
    if (!needs_ended_load(a) && !a->merge) return true;
    a->outline = outline_create();
    return a->outline || archive_fail(a, "out of memory");
}

bool restore_end_outline(struct archive *a)
{
    const bool is_removed = a->root->sharing.survey.removed >> a->id.node & 1;
    const bool counts = !a->outline || outline_add(&a->outlines, a->outline, is_removed);
    outline_destroy(a->outline);
    a->outline = NULL;
    if (!counts)
        archive_say(a, CONFIG_LOG_NOTICE, "Leaving out the share of node %u, which has left before a LOAD",
                    a->id.node);
    return counts;
}

bool restore_check_loads(struct archive *a)
{
    const struct outline_sum *sum = &a->outlines;
    const bool is_in_load = sum->is_in_load || sum->is_home_in_load;
    if (is_in_load && needs_ended_load(a))
        return archive_fail(
            a, "that state is inside a LOAD, so its data is incomplete. Choose a time before the "
               "load began, or after it ended");
    if (sum->is_mixed && !is_in_load)
        return archive_fail(a,
                            "some shares end before a LOAD and others after it, so the data is incomplete. "
                            "Choose a time before the load began, or one that all members have archived");
    return true;
}

bool restore_fetch(struct archive *a, const struct manifest_image *image, archive_sink *sink)
{
    static const char earlier[] =
        "Try `--restore-at` with an earlier time, which may not need the damaged data";
    enum read_result result = read_image(a, image, sink ? sink : write_bytes);
    if (result != READ_SOUND) return result == READ_DAMAGED && add_advice(a, earlier);
    result = read_log(a, image, a->settings.restore_ms, UINT64_MAX, sink ? sink : write_bytes);
    if (result != READ_DAMAGED) return result == READ_SOUND;
    if (a->walk.whole.number < image->needs) return add_advice(a, earlier);
    if (!a->settings.repairs)
        return add_advice(a, "Start with `--repair yes` to discard the WAL from there on");
    archive_say(a, CONFIG_LOG_WARNING, "The archive is damaged: %s. Restoring without the rest of the WAL",
                a->why);
    return true;
}

/* The folder has the last writer's ticket, too: manifests keep that until this node has loaded the data. */
static bool store_tickets(struct archive *a)
{
    if (a->settings.is_read_only) return true;
    const struct ticket last = {a->stored.head.ticket, a->stored.head.reached};
    a->root->tickets = (struct tickets){last.id != a->ticket, {last}};
    return lead_store_ticket(a);
}

bool restore_commit(struct archive *a, struct log_name snapshot)
{
    if (!store_tickets(a) || !lead_store_timeline(a) || !name_image(a, snapshot)) return false;
    a->report.restore_bytes = a->report.restored_bytes;
    a->report.downloaded_bytes = a->report.download_bytes;
    return true;
}

/* Between the end of a chain and the next one's image. */
static bool is_in_gap(struct archive *a, const struct manifest_image *image)
{
    char from[MOMENT_TEXT_MAX], to[MOMENT_TEXT_MAX];
    if (!image->last || a->settings.restore_ms <= image->until_ms) return false;
    bool is_last = image == manifest_last_image(&a->stored);
    archive_fail(
        a,
        "the archive has a gap from %s until %s: either nothing changed, or the changes were not archived. "
        "To restore the last state before the gap, pass the first of these times to `%s`",
        moment_write(image->until_ms, from), is_last ? "now" : moment_write(image[1].from_ms, to),
        a->host.end_state ? "LOAD STAGE ARCHIVE" : "--restore-at");
    return true;
}

const struct manifest_image *restore_choose(struct archive *a)
{
    char text[MOMENT_TEXT_MAX];
    const struct manifest_image *image = manifest_last_image(&a->stored);
    int64_t at_ms = a->settings.restore_ms;
    while (image && at_ms && image->from_ms > at_ms) image = image > a->stored.images ? image - 1 : NULL;
    if (!a->stored.head.image_count)
        archive_fail(a, "the archive contains no snapshot");
    else if (!image)
        archive_fail(a, "the earliest restorable time is %s",
                     moment_write(a->stored.images[0].from_ms, text));
    return image && !is_in_gap(a, image) ? image : NULL;
}

void restore_add_to_total(const struct archive *a, const struct manifest_image *image,
                          struct archive_report *to)
{
    const struct manifest_head *head = &a->stored.head;
    const bool is_last = image == manifest_last_image(&a->stored);
    to->restore_bytes += image->bytes + (is_last ? head->log_bytes : image[1].log_bytes) - image->log_bytes;
    to->download_bytes +=
        image->packed + (is_last ? head->log_packed : image[1].log_packed) - image->log_packed;
}

bool restore_run(struct archive *a)
{
    char text[MOMENT_TEXT_MAX];
    const struct manifest_image *chosen = restore_choose(a);
    if (!chosen) return false;
    const struct manifest_image image = *chosen;
    if (manifest_image_generation(&image))
        return regroup_fetch_all(a, manifest_image_generation(&image)) &&
               restore_commit(a, a->sharing.snapshot);
    restore_add_to_total(a, chosen, &a->report);
    status_begin_restore(a);
    archive_say(a, CONFIG_LOG_NOTICE,
                "Restoring from the archive: %.1f MB (%.1f MB to download), with the snapshot of %s",
                (double)a->report.restore_bytes / 1e6, (double)a->report.download_bytes / 1e6,
                moment_write(image.from_ms, text));
    bool is_here = restore_clear(a) && restore_begin_outline(a) && restore_fetch(a, &image, NULL) &&
                   restore_end_outline(a) && restore_check_loads(a) && restore_end_file(a);
    restore_abandon_file(a);
    if (!is_here ||
        !restore_commit(a, (struct log_name){.number = image.number, .run = image.run, .is_image = true}))
        return false;
    a->found_number = a->walk.whole.number;
    archive_say(a, CONFIG_LOG_NOTICE, "Restored in %.3f seconds: the WAL ends at %s",
                (double)(a->now_us - a->report.restores_us) / 1e6, moment_write(a->walk.whole.time_ms, text));
    return true;
}
