/* Shipping. Each interval is a *round*: the log is synced, what is new in it becomes parts, and these go out
 * with the next manifest, in one request. When the recent manifests have an object's worth of parts, or are
 * many or old, the parts go out once more, as a pack.
 *
 * An image is shipped beside that, by a task of its own: the one that a chain begins with, and later a fresh
 * one when the log has outgrown the last, or that is a day old. Other images of the node stay at home.
 *
 * Whatever is wrong with the node's own files ends the chain, and another one begins with a later image. */
#include "persist/archive/internal.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <zstd.h>

#include "base/check.h"
#include "base/mutant.h"

#define LEVEL          1
#define ENVELOPE       sizeof(struct manifest_envelope)
#define RECENT_MAX     300 /* manifests that a restore has to read */
#define IMAGE_AGE_US   INT64_C(86400000000)
#define ASK_INTERVALS  5 /* between two images that it asks for */
#define LATE_INTERVALS 5 /* behind: before that it is no reason for a disk to be full */
#define ROOM_SEGMENTS  8 /* that have to fit on the disk, beside two images */

/* ---- parts ---- */

static uint64_t object_bytes(const struct archive *a)
{
    return min_u64(a->settings.object_bytes, archive_object_room(a));
}

/* An object ends with the part that makes it full, so a part is a fraction of its room. */
static uint64_t part_bytes(const struct archive *a)
{
    return min_u64(min_u64(MANIFEST_PART_MAX, a->settings.object_bytes), archive_object_room(a) / 4);
}

/* For a buffer that has grown under a larger maxmemory, perhaps that of an earlier writer. */
static void shrink(const struct archive *a, struct task_buffer *buffer)
{
    uint8_t *smaller = buffer->room / 2 > archive_object_room(a) ? realloc(buffer->bytes, ENVELOPE) : NULL;
    if (smaller) *buffer = (struct task_buffer){smaller, ENVELOPE, ENVELOPE};
}

enum added { ADDED, ADDED_NOTHING /* the file is not what it was */, ADDED_QUITS };

/* The next bytes of the task's file, but none behind `end`, become a part at the end of `object`. */
static enum added add_part(struct task *task, struct walk *walk, uint64_t end, uint64_t chain,
                           struct task_buffer *object)
{
    struct archive *a = task->archive;
    const struct log_name *file = &walk->file;
    size_t len = (size_t)min_u64(end - walk->at, part_bytes(a));
    struct manifest_part part = {chain,          file->number, file->before,  file->run,
                                 file->is_image, walk->at,     (uint32_t)len, 0};
    if (!task_reserve(task, &task->plain, len) ||
        !task_reserve(task, object, sizeof part + ZSTD_compressBound(len)))
        return ADDED_QUITS;
    io_file_read(task->file, task->plain.bytes, len, walk->at, task);
    if (task_await_file(task) != (int64_t)len || walk_take(walk, task->plain.bytes, len) < 0)
        return ADDED_NOTHING;
    uint8_t *at = object->bytes + object->len;
    size_t packed;
    while (ZSTD_isError(packed = ZSTD_compressCCtx(task->packer, at + sizeof part, ZSTD_compressBound(len),
                                                   task->plain.bytes, len, LEVEL)))
        if (!task_sleep(task, a->settings.interval_us)) return ADDED_QUITS; /* it has no memory */
    part.packed = (uint32_t)packed;
    memcpy(at, &part, sizeof part);
    object->len += sizeof part + packed;
    a->report.shipped_bytes += len;
    return a->quits ? ADDED_QUITS : ADDED;
}

/* ---- images ---- */

static struct log_name image_name(const struct manifest_image *image)
{
    return (struct log_name){.number = image->number, .run = image->run, .is_image = true};
}

static bool put_image(struct archive *a)
{
    struct upload *upload = &a->upload;
    struct manifest_image *image = &upload->image;
    struct task_buffer *object = &upload->object;
    char name[BUCKET_NAME_MAX];
    object->len = 0;
    if (!task_reserve(&a->imager, object, ENVELOPE)) return false;
    while (upload->walk.at < image->bytes) {
        for (object->len = ENVELOPE; object->len < object_bytes(a) && upload->walk.at < image->bytes;)
            if (!archive_follows(a) ||
                add_part(&a->imager, &upload->walk, image->bytes, image->chain, object) != ADDED)
                return false;
        manifest_data_name(&image->source, image->objects++, name);
        image->packed += object->len;
        if (!task_put(&a->imager, name, object, false)) return false;
    }
    return upload->walk.has_ended;
}

/* The imager. A file that is open stays, though the log removes it. */
static void upload_image(struct archive *a)
{
    struct upload *upload = &a->upload;
    struct log_name name = image_name(&upload->image);
    CHECK(walk_go_to(&upload->walk, &name, 0));
    bool is_done = task_open(&a->imager, &name, IO_FILE_READ) == 0 && put_image(a);
    task_close(&a->imager);
    free(upload->object.bytes);
    upload->object = (struct task_buffer){0};
    upload->state = is_done ? UPLOAD_DONE : UPLOAD_FAILED;
}

/* The log of the next image begins with the next part, or later. */
static void mark_image(struct archive *a, uint64_t number)
{
    const struct manifest_head *head = &a->next.head;
    CHECK(!a->imager.fiber);
    a->upload = (struct upload){.state = UPLOAD_AWAITS_IMAGE,
                                .image = {.chain = head->chain,
                                          .number = number,
                                          .pack = head->packs,
                                          .log_bytes = head->log_bytes,
                                          .log_packed = head->log_packed}};
}

static void ask_image(struct archive *a)
{
    struct log *log = a->log;
    bool is_owed = atomic_load(&log->image_asked) != atomic_load(&log->image_done);
    if (is_owed || (a->asked_us && a->now_us < a->asked_us + ASK_INTERVALS * a->settings.interval_us)) return;
    a->asked_us = a->now_us;
    log_ask_image(log);
}

static bool is_image_due(const struct archive *a)
{
    const struct manifest_head *head = &a->next.head;
    const struct manifest_image *last = manifest_last_image(&a->next);
    uint64_t bytes = head->log_bytes - last->log_bytes;
    int64_t since_ms = archive_time_ms(a) - last->from_ms; /* negative: a clock was wrong */
    int64_t age_us = (int64_t)min_u64(IMAGE_AGE_US, (uint64_t)a->settings.keep_us / 2);
    return (bytes >= last->bytes && bytes >= a->settings.image_after) ||
           head->span_count > MANIFEST_SPANS_MAX / 2 ||
           (head->changed_ms > last->from_ms && since_ms >= age_us / 1000) ||
           since_ms <= -IMAGE_AGE_US / 1000;
}

static void begin_upload(struct archive *a, const struct log_view *view)
{
    struct manifest_image *image = &a->upload.image;
    if (view->image < image->number) {
        ask_image(a);
        return;
    }
    a->self.serial++;
    image->source = a->self;
    image->number = view->image;
    image->run = view->segment.run;
    image->bytes = view->image_bytes;
    image->needs = view->number;
    image->from_ms = archive_time_ms(a);
    if (task_start(&a->imager, upload_image)) a->upload.state = UPLOAD_RUNS;
}

/* ---- chains ---- */

/* The segment of this run with the least number from `number` on. False: there is none. */
static bool find_segment(struct archive *a, uint32_t run, uint64_t number, struct log_name *found)
{
    struct io_dir_entry *entries;
    size_t count, i = 0;
    if (io_dir_list(a->io, a->folder, &entries, &count) != 0) return false;
    while (i < count && !(log_name_read(entries[i].name, found) && !found->is_image && !found->is_new &&
                          found->run == run && found->number >= number))
        i++;
    io_dir_free(entries, count);
    return i < count;
}

static void keep_from(struct archive *a, uint64_t segment)
{
    if (a->sharing.share) return; /* the share decides which segments stay */
    if (atomic_exchange(&a->log->kept_from, segment) != segment) log_wake(a->log);
}

/* The next chain begins with the image `number`, or a later one. `why` NULL: it is no news. */
static void end_chain(struct archive *a, uint64_t number, const char *why)
{
    if (why) {
        archive_fail(a, "%s. Archiving continues with a new snapshot", why);
        archive_warn(a);
    }
    task_close(&a->main);
    archive_step_chain(a, CHAIN_ON_END);
    a->least = number;
    while (a->imager.fiber) task_stand_still(&a->main, INT64_MAX);
    a->upload.state = UPLOAD_NONE;
    keep_from(a, LOG_KEEPS_NOTHING);
}

static void begin_chain(struct archive *a, const struct log_view *view)
{
    struct log_name first;
    if (view->image < a->least) {
        ask_image(a);
        return;
    }
    keep_from(a, view->image);
    if (!find_segment(a, view->segment.run, view->image, &first) || first.number != view->image) {
        end_chain(a, view->image + 1, NULL); /* a newer image has just made it superfluous */
        return;
    }
    a->walk = (struct walk){0};
    CHECK(walk_go_to(&a->walk, &first, 0));
    archive_step_chain(a, CHAIN_ON_BEGIN);
    manifest_next_chain(&a->next);
    mark_image(a, view->image);
}

/* The archive's newest chain goes on, if its last block is in this node's log. */
static void resume_chain(struct archive *a, const struct log_view *view)
{
    const struct walk_point *end = &a->next.head.end;
    const struct log_name name = walk_segment(end);
    struct log_block block;
    if (a->host.standing || a->is_recent_cut || a->chain == CHAIN_DROPPED || !manifest_is_based(&a->next) ||
        end->run != view->segment.run || end->number > a->found_number ||
        task_open(&a->main, &name, IO_FILE_READ) != 0) {
        end_chain(a, 0, NULL);
        return;
    }
    io_file_read(a->main.file, &block, sizeof block, end->block_at, &a->main);
    if (task_await_file(&a->main) != sizeof block || block.crc != end->crc || block.number != end->number) {
        end_chain(a, 0, "The local WAL does not match the archived WAL");
        return;
    }
    a->walk = (struct walk){0};
    walk_resume(&a->walk, end);
    archive_step_chain(a, CHAIN_ON_RESUME);
}

/* ---- the log ---- */

/* The recent parts become a pack. */
static bool merge(struct archive *a)
{
    struct manifest_head *head = &a->next.head;
    const struct manifest_source source = {a->self.term, a->self.life, 0};
    char name[BUCKET_NAME_MAX];
    if (a->recent.len > ENVELOPE) {
        manifest_data_name(&source, head->packs, name);
        if (!manifest_add_pack(&a->next, &source))
            return archive_fail(a,
                                "too many consecutive writers stopped before they had uploaded a snapshot");
        if (MUTANT(manifest_before_pack) && !lead_commit(a)) return false;
        if (!task_put(&a->main, name, &a->recent, false)) return false;
    }
    head->recent = a->stored.number + 1;
    a->told = a->recent.len = ENVELOPE;
    shrink(a, &a->recent);
    shrink(a, &a->object);
    a->merged_us = a->now_us;
    a->is_recent_cut = false;
    return true;
}

static bool is_merge_due(const struct archive *a)
{
    uint64_t manifests = a->stored.number + 1 - a->next.head.recent;
    return a->is_recent_cut || manifests >= RECENT_MAX ||
           (manifests > 1 && a->now_us >= a->merged_us + a->settings.grace_us / 2);
}

/* For its age one image goes in a grace, at most: a wall clock that is wrong for a while takes little. */
static void retain(struct archive *a)
{
    struct manifest *next = &a->next;
    manifest_retain(next, a->settings.keep_images);
    if (next->head.image_count < 2 || a->now_us < a->aged_us + a->settings.grace_us) return;
    a->aged_us = a->now_us;
    if (next->images[1].from_ms <= archive_time_ms(a) - a->settings.keep_us / 1000)
        manifest_retain(next, next->head.image_count - 1u);
}

/* Until a member's own chain has an image, the coverage is that of the state which a restore would give. */
static void update_coverage(struct archive *a)
{
    struct manifest *next = &a->next;
    if (!a->covered_number || !archive_follows(a) || !manifest_is_based(next)) return;
    next->cluster.timeline = next->cluster.writer_timeline;
    next->cluster.has_coverage = a->was_up_to_date = true;
    coverage_copy(&next->coverage, &a->coverage);
}

static bool commit(struct archive *a)
{
    struct manifest *next = &a->next;
    struct upload *upload = &a->upload;
    if (archive_follows(a)) next->head.end = a->walk.whole;
    if (archive_follows(a) && a->walk.whole.number > next->head.reached)
        next->head.reached = a->walk.whole.number;
    if (archive_follows(a) && a->walk.changed_ms) next->head.changed_ms = a->walk.changed_ms;
    bool has_image = upload->state == UPLOAD_DONE && next->head.end.number >= upload->image.needs;
    if (has_image) {
        next->images[next->head.image_count++] = upload->image;
        upload->state = UPLOAD_NONE;
        next->generation = (struct manifest_generation){0};
        atomic_store(&a->sharing.has_generation, false);
        if (a != a->root && !next->share.born_ms) next->share.born_ms = upload->image.from_ms;
    }
    if (archive_follows(a) && manifest_is_based(next)) next->options.acted = next->options.pending;
    update_coverage(a);
    retain(a);
    /* What a damage has left of the recent parts must not pass for the whole of their chain. */
    if (is_merge_due(a) && (!a->is_recent_cut || archive_follows(a) || next->generation.id) && !merge(a))
        return false;
    bool is_news = has_image || memcmp(&next->head, &a->stored.head, sizeof next->head) != 0 ||
                   memcmp(&next->generation, &a->stored.generation, sizeof next->generation) != 0 ||
                   memcmp(&next->options, &a->stored.options, sizeof next->options) != 0 ||
                   memcmp(&next->members, &a->stored.members, sizeof next->members) != 0 ||
                   memcmp(&next->share, &a->stored.share, sizeof next->share) != 0;
    if (!(is_news ? lead_commit(a) : lead_keep(a))) return false;
    if (a->chain == CHAIN_FOLLOWS && next->head.end.segment) keep_from(a, next->head.end.segment);
    return true;
}

/* Where the segment that the walk is in ends; it goes on to the next one if it is there. False: a file is
 * missing. */
static bool find_end(struct archive *a, const struct log_view *view, uint64_t *end)
{
    struct walk *walk = &a->walk;
    struct log_name next;
    while (walk->file.number != view->segment.number) {
        if (!find_segment(a, walk->file.run, walk->file.number + 1, &next)) return false;
        if (walk->at < (*end = next.before)) return true;
        task_close(&a->main);
        if (!walk_go_to(walk, &next, 0)) return false;
    }
    *end = view->bytes;
    return walk->at <= *end;
}

/* All up to the view becomes parts, or the chain ends. */
static bool take_log(struct archive *a, const struct log_view *view)
{
    struct manifest_head *head = &a->next.head;
    struct walk *walk = &a->walk;
    enum added added = ADDED;
    int64_t began_us = a->now_us;
    for (uint64_t end = walk->at; added == ADDED && a->chain == CHAIN_FOLLOWS;) {
        if (walk->at == end && !find_end(a, view, &end)) break;
        if (walk->at == end) return true;
        if (!a->main.file && task_open(&a->main, &walk->file, IO_FILE_READ) != 0) break;
        uint64_t at = walk->at, len = a->recent.len;
        if ((added = add_part(&a->main, walk, end, head->chain, &a->recent)) != ADDED) break;
        log_forget_read(a->log, a->main.file, at, walk->at);
        head->log_bytes += walk->at - at;
        head->log_packed += a->recent.len - len;
        if (a->recent.len < object_bytes(a)) continue;
        if (!merge(a)) return false;
        if (a->now_us < began_us + a->settings.interval_us) continue;
        if (!commit(a)) return false; /* it catches up: the log may let go of what is there */
        began_us = a->now_us;
    }
    if (added == ADDED_QUITS) return false;
    if (a->chain == CHAIN_OVERRUN)
        end_chain(a, 0, NULL);
    else
        end_chain(a, walk->file.number + 1, "A local WAL segment cannot be read");
    return true;
}

/* ---- rounds ---- */

/* Has the log synced all that was changed until now. Returns that epoch; 0: it has not, in time. */
static uint64_t await_sync(struct archive *a)
{
    struct log *log = a->log;
    int64_t until_us = a->now_us + a->settings.interval_us;
    if (archive_is_last(a)) return atomic_load(&log->error) ? 0 : atomic_load(&log->durable);
    uint64_t epoch = log_await(log);
    log_wake(log);
    do atomic_store(&a->root->listens, true);
    while (atomic_load(&log->durable) < epoch && a->now_us < until_us && !archive_is_last(a) &&
           task_wait(&a->main, until_us));
    atomic_store(&a->root->listens, false);
    return atomic_load(&log->durable) >= epoch ? epoch : 0;
}

static bool follow(struct archive *a, const struct log_view *view)
{
    struct upload *upload = &a->upload;
    if (archive_follows(a) && view->segment.run != a->walk.file.run) end_chain(a, 0, NULL);
    if (upload->state == UPLOAD_FAILED && !manifest_is_based(&a->next))
        end_chain(a, upload->image.number + 1,
                  view->image > upload->image.number ? NULL : "A local snapshot cannot be read");
    if (upload->state == UPLOAD_FAILED) upload->state = UPLOAD_NONE;
    if (!archive_follows(a)) begin_chain(a, view);
    if (!archive_follows(a)) return true;
    if (upload->state == UPLOAD_NONE && is_image_due(a) && !atomic_load(&a->root->stop))
        mark_image(a, a->walk.file.number + 1);
    if (upload->state == UPLOAD_AWAITS_IMAGE) begin_upload(a, view);
    return take_log(a, view);
}

/* Somebody may have emptied the bucket, or given it a rule that lets objects expire, the oldest first. The
 * newest image stays in the manifest until there is another one: nobody may take the archive for empty. */
static bool check_bucket(struct archive *a)
{
    struct manifest *next = &a->next;
    char name[BUCKET_NAME_MAX];
    bool is_witnessed, has_image = !next->head.image_count;
    uint64_t failures = bucket_stats(a->bucket)->failures;
    if (a->now_us < a->checked_us + a->settings.grace_us / 2 && failures == a->checked_failures) return true;
    a->checked_failures = failures;
    a->checked_us = a->now_us;
    if (a != a->root && !share_mark(a)) return false;
    if (!lead_is_witnessed(&a->main, &is_witnessed) || (!is_witnessed && !lead_outlive(a))) return false;
    a->witness = a->stored.number;
    while (!has_image) {
        has_image = manifest_image_generation(&next->images[0]) != 0; /* each share checks itself */
        if (has_image) break;
        manifest_data_name(&next->images[0].source, 0, name);
        if (!task_probe(&a->main, name, &has_image)) return false;
        if (has_image || next->head.image_count == 1) break;
        archive_fail(a,
                     "%s was deleted from the bucket, so the oldest snapshot can no longer be restored. "
                     "Check the bucket's lifecycle rules",
                     name);
        archive_warn(a);
        manifest_retain(next, next->head.image_count - 1u);
    }
    if (is_witnessed && (has_image || !manifest_is_based(next))) return true;
    end_chain(a, 0,
              "Objects that the archive's newest state needs were deleted from the bucket (check its "
              "lifecycle rules)");
    a->is_recent_cut = true; /* for readers, perhaps */
    return true;
}

void ship_note_standing(struct archive *a, const struct archive_standing *standing)
{
    a->next.head.lineage = standing->lineage;
    a->next.head.flags = standing->is_cut_off ? MANIFEST_CUT_OFF : 0;
    a->next.cluster.writer_timeline = standing->timeline;
    if (a == a->root)
        a->next.members =
            (struct manifest_members){standing->members | standing->presumed, standing->removed};
}

static bool is_no_longer_whole(const struct archive *a)
{
    if (!a->host.standing) return false;
    const struct archive_standing standing = member_standing(a);
    return standing.is_ready && (standing.has_factor || !standing.serves_all);
}

/* A member ships nothing before it serves. Its vectors are read after the view, so they cover all in it. Only
 * if it still serves all partitions after the view is that certain to contain no DROP record. */
static bool view_as_member(struct archive *a, const struct archive_standing *standing, struct log_view *view)
{
    if (!standing->is_ready || !member_standing(a).serves_all ||
        (standing->has_factor && !archive_follows(a))) {
        view->number = 0;
        return true;
    }
    ship_note_standing(a, standing);
    if (!view->number || view->number == a->covered_number) return true;
    const struct member_vectors *vectors = member_read_vectors(a, standing);
    if (!vectors) return false;
    coverage_make(vectors, &a->coverage);
    a->covered_number = view->number;
    return true;
}

/* A member that does not reach the home ships on, but without the writes to home keys. */
static int64_t find_home_lag_us(const struct archive *a)
{
    if (!a->root->host.standing) return 0;
    if (MUTANT(archive_hides_home_lag)) return 0;
    const int64_t complete_us = member_standing(a).complete_us;
    const int64_t since_us = complete_us ? complete_us : a->root->began_us;
    return since_us < a->now_us ? a->now_us - since_us : 0;
}

static bool ship_round(struct archive *a, bool *is_first)
{
    struct archive_report *report = &a->report;
    struct log_view view;
    int64_t began_us = a->now_us, began_ms = archive_time_ms(a);
    struct archive_standing standing = {0};
    if (a->host.standing) standing = a->host.standing(a->host.context); /* before the sync */
    const int64_t home_lag_us = find_home_lag_us(a);
    a->is_shipped = false;
    uint64_t epoch = await_sync(a);
    int error = atomic_load(&a->log->error);
    if (error && error != a->log_error) {
        archive_fail(a, "Archiving is paused because the WAL in %.500s failed: %s", a->folder,
                     strerror(-error));
        archive_warn(a);
    }
    a->log_error = error;
    log_view(a->log, &view);
    if (a->host.standing && !view_as_member(a, &standing, &view)) return false;
    if (a != a->root) share_note_held(a);
    if (*is_first && a->root->host.standing && !epoch) view.number = 0;
    if (view.number && *is_first) {
        if (a->next.head.ticket != a->ticket) a->next.head.reached = 0;
        a->next.head.ticket = a->ticket; /* what it has restored is loaded */
        resume_chain(a, &view);
    }
    *is_first &= !view.number;
    if (MUTANT(covered_too_early) && manifest_is_based(&a->stored)) report->covered_epoch = epoch;
    if (!check_bucket(a) || (view.number && !follow(a, &view)) || !commit(a)) return false;
    a->is_shipped = view.number && epoch && archive_follows(a) && manifest_is_based(&a->stored);
    if (a->is_shipped) {
        report->covered_us = began_us;
        report->covered_ms = began_ms;
        report->covered_epoch = epoch;
        report->home_lag_us = home_lag_us;
    }
    return true;
}

static bool ship_rounds(struct archive *a)
{
    for (bool is_first = true, was_overrun = false;;) {
        bool is_last = archive_is_last(a);
        int64_t next_us = a->now_us + a->settings.interval_us;
        const bool has_to_end = is_no_longer_whole(a);
        if (!ship_round(a, &is_first)) return false;
        if (has_to_end) return true;
        bool awaits_base =
            archive_follows(a) && !manifest_is_based(&a->stored) && a->upload.state != UPLOAD_FAILED;
        if (a->chain == CHAIN_DROPPED && is_last && !was_overrun) {
            was_overrun = true; /* there is no next interval for the new chain */
            continue;
        }
        if (is_last && !awaits_base) return true;
        /* A chain is of use as soon as its image is there. */
        while (a->now_us < next_us && archive_is_last(a) == is_last &&
               !(awaits_base && a->upload.state == UPLOAD_DONE))
            if (!task_wait(&a->main, next_us)) return false;
    }
}

void ship_begin(struct archive *a)
{
    archive_enter(a, ARCHIVE_SHIPS);
    a->merged_us = a->checked_us = a->aged_us = a->now_us;
    a->covered_number = 0;
}

bool ship_idle(struct archive *a)
{
    return check_bucket(a) && commit(a);
}

bool ship_run(struct archive *a)
{
    ship_begin(a);
    bool has_ended = ship_rounds(a);
    a->is_shipped &= has_ended && archive_is_last(a);
    end_chain(a, 0, NULL);
    return has_ended;
}

/* ---- what the log keeps ---- */

/* Of the segments from `end` on. */
static void weigh(struct archive *a, const struct log_view *view, const struct walk_point *end)
{
    struct archive_report *report = &a->report;
    struct io_dir_entry *entries;
    struct log_name name;
    size_t count;
    report->held_bytes = 0;
    report->lag_bytes = view->bytes;
    if (end->segment != view->segment.number && io_dir_list(a->io, a->folder, &entries, &count) == 0) {
        for (size_t i = 0; i < count; i++) {
            if (!log_name_read(entries[i].name, &name) || name.is_image || name.is_new ||
                name.run != view->segment.run || name.number < end->segment ||
                name.number > view->segment.number)
                continue;
            if (name.number > end->segment) report->lag_bytes += name.before;
            if (name.number < view->image) report->held_bytes += entries[i].bytes;
        }
        io_dir_free(entries, count);
    }
    report->lag_bytes -= min_u64(report->lag_bytes, end->bytes);
    if (a->upload.state == UPLOAD_RUNS && !manifest_is_based(&a->stored))
        report->lag_bytes += a->upload.image.bytes - a->upload.walk.at;
}

void ship_watch(struct archive *a)
{
    struct archive_report *report = &a->report;
    struct log_view view;
    log_view(a->log, &view);
    if (!view.number || report->state == ARCHIVE_STANDS_BY || report->state == ARCHIVE_READ_ONLY) {
        report->lag_bytes = report->held_bytes = 0;
        return;
    }
    uint64_t kept_from = atomic_load(&a->log->kept_from);
    struct walk_point end = a->stored.head.end;
    if (end.run != view.segment.run || end.segment != kept_from)
        end = (struct walk_point){.segment = min_u64(kept_from, view.image)};
    weigh(a, &view, &end);
    if (!report->held_bytes || kept_from == LOG_KEEPS_NOTHING ||
        a->now_us < report->covered_us + LATE_INTERVALS * a->settings.interval_us)
        return;
    bool is_much = a->settings.backlog_bytes && report->held_bytes > a->settings.backlog_bytes;
    int64_t room = (int64_t)(2 * view.image_bytes + ROOM_SEGMENTS * view.segment_bytes);
    if (!is_much && io_disk_free(a->io, a->folder) >= room) return;
    archive_say(a, CONFIG_LOG_WARNING,
                "Dropping %.1f MB of WAL that is not yet archived, because %s. Archiving continues with a "
                "new snapshot, and the archive will have a gap",
                (double)report->held_bytes / 1e6,
                is_much ? "the backlog exceeds archive-backlog-size" : "the disk is nearly full");
    archive_step_chain(a, CHAIN_ON_OVERRUN);
    keep_from(a, LOG_KEEPS_NOTHING);
}
