/* Deleting: once a grace, what was of no use one grace ago (A6). Who reads an older manifest has that long.
 *
 * No clock of anybody else counts. What is of no use never is again: writers of earlier terms cannot name
 * anything any more, this one knows what it has not named yet, and later ones begin with what it has named.
 * So it is safe even if this process has been fenced, and does not know. */
#include "archive/internal.h"

#include "base/mutant.h"

#define MANIFESTS_KEPT 8 /* a listing may leave some out */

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

static bool sweep_folder(struct archive *a, const char *folder)
{
    struct task *task = &a->sweeper;
    const struct bucket_request *page = &task->call.request;
    struct call *call = &a->mark.deletion;
    char after[BUCKET_NAME_MAX] = "";
    do {
        if (!task_list(task, folder, after)) return false;
        for (size_t i = 0; i < page->entry_count; i++) {
            if (!is_garbage(&a->mark, page->entries[i].name)) continue;
            call_prepare(call, BUCKET_DELETE, page->entries[i].name);
            call_submit(a, call);
            if (!call_await(task, call)) return false;
        }
    } while (page->more);
    return true;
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
        if (a->self.term && !(sweep_folder(a, MANIFEST_FOLDER) && sweep_folder(a, MANIFEST_DATA_FOLDER)))
            return;
    }
}
