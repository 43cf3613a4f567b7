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

/* It is tried once. False: the rest has to wait for the next sweep. */
static bool delete_object(struct archive *a, const char *name)
{
    struct call *call = &a->mark.deletion;
    call_prepare(call, BUCKET_DELETE, name);
    call_submit(a, call);
    while (call->is_out) task_stand_still(&a->sweeper, INT64_MAX);
    if (call->request.outcome == BUCKET_UNKNOWN) return false;
    return call->request.outcome != BUCKET_REFUSED || ++a->mark.refused < REFUSED_MAX;
}

static bool empty_folder(struct archive *a, struct share_id share, const char *folder)
{
    const struct bucket_request *page = &a->sweeper.call.request;
    char path[BUCKET_NAME_MAX];
    char after[BUCKET_NAME_MAX] = "";
    manifest_prefix(share, path);
    strcat(path, folder);
    do {
        if (!task_list(&a->sweeper, path, after)) return false;
        for (size_t i = 0; i < page->entry_count; i++)
            if (strncmp(page->entries[i].name, path, strlen(path)) == 0 &&
                !delete_object(a, page->entries[i].name))
                return false;
    } while (page->more);
    return true;
}

/* A share of a generation that was over a grace ago goes whole, and its marker last. */
static bool sweep_share(struct archive *a, struct share_id share, const char *marker)
{
    const struct manifest *manifest = &a->mark.manifest;
    const unsigned refused = a->mark.refused;
    if (share.generation > manifest->number || manifest_needs_generation(manifest, share.generation))
        return true;
    return empty_folder(a, share, MANIFEST_DATA_FOLDER) && empty_folder(a, share, MANIFEST_FOLDER) &&
           (a->mark.refused != refused || delete_object(a, marker));
}

/* False: the rest has to wait for the next sweep. */
static bool sweep_page(struct archive *a, const struct bucket_entry *entries, size_t count)
{
    struct share_id share;
    for (size_t i = 0; i < count; i++) {
        const char *name = entries[i].name;
        if (manifest_read_marker_name(name, &share) && !sweep_share(a, share, name)) return false;
        if (is_garbage(&a->mark, name) && manifest_read_name(name) < a->witness && !delete_object(a, name))
            return false;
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
        if (a == a->root) sweep_folder(a, MANIFEST_MARKER_FOLDER);
    }
}
