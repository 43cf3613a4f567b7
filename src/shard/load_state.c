/* See load_state.h. */
#include "shard/load_state.h"

static enum load_access find_access(const struct node *node)
{
    const enum load_phase phase = load_state_record(node)->phase;
    if (phase == LOAD_BEGUN || node->load.is_held) return LOAD_ACCESS_NONE;
    return phase == LOAD_FOLLOWING ? LOAD_ACCESS_READS : LOAD_ACCESS_ALL;
}

void load_state_publish(struct shard *shard)
{
    struct node *node = shard_node(shard);
    const enum load_access access = find_access(node);
    DCHECK(shard_index(shard) == 0);
    if (access == load_state_access(node)) return;
    const uint32_t changes = atomic_load(&node->load.access) / LOAD_ACCESSES + 1;
    atomic_store(&node->load.access, changes * LOAD_ACCESSES + access);
    node_knock(node, UINT64_MAX >> (SHARDS_MAX - shard_count_running(shard)));
}

/* A shard that starts later looks before its first command. */
bool load_state_is_acknowledged(const struct shard *shard)
{
    const struct node_load *load = &shard_node(shard)->load;
    const uint32_t access = atomic_load(&load->access);
    for (uint16_t i = 0; i < shard_count_running(shard); i++)
        if (atomic_load(&load->acknowledged[i]) != access) return false;
    return true;
}
