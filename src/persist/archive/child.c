/* The root's children, which work on shares. See internal.h. */
#include "persist/archive/internal.h"

#include <stdlib.h>
#include <zstd.h>

bool child_equip(struct archive *a)
{
    struct task *tasks[] = {&a->main, &a->imager, &a->sweeper};
    for (size_t i = 0; i < ARRAY_LEN(tasks); i++) tasks[i]->archive = tasks[i]->call.archive = a;
    for (int i = 0; i < ARCHIVE_WINDOW; i++) a->fetch.calls[i].archive = a;
    a->mark.deletion.archive = a;
    io_entropy(a->io, &a->self.life, sizeof a->self.life);
    a->main.packer = ZSTD_createCCtx();
    a->imager.packer = ZSTD_createCCtx();
    a->unpacker = ZSTD_createDCtx();
    return a->main.packer && a->imager.packer && a->unpacker;
}

void child_unequip(struct archive *a)
{
    task_free(&a->main);
    task_free(&a->imager);
    task_free(&a->sweeper);
    for (int i = 0; i < ARCHIVE_WINDOW; i++) call_prepare(&a->fetch.calls[i], BUCKET_GET, "");
    ZSTD_freeDCtx(a->unpacker);
    merge_destroy(a->merge);
    outline_destroy(a->outline);
    buffer_free(&a->exported);
    free(a->recent.bytes);
    free(a->object.bytes);
    free(a->blocks.bytes);
    free(a->mark.entries);
    free(a->upload.object.bytes);
}

static void run_job(struct archive *a)
{
    archive_enter_job(a, a->job(a) ? JOB_SUCCEEDED : JOB_FAILED);
    restore_abandon_file(a);
    if (a->job_state == JOB_FAILED && !a->quits && a == a->root->sharing.share) archive_give_up(a);
}

struct archive *child_start(struct archive *a, struct share_id id, bool (*job)(struct archive *a))
{
    struct archive *child = calloc(1, sizeof *child);
    if (!child) return NULL;
    child->root = a;
    child->id = id;
    child->job = job;
    child->io = a->io;
    child->host = a->host;
    child->host.standing = NULL; /* it writes its share as a standalone node would */
    child->log = a->log;
    child->bucket = a->bucket;
    child->fibers = a->fibers;
    memcpy(child->folder, a->folder, sizeof child->folder);
    child->settings = a->settings;
    child->has_data = archive_start(a) != ARCHIVE_START_WAITS;
    child->found_number = a->found_number;
    child->ticket = a->ticket;
    child->quits = a->quits;
    child->now_us = child->progress_us = a->now_us;
    child->report.covered_us = a->report.covered_us;
    if (!child_equip(child) || !task_start(&child->main, run_job)) child_destroy(&child);
    return child;
}

bool child_has_ended(const struct archive *child)
{
    return !child->main.fiber && !child->imager.fiber && !child->sweeper.fiber;
}

void child_destroy(struct archive **child)
{
    if (*child) child_unequip(*child);
    free(*child);
    *child = NULL;
}

void child_move(struct archive *child, struct share_id id)
{
    CHECK(child != child->root && !child->self.term);
    child->id = id;
    child->stored.number = 0;
    child->stored.head = (struct manifest_head){0};
    child->stored.share = (struct manifest_share){0};
    child->recent.len = child->told = 0;
}

bool child_visit(struct archive *a, bool (*job)(struct archive *a))
{
    struct archive *visitor = a->sharing.visitor = child_start(a, (struct share_id){0}, job);
    bool has_lease = true;
    if (!visitor) return archive_fail(a, "out of memory");
    while (!child_has_ended(visitor)) {
        task_stand_still(&a->main, a->now_us + a->settings.interval_us);
        if (!a->self.term || a->quits || lead_keep(a)) continue;
        has_lease = false;
        visitor->quits = a->looks_again = true;
    }
    const bool has_succeeded = has_lease && visitor->job_state == JOB_SUCCEEDED;
    if (has_lease && !has_succeeded) archive_fail(a, "%s", visitor->why);
    if (visitor->report.state == ARCHIVE_RESTORES) {
        if (a->report.state != ARCHIVE_FENCED) archive_enter(a, ARCHIVE_RESTORES);
        a->report.restores_us = visitor->report.restores_us;
        a->report.restored_bytes = visitor->report.restored_bytes;
        a->report.download_bytes = visitor->report.download_bytes;
    }
    child_destroy(&a->sharing.visitor);
    return has_succeeded;
}
