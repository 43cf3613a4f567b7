/* A node learns from its partners (sharing.h) how the keys are used that it has loaded or copied. Neither its
 * files nor a repair say that, so it would take the keys in use for as cold as any, and evict some of them.
 *
 * It asks one partner for each partition, a slice at a time. The other node keeps no state.
 *
 *      a visit         cluster thread         link          cluster thread       a visit
 *      `wanted` ─────▶ `awaited` ────────── RANKS_ASK ─────▶ ──────────────────▶ scans a slice
 *      ranks keys ◀─── ◀─────────────────── RANKS_SLICE ──── ◀───────────────────┘
 *          └─ RANKS_TAKEN ─▶ asks for the next slice, or is done
 *
 * Until it serves, and while any partition is wanted or awaited, the node defers its own evictions
 * (SHARD_DEFERS_EVICTION). It still follows its partners' notices, which make the room that it needs.
 *
 * A partner refuses a partition that it does not serve, or whose ranks it awaits itself. The next one is then
 * asked, and so it is after a silence.
 *
 *     LINK_RANKS   enum ranks_kind u8 | partition u8 | counts accesses u8 | database | cursor | body
 *
 *     RANKS_ASK    the position of the slice.                                   body: hash seed u64
 *     RANKS_SLICE  that of the next slice; the last has the number of databases. body: database u8 | entries
 *     entry        short hash u32 | usage_level()
 *
 * Tests: test/blackbox/memory/restarted_cache_test.py. */
#ifndef WEFT_CLUSTER_EVICTION_RANKS_H
#define WEFT_CLUSTER_EVICTION_RANKS_H

#include "base/inbox.h"
#include "cluster/shared_bitmap.h"

enum ranks_kind { RANKS_ASK, RANKS_SLICE, RANKS_REFUSAL, RANKS_TAKEN /* only from a shard */ };

/* malloc'ed. Each that goes to a partition's inbox comes back, with its result in place. */
struct ranks_letter {
    struct letter letter;
    uint64_t link;
    enum ranks_kind kind;
    uint8_t partition;
    bool counts_accesses; /* the policy is LFU */
    unsigned db;
    uint64_t cursor;
    size_t len;
    char body[];
};

struct ranks_shared {
    /* From the shards. */
    struct shared_bitmap wanted; /* until the cluster thread has seen it */
    struct inbox results;
    _Atomic bool counts_accesses;
    /* To the shards. */
    struct shared_bitmap awaited;
};

#endif
