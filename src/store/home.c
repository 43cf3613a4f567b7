/* See home.h. */
#include "store/home.h"

#include <stdlib.h>

struct home_store *home_store_create(uint16_t databases, const struct slab_memory *memory, size_t limit_bytes)
{
    struct home_store *store = aligned_alloc(_Alignof(struct home_store), sizeof *store);
    if (!store) return NULL;
    memset(store, 0, sizeof *store);
    if (!partition_init(&store->partition, HOME_PARTITION, databases, memory, limit_bytes)) {
        free(store);
        return NULL;
    }
    store->partition.index = HOME_INDEX;
    store->partition.has_one_writer = true;
    home_store_set_writer(store, 0);
    return store;
}

void home_store_destroy(struct home_store *store)
{
    if (!store) return;
    partition_destroy(&store->partition);
    buffer_free(&store->settings);
    buffer_free(&store->recent[0]);
    buffer_free(&store->recent[1]);
    free(store);
}
