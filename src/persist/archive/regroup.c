/* Restoring a generation of shares into a cluster with any members, or into one node.
 *
 * Empty members that find the archive deserted agree on who takes part, by writing the root's manifests in
 * turn. The first opens a new generation, each adds itself to its *restorers*, and the list ends when nobody
 * has come for a lease. Then they divide the old generation:
 *
 *  - A restorer takes the whole share of its own ID.
 *  - Of the other shares, each partition goes to the restorer that ranks first for it, which joins them.
 *
 * So every partition of every share is loaded by exactly one node. The cluster merges and moves them as after
 * any restart, and no node serves before it has a link to all restorers. The old generation is never changed,
 * and stays the archive's newest state until the new one is complete.
 *
 * Tests: test/blackbox/archive/archive_shares_test.py. */
#include "persist/archive/internal.h"

#include "base/moment.h"
#include "crdt/lattice/codec.h"
#include "persist/archive/word_file.h"

static uint64_t node_bit(unsigned node)
{
    return UINT64_C(1) << node;
}

/* ---- reading shares, in a child ---- */

/* What one node takes. */
struct portion {
    uint64_t generation;
    uint64_t own;           /* the node's bit; 0: it takes everything */
    uint64_t shares;        /* node IDs */
    struct bitmap256 first; /* the partitions that it takes of shares other than its own */
};

/* Leaves out shares that have nothing for this node, and adds up the others. */
static bool choose_shares(struct archive *a, struct portion *portion)
{
    const struct survey *survey = &a->root->sharing.survey;
    for (uint64_t nodes = portion->shares; nodes; nodes &= nodes - 1) {
        const struct share_id id = {portion->generation, (unsigned)__builtin_ctzll(nodes)};
        const struct bitmap256 wanted = bitmap_and(survey->shares[id.node].held, portion->first);
        const struct manifest_image *image = NULL;
        const bool may_have_any = portion->own == node_bit(id.node) || a->settings.restore_ms ||
                                  !bitmap_is_empty(&wanted) || bitmap_has(&portion->first, HOME_PARTITION);
        if (may_have_any && !survey_open(a, id, &image)) return false;
        if (image)
            restore_add_to_total(a, image, &a->report);
        else
            portion->shares &= ~node_bit(id.node);
    }
    return true;
}

static bool open_share(struct archive *a, struct share_id id, const struct manifest_image **image)
{
    if (!survey_open(a, id, image)) return false;
    if (!*image) return archive_fail(a, "the share of node %u has changed during the restore", id.node);
    return read_recent(a) || survey_blame_share(a);
}

/* `sink` NULL: into files. The caller ends its outline. */
static bool fetch_share(struct archive *a, struct share_id id, archive_sink *sink)
{
    const struct manifest_image *image;
    char time[MOMENT_TEXT_MAX];
    if (!open_share(a, id, &image)) return false;
    a->root->sharing.snapshot =
        (struct log_name){.number = image->number, .run = image->run, .is_image = true};
    if (!restore_begin_outline(a) || !restore_fetch(a, image, sink)) return survey_blame_share(a);
    archive_say(a, CONFIG_LOG_NOTICE, "Restored the share of node %u, whose WAL ends at %s", id.node,
                moment_write(a->walk.whole.time_ms, time));
    return true;
}

static bool merge_fails(struct archive *a)
{
    return archive_fail(a, "joining the shares: %.700s", merge_error(a->merge));
}

static bool write_exported(struct archive *a, struct log_name name, uint64_t *at)
{
    const struct slice bytes = buffer_contents(&a->exported);
    const bool is_written = restore_write(a, name, *at, (const uint8_t *)bytes.ptr, bytes.len);
    *at += bytes.len;
    buffer_clear(&a->exported);
    return is_written && !a->quits;
}

static bool write_merged(struct archive *a)
{
    struct log_name name = {.number = 1};
    uint64_t at = 0;
    while (!name.run) io_entropy(a->io, &name.run, sizeof name.run);
    if (!merge_export_segment(a->merge, name.run, &a->exported)) return merge_fails(a);
    if (!write_exported(a, name, &at)) return false;
    name.is_image = true;
    at = 0;
    for (bool is_complete = false; !is_complete;) {
        if (!merge_export(a->merge, name.run, &a->exported, &is_complete)) return merge_fails(a);
        if (!write_exported(a, name, &at)) return false;
    }
    a->root->sharing.snapshot = name;
    return true;
}

/* Reads the share with the newest home keys again. */
static bool fetch_home_keys(struct archive *a, const struct portion *portion)
{
    const struct manifest_image *image;
    const struct survey *survey = &a->root->sharing.survey;
    uint64_t nodes = portion->shares;
    if (merge_home_state(a->merge) < 0) return true;
    for (int skipped = merge_home_state(a->merge); skipped; skipped--) survey_take_next(survey, &nodes);
    const struct share_id id = {portion->generation, survey_take_next(survey, &nodes)};
    if (!open_share(a, id, &image)) return false;
    archive_say(a, CONFIG_LOG_NOTICE, "Restoring the home keys from the share of node %u", id.node);
    restore_add_to_total(a, image, &a->report);
    if (!merge_begin_home(a->merge)) return merge_fails(a);
    if (!restore_fetch(a, image, verify_play)) return survey_blame_share(a);
    return merge_end_home(a->merge) || merge_fails(a);
}

static bool merge_shares(struct archive *a, const struct portion *portion)
{
    a->merge = merge_create(&a->host.partitions, archive_time_ms(a));
    if (!a->merge) return archive_fail(a, "out of memory");
    for (uint64_t nodes = portion->shares; nodes;) {
        const struct share_id id = {portion->generation, survey_take_next(&a->root->sharing.survey, &nodes)};
        if (!merge_begin(a->merge, portion->own == node_bit(id.node) ? bitmap_all() : portion->first))
            return merge_fails(a);
        if (!fetch_share(a, id, verify_play)) return false;
        if (!restore_end_outline(a)) merge_drop(a->merge);
        for (unsigned p = 0; p < PARTITION_COUNT; p++) {
            if (!merge_join(a->merge, p)) return merge_fails(a);
            if (!task_wait(&a->main, a->now_us)) return false; /* the root has manifests to write */
        }
    }
    if (!restore_check_loads(a) || !fetch_home_keys(a, portion) || !write_merged(a)) return false;
    merge_destroy(a->merge);
    a->merge = NULL;
    buffer_free(&a->exported);
    return true;
}

/* Writes the files, but does not name the snapshot. `restorers` 0: one node takes everything. */
static bool fetch_portion(struct archive *a, uint64_t generation, uint64_t restorers)
{
    struct portion portion = {.generation = generation, .first = bitmap_all()};
    char nodes[MEMBER_NODES_TEXT];
    if (restorers) {
        const struct archive_standing standing = member_standing(a);
        portion.own = node_bit(standing.node);
        portion.first = standing.find_first_ranked(standing.node, restorers);
    }
    if (!survey_take_whole(a, generation)) return false;
    portion.shares = a->root->sharing.survey.found & (portion.own | ~restorers);
    if (!choose_shares(a, &portion)) return false;
    status_begin_restore(a);
    if (portion.shares)
        archive_say(a, CONFIG_LOG_NOTICE, "Restoring from the archive: %.1f MB to download, which %s wrote",
                    (double)a->report.download_bytes / 1e6, member_write_nodes(portion.shares, nodes));
    if (!restore_clear(a)) return false;
    const bool needs_no_join = portion.shares && portion.shares == portion.own;
    const struct share_id own = {generation, needs_no_join ? (unsigned)__builtin_ctzll(portion.own) : 0};
    if (!needs_no_join) return merge_shares(a, &portion) && restore_end_file(a);
    return fetch_share(a, own, NULL) && restore_end_outline(a) && restore_check_loads(a) &&
           restore_end_file(a);
}

static bool fetch_everything(struct archive *a)
{
    return fetch_portion(a, a->root->sharing.generation, 0);
}

bool regroup_fetch_all(struct archive *a, uint64_t generation)
{
    a->sharing.generation = generation;
    return child_visit(a, fetch_everything);
}

/* ---- an empty member's share, in its child ---- */

/* The share is claimed before the snapshot gets its name, so that the node owns it after a restart. */
static bool restore_portion(struct archive *a, const struct manifest_generation *plan)
{
    const struct share_id own = a->id;
    a->settings.restore_ms = plan->restore_ms;
    if (!fetch_portion(a, plan->source, plan->restorers)) return false;
    child_move(a, own);
    do {
        if (!lead_look(a)) return false;
    } while (!share_claim(a) && a->report.state == ARCHIVE_FENCED);
    a->owns_share = a->self.term != 0;
    return a->owns_share && restore_commit(a, a->root->sharing.snapshot);
}

/* Beside a running cluster it only reads the share, and does not serve on its own: this node may be meant for
 * another cluster, and the share's writer may be alive. Ends at once, and without an error, if there is
 * nothing to restore. */
static bool restore_and_write_share(struct archive *a)
{
    struct archive *root = a->root;
    const struct manifest_generation plan = root->stored.generation;
    const bool is_restorer = plan.restorers & node_bit(a->id.node);
    const bool is_pending = is_restorer && !manifest_is_generation_complete(&root->stored);
    if (is_pending) atomic_store(&root->sharing.restorers, plan.restorers);
    a->settings.restore_ms = 0;
    if (!lead_look(a)) return false;
    if (!a->stored.head.image_count) {
        if (!is_restorer || !restore_portion(a, &plan)) return !is_restorer;
        archive_decide(root, ARCHIVE_START_RESTORED);
        return ship_run(a);
    }
    if (!read_recent(a) || !restore_run(a)) return survey_blame_share(a);
    const bool joins = root->sharing.start == ARCHIVE_START_JOINS && !is_pending;
    archive_decide(root, joins ? ARCHIVE_START_REJOINS : ARCHIVE_START_RESTORED);
    a->has_data = true;
    return share_write(a);
}

/* ---- the root, without the lease ---- */

/* Writes a->next. False, and ARCHIVE_FENCED: another node has written that manifest first. */
static bool commit_as_guest(struct archive *a)
{
    a->next.head.flags = a->next.generation.is_gathering ? 0 : MANIFEST_RELEASED;
    a->told = a->recent.len;
    return lead_commit(a);
}

/* The same, but losing that race is no error. */
static bool try_to_commit(struct archive *a)
{
    const enum archive_state state = a->report.state;
    if (!commit_as_guest(a) && a->report.state != ARCHIVE_FENCED) return false;
    archive_enter(a, state);
    return !a->quits;
}

bool regroup_must_show_life(const struct archive *a)
{
    return a->stored.generation.id || (a->settings.takes_over && a->stored.head.image_count);
}

bool regroup_show_life(struct archive *a)
{
    const uint64_t number = a->stored.number;
    if (!lead_look(a)) return false;
    if (a->stored.number != number || !a->sharing.renewed_us) a->sharing.renewed_us = a->now_us;
    if (!regroup_must_show_life(a) || a->now_us < a->sharing.renewed_us + a->settings.lease_us) return true;
    manifest_copy(&a->next, &a->stored);
    a->sharing.renewed_us = a->now_us;
    return try_to_commit(a);
}

bool regroup_propose(struct archive *a, uint64_t source)
{
    struct manifest_generation *generation = &a->next.generation;
    manifest_copy(&a->next, &a->stored);
    generation_open(a);
    generation->source = source;
    generation->restore_ms = a->settings.restore_ms;
    generation->restorers = node_bit(member_standing(a).node);
    generation->is_gathering = 1;
    a->next.cluster.writer_timeline = a->timeline;
    return commit_as_guest(a);
}

static bool gather(struct archive *a, unsigned node)
{
    char nodes[MEMBER_NODES_TEXT];
    uint64_t restorers = 0;
    int64_t changed_us = 0;
    if (!a->stored.generation.is_gathering) return true;
    archive_say(a, CONFIG_LOG_NOTICE, "Waiting %.0f s for other empty members, which share the restore",
                (double)a->settings.lease_us / 1e6);
    while (a->stored.generation.is_gathering) {
        if (a->stored.generation.restorers != restorers) changed_us = a->now_us;
        restorers = a->stored.generation.restorers;
        const bool has_joined = restorers & node_bit(node);
        manifest_copy(&a->next, &a->stored);
        a->next.generation.restorers |= node_bit(node);
        if (has_joined && a->now_us >= changed_us + a->settings.lease_us)
            generation_end_gathering(&a->next.generation);
        if (!try_to_commit(a)) return false;
        const bool waits = has_joined && a->stored.generation.is_gathering;
        if ((waits && !task_sleep(&a->main, a->settings.lease_us / 4)) || !lead_look(a)) return false;
    }
    archive_say(a, CONFIG_LOG_NOTICE, "The archive is restored by %s",
                member_write_nodes(a->stored.generation.restorers, nodes));
    return true;
}

static bool await_share(struct archive *a, const struct archive *share)
{
    int64_t look_us = a->now_us + a->settings.lease_us / 4;
    while (share->main.fiber && archive_start(a) == ARCHIVE_START_WAITS) {
        if (!task_wait(&a->main, look_us)) return false;
        if (a->now_us < look_us) continue;
        if (archive_restorers(a) && !regroup_show_life(a)) return false;
        look_us = a->now_us + a->settings.lease_us / 4;
    }
    return archive_start(a) != ARCHIVE_START_WAITS || share->job_state == JOB_SUCCEEDED ||
           archive_fail(a, "%s", share->why);
}

bool regroup_join(struct archive *a, enum archive_start otherwise)
{
    const unsigned node = member_standing(a).node;
    archive_enter(a, ARCHIVE_LOOKS);
    if (!a->settings.is_read_only && !gather(a, node)) return false;
    a->timeline = a->stored.cluster.writer_timeline;
    if (!a->settings.is_read_only && a->stored.generation.id) {
        a->sharing.start = otherwise;
        a->sharing.share =
            child_start(a, (struct share_id){a->stored.generation.id, node}, restore_and_write_share);
        if (!a->sharing.share) return archive_fail(a, "out of memory");
        if (!await_share(a, a->sharing.share)) return false;
        if (archive_start(a) != ARCHIVE_START_WAITS) return true; /* the child has restored its share */
        child_destroy(&a->sharing.share);
    }
    return lead_start_empty(a, otherwise, CONFIG_LOG_NOTICE,
                            "it has no share of this node, which will sync from the cluster");
}

void regroup_recall(struct archive *a)
{
    uint64_t restorers = 0;
    if (word_file_load(a->io, a->folder, WORD_FILE_RESTORERS, &restorers) != 0)
        archive_say(a, CONFIG_LOG_WARNING,
                    "Cannot read %s/" WORD_FILE_RESTORERS ". This node may serve before the other parts of a "
                    "restore are there",
                    a->folder);
    atomic_store(&a->sharing.restorers, restorers);
}

/* If the file stays, the next start waits for nodes that have been members. */
void regroup_forget(struct archive *a)
{
    if (archive_restorers(a) && word_file_store(a->io, a->folder, WORD_FILE_RESTORERS, 0) == 0)
        atomic_store(&a->sharing.restorers, 0);
}

uint64_t archive_restorers(const struct archive *archive)
{
    return atomic_load(&archive->sharing.restorers);
}
