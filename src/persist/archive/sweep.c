/* Deleting: once a grace, what was of no use one grace ago (A6). Who reads an older manifest has that long.
 *
 * No clock of anybody else counts. What is of no use never is again: writers of earlier terms cannot name
 * anything any more, this one knows what it has not named yet, and later ones begin with what it has named.
 * So it is safe even if this process has been fenced, and does not know. That the bucket still holds this
 * archive, and no other one with the same numbers, the witness shows (lead_is_witnessed). */
#include "persist/archive/internal.h"

#include <stdlib.h>

#include "base/mutant.h"

#define REFUSED_MAX    1000 /* deletions in one folder and sweep */
#define MANIFESTS_KEPT 8    /* a listing may leave some out */

static bool is_garbage(const struct sweep_mark *mark, const char *name)
{
    const struct manifest *manifest = &mark->manifest;
    struct manifest_source source;
    uint64_t number = manifest_read_name(name), index;
    if (number) return number < manifest->head.recent && number + MANIFESTS_KEPT <= manifest->number;
    if (!manifest_read_data_name(name, &source, &index) || manifest_refers_to(manifest, &source, index))
        return false;
    if (source.term != mark->next.term) return source.term < mark->next.term && !MUTANT(orphans_stay);
    return source.serial ? source.serial < mark->next.serial + MUTANT(deletes_image_under_way)
                         : index < manifest->head.packs;
}

/* Each is tried once. False: the rest has to wait for the next sweep. */
static bool sweep_page(struct archive *a, const struct bucket_entry *entries, size_t count)
{
    struct sweep_mark *mark = &a->mark;
    struct call *call = &mark->deletion;
    for (size_t i = 0; i < count; i++) {
        if (!is_garbage(mark, entries[i].name) || manifest_read_name(entries[i].name) >= a->witness) continue;
        call_prepare(call, BUCKET_DELETE, entries[i].name);
        call_submit(a, call);
        while (call->is_out) task_stand_still(&a->sweeper, INT64_MAX);
        if (call->request.outcome == BUCKET_UNKNOWN) return false;
        if (call->request.outcome == BUCKET_REFUSED && ++mark->refused == REFUSED_MAX) return false;
    }
    return true;
}

static void sweep_folder(struct archive *a, const char *folder)
{
    struct task *task = &a->sweeper;
    struct bucket_request *page = &task->call.request;
    struct sweep_mark *mark = &a->mark;
    char after[BUCKET_NAME_MAX] = "";
    mark->refused = 0;
    for (bool more = true, is_ours; more && a->self.term && task_list(task, folder, after);) {
        size_t count = page->entry_count;
        more = page->more;
        mark->entries = page->entries;
        page->entries = NULL;
        /* After the listing: all in that is of this archive. */
        more &= lead_is_witnessed(task, &is_ours) && is_ours && sweep_page(a, mark->entries, count);
        free(mark->entries);
        mark->entries = NULL;
    }
    if (mark->refused)
        archive_say(
            a, CONFIG_LOG_WARNING,
            "Cannot delete %u obsolete objects under %s in the archive, so they still use storage: %s",
            mark->refused, folder, bucket_stats(a->bucket)->error);
}

void sweep_run(struct archive *a)
{
    struct sweep_mark *mark = &a->mark;
    for (;;) {
        while (!a->self.term)
            if (!task_wait(&a->sweeper, INT64_MAX)) return;
        const struct manifest_image *named = manifest_last_image(&a->stored);
        manifest_copy(&mark->manifest, &a->stored);
        mark->next = a->self; /* its last image may be under way still */
        mark->next.serial += named && memcmp(&named->source, &a->self, sizeof a->self) == 0;
        if (!task_sleep(&a->sweeper, a->settings.grace_us >> 4 * MUTANT(deletes_without_grace))) return;
        sweep_folder(a, MANIFEST_FOLDER);
        sweep_folder(a, MANIFEST_DATA_FOLDER);
    }
}
