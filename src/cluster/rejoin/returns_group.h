/* returns_group: what a node did to streams and their consumer groups while its cluster had gone on without
 * it, done once more (returns.h). What the others did meanwhile stays: an entry that they have delivered is
 * theirs, and one that either side has acknowledged is done. Groups and consumers that this node had removed
 * are there again.
 *
 * False: there is nothing to do any more, or no memory. Threading: the partition's holder. Tests:
 * test/blackbox/cluster_test.py. */
#ifndef WEFT_CLUSTER_REJOIN_RETURNS_GROUP_H
#define WEFT_CLUSTER_REJOIN_RETURNS_GROUP_H

#include "store/mutate/mutate_group.h"

/* An entry of a stream, which may be absent. */
bool returns_make_entry(struct entry *entry, struct stream_id id, struct slice fields);
/* RECORD_GROUP_SET, _DELIVER or _SETTLE. */
bool returns_make_group(struct entry *entry, const struct record *record);

#endif
