/* Hands the archive's state at one time to the host, share by share, beside its writers. Nothing is
 * written. */
#include "persist/archive/internal.h"

static bool download_state(struct archive *a, const struct manifest_image *image)
{
    if (!read_recent(a) || !restore_begin_outline(a) || read_image(a, image, verify_play) != READ_SOUND ||
        read_log(a, image, a->settings.restore_ms, UINT64_MAX, verify_play) != READ_SOUND)
        return false;
    restore_end_outline(a);
    a->host.end_state(a->host.context, &a->outlines);
    return true;
}

static bool download_shares(struct archive *a)
{
    const struct sharing *sharing = &a->root->sharing;
    if (!survey_take_whole(a, sharing->generation)) return false;
    for (uint64_t nodes = sharing->survey.found; nodes;) {
        const struct share_id id = {sharing->generation, survey_take_next(&sharing->survey, &nodes)};
        const struct manifest_image *image;
        if (!survey_open(a, id, &image)) return false;
        if (image && !download_state(a, image)) return survey_blame_share(a);
    }
    if (!a->outlines.states) return archive_fail(a, "no share has a snapshot of that time");
    return restore_check_loads(a);
}

bool download_run(struct archive *a)
{
    const struct manifest_image *image = lead_look(a) && generation_settle(a) ? restore_choose(a) : NULL;
    if (!image) return false;
    a->sharing.generation = manifest_image_generation(image);
    if (a->sharing.generation) return child_visit(a, download_shares);
    return download_state(a, image) && restore_check_loads(a);
}
