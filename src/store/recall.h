/* recall: which changes of a partition this node has made itself, as far as others may lack them: the first
 * step of a return (returns.h). They come from the index of unsettled changes or, at a start, from the log.
 *
 * They are records (stamp/record.h) with stamps and without sequences, whose keyspace is a database. They
 * name what was changed, and leave out what the partition has: values of strings, elements and entries.
 * Amounts are text. Of one key the older ones come first, where that matters.
 *
 * Without memory `out->failed` is set. Threading: the partition's holder. */
#ifndef WEFT_STORE_RECALL_H
#define WEFT_STORE_RECALL_H

#include "resp/reply.h"
#include "store/merge.h"

enum recall_kind {
    RECALL_EDIT,      /* cannot be made again by itself */
    RECALL_CLEAR,     /* the same, and nothing is left of what was before */
    RECALL_DEADLINE,  /* of the key */
    RECALL_ELEMENT,   /* a field or member was written or removed */
    RECALL_INCREMENT, /* [element,] amount */
    RECALL_PUSH,      /* end, element */
    RECALL_ADDITION   /* fits whatever others have made of the key, and changes nothing if they have it */
};
enum recall_kind recall_kind(const struct record *record);
/* The field or member that it is about; ptr NULL: none. */
struct slice recall_element(const struct record *record);

void recall_unsettled(struct reply *out, struct merge *merge);
void recall_logged(struct reply *out, uint8_t db, const struct record *change);
void recall_drop_older_half(struct reply *records);

void recall_put(struct reply *out, const struct record *record);
void recall_add(struct reply *out, const struct key *key, enum record_op op, const struct slice *args,
                int args_count, uint64_t stamp);
/* The one at *at, which moves on. False: that was all. */
bool recall_next(const struct reply *records, size_t *at, struct record *record);

#endif
