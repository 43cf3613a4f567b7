/* merge_group: consumer groups when changes of several nodes are put together (merge.h).
 *
 * A group knows what was delivered, not how far it has read. So what merges is, each by itself,
 *
 *   the group       XGROUP CREATE beside XGROUP CREATE: one group, from where the newer one says. DESTROY
 *                   removes what it has seen; who still reads by the group does not bring it back
 *   its consumers   as fields of a hash
 *   each delivery   the newest says who has the entry. Two nodes may deliver one entry
 *   XACK            is final, whoever claims the entry beside it
 *
 * and the partition holds what follows from that. Its group is as far as the newest entry that was delivered
 * anywhere; those before it that nobody has got are pending for STREAM_NOBODY (store/mutate/mutate_group.h).
 * That is not told: each node finds it out.
 *
 * In the index these are cells of the stream's key, with names longer than an ID. They always have their
 * values themselves, and end when they are settled. At rest a group takes no more than on a server that is
 * alone.
 *
 * Threading: the partition's holder. Tests: test/unit/merge_test.c. */
#ifndef WEFT_CRDT_MERGE_GROUP_H
#define WEFT_CRDT_MERGE_GROUP_H

#include "crdt/unsettled.h"
#include "store/partition.h"
#include "types/stream.h"

struct group_place {
    struct unsettled *unsettled;
    struct crdt_key *key;
    struct entry *entry; /* the stream, for who shows */
};

/* RECORD_GROUP_* and RECORD_CONSUMER_REMOVE. */
static inline bool merge_is_of_group(enum record_op op)
{
    return op >= RECORD_GROUP_SET && op <= RECORD_CONSUMER_REMOVE;
}
/* Is this a cell of a group, and no entry's? */
static inline bool merge_is_group_cell(struct slice name)
{
    return name.len > sizeof(struct stream_id);
}

/* May a peer have made this? Lengths are right already. */
bool merge_group_is_sound(const struct record *record);
/* The same for a cell of a copy; `value` may be missing. */
bool merge_group_is_cell(struct slice name, const struct slice *value);
/* Is it only this node's? Others find it out themselves. */
bool merge_group_is_local(const struct record *record);

/* The change gets into the index, */
void merge_group_change(const struct group_place *place, const struct record *record,
                        const struct stamp_seen *seen);
/* and into the partition, whose memory is reserved. */
void merge_group_show(const struct group_place *place, const struct record *record);
/* All groups: the stream, which may be absent, was made anew. */
void merge_group_show_all(const struct group_place *place);
/* An entry has got its place in the stream: groups that have read further may lack it. */
void merge_group_meet(const struct group_place *place, struct slice id, const struct stamp_seen *seen);
/* What was done, as far as the cell knows: RECORD_GROUP_SET, or _DELIVER and _SETTLE of one entry. */
typedef void merge_group_tell(void *context, enum record_op op, const struct slice *args, int args_count,
                              uint64_t stamp);
void merge_group_recall(const struct unsettled *u, const struct crdt_cell *cell, merge_group_tell *tell,
                        void *context);

/* Promises the partition memory for what a change may make of groups, beside what is promised already. False:
 * there is none, and nothing is promised any more. `rebuilds`: all may come anew. */
bool merge_group_reserve(const struct group_place *place, const struct record *record, bool rebuilds);

#endif
