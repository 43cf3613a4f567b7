/* Keeps the resident memory of the process within its bound (docs/operate/sizing.md).
 *
 * `maxmemory` counts the data. The kernel also counts unused parts of pages, freed pages that a helper thread
 * has yet to return, the free blocks that malloc keeps, and the queues of replication. That slack makes the
 * node faster, so it may stay while there is room. One shard at a time measures the process, more often as it
 * nears the bound. Within a margin of the bound the node is short of room, and gives up slack:
 *
 * - The heap is trimmed whenever it has gained free pages. Otherwise that is done every ten seconds.
 * - Writes and defragmentation wait while freed pages pile up, since both fill new ones.
 * - Unused pages, the WAL's queue and a member's queues get smaller bounds (resident_shrink, and
 *   cluster/stream/allowance.h).
 *
 * Nothing is evicted or refused for this. If /proc cannot be read, the last measurement stands. Before the
 * first, and so in the simulator, there is ample room.
 *
 * Tests: test/blackbox/memory/resident_test.py, headroom_test.py, `make soak`. */
#ifndef WEFT_SHARD_RESIDENT_H
#define WEFT_SHARD_RESIDENT_H

#include "base/shares.h"
#include "shard/shard.h"

#define RESIDENT_AMPLE_BYTES (INT64_MAX / 8)

void resident_step(struct shard *shard); /* in each iteration */
/* For a command that is about to fill the headroom, and so cannot wait for the next measurement. */
void resident_trim_heap(void);
bool resident_waits_for_pages(const struct shard *shard);
uint64_t resident_share_bytes(const struct shard *shard, enum share share); /* after resident_shrink() */

/* For any thread. */
/* Up to the margin, estimated from the last measurement. Negative: the node is short of so much. */
int64_t resident_room_bytes(const struct node *node);
/* A bound of `bytes`, less twice what the node is short of, but a quarter of it at least. */
static inline uint64_t resident_shrink(uint64_t bytes, int64_t room_bytes)
{
    const uint64_t shortage = room_bytes < 0 ? 2 * (uint64_t)-room_bytes : 0;
    return shortage < bytes - bytes / 4 ? bytes - shortage : bytes / 4;
}

#endif
