/* The keys of a causal node's staged repair that do not fit into its memory. Each partition appends them to
 * one file in the data directory, and reads that back for its join. The files are not synced, since a restart
 * discards them. See exchange.h. */
#include "cluster/repair/shard/exchange.h"

#include <stdio.h>

#include "base/crc.h"
#include "persist/wal/log.h"

/* False: the node has no directory. `partition` -1: the directory itself. */
static bool find_path(struct shard *shard, int partition, char path[LOG_PATH_MAX])
{
    const struct config_text *dir = &shard_config(shard)->dir;
    const int len = snprintf(path, LOG_PATH_MAX, "%s/" LOG_FOLDER, dir->len ? dir->ptr : ".");
    if (len >= LOG_PATH_MAX - 16 || !shard_node(shard)->host.log_start) return false;
    if (partition >= 0) snprintf(path + len, LOG_PATH_MAX - (size_t)len, "/repair-%d", partition);
    return true;
}

void peers_remove_overflow(struct peers_shard *own, unsigned partition)
{
    char path[LOG_PATH_MAX];
    if (find_path(own->shard, (int)partition, path)) io_file_remove(shard_io(own->shard), path);
}

static bool create(struct peers_shard *own, struct cluster_exchange *exchange)
{
    char path[LOG_PATH_MAX];
    if (!find_path(own->shard, -1, path)) return false;
    io_dir_make(shard_io(own->shard), path); /* a failure shows when the file is written */
    find_path(own->shard, exchange->first->partition, path);
    io_file_remove(shard_io(own->shard), path);
    exchange->overflow.path = strdup(path); /* `dir` may change */
    return exchange->overflow.path != NULL;
}

void overflow_write(struct peers_shard *own, struct cluster_exchange *exchange)
{
    struct overflow *overflow = &exchange->overflow;
    const struct slice bytes = buffer_contents(&exchange->spool);
    if (!bytes.len || exchange->spool.failed) return;
    overflow->has_failed = overflow->has_failed || !(overflow->path || create(own, exchange)) ||
                           io_file_append(shard_io(own->shard), overflow->path, bytes.ptr, bytes.len) != 0;
    if (overflow->has_failed) {
        atomic_store(&own->cluster->causal.lacks_disk, true);
        return;
    }
    overflow->bytes += bytes.len;
    overflow->sum = crc32c(overflow->sum, bytes.ptr, bytes.len);
    atomic_fetch_sub(&own->cluster->staged_bytes, (int64_t)bytes.len);
    buffer_free(&exchange->spool);
}

bool overflow_read(struct peers_shard *own, struct cluster_exchange *exchange)
{
    struct overflow *overflow = &exchange->overflow;
    size_t len = 0;
    int error = 0;
    if (!overflow->bytes) return true;
    overflow->loaded = io_file_load(shard_io(own->shard), overflow->path, SIZE_MAX / 2, &len, &error);
    return overflow->loaded && len >= overflow->bytes &&
           crc32c(0, overflow->loaded, overflow->bytes) == overflow->sum;
}

void overflow_end(struct peers_shard *own, struct cluster_exchange *exchange)
{
    if (exchange->overflow.path) io_file_remove(shard_io(own->shard), exchange->overflow.path);
}
