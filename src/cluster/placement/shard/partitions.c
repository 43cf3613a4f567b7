/* The shards' part of placement (cluster/placement/spread.h): their map, dropping a partition, and the
 * factor. */
#include "cluster/shard/peers.h"

#include "crdt/repair/repair.h"

/* ---- the map ---- */

static struct cluster_shard *slot_of(const struct peers_shard *own)
{
    return &own->cluster->shards[shard_index(own->shard)];
}

static struct bitmap256 find_new_holders(const struct placement_map *old, const struct placement_map *map)
{
    struct bitmap256 partitions = bitmap_without(map->served, old->served);
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (map->partitions[p].serving & ~old->partitions[p].serving) bitmap_add(&partitions, p);
    return partitions;
}

void peers_take_map(struct peers_shard *own)
{
    struct cluster_shard *slot = slot_of(own);
    if (own->map && (own->suspended || eval_began_us(own->shard))) return;
    if (!own->map) atomic_store(&slot->map_version, 0); /* first: nothing is final until it has the newest */
    struct placement_map *old = own->map;
    own->map = atomic_exchange(&slot->map, NULL);
    CHECK(own->map);
    if (old) own->has_new_holder = bitmap_or(own->has_new_holder, find_new_holders(old, own->map));
    placement_map_release(old);
    atomic_store(&slot->map_version, own->map->version);
}

/* The slot keeps a map for the next shard with this index. */
void peers_return_map(struct peers_shard *own)
{
    struct cluster_shard *slot = shard_node(own->shard)->cluster ? slot_of(own) : NULL;
    struct placement_map *none = NULL;
    if (!slot || !atomic_compare_exchange_strong(&slot->map, &none, own->map))
        placement_map_release(own->map);
    if (slot) atomic_store(&slot->map_version, UINT64_MAX);
    own->map = NULL;
}

/* ---- dropping ---- */

enum peers_progress peers_drop(struct peers_shard *own, unsigned partition)
{
    struct cluster *cluster = own->cluster;
    struct cluster_partition *part = &cluster->partitions[partition];
    CHECK(crdt_own_time(part->crdt) == part->handed_over_time); /* M1 of placement/rules/map.h */
    peers_repair_end_all(own, partition);
    if (!crdt_drop(part->crdt)) return PEERS_LATER;
    shared_drop(&cluster->reuses, partition);
    repair_tree_destroy(part->tree);
    part->tree = NULL;
    part->is_compacting = false;
    atomic_store_explicit(&part->tree_bytes, 0, memory_order_relaxed);
    shared_add(&cluster->changed, partition);
    shared_drop(&cluster->spread.drops, partition);
    atomic_fetch_add(&cluster->spread.dropped, 1);
    return PEERS_IDLE;
}

/* ---- commands ---- */

void peers_set_factor(struct shard *shard, int64_t factor)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    if (!cluster) return;
    atomic_store(&cluster->spread.wanted_factor, (int)factor);
    peers_state(shard)->lane->wakes = true;
}
