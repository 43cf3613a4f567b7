/* See cell_index.h. A slot has the top of the name's hash, and below that 1 + the cell's offset. */
#include "crdt/partition/large/cell_index.h"

#include <stdlib.h>

#include "base/hash.h"

#define OFFSET_MASK ((UINT64_C(1) << 40) - 1)

static uint64_t hash_of(const struct cell_index *index, enum item_type type, struct slice name)
{
    return hash_bytes(name.ptr, name.len, index->seed + type);
}

/* The slot of that name, or the empty one where it belongs. */
static uint64_t *find_slot(const struct cell_index *index, uint64_t hash, enum item_type type,
                           struct slice name, struct named_cell *found)
{
    for (uint64_t at = hash;; at++) {
        uint64_t *slot = &index->slots[at & index->mask];
        if (!*slot) return slot;
        if ((*slot ^ hash) & ~OFFSET_MASK) continue;
        struct reader reader = reader_of(index->cells);
        read_bytes(&reader, (*slot & OFFSET_MASK) - 1);
        if (named_cell_next(&reader, found) && found->type == type && slice_equal(found->name, name))
            return slot;
    }
}

bool cell_index_build(struct cell_index *index, struct crdt *crdt, struct slice cells)
{
    struct named_cell named;
    struct named_cell earlier;
    uint64_t count = 0;
    *index = (struct cell_index){.cells = cells, .seed = crdt->partition->env->hash_seed};
    for (struct reader reader = reader_of(cells); named_cell_next(&reader, &named); crdt_count_cell(crdt))
        count++;
    while (index->mask < count + count / 2) index->mask = index->mask * 2 + 1;
    index->slots = calloc(index->mask + 1, sizeof *index->slots);
    if (!index->slots) return false;
    struct reader reader = reader_of(cells);
    for (size_t offset = 0; named_cell_next(&reader, &named); crdt_count_cell(crdt)) {
        const uint64_t hash = hash_of(index, named.type, named.name);
        *find_slot(index, hash, named.type, named.name, &earlier) = (hash & ~OFFSET_MASK) | (offset + 1);
        offset = (size_t)((const char *)reader.at - cells.ptr);
    }
    return true;
}

bool cell_index_find(const struct cell_index *index, enum item_type type, struct slice name,
                     struct named_cell *found)
{
    return *find_slot(index, hash_of(index, type, name), type, name, found) != 0;
}

void cell_index_free(struct cell_index *index)
{
    free(index->slots);
    index->slots = NULL;
}
