/* Shared eviction: while members are in contact, their caches act as one.
 *
 * Two members are *partners* if both evict, and `cluster-eviction` allows it: under `auto` they need the same
 * maxmemory. Partners tell each other two things.
 *
 *  - What they evict, as notices in their frames (crdt/partition/notices.h).
 *  - Which keys their clients use, so that all rank a key alike (store/usage.h says which accesses are news):
 *
 *        shard ── names ──▶ cluster thread ── LINK_USED ──▶ cluster thread ──▶ any shard marks the keys
 *
 *    A key is named by 32 bits of its hash under the receiver's seed, enough to find its bucket there.
 *    If the link to the receiver is broken, another peer passes the message on.
 *    Whatever exceeds a bound or meets a busy partition is dropped. That costs only hit rate.
 *
 * While both partners have room, an eviction is *needless*: it dates from a lower maxmemory, or from data
 * that has gone since. The other partner then keeps the key, and it returns to the first.
 *
 *     LINK_EVICTION   enum config_eviction u8 | maxmemory, or 0 if it never evicts | hash seed u64 |
 *                     has room u8
 *     LINK_USED       receiving node u8 | database u8 | { partition u8 | short hash u32 }*
 *
 * Tests: test/blackbox/memory/shared_eviction_test.py, the simulator. */
#ifndef WEFT_CLUSTER_EVICTION_SHARING_H
#define WEFT_CLUSTER_EVICTION_SHARING_H

#include "base/buffer.h"
#include "base/inbox.h"
#include "cluster/shared_bitmap.h"
#include "crdt/lattice/dot.h"

#define USED_QUEUE_BYTES (1 << 20) /* in each of the two inboxes */

/* malloc'ed. To the cluster thread: { partition u8 | database u8 | name with its length }*. To the shards:
 * a LINK_USED from its database on. */
struct used_letter {
    struct letter letter;
    size_t len;
    char bytes[];
};

struct used_queue {
    struct inbox inbox;
    _Atomic int64_t bytes;
};

struct eviction_settings {
    uint64_t limit_bytes; /* 0: it never evicts */
    uint8_t mode;         /* enum config_eviction */
    bool are_known, has_room;
};

static inline bool eviction_has_room(int64_t used_bytes, uint64_t limit_bytes)
{
    return used_bytes < (int64_t)(limit_bytes / 8 * 7);
}

struct eviction_shared {
    /* From shard 0. */
    _Atomic uint64_t limit_bytes, hash_seed;
    _Atomic int64_t used_bytes;
    _Atomic uint8_t mode;
    /* From the shards. */
    struct used_queue outgoing;
    struct shared_bitmap wanted[ORIGIN_NODES]; /* partitions in which that node has kept keys */
    /* To the shards. */
    _Atomic uint64_t partners, with_room; /* node IDs */
    struct used_queue incoming;
    /* For INFO. */
    _Atomic uint64_t followed;
};

/* Any thread. False: the bytes were dropped. */
bool used_queue_push(struct used_queue *queue, struct slice bytes);
/* Calls `read` for each letter, and frees it. */
void used_queue_drain(struct used_queue *queue, void (*read)(void *context, struct slice bytes),
                      void *context);

#endif
