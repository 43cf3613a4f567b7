/* See walk.h. */
#include "persist/archive/walk.h"

#include "base/crc.h"
#include "base/mutant.h"

#define HEAD sizeof(struct log_block)

void walk_resume(struct walk *walk, const struct walk_point *point)
{
    walk->file = walk_segment(point);
    walk->whole = *point;
    walk->at = point->bytes;
    walk->number = point->number + 1;
    walk->taken = 0;
}

bool walk_go_to(struct walk *walk, const struct log_name *file, uint64_t at)
{
    const struct walk_point *whole = &walk->whole;
    if (log_name_same(file, &walk->file)) {
        if (at != walk->at && at == whole->bytes && whole->segment == file->number && !file->is_image)
            walk_resume(walk, whole);
        return at == walk->at;
    }
    bool follows = !file->is_image && !walk->file.is_image && file->run == whole->run &&
                   file->number == whole->number + 1 && file->before == whole->bytes;
    if (at || (walk->file.number && !follows)) return false;
    walk->file = *file;
    walk->at = walk->taken = 0;
    walk->number = file->is_image ? 1 : file->number;
    return true;
}

static bool begin_block(struct walk *walk)
{
    const struct log_block *block = &walk->block;
    bool is_first = walk->at == HEAD;
    walk->crc = crc32c(0, &block->run, HEAD - offsetof(struct log_block, run));
    return block->magic == LOG_BLOCK_MAGIC && block->run == walk->file.run && block->number == walk->number &&
           is_first == (block->kind == LOG_BLOCK_BEGIN) && block->bytes <= INT64_MAX - HEAD &&
           !walk->has_ended;
}

static bool end_block(struct walk *walk)
{
    const struct log_block *block = &walk->block;
    const struct log_name *file = &walk->file;
    if (walk->crc != block->crc) return false;
    if (file->is_image || block->kind == LOG_BLOCK_BEGIN || block->flags & LOG_BLOCK_EPOCH_ENDS)
        walk->whole = (struct walk_point){.segment = file->number,
                                          .before = file->before,
                                          .run = file->run,
                                          .crc = block->crc,
                                          .block_at = walk->at - walk->taken,
                                          .bytes = walk->at,
                                          .number = block->number,
                                          .time_ms = block->time_ms};
    if (block->kind == LOG_BLOCK_UNITS) walk->changed_ms = block->time_ms;
    walk->has_ended = block->kind == LOG_BLOCK_END;
    walk->number++;
    walk->taken = 0;
    return true;
}

int64_t walk_take(struct walk *walk, const uint8_t *bytes, size_t len)
{
    const struct log_block *block = &walk->block;
    size_t done = 0;
    while (done < len && !walk->is_cut) {
        bool in_head = walk->taken < HEAD;
        uint64_t left = (in_head ? HEAD : HEAD + block->bytes) - walk->taken;
        size_t n = left < len - done ? (size_t)left : len - done;
        if (in_head)
            memcpy((uint8_t *)&walk->block + walk->taken, bytes + done, n);
        else
            walk->crc = crc32c(walk->crc, bytes + done, n);
        walk->taken += n;
        walk->at += n;
        if (in_head && walk->taken == HEAD) {
            if (!begin_block(walk)) return -1;
            walk->is_cut = walk->cut_ms &&
                           block->time_ms > walk->cut_ms + 1000 * MUTANT(restore_goes_past_its_time) &&
                           block->number > walk->cut_behind;
            if (walk->is_cut) break;
        }
        done += n;
        if (walk->taken >= HEAD && walk->taken == HEAD + block->bytes && !end_block(walk)) return -1;
    }
    return (int64_t)done;
}
