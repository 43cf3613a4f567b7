/* Divides `cluster-backlog-size` among what a member holds for its peers.
 *
 * While the pool has room (shard/pool.h), each use may take much of it, since they seldom peak together. As
 * the pool is overdrawn, the allowances fall in step to their reserves. The fixed ones decide results, or
 * belong to uses that most nodes never fill. What these take leaves less room, and so lowers the others.
 *
 * Pure. Tests: test/unit/cluster/allowance_test.c, test/blackbox/memory/resident_test.py. */
#ifndef WEFT_CLUSTER_STREAM_ALLOWANCE_H
#define WEFT_CLUSTER_STREAM_ALLOWANCE_H

#include <stdint.h>

enum allowance {
    ALLOWANCE_HISTORY, /* applied frames go once they and the metadata together take more ... */
    ALLOWANCE_FRAMES,  /* ... but so much stays of those that a present member lacks */
    ALLOWANCE_INPUT,   /* frames and parcels that wait for a shard; beyond it links pause */
    ALLOWANCE_REPAIR,  /* the exchanges of a repair */
    /* These are fixed. */
    ALLOWANCE_STAGING,        /* a larger repair goes through a temporary file */
    ALLOWANCE_CAUSAL_STAGING, /* beyond it, a causal node without such a file stops serving */
    ALLOWANCE_EVENTS,         /* keyspace events on their way to other nodes, and those from them */
    ALLOWANCE_SUBSCRIBERS,    /* the channels of other nodes */
    ALLOWANCE_HOME_LOG,       /* the home's recent changes */
    ALLOWANCE_FORWARDED,      /* what a link keeps to send again after a reset */
    ALLOWANCE_LOAD,           /* what LOAD writes between two confirmations by the members */
    ALLOWANCE_METADATA,       /* beyond it, the side tables count as data (metadata.c) */
    ALLOWANCE_REPORTS,        /* what a crowded link may always read ahead, to reach the reports behind it */
    ALLOWANCE_COUNT,
    ALLOWANCE_FIRST_FIXED = ALLOWANCE_STAGING,
};

/* `room_bytes` is that of pool_room_bytes(). */
uint64_t allowance_bytes(enum allowance use, uint64_t backlog_bytes, int64_t room_bytes);

/* What so much metadata takes with the unused parts of its pages. */
static inline uint64_t allowance_metadata_resident(uint64_t bytes)
{
    return bytes + bytes / 4;
}

#endif
