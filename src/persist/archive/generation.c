/* What the member with the lease does while members write shares: it ships nothing to the root, and keeps the
 * generation there up to date.
 *
 *              a factor is set           all members' shares have a snapshot
 *     NONE ─────────────────────▶ OPEN ─────────────────────────────────────▶ COMPLETE
 *      ▲                           │                                             │
 *      └───────────────────────────┴─────────────────────────────────────────────┘
 *            no factor is set any more, and this member has uploaded a snapshot of all partitions
 *
 * Until a generation is complete, a restore gives the state before it. A restore opens one too (regroup.c).
 *
 * Tests: test/blackbox/archive/archive_shares_test.py. */
#include "persist/archive/internal.h"

#define WARN_OPEN_US 60000000 /* between two warnings that a generation is not complete */

void generation_open(struct archive *a)
{
    manifest_next_chain(&a->next);
    a->next.generation = (struct manifest_generation){.id = a->stored.number + 1};
}

void generation_end_gathering(struct manifest_generation *generation)
{
    generation->is_gathering = 0;
    generation->members = generation->restorers;
}

/* ---- becoming complete ---- */

static bool survey_members(struct archive *a)
{
    return survey_take(a, a->root->sharing.generation, a->root->sharing.nodes);
}

/* A share that cannot be read counts as missing. False: the lease is lost, or the actor quits. */
static bool find_shares(struct archive *a, uint64_t nodes)
{
    a->sharing.generation = a->stored.generation.id;
    a->sharing.nodes = nodes;
    a->sharing.survey.found = 0;
    return child_visit(a, survey_members) || (!a->quits && a->report.state != ARCHIVE_FENCED);
}

static void note_needed_shares(struct manifest *manifest, uint64_t nodes)
{
    manifest->generation.members = manifest->images[manifest->head.image_count - 1].needs = nodes;
}

static bool try_to_complete(struct manifest *manifest, const struct survey *survey)
{
    const uint64_t members = manifest->generation.members;
    if (!members || members & ~survey->found) return false;
    manifest_complete_generation(manifest, survey->complete_ms);
    note_needed_shares(manifest, members);
    return true;
}

bool generation_settle(struct archive *a)
{
    const struct manifest_generation *generation = &a->stored.generation;
    if (!generation->members || manifest_is_generation_complete(&a->stored)) return true;
    archive_enter(a, ARCHIVE_LOOKS);
    if (!find_shares(a, generation->members)) return false;
    try_to_complete(&a->stored, &a->sharing.survey);
    return true;
}

/* Other nodes take an absent member's partitions, but a restorer has archived data that no other node has. */
static void note_awaited_members(struct archive *a, const struct archive_standing *standing)
{
    struct manifest_generation *generation = &a->next.generation;
    generation->members =
        (standing->members & ~standing->absent) | (a->settings.takes_over ? 0 : generation->restorers);
}

/* This node's member table may lack nodes, so only those that it knows to have left stop counting. */
static void note_removed_nodes(struct manifest *manifest, const struct archive_standing *standing)
{
    uint64_t *removed = &manifest->images[manifest->head.image_count - 1].number;
    *removed = (*removed | standing->removed) & ~standing->members;
    note_needed_shares(manifest, manifest->generation.members & ~*removed);
}

static void warn_of_missing_shares(struct archive *a, uint64_t missing, bool is_complete)
{
    char nodes[MEMBER_NODES_TEXT];
    archive_fail(
        a,
        "The archive has no snapshot of the share of %s%s. Give every member the same archive-url, and "
        "see `INFO archive` there. Start a node that is missing, if need be with an empty data "
        "directory",
        member_write_nodes(missing, nodes),
        is_complete ? "" : ", so a restore would still give an OLDER STATE");
    archive_warn(a);
}

/* Looks at the shares while members come or go, and otherwise twice in a grace. */
static bool audit(struct archive *a, const struct archive_standing *standing)
{
    struct sharing *sharing = &a->sharing;
    struct manifest *next = &a->next;
    const bool was_complete = manifest_is_generation_complete(next);
    const int64_t period_us =
        was_complete || a->settings.grace_us / 2 < WARN_OPEN_US ? a->settings.grace_us / 2 : WARN_OPEN_US;
    const bool is_overdue = a->now_us >= sharing->audited_us + period_us;
    if (was_complete)
        note_removed_nodes(next, standing);
    else
        note_awaited_members(a, standing);
    if (next->generation.id != a->stored.generation.id ||
        a->now_us < sharing->surveyed_us + a->settings.lease_us / 3 ||
        (was_complete && !is_overdue && !(standing->members & ~next->generation.members)))
        return true;
    const uint64_t nodes = was_complete ? standing->members : next->generation.members;
    if (!find_shares(a, nodes)) return false;
    const uint64_t found = sharing->survey.found;
    sharing->surveyed_us = a->now_us;
    if (was_complete) note_needed_shares(next, found | next->generation.members);
    if (!was_complete && try_to_complete(next, &sharing->survey))
        archive_say(a, CONFIG_LOG_NOTICE, "The archive now has the shares of all members");
    if (is_overdue && nodes & ~found) warn_of_missing_shares(a, nodes & ~found, was_complete);
    if (is_overdue) sharing->audited_us = a->now_us;
    return true;
}

/* ---- with the lease ---- */

/* Its own share shows that its data is not older than the archive. A member out of reach may have partitions
 * that this one has taken empty. */
static bool can_archive_all(const struct archive *a, const struct archive_standing *standing)
{
    const struct archive *share = a->sharing.share;
    return !standing->has_factor && standing->serves_all && standing->linked == standing->members &&
           manifest_is_generation_complete(&a->next) && share && share->self.term && share->is_shipped;
}

static void update_generation(struct archive *a, const struct archive_standing *standing)
{
    ship_note_standing(a, standing);
    if (a->next.generation.is_gathering) generation_end_gathering(&a->next.generation);
    if (a->next.generation.id) return;
    generation_open(a);
    archive_say(
        a, CONFIG_LOG_NOTICE,
        "The cluster has a replication factor, so each member will archive its own share of the data");
}

bool generation_run(struct archive *a)
{
    ship_begin(a);
    a->sharing.audited_us = a->now_us;
    while (!atomic_load(&a->stop)) {
        const struct archive_standing standing = member_standing(a);
        CHECK(standing.is_ready);
        if (can_archive_all(a, &standing)) return share_end(a);
        update_generation(a, &standing);
        if (!audit(a, &standing)) return false;
        const uint64_t number = a->stored.number;
        const uint64_t epoch = share_covered_epoch(a);
        if (!ship_idle(a)) return false;
        share_follow(a, &standing, a->stored.number != number ? epoch : 0);
        if (!member_pause(a, a->settings.interval_us)) break;
    }
    return !a->quits;
}
