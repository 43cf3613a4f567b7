/* What the archive's thread asks of its cluster (persist/archive/archive.h). See peers.h.
 *
 * It cannot lock partitions, so the shards copy their version vectors for it in their visits. A partition's
 * buffer is theirs while its bit in `archive_wants` is set. */
#include "cluster/shard/peers.h"

static void copy_vector(struct cluster *cluster, unsigned partition)
{
    struct buffer *seen = &cluster->archive_vectors.seen[partition];
    if (seen->failed) buffer_free(seen);
    buffer_clear(seen);
    crdt_export_seen(cluster->partitions[partition].crdt, seen);
    if (partition == HOME_PARTITION) cluster->archive_vectors.home = cluster->home.store->mark;
    shared_drop(&cluster->archive_wants, partition);
}

void peers_serve_archive(struct cluster *cluster, unsigned partition)
{
    if (UNLIKELY(shared_has(&cluster->archive_wants, partition))) copy_vector(cluster, partition);
}

static void ask_shards(struct node *node)
{
    shared_merge(&node->cluster->archive_wants, bitmap_all());
    shared_merge(&node->cluster->work, bitmap_all());
    node_knock(node, (UINT64_C(2) << (atomic_load(&node->shard_count) - 1)) - 1);
}

static const struct member_vectors *poll_vectors(void *context, bool have_shards_ended)
{
    struct node *node = context;
    struct cluster *cluster = node->cluster;
    if (have_shards_ended)
        for (unsigned p = 0; p < PARTITION_COUNT; p++) copy_vector(cluster, p);
    else if (!cluster->has_archive_asked)
        ask_shards(node);
    cluster->has_archive_asked = shared_count(&cluster->archive_wants) != 0;
    if (cluster->has_archive_asked) return NULL;
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (cluster->archive_vectors.seen[p].failed) return NULL; /* the next call asks again */
    cluster->archive_vectors.origins = &cluster->crdt.origins;
    return &cluster->archive_vectors;
}

struct archive_standing peers_standing(void *context)
{
    const struct node *node = context;
    const struct cluster *cluster = node->cluster;
    const struct spread_shared *spread = &cluster->spread;
    struct archive_standing standing = {.node = cluster->node,
                                        .find_first_ranked = ranking_find_first,
                                        .is_ready = atomic_load(&cluster->serves),
                                        .poll_vectors = poll_vectors};
    const uint64_t id = atomic_load(&cluster->id);
    standing.lineage = (uint32_t)(id ^ id >> 32) | 1;
    standing.timeline = atomic_load(&cluster->timeline);
    standing.held = bitmap_without(bitmap_all(), shared_load(&spread->released));
    standing.has_factor = atomic_load(&spread->factor) != 0;
    standing.serves_all = atomic_load(&spread->served) == PARTITION_COUNT &&
                          atomic_load(&cluster->departure.mode) != DRAIN_HANDS_OVER;
    standing.members = standing.linked = UINT64_C(1) << cluster->node;
    for (unsigned member = 1; member < ORIGIN_NODES; member++) {
        const uint64_t bit = UINT64_C(1) << member;
        if (member == cluster->node) continue;
        if (!cluster_has_member(cluster, member)) {
            if (atomic_load(&cluster->nodes[member].version) && !atomic_load(&cluster->nodes[member].origin))
                standing.removed |= bit;
            continue;
        }
        standing.members |= bit;
        if (atomic_load(&cluster->nodes[member].is_linked)) standing.linked |= bit;
        if ((int64_t)atomic_load(&cluster->nodes[member].unheard_ms) > atomic_load(&spread->grace_ms))
            standing.absent |= bit;
    }
    standing.presumed = atomic_load(&cluster->presumed);
    standing.is_cut_off = archive_is_in_minority(&standing) || wholeness_is_outdated(cluster);
    standing.complete_us = atomic_load(&cluster->wholeness.home_keys_us);
    return standing;
}
