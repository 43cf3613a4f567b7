/* Defragmentation that keeps up with writes, so that `maxmemory` also bounds resident memory.
 *
 * `maxmemory` counts allocated bytes. When the sizes of values shift, the old ones leave sparse pages that
 * the new ones cannot use, faster than the background pass of memory.c empties them. So each running shard
 * compares the unused bytes of all slabs with an allowance. Above it, every iteration does compaction work in
 * proportion to what has become unused since the last one. That is counted in objects and not in time, so it
 * also holds on a machine that is short of CPU time.
 *
 * It fills new pages, so it pauses while many of those that it has emptied are still resident. The work that
 * is delayed by this holds up writes (memory.c).
 *
 * Tests: test/blackbox/memory/eviction_test.py, backpressure_test.py. */
#include "shard/internal.h"

#include "base/shares.h"
#include "io/heap.h"
#include "shard/take.h"

#define LOOK_US       5000       /* between two sums, while the slabs are within the allowance */
#define GROWTH_BYTES  4U         /* one object is visited for so many bytes that have become unused, */
#define SURPLUS_BYTES 64U        /* ... but at most one for so many bytes above the allowance */
#define WORK_MIN      512U       /* reduces a surplus that no longer grows */
#define WORK_MAX      (1U << 17) /* for a shard that has slept while the surplus grew */
#define STEP_WORK     128U       /* objects for which a partition is locked at a time */
#define WAITING_MAX   (4 << 20)  /* bytes on their way back to the kernel */

bool defrag_must_pause(void)
{
    return io_memory_waiting_bytes() > WAITING_MAX;
}

static uint64_t sum_unused(const struct shard *shard)
{
    uint64_t bytes = 0;
    KEYSPACE_EACH(partition, shard->node->partitions) bytes += partition_unused_hint(partition);
    return bytes;
}

/* True: the partition needs another step. */
static bool step(struct shard *shard, struct partition *partition)
{
    uint32_t work = STEP_WORK;
    if (!take_try(shard, partition)) return false;
    partition->slab.is_tight = true;
    const bool has_more = partition_compact_some(partition, &work);
    if (!has_more) slab_trim(&partition->slab);
    take_leave(shard, partition);
    return has_more;
}

/* False: it has had to pause. */
static bool compact(struct shard *shard, uint64_t work)
{
    struct shard_defrag *own = &shard->defrag;
    const unsigned count = keyspace_count(shard->node->partitions);
    for (uint64_t done = 0, finished = 0; done < work && finished < count; done += STEP_WORK) {
        if (defrag_must_pause()) return false;
        if (step(shard, keyspace_at(shard->node->partitions, own->cursor % count))) continue;
        own->cursor++;
        finished++;
    }
    return true;
}

void defrag_step(struct shard *shard)
{
    struct shard_defrag *own = &shard->defrag;
    if (LIKELY(shard->now_monotonic_us < own->look_us)) return;
    const uint64_t allowed = share_bytes(SHARE_UNUSED_PAGES, shard->config.maxmemory_bytes);
    const uint64_t unused = sum_unused(shard);
    const uint64_t growth = unused > own->unused_bytes ? unused - own->unused_bytes : 0;
    own->unused_bytes = unused;
    own->delayed_pages = 0;
    if (unused <= allowed) {
        own->look_us = shard->now_monotonic_us + LOOK_US;
        return;
    }
    const uint64_t for_growth = growth / GROWTH_BYTES;
    const uint64_t for_surplus = (unused - allowed) / SURPLUS_BYTES;
    const uint64_t work = WORK_MIN + (for_growth < for_surplus ? for_growth : for_surplus);
    if (compact(shard, work < WORK_MAX ? work : WORK_MAX)) {
        own->unused_bytes = sum_unused(shard);
        return;
    }
    own->unused_bytes = unused - growth; /* so that the work is made up for */
    own->delayed_pages = (uint32_t)((unused - allowed) / SLAB_PAGE_BYTES);
}
