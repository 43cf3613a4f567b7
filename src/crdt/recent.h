/* recent: plain SETs that are not in the index of unsettled changes (unsettled.h); most never get there.
 *
 * Nearly every SET meets nothing, and is settled some milliseconds later. So it is only written down, behind
 * the one before, and nobody reads it again: a whole *run* is forgotten when its newest one is settled.
 *
 *     recent_add ──▶ young run ── when the old one is empty ──▶ old run ──▶ forgotten, or taken out
 *
 * A filter for each run (Bloom's, two bits in one word) says of most keys that they are not there; for the
 * others the run is read. A key may be there several times: the last one counts, and has the newest stamp.
 *
 * Memory: malloc(), at most LIMIT(recent_bytes) for each run. All zeros: empty. Threading: the partition's
 * holder. Tests: test/unit/recent_test.c. */
#ifndef WEFT_CRDT_RECENT_H
#define WEFT_CRDT_RECENT_H

#include "base/check.h"
#include "crdt/stamp.h"

#define RECENT_WORDS 8 /* of a filter */

struct recent_set {
    struct slice name;
    uint64_t stamp;
    int64_t deadline_ms; /* INT64_MIN: none */
    uint8_t db, type;
};

struct recent_run {
    char *bytes;
    uint64_t newest; /* stamp */
    uint16_t len, room, count;
    uint16_t maker; /* the replica that has made all; 0: several have */
};

enum recent_age { RECENT_YOUNG, RECENT_OLD, RECENT_AGES };

struct recent {
    struct recent_run runs[RECENT_AGES];
    uint64_t filters[RECENT_WORDS][RECENT_AGES];
};

void recent_free(struct recent *recent);
/* `hash`: of its name. False: that is long, the young run is full, or there is no memory; nothing has
 * changed. */
bool recent_add(struct recent *recent, const struct recent_set *set, uint64_t hash);
/* The stamp of a key's last SET, or STAMP_NEVER. Runs that the replica `but` has made alone are passed over
 * (0: none is). */
uint64_t recent_find(const struct recent *recent, uint8_t db, struct slice name, uint64_t hash, uint16_t but);
/* Forgets runs of which all is up to this time. */
void recent_settle(struct recent *recent, uint64_t horizon);
/* Shows all, the oldest first, and forgets them. */
typedef void recent_visit(void *context, const struct recent_set *set);
void recent_take_all(struct recent *recent, recent_visit *visit, void *context);

/* These two also for who does not hold the partition: then they are hints. */
RACES static inline uint32_t recent_count(const struct recent *recent)
{
    return (uint32_t)__atomic_load_n(&recent->runs[RECENT_YOUNG].count, __ATOMIC_RELAXED) +
           __atomic_load_n(&recent->runs[RECENT_OLD].count, __ATOMIC_RELAXED);
}
RACES static inline size_t recent_bytes(const struct recent *recent)
{
    return (size_t)__atomic_load_n(&recent->runs[RECENT_YOUNG].room, __ATOMIC_RELAXED) +
           __atomic_load_n(&recent->runs[RECENT_OLD].room, __ATOMIC_RELAXED);
}

#endif
