/* Where a receiver keeps the keys that differ until its join: in memory, and in a scratch file if they exceed
 * their share of the backlog. If that cannot be written, the join frees the memory as it goes. See
 * exchange.h. */
#include "cluster/repair/shard/exchange.h"

#include "base/mark.h"
#include "persist/shard/persist.h"

#define LARGE_BYTES       (4U << 20) /* a smaller repair does not keep readers waiting for the disk */
#define OPEN_WINDOW_BYTES (8U << 10) /* for reading a file, which each of the partitions may have */

static void count_memory(const struct cluster_exchange *exchange, uint64_t bytes_before)
{
    const int64_t growth = (int64_t)(exchange->spool.memory_bytes - bytes_before);
    if (growth) atomic_fetch_add(&exchange->cluster->staged_bytes, growth);
}

static bool append(void *context, const void *bytes, size_t len)
{
    struct cluster_exchange *exchange = context;
    const uint64_t bytes_before = exchange->spool.memory_bytes;
    const bool has_memory = spill_append(&exchange->spool, bytes, len);
    count_memory(exchange, bytes_before);
    return has_memory;
}

static bool flush(void *context)
{
    return true;
}

static bool read_back(void *context, uint64_t offset, void *bytes, size_t len)
{
    return spill_read(&((struct cluster_exchange *)context)->spool, offset, bytes, len);
}

static void release(void *context, uint64_t offset, size_t len)
{
    struct cluster_exchange *exchange = context;
    const uint64_t bytes_before = exchange->spool.memory_bytes;
    spill_release(&exchange->spool, offset, len);
    count_memory(exchange, bytes_before);
}

struct repair_receiver *staging_create_receiver(struct cluster_exchange *exchange, struct repair_tree *tree)
{
    struct repair_receiver *receiver =
        repair_receiver_create(tree, &(struct repair_spool){append, flush, read_back, exchange});
    if (receiver) repair_receiver_release_with(receiver, release);
    return receiver;
}

/* Ordinary repairs need none: their pass limits how many run at once. A causal node has to keep all
 * partitions until its one join. */
static bool needs_file(const struct cluster_exchange *exchange)
{
    const int64_t share = (int64_t)cluster_full_allowance(exchange->cluster, ALLOWANCE_STAGING);
    if (exchange->stays_open) return atomic_load(&exchange->cluster->staged_bytes) > share;
    return exchange->spool.bytes > LARGE_BYTES && exchange->spool.bytes > (uint64_t)share;
}

void staging_count_unwritten(struct cluster_exchange *exchange, uint64_t bytes)
{
    const int64_t growth = (int64_t)(bytes - exchange->unwritten_bytes);
    if (growth) atomic_fetch_add(&exchange->cluster->unwritten_bytes, growth);
    exchange->unwritten_bytes = bytes;
}

bool staging_keep_bound(struct peers_shard *own, struct cluster_exchange *exchange)
{
    struct spill *spool = &exchange->spool;
    uint64_t bytes_before = spool->memory_bytes;
    char directory[LOG_PATH_MAX];
    spill_collect(spool);
    count_memory(exchange, bytes_before);
    if (spool->memory_bytes && needs_file(exchange)) {
        MARK("repair.staged_on_disk");
        bytes_before = spool->memory_bytes;
        const bool has_directory = persist_scratch_directory(own->shard, directory);
        if (exchange->stays_open && !spool->window_bytes) spool->window_bytes = OPEN_WINDOW_BYTES;
        if (has_directory) spill_write_behind(spool, shard_io(own->shard), directory);
        if ((!has_directory || spool->error) && exchange->stays_open)
            atomic_store(&exchange->cluster->causal.lacks_disk, true);
        count_memory(exchange, bytes_before);
    }
    staging_count_unwritten(exchange, spill_is_writing(spool) ? spool->memory_bytes : 0);
    return spill_is_writing(spool);
}

static void offer_pause(void *crdt)
{
    crdt_offer_pause(crdt);
}

bool staging_is_intact(struct cluster_exchange *exchange, struct crdt *crdt)
{
    enum spill_check check;
    exchange->spool.await = offer_pause;
    exchange->spool.context = crdt;
    while ((check = spill_check_some(&exchange->spool)) == SPILL_UNCHECKED) crdt_offer_pause(crdt);
    return check == SPILL_INTACT;
}

bool peers_repair_awaits_wal(const struct peers_shard *own, const struct cluster_partition *part)
{
    const struct cluster_exchange *exchange = part->receiver;
    return exchange && repair_receiver_hold(exchange->receiver) == REPAIR_HOLD_ALL &&
           exchange->spool.bytes > LARGE_BYTES && persist_is_behind(own->shard);
}
