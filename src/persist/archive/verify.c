/* --verify-archive: reads every object that the newest manifest names, as a restore would, and has the host
 * play the newest state, or that of --restore-at. Nothing is written, here or there. */
#include "persist/archive/internal.h"

#include <inttypes.h>

#include "base/moment.h"

/* What is not whole yet may come again, or never end. */
static bool play(struct archive *a, const struct walk *walk, uint64_t at, const uint8_t *bytes, size_t len)
{
    struct task_buffer *blocks = &a->blocks;
    if (at == 0) a->played = 0;
    blocks->len = (size_t)(at - a->played);
    if (!task_reserve(&a->main, blocks, len)) return false;
    memcpy(blocks->bytes + blocks->len, bytes, len);
    blocks->len += len;
    if (walk->whole.segment != walk->file.number || walk->whole.bytes == a->played) return true;
    size_t whole = (size_t)(walk->whole.bytes - a->played);
    if (!a->host.play(a->host.context, walk->file.is_image, blocks->bytes, whole, a->why)) return false;
    memmove(blocks->bytes, blocks->bytes + whole, blocks->len - whole);
    a->played += whole;
    return true;
}

static bool verify_image(struct archive *a, const struct manifest_image *image, bool plays)
{
    char from[MOMENT_TEXT_MAX], to[MOMENT_TEXT_MAX];
    bool goes_on = image != manifest_last_image(&a->stored) && image[1].chain == image->chain;
    uint64_t enough = goes_on ? image[1].needs : UINT64_MAX;
    if (read_image(a, image, plays ? play : NULL) != READ_SOUND) return false;
    if (plays && read_log(a, image, a->settings.restore_ms, UINT64_MAX, play) != READ_SOUND) return false;
    if ((!plays || a->walk.is_cut) && read_log(a, image, 0, enough, NULL) != READ_SOUND) return false;
    int64_t to_ms = goes_on ? image[1].from_ms : a->walk.whole.time_ms;
    archive_say(a, CONFIG_LOG_NOTICE, "Verified: a snapshot of %.1f MB and its WAL, from %s to %s",
                (double)image->bytes / 1e6, moment_write(image->from_ms, from),
                moment_write(to_ms > image->from_ms ? to_ms : image->from_ms, to));
    return true;
}

bool verify_run(struct archive *a)
{
    char text[MOMENT_TEXT_MAX];
    unsigned failed = 0;
    const struct manifest_image *chosen = lead_look(a) ? restore_choose(a) : NULL;
    if (!chosen || !read_recent(a)) return false;
    for (const struct manifest_image *image = a->stored.images; image <= manifest_last_image(&a->stored);
         image++) {
        if (verify_image(a, image, image == chosen)) continue;
        archive_say(a, CONFIG_LOG_WARNING, "Verification failed for the snapshot of %s or its WAL: %s",
                    moment_write(image->from_ms, text), a->why);
        failed++;
    }
    return !failed || archive_fail(a, "%u of %u snapshots cannot be restored with their complete WAL", failed,
                                   a->stored.head.image_count);
}
