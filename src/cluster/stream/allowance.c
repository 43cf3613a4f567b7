/* See allowance.h. */
#include "cluster/stream/allowance.h"

#include "shard/pool.h"

/* In sixteenths of the backlog. */
static const struct {
    unsigned most, least;
} parts[ALLOWANCE_COUNT] = {
    [ALLOWANCE_HISTORY] = {16, 4},  [ALLOWANCE_FRAMES] = {4, 4},      [ALLOWANCE_INPUT] = {8, 3},
    [ALLOWANCE_REPAIR] = {4, 1},    [ALLOWANCE_STAGING] = {2, 2},     [ALLOWANCE_CAUSAL_STAGING] = {4, 4},
    [ALLOWANCE_EVENTS] = {4, 4},    [ALLOWANCE_SUBSCRIBERS] = {8, 8}, [ALLOWANCE_HOME_LOG] = {4, 4},
    [ALLOWANCE_FORWARDED] = {4, 4}, [ALLOWANCE_LOAD] = {1, 1},        [ALLOWANCE_METADATA] = {4, 4},
    [ALLOWANCE_REPORTS] = {1, 1},
};

static uint64_t sixteenths(uint64_t bytes, unsigned count)
{
    return bytes / 16 * count + bytes % 16 * count / 16;
}

uint64_t allowance_bytes(enum allowance use, uint64_t backlog_bytes, int64_t room_bytes)
{
    /* From none to twelve sixteenths of the backlog. */
    const uint64_t lost = backlog_bytes - pool_shrink(backlog_bytes, room_bytes);
    return sixteenths(backlog_bytes, parts[use].most) - lost / 12 * (parts[use].most - parts[use].least);
}
