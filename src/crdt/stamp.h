/* stamp: when and where a change was made, in one word. Stamps order all changes, and name them.
 *
 *   | ms since STAMP_EPOCH_MS: 41 bits | counter: 14 bits | replica: 9 bits |
 *
 * The clock is a hybrid logical one (Kulkarni et al. 2014): never behind what it has met, and near the wall
 * clock as long as that goes on. Replicas are numbered from 1.
 *
 * "Seen" says what the maker of a change had put in before: the newest stamp of each other replica, packed
 * one after the other. A replica's changes arrive in order and without gaps, so one comparison tells
 * whether a change was seen; of his own its maker has seen all older ones.
 *
 * Pure; a clock belongs to the holder of its partition. Tests: test/unit/merge_test.c. */
#ifndef WEFT_CRDT_STAMP_H
#define WEFT_CRDT_STAMP_H

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "base/slice.h"

#define STAMP_REPLICA_BITS 9
#define STAMP_COUNTER_BITS 14
#define STAMP_EPOCH_MS     1577836800000 /* 2020-01-01; enough until 2089 */
#define STAMP_REPLICA_MAX  ((1u << STAMP_REPLICA_BITS) - 1)

#define STAMP_NEVER   UINT64_C(0) /* before everything */
#define STAMP_SETTLED UINT64_C(1) /* of all that no longer has one: everybody has seen it */

/* No clock is there; it leaves a year until stamps end. */
#define STAMP_TIME_MAX (((UINT64_C(1) << 41) - (UINT64_C(1) << 35)) << STAMP_COUNTER_BITS)

static inline uint16_t stamp_replica(uint64_t stamp)
{
    return stamp & STAMP_REPLICA_MAX;
}
/* What clocks count: ms and counter. */
static inline uint64_t stamp_time(uint64_t stamp)
{
    return stamp >> STAMP_REPLICA_BITS;
}
static inline int64_t stamp_ms(uint64_t stamp)
{
    return (int64_t)(stamp_time(stamp) >> STAMP_COUNTER_BITS) + STAMP_EPOCH_MS;
}
static inline uint64_t stamp_later(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

struct stamp_clock {
    uint64_t time; /* of the newest stamp that it gave or met */
    uint16_t replica;
};

/* Later than all it gave or met before. */
static inline uint64_t stamp_next(struct stamp_clock *clock, int64_t now_ms)
{
    uint64_t wall = now_ms > STAMP_EPOCH_MS ? (uint64_t)(now_ms - STAMP_EPOCH_MS) << STAMP_COUNTER_BITS : 0;
    clock->time = wall > clock->time ? wall : clock->time + 1;
    return clock->time << STAMP_REPLICA_BITS | clock->replica;
}
static inline void stamp_meet(struct stamp_clock *clock, uint64_t stamp)
{
    if (stamp_time(stamp) > clock->time) clock->time = stamp_time(stamp);
}

/* What the maker of the change `by` had seen of others. */
struct stamp_seen {
    uint64_t by;
    struct slice others;
};

static inline bool stamp_was_seen(const struct stamp_seen *seen, uint64_t stamp)
{
    if (stamp_time(stamp) == 0) return true;
    if (stamp_replica(stamp) == stamp_replica(seen->by)) return stamp < seen->by;
    for (size_t at = 0; at + sizeof stamp <= seen->others.len; at += sizeof stamp) {
        uint64_t newest;
        memcpy(&newest, seen->others.ptr + at, sizeof newest);
        if (stamp_replica(newest) == stamp_replica(stamp)) return stamp <= newest;
    }
    return false;
}

#endif
