/* Finds the shares of a generation, and the manifests at which to read them.
 *
 * Shares are read one after the other, so a partition could be missed while it moves: its new holder is read
 * before it has the partition, and the old one after the drop. A survey is therefore repeated until no share
 * has given up a partition since the last one. By A7 all that was dropped before is in another share by then.
 *
 * Tests: test/blackbox/archive/archive_shares_test.py. */
#include "persist/archive/internal.h"

#include "base/moment.h"

#define SURVEYS_MAX 10
#define ALL_NODES   (~UINT64_C(1))

bool survey_blame_share(struct archive *a)
{
    char why[ARCHIVE_SENTENCE_MAX];
    memcpy(why, a->why, sizeof why);
    return archive_fail(a, "the share of node %u: %.700s", a->id.node, why);
}

bool survey_take(struct archive *a, uint64_t generation, uint64_t nodes)
{
    struct survey *survey = &a->root->sharing.survey;
    *survey = (struct survey){0};
    for (; nodes; nodes &= nodes - 1) {
        const struct share_id id = {generation, (unsigned)__builtin_ctzll(nodes)};
        char marker[BUCKET_NAME_MAX];
        bool exists;
        child_move(a, id);
        manifest_marker_name(id, marker);
        if (!task_probe(&a->main, marker, &exists)) return false;
        if (exists && !lead_look(a)) return survey_blame_share(a);
        if (exists && !a->stored.number) survey->emptied |= nodes & -nodes;
        if (!a->stored.head.image_count) continue;
        survey->found |= nodes & -nodes;
        survey->shares[id.node] = (struct survey_entry){a->stored.number, a->stored.share.held};
        if (a->stored.share.born_ms > survey->complete_ms) survey->complete_ms = a->stored.share.born_ms;
    }
    return true;
}

static bool is_steady(const struct survey *earlier, const struct survey *later)
{
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (!bitmap_covers(later->shares[node].held, earlier->shares[node].held)) return false;
    return earlier->found == later->found;
}

static struct manifest_image find_entry(const struct manifest *root, uint64_t generation)
{
    for (unsigned i = 0; i < root->head.image_count; i++)
        if (manifest_image_generation(&root->images[i]) == generation) return root->images[i];
    return (struct manifest_image){0};
}

/* The cluster has given up their data, and may have deleted keys without them since. */
static void leave_out(struct archive *a, struct survey *survey, uint64_t removed)
{
    char nodes[MEMBER_NODES_TEXT];
    uint64_t with_data = 0;
    survey->found &= ~removed;
    for (; removed; removed &= removed - 1) {
        struct survey_entry *entry = &survey->shares[__builtin_ctzll(removed)];
        if (!bitmap_is_empty(&entry->held)) with_data |= removed & -removed;
        *entry = (struct survey_entry){0};
    }
    if (with_data)
        archive_say(
            a, CONFIG_LOG_WARNING,
            "Leaving out the share of %s, which CLUSTER FORGET has removed. `--restore-at` includes it",
            member_write_nodes(with_data, nodes));
}

static bool check_whole(struct archive *a, struct survey *survey, uint64_t generation)
{
    const struct manifest_image entry = find_entry(&a->root->stored, generation);
    const uint64_t missing = (entry.needs & ~survey->found) | (a->settings.restore_ms ? survey->emptied : 0);
    struct bitmap256 held = {0};
    char nodes[MEMBER_NODES_TEXT];
    survey->removed = entry.number;
    if (!a->settings.restore_ms) leave_out(a, survey, entry.number);
    if (!survey->found)
        return archive_fail(a, "all shares of the cluster's members were deleted from the bucket");
    if (missing && !a->settings.repairs)
        return archive_fail(
            a,
            "the share of %s was deleted from the bucket. Start with `--repair yes` to restore "
            "the other shares",
            member_write_nodes(missing, nodes));
    for (unsigned node = 1; node < ORIGIN_NODES; node++) held = bitmap_or(held, survey->shares[node].held);
    if (bitmap_count(&held) < PARTITION_COUNT)
        archive_say(
            a, CONFIG_LOG_WARNING,
            "No share in the archive has %u of the %u partitions. Keys are missing, unless these were "
            "empty. Check that every member has archive-url",
            PARTITION_COUNT - bitmap_count(&held), PARTITION_COUNT);
    return true;
}

bool survey_take_whole(struct archive *a, uint64_t generation)
{
    struct sharing *sharing = &a->root->sharing;
    for (int surveys = 0; surveys < SURVEYS_MAX; surveys++) {
        sharing->earlier = sharing->survey;
        if (!survey_take(a, generation, ALL_NODES)) return false;
        if (surveys && is_steady(&sharing->earlier, &sharing->survey))
            return check_whole(a, &sharing->survey, generation);
    }
    return archive_fail(a,
                        "the cluster that writes it keeps moving partitions. Try again when it has finished");
}

unsigned survey_take_next(const struct survey *survey, uint64_t *nodes)
{
    const uint64_t members = *nodes & ~survey->removed;
    const unsigned node = (unsigned)__builtin_ctzll(members ? members : *nodes);
    *nodes &= ~(UINT64_C(1) << node);
    return node;
}

/* In a gap of its own, as while its node was down, a share has the last state before that. */
bool survey_open(struct archive *a, struct share_id id, const struct manifest_image **image)
{
    const int64_t at_ms = a->settings.restore_ms;
    char time[MOMENT_TEXT_MAX];
    child_move(a, id);
    if (!lead_read(a, a->root->sharing.survey.shares[id.node].manifest)) return survey_blame_share(a);
    *image = NULL;
    for (unsigned i = 0; i < a->stored.head.image_count; i++)
        if (!at_ms || a->stored.images[i].from_ms <= at_ms) *image = &a->stored.images[i];
    if (*image || at_ms < a->stored.share.born_ms) return true;
    return archive_fail(a, "the earliest restorable time of node %u's share is %s", id.node,
                        moment_write(a->stored.images[0].from_ms, time));
}
