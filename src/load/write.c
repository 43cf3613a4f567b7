/* A load's atomic operations where one node writes all keys, and their durability. See loader.h. */
#include "load/loader.h"

#include "base/mutant.h"
#include "cluster/forward/internal.h"
#include "persist/shard/persist.h"
#include "shard/backpressure.h"
#include "shard/control.h"
#include "shard/take.h"

/* What would make a client's write wait. */
static const char *find_back_pressure(const struct shard *shard)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    if (shard_is_paused(shard)) return "the end of CLIENT PAUSE";
    if (persist_is_behind(shard)) return "the disk";
    if (cluster && (atomic_load(&cluster->home.is_congested) || code_lacks_definitions(forward_state(shard))))
        return "a majority of the voters";
    return backpressure_stops_writes(shard) ? "the backlog of writes" : NULL;
}

bool loader_lock(struct loader *loader)
{
    const struct bitmap256 all = bitmap_all();
    loader->waits_for = find_back_pressure(loader->shard);
    if (!loader->waits_for && !take_everything(loader->shard)) loader->waits_for = "running commands";
    if (loader->waits_for) return false;
    take_use(loader->shard, &all);
    struct partition *const *partitions = shard_node(loader->shard)->partitions;
    /* The reader may be in the middle of a key, and another shard may have opened its partition since. */
    KEYSPACE_EACH(partition, partitions) keyspace_open(partitions, partition);
    return true;
}

static void write_record(struct shard *shard, struct load_record *record)
{
    if (shard_node(shard)->cluster)
        home_log_add_load(home_state(shard), record);
    else
        persist_write_load(shard, record);
}

void loader_unlock(struct loader *loader, struct load_record *record)
{
    struct shard *shard = loader->shard;
    const struct bitmap256 all = bitmap_all();
    if (shard_env(shard)->has_effects) wait_unit_ends(shard, &all);
    if (record) write_record(shard, record);
    memory_note_arrival(shard);
    take_leave_everything(shard, &all);
}

struct load_record loader_make_record(const struct loader *loader, enum load_phase phase)
{
    const struct load_record *last = load_state_record(shard_node(loader->shard));
    return (struct load_record){.number = last->number + (phase == LOAD_BEGUN),
                                .id = loader->id,
                                .keys = phase == LOAD_BEGUN ? loader->facts.keys : loader->applied_keys,
                                .phase = (uint8_t)phase,
                                .node = (uint8_t)shard_config(loader->shard)->cluster_node_id};
}

/* One lock, because clients may keep the shards too busy to get them all. */
bool loader_write_record(struct loader *loader, enum load_phase phase)
{
    struct shard *shard = loader->shard;
    const struct node *node = shard_node(shard);
    struct partition *partition = node->partitions[node->cluster ? HOME_PARTITION : LOG_LIBRARY_PARTITION];
    struct load_record record = loader_make_record(loader, phase);
    const struct load_record *last = load_state_record(node);
    if (phase == LOAD_ENDED &&
        last->phase == LOAD_FOLLOWING) { /* LOAD STATUS still says where it has ended */
        record.detail_len = last->detail_len;
        memcpy(record.detail, last->detail, last->detail_len);
    }
    loader->waits_for = shard_is_paused(shard) ? "the end of CLIENT PAUSE" : "running commands";
    if (shard_is_paused(shard) || !(take_try(shard, partition) || take_insist(shard, partition)))
        return false;
    loader->waits_for = NULL;
    write_record(shard, &record);
    take_leave(shard, partition);
    return true;
}

struct loader_ticket loader_sync(struct loader *loader)
{
    struct shard *shard = loader->shard;
    const struct node *node = shard_node(shard);
    return (struct loader_ticket){
        .epoch = node->log && shard_config(shard)->appendonly ? persist_await(shard) : 0,
        .home_index = node->cluster ? atomic_load(&node->cluster->home.store->newest_index) : 0};
}

bool loader_is_durable(struct loader *loader, struct loader_ticket ticket)
{
    const struct shard *shard = loader->shard;
    if (MUTANT(load_ends_before_sync)) return true;
    if (ticket.epoch && shard_config(shard)->appendonly && !persist_is_durable(shard, ticket.epoch))
        loader->waits_for = "the disk";
    else if (ticket.home_index && home_newest_commit(shard).index < ticket.home_index)
        loader->waits_for = "a majority of the voters";
    else
        return true;
    return false;
}
