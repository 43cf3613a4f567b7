/* The shape of one layer of a Bloom filter: its size, its hash, and the shape of the layer after it.
 *
 * A filter cannot be rehashed, so there are two families, which compute exactly what their servers do:
 * RedisBloom's with MurmurHash64A, and valkey-bloom's with two keys of SipHash-1-3.
 * Pure. Tests: test/blackbox/commands/bloom_test.py. */
#ifndef WEFT_BLOOM_SHAPE_H
#define WEFT_BLOOM_SHAPE_H

#include "base/slice.h"

#define BLOOM_LAYER_BYTES_MAX (UINT64_C(1) << 31)
#define BLOOM_ITEMS_MAX       (UINT64_C(1) << 48) /* of a layer */
#define BLOOM_HASHES_MAX      1100                /* more than the least error needs */

enum bloom_option {
    BLOOM_UNROUNDED = 1, /* these three have RedisBloom's values */
    BLOOM_MURMUR = 4,
    BLOOM_NONSCALING = 8,
    BLOOM_SIPHASH = 16,
};

/* Records and cells contain these bytes, so the layout is fixed. */
struct bloom_shape {
    uint64_t bytes, capacity;
    double error;
    union {
        double bits_per_item; /* BLOOM_MURMUR */
        double tightening;    /* BLOOM_SIPHASH: the factor from one layer's error to the next */
    };
    uint32_t expansion;
    uint16_t hashes;
    uint8_t options;
    uint8_t log2_bits; /* not 0: only 2^this bits are used */
    uint64_t seed[4];  /* BLOOM_SIPHASH */
};
static_assert(sizeof(struct bloom_shape) == 72, "a shape has no padding");

struct bloom_hash {
    uint64_t a, b;
};

/* Computes the size and the number of hashes from the rest. False: the result is out of range. */
bool bloom_shape_compute(struct bloom_shape *shape);
bool bloom_shape_grow(struct bloom_shape *shape); /* to that of the next layer; false: there is none */
bool bloom_shape_is_valid(const struct bloom_shape *shape);

static inline bool bloom_shapes_hash_alike(const struct bloom_shape *one, const struct bloom_shape *other)
{
    const unsigned both = one->options & other->options;
    return both & BLOOM_MURMUR || (both & BLOOM_SIPHASH && !memcmp(one->seed, other->seed, sizeof one->seed));
}

struct bloom_hash bloom_hash_item(const struct bloom_shape *shape, struct slice item);

#endif
