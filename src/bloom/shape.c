/* See shape.h. */
#include "bloom/shape.h"

#include <math.h>
#include <stdckdint.h>

#include "base/murmur.h"

#define CAPACITY_MAX (UINT64_C(1) << 40)
/* ln 2 and its square to 15 digits, since RedisBloom's sizes depend on that rounding. */
#define SHORT_LN2         0.693147180559945
#define SHORT_LN2_SQUARED 0.480453013918201

/* ---- sizes ---- */

static bool is_fraction(double value)
{
    return value > 0 && value < 1;
}

bool bloom_shape_is_valid(const struct bloom_shape *shape)
{
    if (!shape->bytes || shape->bytes > BLOOM_LAYER_BYTES_MAX || !is_fraction(shape->error)) return false;
    if (!shape->capacity || shape->capacity > CAPACITY_MAX) return false;
    if (!shape->hashes || shape->hashes > BLOOM_HASHES_MAX) return false;
    if ((shape->options & ~BLOOM_NONSCALING) == BLOOM_SIPHASH)
        return is_fraction(shape->tightening) && !shape->log2_bits;
    return (shape->options & ~(BLOOM_NONSCALING | BLOOM_UNROUNDED)) == BLOOM_MURMUR &&
           shape->log2_bits < 64 && shape->bytes * 8 >> shape->log2_bits &&
           shape->hashes == ceil(SHORT_LN2 * shape->bits_per_item);
}

bool bloom_shape_compute(struct bloom_shape *shape)
{
    if (!is_fraction(shape->error) || !shape->capacity || shape->capacity > CAPACITY_MAX) return false;
    const double items = (double)shape->capacity;
    if (shape->options & BLOOM_SIPHASH) {
        shape->bytes = (uint64_t)ceil(items * log(shape->error) / (-8 * (M_LN2 * M_LN2)));
        shape->hashes = (uint16_t)fmax(1, round((double)shape->bytes * 8 / items * M_LN2));
        return bloom_shape_is_valid(shape);
    }
    shape->bits_per_item = -log(shape->error) / SHORT_LN2_SQUARED;
    shape->hashes = (uint16_t)ceil(SHORT_LN2 * shape->bits_per_item);
    const double needed = fmax(1, items * shape->bits_per_item);
    shape->log2_bits = shape->options & BLOOM_UNROUNDED ? 0 : (uint8_t)(ilogb(needed) + 1);
    const uint64_t bits = shape->log2_bits ? UINT64_C(1) << shape->log2_bits : (uint64_t)needed;
    if (shape->log2_bits) shape->capacity += (uint64_t)(floor((double)bits - needed) / shape->bits_per_item);
    shape->bytes = (bits + 63) / 64 * 8;
    return bloom_shape_is_valid(shape);
}

bool bloom_shape_grow(struct bloom_shape *shape)
{
    shape->error *= shape->options & BLOOM_SIPHASH ? shape->tightening : 0.5;
    return !(shape->options & BLOOM_NONSCALING) &&
           !ckd_mul(&shape->capacity, shape->capacity, shape->expansion) && bloom_shape_compute(shape);
}

/* ---- hashes ---- */

static uint64_t rotate(uint64_t word, int bits)
{
    return word << bits | word >> (64 - bits);
}

static inline void sip_absorb(uint64_t v[4], uint64_t word)
{
    v[3] ^= word;
    v[0] += v[1];
    v[2] += v[3];
    v[1] = rotate(v[1], 13) ^ v[0];
    v[3] = rotate(v[3], 16) ^ v[2];
    v[0] = rotate(v[0], 32) + v[3];
    v[2] += v[1];
    v[1] = rotate(v[1], 17) ^ v[2];
    v[3] = rotate(v[3], 21) ^ v[0];
    v[2] = rotate(v[2], 32);
    v[0] ^= word;
}

/* Rust hashes a slice as its length in one word, followed by its bytes. */
static uint64_t siphash13_of_slice(const uint64_t key[2], struct slice item)
{
    uint64_t v[4] = {key[0] ^ 0x736f6d6570736575, key[1] ^ 0x646f72616e646f6d, key[0] ^ 0x6c7967656e657261,
                     key[1] ^ 0x7465646279746573};
    uint64_t last = (uint64_t)(item.len + 8) << 56;
    sip_absorb(v, item.len);
    for (uint64_t word; item.len >= 8; item.ptr += 8, item.len -= 8) {
        memcpy(&word, item.ptr, 8);
        sip_absorb(v, word);
    }
    if (item.len) memcpy(&last, item.ptr, item.len);
    sip_absorb(v, last);
    v[2] ^= 0xff;
    for (int i = 0; i < 3; i++) sip_absorb(v, 0);
    return v[0] ^ v[1] ^ v[2] ^ v[3];
}

struct bloom_hash bloom_hash_item(const struct bloom_shape *shape, struct slice item)
{
    if (shape->options & BLOOM_SIPHASH)
        return (struct bloom_hash){siphash13_of_slice(shape->seed, item),
                                   siphash13_of_slice(shape->seed + 2, item)};
    const uint64_t a = murmur64a(item, 0xc6a4a7935bd1e995);
    return (struct bloom_hash){a, murmur64a(item, a)};
}
