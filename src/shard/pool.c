/* See pool.h. */
#include "shard/pool.h"

#include "io/heap.h"
#include "shard/internal.h"

constexpr int64_t COUNT_PERIOD_US = 1000;
constexpr uint64_t SOCKET_BYTES = 2048;    /* that the kernel holds for a connection without traffic */
constexpr int64_t TRIM_BYTES_PER_US = 128; /* the heap is trimmed before it can fill the room at this speed */
constexpr int64_t TRIM_LEAST_US = 20'000;
constexpr int64_t TRIM_MOST_US = 10'000'000;
constexpr int64_t TRIM_TIME_DIVISOR = 8; /* trims take at most this part of one shard's time */

static int64_t capped(uint64_t bytes)
{
    return bytes < POOL_AMPLE_BYTES ? (int64_t)bytes : POOL_AMPLE_BYTES;
}

/* Users provide for the backlogs beside the headroom. A member has twice the page tables, and its lanes can
 * fill and be copied into a frame before they are counted. */
static int64_t pool_end_bytes(const struct shard *shard)
{
    const struct config *config = &shard->config;
    uint64_t limit = config->maxmemory_bytes;
    if (!limit) return POOL_AMPLE_BYTES;
    /* Nothing brings this node within its bound, as on a replica that ignores maxmemory. */
    if (memory_excess(shard) > capped(share_bytes(SHARE_HEADROOM, limit)))
        limit += (uint64_t)memory_excess(shard);
    int64_t bytes = capped(limit) + capped(share_bytes(SHARE_POOL, limit));
    if (config->repl_backlog_size > capped(share_bytes(SHARE_SCRATCH, limit)))
        bytes += capped((uint64_t)config->repl_backlog_size); /* the headroom covers a smaller one */
    if (!shard->node->cluster) return bytes;
    return bytes + capped((uint64_t)config_cluster_backlog_bytes(config)) -
           capped(share_bytes(SHARE_KERNEL, limit) + 2 * share_bytes(SHARE_LANES, limit));
}

/* What can grow fastest, and is cheap to read at any time. */
static int64_t fast_bytes(const struct node *node)
{
    return atomic_load_explicit(&node->budget.used_bytes, memory_order_relaxed) + io_memory_waiting_bytes();
}

int64_t pool_room_bytes(const struct node *node)
{
    return atomic_load_explicit(&node->pool.ceiling_bytes, memory_order_relaxed) - fast_bytes(node);
}

uint64_t pool_share_bytes(const struct shard *shard, enum share share)
{
    return pool_shrink(share_bytes(share, shard->config.maxmemory_bytes), pool_room_bytes(shard->node));
}

bool pool_waits_for_pages(const struct shard *shard)
{
    return io_memory_waiting_bytes() >
               capped(share_bytes(SHARE_FREED_PAGES, shard->config.maxmemory_bytes)) &&
           pool_room_bytes(shard->node) < 0;
}

void pool_charge(struct node *node, _Atomic int64_t *account, uint64_t bytes)
{
    atomic_fetch_add(&node->budget.used_bytes, capped(bytes) - atomic_exchange(account, capped(bytes)));
}

/* Returns the part that is in the pool. */
static int64_t count_sockets(const struct shard *shard)
{
    struct node *node = shard->node;
    uint64_t bytes = 0;
    for (uint16_t i = 0; i < shard->actors; i++)
        bytes += SOCKET_BYTES * atomic_load_explicit(&node->doors[i].clients, memory_order_relaxed);
    const uint64_t allowed = share_bytes(SHARE_SOCKETS, shard->config.maxmemory_bytes);
    pool_charge(node, &node->pool.socket_bytes, bytes > allowed ? bytes - allowed : 0);
    return capped(bytes > allowed ? allowed : bytes);
}

/* By itself malloc returns only the top of each heap, and every burst of buffers leaves a few long-lived
 * blocks there. Nothing counts the free blocks below them, so they go back whenever other memory grows, and
 * otherwise the more often the less room there is. */
static void trim_heap(struct shard *shard, int64_t counted_bytes)
{
    struct pool *pool = &shard->node->pool;
    if (counted_bytes < pool->least_bytes) pool->least_bytes = counted_bytes;
    int64_t period_us = pool_room_bytes(shard->node) / TRIM_BYTES_PER_US;
    if (period_us < TRIM_LEAST_US) period_us = TRIM_LEAST_US;
    if (period_us > TRIM_MOST_US) period_us = TRIM_MOST_US;
    const uint64_t growth = (uint64_t)(counted_bytes - pool->least_bytes);
    if (growth > share_bytes(SHARE_HEAP_KEPT, shard->config.maxmemory_bytes)) period_us = 0;
    if (shard->now_monotonic_us < pool->may_trim_us + period_us) return;
    io_heap_keep(pool_share_bytes(shard, SHARE_HEAP_KEPT));
    pool->may_trim_us = shard->now_monotonic_us + TRIM_TIME_DIVISOR * io_heap_trim();
    pool->least_bytes = counted_bytes;
}

void pool_step(struct shard *shard)
{
    struct node *node = shard->node;
    int64_t due_us = atomic_load_explicit(&node->pool.count_us, memory_order_relaxed);
    if (LIKELY(shard->now_monotonic_us < due_us) ||
        !atomic_compare_exchange_strong(&node->pool.count_us, &due_us, INT64_MAX))
        return;
    const int64_t slack = count_sockets(shard) + node_buffered_bytes(node) +
                          atomic_load_explicit(&node->pool.unused_bytes, memory_order_relaxed);
    atomic_store_explicit(&node->pool.ceiling_bytes, pool_end_bytes(shard) - slack, memory_order_relaxed);
    trim_heap(shard, slack + fast_bytes(node));
    atomic_store(&node->pool.count_us, shard->now_monotonic_us + COUNT_PERIOD_US);
}
