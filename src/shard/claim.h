/* A claim on memory that is about to be used. It counts as used, so ordinary eviction frees it and other
 * writers cannot take it. It grows step by step, as eviction proceeds. headroom.h decides who needs one.
 *
 * Tests: test/blackbox/memory/large_keys_test.py. */
#ifndef WEFT_SHARD_CLAIM_H
#define WEFT_SHARD_CLAIM_H

#include <stdint.h>

#include "base/bitmap.h"

struct shard;

/* All zeros: none. */
struct memory_claim {
    int64_t bytes;
    int64_t needed_bytes; /* 0: it does not wait */
    int64_t least_missing_bytes, least_excess_bytes;
    int64_t stalled_us, looked_us; /* for how long neither has fallen, and as of when */
    bool fits;
    uint32_t ticket; /* of the pages that had been freed when it began to fit */
};

bool claim_is_bounded(const struct shard *shard);      /* does this node keep to maxmemory now? */
int64_t claim_exempt_bytes(const struct shard *shard); /* so much of the headroom needs no claim */
int64_t claim_missing_bytes(const struct shard *shard, int64_t needed); /* not positive: they fit */

struct memory_claim claim_for(uint64_t needed);
/* `held` are the partitions that the caller has locked. False: call it again in the next iteration. True: it
 * fits, or has been dropped because eviction cannot free enough. */
bool claim_advance(struct shard *shard, const struct bitmap256 *held, struct memory_claim *claim);
void claim_drop(struct shard *shard, struct memory_claim *claim);

#endif
