/* --verify-archive: reads every object that the newest manifest names, as a restore would, and has the host
 * play the newest state, or that of --restore-at. Nothing is written, here or there. */
#include "persist/archive/internal.h"

#include <inttypes.h>

#include "base/moment.h"

/* What is not whole yet may come again, or never end. */
bool verify_play(struct archive *a, const struct walk *walk, uint64_t at, const uint8_t *bytes, size_t len)
{
    struct task_buffer *blocks = &a->blocks;
    if (at == 0) a->played = 0;
    blocks->len = (size_t)(at - a->played);
    if (!task_reserve(&a->main, blocks, len)) return false;
    memcpy(blocks->bytes + blocks->len, bytes, len);
    blocks->len += len;
    if (walk->whole.segment != walk->file.number || walk->whole.bytes == a->played) return true;
    size_t whole = (size_t)(walk->whole.bytes - a->played);
    const char *error =
        a->outline ? outline_play(a->outline, walk->file.is_image, blocks->bytes, whole) : NULL;
    if (error) return archive_fail(a, "%.700s", error);
    if (a->merge && !merge_play(a->merge, walk->file.is_image, blocks->bytes, whole))
        return archive_fail(a, "%.700s", merge_error(a->merge));
    if (!a->merge && a->host.play &&
        !a->host.play(a->host.context, walk->file.is_image, blocks->bytes, whole, a->why))
        return false;
    memmove(blocks->bytes, blocks->bytes + whole, blocks->len - whole);
    a->played += whole;
    return true;
}

static bool verify_image(struct archive *a, const struct manifest_image *image, bool plays)
{
    char from[MOMENT_TEXT_MAX], to[MOMENT_TEXT_MAX];
    bool goes_on = image != manifest_last_image(&a->stored) && image[1].chain == image->chain;
    uint64_t enough = goes_on ? image[1].needs : UINT64_MAX;
    if (plays && !restore_begin_outline(a)) return false;
    if (read_image(a, image, plays ? verify_play : NULL) != READ_SOUND) return false;
    if (plays && read_log(a, image, a->settings.restore_ms, UINT64_MAX, verify_play) != READ_SOUND)
        return false;
    if (plays && restore_end_outline(a) && !restore_check_loads(a)) return false;
    if ((!plays || a->walk.is_cut) && read_log(a, image, 0, enough, NULL) != READ_SOUND) return false;
    int64_t to_ms = goes_on ? image[1].from_ms : a->walk.whole.time_ms;
    archive_say(a, CONFIG_LOG_NOTICE, "Verified: a snapshot of %.1f MB and its WAL, from %s to %s",
                (double)image->bytes / 1e6, moment_write(image->from_ms, from),
                moment_write(to_ms > image->from_ms ? to_ms : image->from_ms, to));
    return true;
}

static bool verify_generation(struct archive *a, const struct manifest_image *image, bool plays);

static bool verify_images(struct archive *a, const struct manifest_image *chosen)
{
    char text[MOMENT_TEXT_MAX];
    unsigned failed = 0;
    for (const struct manifest_image *image = a->stored.images; image <= manifest_last_image(&a->stored);
         image++) {
        if ((manifest_image_generation(image) ? verify_generation : verify_image)(a, image, image == chosen))
            continue;
        archive_say(a, CONFIG_LOG_WARNING, "Verification failed for the snapshot of %s or its WAL: %s",
                    moment_write(image->from_ms, text), a->why);
        failed++;
    }
    return !failed || archive_fail(a, "%u of %u snapshots cannot be restored with their complete WAL", failed,
                                   a->stored.head.image_count);
}

static bool verify_home_keys(struct archive *a, const struct manifest_image *image)
{
    if (merge_home_state(a->merge) < 0) return true;
    if (!merge_begin_home(a->merge)) return archive_fail(a, "%.700s", merge_error(a->merge));
    if (read_image(a, image, verify_play) != READ_SOUND ||
        read_log(a, image, a->settings.restore_ms, UINT64_MAX, verify_play) != READ_SOUND)
        return false;
    return merge_end_home(a->merge) || archive_fail(a, "%.700s", merge_error(a->merge));
}

/* One share at a time is in memory. `keys` has the most that any has of each partition. */
static bool verify_share(struct archive *a, struct share_id id, uint64_t keys[PARTITION_COUNT])
{
    const struct manifest_image *chosen;
    archive_say(a, CONFIG_LOG_NOTICE, "Verifying the share of node %u", id.node);
    if (!survey_open(a, id, &chosen) || !read_recent(a)) return false;
    if (!chosen || !a->root->sharing.plays) return verify_images(a, NULL);
    merge_destroy(a->merge);
    a->merge = merge_create(&a->host.partitions, archive_time_ms(a));
    if (!a->merge || !merge_begin(a->merge, bitmap_all()))
        return archive_fail(a, "out of memory or address space");
    if (!verify_images(a, chosen)) return false;
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (!merge_join(a->merge, p)) return archive_fail(a, "%.700s", merge_error(a->merge));
    if (!verify_home_keys(a, chosen)) return false;
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (merge_count_keys(a->merge, p) > keys[p]) keys[p] = merge_count_keys(a->merge, p);
    return true;
}

static bool verify_shares(struct archive *a)
{
    const struct sharing *sharing = &a->root->sharing;
    uint64_t keys[PARTITION_COUNT] = {0};
    if (!sharing->plays) a->settings.restore_ms = 0;
    if (!survey_take_whole(a, sharing->generation)) return false;
    for (uint64_t nodes = sharing->survey.found; nodes;)
        if (!verify_share(
                a, (struct share_id){sharing->generation, survey_take_next(&sharing->survey, &nodes)}, keys))
            return false;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) a->root->report.share_keys += keys[p];
    return true;
}

static bool verify_generation(struct archive *a, const struct manifest_image *image, bool plays)
{
    if (a != a->root) return archive_fail(a, "a manifest is malformed");
    a->sharing.generation = manifest_image_generation(image);
    a->sharing.plays = plays;
    return child_visit(a, verify_shares);
}

bool verify_run(struct archive *a)
{
    const struct manifest_image *chosen = lead_look(a) && generation_settle(a) ? restore_choose(a) : NULL;
    return chosen && read_recent(a) && verify_images(a, chosen);
}
