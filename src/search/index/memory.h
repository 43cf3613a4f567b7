/* An index's memory is in its partition's slab, where it counts towards maxmemory like the keys. Exactly one
 * pointer leads to each allocation, so that compaction can move it. Threading: the partition's holder. */
#ifndef WEFT_SEARCH_INDEX_MEMORY_H
#define WEFT_SEARCH_INDEX_MEMORY_H

#include "store/derived.h"

/* What one part of an index has taken. */
struct index_memory {
    struct partition *partition;
    uint64_t bytes;
};

static inline void *index_alloc(struct index_memory *memory, size_t size)
{
    struct slab *slab = &memory->partition->slab;
    const slab_handle handle = slab_alloc(slab, size);
    if (!handle) return NULL;
    memory->bytes += slab_rounded(size);
    memory->partition->derived->bytes += slab_rounded(size);
    return slab_ptr(slab, handle);
}

static inline void index_free(struct index_memory *memory, void *bytes, size_t size)
{
    struct slab *slab = &memory->partition->slab;
    if (!bytes) return;
    DCHECK(memory->bytes >= slab_rounded(size));
    memory->bytes -= slab_rounded(size);
    memory->partition->derived->bytes -= slab_rounded(size);
    slab_free(slab, slab_handle_of(slab, bytes), size);
}

/* The new part is zeroed. NULL: no memory, and the old allocation stays. */
static inline void *index_grow(struct index_memory *memory, void *old, size_t old_size, size_t size)
{
    char *bytes = index_alloc(memory, size);
    if (!bytes) return NULL;
    if (old) memcpy(bytes, old, old_size);
    memset(bytes + old_size, 0, size - old_size);
    index_free(memory, old, old_size);
    return bytes;
}

static inline void *index_relocate(const struct index_memory *memory, void *bytes, size_t size)
{
    struct slab *slab = &memory->partition->slab;
    return bytes ? slab_ptr(slab, slab_relocate(slab, slab_handle_of(slab, bytes), size)) : NULL;
}

#endif
