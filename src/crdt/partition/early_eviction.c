/* See early_eviction.h. */
#include "crdt/partition/early_eviction.h"

#include "crdt/partition/durable.h"
#include "crdt/partition/queue/queue.h"

bool crdt_undo_load(struct crdt *crdt)
{
    vector_clear(&crdt->flush_stable);
    vector_clear(&crdt->their_seen);
    if (durable_apply(crdt, DOTTED_DROP, SLICE("")) != DURABLE_DONE) return false;
    while (partition_free_some(&crdt->side, UINT32_MAX)) continue;
    slab_trim(&crdt->side.slab);
    return true;
}

bool crdt_evict_early(struct crdt *crdt, const struct key *key)
{
    struct buffer name = {0};
    buffer_append(&name, key->name.ptr, key->name.len);
    bool has_memory = !name.failed && crdt_reserve(crdt);
    if (has_memory) {
        struct open_key k;
        const struct replaying before = durable_begin_replay(crdt);
        key_open(&k, crdt, key->db, key->name.len ? buffer_contents(&name) : SLICE(""));
        evicted_drop(&k, true);
        key_close(&k);
        queue_relieve(crdt);
        crdt->partition->env->stats.evicted_keys++;
        durable_end_replay(crdt, before);
        has_memory = !crdt->has_replay_failed;
    }
    buffer_free(&name);
    return has_memory;
}
