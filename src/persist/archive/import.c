/* A cluster member that starts with `--import` while the archive has data.
 *
 * Empty members restore an archive that nobody writes, and its keys are newer than any imported key. So the
 * import may go on only beside a running cluster, to which it adds keys, or as the archive's writer. Empty
 * members then see the lease renewed, and sync from this node.
 *
 * Tests: test/blackbox/archive/archive_import_test.py. */
#include "persist/archive/internal.h"

#include "persist/archive/word_file.h"

enum activity { ACTIVITY_NONE, ACTIVITY_RESTORE, ACTIVITY_CLUSTER };

/* Judges by the first new manifest: later ones of a restored cluster look like those of any other. */
static bool find_activity(struct archive *a, enum activity *activity)
{
    const struct manifest *stored = &a->stored;
    const uint64_t next = stored->number + 1;
    const uint64_t ticket = stored->head.ticket;
    bool is_deserted = false;
    if (!stored->generation.is_gathering &&
        (!lead_is_deserted(a, &is_deserted) || (!is_deserted && !lead_read(a, next))))
        return false;
    /* A restoring node's claim keeps the last writer's ticket. */
    const bool restores =
        stored->generation.is_gathering || (stored->head.term == next && stored->head.ticket == ticket);
    *activity = is_deserted ? ACTIVITY_NONE : restores ? ACTIVITY_RESTORE : ACTIVITY_CLUSTER;
    return true;
}

static bool take_over(struct archive *a)
{
    /* If the file cannot be read, the cluster thread reports that and also goes on with 0. */
    word_file_load(a->io, a->folder, WORD_FILE_TIMELINE, &a->timeline);
    a->stored.generation = (struct manifest_generation){0}; /* or empty members would restore their shares */
    if (!lead_claim(a, false)) return false;
    member_warn_of_replacement(a, 0);
    return true;
}

bool import_admit(struct archive *a)
{
    CHECK(import_needs_admission(a));
    do {
        enum activity activity = ACTIVITY_NONE;
        if (!lead_look(a) || !generation_settle(a)) return false;
        if (!a->stored.head.image_count) return true;
        if (!a->settings.takes_over && !find_activity(a, &activity)) return false;
        if (activity == ACTIVITY_CLUSTER) return true;
        if (activity == ACTIVITY_RESTORE)
            return archive_fail(a,
                                "another member is restoring it, and its data would override the import. "
                                "Stop all members, empty their data directories, and start this one first, "
                                "with `--archive-take-over yes`");
        if (!a->settings.takes_over && !lead_has_writers_directory(a))
            return archive_fail(a,
                                "the archive already has data, which would override the import. To make the "
                                "imported data its newest state, add `--archive-take-over yes` and start "
                                "this member first. To add the keys to the archived cluster, start its "
                                "other members first");
        if (take_over(a)) return true;
    } while (a->report.state == ARCHIVE_FENCED);
    return false;
}
