/* See home.h. */
#include "store/home.h"

#include <stdlib.h>

struct home_store *home_store_create(uint16_t databases, const struct slab_memory *memory, size_t limit_bytes,
                                     unsigned first, unsigned end)
{
    struct home_store *store = aligned_alloc(alignof(struct home_store), sizeof *store);
    if (!store) return NULL;
    memset(store, 0, sizeof *store);
    io_mutex_init(&store->lock);
    for (store->first = store->end = first; store->end < end; store->end++) {
        struct partition *sibling = &store->partitions[store->end];
        if (!partition_init(sibling, (uint16_t)store->end, databases, memory, limit_bytes)) {
            home_store_destroy(store);
            return NULL;
        }
        sibling->index += PARTITION_COUNT;
        sibling->has_one_writer = true;
        sibling->is_replica = true;
        sibling->may_evict = false;
    }
    return store;
}

void home_store_drop_first(struct home_store *store)
{
    CHECK(store->first < store->end);
    partition_destroy(&store->partitions[store->first++]);
}

void home_store_destroy(struct home_store *store)
{
    if (!store) return;
    CHECK(!store->images);
    while (store->first < store->end) home_store_drop_first(store);
    buffer_free(&store->settings);
    buffer_free(&store->recent[0]);
    buffer_free(&store->recent[1]);
    free(store);
}

bool home_store_has_keys(const struct home_store *store, bool only_volatile)
{
    for (unsigned id = store->first; id < store->end; id++)
        if (partition_count_hint(&store->partitions[id], only_volatile)) return true;
    return false;
}

bool home_store_is_blank(const struct home_store *store)
{
    const struct partition *sibling = &store->partitions[store->first];
    for (unsigned db = 0; db < sibling->databases; db++)
        if (sibling->keyspace_of_db[db] != db) return false;
    return !home_store_has_keys(store, false);
}
