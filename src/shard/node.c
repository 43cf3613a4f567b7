/* The node: partitions and mailboxes. See node.h. */
#include "shard/node.h"

#include <stdlib.h>

#include "acl/acl.h"
#include "script/script.h"
#include "shard/hooks.h"
#include "shard/pool.h"

struct node *node_create(const struct node_host *host, const struct service *const *services,
                         const struct config *config, const struct slab_memory *memory,
                         size_t partition_limit_bytes, uint64_t seed)
{
    struct node *node = aligned_alloc(64, (sizeof(struct node) + 63) & ~(size_t)63);
    if (!node) return NULL;
    memset(node, 0, sizeof *node);
    node->host = *host;
    node->services = services;
    node->memory = memory;
    io_mutex_init(&node->downgrade.lock);
    struct prng prng;
    prng_seed(&prng, seed);
    node->hash_seed = prng_next(&prng);
    node->script_random = SCRIPT_RANDOM_FIRST;
    node->random_seed = prng_next(&prng);
    node_write_id(prng_next(&prng), node->run_id);
    atomic_init(&node->replication_seed, prng_next(&prng));
    atomic_init(&node->shard_count, (uint16_t)config->shards);
    node->partition_array = aligned_alloc(64, PARTITION_COUNT * sizeof *node->partition_array);
    for (int i = 0; i < SHARDS_MAX; i++) atomic_init(&node->doors[i].next_expiry_ms, INT64_MAX);
    atomic_init(&node->pool.ceiling_bytes, POOL_AMPLE_BYTES);
    node->acl = acl_create((struct slice){config->requirepass.ptr, config->requirepass.len});
    if (!node->acl || !tracking_create(node)) {
        node_destroy(node);
        return NULL;
    }
    for (uint16_t p = 0; p < PARTITION_COUNT; p++) {
        node->expiry_ms[p] = INT64_MAX;
        struct partition *partition = node->partition_array ? &node->partition_array[p] : NULL;
        if (partition &&
            partition_init(partition, p, (uint16_t)config->databases, memory, partition_limit_bytes)) {
            node->partitions[p] = partition;
            continue;
        }
        node_destroy(node);
        return NULL;
    }
    node_count_memory(node,
                      (int64_t)(sizeof *node + PARTITION_COUNT * sizeof *node->partition_array +
                                PARTITION_COUNT * (size_t)(config->databases - 1) * sizeof(struct keyspace)));
    return node;
}

void node_write_id(uint64_t seed, char id[NODE_ID_LEN + 1])
{
    struct prng prng;
    prng_seed(&prng, seed);
    for (int i = 0; i < NODE_ID_LEN; i += 8) {
        uint64_t word = prng_next(&prng);
        for (int j = 0; j < 8; j++) id[i + j] = "0123456789abcdef"[word >> (4 * j) & 15];
    }
    id[NODE_ID_LEN] = 0;
}

void node_count_memory(struct node *node, int64_t bytes)
{
    atomic_fetch_add(&node->startup_bytes, bytes);
    atomic_fetch_add(&node->budget.used_bytes, bytes);
}

int64_t node_memory(const struct node *node)
{
    return atomic_load_explicit(&node->budget.used_bytes, memory_order_relaxed) + node_buffered_bytes(node);
}

int64_t node_buffered_bytes(const struct node *node)
{
    int64_t bytes = 0;
    for (const struct service *const *at = node->services; *at; at++)
        if ((*at)->buffered_bytes) bytes += (*at)->buffered_bytes(node);
    return bytes;
}

int64_t node_time_us(const struct node *node, struct io *io)
{
    int64_t now_us = io_realtime_us(io);
    for (const struct service *const *at = node->services; *at; at++)
        if ((*at)->adjust_clock_us) now_us = (*at)->adjust_clock_us(node, io, now_us);
    return now_us;
}

void node_destroy(struct node *node)
{
    if (!node) return;
    HOOKS_CALL_ALL(node, free_node, node);
    for (int p = 0; p < PARTITION_COUNT; p++)
        if (node->partitions[p]) partition_destroy(node->partitions[p]);
    free(node->partition_array);
    free(atomic_load(&node->reservations));
    tracking_destroy(node);
    script_cache_free(&node->scripts);
    functions_free(node);
    for (int use = 0; use < NODE_TLS_USES; use++) tls_slot_set(&node->tls[use], NULL);
    acl_release(node->acl);
    for (int i = 0; i < SHARDS_MAX; i++) acl_release(atomic_load(&node->doors[i].acl));
    for (int from = 0; from < SHARDS_MAX; from++)
        for (int to = 0; to < SHARDS_MAX; to++) free(node->rings[from][to]);
    free(node);
}

static bool add_ring(struct node *node, uint16_t from, uint16_t to)
{
    struct ring **ring = &node->rings[from][to];
    if (!*ring) *ring = ring_create(MAIL_SLOTS);
    return *ring != NULL;
}

bool node_add_rings(struct node *node, uint16_t index)
{
    for (uint16_t other = 0; other < index; other++)
        if (!add_ring(node, index, other) || !add_ring(node, other, index)) return false;
    return true;
}

void node_wake(struct node *node, uint64_t shards)
{
    atomic_thread_fence(memory_order_seq_cst); /* with the one of shard_lie_down */
    for (uint64_t left = shards; left; left &= left - 1) {
        int i = __builtin_ctzll(left);
        struct node_door *door = &node->doors[i];
        if (atomic_load_explicit(&door->sleeping, memory_order_relaxed) &&
            atomic_exchange(&door->sleeping, false))
            io_wake(shard_io(node->shards[i]));
    }
}

/* An exchange, so that who hears several knocks as one sees what was written before each of them. */
void node_knock(struct node *node, uint64_t shards)
{
    for (uint64_t left = shards; left; left &= left - 1)
        atomic_exchange(&node->doors[__builtin_ctzll(left)].knocked, true);
    node_wake(node, shards);
}

void node_stop(struct node *node, int exit_status)
{
    node->exit_status = exit_status;
    atomic_store(&node->stop, true);
    io_wake(shard_io(node->shards[0]));
}
