/* How Bloom filters merge: their cells, and the join of two versions of one.
 *
 * Each creation of a filter is a *generation*, named by its dot. Concurrent ones stay beside each other.
 *
 *     cell           name                             payload                  join
 *     first layer    generation                       shape | base | counts    as any cell; then as below
 *     other layer    generation | ID                  the same                 the greater of each count
 *     block          generation | ID | number         its bytes, not all 0     OR
 *     counts         generation | ID | a zero byte    that of the layer        as the layer
 *     item           generation | ID | its hash       nothing                  OR
 *
 * Invariants
 *  B1 A cell has one entry, with the generation's dot. So a removal takes whole generations.
 *  B2 All but the first layer only grow, and go with that one (crdt/partition/types/nested.h).
 *  B3 An ID is the layer's number and a checksum of its shape, or 0 for the first. So nodes that scale
 *     one chain (chains.h) make the same layer, and layers that their arithmetic has made different are not
 *     ORed.
 *  B4 Layers are in order of capacity, ID and generation, which is the same on all nodes.
 *
 * The last two are only views, which no walk visits. Snapshots and repairs follow an add with them, in a
 * few bytes. Sending its blocks again would cost kilobytes, and sending its layer again would make all the
 * blocks wait in the side table for that last version of their parent.
 * Pure. Tests: test/unit/crdt/crdt_bloom_test.c. */
#ifndef WEFT_BLOOM_CELLS_H
#define WEFT_BLOOM_CELLS_H

#include "bloom/filter.h"
#include "crdt/lattice/cell.h"

/* A name is a prefix of this, and its length says which cell it is. */
struct __attribute__((packed)) bloom_name {
    uint64_t generation;
    uint32_t id;
    union {
        uint32_t block;
        struct bloom_hash hash;
    };
};
enum {
    BLOOM_NAME_FIRST = 8,
    BLOOM_NAME_LAYER = 12,
    BLOOM_NAME_COUNTS = 13,
    BLOOM_NAME_BLOCK = 16,
    BLOOM_NAME_ITEM = 28
};

static inline struct bloom_name bloom_name_read(struct slice bytes)
{
    struct bloom_name name = {0};
    memcpy(&name, bytes.ptr, bytes.len < sizeof name ? bytes.len : sizeof name);
    return name;
}

static inline struct slice bloom_name_bytes(const struct bloom_name *name, size_t len)
{
    return (struct slice){(const char *)name, len == BLOOM_NAME_LAYER && !name->id ? BLOOM_NAME_FIRST : len};
}

#define BLOOM_ID_SHIFT 16 /* of the number */
uint32_t bloom_layer_id(uint32_t number, const struct bloom_shape *shape);

/* Where a layer with this shape, generation and ID belongs (B4). */
uint32_t bloom_index_for(const struct value *filter, const struct origins *origins,
                         const struct bloom_layer *new_layer);

/* The payload of a layer ends with the counts that it has, in order of node ID. A count is the number of
 * items that a node has added times ORIGIN_NODES, plus its ID. */
struct bloom_summary {
    struct bloom_shape shape;
    uint64_t base; /* the items that the layer was stored with */
    uint64_t counts[ORIGIN_NODES];
    uint32_t writers;
};
void bloom_summary_of(const struct slab *slab, const struct bloom_layer *layer,
                      struct bloom_summary *summary);
bool bloom_summary_read(struct slice payload, struct bloom_summary *summary); /* false: it is malformed */
struct slice bloom_summary_bytes(const struct bloom_summary *summary);
/* The node's count in the layer, which gets one if it has none. NULL: no memory. */
uint64_t *bloom_count_of(struct slab *slab, struct bloom_layer *layer, unsigned node);

/* For struct cell_type. */
void bloom_check_name(struct reader *reader, struct slice name);
bool bloom_entry_is_valid(struct slice name, const struct cell_entry *entry);
bool bloom_join(struct slice name, struct cell *mine, const struct vector *my_seen, const struct cell *theirs,
                const struct vector *their_seen, enum cell_scope scope);

#endif
