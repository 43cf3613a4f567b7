/* A stash of whole keys, which are added where the cluster lacks them. See service.h. */
#include "cluster/adopt/shard/service.h"

#include "cluster/shard/peers.h"

#define SCAN_BYTES (16U << 10)

static void add_key(void *keys, struct entry *entry)
{
    dumped_key_write(entry, DUMPED_COMPRESSED, keys);
}

bool stash_some_keys(struct partition *partition, struct stash *stash)
{
    struct buffer *keys = &stash->commands;
    const size_t until = buffer_len(keys) + SCAN_BYTES;
    do stash->cursor = partition_scan(partition, (uint8_t)stash->db, stash->cursor, add_key, keys);
    while (stash->cursor && buffer_len(keys) < until);
    stash->db += stash->cursor == 0;
    if (stash->db < partition->databases) return true;
    derived_sort(keys);
    return false;
}

bool stash_write_keys(struct shard *shard, struct crdt *crdt, struct stash *stash, size_t bytes,
                      struct derived_job *job)
{
    const struct slice keys = derived_take(
        (struct slice){stash->commands.begin + stash->done, buffer_len(&stash->commands) - stash->done},
        bytes);
    if (!derived_write(crdt, job, keys)) return false;
    peers_add_barrier(peers_state(shard), crdt_partition(crdt)->id);
    stash->done += keys.len;
    return true;
}
