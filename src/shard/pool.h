/* Keeps the memory of the process within its bound (docs/operate/sizing.md), by accounts.
 *
 *     │◀── maxmemory ──▶│◀──────────── pool ────────────▶│◀─ margin ─▶│◀─ program ─▶│◀─ kernel ─▶│
 *      data and clients   queues, unused pages, sockets    not counted
 *
 * All that is counted beyond `maxmemory` shares one pool, which includes a member's backlog. That slack makes
 * the node faster, so each use may take its full share while the pool has room. Once it has none:
 *
 * - Unused pages, the WAL's queue and a member's queues get smaller bounds (pool_shrink, and
 *   cluster/stream/allowance.h). Each keeps a reserve, since the WAL, reports and repairs free the rest.
 * - Writes and defragmentation wait while freed pages pile up, since both fill new ones.
 *
 * That changes the speed, and never a result. What cannot shrink has an allowance, and counts as data beyond
 * it (pool_charge). The system is not asked how much is resident, so the simulator runs the same code.
 *
 * Tests: test/blackbox/memory/resident_test.py, headroom_test.py, `make soak`. */
#ifndef WEFT_SHARD_POOL_H
#define WEFT_SHARD_POOL_H

#include "base/shares.h"
#include "shard/shard.h"

constexpr int64_t POOL_AMPLE_BYTES = INT64_MAX / 8;

void pool_step(struct shard *shard); /* in each iteration */
bool pool_waits_for_pages(const struct shard *shard);
uint64_t pool_share_bytes(const struct shard *shard, enum share share); /* after pool_shrink() */

/* For any thread. */
int64_t pool_room_bytes(const struct node *node); /* negative: the pool is overdrawn by so much */
/* From now on `bytes` count towards maxmemory for this account, one of those in `struct pool`. */
void pool_charge(struct node *node, _Atomic int64_t *account, uint64_t bytes);

/* A bound of `bytes`, less twice the overdraft. A quarter of it is its reserve. */
static inline uint64_t pool_shrink(uint64_t bytes, int64_t room_bytes)
{
    const uint64_t shortage = room_bytes < 0 ? 2 * (uint64_t)-room_bytes : 0;
    return shortage < bytes - bytes / 4 ? bytes - shortage : bytes / 4;
}

#endif
