/* A set of partitions that several threads change. Each word is atomic by itself. */
#ifndef WEFT_CLUSTER_SHARED_BITMAP_H
#define WEFT_CLUSTER_SHARED_BITMAP_H

#include <stdatomic.h>

#include "base/bitmap.h"

struct shared_bitmap {
    _Atomic uint64_t words[4];
};

static inline bool shared_has(const struct shared_bitmap *set, unsigned index)
{
    return atomic_load(&set->words[index / 64]) >> (index % 64) & 1;
}

/* Writes nothing if it is there already, so that the cache line can stay shared. */
static inline void shared_add(struct shared_bitmap *set, unsigned index)
{
    if (!shared_has(set, index)) atomic_fetch_or(&set->words[index / 64], UINT64_C(1) << (index % 64));
}

static inline void shared_drop(struct shared_bitmap *set, unsigned index)
{
    atomic_fetch_and(&set->words[index / 64], ~(UINT64_C(1) << (index % 64)));
}

static inline void shared_merge(struct shared_bitmap *set, struct bitmap256 more)
{
    for (int i = 0; i < 4; i++)
        if (more.words[i]) atomic_fetch_or(&set->words[i], more.words[i]);
}

static inline struct bitmap256 shared_load(const struct shared_bitmap *set)
{
    struct bitmap256 copy;
    for (int i = 0; i < 4; i++) copy.words[i] = atomic_load(&set->words[i]);
    return copy;
}

static inline struct bitmap256 shared_take(struct shared_bitmap *set)
{
    struct bitmap256 copy;
    for (int i = 0; i < 4; i++) copy.words[i] = atomic_exchange(&set->words[i], 0);
    return copy;
}

static inline unsigned shared_count(const struct shared_bitmap *set)
{
    unsigned count = 0;
    for (int i = 0; i < 4; i++) count += (unsigned)__builtin_popcountll(atomic_load(&set->words[i]));
    return count;
}

/* True: the set has become empty. */
static inline bool shared_drop_last(struct shared_bitmap *set, unsigned index)
{
    const uint64_t bit = UINT64_C(1) << (index % 64);
    return atomic_fetch_and(&set->words[index / 64], ~bit) == bit && !shared_count(set);
}

#endif
