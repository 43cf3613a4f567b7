/* See resident.h. */
#include "shard/resident.h"

#include <malloc.h>

#include "base/shares.h"
#include "io/heap.h"
#include "io/usage.h"
#include "shard/internal.h"

#define FILL_BYTES_PER_US 2000 /* the process is measured before it can have used its room at this speed */
#define LOOK_LEAST_US     1000
#define LOOK_MOST_US      1000000
#define TRIM_GROWTH_BYTES (1 << 20)
#define TRIM_PERIOD_US    10000000
#define TRIM_PAUSE_FACTOR 4 /* of the time that a trim took, until the next measurement */

static int64_t capped(uint64_t bytes)
{
    return bytes < RESIDENT_AMPLE_BYTES ? (int64_t)bytes : RESIDENT_AMPLE_BYTES;
}

/* Where the margin begins. Users provide for the backlogs beside the headroom. A member's margin is wider,
 * as its lanes can fill and be copied into a frame between two measurements. */
static int64_t threshold_bytes(const struct shard *shard)
{
    const struct config *config = &shard->config;
    const uint64_t limit = config->maxmemory_bytes;
    if (!limit) return RESIDENT_AMPLE_BYTES;
    const int64_t bytes = capped(limit) + capped((uint64_t)config->repl_backlog_size) +
                          capped(share_bytes(SHARE_HEADROOM, limit) - share_bytes(SHARE_MARGIN, limit));
    if (!shard->node->cluster) return bytes;
    return bytes + capped((uint64_t)config_cluster_backlog_bytes(config)) -
           2 * capped(share_bytes(SHARE_LANES, limit));
}

/* The part of resident memory that can grow fastest, and is known at any time. */
static int64_t tracked_bytes(const struct node *node)
{
    return atomic_load_explicit(&node->budget.used_bytes, memory_order_relaxed) + io_memory_waiting_bytes();
}

int64_t resident_room_bytes(const struct node *node)
{
    return atomic_load_explicit(&node->resident.ceiling_bytes, memory_order_relaxed) - tracked_bytes(node);
}

bool resident_waits_for_pages(const struct shard *shard)
{
    return io_memory_waiting_bytes() >
               capped(share_bytes(SHARE_FREED_PAGES, shard->config.maxmemory_bytes)) &&
           resident_room_bytes(shard->node) < 0;
}

void resident_trim_heap(void)
{
    malloc_trim(0);
}

/* Returns what no counter explains: the program, the stacks and malloc's free blocks. */
static int64_t measure(struct shard *shard)
{
    struct io_usage usage;
    io_usage_read(shard->io, IO_USAGE_RESIDENT, &usage);
    if (!usage.resident_bytes) return 0;
    atomic_store_explicit(&shard->node->resident.ceiling_bytes,
                          threshold_bytes(shard) - usage.resident_bytes + tracked_bytes(shard->node),
                          memory_order_relaxed);
    return usage.resident_bytes - node_memory(shard->node) - (int64_t)defrag_unused_bytes(shard) -
           io_memory_waiting_bytes();
}

/* By itself malloc returns only the top of each heap, and every burst of buffers leaves a few long-lived
 * blocks there. Returns how long the trim took. */
static int64_t trim_if_grown(struct shard *shard, int64_t unexplained)
{
    struct resident *resident = &shard->node->resident;
    if (unexplained < resident->unexplained_bytes) resident->unexplained_bytes = unexplained;
    if (unexplained - resident->unexplained_bytes < TRIM_GROWTH_BYTES) return 0;
    if (resident_room_bytes(shard->node) >= 0 && shard->now_monotonic_us < resident->trim_us) return 0;
    const int64_t start_us = io_monotonic_us(shard->io);
    resident_trim_heap();
    resident->trim_us = start_us + TRIM_PERIOD_US;
    resident->unexplained_bytes = measure(shard);
    return io_monotonic_us(shard->io) - start_us;
}

void resident_step(struct shard *shard)
{
    _Atomic int64_t *look_us = &shard->node->resident.look_us;
    int64_t due_us = atomic_load_explicit(look_us, memory_order_relaxed);
    if (LIKELY(shard->now_monotonic_us < due_us) ||
        !atomic_compare_exchange_strong(look_us, &due_us, INT64_MAX))
        return;
    const int64_t trim_us = trim_if_grown(shard, measure(shard));
    const int64_t room = resident_room_bytes(shard->node);
    io_heap_keep(resident_shrink(share_bytes(SHARE_HEAP_KEPT, shard->config.maxmemory_bytes), room));
    int64_t wait_us = room / FILL_BYTES_PER_US;
    if (wait_us < LOOK_LEAST_US) wait_us = LOOK_LEAST_US;
    if (wait_us > LOOK_MOST_US) wait_us = LOOK_MOST_US;
    atomic_store(look_us, shard->now_monotonic_us + wait_us + TRIM_PAUSE_FACTOR * trim_us);
}
