/* Writes whose dots are derived from their source, so that doing them twice is doing them once.
 *
 * An import, or a move of keys from the home, may be carried out by several nodes that know nothing of each
 * other. With dots of their own, a join would double each list, and a DEL would remove only one of the
 * copies. So each source is an origin, and each key has a *slot* of that origin's time, by its name's hash:
 *
 *     time   | slot 0: its keys all begin here | slot 1 ...                 all in 2020
 *
 * Invariants
 *  D1 A key's dots depend only on the origin, its name and its value, so all attempts make the same entries.
 *  D2 A partition gets whole slots, in ascending order. So its vector says which keys it has had, and these
 *     are never written again. A key that an attempt leaves out counts as removed. So the source must
 *     include the keys and fields that have expired: after an earlier attempt, a client may have renewed
 *     them.
 *
 * Keys share dots, so no stream of changes can carry them. The WAL gets them as a repair, and so do the
 * peers. Both therefore need no new format.
 *
 * Threading: whoever holds the partition.
 * Tests: test/unit/crdt/crdt_derived_test.c, test/blackbox/cluster/repeats_test.py, sim/apps/repeats.c. */
#ifndef WEFT_CRDT_PARTITION_DERIVED_H
#define WEFT_CRDT_PARTITION_DERIVED_H

#include "crdt/lattice/codec.h"
#include "crdt/partition/crdt.h"

/* ---- origins ---- */

uint64_t derived_origin(const void *source, size_t len); /* of whatever names the source */
bool derived_is_origin(uint64_t origin);                 /* it has a node ID, but no node may reuse it */
bool derived_is_seen(const struct crdt *crdt, uint64_t origin); /* has the partition had any of its slots? */

/* ---- runs of keys:  database u8 | name | expiry time u64 | DUMP payload ---- */

struct dumped_key {
    uint8_t db;
    struct slice name, payload;
    int64_t expiry_ms;
};

enum dumped_form { DUMPED_NAME, DUMPED_VALUE, DUMPED_COMPRESSED }; /* the first has an empty payload */

void dumped_key_write(const struct entry *entry, enum dumped_form form, struct buffer *keys);
void dumped_key_write_head(struct dumped_key key, struct buffer *keys); /* all but the payload */
struct dumped_key dumped_key_read(struct reader *reader);

void derived_sort(struct buffer *keys); /* by slot. Without memory it sets `failed` */
/* The shortest start of sorted keys that has whole slots and at least so many bytes, or all of them. */
struct slice derived_take(struct slice keys, size_t bytes);

/* ---- writing ---- */

struct derived_job {
    uint64_t origin;  /* 0: the keys are ordinary writes of this node */
    bool consumes;    /* the keys are malloc'ed, and their payloads may be destroyed */
    bool is_unlogged; /* the WAL takes no records now */
    bool is_last;     /* the source has no keys in later slots, which therefore count as written */
};

/* Writes sorted keys, which must be all that the source has in their slots, in one atomic operation. They
 * replace keys that exist. No repair into the partition may be under way, and the caller must tell the peers
 * that it has gained state. False: no memory; the call may be repeated, unless it consumes the keys. */
bool derived_write(struct crdt *crdt, const struct derived_job *job, struct slice keys);
/* After the last write: keys of the source that it has left out were evicted, so other nodes keep them. Only
 * a snapshot stores that. */
void derived_note_evictions(struct crdt *crdt);

#endif
