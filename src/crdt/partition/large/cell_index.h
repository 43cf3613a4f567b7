/* Finds cells by name in a run of named cells. Of several with one name, the last counts. */
#ifndef WEFT_CRDT_PARTITION_LARGE_CELL_INDEX_H
#define WEFT_CRDT_PARTITION_LARGE_CELL_INDEX_H

#include "crdt/partition/internal.h"

struct cell_index {
    struct slice cells; /* borrowed */
    uint64_t *slots;
    uint64_t mask, seed;
};

/* False: no memory. */
bool cell_index_build(struct cell_index *index, struct crdt *crdt, struct slice cells);
bool cell_index_find(const struct cell_index *index, enum item_type type, struct slice name,
                     struct named_cell *found);
void cell_index_free(struct cell_index *index);

#endif
