/* Whether the verified data fits on this node, and on the members that are linked with it. See loader.h. */
#include "load/loader.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/shares.h"
#include "cluster/shard/peers.h"
#include "load/archive/job.h"
#include "load/members/members.h"
#include "persist/shard/persist.h"

/* A full cache can be above its limit when it is backed up, and the estimate is not exact. It evicts the
 * excess after the load. */
uint64_t loader_memory_limit(const struct shard *shard)
{
    const struct config *config = shard_config(shard);
    const uint64_t maxmemory = config->maxmemory_bytes;
    const uint64_t total = (uint64_t)shard_node(shard)->memory_total;
    if (!maxmemory) return total;
    const uint64_t excess = share_bytes(SHARE_LOAD_EXCESS, maxmemory);
    const bool evicts = config->maxmemory_policy != CONFIG_POLICY_NOEVICTION;
    return evicts && excess < total && maxmemory < total - excess ? maxmemory + excess : maxmemory;
}

static int measure(struct io *io, struct io_file_job *job)
{
    struct loader_disk *disk = OWNER_OF(job, struct loader_disk, job);
    disk->free_bytes = io_disk_free(io, disk->directory);
    return 0;
}

static void measured(struct shard *shard, struct file_wait *wait, int64_t result)
{
    struct loader_disk *disk = OWNER_OF(wait, struct loader_disk, wait);
    disk->room_bytes = result < 0 || disk->free_bytes < 0 ? -1 : disk->free_bytes + disk->staged_bytes;
    disk->measured_us = disk->began_us;
    free(disk->directory);
    disk->directory = NULL;
}

bool loader_measure_disk(struct loader *loader, int64_t since_us)
{
    struct loader_disk *disk = &loader->disk;
    struct io *io = shard_io(loader->shard);
    if (disk->measured_us >= since_us) return true;
    if (disk->directory || !(disk->directory = strdup(loader_directory(loader)))) return false;
    disk->job.run = measure;
    disk->wait.done = measured;
    disk->staged_bytes = (int64_t)loader->file.spill.file_bytes;
    disk->began_us = io_monotonic_us(io);
    if (!io_file_job_begin(io, &disk->job, &disk->wait))
        measured(loader->shard, &disk->wait, measure(io, &disk->job));
    return false;
}

int64_t loader_free_bytes(const struct loader *loader)
{
    const int64_t free_bytes = loader->disk.room_bytes - (int64_t)loader->file.spill.file_bytes;
    return loader->disk.room_bytes >= 0 && free_bytes < 0 ? 0 : free_bytes;
}

/* Clients are served meanwhile, and a full disk would stop their writes. */
const char *loader_check_disk(struct loader *loader, uint64_t file_bytes)
{
    if (loader->disk.room_bytes < 0) return NULL;
    const uint64_t room = (uint64_t)loader->disk.room_bytes;
    uint64_t spare = file_bytes < ARCHIVE_JOB_SPARE_BYTES ? file_bytes : ARCHIVE_JOB_SPARE_BYTES;
    if (!persist_is_on(shard_config(loader->shard))) spare = 0;
    if (file_bytes + spare <= room) return NULL;
    return loader_format(loader,
                         "the file does not fit into the data directory: it needs at least %" PRIu64
                         " bytes free, and there are %" PRIu64,
                         file_bytes + spare, room);
}

static const char *check_own_room(struct loader *loader, uint64_t bytes)
{
    const struct node *node = shard_node(loader->shard);
    const struct config *config = shard_config(loader->shard);
    const uint64_t limit = loader_memory_limit(loader->shard);
    const int64_t free_bytes = loader_free_bytes(loader);
    for (unsigned index = 0; index < KEYSPACE_PARTITIONS_MAX; index++) {
        if (loader->facts.memory_bytes[index] > node->partitions[0]->limit_bytes)
            return loader_format(loader, "the keys of partition %u do not fit into its address space",
                                 index % PARTITION_COUNT);
    }
    if (limit && bytes > limit)
        return loader_format(
            loader, "the data does not fit: it needs about %" PRIu64 " bytes, and %s allows %" PRIu64, bytes,
            config->maxmemory_bytes ? "maxmemory" : "the machine's memory", limit);
    if (persist_is_on(config) && free_bytes >= 0 && (uint64_t)free_bytes < bytes)
        return loader_format(loader,
                             "the data does not fit: it needs about %" PRIu64
                             " bytes, and the data directory has %" PRId64 " free",
                             bytes, free_bytes);
    return NULL;
}

bool loader_ask_for_limits(struct loader *loader)
{
    struct loader_member *member = members_state(loader->shard);
    if (!member) return false;
    member->has_news |= !member->report.is_wanted;
    member->report.is_wanted = true;
    return true;
}

/* Every member has the home keys. */
static uint64_t bytes_on(const struct loader *loader, unsigned node)
{
    const struct placement_map *map = peers_state(loader->shard)->map;
    uint64_t bytes = 0;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        if (loader->facts.memory_bytes[p] &&
            (map->partitions[p].assigned | map->partitions[p].serving) & node_id_bit(node))
            bytes += loader->facts.memory_bytes[p];
        bytes += loader->facts.memory_bytes[PARTITION_COUNT + p];
    }
    return bytes;
}

const char *loader_check_room(struct loader *loader)
{
    const struct loader_member *member = members_state(loader->shard);
    if (!member) {
        uint64_t bytes = 0;
        for (unsigned p = 0; p < PARTITION_COUNT; p++) bytes += loader->facts.memory_bytes[p];
        return check_own_room(loader, bytes);
    }
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        const uint64_t limit = member->orders.limit_bytes[node];
        if (limit && bytes_on(loader, node) > limit)
            return loader_format(loader,
                                 "the data does not fit: it needs about %" PRIu64
                                 " bytes on node %u, whose maxmemory or memory allows %" PRIu64,
                                 bytes_on(loader, node), node, limit);
    }
    return check_own_room(loader, bytes_on(loader, member->cluster->node));
}
