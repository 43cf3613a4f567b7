/* Timelines keep a cluster that was restored to a point in time apart from members with the later data.
 *
 * Any two states merge, so one such member would bring back all that the restore has dropped. Each
 * `--restore-at` therefore starts a timeline, and only members of the same one link (cluster/link/timeline.c)
 * or write its archive (member.c). Timeline 0 is that of data which was never restored to a point in time.
 *
 * A member keeps the ID in its data directory (word_file.h).
 * Tests: test/blackbox/archive/archive_cluster_test.py. */
#ifndef WEFT_PERSIST_ARCHIVE_TIMELINE_H
#define WEFT_PERSIST_ARCHIVE_TIMELINE_H

#include "persist/archive/word_file.h"

#define TIMELINE_CHAIN_BITS 20

/* The number of the archive's newest chain tells two restores to the same time apart. */
static inline uint64_t timeline_make(int64_t restore_ms, uint64_t chain)
{
    return (uint64_t)restore_ms << TIMELINE_CHAIN_BITS | chain % (1U << TIMELINE_CHAIN_BITS);
}

static inline int64_t timeline_restore_ms(uint64_t timeline)
{
    return (int64_t)(timeline >> TIMELINE_CHAIN_BITS);
}

static inline bool timeline_is_later(uint64_t timeline, uint64_t other)
{
    return timeline % (1U << TIMELINE_CHAIN_BITS) > other % (1U << TIMELINE_CHAIN_BITS);
}

#endif
