/* The partitions that a shard maintains (shard_share), as a set of IDs. For the shard's own thread. */
#ifndef WEFT_SHARD_SHARE_H
#define WEFT_SHARD_SHARE_H

#include "base/bitmap.h"
#include "shard/shard.h"

static inline struct bitmap256 shard_share_ids(const struct shard *shard)
{
    struct bitmap256 share = {0};
    unsigned first;
    unsigned end;
    shard_share(shard, &first, &end);
    for (unsigned word = first / 64; word * 64 < end; word++) {
        share.words[word] = first > word * 64 ? UINT64_MAX << (first % 64) : UINT64_MAX;
        if (end < word * 64 + 64) share.words[word] &= ~(UINT64_MAX << (end % 64));
    }
    return share;
}

#endif
