/* Timelines keep a cluster that was restored to a point in time apart from members with the later data.
 *
 * Any two states merge, so one such member would bring back all that the restore has dropped. Each
 * `--restore-at` therefore starts a timeline, and only members of the same one link (cluster/identity/)
 * or write its archive (member.c). Each founding draws one too. Earlier releases gave a cluster without a
 * `cluster-name` the timeline 0.
 *
 * A member keeps the ID in its data directory (word_file.h).
 * Tests: test/blackbox/archive/archive_cluster_test.py. */
#ifndef WEFT_PERSIST_ARCHIVE_TIMELINE_H
#define WEFT_PERSIST_ARCHIVE_TIMELINE_H

#include "persist/archive/word_file.h"

#define TIMELINE_CHAIN_BITS 20
#define TIMELINE_IS_DRAWN   (UINT64_C(1) << 63)

/* The ID of a cluster that was founded from outside data ends with 32 bits that name it. They are odd, and
 * every other drawn ID is even. */
static inline uint32_t timeline_name_source(uint64_t checksum)
{
    return (uint32_t)checksum | 1;
}

/* `source` may be 0. */
static inline uint64_t timeline_draw(uint64_t random, uint32_t source)
{
    return TIMELINE_IS_DRAWN | (source ? random << 32 | source : random << TIMELINE_CHAIN_BITS);
}

/* 0: it names none. */
static inline uint32_t timeline_source(uint64_t timeline)
{
    return timeline & TIMELINE_IS_DRAWN && timeline % 2 ? (uint32_t)timeline : 0;
}

/* The number of the archive's newest chain tells two restores to the same time apart. */
static inline uint64_t timeline_make(int64_t restore_ms, uint64_t chain)
{
    return (uint64_t)restore_ms << TIMELINE_CHAIN_BITS | chain % (1U << TIMELINE_CHAIN_BITS);
}

/* 0: it has not begun with a restore. */
static inline int64_t timeline_restore_ms(uint64_t timeline)
{
    return timeline & TIMELINE_IS_DRAWN ? 0 : (int64_t)(timeline >> TIMELINE_CHAIN_BITS);
}

static inline bool timeline_is_later(uint64_t timeline, uint64_t other)
{
    return timeline % (1U << TIMELINE_CHAIN_BITS) > other % (1U << TIMELINE_CHAIN_BITS);
}

#endif
