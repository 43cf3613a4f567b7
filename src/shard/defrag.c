/* Defragmentation that keeps up with writes, so that `maxmemory` also bounds resident memory.
 *
 * `maxmemory` counts allocated bytes. When the sizes of values shift, the old ones leave sparse pages that
 * the new ones cannot use, faster than the background pass of memory.c empties them. So each running shard
 * compares the unused bytes of all slabs with an allowance. Above it, every iteration does compaction work in
 * proportion to what has become unused since the last one. That is counted in objects and not in time, so it
 * also holds on a machine that is short of CPU time.
 *
 * A node whose pool has no room (pool.h) lowers the allowance, and pauses while the pages that it has
 * emptied are still resident. Writes then wait until the delayed work has been done.
 *
 * Tests: test/blackbox/memory/eviction_test.py, resident_test.py. */
#include "shard/internal.h"

#include "shard/backpressure.h"
#include "shard/pool.h"
#include "shard/take.h"

#define LOOK_US       5000       /* between two sums, while the slabs are within the allowance */
#define GROWTH_BYTES  4U         /* one object is visited for so many bytes that have become unused, */
#define SURPLUS_BYTES 64U        /* ... but at most one for so many bytes above the allowance */
#define WORK_MIN      512U       /* reduces a surplus that no longer grows */
#define WORK_MAX      (1U << 17) /* for a shard that has slept while the surplus grew */
#define STEP_WORK     128U       /* objects for which a partition is locked at a time */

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
        if (pool_waits_for_pages(shard)) return false;
        if (step(shard, keyspace_at(shard->node->partitions, own->cursor % count))) continue;
        own->cursor++;
        finished++;
    }
    return true;
}

static uint64_t surplus_bytes(const struct shard *shard)
{
    const uint64_t allowed = pool_share_bytes(shard, SHARE_UNUSED_PAGES);
    uint64_t unused = 0, overhead = 0;
    KEYSPACE_EACH(partition, shard->node->partitions) {
        unused += slab_unused_hint(&partition->slab);
        overhead += slab_huge_overhead_hint(&partition->slab);
    }
    atomic_store_explicit(&shard->node->pool.unused_bytes, (int64_t)(unused + overhead),
                          memory_order_relaxed);
    return unused > allowed ? unused - allowed : 0;
}

/* False: it has had to pause, and makes up for the work in its next step. */
static bool keep_up(struct shard *shard)
{
    struct shard_defrag *own = &shard->defrag;
    const uint64_t surplus = surplus_bytes(shard);
    if (!surplus) {
        own->surplus_bytes = 0;
        own->look_us = shard->now_monotonic_us + LOOK_US;
        return true;
    }
    const uint64_t for_growth =
        surplus > own->surplus_bytes ? (surplus - own->surplus_bytes) / GROWTH_BYTES : 0;
    const uint64_t for_surplus = surplus / SURPLUS_BYTES;
    const uint64_t work = WORK_MIN + (for_growth < for_surplus ? for_growth : for_surplus);
    if (!compact(shard, work < WORK_MAX ? work : WORK_MAX)) return false;
    own->surplus_bytes = surplus_bytes(shard);
    return true;
}

void defrag_step(struct shard *shard)
{
    const bool is_due = shard->config.maxmemory_bytes && shard->now_monotonic_us >= shard->defrag.look_us;
    const bool waits = (UNLIKELY(is_due) && !keep_up(shard)) || pool_waits_for_pages(shard);
    backpressure_set(shard, QUEUE_PAGES, waits ? QUEUE_STOPS_ALL : QUEUE_HAS_ROOM);
}
