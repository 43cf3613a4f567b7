/* MurmurHash64A, by Austin Appleby, in the public domain. Redis's HyperLogLogs and Bloom filters use it. */
#ifndef WEFT_BASE_MURMUR_H
#define WEFT_BASE_MURMUR_H

#include "base/slice.h"

static inline uint64_t murmur64a(struct slice s, uint64_t seed)
{
    const uint64_t m = 0xc6a4a7935bd1e995;
    uint64_t h = seed ^ s.len * m, word;
    for (; s.len >= 8; s.ptr += 8, s.len -= 8) {
        memcpy(&word, s.ptr, 8);
        word *= m;
        word ^= word >> 47;
        h = (h ^ word * m) * m;
    }
    if (s.len) {
        word = 0;
        memcpy(&word, s.ptr, s.len);
        h = (h ^ word) * m;
    }
    h = (h ^ h >> 47) * m;
    return h ^ h >> 47;
}

#endif
