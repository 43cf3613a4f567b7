/* A Bloom filter in a value area (types/value.h).
 *
 *     area ─▶ layers ─▶ directory ─▶ blocks of LIMIT(bloom_block) bytes
 *
 * A lookup asks all layers, and a new item goes into one (chains.h). Layers are in ascending order of
 * capacity. A block is allocated when it gets its first bit, so no command has to clear a large layer.
 *
 * Pointers to layers last until one is inserted or removed, even if the area moves. Functions that allocate
 * return NULL or false without memory, and then no bit has changed.
 * Pure; threading: whoever holds the slab. Tests: test/unit/crdt/crdt_bloom_test.c. */
#ifndef WEFT_BLOOM_FILTER_H
#define WEFT_BLOOM_FILTER_H

#include "base/check.h"
#include "bloom/shape.h"
#include "types/value.h"

#define BLOOM_LAYERS_MAX 16384U /* in a dump; merges may bring more layers together than scaling makes */

struct bloom_layer {
    uint64_t modulus, reciprocal;
    uint64_t items, ones;
    slab_handle directory;
    uint32_t absent_blocks;
    struct bloom_shape shape;
    /* Only a cluster member uses the rest (cells.h). */
    uint64_t generation;
    uint32_t id;
    uint32_t writers;
    slab_handle counts; /* a word for each writer */
};

struct __attribute__((packed, may_alias)) bloom_root {
    uint8_t tag;
    uint32_t count, room;
    slab_handle layers;
};

static inline uint32_t bloom_layer_count(const struct value *filter)
{
    return ((const struct bloom_root *)filter->bytes)->count;
}

static inline struct bloom_layer *bloom_layers(const struct value *filter)
{
    return slab_ptr(filter->slab, ((const struct bloom_root *)filter->bytes)->layers);
}

static inline struct bloom_layer *bloom_last_layer(const struct value *filter)
{
    return bloom_layers(filter) + bloom_layer_count(filter) - 1;
}

/* NOLINTBEGIN(bugprone-macro-parentheses): the argument is declared */
#define BLOOM_EACH_LAYER(each, filter)                                                                       \
    for (struct bloom_layer *each = bloom_layers(filter); each <= bloom_last_layer(filter); each++)
/* NOLINTEND(bugprone-macro-parentheses) */

struct bloom_layer bloom_layer_of_shape(const struct bloom_shape *shape); /* enough for bloom_bit_of() */
struct bloom_layer *bloom_insert_layer(struct value *filter, uint32_t index, const struct bloom_shape *shape);
void bloom_remove_layer(struct value *filter, uint32_t index);
bool bloom_resize_counts(struct slab *slab, struct bloom_layer *layer,
                         uint32_t writers); /* keeps the first */
bool bloom_layer_is_full(const struct bloom_layer *layer);

struct bloom_totals {
    uint64_t bytes, capacity, items;
};
struct bloom_totals bloom_totals_of(const struct value *filter);

/* ---- items ---- */

/* The item's bit number `i`, of shape.hashes. */
static inline uint64_t bloom_bit_of(const struct bloom_layer *layer, struct bloom_hash hash, uint32_t i)
{
    const uint64_t largest_prime = UINT64_MAX - 58;
    uint64_t word = hash.a + i * hash.b;
    if (UNLIKELY(layer->shape.options & BLOOM_SIPHASH) && i) word = i == 1 ? hash.b : word % largest_prime;
    /* The remainder without a division: this quotient is at most 1 too small. */
    word -= (uint64_t)((__uint128_t)word * layer->reciprocal >> 64) * layer->modulus;
    return word < layer->modulus ? word : word - layer->modulus;
}

bool bloom_layer_has(const struct slab *slab, const struct bloom_layer *layer, struct bloom_hash hash);
bool bloom_layer_set(struct slab *slab, struct bloom_layer *layer, struct bloom_hash hash);
/* If it returns false, *hash is the item's in the last layer. */
bool bloom_has(const struct value *filter, struct slice item, struct bloom_hash *hash);

/* ---- bytes ---- */

/* Turns an offset through all layers into one within the layer that it returns. NULL: it is beyond them. */
const struct bloom_layer *bloom_layer_at(const struct value *filter, uint64_t *offset);
/* From an offset within the layer to the end of its block. */
struct slice bloom_layer_read(const struct slab *slab, const struct bloom_layer *layer, uint64_t offset);
bool bloom_bytes_are_zero(struct slice bytes); /* at most a block */
bool bloom_layer_or(struct slab *slab, struct bloom_layer *layer, uint64_t offset,
                    struct slice bytes); /* within one block */

/* ---- for struct value_type ---- */

uint64_t bloom_weight(const struct value *filter); /* as many elements as would be the same work */
uint64_t bloom_memory(const struct value *filter);
void bloom_free(struct value *filter);
bool bloom_free_some(struct value *filter, uint32_t *cursor, uint32_t *work);
int bloom_copy_some(const struct value *from, struct value *copy, uint32_t *cursor, uint32_t *work);
bool bloom_compact_some(struct value *filter, uint64_t *cursor, uint32_t *work);
void bloom_verify(const struct value *filter);

#endif
