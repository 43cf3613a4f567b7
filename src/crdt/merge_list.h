/* merge_list: lists of nodes that all take writes. What merge.h is for keys and cells, this is for elements
 * that have a place: it finds that place for a change of another node (crdt/sequence.h), and makes the
 * change here.
 *
 *   LPUSH, RPUSH   all stay, in the order of their stamps, the newest outside
 *   LINSERT        behind the same neighbour; of several the newest first
 *   LSET           the newest stays
 *   removal        of what its maker had seen. An element is written once: what was removed stays away
 *   DEL, FLUSHDB   the same: what was pushed beside them stays
 *   two types      while the newest write is of another type, the list is not shown; what that one had not
 *                  seen comes back if a still newer write is of a list
 *   eviction       as of all keys. What arrives for a list that was evicted is not kept
 *
 * A record of a list that was told to peers has one argument more than others, unless it pushes at an end:
 * how long the list was for its maker.
 *
 * Threading: the partition's holder. Tests: test/unit/merge_test.c. */
#ifndef WEFT_CRDT_MERGE_LIST_H
#define WEFT_CRDT_MERGE_LIST_H

#include "crdt/sequence.h"
#include "crdt/merge.h"

struct list_place {
    struct merge *merge;
    struct crdt_key *key;
    struct entry *entry; /* NULL: it is a change of this node, and the partition has it already */
};

static inline bool is_list(const struct entry *entry)
{
    return entry->item && item_type(entry->item) == ITEM_LIST;
}

/* The key gets its sequence before anything changes the list: `entry` has it, or else nobody knows. */
void merge_list_open(struct merge *merge, struct crdt_key *key, const struct entry *entry);
/* Elements and bytes that the partition may have to take in. */
void merge_list_demand(const struct list_place *place, uint64_t *count, uint64_t *bytes);
/* Could its maker have seen such a list? False: the change is corrupt. */
bool merge_list_fits(const struct list_place *place, const struct record *record);
/* Tells peers how long the list is, if they have to know. */
void merge_list_tell(struct merge *merge, const struct crdt_key *key, struct record *record);
/* RECORD_LIST_*. The key has a sequence. */
void merge_list_change(const struct list_place *place, const struct record *record);
/* The key was cleared by somebody who had seen this. */
void merge_list_clear(const struct list_place *place, const struct stamp_seen *seen);
/* The partition is about to lose the list, or another type takes its place. */
void merge_list_stow(const struct list_place *place);
/* The key is a list: the partition gets what was stowed. */
void merge_list_show(const struct list_place *place);
bool merge_list_is_push(const struct record *record);
/* All that has happened to it, as far as its sequence knows? That knows nothing of what merge_remember() was
 * told: the newest of those changes is the key's `clash`. */
bool merge_list_was_seen(const struct merge *merge, const struct crdt_key *key,
                         const struct stamp_seen *seen);
/* Sets `is_new`, which has a place for each element, for those that were pushed or set unseen. */
void merge_list_find_new(const struct merge *merge, const struct crdt_key *key, const struct stamp_seen *seen,
                         bool *is_new);
/* Which elements of the list this replica has pushed or set, and at which end, in the order in which pushing
 * them again makes the same list. False: no memory. */
typedef void merge_list_pushed(void *context, uint32_t index, bool left, uint64_t stamp);
bool merge_list_pushes(const struct merge *merge, const struct crdt_key *key, uint16_t replica,
                       merge_list_pushed *tell, void *context);
void merge_list_evict(struct merge *merge, struct crdt_key *key);

#endif
