/* The origin of imported data. It comes from the files' checksum, so the cluster takes the same data only
 * once, from whichever nodes. The exception is an explicit `--import` into a cluster that has had this data
 * and has no keys now: that begins a new generation, with a new origin. See service.h. */
#include "cluster/adopt/shard/service.h"

#include "persist/wal/recover.h"
#include "shard/shard.h"
#include "shard/take.h"

#define HOME_WAIT_US 30000000

static uint64_t origin_of(const struct node *node, uint32_t generation)
{
    const uint64_t source[] = {node->found ? node->found->checksum : 0, generation};
    return derived_origin(source, sizeof source);
}

/* Finds the last generation that any partition has had. False: one is busy. */
static bool find_generation(struct shard *shard, struct source_search *search)
{
    const struct node *node = shard_node(shard);
    while (search->partition < PARTITION_COUNT) {
        struct partition *partition = node->partitions[search->partition];
        const uint32_t next = search->generation + search->is_seen;
        if (!take_try(shard, partition)) return false;
        const bool has_next =
            derived_is_seen(node->cluster->partitions[partition->id].crdt, origin_of(node, next));
        take_leave(shard, partition);
        search->partition = has_next ? 0 : search->partition + 1;
        if (has_next) *search = (struct source_search){.generation = next, .is_seen = true};
    }
    return true;
}

static bool has_keys(const struct node *node)
{
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (partition_count_hint(node->partitions[p], false)) return true;
    return node->cluster->home.store && home_store_has_keys(node->cluster->home.store, false);
}

static bool knows_home_keys(const struct home_shared *home)
{
    const uint64_t term = atomic_load(&home->serving_term);
    return !atomic_load(&home->is_used) || (term && atomic_load(&home->applied_term) == term);
}

uint64_t source_find_origin(struct shard *shard, struct source_search *search)
{
    const struct node *node = shard_node(shard);
    const struct config *config = shard_config(shard);
    if (!find_generation(shard, search)) return 0;
    if (!search->is_seen || !config->import_file.len || has_keys(node))
        return origin_of(node, search->generation);
    if (knows_home_keys(&node->cluster->home)) return origin_of(node, search->generation + 1);
    /* The keys may all be at the home. Without one, the node adds nothing, and logs that. */
    if (!search->home_since_us) search->home_since_us = shard_monotonic_us(shard);
    const bool gives_up = shard_monotonic_us(shard) >= search->home_since_us + HOME_WAIT_US;
    return gives_up ? origin_of(node, search->generation) : 0;
}
