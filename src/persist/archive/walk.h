/* walk: follows the bytes of an image, or of one segment of a log after the other, in pieces of any size, and
 * checks that they are the blocks that have to come (record/block.h). Who ships and who restores walk alike,
 * so nothing gets into a bucket that would not come out of it.
 *
 * Pure; no memory is taken. Tests: test/unit/persist/archive_test.c. */
#ifndef WEFT_PERSIST_ARCHIVE_WALK_H
#define WEFT_PERSIST_ARCHIVE_WALK_H

#include "record/block.h"
#include "persist/wal/folder.h"

/* Where a log may end: behind a whole epoch, or a segment's first block. In an image: behind any block. */
struct walk_point {
    uint64_t segment, before; /* of the file's name; segment 0: nowhere */
    uint32_t run, crc;        /* crc: of the last block, */
    uint64_t block_at, bytes; /* which begins and ends there, */
    uint64_t number;          /* and has this one */
    int64_t time_ms;
};

/* All zeros at first. */
struct walk {
    struct log_name file;
    uint64_t at;             /* in it */
    struct walk_point whole; /* the last one that was passed */
    int64_t changed_ms;      /* when the last change was written */
    bool has_ended;          /* an image's last block has passed */
    /* It takes no block behind number `cut_behind` that was written after `cut_ms`; 0: it takes all. */
    uint64_t cut_behind;
    int64_t cut_ms;
    bool is_cut;
    /* The block that is under way. */
    struct log_block block;
    uint64_t number, taken;
    uint32_t crc;
};

static inline struct log_name walk_segment(const struct walk_point *point)
{
    return (struct log_name){.number = point->segment, .before = point->before, .run = point->run};
}

/* Goes on from there. */
void walk_resume(struct walk *walk, const struct walk_point *point);
/* The next bytes are those of this file from `at` on. False: these cannot follow. They may begin again at
 * the last point. */
bool walk_go_to(struct walk *walk, const struct log_name *file, uint64_t at);
/* Returns how many it has taken: all, unless it is cut. -1: they are wrong. */
int64_t walk_take(struct walk *walk, const uint8_t *bytes, size_t len);

#endif
