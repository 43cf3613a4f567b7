/* Expired keys that a node under `noeviction` frees at maxmemory, while a member may still renew them.
 *
 * That is no eviction, and puts no other key in doubt. The key leaves a placeholder with its expiry time,
 * which says nothing about the key's entries in a join. It is stored and sent as a key that is behind, with
 * an empty vector and no entries. A string that some member lacks also enters the queue as a deletion, and so
 * goes on beating older writes. Another key with such changes is not freed, since nothing could replace it.
 *
 *     hidden key ─▶ placeholder ─┬─ no member can renew it, or none has it ────▶ absent
 *                                ├─ a write replaces the key ──────────────────▶ the new value
 *                                └─ a member has renewed it ─▶ a repair ───────▶ that member's version
 *
 * The WAL records it, so that a replay frees the key too.
 *
 * Threading: whoever holds the partition. Tests: test/unit/crdt/crdt_doubt_test.c. */
#ifndef WEFT_CRDT_PARTITION_DOUBT_FREED_H
#define WEFT_CRDT_PARTITION_DOUBT_FREED_H

#include "crdt/partition/internal.h"

static inline bool key_is_freed(const struct open_key *k)
{
    return k->note.is_behind && k->expiry.dot && !key_has_entries(k) &&
           !vector_newest_time(&k->crdt->key_behind);
}

bool freed_needs_value(struct crdt *crdt, struct entry *hidden); /* store_peers.needs_expired */
void freed_leave_placeholder(struct open_key *k);

/* These two take a placeholder. False: the change replaces the key, and has still to be joined. */
bool freed_absorb_change(struct open_key *k, const struct change *change);
void freed_compact(struct open_key *k);

enum freed_repair {
    FREED_JOIN,    /* as for any other key */
    FREED_DONE,    /* there is nothing left to join */
    FREED_RESTORE, /* the source's version takes the place of this node's placeholder */
};
/* Before the join of any key in a repair, since either side may have a placeholder. */
enum freed_repair freed_meet(struct open_key *k, const struct key_message *theirs);

#endif
