/* Defragmentation that keeps up with writes, so that `maxmemory` also bounds resident memory.
 *
 * `maxmemory` counts allocated bytes. When the sizes of values shift, the old ones leave sparse pages that
 * the new ones cannot use, faster than the background pass of memory.c empties them. So each running shard
 * compares the unused bytes of all slabs with an allowance. Above it, an iteration spends as long on
 * compaction as on everything else, and longer if the surplus still grows.
 *
 * Tests: test/blackbox/memory/eviction_test.py. */
#include "shard/internal.h"

#include "shard/take.h"

#define LOOK_US       5000       /* between two sums over all partitions */
#define ALLOWED_SHARE 8          /* so much of maxmemory may lie unused in pages, */
#define ALLOWED_BYTES (8U << 20) /* ... and this, for the few pages that each partition wastes */
#define EFFORT_SHARE  64         /* each such share of maxmemory beyond that raises the effort by one */
#define EFFORT_MAX    4
#define SLICE_MIN_US  100
#define SLICE_MAX_US  20000
#define STEP_WORK     128U /* objects between two looks at the clock */
#define STEPS_PER_US  1    /* bounds a slice in which the clock stands still */

static void look(struct shard *shard)
{
    const uint64_t limit = shard->config.maxmemory_bytes;
    const uint64_t allowed = limit / ALLOWED_SHARE + ALLOWED_BYTES;
    uint64_t unused = 0;
    KEYSPACE_EACH(partition, shard->node->partitions) unused += partition_unused_hint(partition);
    const uint64_t effort = unused > allowed ? 1 + (unused - allowed) / (limit / EFFORT_SHARE + 1) : 0;
    shard->defrag.effort = effort < EFFORT_MAX ? (unsigned)effort : EFFORT_MAX;
    shard->defrag.look_us = shard->now_monotonic_us + LOOK_US;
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

void defrag_step(struct shard *shard)
{
    struct shard_defrag *own = &shard->defrag;
    if (shard->now_monotonic_us >= own->look_us) look(shard);
    if (LIKELY(!own->effort)) return;
    const unsigned count = keyspace_count(shard->node->partitions);
    const int64_t began_us = io_monotonic_us(shard->io);
    int64_t slice_us = SLICE_MIN_US + (began_us - shard->now_monotonic_us) * own->effort;
    if (slice_us > SLICE_MAX_US) slice_us = SLICE_MAX_US;
    for (int64_t steps = slice_us * STEPS_PER_US; steps > 0; steps--) {
        if (!own->partitions_left) {
            own->partitions_left = count;
            own->cursor = (unsigned)prng_below(&shard->prng, count); /* so that shards rarely meet */
        }
        if (!step(shard, keyspace_at(shard->node->partitions, own->cursor % count))) {
            own->cursor++;
            if (!--own->partitions_left) own->effort = 0; /* until the next look */
        }
        if (!own->effort || io_monotonic_us(shard->io) >= began_us + slice_us) return;
    }
}
