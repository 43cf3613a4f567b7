/* By itself malloc returns only the top of each heap. Every burst of buffers, as for a repair, leaves a few
 * long-lived blocks above it, so the pages that are free but resident would keep growing. Shard 0 therefore
 * has them returned whenever the process has grown by more than its used memory explains. It looks every ten
 * seconds, and in each cron once the process is within half of the headroom from its bound.
 *
 * Tests: `make soak`. */
#include "shard/internal.h"

#include <malloc.h>

#include "base/shares.h"
#include "io/usage.h"

#define PERIOD_US    10000000
#define GROWTH_BYTES (1 << 20)

static int64_t measure_overhead(struct shard *shard)
{
    struct io_usage usage;
    io_usage_read(shard->io, IO_USAGE_RESIDENT, &usage);
    return (int64_t)usage.resident_bytes - (int64_t)shard->config.maxmemory_bytes - memory_excess(shard);
}

static bool is_urgent(struct shard *shard)
{
    const uint64_t limit = shard->config.maxmemory_bytes;
    const int64_t excess = memory_excess(shard), margin = (int64_t)share_bytes(SHARE_HEADROOM, limit) / 2;
    if (!limit || excess < -margin) return false;
    const int64_t overhead = measure_overhead(shard);
    if (overhead < shard->heap.overhead_bytes) shard->heap.overhead_bytes = overhead;
    return excess + overhead > margin &&
           overhead > shard->heap.overhead_bytes + (int64_t)share_bytes(SHARE_HEAP_KEPT, limit);
}

void heap_cron(struct shard *shard)
{
    if (shard->index != 0 || (shard->now_monotonic_us < shard->heap.due_us && !is_urgent(shard))) return;
    shard->heap.due_us = shard->now_monotonic_us + PERIOD_US;
    const int64_t overhead = measure_overhead(shard);
    if (overhead < shard->heap.overhead_bytes) shard->heap.overhead_bytes = overhead;
    if (overhead < shard->heap.overhead_bytes + GROWTH_BYTES) return;
    malloc_trim(0);
    shard->heap.overhead_bytes = measure_overhead(shard);
}
