/* This member's share: an archive of its own data, which it writes while the root names a generation.
 *
 * A share belongs to a node ID, and follows the rules of a standalone node's archive. Only the directory that
 * wrote it last goes on with it, and an empty node with that ID restores it. So the share of a dead node
 * keeps partitions that no other node had.
 *
 * A peer may drop a partition once this share has it (A7 in archive.h). An upload is not enough, since a
 * restore may have read the share before. A WAL epoch is therefore *secured* only when the share has it, and
 * the root still names the same generation afterwards.
 *
 * Tests: test/blackbox/archive/archive_shares_test.py. */
#include "persist/archive/internal.h"

#include "base/moment.h"

/* ---- the child ---- */

bool share_mark(struct archive *a)
{
    char name[BUCKET_NAME_MAX];
    a->object.len = 0;
    if (!task_reserve(&a->main, &a->object, sizeof(struct manifest_envelope))) return false;
    a->object.len = sizeof(struct manifest_envelope);
    manifest_marker_name(a->id, name);
    return task_put(&a->main, name, &a->object, false);
}

bool share_claim(struct archive *a)
{
    if (!a->sweeper.fiber && !task_start(&a->sweeper, sweep_run)) return archive_fail(a, "out of memory");
    return share_mark(a) && lead_claim(a, false);
}

void share_note_held(struct archive *a)
{
    a->next.share.held = member_standing(a).held;
}

static bool may_write(struct archive *a)
{
    char time[MOMENT_TEXT_MAX];
    if (!a->stored.head.image_count || a->settings.takes_over || lead_has_writers_directory(a)) return true;
    archive_enter(a, ARCHIVE_FENCED);
    return archive_fail(
        a,
        "the share of node %u was last written (at %s) from another data directory, or from a "
        "later state of this one. Until that is resolved, no node hands partitions over to this "
        "one. To restore the share, stop this node and move %.300s away; to replace it, start "
        "with `--archive-take-over yes`",
        a->id.node, moment_write(a->stored.head.time_ms, time), a->folder);
}

/* Waits until the root's manifest names this member's cluster. member.c warns if it names another. */
static bool await_cluster(struct archive *a)
{
    for (;;) {
        const struct archive_standing standing = member_standing(a);
        const bool waits = !standing.is_ready || a->root->stored.head.lineage != standing.lineage;
        archive_enter_job(a, waits ? JOB_AWAITS_CLUSTER : JOB_RUNS);
        if (!waits) return true;
        if (!task_sleep(&a->main, a->settings.interval_us)) return false;
    }
}

bool share_write(struct archive *a)
{
    for (;;) {
        if (!lead_look(a) || !may_write(a)) return false;
        a->owns_share = lead_has_writers_directory(a);
        if (!await_cluster(a)) return false;
        if (share_claim(a)) break;
        if (a->report.state != ARCHIVE_FENCED) return false;
    }
    a->owns_share = true;
    archive_say(a, CONFIG_LOG_NOTICE, "This member now archives its own share of the data");
    return ship_run(a);
}

/* ---- the root ---- */

bool share_is_of_cluster(const struct archive *a, const struct archive_standing *standing)
{
    const struct archive *share = a->sharing.share;
    return a->stored.head.lineage == standing->lineage || lead_has_writers_directory(a) ||
           (share && share->owns_share && share->id.generation == a->stored.generation.id);
}

uint64_t share_covered_epoch(const struct archive *a)
{
    return a->sharing.share ? a->sharing.share->report.covered_epoch : 0;
}

void share_follow(struct archive *a, const struct archive_standing *standing, uint64_t epoch)
{
    struct sharing *sharing = &a->sharing;
    const struct manifest *root = &a->stored;
    const bool is_open =
        !root->generation.is_gathering && root->cluster.writer_timeline == standing->timeline;
    const struct share_id wanted = {is_open ? root->generation.id : 0, standing->node};
    atomic_store(&sharing->has_generation, root->generation.id != 0);
    if (sharing->share && sharing->share->id.generation != wanted.generation)
        sharing->share->quits = a->looks_again = true;
    if (sharing->share && !sharing->share->quits && epoch) atomic_store(&sharing->secured_epoch, epoch);
    if (sharing->share && sharing->share->quits && child_has_ended(sharing->share))
        child_destroy(&sharing->share);
    if (!sharing->share && wanted.generation) sharing->share = child_start(a, wanted, share_write);
}

bool share_end(struct archive *a)
{
    struct archive *share = a->sharing.share;
    if (share) share->quits = a->looks_again = true;
    while (share && !child_has_ended(share)) task_stand_still(&a->main, INT64_MAX);
    if (share && manifest_is_generation_complete(&a->stored)) {
        a->report.covered_ms = share->report.covered_ms;
        a->report.covered_us = share->report.covered_us;
    }
    child_destroy(&a->sharing.share);
    return !a->quits;
}

bool archive_has_secured(const struct archive *archive, uint64_t epoch, bool has_factor)
{
    const struct sharing *sharing = &archive->sharing;
    if (archive->settings.is_read_only || (!has_factor && !atomic_load(&sharing->has_generation)))
        return true;
    return atomic_load(&sharing->secured_epoch) >= epoch;
}
