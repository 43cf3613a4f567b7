/* An atomic operation whose changes do not fit into memory reaches the peers by a repair, which sends them in
 * pieces, stages them in a temporary file and joins them at once.
 *
 * Its changes are dropped from the lane. The frame gets a barrier for each of their partitions instead, and
 * then the operation's other entries. So a peer applies nothing later to these partitions, and does not
 * acknowledge the frame, before it has repaired them, which it does together (repair/pass.c). Only shards can
 * serve a repair, so they stay during a stop until the linked peers have done that.
 *
 * Tests: test/blackbox/memory/large_operations_test.py, `weft-sim --pieces`. */
#include "cluster/shard/peers.h"

#include "base/mark.h"
#include "base/mutant.h"
#include "crdt/lattice/vector.h"
#include "io/spill.h"
#include "persist/shard/persist.h"

#define CHECK_BYTES (256U << 10) /* between two looks at the free memory */

/* The lane and the frame each have a copy, and a third is allowed for the links and for freed buffers. What
 * is free of the backlog may be used, except for the allowance of frames that arrive. */
static bool fits(struct peers_shard *own, struct partition *partition)
{
    const int64_t spare =
        atomic_load(&own->cluster->backlog_limit) -
        (int64_t)(cluster_full_allowance(own->cluster, ALLOWANCE_INPUT) + cluster_memory_bytes(own->cluster));
    const int64_t needed = 3 * (int64_t)own->change_bytes + persist_buffered_bytes(shard_node(own->shard));
    memory_account(own->shard, partition);
    return headroom_has_room(own->shard, needed - (spare > 0 ? spare : 0));
}

/* Either a shard that stops sees the count, or this one sees the stop. */
static bool begin(struct peers_shard *own)
{
    atomic_fetch_add(&own->cluster->open_bulks, 1);
    own->is_bulk = !atomic_load(&shard_node(own->shard)->stop);
    if (!own->is_bulk) atomic_fetch_sub(&own->cluster->open_bulks, 1);
    return own->is_bulk;
}

static void keep_entry(void *context, uint16_t partition, const struct frame_entry *entry)
{
    if (entry->kind != FRAME_CHANGE) peers_add_entry(context, partition, entry, true);
}

/* Leaves in the lane the barriers, and then all entries but the changes. */
static void rebuild_lane(struct peers_shard *own, struct bitmap256 barriers)
{
    struct log_chunks entries = own->lane->open;
    own->lane->open = (struct log_chunks){0};
    for (int p = bitmap_next(&barriers, 0); p >= 0; p = bitmap_next(&barriers, (unsigned)p + 1))
        if (!MUTANT(bulk_leaves_no_barrier)) peers_add_barrier(own, (unsigned)p);
    frame_each_added(&entries, keep_entry, own);
    log_chunks_free(&own->cluster->epochs, &entries);
}

bool peers_bulk_takes(struct peers_shard *own, struct partition *partition, uint64_t bytes)
{
    if (own->is_bulk) return true;
    if (bytes > SPILL_BLOCK_BYTES) { /* a repair could not split it either */
        own->change_bytes -= bytes;
        return false;
    }
    const bool is_due = own->change_bytes % CHECK_BYTES < bytes;
    if (own->change_bytes <= LIMIT(operation_bytes) && (!is_due || fits(own, partition))) return false;
    if (!begin(own)) return false;
    MARK("stream.bulk_operation");
    const struct node_host *host = &shard_node(own->shard)->host;
    if (host->log)
        host->log(host->context, CONFIG_LOG_NOTICE,
                  "The changes of a large command do not fit into memory, so peers get them by a repair");
    rebuild_lane(own, (struct bitmap256){0});
    return true;
}

void peers_bulk_seal(struct peers_shard *own)
{
    rebuild_lane(own, own->changed);
}

void peers_bulk_end(struct peers_shard *own)
{
    struct cluster *cluster = own->cluster;
    struct cluster_shard *shared = &cluster->shards[shard_index(own->shard)];
    atomic_store(&shared->bulk_position, atomic_load(&shared->position));
    atomic_fetch_sub(&cluster->open_bulks, 1);
    own->is_bulk = false;
}

/* An origin's changes arrive in order, so there is no point in waiting for frames (repair/catch_up.c). */
bool peers_bulk_check_barrier(const struct peers_shard *own, const struct frame_batch *batch,
                              struct slice seen, uint64_t last_dot, const struct vector *gained)
{
    const struct crdt *crdt = own->cluster->partitions[batch->partition].crdt;
    for (struct reader reader = reader_of(seen); reader_has_more(&reader);) {
        const uint64_t dot = read_dot(&reader);
        if (dot_alias(dot) == batch->frame->alias && dot != last_dot &&
            !(gained && vector_covers(gained, dot)) &&
            !crdt_has_seen(crdt, (struct slice){(const char *)&dot, sizeof dot})) {
            atomic_store(&batch->frame->needs_repair, true);
            return true;
        }
    }
    return false;
}

static bool is_owed(const struct cluster *cluster)
{
    uint64_t position = 0;
    if (atomic_load(&cluster->open_bulks)) return true;
    for (unsigned i = 0; i < LOG_LANES_MAX; i++)
        if (atomic_load(&cluster->shards[i].bulk_position) > position)
            position = atomic_load(&cluster->shards[i].bulk_position);
    for (unsigned id = 1; id < ORIGIN_NODES; id++) {
        const struct cluster_member *member = &cluster->nodes[id];
        if (id != cluster->node && atomic_load(&member->is_linked) && atomic_load(&member->acked) < position)
            return true;
    }
    return false;
}

/* If it gives up, the cluster thread logs which peers lack writes. */
bool peers_bulk_delays_stop(const struct shard *shard)
{
    struct peers_shard *own = peers_state(shard);
    const struct node *node = shard_node(shard);
    if (!own->cluster || !atomic_load(&node->stop) || own->may_stop) return false;
    if (!own->stop_us) own->stop_us = shard_monotonic_us(shard);
    const int64_t waited_s = (shard_monotonic_us(shard) - own->stop_us) / 1000000;
    own->may_stop = atomic_load(&node->stops_now) || waited_s >= shard_config(shard)->shutdown_timeout_s ||
                    !is_owed(own->cluster);
    return !own->may_stop;
}
