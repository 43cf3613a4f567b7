/* Hot replicas: a node's copies of the replies to reads that it would often have to forward.
 *
 * A copy is fetched by an ordinary forwarded read, which also subscribes this node to the key at its holder
 * (subscriptions.h). The holder reports the key's next change, and the read after that fetches it again.
 *
 *     (none) ── often read ──▶ FETCHING ── reply ──▶ VALID
 *                               ▲    │ a change        │ a change, or H2
 *                          read └─ STALE ◀─────────────┘
 *
 * Invariants
 *  H1 A copy is FETCHING before its request is sent, and a change is reported before the reply to the write
 *     that made it. So no read that follows a write through this node gets an older value.
 *  H2 A copy is used only while its key has not expired, for HOT_LEASE_US, and while its holder has the same
 *     link and map as at the fetch and was heard from within HOT_SILENCE_US.
 *  H3 No copy is added or filled beyond the budget.
 *
 * Any thread. Each partition has a readers-writer lock, for which nobody waits long: a read that does not get
 * it is forwarded, and a change that does not get it voids the whole partition.
 * Tests: test/blackbox/placement/hot_replicas_test.py. */
#ifndef WEFT_CLUSTER_HOT_COPIES_H
#define WEFT_CLUSTER_HOT_COPIES_H

#include <stdatomic.h>

#include "crdt/lattice/dot.h"
#include "resp/reply.h"
#include "store/partition.h"

#define HOT_LEASE_US    5000000
#define HOT_SILENCE_US  1000000
#define HOT_REQUEST_MAX 512

struct hot_copy;

struct hot_copies {
    struct hot_partition {
        alignas(64) _Atomic uint32_t lock;
        _Atomic uint32_t epoch; /* older copies are void */
        _Atomic uint32_t count;
        struct hot_copy **buckets; /* NULL while it has no copy */
    } partitions[PARTITION_COUNT];
    struct hot_holder {
        _Atomic int64_t heard_us; /* monotonic */
        _Atomic uint32_t map_version;
    } holders[ORIGIN_NODES];
    alignas(64) _Atomic int64_t bytes;
    _Atomic uint32_t count, last_ticket;
    _Atomic uint64_t hits;
};

struct shard;

/* A read, and the circumstances in which it arrives. */
struct hot_read {
    struct slice request; /* begins with the key; equal requests get equal replies */
    uint16_t key_len, partition;
    uint8_t db, holder;
    uint32_t key_hash; /* hot_key_hash() */
    uint32_t link;     /* to the holder */
    int64_t now_us;    /* monotonic */
    int64_t now_ms;    /* by which keys expire */
    /* If set, a copy's reply is appended by this and not by reply_raw(). */
    void (*append)(struct shard *shard, struct reply *out, struct slice reply);
    struct shard *shard;
};

/* Names a fetch that is under way. */
struct hot_ticket {
    uint32_t number; /* 0: there is none */
    uint32_t key_hash;
    uint16_t partition;
};

/* In place of an expiry time. */
#define HOT_ABSENT (INT64_MAX - 1)

/* The holder's promise to report a change. */
struct hot_grant {
    uint32_t map_version;
    int64_t expiry_ms; /* of the key or its first field; INT64_MAX: none; or HOT_ABSENT */
};

enum hot_answer {
    HOT_ANSWERED,
    HOT_ANSWERED_ABSENT, /* by a copy that was made while the key did not exist */
    HOT_UNKNOWN,         /* there is no copy */
    HOT_STALE,           /* it should be fetched again */
    HOT_NOT_NOW,
};

enum hot_answer hot_answer(struct hot_copies *copies, const struct hot_read *read, struct reply *out);
struct hot_ticket hot_begin_fetch(struct hot_copies *copies, const struct hot_read *read, int64_t budget);
void hot_end_fetch(struct hot_copies *copies, struct hot_ticket ticket, struct hot_grant grant,
                   struct slice reply, int64_t budget);

void hot_void_key(struct hot_copies *copies, unsigned partition, uint32_t key_hash);
void hot_void_partition(struct hot_copies *copies, unsigned partition);

/* Once a second, on one thread: drops the copies that have cooled, and the coldest if memory is short. */
void hot_sweep(struct hot_copies *copies, int64_t budget);

struct hot_row {
    struct slice key;
    uint8_t db, holder;
    uint64_t hits, bytes;
};

/* The copies that have a reply. A key may have several. `row` is valid during the call only. */
void hot_list(struct hot_copies *copies, void (*visit)(void *context, const struct hot_row *row),
              void *context);

#endif
