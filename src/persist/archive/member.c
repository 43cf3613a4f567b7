/* The archive in a cluster: which member becomes the writer.
 *
 * A new writer starts a chain from its own data, which replaces the archive's newest state. Any member may
 * serve with old data or none, so it first compares its version vectors with the manifest's coverage:
 *
 *     STANDBY ── the lease is free, and it has all that the archive holds ──────────────────▶ SHIPPING
 *        │ ▲                                                                                     ▲
 *        │ └── another member writes ──┐                                                         │
 *        └── it lacks writes ──────▶ FENCED ── it has got them from a peer ──────────────────────┘
 *
 * One exception keeps a crash from ending the backup. A writer may archive its last writes and die before
 * any peer has them. A member that was up to date with this cluster's archive, and is not cut off, then takes
 * over with a warning that says how to restore them.
 *
 * With a replication factor no member has all the data, and the writer only looks after shares
 * (generation.c).
 *
 * Tests: test/blackbox/archive/archive_cluster_test.py, the simulator. */
#include "persist/archive/internal.h"

#include <stdio.h>

#include "base/moment.h"
#include "persist/archive/timeline.h"

#define FIRST_POLL_US 500
#define LAST_POLL_US  50000
#define WARN_AGAIN_US 60000000

/* How this member's data relates to the archive's newest state. */
enum relation {
    RELATION_COVERS,
    RELATION_LACKS,
    RELATION_OTHER_TIMELINE,
    RELATION_UNKNOWN, /* the writer was a standalone node, or ran 0.1.0 */
};

struct standby {
    int64_t renewed_us; /* when it last saw the lease renewed */
    int64_t blocked_us; /* since when the lease is free, and it does not cover the archive; or 0 */
    int64_t warned_us;
    uint64_t lacking; /* node IDs */
    bool has_looked;
};

/* ---- this member's data ---- */

struct archive_standing member_standing(const struct archive *a)
{
    return a->root->host.standing(a->root->host.context);
}

const struct member_vectors *member_read_vectors(struct archive *a, const struct archive_standing *standing)
{
    for (int64_t pause_us = FIRST_POLL_US;; pause_us += pause_us < LAST_POLL_US ? pause_us : 0) {
        const struct member_vectors *vectors = standing->poll_vectors(a->host.context, atomic_load(&a->stop));
        if (vectors) return vectors;
        if (!task_sleep(&a->main, pause_us)) return NULL;
        if (a->self.term && !lead_keep(a)) return NULL; /* a long script may hold the partitions */
    }
}

static enum relation relate(struct archive *a, const struct archive_standing *standing,
                            const struct member_vectors *vectors, uint64_t *lacking)
{
    const struct manifest_cluster *archived = &a->stored.cluster;
    *lacking = 0;
    /* The last writer's directory has all that was archived, though its coverage may have been ahead. */
    if (!a->stored.head.image_count || lead_has_writers_directory(a)) return RELATION_COVERS;
    /* A restore to a point in time drops writes on purpose, also if its writer has stopped early. */
    if (standing->timeline != archived->timeline && standing->timeline == archived->writer_timeline)
        return RELATION_COVERS;
    if (!archived->has_coverage) return RELATION_UNKNOWN;
    if (standing->timeline != archived->timeline) return RELATION_OTHER_TIMELINE;
    *lacking = coverage_find_lacking(&a->stored.coverage, vectors, &a->coverage);
    if (*lacking) return RELATION_LACKS;
    a->was_up_to_date |= a->stored.head.lineage == standing->lineage;
    return RELATION_COVERS;
}

/* While members write shares, taking the lease replaces no data, so no vectors are compared. */
static enum relation relate_to_generation(const struct archive *a, const struct archive_standing *standing)
{
    if (standing->timeline != a->stored.cluster.writer_timeline) return RELATION_OTHER_TIMELINE;
    return !a->stored.head.image_count || share_is_of_cluster(a, standing) ? RELATION_COVERS
                                                                           : RELATION_UNKNOWN;
}

/* This visits all partitions, so a standby does it only when the result matters. False: a->why. */
static bool compare(struct archive *a, struct standby *standby, const struct archive_standing *standing,
                    enum relation *relation)
{
    if (a->stored.generation.id) {
        *relation = relate_to_generation(a, standing);
        standby->lacking = 0;
        return true;
    }
    const struct member_vectors *vectors = member_read_vectors(a, standing);
    if (vectors) *relation = relate(a, standing, vectors, &standby->lacking);
    return vectors != NULL;
}

/* ---- messages ---- */

const char *member_write_nodes(uint64_t nodes, char text[MEMBER_NODES_TEXT])
{
    int len = snprintf(text, MEMBER_NODES_TEXT, "%s", nodes & (nodes - 1) ? "nodes" : "node");
    for (const char *gap = " "; nodes && len < MEMBER_NODES_TEXT; nodes &= nodes - 1, gap = ", ")
        len += snprintf(text + len, MEMBER_NODES_TEXT - (size_t)len, "%s%d", gap, __builtin_ctzll(nodes));
    return text;
}

static void explain_refusal(struct archive *a, enum relation relation, uint64_t lacking)
{
    static const char force[] = "To make this member's data the archive's newest state instead, start it "
                                "with `--archive-take-over yes`";
    char time[MOMENT_TEXT_MAX];
    char nodes[MEMBER_NODES_TEXT];
    const uint64_t timeline =
        a->stored.generation.id ? a->stored.cluster.writer_timeline : a->stored.cluster.timeline;
    if (relation == RELATION_LACKS)
        archive_fail(a,
                     "Not archiving: this member has OLDER DATA than the archive, whose last change is from "
                     "%s. It lacks writes of %s. Start a member that has them, or one with an empty data "
                     "directory, which restores and merges them. %s",
                     moment_write(a->stored.head.changed_ms, time), member_write_nodes(lacking, nodes),
                     force);
    else if (relation == RELATION_OTHER_TIMELINE && timeline_restore_ms(timeline))
        archive_fail(a,
                     "Not archiving: the archive's cluster was restored to %s with `--restore-at`, and this "
                     "member's data is not from that restore. Stop it and move %.300s away. %s",
                     moment_write(timeline_restore_ms(timeline), time), a->folder, force);
    else
        archive_fail(a,
                     "Not archiving: the archive holds data that is not from this cluster, or that a member "
                     "running 0.1.0 wrote last, which has to be upgraded and started. %s",
                     force);
}

/* Without a change after its snapshot, a chain is restored from the snapshot's time. */
void member_warn_of_replacement(struct archive *a, uint64_t lacking)
{
    const struct manifest_image *last = manifest_last_image(&a->stored);
    char time[MOMENT_TEXT_MAX];
    char nodes[MEMBER_NODES_TEXT];
    int64_t end_ms = last->last ? last->until_ms : a->stored.head.end.time_ms;
    if (manifest_image_generation(last)) end_ms = a->stored.head.time_ms;
    moment_write(end_ms > last->from_ms ? end_ms : last->from_ms, time);
    archive_fail(a,
                 "Taking over the archive without %s%s that it holds. They are archived again if a member "
                 "that has them rejoins. Otherwise `--restore-at %s` restores the state that has them",
                 lacking ? "some writes of " : "the writes",
                 lacking ? member_write_nodes(lacking, nodes) : "", time);
    archive_warn(a);
}

/* ---- standing by ---- */

/* A member that is cut off waits longer, and its own lease does not hold back one that is not. */
static bool is_lease_free(const struct archive *a, const struct standby *standby, bool is_cut_off)
{
    const int64_t lease_us = lead_lease_us(a);
    return !a->stored.number || a->stored.head.ticket == a->ticket ||
           a->stored.head.flags & MANIFEST_RELEASED ||
           a->now_us >= standby->renewed_us + lease_us + (is_cut_off ? lease_us / 2 : 0);
}

/* It does not cover the archive. The writes may be on their way, or another member may have them. */
static bool may_replace(struct archive *a, struct standby *standby, const struct archive_standing *standing,
                        enum relation relation)
{
    if (!standby->blocked_us) standby->blocked_us = a->now_us;
    if (a->settings.takes_over) return true;
    if (a->now_us < standby->blocked_us + a->settings.lease_us / 2) return false;
    if (relation == RELATION_LACKS && a->was_up_to_date && !archive_is_in_minority(standing)) return true;
    if (a->report.state != ARCHIVE_FENCED || a->now_us >= standby->warned_us + WARN_AGAIN_US) {
        explain_refusal(a, relation, standby->lacking);
        archive_warn(a);
        standby->warned_us = a->now_us;
    }
    archive_enter(a, ARCHIVE_FENCED);
    return false;
}

/* One look at the bucket, after which it may be the writer. False: a->why. */
static bool try_lease(struct archive *a, struct standby *standby, const struct archive_standing *standing)
{
    const uint64_t number = a->stored.number;
    enum relation relation = RELATION_UNKNOWN;
    /* Under a steady load, a member covers only a manifest that is older than its vectors. */
    if (number && !a->was_up_to_date && !compare(a, standby, standing, &relation)) return false;
    const uint64_t epoch = share_covered_epoch(a);
    if (!lead_look(a)) return false;
    lead_note_archive(a);
    share_follow(a, standing, epoch);
    if (a->stored.number != number) {
        if (!a->stored.generation.id) a->report.covered_us = a->now_us;
        a->report.home_lag_us = 0;
        if (standing->is_cut_off || !(a->stored.head.flags & MANIFEST_CUT_OFF))
            standby->renewed_us = a->now_us;
    }
    const bool could_write = a->stored.generation.id || standing->has_factor || standing->serves_all;
    if (!could_write || !is_lease_free(a, standby, standing->is_cut_off)) {
        standby->blocked_us = 0;
        archive_enter(a, ARCHIVE_STANDS_BY);
        return a->was_up_to_date || a->stored.number == number || compare(a, standby, standing, &relation);
    }
    if (!compare(a, standby, standing, &relation)) return false;
    if (relation != RELATION_COVERS && !may_replace(a, standby, standing, relation)) return true;
    a->lineage = standing->lineage;
    a->timeline = standing->timeline;
    const bool has_claimed = lead_claim(a, false);
    if (!has_claimed && a->report.state != ARCHIVE_FENCED) return false;
    if (has_claimed && relation != RELATION_COVERS) {
        if (a->stored.head.image_count) member_warn_of_replacement(a, standby->lacking);
        a->next.generation = (struct manifest_generation){0};
    }
    archive_enter(a, ARCHIVE_STANDS_BY);
    return true;
}

bool member_pause(struct archive *a, int64_t pause_us)
{
    const int64_t until_us = a->now_us + pause_us;
    while (a->now_us < until_us && !atomic_load(&a->stop) && task_wait(&a->main, until_us)) continue;
    return !a->quits && !atomic_load(&a->stop);
}

/* Empty members restore all shares if no new manifest appears. A member that is still loading its data
 * therefore writes one now and then, and so does one whose data is to replace the archive's. */
static bool wait_until_ready(struct archive *a, struct standby *standby)
{
    const uint64_t number = a->stored.number;
    const bool is_due = !standby->has_looked ||
                        (regroup_must_show_life(a) && a->now_us >= a->looked_us + a->settings.lease_us / 4);
    if (!is_due || !(a->has_data || archive_start(a) == ARCHIVE_START_RESTORED)) return true;
    standby->has_looked = true;
    if (!regroup_show_life(a)) return false;
    if (a->stored.number != number) standby->renewed_us = a->now_us;
    return true;
}

/* Until it is the writer, or the node stops. False: a->why. */
static bool stand_by(struct archive *a)
{
    struct standby standby = {.renewed_us = a->now_us};
    archive_enter(a, ARCHIVE_STANDS_BY);
    for (int64_t pause_us = 0; !a->self.term && member_pause(a, pause_us);) {
        const struct archive_standing standing = member_standing(a);
        pause_us = standing.is_ready ? a->settings.lease_us / 3 : a->settings.interval_us / 4;
        if (standing.is_ready) regroup_forget(a);
        if (!(standing.is_ready ? try_lease(a, &standby, &standing) : wait_until_ready(a, &standby)))
            return false;
    }
    return true;
}

/* With the lease, which it releases when the node stops or is no longer fit to have it. False: a->why. */
static bool lead(struct archive *a)
{
    for (bool goes_on = true; goes_on;) {
        const struct archive_standing standing = member_standing(a);
        if (a->next.generation.id || (standing.is_ready && standing.has_factor)) {
            if (!generation_run(a)) return false;
            if (atomic_load(&a->stop)) break;
        }
        if (!share_end(a) || !ship_run(a)) return false;
        goes_on = !atomic_load(&a->stop) && (a->next.generation.id || member_standing(a).has_factor);
    }
    return lead_release(a);
}

bool member_run(struct archive *a)
{
    for (;;) {
        if (!a->self.term && !stand_by(a)) return false;
        if (!a->self.term) return true;
        archive_say(a, CONFIG_LOG_NOTICE, "This member is now the archive's writer");
        if (lead(a)) {
            if (atomic_load(&a->stop)) return true;
            archive_fail(a, "it does not keep all partitions");
            a->self.term = 0;
        } else if (a->report.state != ARCHIVE_FENCED) {
            return false;
        }
        archive_say(a, CONFIG_LOG_NOTICE, "This member is no longer the archive's writer: %s", a->why);
    }
}
