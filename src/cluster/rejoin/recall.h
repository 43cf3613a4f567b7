/* recall: the changes of a partition that some node may lack: the first step of a return (returns.h). They
 * come from the index of unsettled changes or, at a start, from the log.
 *
 * They are records (record/record.h) with stamps and without sequences, whose keyspace is a database. They
 * name what was changed, and leave out what the partition has: values of strings, elements and entries.
 * Amounts are text. Of one key the older ones come first, where that matters. Those that are not this node's
 * to give have the flag RECALL_OTHERS; a write or a FLUSH says what it had seen, if that is known.
 *
 * Without memory `out->failed` is set. Threading: the partition's holder. */
#ifndef WEFT_CLUSTER_REJOIN_RECALL_H
#define WEFT_CLUSTER_REJOIN_RECALL_H

#include "resp/reply.h"
#include "crdt/merge.h"

#define RECALL_OTHERS RECORD_APART

enum recall_kind {
    RECALL_EDIT,      /* of a list: cannot be made again by itself */
    RECALL_CLEAR,     /* nothing is left of what the key was before */
    RECALL_FLUSH,     /* ... or any key */
    RECALL_DEADLINE,  /* of the key */
    RECALL_ELEMENT,   /* a field or member was written or removed */
    RECALL_INCREMENT, /* [element,] amount */
    RECALL_TEXT,      /* APPEND, SETRANGE, SETBIT, PFADD: counts on top of older writes */
    RECALL_PUSH,      /* end, element */
    RECALL_STREAM     /* of entries and groups: changes nothing where it is made already */
};
enum recall_kind recall_kind(const struct record *record);
/* The field or member that it is about; ptr NULL: none. */
struct slice recall_element(const struct record *record);
static inline bool recall_is_own(const struct record *record)
{
    return !(record->flags & RECALL_OTHERS);
}
static inline bool recall_removes_element(const struct record *record)
{
    return record->op == RECORD_HASH_REMOVE || record->op == RECORD_SET_REMOVE ||
           record->op == RECORD_ZSET_REMOVE;
}
/* Of a RECALL_DEADLINE, or a write that clears the key. */
static inline int64_t recall_deadline_ms(const struct record *record)
{
    return record->args_count ? record_arg_int(record, 0) : ITEM_NO_DEADLINE;
}
/* Had the maker of `write` seen this change? */
static inline bool recall_has_seen(const struct record *write, uint64_t stamp)
{
    return write && stamp_was_seen(&(struct stamp_seen){write->stamp, write->seen}, stamp);
}
struct key recall_key_of(const struct merge *merge, const struct record *record);

void recall_unsettled(struct reply *out, struct merge *merge);
void recall_key(struct reply *out, const struct merge *merge, const struct crdt_key *key);
/* What lies on top of what was written. */
void recall_notes(struct reply *out, const struct merge *merge, const struct crdt_key *key,
                  const struct crdt_cell *cell);
void recall_logged(struct reply *out, uint8_t db, const struct record *change, bool is_own);
/* How many of its first arguments recall_logged() needs of another node's change. */
int recall_args_count(const struct record *change);
/* Makes room: older changes of others go first. */
void recall_drop_some(struct reply *records);
/* Who begins a cluster from its log: the index gets the newest `bytes` of them (merge_remember), and only own
 * ones stay. */
void recall_remember(struct reply *records, struct merge *merge, size_t bytes);

/* An element, or an entry of a stream, as `entry` has it now, in the name of this change. */
void recall_put_element(struct reply *out, const struct entry *entry, const struct record *change);

void recall_put(struct reply *out, const struct record *record);
void recall_add(struct reply *out, const struct key *key, enum record_op op, const struct slice *args,
                int args_count, uint64_t stamp);
/* The one at *at, which moves on. False: that was all. */
bool recall_next(const struct reply *records, size_t *at, struct record *record);
/* Those between two places, malloc'ed; they refer to `records`. NULL: no memory. */
struct record *recall_list(const struct reply *records, size_t from, size_t to, size_t *count);
int recall_compare_keys(const struct record *a, const struct record *b);
int recall_compare_elements(const struct record *a, const struct record *b);

#endif
