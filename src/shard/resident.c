/* See resident.h. */
#include "shard/resident.h"

#include <malloc.h>

#include "io/heap.h"
#include "io/usage.h"
#include "shard/internal.h"

#define FILL_BYTES_PER_US 2000 /* the process is measured before it can have used its room at this speed */
#define LOOK_LEAST_US     1000
#define LOOK_MOST_US      1000000
#define TRIM_GROWTH_BYTES (1 << 20)
#define TRIM_PERIOD_US    10000000
#define TRIM_TIME_DIVISOR 4 /* trims take at most this part of one shard's time */

static int64_t capped(uint64_t bytes)
{
    return bytes < RESIDENT_AMPLE_BYTES ? (int64_t)bytes : RESIDENT_AMPLE_BYTES;
}

/* Where the margin begins. Users provide for the backlogs beside the headroom. A member's margin is wider,
 * as its lanes can fill and be copied into a frame between two measurements. */
static int64_t threshold_bytes(const struct shard *shard)
{
    const struct config *config = &shard->config;
    uint64_t limit = config->maxmemory_bytes;
    if (!limit) return RESIDENT_AMPLE_BYTES;
    /* Nothing brings this node within its bound, as on a replica that ignores maxmemory. */
    if (memory_excess(shard) > capped(share_bytes(SHARE_HEADROOM, limit)))
        limit += (uint64_t)memory_excess(shard);
    int64_t bytes =
        capped(limit) + capped(share_bytes(SHARE_HEADROOM, limit) - share_bytes(SHARE_MARGIN, limit));
    if (config->repl_backlog_size > capped(share_bytes(SHARE_SCRATCH, limit)))
        bytes += capped((uint64_t)config->repl_backlog_size); /* the headroom covers a smaller one */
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

uint64_t resident_share_bytes(const struct shard *shard, enum share share)
{
    return resident_shrink(share_bytes(share, shard->config.maxmemory_bytes),
                           resident_room_bytes(shard->node));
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

/* `unexplained`: what no counter accounts for, which is the program, its stacks and malloc's free blocks.
 * False: the system does not tell. */
static bool measure(struct shard *shard, int64_t *unexplained)
{
    struct node *node = shard->node;
    struct io_usage usage;
    io_usage_read(shard->io, IO_USAGE_RESIDENT, &usage);
    if (!usage.resident_bytes) return false;
    const int64_t ceiling = threshold_bytes(shard) - usage.resident_bytes + tracked_bytes(node);
    atomic_store_explicit(&node->resident.ceiling_bytes, ceiling, memory_order_relaxed);
    *unexplained = usage.resident_bytes - node_memory(node) - (int64_t)defrag_unused_bytes(shard) -
                   io_memory_waiting_bytes();
    return true;
}

/* By itself malloc returns only the top of each heap, and every burst of buffers leaves a few long-lived
 * blocks there. */
static void limit_heap(struct shard *shard, int64_t unexplained)
{
    struct resident *resident = &shard->node->resident;
    const int64_t room = resident_room_bytes(shard->node);
    io_heap_keep(resident_share_bytes(shard, SHARE_HEAP_KEPT));
    if (unexplained < resident->unexplained_bytes) resident->unexplained_bytes = unexplained;
    if (unexplained - resident->unexplained_bytes < TRIM_GROWTH_BYTES) return;
    const int64_t now_us = io_monotonic_us(shard->io);
    if (now_us < resident->may_trim_us + (room < 0 ? 0 : TRIM_PERIOD_US)) return;
    resident_trim_heap();
    resident->may_trim_us = now_us + TRIM_TIME_DIVISOR * (io_monotonic_us(shard->io) - now_us);
    measure(shard, &resident->unexplained_bytes);
}

void resident_step(struct shard *shard)
{
    _Atomic int64_t *look_us = &shard->node->resident.look_us;
    int64_t due_us = atomic_load_explicit(look_us, memory_order_relaxed);
    if (LIKELY(shard->now_monotonic_us < due_us) ||
        !atomic_compare_exchange_strong(look_us, &due_us, INT64_MAX))
        return;
    int64_t unexplained;
    if (measure(shard, &unexplained)) limit_heap(shard, unexplained);
    int64_t wait_us = resident_room_bytes(shard->node) / FILL_BYTES_PER_US;
    if (wait_us < LOOK_LEAST_US) wait_us = LOOK_LEAST_US;
    if (wait_us > LOOK_MOST_US) wait_us = LOOK_MOST_US;
    atomic_store(look_us, shard->now_monotonic_us + wait_us);
}
