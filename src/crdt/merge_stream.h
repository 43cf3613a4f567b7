/* merge_stream: what is different with streams when changes of several nodes are put together (merge.h).
 *
 * An entry merges by itself, as a field of a hash does: its ID is the element, its packed fields are the
 * value. Beside its entries a stream knows which IDs were used, though their entries may be gone: the last
 * one, and how many there were. An ID that is used without an entry (XSETID; the last one of a stream that is
 * copied) is written as one that has nothing. So all that merges are IDs, each by itself, and these follow:
 *
 *     the last ID       the highest one that was used since the key was cleared
 *     entries added     how many were
 *
 * Threading: the partition's holder. Tests: test/unit/merge_test.c. */
#ifndef WEFT_CRDT_MERGE_STREAM_H
#define WEFT_CRDT_MERGE_STREAM_H

#include "crdt/unsettled.h"
#include "store/partition.h"
#include "types/stream.h"

/* May a peer have made this? `fields` without bytes: there is no entry, only its ID was used. */
bool merge_stream_is_entry(struct slice id, struct slice fields);
/* False: there is none; `id` may be an element of another type. */
bool merge_stream_find(const struct entry *entry, struct slice id, struct slice *fields);
/* The memory for these is reserved. `was_used`: before it was written now. */
void merge_stream_put(struct entry *entry, struct slice id, struct slice fields, bool was_used);
void merge_stream_remove(struct entry *entry, struct slice id);
/* An ID was used for the first time, without an entry. */
void merge_stream_use(struct entry *entry, struct slice id);
/* The stream was made anew of the entries that its cells have: now it learns of the other IDs. */
void merge_stream_use_all(const struct unsettled *u, const struct crdt_key *key, struct entry *entry);
/* Most that a number of entries take which come in any order, beside their own bytes. */
#define MERGE_STREAM_ENTRY_MAX 5120u

#endif
