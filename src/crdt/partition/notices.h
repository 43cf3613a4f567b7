/* Shared eviction in one partition: a key is on all holders or on none (cluster/eviction/sharing.h).
 *
 * A node that evicts a key sends a *notice*. Notices have no dots and change no merge rule, since any cache
 * may evict any key at any time.
 *
 *     EVICTED      ─▶ the peer evicts it too, or answers KEPT if its clients use the key or both have room
 *     KEPT         ─▶ a peer that lacks the key asks for a repair, which brings it back
 *     DROPPED      ─▶ the peer evicts it too. Only 0.5.0 sends it
 *     INVALIDATED  ─▶ the same for every node that evicts: a command has missed the key
 *
 * A notice comes with a vector, and concerns the key only if that covers the dot of its last replacement or
 * TTL. So it spares a value that was written anew meanwhile.
 *
 * A notice is only advice. Whether a kept key is whole is decided by the repair (evicted.c).
 *
 *     notice   enum notice_kind u8 | database u8 | policy u8 | rank | key
 *
 * Threading: whoever holds the partition. Tests: test/unit/crdt/crdt_notices_test.c. */
#ifndef WEFT_CRDT_PARTITION_NOTICES_H
#define WEFT_CRDT_PARTITION_NOTICES_H

#include "crdt/partition/crdt.h"

enum notice_kind { NOTICE_EVICTED, NOTICE_KEPT, NOTICE_DROPPED, NOTICE_INVALIDATED };

struct eviction_notice {
    enum notice_kind kind;
    uint8_t db, policy; /* the sender's maxmemory-policy, */
    uint64_t rank;      /* ... and the key's rank by that (store/evict.h) */
    struct slice key;
    bool is_needless; /* not sent: the receiver finds that both nodes have room */
};

bool eviction_notice_read(struct slice bytes, unsigned databases,
                          struct eviction_notice *notice); /* false: it is malformed */

/* The partition has seen `dots`. With `passes_on` an eviction is announced again, for a peer that may have
 * just copied the key from here. True: the key should be fetched from the sender. */
bool crdt_take_notice(struct crdt *crdt, const struct eviction_notice *notice, struct slice dots,
                      bool passes_on);

/* After crdt_repair_begin(), if this node shares evictions with the source. */
void crdt_repair_share_evictions(struct crdt *crdt, bool are_needless);

#endif
