/* returns_list: the part of a return (returns.h) that is about lists. Elements are known by their values: the
 * others may have forgotten where they stood. Without memory `out->failed` is set. */
#ifndef WEFT_CLUSTER_REJOIN_RETURNS_LIST_H
#define WEFT_CLUSTER_REJOIN_RETURNS_LIST_H

#include "cluster/rejoin/recall.h"

/* Those of the pushes among these changes whose elements the list still has. */
void returns_keep_pushes(struct reply *out, const struct entry *entry, const struct record *first,
                         const struct record *end);
/* A RECORD_LIST_REMOVE that has a sum for each element that is left; the key may be absent. */
void returns_keep_left(struct reply *out, const struct entry *entry, uint64_t stamp);
/* RECORD_LIST_REMOVEs, one after the other, for elements of `entry` that are not new, and neither left nor
 * pushed again by the changes that were kept, and that `known` does not cover. */
void returns_plan_removals(struct reply *out, const struct entry *entry, const bool *is_new,
                           const struct record *first, const struct record *end,
                           const struct stamp_seen *known);

#endif
