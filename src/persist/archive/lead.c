/* Who writes: finding the newest manifest, claiming the next one, and the lease.
 *
 * The writer adds a manifest three times in each archive-lease, and releases the lease in its last one.
 * Others wait, by their own clocks, until none has come for that long. So does the writer's own directory
 * after a crash, since it could be a copy. The lease keeps a live writer in place; the archive's integrity
 * does not depend on it (A1). Shares have none, since only a member that its cluster has admitted writes one.
 *
 * Old manifests are deleted, so a writer that has slept could create one for the second time. That takes a
 * grace at least: so twice in that time a writer looks whether there is a later one than its own. */
#include "persist/archive/internal.h"

#include <inttypes.h>

#include "base/moment.h"
#include "base/mutant.h"
#include "persist/archive/timeline.h"
#include "persist/wal/one_start.h"

#define SINGLE_PROBES 8
#define LEASE_MAX_US  (UINT16_MAX * INT64_C(1000000))
#define DAMAGED_MAX   8 /* newest manifests in a row that cannot be read */

/* ---- looking ---- */

/* The highest number between both that a listing has; `after`: none. */
static bool list_highest(struct archive *a, uint64_t after, uint64_t below, uint64_t *highest)
{
    const struct bucket_request *page = &a->main.call.request;
    char name[BUCKET_NAME_MAX];
    manifest_name(after, name);
    *highest = after;
    do {
        if (!task_list(&a->main, MANIFEST_FOLDER, name)) return false;
        for (size_t i = 0; i < page->entry_count; i++) {
            uint64_t number = manifest_read_name(page->entries[i].name);
            if (number > *highest && number < below) *highest = number;
        }
    } while (page->more);
    return true;
}

static bool probe_manifest(struct archive *a, uint64_t number, bool *exists)
{
    char name[BUCKET_NAME_MAX];
    manifest_name(number, name);
    return task_probe(&a->main, name, exists);
}

/* Raises `newest` to a manifest whose successor was missing at some time during the call. The steps grow
 * after the first few, because a writer may add manifests faster than they can be probed one by one. */
static bool probe_beyond(struct archive *a, uint64_t *newest)
{
    uint64_t missing = UINT64_MAX;
    uint64_t step = 1;
    for (int probes = 1; missing > *newest + 1; probes++) {
        const uint64_t number = *newest + (missing == UINT64_MAX ? step : (missing - *newest) / 2);
        bool exists;
        if (!probe_manifest(a, number, &exists)) return false;
        *(exists ? newest : &missing) = number;
        if (probes >= SINGLE_PROBES) step *= 2;
    }
    return true;
}

/* `known`, if there is no later one. A listing says where to begin, gets prove. */
static bool find_newest(struct archive *a, uint64_t known, uint64_t *newest)
{
    bool exists = false;
    for (*newest = UINT64_MAX; !exists && *newest != known;) {
        if (!list_highest(a, known, *newest, newest)) return false;
        if (*newest != known && !probe_manifest(a, *newest, &exists)) return false;
    }
    return MUTANT(listing_is_believed) || probe_beyond(a, newest);
}

/* There is no manifest: somebody may have deleted them. */
static bool is_empty(struct archive *a)
{
    const struct bucket_request *page = &a->main.call.request;
    struct manifest_source source;
    char name[BUCKET_NAME_MAX] = "";
    uint64_t index;
    if (!task_list(&a->main, MANIFEST_DATA_FOLDER, name)) return false;
    for (size_t i = 0; i < page->entry_count; i++)
        if (manifest_read_data_name(page->entries[i].name, &source, &index))
            return archive_fail(a, "the archive has data objects but no manifest");
    return true;
}

/* Of damaged ones the number counts, and read_recent() misses their parts. */
static bool read_newest(struct archive *a, uint64_t newest, int tries)
{
    uint64_t later;
    for (uint64_t number = newest; number > 0 && number + DAMAGED_MAX > newest; number--) {
        struct slice body;
        enum read_result result = read_manifest(a, number, &body);
        if (result == READ_FAILED) return false;
        if (result == READ_DAMAGED || !manifest_read(&body, &a->stored)) continue;
        a->stored.number = newest;
        return true;
    }
    if (!find_newest(a, newest, &later)) return false;
    if (later != newest && tries > 1)
        return read_newest(a, later, tries - 1); /* it has taken so long that they were deleted */
    return archive_fail(a, "manifest %" PRIu64 " and the manifests before it are missing or damaged", newest);
}

bool lead_read(struct archive *a, uint64_t number)
{
    return read_newest(a, number, 3);
}

static bool look_once(struct archive *a)
{
    uint64_t newest;
    for (int looks = 1;; looks++) {
        a->looked_us = a->now_us;
        if (!find_newest(a, a->stored.number, &newest)) return false;
        if (newest) return newest == a->stored.number || lead_read(a, newest);
        if (is_empty(a)) return true;
        if (looks == 3 || !task_sleep(&a->main, a->settings.interval_us)) return false; /* listings lag */
    }
}

bool lead_look(struct archive *a)
{
    const enum archive_state state = a->report.state;
    if (!look_once(a)) return false;
    if (a->stored.number || !a->is_expected) return true;
    archive_enter(a, ARCHIVE_FENCED);
    archive_fail(
        a, "The archive is empty, though it had data at an earlier start. Archiving waits for it: check "
           "archive-url and its volume. To begin a new archive there, start with `--archive-take-over yes`");
    archive_warn(a);
    while (!a->stored.number)
        if (!member_pause(a, a->settings.lease_us / 3) || !look_once(a)) return false;
    archive_enter(a, state);
    return true;
}

void lead_note_archive(struct archive *a)
{
    if (a != a->root || a->is_noted || !a->stored.number) return;
    a->is_noted = word_file_store(a->io, a->folder, WORD_FILE_ARCHIVE, a->settings.url_sum) == 0 &&
                  (!a->settings.takes_over || one_start_store(a->io, a->folder, a->log->options) == 0);
}

/* ---- writing ---- */

static bool is_fenced(struct archive *a)
{
    archive_enter(a, ARCHIVE_FENCED);
    return archive_fail(a, "another process has taken over the archive");
}

static bool confirm(struct archive *a, uint64_t number)
{
    uint64_t newest;
    a->looked_us = a->now_us;
    return find_newest(a, number, &newest) && (newest == number || is_fenced(a));
}

static bool is_unsure(const struct archive *a)
{
    return a->now_us >= a->looked_us + a->settings.grace_us / 2 && !MUTANT(sleeper_does_not_look);
}

bool lead_commit(struct archive *a)
{
    struct manifest *next = &a->next;
    struct task_buffer *object = &a->object;
    char name[BUCKET_NAME_MAX];
    size_t before = manifest_bytes(next), parts = a->recent.len - a->told;
    int64_t began_us = a->now_us;
    next->number = a->stored.number + 1;
    next->head.time_ms = archive_time_ms(a);
    next->head.lease_s =
        (uint16_t)(a->settings.lease_us < LEASE_MAX_US ? a->settings.lease_us / 1000000 : UINT16_MAX);
    object->len = 0;
    if (!task_reserve(&a->main, object, before + parts)) return false;
    manifest_write(next, object->bytes);
    if (parts) memcpy(object->bytes + before, a->recent.bytes + a->told, parts);
    object->len = before + parts;
    manifest_name(next->number, name);
    if (!task_put(&a->main, name, object, true)) return false;
    if (a->main.call.request.outcome == BUCKET_EXISTS) return is_fenced(a);
    if (is_unsure(a) && !confirm(a, next->number)) return false;
    manifest_copy(&a->stored, next);
    a->told = a->recent.len;
    a->committed_us = began_us;
    lead_note_archive(a);
    return true;
}

bool lead_keep(struct archive *a)
{
    if (MUTANT(idle_writer_is_silent) && !a->host.standing) a->committed_us = a->now_us;
    if (a == a->root && a->now_us >= a->committed_us + a->settings.lease_us / 3) return lead_commit(a);
    return !is_unsure(a) || confirm(a, a->stored.number);
}

bool lead_release(struct archive *a)
{
    a->next.head.flags = MANIFEST_RELEASED;
    return lead_commit(a);
}

int64_t lead_lease_us(const struct archive *a)
{
    const int64_t stored_us = a->stored.head.lease_s * INT64_C(1000000);
    return stored_us > a->settings.lease_us ? stored_us : a->settings.lease_us;
}

bool lead_is_witnessed(struct task *task, bool *is_witnessed)
{
    const struct archive *a = task->archive;
    const struct bucket_request *request = &task->call.request;
    char name[BUCKET_NAME_MAX];
    struct manifest_head head;
    struct slice body;
    manifest_name(a->witness, name);
    call_prepare(&task->call, BUCKET_GET, name);
    if (!task_call(task)) return false;
    *is_witnessed = request->outcome == BUCKET_DONE;
    if (*is_witnessed &&
        manifest_unseal(request->name, request->data, request->data_len, &body) == MANIFEST_SOUND &&
        body.len >= sizeof head) {
        memcpy(&head, body.ptr, sizeof head);
        *is_witnessed = head.life == a->self.life;
    }
    return true;
}

bool lead_outlive(struct archive *a)
{
    uint64_t older = a->witness + 1;
    for (bool exists = false; older && !exists;)
        if (!list_highest(a, 0, older, &older) || (older && !probe_manifest(a, older, &exists))) return false;
    if (older) return is_fenced(a);
    return confirm(a, a->stored.number) && lead_commit(a);
}

bool lead_store_ticket(struct archive *a)
{
    int error;
    for (bool is_news = true;
         (error = tickets_add(a->io, a->folder, &a->root->tickets, a->ticket, a->stored.head.ticket)) != 0;
         is_news = false) {
        archive_fail(a, "Archiving is paused until %.500s/" LOG_TICKETS " can be written: %s", a->folder,
                     strerror(-error));
        if (is_news) archive_warn(a);
        if (!task_sleep(&a->main, a->settings.interval_us)) return false;
    }
    return true;
}

static bool store_word(struct archive *a, const char *name, uint64_t word)
{
    const int error = word_file_store(a->io, a->folder, name, word);
    return !error || archive_fail(a, "%.500s/%s: %s", a->folder, name, strerror(-error));
}

bool lead_store_timeline(struct archive *a)
{
    const struct manifest_members members = a->root->stored.members;
    return !a->root->host.standing || (store_word(a, WORD_FILE_TIMELINE, a->root->timeline) &&
                                       store_word(a, WORD_FILE_MEMBERS, members.present) &&
                                       store_word(a, WORD_FILE_FORGOTTEN, members.forgotten) &&
                                       store_word(a, WORD_FILE_RESTORERS, archive_restorers(a->root)));
}

bool lead_claim(struct archive *a, bool restores)
{
    struct manifest_head *head = &a->next.head;
    archive_enter(a, ARCHIVE_LOOKS);
    if (a->has_data && !lead_store_ticket(a)) return false;
    manifest_copy(&a->next, &a->stored);
    if (!restores) head->ticket = a->ticket;
    if (!restores) head->reached = 0;
    head->term = a->stored.number + 1;
    head->life = a->self.life;
    head->flags = 0;
    if (a->lineage || !a->host.standing) head->lineage = a->lineage;
    if (!a->host.standing) manifest_forget_cluster(&a->next);
    if (restores) a->next.generation = (struct manifest_generation){0};
    if (a->host.standing) a->next.cluster.writer_timeline = a->timeline;
    if (!a->stored.number) head->recent = 1;
    a->told = a->recent.len;
    if (!lead_commit(a)) return false;
    a->self.term = a->witness = head->term;
    return read_recent(a);
}

bool lead_has_writers_directory(const struct archive *a)
{
    const struct ticket *ticket = tickets_find(&a->root->tickets, a->stored.head.ticket);
    return ticket && a->stored.head.reached <= ticket->end;
}

/* When a member has released the lease, another one may be about to take it. */
static bool is_released(const struct manifest *m)
{
    return !m->number || (m->head.flags & MANIFEST_RELEASED && !m->head.lineage && !m->generation.id);
}

/* Watches for a writer after a look. One new manifest may be the delayed request of one that has died, but
 * not two. A member also accepts a recent one, since a node that restores shares writes seldom. */
static bool lead_is_deserted(struct archive *a, bool *deserted)
{
    const uint64_t first = a->stored.number;
    const int64_t began_ms = archive_time_ms(a), lease_us = lead_lease_us(a);
    const int leases = a->has_data && !a->stored.head.lineage ? 1 : 2; /* members need time to take over */
    *deserted = true;
    for (uint64_t seen = 0;
         *deserted && seen != a->stored.number && (a->host.standing || !is_released(&a->stored));) {
        seen = a->stored.number;
        archive_say(a, CONFIG_LOG_NOTICE,
                    "Waiting up to %.0f s to see whether another node is writing the archive",
                    leases * (double)lease_us / 1e6);
        for (int i = 0; i < 4 * leases && a->stored.number == seen; i++)
            if (!task_sleep(&a->main, lease_us / 4) || !lead_look(a)) return false;
        const bool is_recent = a->stored.head.time_ms >= began_ms || MUTANT(late_manifest_is_a_writer);
        *deserted = a->stored.number <= first + (a->host.standing && is_recent ? 0 : 1);
    }
    return true;
}

/* ---- options ---- */

/* The next claim makes this node's option, or else the one before it, that of the writer's data. */
static void propose_option(struct archive *a)
{
    a->stored.options.pending = a->settings.option.value ? a->settings.option : a->stored.options.acted;
}

/* A new disk has no record of the options that have acted (wal/one_start.h), so the archive's counts. */
static bool skip_repeated_option(struct archive *a)
{
    const struct manifest_option *own = &a->settings.option;
    const struct manifest_option *acted = &a->stored.options.acted;
    if (!own->value || !a->host.has_new_disk || a->settings.is_read_only) return true;
    if (!lead_look(a)) return false;
    const bool has_same_files = own->files && own->files == acted->files;
    if (own->value != acted->value && !has_same_files) return true;
    if (own->files && !has_same_files)
        return archive_fail(a, "the file of `import` has changed since it replaced the archive's data. "
                               "Remove the option to restore the newest state, or rename the file");
    if (archive_start(a) != ARCHIVE_START_WAITS || MUTANT(new_disk_repeats_option)) return true;
    archive_say(a, CONFIG_LOG_WARNING,
                "Ignoring `%s`, which has already acted on the archive. To go back to that state again, use "
                "`weft-admin restore`",
                a->settings.imports ? "import" : "restore-at");
    a->settings.option = (struct manifest_option){};
    a->settings.restore_ms = 0;
    a->has_data = a->settings.imports = a->settings.takes_over = false;
    return true;
}

/* ---- a node that is alone ---- */

#define IMPORT_NEEDS_TAKE_OVER                                                                               \
    "the archive already has data. To make the imported data its newest state, add `--archive-take-over "    \
    "yes`"

/* It does not wait for a live writer, or it would take over at that one's next restart. */
static bool await_lease(struct archive *a)
{
    bool is_deserted = a->settings.takes_over || a->settings.is_read_only;
    if (!is_deserted && !lead_is_deserted(a, &is_deserted)) return false;
    if (is_deserted) return true;
    archive_enter(a, ARCHIVE_FENCED);
    return archive_fail(a, "another server is writing it. Stop that one first, or start a test copy with "
                           "`--archive-read-only yes`. To replace it, start with `--archive-take-over yes`");
}

/* A4 */
static bool may_write(struct archive *a)
{
    const struct manifest_head *head = &a->stored.head;
    char text[MOMENT_TEXT_MAX];
    const struct ticket *own = tickets_find(&a->tickets, head->ticket);
    if (a->settings.takes_over) return true;
    if ((!head->image_count || lead_has_writers_directory(a)) && !a->stored.generation.id) return true;
    archive_enter(a, ARCHIVE_FENCED);
    if (a->stored.generation.id)
        return archive_fail(
            a,
            "it holds the data of all members of a cluster with a replication factor. To restore "
            "from it, move %.300s away; to make this node's data its newest state, start with "
            "`--archive-take-over yes`",
            a->folder);
    if (a->settings.imports) return archive_fail(a, IMPORT_NEEDS_TAKE_OVER);
    return archive_fail(a,
                        "the archive was last written (at %s) %s. To restore from it, move %.300s away; to "
                        "make this node's data its newest state, start with `--archive-take-over yes`",
                        moment_write(head->time_ms, text),
                        own ? "with newer data than this node has"
                            : "by another node, or by a later run of this one",
                        a->folder);
}

static bool take_with_data(struct archive *a)
{
    do {
        if (!lead_look(a) || !may_write(a)) return false;
        archive_decide(a, ARCHIVE_START_GOES_ON);
        if (!await_lease(a) || !may_write(a)) return false;
        if (a->settings.imports) propose_option(a);
        if (lead_claim(a, false)) return true;
    } while (a->report.state == ARCHIVE_FENCED);
    return false;
}

/* ---- a node without data ---- */

static bool has_nothing(const struct archive *a)
{
    return !a->stored.head.image_count && !a->settings.restore_ms;
}

bool lead_start_empty(struct archive *a, enum archive_start start, enum config_log level, const char *why)
{
    if (!lead_store_timeline(a) || (!a->settings.is_read_only && !lead_store_ticket(a))) return false;
    archive_say(a, level, "Not restoring from the archive: %s", why);
    archive_decide(a, start);
    return true;
}

/* That has ended the chain, so the same time may be in a gap by now. */
static bool is_restored_already(const struct archive *a)
{
    return a->settings.restore_ms &&
           a->settings.restore_ms == timeline_restore_ms(a->stored.cluster.writer_timeline);
}

/* Another member is the writer. With restore-at, that must be one which was restored to the same time. */
static bool join_writer(struct archive *a)
{
    a->timeline = a->stored.cluster.writer_timeline;
    if (a->settings.restore_ms && !is_restored_already(a))
        return archive_fail(a, "a running cluster is writing it, and its newer data would undo restore-at. "
                               "Stop all members, empty their data directories, and start all with the same "
                               "restore-at. To look at the old state, start a node without cluster-node-id "
                               "and with `--archive-read-only yes`");
    if (a->stored.generation.id) return regroup_join(a, ARCHIVE_START_JOINS);
    return lead_start_empty(a, ARCHIVE_START_JOINS, CONFIG_LOG_NOTICE,
                            "another member is writing it, so this node will sync from the cluster");
}

static bool fill_folder(struct archive *a)
{
    bool is_member = a->host.standing != NULL, deserted = true;
    for (;;) {
        if (!lead_look(a) || !generation_settle(a)) return false;
        if (has_nothing(a) && is_member && a->stored.generation.id) {
            a->timeline = a->stored.cluster.writer_timeline;
            return regroup_join(a, ARCHIVE_START_GOES_ON);
        }
        if (has_nothing(a) && (is_member || a->settings.is_read_only)) break;
        if (!has_nothing(a) && !(is_member && is_restored_already(a)) && !restore_choose(a)) return false;
        if (!(is_member ? lead_is_deserted(a, &deserted) : await_lease(a))) return false;
        if (!deserted) return join_writer(a);
        if (!has_nothing(a) && !restore_choose(a)) return false;
        a->timeline = a->settings.restore_ms ? timeline_make(a->settings.restore_ms, a->stored.head.chain)
                                             : a->stored.cluster.timeline;
        propose_option(a);
        const uint64_t source = has_nothing(a) ? 0 : manifest_image_generation(restore_choose(a));
        if (source && is_member && !a->settings.is_read_only) {
            if (regroup_propose(a, source)) return regroup_join(a, ARCHIVE_START_JOINS);
        } else if (a->settings.is_read_only ? read_recent(a) : lead_claim(a, !has_nothing(a))) {
            break;
        }
        if (a->report.state != ARCHIVE_FENCED) return false;
    }
    /* It may have stored its cluster's ID before its first data. The cluster thread reports a bad file. */
    if (has_nothing(a) && is_member) word_file_load(a->io, a->folder, WORD_FILE_TIMELINE, &a->timeline);
    if (has_nothing(a) && a->stored.head.chain)
        return lead_start_empty(a, ARCHIVE_START_GOES_ON, CONFIG_LOG_WARNING,
                                "its first snapshot was never completely uploaded");
    if (has_nothing(a))
        return lead_start_empty(a, ARCHIVE_START_GOES_ON, CONFIG_LOG_NOTICE, "the archive is empty");
    if (!restore_run(a)) return false;
    archive_decide(a, ARCHIVE_START_RESTORED);
    return true;
}

/* Empty members would restore the archive's data, and the import could then not found their cluster. They
 * wait for a live writer instead, under an ID that no old disk has. */
static bool take_for_import(struct archive *a)
{
    do {
        if (!lead_look(a) || !generation_settle(a)) return false;
        if (!a->settings.takes_over)
            return !a->stored.head.image_count || archive_fail(a, IMPORT_NEEDS_TAKE_OVER);
        propose_option(a);
        a->timeline = timeline_draw(a->ticket, 0);
        a->stored.generation = (struct manifest_generation){}; /* or they would restore their shares */
        a->stored.members = (struct manifest_members){};
        if (!lead_claim(a, false)) continue;
        if (a->stored.head.image_count) member_warn_of_replacement(a, 0);
        return true;
    } while (a->report.state == ARCHIVE_FENCED);
    return false;
}

bool lead_run(struct archive *a)
{
    io_entropy(a->io, &a->ticket, sizeof a->ticket);
    int error = tickets_end(a->io, a->folder, a->found_number, &a->tickets);
    if (error) archive_fail(a, "%.500s/" LOG_TICKETS ": %s", a->folder, strerror(-error));
    if (error && !a->tickets.count) return false;
    if (error) archive_warn(a); /* the disk is full, perhaps: the node serves all the same */
    uint64_t url_sum;
    word_file_load(a->io, a->folder, WORD_FILE_ARCHIVE, &url_sum);
    a->is_expected = url_sum == a->settings.url_sum && !a->settings.takes_over && !a->settings.is_read_only;
    if (!skip_repeated_option(a)) return false;
    if (a->settings.imports && a->settings.takes_over && !a->settings.option.files)
        return archive_fail(a, "the file of `import` cannot be read, so the archive stays as it is");
    if (!a->has_data && !fill_folder(a)) return false;
    if (import_needs_admission(a) && !take_for_import(a)) return false;
    if (a->settings.is_read_only || a->host.standing) archive_decide(a, ARCHIVE_START_GOES_ON);
    if (a->settings.is_read_only) {
        if (a->has_data)
            archive_say(a, CONFIG_LOG_NOTICE, "Not restoring from the archive: this node already has data");
        archive_enter(a, ARCHIVE_READ_ONLY);
        return true;
    }
    return a->host.standing ? member_run(a)
                            : (a->self.term || take_with_data(a)) && ship_run(a) && lead_release(a);
}
